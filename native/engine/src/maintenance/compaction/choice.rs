//! Chooses the segments to compact.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ferric_runtime::random::HashSet;

use super::estimate::{Estimate, TOMBSTONE};
use super::remote::{awaits_compaction, coldest_of_log};
use super::statistics::{SegmentInfo, SegmentStats};
use crate::base::sort::{sort_by, sort_by_key};
use crate::format::address::Region;
use crate::format::record::frame::BLOCK;
use crate::store::disk_budget::{CopyLimits, DEFAULT_GARBAGE_PERMILLE};

/// Limits of one round: its inputs, and the data copied and read, in segment sizes.
const MAX_INPUTS: usize = 8;
const MAX_COPIED: u64 = 4;
const MAX_READ: u64 = 16;
/// Share of a segment that must be garbage, in percent.
const MIN_DEAD: u64 = DEFAULT_GARBAGE_PERMILLE / 10;
/// The same for [`Effort::Sparing`]. Freeing three bytes then copies at most two instead of nine.
const MIN_DEAD_SPARING: u64 = 60;
/// The same while the store is idle and garbage takes memory, and the minimum bytes of garbage
/// then.
const MIN_DEAD_IDLE: u64 = 10;
const MIN_BYTES_IDLE: u64 = 1 << 20;
/// Share of the store that may be tombstones which compaction could not drop, in percent.
const MAX_PINNED: u64 = 3;
/// Shares of garbage that differ by less than this many thousandths count as the same.
const SIMILAR_PERMILLE: u64 = 20;
/// This many merged segments that are less than a quarter full are combined.
const MIN_FRAGMENTS: usize = 8;

/// With [`Effort::Sparing`], new bases are written once they free this many times their bytes.
const GARBAGE_PER_BASE_BYTE: u64 = 8;
/// The padding that the end of a new base can leave in a segment: its header and three frames.
const MAX_BASE_PADDING: u64 = 4 * BLOCK;

/// The policy that decides which segments are worth a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effort {
    /// The default garbage threshold.
    Normal,
    /// Like `Normal`, but waits for segments that are turning into garbage quickly.
    Patient,
    /// Like `Patient`, but leaves more garbage: it takes no memory, and the disk has ample space.
    Sparing,
    /// Nothing is being written and all segments are in memory, so less garbage is worth a round.
    Idle,
    /// Like `Normal`, but takes every log segment: all live data is much less than one's file.
    Dormant,
    /// Any garbage that can be removed.
    Everything,
    /// Every segment that the goal names, whatever that gains.
    Erasure,
    /// Turns this many bytes of the log into merged segments, which the cloud tier can take.
    Demote(u64),
    /// Disk space is tight.
    Tight {
        /// Share of a segment that must be garbage, in thousandths.
        min_garbage: u64,
        /// Writes are waiting for the space.
        is_blocked: bool,
        /// The log after this address holds only bases written for compaction.
        horizon: u64,
    },
}

impl Effort {
    /// Whether an operator has asked for it.
    pub(super) fn is_manual(self) -> bool {
        matches!(self, Effort::Everything | Effort::Erasure)
    }
}

/// The purpose and limits of a round.
pub(crate) struct Goal<'g> {
    pub effort: Effort,
    pub copy: CopyLimits,
    /// If given, only these segments are considered.
    pub only: Option<&'g HashSet<u64>>,
    /// Addresses of segments whose values take more space to rewrite than a round may use.
    pub costly: &'g BTreeSet<u64>,
}

