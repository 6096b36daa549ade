//! Serves Redis's replication protocol: an export, and then the committed log as commands.
//!
//! ```text
//!  log ─► sender ─► translate, edits ─► output ─► pipe ─► link ─► connection ─► replica
//!         └────────────── one thread per replica ─────────────┘    event loop
//! ```
//!
//! The commands depend only on the log, never on current values. So any node can serve a replica,
//! writers do nothing for it, and each transaction leads to a state that the store has had.

mod connection;
pub(crate) mod consent;
mod consumer;
mod edits;
pub(crate) mod history;
pub(crate) mod inquiry;
mod limit;
pub(crate) mod link;
pub(crate) mod offsets;
mod output;
mod pipe;
mod recent;
pub(crate) mod registry;
pub(crate) mod roster;
mod rules;
mod sender;
pub(crate) mod standby;
pub(crate) mod stopping;
#[cfg(test)]
mod tests;
mod time_series;
mod translate;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::families::dump::{Flavor, Target};
use ferric_engine::Engine;
use ferric_engine::feed::Position;
use ferric_runtime::random::random_u64;
use ferric_runtime::thread;

use super::Replication;
use super::export::queue::Transfer;
use super::replicas::history::History;
use super::replicas::link::Link;
use super::replicas::registry::{MAX_LINKS, Plan};
use crate::features::replication::export::state::ExportState;
use crate::node::server::{Node, Server};
use crate::node::session::Session;
use pipe::Pipe;

/// Leaders of earlier versions log no tombstones for expired keys.
const CLUSTER_VERSION: u32 = 5;
/// A link's backlog takes at most the memory budget divided by this, within the two limits.
const BACKLOG_DIVISOR: u64 = 64;
const MIN_BACKLOG_BYTES: u64 = 512 << 10;
const MAX_BACKLOG_BYTES: u64 = 16 << 20;

/// The error for PSYNC. With this code a replica keeps its data, and asks again after a second.
pub(crate) fn refusal(reason: &str) -> String {
    format!("NOMASTERLINK {}", reason.replace(['\r', '\n'], " "))
}

/// Why this node serves no replica now.
fn obstacle(node: &Node, replication: &Replication, engine: &Engine) -> Option<&'static str> {
    if !node.observer.config.tunables().serves_replicas() {
        Some("serve-replicas is off")
    } else if engine.is_closed() {
        Some("the store is closed")
    } else if engine.has_source() && replication.source.follows() {
        Some("this server follows another one; end that first, with REPLICAOF NO ONE")
    } else {
        None
    }
}

/// What the session's replica can hold, by the settings and its handshake.
pub(crate) fn plan(server: &Server, session: &mut Session) -> Plan {
    let tunables = server.config().tunables();
    let peer = session.client().address().to_owned();
    let ExportState { introduction, reads_eof_mark, .. } = ExportState::of(session);
    let flavor = match tunables.replica_target.get() {
        0 => introduction.flavor.unwrap_or(Flavor::Redis7),
        1 => Flavor::Redis7,
        2 => Flavor::Redis74,
        3 => Flavor::Redis8,
        _ => Flavor::Valkey,
    };
    // Only Valkey names its version, so for Redis a chosen target overrules the handshake.
    let is_trusted = introduction.is_valkey || tunables.replica_target.get() == 0;
    let width = introduction.width.filter(|_| is_trusted);
    let host = peer.rsplit_once(':').map_or(&*peer, |(host, _)| host);
    let host = introduction.host.as_deref().unwrap_or(host);
    let address = format!("{host}:{}", introduction.port);
    let standby = introduction.standby.clone();
    let is_partial = server.groups().routes.load().record.is_sharded();
    if standby.is_some() {
        let databases = server.databases();
        return Plan {
            address,
            standby,
            target: Target::ANY,
            databases,
            is_redis: false,
            is_extended: introduction.receipt.is_some(),
            is_empty: *reads_eof_mark,
            is_partial,
        };
    }
    Plan {
        address,
        standby,
        target: Target { flavor, has_modules: tunables.replica_modules.get() != 0, width },
        databases: tunables.replica_databases.get().try_into().unwrap_or(u16::MAX),
        is_redis: !introduction.is_valkey && flavor != Flavor::Valkey,
        is_extended: false,
        is_empty: false,
        is_partial,
    }
}

