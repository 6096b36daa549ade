//! The leader's list of the places that had older data, with the state of each.

use ferric_archive::Archiver;
use ferric_archive::time::show;
use ferric_engine::Access;

use super::record::{Erasure, State};
use crate::features::archive::Archiving;
use crate::features::feed::consumers;
use crate::features::replication::Replication;
use crate::features::replication::replicas::registry::CONSUMER_PREFIX;
use crate::node::context::Fault;
use crate::node::server::Server;

pub(crate) struct Row {
    pub place: String,
    pub state: &'static str,
    pub detail: String,
}

/// A place that the erasure does not change.
fn kept(place: impl Into<String>, until: &str) -> Row {
    Row { place: place.into(), state: "kept", detail: format!("until {until}") }
}

/// The names of the group's nodes, and whether the leader is in contact with each.
fn nodes(server: &Server) -> Vec<(String, bool)> {
    let members = server.gate().group_members().into_iter();
    let others = members.filter(|member| member.name != server.node_name());
    let own = (server.node_name().to_owned(), true);
    [own].into_iter().chain(others.map(|member| (member.name, member.is_reachable))).collect()
}

/// Whether no node will get further without help. `is_late` gives up on those without a report.
pub(super) fn is_settled(server: &Server, erasure: &Erasure, is_late: bool) -> bool {
    let state_of = |node: &str| erasure.report_of(node).map(|report| report.state);
    let has_ended = |state| matches!(state, State::Erased | State::Blocked);
    match state_of(server.node_name()) {
        Some(State::Blocked) => true,
        Some(State::Erased) => nodes(server)
            .iter()
            .all(|(node, is_up)| !is_up || state_of(node).map_or(is_late, has_ended)),
        _ => false,
    }
}

/// The rows of this group.
pub(crate) fn rows(server: &Server, access: &mut Access<'_>) -> Result<Vec<Row>, Fault> {
    let Some(erasure) = Erasure::read(server.engine(), access)? else {
        // Without a row, a group that has missed the command would not show among the others.
        return Ok(vec![kept("all files of this group", "you run FERRICSTORE.ERASE NOW")]);
    };
    let mut rows = Vec::new();
    for (node, is_up) in nodes(server) {
        add_node(&mut rows, &erasure, &node, is_up);
    }
    if erasure.has_overlapped_move {
        rows.push(kept("moved slots", "you erase again while no slots are moving"));
    }
    if server.engine().has_source() {
        let until =
            "the source has erased, this server has caught up, and you erase here after that";
        rows.push(kept("expired data, and deletions that the source has yet to send", until));
    } else if erasure.has_kept_expired {
        rows.push(kept("expired data", "you erase again while active expiry is on"));
    }
    add_readers(&mut rows, server, access, &erasure)?;
    if erasure.once_until_ms > 0 {
        let expiry = show(erasure.once_until_ms);
        let until = format!("you erase again after {expiry}, or after FERRICSTORE.ONCE FLUSH");
        rows.push(kept("replies stored by ONCE", &until));
    }
    let has_finished = erasure.report_of(server.node_name()).is_some_and(|it| it.finished_ms > 0);
    let finished_ms =
        erasure.reports.iter().map(|it| it.finished_ms).max().filter(|_| has_finished);
    if let Some(archiving) = Archiving::of(server) {
        let until = archive_expiry(&archiving.archiver(), finished_ms);
        rows.push(kept(format!("archive {}", archiving.location), &until));
    }
    // A restored, moved or replaced store leaves a prefix behind, of which no server knows.
    if let Some(tier) = server.engine().cloud() {
        let until = "you remove them by the manual's steps for a discarded copy's objects";
        rows.push(kept(format!("unused prefixes in {}/tier/, if any", tier.location()), until));
    }
    let former = "former or disconnected nodes, standbys, replicas and buckets, if any";
    rows.push(kept(former, "you erase or delete them; the server does not know them"));
    let end = finished_ms.map_or_else(|| "the erasure has ended".into(), show);
    let until = format!("you delete those from before {end}");
    rows.push(kept("backups, exports and volume snapshots", &until));
    Ok(rows)
}

fn add_node(rows: &mut Vec<Row>, erasure: &Erasure, node: &str, is_up: bool) {
    let place = if node.is_empty() { "this server".into() } else { format!("node {node}") };
    let report = erasure.report_of(node);
    let (state, detail) = match report.map(|report| (report.state, &*report.detail)) {
        Some((State::Erased, detail)) => ("erased", detail),
        _ if !is_up => ("down", "it erases its files when it returns"),
        Some((State::Running, detail)) => ("running", detail),
        Some((State::Waiting, detail)) => ("waiting", detail),
        Some((State::Blocked, detail)) => ("blocked", detail),
        None if node.is_empty() => ("waiting", "it has not begun"),
        None => ("waiting", "it has not begun; a node needs release 0.5.0 or later"),
    };
    rows.push(Row { place: place.clone(), state, detail: detail.into() });
    let copies = report.into_iter().flat_map(|report| &report.copies);
    rows.extend(copies.map(|path| kept(format!("{path} on {place}"), "it is deleted or replaced")));
}

/// Consumers of the change feed, standbys and Redis replicas.
fn add_readers(
    rows: &mut Vec<Row>,
    server: &Server,
    access: &mut Access<'_>,
    erasure: &Erasure,
) -> Result<(), Fault> {
    let engine = server.engine();
    let boundary = erasure.boundary.filter(|it| engine.has_log_before(*it));
    for consumer in consumers::read_as(access, true)? {
        let name = String::from_utf8_lossy(&consumer.name);
        let (place, mut until) = match name.strip_prefix(CONSUMER_PREFIX) {
            Some(name) => {
                (format!("standby {name}"), "it has caught up, and you erase there".to_owned())
            }
            None => (format!("consumer {name}"), "you erase what it has read".to_owned()),
        };
        let address = consumer.address(engine.timeline());
        if address.zip(boundary).is_some_and(|(address, boundary)| address < boundary.address) {
            until = format!(
                "{until}; it holds the older log here until it reads on, or until \
                 FERRICSTORE.CONSUMER DEL {name}, after which it needs a full copy"
            );
        }
        rows.push(kept(place, &until));
    }
    let links = Replication::of(server).replicas.links();
    let replicas =
        links.iter().map(|link| link.plan.name()).chain(Replication::of(server).replicas.absent());
    for name in replicas.filter(|name| !name.starts_with(CONSUMER_PREFIX)) {
        rows.push(kept(format!("replica {name}"), "you run BGREWRITEAOF and BGSAVE there"));
    }
    Ok(())
}

fn archive_expiry(archiver: &Archiver, finished_ms: Option<u64>) -> String {
    let condition = "it has two later snapshots, and the first is older than its retention";
    match (archiver.expiry_delay_ms(), finished_ms) {
        (Err(condition), _) => condition.into(),
        (Ok(delay_ms), Some(finished_ms)) => {
            format!("about {}, when {condition}", show(finished_ms.saturating_add(delay_ms)))
        }
        (Ok(_), None) => condition.into(),
    }
}
