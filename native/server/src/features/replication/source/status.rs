//! The status of a migration for INFO, ROLE, FERRICSTORE.FOLLOW STATUS and the metrics.

use std::fmt;

use super::records::{Data, Link, Position, Records};
use crate::base::clock::wall_clock_us;
use crate::features::replication::Replication;
use crate::node::context::Context;
use crate::node::discovery::Service;
use crate::node::server::Server;

/// The lag while it is unknown. Unlike 0 or -1, it fails every test for a small lag.
pub(crate) const UNKNOWN_LAG_MS: u64 = 999_999_999_000;

/// A snapshot of a migration's state.
pub struct Status {
    pub(crate) host: String,
    pub(crate) port: u16,
    address: String,
    pub(crate) position: Position,
    /// Seconds since the source last sent anything, if this node is connected to it.
    idle_s: Option<u64>,
    exceeds_max_data: bool,
}

/// A value of [`Status::fields`].
pub enum Field {
    /// One line of text.
    Text(String),
    /// A count, or 0 and 1 for no and yes.
    Number(u64),
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Field::Text(text) => text.fmt(f),
            Field::Number(number) => number.fmt(f),
        }
    }
}

/// `None` if the store follows no source.
pub fn source_status(server: &Server) -> Option<Status> {
    if !server.engine().has_source() {
        return None;
    }
    let limit = server.config().eviction().limit();
    let exceeds_max_data = limit != 0 && server.engine().enter(0).exceeds(limit);
    let view = Replication::of(server).source.view.lock();
    // A cluster node learns of the records a moment after it has received them.
    let unknown = Records::default();
    let Records { source, position } = view.records.as_ref().unwrap_or(&unknown);
    let mut position = position.clone();
    if let Some(connection) = &view.connection {
        (position.lag_bytes, position.lag_ms) = connection.spool.lag();
    }
    // The stored state is that of the last leader.
    if position.link != Link::Stopped && !server.node.gates.knows_leader() {
        position.link = Link::Connecting;
        position.error = "this node has no leader".into();
    }
    let is_measured = match position.is_standby {
        true => position.marked.current_at_ms != 0,
        false => matches!(position.link, Link::Streaming | Link::Waiting),
    };
    if position.data != Data::Copy || position.awaits_copy() || !is_measured {
        position.lag_ms = UNKNOWN_LAG_MS;
    } else if position.is_standby {
        // After the clock has been set back, the age is unknown, and must not look like 0.
        position.lag_ms = (wall_clock_us() / 1000).abs_diff(position.marked.current_at_ms);
    }
    Some(Status {
        host: source.host.clone(),
        port: source.port,
        address: source.address(),
        position,
        idle_s: view.connection.as_ref().map(|it| it.spool.idle().as_secs()),
        exceeds_max_data,
    })
}

/// The migration's status, if the calling client should see this server as its source's replica.
/// Cluster and Sentinel clients do not: they would look for the master among our nodes.
pub(crate) fn as_replica(ctx: &Context<'_, '_>) -> Option<Status> {
    let is_discovered = matches!(ctx.caller.session.service, Service::Cluster | Service::Monitored);
    source_status(ctx.caller.server).filter(|_| !is_discovered)
}

impl Status {
    /// All values by name.
    pub fn fields(&self) -> Vec<(&'static str, Field)> {
        use Field::{Number, Text};
        let it = &self.position;
        vec![
            ("state", Text(it.link.name().into())),
            ("source", Text(self.address.clone())),
            ("complete", Number((it.data == Data::Copy).into())),
            ("offset", Number(it.offset)),
            ("lag_bytes", Number(it.lag_bytes)),
            ("lag_ms", Number(it.lag_ms)),
            ("sync_bytes", Number(it.sync_bytes)),
            ("sync_total_bytes", Number(it.sync_total_bytes)),
            ("sync_keys", Number(it.sync_keys)),
            ("sync_total_keys", Number(it.sync_total_keys)),
            ("full_syncs", Number(it.full_syncs)),
            ("partial_syncs", Number(it.partial_syncs)),
            ("skipped", Number(it.skipped)),
            ("exceeds_maxmemory", Number(self.exceeds_max_data.into())),
            ("blocked_by", Text(it.blocked_by.clone())),
            ("error", Text(it.error.clone())),
            ("standby", Number(it.is_standby.into())),
            ("lag_seconds", Number(it.lag_ms / 1000)),
            ("warning", Text(it.marked.warning.clone())),
            ("partial", Number(self.is_partial().into())),
        ]
    }

    /// Whether a full sync has begun to change the data, and has not finished.
    pub(crate) fn is_partial(&self) -> bool {
        self.position.data.is_partial()
    }

    /// Whether the source has been reached, and nothing of its first snapshot is applied yet.
    pub(crate) fn awaits_first_snapshot(&self) -> bool {
        let Position { data, link, error, .. } = &self.position;
        let is_reached = *link == Link::Syncing || self.idle_s.is_some() && error.is_empty();
        *data == Data::Own && (is_reached || self.position.is_standby)
    }

    fn is_up(&self) -> bool {
        self.position.link == Link::Streaming
    }

    /// The source's replication ID and the offset that the data corresponds to.
    pub(crate) fn history(&self) -> Option<(&str, u64)> {
        let Position { data, replication_id, offset, .. } = &self.position;
        (*data == Data::Copy).then_some((replication_id, *offset))
    }

    /// The last two elements of ROLE's reply.
    pub(crate) fn role(&self) -> (&'static str, i64) {
        match self.position.link {
            Link::Streaming => ("connected", self.position.offset as i64),
            Link::Syncing => ("sync", -1),
            _ => ("connect", -1),
        }
    }

    /// The lines of INFO between `role` and `connected_slaves`: Redis's, then ours.
    pub(crate) fn write_info(&self, mut field: impl FnMut(&str, &dyn fmt::Display)) {
        let (it, is_syncing) = (&self.position, self.position.link == Link::Syncing);
        let offset = self.history().map_or(0, |(_, offset)| offset);
        let idle_s = self.idle_s.unwrap_or(0) as i64;
        field("master_host", &self.host);
        field("master_port", &self.port);
        field("master_link_status", &if self.is_up() { "up" } else { "down" });
        field("master_last_io_seconds_ago", &if self.is_up() { idle_s } else { -1 });
        field("master_sync_in_progress", &u8::from(is_syncing));
        field("slave_read_repl_offset", &(offset + if self.is_up() { it.lag_bytes } else { 0 }));
        field("slave_repl_offset", &offset);
        if is_syncing {
            let (total, read) = (it.sync_total_bytes as i64, it.sync_bytes as i64);
            let percent = if total > 0 { 100.0 * read as f64 / total as f64 } else { 0.0 };
            field("master_sync_total_bytes", &total);
            field("master_sync_read_bytes", &read);
            field("master_sync_left_bytes", &(total - read));
            field("master_sync_perc", &format_args!("{percent:.2}"));
            field("master_sync_last_io_seconds_ago", &idle_s);
        }
        // A Sentinel of the source must not promote this server.
        field("slave_priority", &0);
        field("slave_read_only", &1);
        field("replica_announced", &1);
        for (name, value) in self.fields() {
            field(&format!("migration_{name}"), &value);
        }
    }
}
