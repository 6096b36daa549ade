//! Reads and changes the group's record, which is one key in the reserved key space.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_engine::Op;
use ferric_runtime::{thread, time};
use ferric_sharding::{Cause, Change, Knowledge, MAX_GROUPS, MoveChange, Record};
use ferric_values::string;

use super::feed::note_activation;
use crate::base::clock::steady_ms;
use crate::features::feed::handovers;
use crate::features::time_series;
use crate::node::catalog::explain;
use crate::node::context::Fault;
use crate::node::groups::{change_routes, describe_group};
use crate::node::server::Server;
use crate::state::groups::stored::KEY;

/// How long the moving slots wait for running commands, before the freeze is put off.
pub(super) const FREEZE_TIMEOUT: Duration = Duration::from_millis(200);
const POLL_INTERVAL: Duration = Duration::from_micros(200);

const UNREADABLE: Fault = Fault::error("ERR the record of this group's slots is corrupt");

/// The record in this node's store, which may not be committed. Waits for the disk.
///
/// # Errors
/// It cannot be read.
pub fn stored_group_record(server: &Server) -> Result<Record, String> {
    read_record(server).map(|(record, _)| record)
}

/// Also returns the log position that the record depends on.
fn read_record(server: &Server) -> Result<(Record, u64), String> {
    let read = server.with_access(|access| {
        let key = access.reserved_key(KEY);
        let record = access.read(&key, true, |entry| match entry {
            Some(entry) => Record::decode(&entry.image()).map(|it| (it, true)),
            None => Some((Record::default(), false)),
        })?;
        // A record is never deleted, so its absence depends on nothing.
        let (record, exists) = record.ok_or(UNREADABLE)?;
        Ok((record, if exists { access.depends_on() } else { 0 }))
    });
    read.map_err(|fault| format!("cannot read this group's slots: {}", explain(fault)))
}

/// Loads the record before a new leader serves clients. Its first frame commits it.
pub(crate) fn lead_group(server: &Server) -> Result<(), String> {
    let _changing = server.groups().changing.lock();
    let record = stored_group_record(server);
    change_routes(server, |sources| sources.knowledge.paused.take().is_some());
    // Without a map, a corrupt key that merely has the same hash is far more likely.
    let is_single = server.groups().routes.load().map.groups().is_empty();
    install_record(server, record.clone().ok().or_else(|| is_single.then(Record::default)));
    server.groups().is_stalled.store(false, Relaxed);
    server.groups().sources.lock().record_since_ms = None;
    record.map(drop)
}

/// Returns whether the record has changed.
fn install_record(server: &Server, record: Option<Record>) -> bool {
    let serves = server.serves();
    change_routes(server, |sources| {
        if sources.knowledge.record() == record.as_ref() {
            return false;
        }
        sources.knowledge.set_record(record);
        sources.record_since_ms = None;
        server.groups().is_stalled.store(false, Relaxed);
        // A leader must not decline a command without naming its new owner.
        _ = serves && describe_group(server, sources);
        true
    })
}

/// Installs the stored record once it is committed. The caller holds `changing`.
pub(super) fn refresh_record(server: &Server) -> Result<Record, String> {
    let check_leads = || server.serves().then_some(()).ok_or("this node is not the leader");
    check_leads()?;
    let (record, position) = read_record(server)?;
    server.wait_for_commit(position)?;
    check_leads()?;
    if install_record(server, Some(record.clone())) {
        server.review_leader(steady_ms());
    }
    Ok(record)
}

/// The committed record. Waits for the disks of a majority.
///
/// # Errors
/// This node is not the leader, or cannot read or commit the record.
pub fn group_record(server: &Server) -> Result<Record, String> {
    let _changing = server.groups().changing.lock();
    refresh_record(server)
}

/// Commits a change of the record, and returns the result.
///
/// # Errors
/// The change is refused, or its outcome is not known yet.
pub fn change_group(server: &Server, change: Change) -> Result<Record, String> {
    let _changing = server.groups().changing.lock();
    let before = refresh_record(server)?;
    check_change(server, &before, &change)?;
    let after = before.apply(change, server.node_name())?;
    if after == before {
        return Ok(after);
    }
    if before.is_inherited_by(server.node_name()) {
        note_activation(server)?;
    }
    commit_record(server, &before, after, Cause::Step)
}