/// The inputs of the next round; empty if nothing is worth it. Segments in `excluded` are
/// excluded.
pub(super) fn choose(
    stats: &SegmentStats,
    goal: &Goal<'_>,
    excluded: &HashSet<u64>,
) -> Vec<SegmentInfo> {
    let is_usable = |known: &SegmentInfo| is_usable(stats, goal, excluded, known);
    let usable: Vec<SegmentInfo> = stats.known.iter().copied().filter(is_usable).collect();
    let round = |candidates| limited(stats, goal.copy.per_round, candidates);
    let (chosen, is_blocked) = match goal.effort {
        Effort::Tight { min_garbage, is_blocked, .. } => {
            (by_garbage(stats, &usable, min_garbage, is_blocked), is_blocked)
        }
        Effort::Demote(bytes) => return round(coldest_of_log(stats, &usable, bytes)),
        Effort::Erasure => {
            // The oldest first, so that the tombstones in later ones need not be copied.
            let mut oldest_first = usable;
            sort_by_key(&mut oldest_first, |known| known.summary.min_sequence);
            return round(oldest_first);
        }
        Effort::Dormant if usable.iter().any(|known| known.region == Region::Log) => {
            return round(usable.into_iter().filter(|known| known.region == Region::Log).collect());
        }
        effort => (by_benefit(stats, &usable, effort), false),
    };
    if !chosen.is_empty() {
        return round(chosen);
    }
    let youngest = too_many_pinned(&usable).or_else(|| worth_unpinning(stats, is_blocked));
    let pinning = youngest.map(|youngest| oldest(&usable, youngest)).unwrap_or_default();
    if !pinning.is_empty() {
        return round(pinning);
    }
    // A single fragment would only be copied to another one.
    Some(round(fragments(stats, &usable))).filter(|inputs| inputs.len() > 1).unwrap_or_default()
}

/// Whether a segment may be an input, whatever that would gain.
pub(super) fn is_usable(
    stats: &SegmentStats,
    goal: &Goal<'_>,
    excluded: &HashSet<u64>,
    known: &SegmentInfo,
) -> bool {
    !excluded.contains(&known.number)
        && goal.only.is_none_or(|only| only.contains(&known.number))
        && Estimate::of(stats, known).copy <= goal.copy.per_segment
        && !matches!(goal.effort, Effort::Tight { horizon, .. }
            if known.region == Region::Log && known.has_chains() && known.start >= horizon)
}

/// The log segments with chains, as long as their garbage is small beside the `base_bytes` of the
/// values with deltas, and less than the store's live data. Values that are changed in turn have
/// deltas in every segment, and would otherwise all get a new base for each one.
pub(super) fn not_worth_new_bases(known: &[SegmentInfo], base_bytes: u64) -> Vec<u64> {
    let chained = || known.iter().filter(|it| it.region == Region::Log && it.has_chains());
    let garbage: u64 = chained().map(|it| it.size().saturating_sub(it.live.bytes)).sum();
    let live: u64 = known.iter().map(|it| it.live.bytes).sum();
    let is_worthwhile = garbage >= live.min(GARBAGE_PER_BASE_BYTE * base_bytes);
    if is_worthwhile { Vec::new() } else { chained().map(|it| it.number).collect() }
}

/// The segments with the most garbage first: that frees space soonest.
fn by_garbage(
    stats: &SegmentStats,
    usable: &[SegmentInfo],
    min_garbage: u64,
    is_blocked: bool,
) -> Vec<SegmentInfo> {
    let scored = usable.iter().map(|known| (Estimate::of(stats, known), *known));
    let mut scored: Vec<(Estimate, SegmentInfo)> = scored
        .filter(|(estimate, known)| {
            // New bases can be far larger than the segment, so they are not written for a small
            // gain.
            let threshold = if known.has_chains() && !is_blocked {
                DEFAULT_GARBAGE_PERMILLE
            } else {
                min_garbage
            };
            let has_garbage = known.dead_values() > 0
                || known.summary.tombstones > 0 && estimate.pinned == 0
                || known.region == Region::Log && estimate.gain > 0;
            has_garbage && estimate.garbage() >= threshold
        })
        .collect();
    // Among similar segments the oldest comes first: it needs no tombstones, and lets those of
    // others be dropped.
    sort_by_key(&mut scored, |(it, known)| {
        (Reverse(it.garbage() / SIMILAR_PERMILLE), known.summary.min_sequence)
    });
    // One value that cannot get a new base must not fail a round for other segments.
    let alone = scored.first().is_some_and(|(_, known)| known.has_chains());
    let chosen = scored.into_iter().map(|(_, known)| known);
    if alone { chosen.take(1).collect() } else { chosen.filter(|it| !it.has_chains()).collect() }
}

