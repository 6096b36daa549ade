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
mod edits;
mod output;
mod pipe;
mod recent;
mod sender;
pub(crate) mod standby;
#[cfg(test)]
mod tests;
mod translate;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::families::dump::{Flavor, Target};
use ferric_engine::Engine;
use ferric_engine::feed::Position;
use ferric_runtime::random::random_u64;
use ferric_runtime::thread;
use sha2::{Digest, Sha256};

use crate::node::server::{Node, Server};
use crate::node::session::Session;
use crate::state::export::queue::Transfer;
use crate::state::replicas::link::Link;
use crate::state::replicas::{MAX_LINKS, Plan};
use pipe::Pipe;

/// Leaders of earlier versions log no tombstones for expired keys.
const CLUSTER_VERSION: u32 = 5;
/// A replication ID is this mark, 16 digits for the store's history, and 16 random ones.
const ID_MARK: &str = "fe771c00";
/// A link's backlog takes at most a 32nd of the memory budget, within these limits.
const MIN_BACKLOG_BYTES: u64 = 2 << 20;
const MAX_BACKLOG_BYTES: u64 = 16 << 20;

/// The error for PSYNC. With this code a replica keeps its data, and asks again after a second.
pub(crate) fn refusal(reason: &str) -> String {
    format!("NOMASTERLINK {}", reason.replace(['\r', '\n'], " "))
}

/// Why this node serves no replica now.
fn obstacle(node: &Node, engine: &Engine) -> Option<&'static str> {
    if !node.observer.config.tunables().serves_replicas() {
        Some("serve-replicas is off")
    } else if engine.is_closed() {
        Some("the store is closed")
    } else if engine.has_source() {
        Some("this server follows another one; end that first, with REPLICAOF NO ONE")
    } else {
        None
    }
}

/// What the session's replica can hold, by the settings and its handshake.
pub(crate) fn plan(server: &Server, session: &Session) -> Plan {
    let tunables = server.config().tunables();
    let introduction = &session.exporting.introduction;
    let flavor = match tunables.replica_target.get() {
        0 => introduction.flavor.unwrap_or(Flavor::Redis7),
        1 => Flavor::Redis7,
        2 => Flavor::Redis74,
        3 => Flavor::Redis8,
        _ => Flavor::Valkey,
    };
    let peer = session.client().address();
    let host = peer.rsplit_once(':').map_or(&*peer, |(host, _)| host);
    let address = format!("{host}:{}", introduction.port);
    let standby = introduction.standby.clone();
    if standby.is_some() {
        return Plan { address, standby, target: Target::ANY, databases: server.databases() };
    }
    Plan {
        address,
        standby,
        target: Target { flavor, has_modules: tunables.replica_modules.get() != 0 },
        databases: tunables.replica_databases.get().try_into().unwrap_or(u16::MAX),
    }
}

/// The start of this store's replication IDs. A new or restored store has another one.
fn history(engine: &Engine) -> String {
    let keyed = Sha256::new().chain_update(engine.identity().to_bytes());
    let digest = keyed.chain_update(engine.timeline().0.to_le_bytes()).finalize();
    format!("{ID_MARK}{:016x}", u64::from_le_bytes(std::array::from_fn(|at| digest[at])))
}

/// Checks that a replica whose data has the replication ID `id` may be served.
pub(crate) fn admit(server: &Server, plan: &Plan, id: &[u8]) -> Result<(), String> {
    let engine = server.engine();
    if let Some(reason) = obstacle(&server.node, engine) {
        return Err(reason.into());
    } else if !server.node.gates.knows_leader() {
        return Err("this node has no leader".into());
    }
    let reason = if !server.gate().has_version(CLUSTER_VERSION) {
        "replicas need cluster version 5: upgrade all nodes, and run `bin/ferricstore cluster \
         finalize`"
    } else if id.starts_with(ID_MARK.as_bytes()) && !id.starts_with(history(engine).as_bytes()) {
        "the replica has the data of another store, or of this one before it was lost or restored; \
         to overwrite it, send it REPLICAOF NO ONE and then REPLICAOF again"
    } else {
        return server.node.replicas.recent_stop(plan).map_or(Ok(()), Err);
    };
    server.node.replicas.stop(plan, reason, 0);
    Err(reason.into())
}

/// Continues the link `id` after `offset` on this session, if that is possible.
pub(crate) fn resume(
    server: &Server,
    session: &mut Session,
    plan: &Plan,
    (id, offset): (&[u8], u64),
) -> bool {
    let replicas = &server.node.replicas;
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

/// How a link begins.
pub(crate) enum Begin {
    Snapshot(Transfer),
    /// With a standby that has the log up to this position, and the commands up to this offset.
    At(Position, u64),
}

/// Starts a new link on this session, at a standby's position and offset, or else with the snapshot
/// that `export` begins.
pub(crate) fn start(
    server: &Server,
    session: &mut Session,
    plan: Plan,
    at: Option<(Position, u64)>,
    export: impl FnOnce() -> Result<Transfer, String>,
) -> Result<(), String> {
    let engine = server.engine();
    // Before the export, which ends no earlier.
    let hold = engine.hold_log(at.as_ref().map_or(engine.durable(), |(it, _)| it.unread()));
    let offset = at.as_ref().map_or(0, |(_, offset)| *offset);
    let id = format!("{}{:016x}", history(engine), random_u64());
    let backlog_bytes = (engine.max_memory() / 32).clamp(MIN_BACKLOG_BYTES, MAX_BACKLOG_BYTES);
    let link = Link::new(id, plan, (offset, hold.get()), 1 << backlog_bytes.ilog2());
    // On a failure, dropping this ends the link.
    let attachment =
        link.attach(session.client(), offset).filter(|_| server.node.replicas.add(&link));
    let attachment =
        attachment.ok_or(format!("{MAX_LINKS} replicas are connected to this node"))?;
    let begin = match at {
        Some((position, offset)) => Begin::At(position, offset),
        None => Begin::Snapshot(export()?),
    };
    let pipe = Pipe::new(server, link, hold);
    let thread = thread::Builder::named("ferric-replica");
    let started = thread.spawn(move || sender::run(&pipe, begin));
    started.map_err(|error| format!("cannot start a thread: {error}"))?;
    connection::take_over(session, attachment);
    Ok(())
}
