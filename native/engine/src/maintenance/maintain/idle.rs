//! Frees the memory that garbage takes in the open segment of an idle store.

use std::slice;

use super::Worker;

/// The segment's size divided by this must be used, so that small stores keep their one file.
const MIN_USED_DIVISOR: u64 = 4;
/// The garbage must take this many bytes, and the segment's used bytes divided by this. Compaction
/// would not select a segment with less.
const MIN_GARBAGE_BYTES: u64 = 2 << 20;
const MIN_GARBAGE_DIVISOR: u64 = 8;
/// Minimum time between two segments that are sealed early. Each costs a new file, which may be
/// filled with zeros.
const EARLY_SEAL_INTERVAL_MS: u64 = 300_000;

impl Worker {
    /// Starts a new segment if the open one has much garbage, so that it can be compacted. False
    /// if it has not.
    pub(super) fn seal_idle_garbage(&mut self) -> bool {
        let core = &*self.shared.core;
        let (now_ms, (number, _, used)) = (core.time.local_ms(), core.log.open_segment());
        if now_ms.abs_diff(self.early_seal_ms) < EARLY_SEAL_INTERVAL_MS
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
            && garbage >= MIN_GARBAGE_BYTES.max(used / MIN_GARBAGE_DIVISOR);
        let is_sealed = is_worth_it && core.log.leave(number);
        if is_sealed {
            self.early_seal_ms = now_ms;
        }
        is_sealed
    }
}