/// The youngest tombstone that has to stay, if writes are waiting and such tombstones take a good
/// part of a segment and a hundredth of the store.
fn worth_unpinning(stats: &SegmentStats, is_blocked: bool) -> Option<u64> {
    let (mut size, mut pinned, mut youngest) = (0, 0, None);
    for known in stats.known.iter().filter(|_| is_blocked) {
        let estimate = Estimate::of(stats, known);
        (size, pinned) = (size + estimate.size, pinned + estimate.pinned);
        youngest = youngest.max((estimate.pinned > 0).then_some(known.summary.max_sequence));
    }
    youngest.filter(|_| pinned >= (size / 100).max(stats.segment_size / 4))
}

/// The segments that free the most space for the least copying, weighted by age, since old data
/// tends to stay unchanged: cost-benefit, M. Rosenblum, J. Ousterhout, "The Design and
/// Implementation of a Log-Structured File System", ACM TOCS 10(1), 1992, §3.5.
fn by_benefit(stats: &SegmentStats, usable: &[SegmentInfo], effort: Effort) -> Vec<SegmentInfo> {
    let is_remote = |known: &SegmentInfo| stats.remote.contains(&known.number);
    let min_dead = |known: &SegmentInfo| match effort {
        Effort::Everything => 0,
        // Nothing else takes it out of the bucket.
        _ if is_remote(known) && awaits_compaction(&known.summary, known.live) => 0,
        Effort::Sparing => MIN_DEAD_SPARING,
        // The records of chains take no memory.
        Effort::Idle if !known.has_chains() => {
            (MIN_BYTES_IDLE * 100).div_ceil(known.size().max(1)).clamp(MIN_DEAD_IDLE, MIN_DEAD)
        }
        _ => MIN_DEAD,
    };
    let newest = usable.iter().map(|known| known.summary.max_sequence).max().unwrap_or(0);
    let mut scored: Vec<(f64, SegmentInfo)> = usable
        .iter()
        .filter(|known| is_gainful(stats, known))
        .filter(|known| effort.is_manual() || !would_recur(known))
        .map(|known| (utilisation(known), known))
        .filter(|(used, known)| (1.0 - used) * 100.0 >= min_dead(known) as f64)
        .map(|(used, known)| {
            // In sequence numbers: time in which nothing is written makes no garbage. The newest
            // has an age too, or it would never be worth anything.
            let age = (newest - known.summary.max_sequence + 1) as f64;
            ((1.0 - used) * age / (1.0 + used), *known)
        })
        .collect();
    sort_by(&mut scored, |a, b| b.0.total_cmp(&a.0));
    scored.into_iter().map(|(_, known)| known).collect()
}

/// Whether compacting the segment makes it smaller. A merged segment whose garbage is tombstones
/// that have to stay would be copied again and again.
fn is_gainful(stats: &SegmentStats, known: &SegmentInfo) -> bool {
    let SegmentInfo { region, summary, .. } = known;
    let droppable = || stats.pinned_from(&[*known]) >= summary.max_sequence;
    match region {
        // A log segment is copied only once, and its frames are padded.
        Region::Log => {
            known.dead_values() > 0 || summary.tombstones > 0 || utilisation(known) < 0.75
        }
        Region::Merged | Region::Cache | Region::Chain => {
            known.dead_values() > 0 || summary.tombstones > 0 && droppable()
        }
    }
}

/// Whether the segment's only garbage is padding that new bases may leave again. Two values would
/// then take turns at being rewritten, for ever.
fn would_recur(known: &SegmentInfo) -> bool {
    known.has_chains()
        && known.dead_values() + known.summary.tombstones == 0
        && known.size() <= Estimate::max_record_bytes(known) + MAX_BASE_PADDING
}

