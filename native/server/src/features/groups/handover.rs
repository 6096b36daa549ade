//! The moment at which a move's slots change their owner: the pause and the handover on the source,
//! and taking the slots on the target.

use ferric_commands::idle_times::Part;
use ferric_runtime::time;
use ferric_sharding::{Cause, Change, GroupId, MoveChange, MoveId, Record, Seal, SlotSet};

use super::record::{FREEZE_TIMEOUT, commit_record_with, freeze, refresh_record};
use crate::base::clock::steady_ms;
use crate::features::archive::Archiving;
use crate::features::feed::handovers;
use crate::features::feed::handovers::Handover;
use crate::node::catalog::explain;
use crate::node::groups::change_routes;
use crate::node::server::Server;

/// Holds the commands for these slots. Returns false if a command or an expiry that began earlier
/// still runs.
pub(super) fn pause_slots(server: &Server, slots: &SlotSet) -> bool {
    let _changing = server.groups().changing.lock();
    freeze(server, |knowledge| knowledge.paused = Some(slots.clone()))
        && (!server.groups().shares_expiry(server.config().events())
            || server.engine().await_expiry(time::now() + FREEZE_TIMEOUT))
}

/// The caller holds `changing`.
pub(super) fn resume_slots(server: &Server) {
    if change_routes(server, |sources| sources.knowledge.paused.take().is_some()) {
        server.review_leader(steady_ms());
    }
}

/// Commits the handover. The slots stay paused, also after an error.
pub(super) fn hand_over(server: &Server, id: MoveId, seal: Seal) -> Result<Record, String> {
    let _changing = server.groups().changing.lock();
    let (before, first_cursor) = (refresh_record(server)?, seal.feed_cursor.clone());
    let after = before.apply(Change::Move(MoveChange::HandOver(id, seal)), server.node_name())?;
    // A new leadership ends a pause.
    let outgoing = before.outgoing.as_ref().filter(|_| server.groups().routes.load().is_paused);
    let outgoing = outgoing.ok_or("the leader has changed")?;
    let moved = Move { id, source: before.id, target: outgoing.target, slots: &outgoing.slots };
    let record = commit(server, &before, after, moved, first_cursor)?;
    log::info!("group {} now owns the slots {}", outgoing.target, outgoing.slots);
    Ok(record)
}

/// Commits that this group owns its incoming slots. The caller holds `changing`.
pub(super) fn take_slots(
    server: &Server,
    before: &Record,
    after: Record,
) -> Result<Record, String> {
    let incoming = before.incoming.as_ref().ok_or("no move is in progress")?;
    // Only readers of the feed have to wait, so that none passes the position of the event.
    change_routes(server, |sources| sources.knowledge.paused.replace(SlotSet::default()).is_none());
    let arrived = (0..ferric_sharding::SLOTS).filter(|slot| incoming.slots.contains(*slot));
    server.node.idle_times.note_arrival(arrived.map(Part::Slot), server.engine().clock_ms());
    let moved = Move {
        id: incoming.id,
        source: incoming.source,
        target: before.id,
        slots: &incoming.slots,
    };
    let record = commit(server, before, after, moved, Vec::new());
    resume_slots(server);
    if before.inherits_archive && record.is_ok() {
        Archiving::of(server).inspect(|archiving| archiving.take_over_for_new_group());
    }
    server.field_expiry().request_scan();
    record.inspect(|_| log::info!("this group now serves the slots {}", incoming.slots))
}

struct Move<'m> {
    id: MoveId,
    source: GroupId,
    target: GroupId,
    slots: &'m SlotSet,
}

/// Commits the record together with the event for the change feed.
fn commit(
    server: &Server,
    before: &Record,
    record: Record,
    Move { id, source, target, slots }: Move<'_>,
    first_cursor: Vec<u8>,
) -> Result<Record, String> {
    let engine = server.engine();
    server.wait_for_commit(engine.written())?;
    let position =
        engine.feed_position(0, true).map_err(|it| format!("cannot read the log: {it}"))?;
    let handover = Handover {
        timeline: engine.timeline(),
        epoch: record.epoch,
        position,
        id: id.number,
        source,
        target,
        slots: slots.clone(),
        first_cursor,
    };
    let max_handovers = server.config().options().tuning.max_handovers;
    let list = server.with_access(|access| handovers::list_with(access, &handover, max_handovers));
    let list = list.map_err(explain)?;
    commit_record_with(server, before, record, Cause::Step, Some((handovers::KEY, &list)))
}