/// Checks what the record alone does not show.
///
/// # Errors
/// Why the change is refused.
pub fn check_change(server: &Server, record: &Record, change: &Change) -> Result<(), String> {
    let (routes, is_migrating) = (server.groups().routes.load(), server.engine().has_source());
    let is_plan = matches!(change, Change::Move(MoveChange::Plan(_)));
    if let Some(loss) = routes.loss().filter(|_| is_plan) {
        return Err(loss);
    }
    // Strict mode would not let RENAME give the keys of a rule one slot.
    let prepares_groups = is_plan
        || matches!(change, Change::Move(MoveChange::AddGroup(..)))
        || matches!(change, Change::Strict(true)) && !record.is_strict;
    if prepares_groups && !record.is_sharded() && record.outgoing.is_none() {
        time_series::check_rules_within_slots(server)?;
    }
    Err(match change {
        Change::Move(MoveChange::Plan(_) | MoveChange::Accept(_)) if is_migrating => {
            "slots cannot move during a live migration".into()
        }
        // The record itself refuses it, unless it is the same plan again.
        Change::Move(MoveChange::Plan(_)) if record.outgoing.is_some() => return Ok(()),
        Change::Move(MoveChange::Plan(planned)) => match (&planned.new_group, planned.target) {
            (None, id) if routes.map.group(id).is_none() => format!("there is no group {id}"),
            (Some(_), _) if routes.map.groups().len() >= MAX_GROUPS => {
                format!("a cluster has at most {MAX_GROUPS} groups")
            }
            (Some(_), id) if record.is_id_used(id, &routes.map) => format!(
                "a split names its group after its lowest slot, and {id} is taken; leave that slot out"
            ),
            _ => return Ok(()),
        },
        Change::Move(MoveChange::Close) if record.slots.is_empty() && !record.is_closed => {
            let late =
                server.with_access(|it| handovers::late_consumer(it, server.engine().timeline()));
            let Some(name) = late.map_err(explain)? else { return Ok(()) };
            format!(
                "the consumer {} has yet to read the last move in the feed of group {}; let it \
                 catch up or delete it there, and run this again",
                name.escape_ascii(),
                record.id
            )
        }
        Change::Strict(false) if routes.is_sharded => Record::NEEDS_STRICT_MODE.into(),
        _ => return Ok(()),
    })
}

/// Stops serving the moving slots, which `stop` takes out of the node's knowledge. Returns false if
/// a command that began earlier still runs. The caller holds `changing`.
pub(super) fn freeze(server: &Server, stop: impl FnOnce(&mut Knowledge)) -> bool {
    let mut earlier = Arc::default();
    change_routes(server, |sources| {
        earlier = std::mem::take(&mut sources.guard);
        stop(&mut sources.knowledge);
        sources.record_since_ms = None;
        server.groups().is_stalled.store(false, Relaxed);
        true
    });
    let deadline = time::now() + FREEZE_TIMEOUT;
    while Arc::strong_count(&earlier) > 1 && time::now() < deadline {
        thread::sleep(POLL_INTERVAL);
    }
    if Arc::get_mut(&mut earlier).is_none() {
        // The next attempt has to wait for the same calls.
        server.groups().sources.lock().guard = earlier;
        return false;
    }
    // They are routed again, so that none pops an element of a moving key.
    server.node.blocked.wake_all();
    // Changes on the other group would go unnoticed.
    server.node.watches.break_all();
    true
}

/// Replaces `before`, which the caller has read while holding `changing`.
pub(super) fn commit_record(
    server: &Server,
    before: &Record,
    record: Record,
    cause: Cause,
) -> Result<Record, String> {
    commit_record_with(server, before, record, cause, None)
}

/// Also puts another reserved key, in the same write.
pub(super) fn commit_record_with(
    server: &Server,
    before: &Record,
    record: Record,
    cause: Cause,
    other: Option<(&[u8], &[u8])>,
) -> Result<Record, String> {
    // The stored record is still right, so only this write is refused, and the group keeps serving.
    before.check_successor(&record, cause).map_err(|violation| {
        let refusal = format!(
            "{violation}. Group {} keeps its slots as they are. Abort its move or split, if it has \
             one, and report this bug",
            before.id
        );
        log::error!("{refusal}. Stored: {before:?}. Refused: {record:?}");
        refusal
    })?;
    let value = record.encode();
    let written = server.with_access(|access| {
        let put = |(name, value)| Op::Put {
            key: access.reserved_key(name),
            meta: string::meta(0),
            value,
        };
        let puts: Vec<Op<'_>> = other.into_iter().chain([(KEY, &value[..])]).map(put).collect();
        // A full disk must not keep a group from trimming.
        access.set_adds_data(false);
        let mut locked = access.acquire_all(puts.iter().map(Op::key))?;
        // The record may be from an earlier leadership, if this thread has been held up.
        server.serves().then_some(()).ok_or(Fault::error("ERR this node is not the leader"))?;
        Ok(locked.write(&puts)?)
    });
    written.map_err(explain)?;
    refresh_record(server)
}
