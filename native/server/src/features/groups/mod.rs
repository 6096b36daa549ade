//! Splits a group, moves slots, and keeps its record and the map of all groups; `ferric_sharding` describes the
//! protocol. Routing needs only [`crate::node::groups`].

pub(crate) mod alone;
pub(crate) mod capacity;
pub(crate) mod commands;
mod feed;
mod handover;
pub(crate) mod map;
pub(crate) mod metrics;
pub(crate) mod moving;
pub(crate) mod record;
pub(crate) mod seed;
pub(crate) mod start;
pub(crate) mod survey;
pub(crate) mod trim;

use ferric_sharding::{Cause, Change, Record};

use crate::node::catalog::copied::copy_first_catalog;
use crate::node::catalog::libraries::copy_first_libraries;
use crate::node::groups::change_routes;
use crate::node::server::Server;
use crate::state::groups::Sources;
use map::save_map;
use record::{commit_record, refresh_record};
use start::tend_reminder;
use trim::compact_after_trim;

/// The periodic work of a cluster node: it saves the map, and a leader brings its record and
/// its users up to date. Waits for the disk.
///
/// # Errors
/// What has failed. The next call tries again.
pub fn tend_groups(server: &Server) -> Result<(), String> {
    let had_lease = server.serves();
    // The end of a leadership is no failure of this work.
    tend(server).or_else(|why| if had_lease && !server.serves() { Ok(()) } else { Err(why) })
}

fn tend(server: &Server) -> Result<(), String> {
    let mut upkeep = server.groups().changing.lock();
    let saved = save_map(server, &mut upkeep.saved).and(capacity::tend_exemption(server));
    tend_reminder(server);
    compact_after_trim(server, &mut upkeep.trimming_ms);
    // A follower that has just replaced a lost node lacks its group until it has the map.
    if let Some(loss) = server.groups().group_loss().filter(|_| server.serves()) {
        return Err(loss);
    } else if !server.serves() || !server.forwards() {
        return saved;
    }
    correct_record(server)?;
    if let Some(displacement) = server.groups().routes.load().displacement(server.node_name()) {
        return Err(displacement);
    }
    copy_first_catalog(server, &mut upkeep).and(copy_first_libraries(server)).and(saved)
}

/// Accounts for a handover that only the map has. The caller holds `changing`.
fn correct_record(server: &Server) -> Result<Record, String> {
    correct_record_with(server, false)
}

/// Only with `accepts_loss` does the group take slots whose keys it lacks.
fn correct_record_with(server: &Server, accepts_loss: bool) -> Result<Record, String> {
    let record = refresh_record(server)?;
    let taken = record.taking_slots(&server.groups().routes.load().map);
    if let Some(taken) = taken {
        return handover::take_slots(server, &record, taken);
    }
    let corrected = server.groups().sources.lock().knowledge.correction(server.node_name());
    let Some(corrected) = corrected else { return abort_restored_split(server, record) };
    let is_refused = !accepts_loss && !corrected.slots.without(&record.slots).is_empty();
    change_routes(server, |Sources { knowledge, .. }| {
        let entry = knowledge.map.group(record.id).filter(|_| is_refused).cloned();
        std::mem::replace(&mut knowledge.incomplete, entry.clone()) != entry
    });
    if let Some(loss) = server.groups().group_loss().filter(|_| is_refused) {
        return Err(loss);
    }
    let lost = record.slots.without(&corrected.slots);
    let deleted = (!lost.is_empty()).then(|| {
        format!(
            ". It deletes its keys of the slots {lost}, with any writes to them that it has \
             acknowledged since it went back"
        )
    });
    log::error!(
        "this group's log lacks a split or a move that the others know of, so it has gone back in \
         time and lost its writes since then. Its slots are now {}{}",
        corrected.slots,
        deleted.unwrap_or_default()
    );
    commit_record(server, &record, corrected, Cause::Correction)
}

/// The new nodes of a split belong to the cluster that has planned it, which may still be running.
fn abort_restored_split(server: &Server, record: Record) -> Result<Record, String> {
    let is_restored = record.new_group().is_some_and(|it| it.source_cluster != server.gate().tag());
    if !is_restored || record.of_new_group().is_none() {
        return Ok(record);
    }
    log::warn!("aborting the split that was in progress before this group was restored");
    let aborted = record.apply(Change::Abort, server.node_name())?;
    commit_record(server, &record, aborted, Cause::Step)
}
