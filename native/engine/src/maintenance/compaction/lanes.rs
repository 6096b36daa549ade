//! Divides a round among threads. Each *lane* copies some of the inputs to outputs of its own.
//!
//! The decision about a record depends on the index and on the round's set of inputs, but not on
//! their order, so lanes need not wait for each other.

use std::sync::atomic::Ordering;

use super::estimate::Estimate;
use super::statistics::{SegmentInfo, SegmentStats};
use crate::base::account::{Charge, Purpose};
use crate::format::names::NEW_MERGED;
use crate::store::core::Core;

/// The memory of a thread's hints, its list of moves and the output that it loads, in segments.
const SEGMENTS_PER_THREAD: u64 = 2;
/// The threads after the first get at most the memory budget divided by this.
const BUDGET_DIVISOR: u64 = 8;
/// One thread reads and writes at least this many bytes per second.
const RATE_PER_THREAD: u64 = 128 << 20;

fn bytes_per_thread(core: &Core) -> u64 {
    SEGMENTS_PER_THREAD * core.log.segments.size()
}

/// How many segments may be sealed or compacted at a time.
pub(crate) fn max_threads(core: &Core) -> usize {
    // The disk's reserve and the cloud tier's limit allow for one unfinished file.
    if core.log.admission.is_tight() || core.storage.remote().offload().is_some() {
        return 1;
    }
    let affordable = 1 + core.residency.memory().max() / BUDGET_DIVISOR / bytes_per_thread(core);
    affordable.min(core.stage_threads.min(NEW_MERGED.len()) as u64) as usize
}

/// [`max_threads`] for a round that is limited to `rate`, unless that is 0.
pub(super) fn threads_for(core: &Core, rate: u64) -> usize {
    let needed = if rate == 0 { u64::MAX } else { rate.div_ceil(RATE_PER_THREAD) };
    needed.min(max_threads(core) as u64) as usize
}

/// Makes the caches give way to the threads after the first.
pub(crate) fn charge_threads(core: &Core, threads: usize) -> Charge {
    let mut charge = Charge::new(Purpose::Compaction);
    charge.set(core.residency.account(), threads.saturating_sub(1) as u64 * bytes_per_thread(core));
    charge
}

/// The inputs of at most `threads` lanes, none of which is empty.
pub(super) fn divide(
    core: &Core,
    stats: &SegmentStats,
    inputs: &[SegmentInfo],
    threads: usize,
) -> Vec<Vec<SegmentInfo>> {
    // Each lane ends with a partly filled output. Fragments must still be combined, and cold data
    // needs outputs that are full enough for a hint.
    let worthwhile = match core.residency.memory().all_fits.load(Ordering::Relaxed) {
        true => 2 * inputs.iter().map(SegmentInfo::size).sum::<u64>(),
        false => inputs.iter().map(|input| Estimate::of(stats, input).copy).sum(),
    } / stats.segment_size;
    let lanes = worthwhile.clamp(1, threads as u64) as usize;
    inputs.chunks(inputs.len().div_ceil(lanes)).map(<[_]>::to_vec).collect()
}
