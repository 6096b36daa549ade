//! Resets the horizon of the expiry marks after the clock has been set back behind it.

use ferric_runtime::sync::RwLockWriteGuard;
use ferric_runtime::{thread, time};

use super::table::{Precision, sweep_table};
use crate::format::error::WriteError;
use crate::keyspace::index::{Due, EXPIRY_UNIT_S};
use crate::keyspace::missing::Missing;
use crate::keyspace::shard::Scope;
use crate::store::core::Core;

/// Tables whose due time is checked per lock hold.
const TABLES_PER_HOLD: usize = 1 << 14;

/// On a leader: resets the horizon if the clock is behind it, and resumes writes when it is not.
pub(super) fn follow_clock_back(core: &Core) {
    if core.pause_if_clock_is_behind() {
        let Some(has_removed) = remove_marked(core) else { return };
        // After any other error, followers infer the reset from the time of the next frame.
        if core.expiry.marks().log_reset(&core.log, has_removed) == Err(WriteError::Busy) {
            return;
        }
        forget_horizon(core);
        core.log.kick();
    }
    core.log.resume_writes();
}

/// On a follower: resets the horizon before the next record is indexed.
pub(crate) fn reset_horizon(core: &Core) {
    while remove_marked(core).is_none() {
        thread::sleep(super::ROUND_INTERVAL);
    }
    forget_horizon(core);
}

fn forget_horizon(core: &Core) {
    core.expiry.marks().reset();
    core.time.forget_reported();
    // A sweep that has read the old horizon holds its shard's lock.
    core.keyspace.shards().iter().for_each(|shard| drop(shard.write()));
}

/// Removes every key that expires before the horizon. Returns false if expiry is held, so the keys
/// stay, and `None` if a transaction has reserved a shard, so the call must be repeated.
pub(crate) fn remove_marked(core: &Core) -> Option<bool> {
    let horizon_ms = core.expiry.marks().horizon_ms();
    let before_s = u32::try_from(horizon_ms.div_ceil(1000)).unwrap_or(u32::MAX);
    let before_s = before_s.saturating_add(EXPIRY_UNIT_S);
    // Scripts could otherwise hold some key at every attempt, and writes would stay paused.
    let _queued = core.keyspace.key_queue().join(Scope::Shard);
    let deadline = time::now() + super::ROUND_INTERVAL;
    for view in core.keyspace.views() {
        view.reservation.wait(Scope::Shard, false, Some(deadline));
    }
    for (number, lock) in (0..).zip(core.keyspace.shards()) {
        for space in 0..usize::from(core.keyspace.spaces().count) {
            let mut cursor = 0;
            loop {
                let mut shard = lock.write();
                if core.log.expiry_holds.any() {
                    return Some(false);
                }
                if shard.is_reserved() {
                    return None;
                }
                match shard.spaces[space].index.next_due(cursor, TABLES_PER_HOLD, before_s) {
                    Due::Table(table, _) => {
                        let (part, limit) = ((number, space), (horizon_ms, Precision::Exact));
                        sweep_table(core, &mut shard, part, table, limit, &mut Missing::default());
                        cursor = table + 1;
                    }
                    Due::Continue(table) => cursor = table,
                    Due::Nothing => break,
                }
                RwLockWriteGuard::unlock_fair(shard);
            }
        }
    }
    Some(true)
}