/// Checks that this node can serve a replica now.
pub(crate) fn admit(server: &Server, plan: &Plan) -> Result<(), String> {
    let engine = server.engine();
    if let Some(reason) = obstacle(&server.node, Replication::of(server), engine) {
        return Err(reason.into());
    } else if !server.node.gates.knows_leader() {
        return Err("this node has no leader".into());
    }
    let replicas = &Replication::of(server).replicas;
    if !server.gate().has_version(CLUSTER_VERSION) {
        let reason = "replicas need cluster version 5: upgrade all nodes, and run \
            `bin/ferricstore cluster finalize`";
        replicas.stop(plan, reason, 0);
        return Err(reason.into());
    }
    replicas.recent_stop(plan).map_or(Ok(()), Err)
}

/// Continues the link `id` after `offset` on this session, if that is possible.
pub(crate) fn resume(
    server: &Server,
    session: &mut Session,
    plan: &Plan,
    id: &[u8],
    offset: u64,
) -> bool {
    let replicas = &Replication::of(server).replicas;
    let is_wanted = |link: &Arc<Link>| {
        link.id.as_bytes() == id && link.plan.target == plan.target && link.acked().is_some()
    };
    let link = replicas.links().into_iter().find(is_wanted);
    let Some(attachment) = link.and_then(|link| link.attach(session.client(), offset)) else {
        return false;
    };
    log::info!("the replica {} continues at offset {offset}", plan.address);
    replicas.partial_syncs.fetch_add(1, Relaxed);
    connection::take_over(session, attachment);
    true
}

type Export = fn(&Server, &Plan) -> Result<Transfer, String>;

/// How a link begins.
pub(crate) enum Begin {
    /// With an export, for a replica whose data has this replication ID and offset.
    Snapshot { id: Vec<u8>, offset: u64, listener: Option<SocketAddr>, export: Export },
    /// With a standby that has the log up to this position, and the commands up to this offset.
    At(Position, u64),
}

/// Starts a new link on this session.
pub(crate) fn start(
    server: &Server,
    session: &mut Session,
    plan: Plan,
    history: &History,
    begin: Begin,
) -> Result<(), String> {
    let engine = server.engine();
    let (address, offset) = match &begin {
        // The export ends no earlier.
        Begin::Snapshot { .. } => (engine.durable(), 0),
        Begin::At(position, offset) => (position.unread(), *offset),
    };
    let hold = engine.hold_log(address);
    let id = format!("{}{:016x}", history.name(engine), random_u64());
    let backlog_bytes =
        (engine.max_memory() / BACKLOG_DIVISOR).clamp(MIN_BACKLOG_BYTES, MAX_BACKLOG_BYTES);
    let link = Link::new(id, plan, offset, hold.get(), 1 << backlog_bytes.ilog2());
    // On a failure, dropping this ends the link.
    let attachment = link
        .attach(session.client(), offset)
        .filter(|_| Replication::of(server).replicas.add(&link));
    let attachment =
        attachment.ok_or(format!("{MAX_LINKS} replicas are connected to this node"))?;
    let pipe = Pipe::new(server, link, hold);
    let thread = thread::Builder::named("ferric-replica");
    let receipt = ExportState::of(session).introduction.receipt.clone().unwrap_or_default();
    let started = thread.spawn(move || sender::run(&pipe, begin, &receipt));
    started.map_err(|error| format!("cannot start a thread: {error}"))?;
    connection::take_over(session, attachment);
    Ok(())
}
