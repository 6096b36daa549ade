//! The segments that an erasure compacts, and the tombstones that it may drop.
//!
//! A tombstone has the name of its key, so it has to go too. The usual rule keeps it while any
//! segment with older records has a dead one, which is always so in a busy store. But a record that
//! was live at the boundary is hidden by no tombstone from before the boundary.

use ferric_runtime::random::HashSet;

use super::Compactor;
use super::statistics::{SegmentInfo, SegmentStats};
use crate::Lsn;
use crate::format::address::{Region, is_in_log};

/// The point of the log before which an erasure leaves no dead record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boundary {
    /// The start of a segment.
    pub address: Lsn,
    /// The records before it are those up to this sequence number.
    pub sequence: u64,
    /// The keys that expired until this time, in Unix milliseconds, count as dead.
    pub time_ms: u64,
}

/// The passes of an erasure, in their order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pass {
    /// The log before the boundary. Its chains get new bases, which makes their old ones dead.
    Log,
    /// The merged segments with dead records.
    Dead,
    /// The tombstones that the other passes had to copy.
    Tombstones,
}

/// The only segments that may have records which were dead at a boundary.
pub(super) struct Suspects {
    sequence: u64,
    segments: HashSet<u64>,
}

impl Suspects {
    /// As [`SegmentStats::pinned_from`], for the tombstones from before the boundary.
    pub(super) fn pinned_from(&self, stats: &SegmentStats, going: &[SegmentInfo]) -> u64 {
        let pins = stats.known.iter().filter(|known| {
            self.segments.contains(&known.number)
                && known.dead_values() > 0
                && !going.iter().any(|input| input.number == known.number)
        });
        pins.map(|known| known.summary.min_sequence).fold(self.sequence, u64::min)
    }
}

impl Compactor {
    /// Begins an erasure, once the index has every effect of the log before the boundary. False if
    /// a segment has yet to be sealed.
    pub(crate) fn begin_erasure(&mut self, boundary: Boundary) -> bool {
        let segments = &self.core.log.segments;
        let mut states = segments.states();
        states.retain(|state| {
            let start = segments.start(state.number);
            start < boundary.address || !is_in_log(start)
        });
        let is_sealed = states.iter().all(|state| state.summary.is_some() && state.has_file);
        if is_sealed {
            let segments = states.iter().map(|state| state.number).collect();
            self.suspects = Some(Suspects { sequence: boundary.sequence, segments });
        }
        is_sealed
    }

    /// The inputs of a pass. Those of the previous one must have been retired.
    pub(crate) fn begin_pass(&mut self, pass: Pass) -> HashSet<u64> {
        let stats = SegmentStats::take(&self.core, &self.retired);
        let suspects = self.suspects.as_mut().expect("the erasure has begun");
        let is_input = |known: &&SegmentInfo| {
            let is_suspect = suspects.segments.contains(&known.number);
            match pass {
                Pass::Log => is_suspect && known.region == Region::Log,
                Pass::Dead => is_suspect && known.dead_values() > 0,
                Pass::Tombstones => {
                    known.summary.tombstones > 0 && known.summary.min_sequence <= suspects.sequence
                }
            }
        };
        let inputs: HashSet<u64> =
            stats.known.iter().filter(is_input).map(|it| it.number).collect();
        if pass == Pass::Dead {
            suspects.segments.clone_from(&inputs);
        }
        inputs
    }
}
