//! Frees the memory that garbage takes in the open segment of an idle store.

use std::slice;

use super::Worker;
use crate::base::probe::mark;
use crate::log::OpenSegment;

/// The segment's size divided by this must be used, so that small stores keep their one file.
const MIN_USED_DIVISOR: u64 = 4;
/// The garbage must take the segment's used bytes divided by this. Compaction would not select a
/// segment with less.
const MIN_GARBAGE_DIVISOR: u64 = 8;

impl Worker {
    /// Starts a new segment if the open one has much garbage, so that it can be compacted. False
    /// if it has not.
    pub(super) fn seal_idle_garbage(&mut self) -> bool {
        let core = &*self.shared.core;
        let now_ms = core.time.local_ms();
        let OpenSegment { number, used, .. } = core.log.open_segment();
        if now_ms.abs_diff(self.early_seal_ms) < core.tuning.early_seal_interval_ms
            || used < core.log.segments.size() / MIN_USED_DIVISOR
        {
            return false;
        }
        let Some(state) = core.log.segments.state(number) else { return false };
        let state = slice::from_ref(&state);
        let (share, live) = (core.shares(state)[0], core.plain_records(state)[0]);
        let garbage = used.saturating_sub(live.bytes);
        // Without plain records the segment is not in memory, and chains would need new bases.
        let is_worth_it = live.bytes > 0
            && !share.has_chains()
            && garbage >= core.tuning.early_seal_garbage_bytes.max(used / MIN_GARBAGE_DIVISOR);
        let is_sealed = is_worth_it && core.log.leave(number);
        if is_sealed {
            mark!("idle segment sealed");
            self.early_seal_ms = now_ms;
        }
        is_sealed
    }
}
