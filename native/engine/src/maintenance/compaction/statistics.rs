//! Segment statistics for compaction: every segment, and how much of it is live.

use ferric_runtime::random::{HashMap, HashSet};

use crate::base::sort::sort_by_key;
use crate::format::address::{Region, region};
use crate::format::record::summary::Summary;
use crate::keyspace::live::Share;
use crate::log::{SegmentState, heat};
use crate::store::core::Core;

/// A segment whose contents are known.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentInfo {
    pub number: u64,
    pub region: Region,
    /// First address.
    pub start: u64,
    pub summary: Summary,
    pub live: Share,
}

/// How many of a segment's values are not needed any more.
pub(super) fn dead_values(summary: &Summary, live: Share) -> u64 {
    summary.records.saturating_sub(summary.tombstones).saturating_sub(live.records)
}

impl SegmentInfo {
    pub(super) fn dead_values(&self) -> u64 {
        dead_values(&self.summary, self.live)
    }

    /// Whether values need new bases before the segment can be removed.
    pub(super) fn has_chains(&self) -> bool {
        self.live.has_chains()
    }

    /// Bytes its frames take in the file.
    pub(super) fn size(&self) -> u64 {
        self.summary.end - self.start
    }
}

/// A segment with dead values, which keep tombstones from being dropped.
struct Pin {
    number: u64,
    min_sequence: u64,
}

/// The sequence numbers above which a round must keep the evidence that a key is gone.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pinned {
    /// See [`SegmentStats::pinned_from`].
    pub records: u64,
    /// See [`SegmentStats::chains_pinned_from`].
    pub chains: u64,
}

/// The segments at one moment.
pub(super) struct SegmentStats {
    /// Size of a segment in bytes.
    pub segment_size: u64,
    /// Sealed segments with their contents, without the retired ones.
    pub known: Vec<SegmentInfo>,
    /// The exact bytes of records in segments of the log, as far as they have been counted.
    pub record_bytes: HashMap<u64, u64>,
    /// For the cloud tier: the remote segments, and how much the others are read.
    pub remote: HashSet<u64>,
    pub heat: HashMap<u64, u64>,
    /// Whether there is a sealed segment whose contents are not known.
    unknown: bool,
    /// By sequence.
    pins: Vec<Pin>,
}

impl SegmentStats {
    /// Bytes of records that are needed, and of all, by size classes.
    pub(super) fn live_and_all(&self) -> (u64, u64) {
        let live = self.known.iter().map(|known| known.live.bytes).sum();
        (live, self.known.iter().map(|known| known.summary.bytes).sum())
    }

    /// Collects statistics of all segments except the `retired` ones, which are about to be
    /// removed.
    pub(super) fn take(core: &Core, retired: &[u64]) -> SegmentStats {
        let segments = &core.log.segments;
        let durable = core.log.durable();
        let states: Vec<SegmentState> =
            segments.states().into_iter().filter(|s| !retired.contains(&s.number)).collect();
        let shares = core.shares(&states);
        let (mut known, mut unknown) = (Vec::new(), false);
        for (state, live) in states.iter().zip(shares) {
            let start = segments.start(state.number);
            let end = segments.start(state.number + u64::from(state.span));
            let (number, region) = (state.number, region(start));
            match state.summary {
                Some(summary) if state.has_file => {
                    known.push(SegmentInfo { number, region, start, summary, live });
                }
                // Still written to: everything in it is younger than any segment that is sealed.
                _ if region == Region::Log && end > durable => {}
                _ => unknown = true,
            }
        }
        let tiered = states.iter().filter(|_| core.storage.remote().offload().is_some());
        SegmentStats {
            remote: tiered.clone().filter(|it| it.is_remote).map(|it| it.number).collect(),
            heat: tiered.map(|it| (it.number, heat(it))).collect(),
            ..SegmentStats::of(segments.size(), known, unknown)
        }
    }

    pub(super) fn of(segment_size: u64, known: Vec<SegmentInfo>, unknown: bool) -> SegmentStats {
        let pinning = known.iter().filter(|known| known.dead_values() > 0);
        let pin = |known: &SegmentInfo| Pin {
            number: known.number,
            min_sequence: known.summary.min_sequence,
        };
        let mut pins: Vec<Pin> = pinning.map(pin).collect();
        sort_by_key(&mut pins, |pin| pin.min_sequence);
        let (record_bytes, remote, heat) = Default::default();
        SegmentStats { segment_size, known, record_bytes, remote, heat, unknown, pins }
    }

    /// The sequence number from which tombstones must be kept when the segments `going` are
    /// removed. No other segment has a dead record older than a tombstone up to that number, so
    /// such a tombstone hides nothing.
    ///
    /// This holds throughout a round with these inputs: every record that their tombstones hide is
    /// already dead, and no older record can appear later.
    pub(super) fn pinned_from(&self, going: &[SegmentInfo]) -> u64 {
        let stays = |pin: &&Pin| !going.iter().any(|input| input.number == pin.number);
        match self.pins.iter().find(stays) {
            _ if self.unknown => 0,
            Some(pin) => pin.min_sequence,
            None => u64::MAX,
        }
    }

    /// As [`SegmentStats::pinned_from`], for values that expire during the round. Only the newest
    /// record of a chain has its expiry, and the older ones pin nothing, because they are still live.
    pub(super) fn chains_pinned_from(&self, going: &[SegmentInfo]) -> u64 {
        if !going.iter().any(SegmentInfo::has_chains) {
            return u64::MAX;
        }
        let stays = |known: &&SegmentInfo| going.iter().all(|input| input.number != known.number);
        let with_chains = self.known.iter().filter(|known| known.has_chains()).filter(stays);
        with_chains.map(|known| known.summary.min_sequence).min().unwrap_or(u64::MAX)
    }

    /// Entries that point to one of the segments, and values of other keys that are in one.
    pub(super) fn live_in(core: &Core, numbers: &[u64]) -> u64 {
        let states: Vec<SegmentState> = core.log.segments.states();
        let of: Vec<SegmentState> =
            states.into_iter().filter(|state| numbers.contains(&state.number)).collect();
        core.shares(&of).iter().map(|share| share.records + share.shared).sum()
    }
}
