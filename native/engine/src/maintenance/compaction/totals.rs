//! The live and dead bytes of all segments, for metrics.
//!
//! Compaction counts records by size class, which is up to half too much or a quarter too little if
//! all have the same length. The totals correct that with other statistics of each segment.

use super::estimate::Estimate;
use super::statistics::{SegmentInfo, SegmentStats};
use crate::format::address::is_in_log;
use crate::format::record::frame::BLOCK;
use crate::keyspace::live::Plain;
use crate::store::core::Core;

/// Byte totals of the segments. Garbage is known only for segments that have a summary.
#[derive(Default)]
pub(crate) struct Totals {
    /// Records that are needed, and those that are not.
    pub live: u64,
    pub dead: u64,
    /// The estimated disk space that compacting all of them would free.
    pub reclaimable: u64,
}

pub(crate) fn totals(core: &Core) -> Totals {
    let (stats, segments) = (SegmentStats::take(core, &[]), &core.log.segments);
    let mut totals = Totals::default();
    let states = segments.states();
    for (state, plain) in states.iter().zip(core.plain_records(&states)) {
        // Merged segments may be compressed, so the lengths of their records say nothing.
        let plain = if is_in_log(segments.start(state.number)) { plain } else { Plain::default() };
        match stats.known.binary_search_by_key(&state.number, |known| known.number) {
            Ok(at) => totals.add(&stats, &stats.known[at], plain),
            Err(_) => {
                let weight = core.shares(std::slice::from_ref(state))[0].bytes;
                totals.live += plain.bytes + weight.saturating_sub(plain.weight);
            }
        }
    }
    totals
}

impl Totals {
    fn add(&mut self, stats: &SegmentStats, known: &SegmentInfo, plain: Plain) {
        let (size, weight) = (known.size().saturating_sub(BLOCK), known.summary.bytes);
        // If the records fill the segment, its size gives their length; otherwise the difference is
        // padding.
        let is_dense = Estimate::max_record_bytes(known) == size;
        let by_size = if is_dense { size as f64 / weight.max(1) as f64 } else { 1.0 };
        let by_live = match plain.weight {
            0 => by_size,
            _ => plain.bytes as f64 / plain.weight as f64,
        };
        let others = known.live.bytes.saturating_sub(plain.weight) as f64 * by_size;
        let live = (plain.bytes + others as u64).min(size);
        let dead = weight.saturating_sub(known.live.bytes) as f64 * by_live;
        self.live += live;
        self.dead += (dead as u64).min(size - live);
        if !stats.remote.contains(&known.number) {
            self.reclaimable += Estimate::of(stats, known).gain;
        }
    }
}
