//! Reads and changes the group's record, which is one key in the reserved key space.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_engine::Op;
use ferric_runtime::{thread, time};
use ferric_sharding::{Change, Record};
use ferric_values::string;

use super::feed::note_split_in_feed;
use crate::base::clock::steady_ms;
use crate::node::catalog::explain;
use crate::node::context::Fault;
use crate::node::groups::{change_routes, describe_group};
use crate::node::server::Server;
use crate::state::groups::stored::KEY;

/// How long the moving slots wait for running commands, before the freeze is put off.
const FREEZE_TIMEOUT: Duration = Duration::from_millis(200);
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
    if matches!(change, Change::Plan(_) | Change::Freeze(_)) && server.engine().has_source() {
        return Err("a group cannot be split during a live migration".into());
    }
    if let Some(loss) = server.groups().group_loss().filter(|_| matches!(change, Change::Plan(_))) {
        return Err(loss);
    }
    let after = before.apply(change, server.node_name())?;
    if after == before {
        return Ok(after);
    }
    if after.frozen().is_some() && before.frozen().is_none() && !freeze(server, &after) {
        refresh_record(server)?;
        return Err("a long command is still running on the leader".into());
    }
    note_split_in_feed(server, &before, &after)?;
    // If this fails, slots stay frozen until the next refresh finds what has been committed.
    commit_record(server, after)
}

/// Stops serving the moving slots. Returns false if a command that began earlier still runs.
fn freeze(server: &Server, frozen: &Record) -> bool {
    let mut earlier = Arc::default();
    change_routes(server, |sources| {
        earlier = std::mem::take(&mut sources.guard);
        sources.knowledge.set_record(Some(frozen.clone()));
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
    // Changes on the new group would go unnoticed.
    server.node.watches.break_all();
    true
}

/// The caller holds `changing`.
pub(super) fn commit_record(server: &Server, record: Record) -> Result<Record, String> {
    let value = record.encode();
    let written = server.with_access(|access| {
        let key = access.reserved_key(KEY);
        // A full disk must not keep a group from trimming.
        access.set_adds_data(false);
        Ok(access.acquire(&key)?.write(&[Op::Put { key, meta: string::meta(0), value: &value }])?)
    });
    written.map_err(explain)?;
    refresh_record(server)
}