/// The live fraction of the segment's size, from 0 to 1.
fn utilisation(known: &SegmentInfo) -> f64 {
    // Weights are three quarters of a record's length at least. So this is the share of the weights
    // in a segment that is packed well, and less in one with much padding.
    let whole = known.summary.bytes.max(known.size() / 4 * 3).max(1);
    (known.live.bytes as f64 / whole as f64).min(1.0)
}

/// Takes inputs up to the limits of a round, but at least one.
fn limited(stats: &SegmentStats, target: u64, candidates: Vec<SegmentInfo>) -> Vec<SegmentInfo> {
    let size = stats.segment_size;
    let (mut copied, mut written, mut read) = (0, 0, 0);
    let fits = |known: &SegmentInfo| {
        copied += known.live.bytes;
        // A round that runs out of space halfway has used some and freed none.
        written += Estimate::of(stats, known).worst_copy;
        read += known.size();
        written <= target && copied <= MAX_COPIED * size && read <= MAX_READ * size
    };
    let mut candidates = candidates.into_iter().take(MAX_INPUTS).peekable();
    let first = candidates.peek().copied();
    let mut inputs: Vec<SegmentInfo> = candidates.take_while(fits).collect();
    if inputs.is_empty() {
        inputs.extend(first);
    }
    inputs
}

/// The sequence of the youngest copied tombstone, if copied tombstones exceed their share.
fn too_many_pinned(usable: &[SegmentInfo]) -> Option<u64> {
    // Dropping them can copy the whole store, so long records count by their size.
    let weight = |known: &SegmentInfo| known.summary.records.max(known.summary.bytes / TOMBSTONE);
    let records: u64 = usable.iter().map(weight).sum();
    let merged =
        |known: &&SegmentInfo| known.region == Region::Merged && known.summary.tombstones > 0;
    let with_tombstones = || usable.iter().filter(merged).map(|known| known.summary);
    let carried: u64 = with_tombstones().map(|summary| summary.tombstones).sum();
    let youngest = with_tombstones().map(|summary| summary.max_sequence).max();
    youngest.filter(|_| carried * 100 > records * MAX_PINNED)
}

/// The segments with the oldest garbage, which keep tombstones up to `youngest` from being dropped.
fn oldest(usable: &[SegmentInfo], youngest: u64) -> Vec<SegmentInfo> {
    let pins =
        |known: &&SegmentInfo| known.dead_values() > 0 && known.summary.min_sequence < youngest;
    let mut chosen: Vec<SegmentInfo> = usable.iter().filter(pins).copied().collect();
    sort_by_key(&mut chosen, |known| known.summary.min_sequence);
    chosen
}

/// Merged segments that hold little, if there are many: each costs a file.
fn fragments(stats: &SegmentStats, usable: &[SegmentInfo]) -> Vec<SegmentInfo> {
    let small = |known: &&SegmentInfo| {
        known.region == Region::Merged && known.size() < stats.segment_size / 4
    };
    let fragments: Vec<SegmentInfo> = usable.iter().filter(small).copied().collect();
    if fragments.len() < MIN_FRAGMENTS { Vec::new() } else { fragments }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::summary::Summary;
    use crate::keyspace::live::Share;

    #[test]
    fn new_bases_wait_until_they_free_several_times_their_bytes() {
        let segment = |number: u64, region, live| {
            let summary = Summary { end: (number + 1) * 1000, ..Summary::default() };
            SegmentInfo { number, region, start: number * 1000, summary, live }
        };
        let deltas = Share { in_chains: 1, ..Share::default() };
        let mut known = vec![segment(0, Region::Log, deltas), segment(1, Region::Log, deltas)];
        assert!(not_worth_new_bases(&known, 500).is_empty(), "more garbage than data");
        let full = Share { bytes: 1000, ..Share::default() };
        known.extend((2..9).map(|number| segment(number, Region::Merged, full)));
        assert_eq!(not_worth_new_bases(&known, 500), [0, 1]);
        assert!(not_worth_new_bases(&known, 250).is_empty());
    }
}
