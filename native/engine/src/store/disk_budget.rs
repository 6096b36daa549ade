//! Divides the space that is left among the tiers of writes. Arithmetic only.
//!
//! ```text
//!  ◀──────────────────────────────────────── capacity ─────────────────────────────────────────▶
//!  ◀──── stored: segment files ─────▶◀───────────── pool: free space and held files ───────────▶
//!  │ frames         │ empty blocks   │ reserve files, with the runway │ free                    │
//!           position▲   allocated_end▲
//!                   ◀────────────── left, less the hints that have yet to be written ──────────▶
//!                   ◀──────── slack ────────▶◀───────────────────── reserve ───────────────────▶
//!                   │ wanted │ spare slack   │ pops, tombstones │ pages │ new bases │ compaction │
//!                                            ◀──── one unit ────▶2 units  see below   3 units
//! ```
//!
//! | Quantity | Meaning |
//! |---|---|
//! | wanted | The largest write that is waiting |
//! | left | Also without what a running round needs beyond compaction's part |
//! | comfortable | Space is *tight* while the spare slack is less than this |
//! | end | The address up to which a [`Tier`] may write: `position`, and its share of `left` |
//! | floor | An end that deletions get from the reserve when compaction has nothing left to do |
//! | runway | The held files that cover the writes between two measurements |
//! | peak | The most space that new bases need at a time. It sizes their part of the reserve |
//! | level | `pool + allocated_end`, which grows only when space is freed |
//!
//! A unit is a segment, or less on a disk that holds only a few. Compaction gets three: one for its
//! output, one because the log takes its space a whole segment at a time, and one for hints. Their
//! size is only known afterwards, and that of tombstones can be almost as large as the records.
//!
//! Removing elements from a value with pages takes space, and frees it only when the pages have
//! been rewritten. A store with pages therefore keeps one more unit for such removals, and one that
//! they leave to the rewritten pages. Tombstones may use both.
//!
//! New bases get the size of the largest value, or more if many values have to be rewritten before
//! a segment is released (`compaction/scatter.rs`).
//!
//! Checkpoints get no part that grows with the index. It would take a tenth of a disk of small
//! keys, and segments can be released without one (`Checkpointer::release`).

use crate::format::record::frame::BLOCK;
use crate::log::{TIERS, Tier};

/// A unit is at most this fraction (1/n) of the space that the store can have.
const UNIT_PART: u64 = 16;
/// Units of the reserve that only compaction may use.
const COMPACTION_UNITS: u64 = 3;
/// Units of the reserve for removing elements from pages.
const PAGE_UNITS: u64 = 2;
/// Space is tight when the slack is less than this fraction (1/n) of the capacity, or than this
/// many units.
const COMFORTABLE_PART: u64 = 32;
const COMFORTABLE_UNITS: u64 = 6;
/// Garbage that makes a segment worth compacting, in thousandths: with ample space, and with none.
pub(crate) const DEFAULT_GARBAGE_PERMILLE: u64 = 250;
const MIN_GARBAGE_PERMILLE: u64 = 10;
/// This fraction (1/n) of the last segment is kept for flushes, up to the space for 16 frames.
const FLUSH_PART: u64 = 32;
const MAX_FLUSH_BYTES: u64 = 16 * BLOCK;
/// Bytes that a segment takes in the list of segments.
const LIST_ENTRY_BYTES: u64 = 64;
/// More space than this makes no difference, and sums of it do not overflow.
pub(crate) const MAX_SPACE_BYTES: u64 = 1 << 56;

/// The state of the disk and the store at one moment. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measurement {
    pub segment_size: u64,
    /// Free space, and the files that are held without contents.
    pub pool: u64,
    /// The end of the log, and the address up to which its space is allocated.
    pub position: u64,
    pub allocated_end: u64,
    /// Whether the log takes its space a segment at a time.
    pub preallocates: bool,
    /// Size and number of the segment files.
    pub stored: u64,
    pub segments: u64,
    /// Bytes of frames in them.
    pub used: u64,
    /// The space to hold for the log's runway (`log/runway.rs`).
    pub runway: u64,
    /// Log that has no hint yet, and the size of a hint for one whole segment.
    pub unhinted: u64,
    pub hint: u64,
    /// Space for a new base of the largest value; `None` if no value can need one.
    pub image: Option<u64>,
    /// Space for new bases of all values with deltas, and how much of that is needed at a time.
    pub changed: u64,
    pub peak: u64,
    /// Whether any value may have pages.
    pub has_pages: bool,
    /// All writes but deletions wait while those bases are written.
    pub holds_writes: bool,
    /// The disk is measured again as soon as a writer reaches its limit.
    pub is_watched: bool,
    /// Bytes that the running compaction round plans to write, and has written.
    pub round_planned: u64,
    pub round_written: u64,
    /// The pool is only known as far as it was probed.
    pub probed: bool,
    /// The largest write that is waiting, and the last tier that has one which does not fit.
    pub wanted: u64,
    pub blocked: Option<Tier>,
}

/// The division of disk space among the tiers of writes. Sizes are in bytes of disk space.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Budget {
    pub(crate) measured: Measurement,
    pub unit: u64,
    /// All remaining space, inside or outside the log's files.
    left: i64,
    /// The parts of the reserve.
    compaction: u64,
    images: u64,
    pages: u64,
    /// The part of `images` that is needed because values share segments.
    scattered: u64,
    /// The slack above which space needs no attention.
    comfortable: u64,
}

/// In bytes of records.
#[derive(Clone, Copy)]
pub(crate) struct CopyLimits {
    /// What a round of compaction should copy at most.
    pub per_round: u64,
    /// What a single input may have.
    pub per_segment: u64,
}

impl CopyLimits {
    pub(crate) const NONE: CopyLimits = CopyLimits { per_round: u64::MAX, per_segment: u64::MAX };
}

impl Budget {
    pub(crate) fn of(measured: Measurement) -> Budget {
        let Measurement { segment_size, pool, stored, .. } = measured;
        let capacity = pool + stored;
        let unit = segment_size.min(capacity / UNIT_PART);
        let mut budget = Budget { measured, unit, ..Budget::default() };
        // A round has its own part of the reserve; what it needs beyond that is set aside now.
        let Measurement { round_planned: planned, round_written: written, .. } = measured;
        let round =
            planned.min(budget.with_hints(unit)) as i64 - planned.saturating_sub(written) as i64;
        let hints = budget.with_hints(measured.unhinted) - measured.unhinted;
        budget.left =
            (pool + measured.allocated_end) as i64 - (measured.position + hints) as i64 + round;
        budget.compaction = COMPACTION_UNITS * unit + budget.margin();
        budget.scattered = budget.beyond_largest(measured.peak);
        budget.images = measured.image.map_or(0, |image| image + unit) + budget.scattered;
        budget.pages = if measured.has_pages { PAGE_UNITS * unit } else { 0 };
        let share = if measured.probed { 0 } else { capacity / COMFORTABLE_PART };
        budget.comfortable = share.max(COMFORTABLE_UNITS * unit).min(capacity / 4);
        budget
    }

    /// The reserve that `bases` need in addition to that for the largest value. An eighth is added
    /// for headers and padding.
    fn beyond_largest(&self, bases: u64) -> u64 {
        let Some(largest) = self.measured.image else { return 0 };
        scale(bases.saturating_sub(largest + self.unit / 2), 9, 8)
    }

    /// The part of the reserve that becomes slack when all values with deltas have new bases.
    pub(crate) fn scattered(&self) -> u64 {
        self.scattered
    }

    /// Whether the values with deltas can be rewritten in any order without making space tight.
    pub(crate) fn affords_all_bases(&self) -> bool {
        let all = self.beyond_largest(self.measured.changed);
        all == 0 || self.affords(all.saturating_sub(self.scattered))
    }

    /// Bytes of new bases that a round may have written.
    pub(crate) fn round_base_bytes(&self) -> u64 {
        let all = self.beyond_largest(self.measured.changed);
        let all_fit = all == 0 || self.slack() >= all.saturating_sub(self.scattered) as i64;
        if all_fit { u64::MAX } else { self.slack().max(0) as u64 }
    }

    /// For the list of segments, headers of files, and a small checkpoint.
    pub(crate) fn margin(&self) -> u64 {
        (2 * BLOCK).min(self.unit / 2)
            + self.measured.segments * LIST_ENTRY_BYTES
            + self.small_checkpoint()
    }

    /// A checkpoint of up to this size is always taken: the reserve includes it.
    pub(crate) fn small_checkpoint(&self) -> u64 {
        self.unit / 8
    }

    /// The disk space that `bytes` of records take with their hints.
    pub(crate) fn with_hints(&self, bytes: u64) -> u64 {
        let Measurement { segment_size, hint, .. } = self.measured;
        scale(bytes, segment_size + hint, segment_size)
    }

    /// The bytes of records that fit into `space` with their hints.
    fn records_in(&self, space: i64) -> u64 {
        let Measurement { segment_size, hint, .. } = self.measured;
        scale(space.max(0) as u64, segment_size, segment_size + hint)
    }

    /// The space that ordinary writes must leave free.
    pub(crate) fn reserve(&self) -> u64 {
        self.compaction + self.images + self.pages + self.unit
    }

    /// The space that ordinary writes may still use; negative if the reserve is incomplete.
    pub(crate) fn slack(&self) -> i64 {
        self.left - self.reserve() as i64
    }

    /// The remaining space, excluding compaction's part.
    fn beside_compaction(&self) -> i64 {
        self.left - self.compaction as i64
    }

    pub(crate) fn blocked(&self) -> Option<Tier> {
        self.measured.blocked
    }

    /// The slack after the largest waiting write.
    fn spare_slack(&self) -> u64 {
        (self.slack() - self.measured.wanted as i64).max(0) as u64
    }

    /// Whether compaction has to work for space, and not merely against waste.
    pub(crate) fn is_tight(&self) -> bool {
        self.spare_slack() < self.comfortable
            || self.blocked().is_some()
            || self.measured.holds_writes
    }

    pub(crate) fn is_nearly_full(&self) -> bool {
        let in_files = self.physical_end().saturating_sub(self.measured.position);
        self.slack().min(in_files as i64) < (self.unit / 2) as i64
    }

    /// Whether `bytes` more can be used without making space tight.
    pub(crate) fn affords(&self, bytes: u64) -> bool {
        self.spare_slack() >= self.comfortable + bytes
    }

    /// The space for data that can wait, when the log has reached `position`. It ends where space
    /// is tight enough for compaction to free what it can, and leaves the rest to other writes.
    pub(crate) fn bulk_space(&self, position: u64) -> u64 {
        let written = self.with_hints(position.saturating_sub(self.measured.position));
        self.spare_slack().saturating_sub(self.comfortable / 2 + written)
    }

    /// Bytes that the cloud tier should free so that space does not get tight.
    pub(crate) fn shortfall(&self) -> u64 {
        (self.comfortable / 2 * 3).saturating_sub(self.spare_slack())
    }

    /// Whether a remote segment of `bytes` can come back without having to leave again soon.
    ///
    /// It must fit in the pool. The space that the open segment grows into is no part of the
    /// capacity, so a file in that space would raise the capacity, and with it the reserve.
    pub(crate) fn affords_return(&self, bytes: u64) -> bool {
        bytes <= self.measured.pool && self.affords(self.comfortable + bytes)
    }

    /// The space that the store has or could have.
    pub(crate) fn capacity(&self) -> u64 {
        self.measured.pool + self.measured.stored
    }

    /// Bytes that the largest waiting write needs.
    pub(crate) fn largest_write(&self) -> u64 {
        self.measured.wanted
    }

    /// Whether `bytes` are certainly free, and not held in files.
    pub(crate) fn has_free(&self, bytes: u64) -> bool {
        self.affords(bytes + self.measured.runway.saturating_sub(self.unit))
    }

    /// Whether a hint of `bytes` leaves compaction its part. A segment can do without one.
    pub(crate) fn affords_hint(&self, bytes: u64) -> bool {
        let Measurement { pool, allocated_end, position, .. } = self.measured;
        pool + allocated_end >= position + bytes + COMPACTION_UNITS * self.unit
    }

    /// The maximum that a round which copies `bytes` may write. Size classes can be a third too
    /// low.
    pub(crate) fn round_bound(&self, bytes: u64) -> u64 {
        bytes + bytes / 3 + self.margin()
    }

    /// The share of a segment that must be garbage for it to be compacted, in thousandths.
    pub(crate) fn min_garbage(&self) -> u64 {
        match self.blocked() {
            Some(Tier::Write) => MIN_GARBAGE_PERMILLE,
            Some(_) => 0,
            None => {
                let slack = self.spare_slack().min(self.comfortable);
                MIN_GARBAGE_PERMILLE
                    + scale(
                        DEFAULT_GARBAGE_PERMILLE - MIN_GARBAGE_PERMILLE,
                        slack,
                        self.comfortable,
                    )
            }
        }
    }

    pub(crate) fn copy_limits(&self) -> CopyLimits {
        let own = self.with_hints(self.measured.segment_size) as i64;
        let at_hand = self.measured.pool as i64 - (self.margin() - self.small_checkpoint()) as i64;
        let space = |more: i64| at_hand.min(own + more.max(0));
        // The last hint may describe tombstones, and so be no guide to the segments of the deleted
        // values. It must not rule out all of those segments.
        let typical = scale(space(self.beside_compaction()).max(0) as u64, 4, 5);
        let single = self.records_in(space(self.beside_compaction()));
        CopyLimits {
            per_round: self.records_in(space(self.slack() / 2)),
            per_segment: single.max(typical),
        }
    }

    /// Whether a new segment can be begun and `live` bytes of the current one be copied.
    pub(crate) fn affords_new_segment(&self, live: u64) -> bool {
        self.measured.pool >= self.measured.segment_size + self.with_hints(live) + 2 * BLOCK
    }

    /// Whether a checkpoint of `bytes` may be written. One that was `asked` for may borrow from the
    /// deletions' part: it is removed when they need the space.
    pub(crate) fn affords_checkpoint(&self, bytes: u64, asked: bool) -> bool {
        let available = match asked {
            true => self.beside_compaction(),
            false => self.slack() - (self.comfortable / 2) as i64,
        };
        let is_small = bytes <= self.small_checkpoint();
        (is_small || bytes as i64 <= available) && bytes + BLOCK <= self.measured.pool
    }

    /// How many files to hold. The reserve gets no more than the data fill, so that small stores
    /// stay small, and the runway no more than writes may still use.
    pub(crate) fn reserve_files(&self) -> u64 {
        let Measurement { segment_size: size, used, runway, .. } = self.measured;
        match ((self.compaction + self.pages + self.unit).min(used) + size / 2) / size {
            0 => 0,
            // One for tombstones, and one for the compaction that they allow.
            files => files.max(2) + runway.min(self.slack().max(0) as u64).div_ceil(size),
        }
    }

    /// The address that no write can pass, for lack of space for another segment.
    fn physical_end(&self) -> u64 {
        let Measurement { segment_size, pool, allocated_end, preallocates, .. } = self.measured;
        allocated_end + if preallocates { pool / segment_size * segment_size } else { pool }
    }

    /// The address that only flushes can pass: they are the last way out of a full disk.
    fn ordinary_end(&self) -> u64 {
        let kept = (self.measured.segment_size / FLUSH_PART).min(MAX_FLUSH_BYTES);
        self.physical_end().saturating_sub(kept)
    }

    fn end_after(&self, space: i64) -> u64 {
        (self.measured.position + self.records_in(space)).min(self.ordinary_end())
    }

    /// The address that each tier may reach: at least `floors`, as far as the disk allows.
    pub(crate) fn ends(&self, floors: [u64; TIERS]) -> [u64; TIERS] {
        let (slack, unit) = (self.slack(), self.unit as i64);
        let write = match self.measured {
            Measurement { holds_writes: true, .. } => -unit,
            // A delta takes its space twice: in the log, and in the reserve for its new base.
            Measurement { is_watched: true, wanted, .. } => {
                slack.min((slack / 2).max(unit + self.with_hints(wanted) as i64))
            }
            _ => slack,
        };
        let pages = self.pages as i64;
        let beside_bases = slack + unit + pages;
        let (remove, reclaim) = match self.measured.holds_writes {
            true => (0, 0),
            // A removal is a delta too. Replaced pages are of no use without their tombstones.
            false => ((beside_bases - pages / 2) / 2, beside_bases - unit / 4),
        };
        // Deleting values only lessens what has to be rewritten.
        let delete = beside_bases + self.scattered as i64;
        // Without writers, compaction can lend a little: the padding of new bases comes back late.
        let image =
            self.beside_compaction() + if self.measured.holds_writes { unit / 2 } else { 0 };
        let allowances =
            [write, write + unit / 2, remove, reclaim, delete, image, MAX_SPACE_BYTES as i64];
        std::array::from_fn(|tier| {
            if tier == Tier::Flush as usize {
                return self.physical_end();
            }
            // A writer compares with where it last wrote, so a limit at the log's end would let one
            // more write through whenever new bases have moved that end.
            let is_closed = tier < Tier::Delete as usize && allowances[tier] <= 0;
            let end = if is_closed { 0 } else { self.end_after(allowances[tier]) };
            end.max(floors[tier].min(self.ordinary_end()))
        })
    }

    /// How far deletions may go when compaction has nothing left to do. The reserve is then
    /// incomplete, because something else has filled the disk, and keeping it has no benefit. A
    /// follower cannot distinguish deletions from other writes, so it leaves most of the reserve
    /// alone. [`Tier::Remove`] gets nothing: it would take the space that rewriting pages needs.
    pub(crate) fn last_resort(&self, follows: bool) -> [u64; TIERS] {
        let (beside, unit) = (self.beside_compaction(), self.unit as i64);
        let delete = if follows { beside + unit / 4 } else { beside.max(self.left / 2) };
        let mut floors = [0; TIERS];
        floors[Tier::Shrink as usize] = self.end_after((beside - unit / 2).min(unit / 4));
        floors[Tier::Reclaim as usize] = self.end_after((beside - unit / 4).min(unit / 2));
        floors[Tier::Delete as usize] = self.end_after(delete.min(unit));
        floors
    }
}

/// `value * times / by`; 0 if `by` is.
fn scale(value: u64, times: u64, by: u64) -> u64 {
    (u128::from(value) * u128::from(times)).checked_div(by.into()).unwrap_or(0) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 1 << 20;

    /// A store of 200 segments whose log stands at the end of one.
    fn with_pool(pool: u64) -> Measurement {
        Measurement {
            segment_size: SEGMENT,
            pool,
            position: 200 * SEGMENT,
            allocated_end: 200 * SEGMENT,
            preallocates: true,
            stored: 200 * SEGMENT,
            segments: 200,
            hint: SEGMENT / 4,
            ..Measurement::default()
        }
    }

    #[test]
    fn clients_always_leave_the_space_for_a_round() {
        for pool in (3 * SEGMENT..40 * SEGMENT).step_by(70_001) {
            let measured = with_pool(pool);
            let budget = Budget::of(measured);
            let ends = budget.ends([0; TIERS]);
            let (waiting, others) = ends.split_at(Tier::Delete as usize);
            assert!(waiting.iter().all(|&end| end <= others[0]) && others.is_sorted(), "{ends:?}");
            let written = ends[Tier::Delete as usize] - measured.position;
            let taken = written.next_multiple_of(SEGMENT) + written / 4;
            assert!(pool - taken >= budget.with_hints(SEGMENT), "pool {pool}");
        }
    }

    #[test]
    fn a_round_still_fits_after_tombstones_with_large_hints() {
        for pool in (4 * SEGMENT..8 * SEGMENT).step_by(70_001) {
            let before = with_pool(pool);
            let position = Budget::of(before).ends([0; TIERS])[Tier::Delete as usize];
            let written = position - before.position;
            let allocated_end = position.next_multiple_of(SEGMENT);
            // Only the last segment's worth can be sealed before its hint has corrected the
            // estimate.
            let hints = written / 4 + written.min(SEGMENT) * 13 / 20;
            let pool = pool - (allocated_end - before.position) - hints;
            let hint = SEGMENT * 9 / 10;
            let after = Measurement { pool, position, allocated_end, hint, ..before };
            assert!(Budget::of(after).copy_limits().per_segment >= SEGMENT, "pool {pool}");
        }
    }

    #[test]
    fn removals_leave_the_space_to_rewrite_pages_and_then_the_root() {
        for pool in (10 * SEGMENT..40 * SEGMENT).step_by(70_001) {
            let image = 3 * SEGMENT;
            let before =
                Measurement { image: Some(image), has_pages: true, hint: 0, ..with_pool(pool) };
            let budget = Budget::of(before);
            let position = budget.ends(budget.last_resort(false))[Tier::Remove as usize];
            let allocated_end = position.next_multiple_of(SEGMENT);
            let (pool, image) =
                (pool - (allocated_end - before.position), image + position - before.position);
            let after = Measurement { pool, position, allocated_end, image: Some(image), ..before };
            let ends = Budget::of(after).ends([0; TIERS]);
            let pages_end = ends[Tier::Reclaim as usize];
            assert!(pages_end >= position + SEGMENT / 2, "pool {pool}");
            assert!(ends[Tier::Image as usize] >= pages_end + image, "pool {pool}");
        }
    }

    #[test]
    fn less_garbage_is_enough_as_space_shrinks() {
        let garbage = [40, 9, 7, 5, 4].map(|pool| Budget::of(with_pool(pool * SEGMENT)));
        let garbage = garbage.map(|budget| budget.min_garbage());
        assert_eq!((garbage[0], garbage[4]), (DEFAULT_GARBAGE_PERMILLE, MIN_GARBAGE_PERMILLE));
        assert!(garbage.is_sorted_by(|a, b| a > b), "{garbage:?}");
    }

    #[test]
    fn a_round_does_not_change_the_slack_while_it_writes() {
        let slack = |written| {
            let measured = with_pool(10 * SEGMENT - written);
            Budget::of(Measurement {
                round_planned: 3 * SEGMENT,
                round_written: written,
                ..measured
            })
            .slack()
        };
        assert_eq!([slack(SEGMENT), slack(3 * SEGMENT)], [slack(0); 2]);
    }

    #[test]
    fn a_segment_that_has_returned_need_not_leave_again() {
        let (bytes, stored) = (SEGMENT / 8, SEGMENT / 4);
        let mut returns = 0;
        for free in (bytes..2 * SEGMENT).step_by(1_001) {
            // The open segment's file has yet to grow by half a segment, as far as space is free.
            let budget = |free: u64, stored: u64| {
                let promised = free.min(SEGMENT / 2);
                let empty = Measurement { stored, segments: 7, ..with_pool(free - promised) };
                Budget::of(Measurement { allocated_end: empty.position + promised, ..empty })
            };
            if budget(free, stored).affords_return(bytes) {
                returns += 1;
                assert_eq!(budget(free - bytes, stored + bytes).shortfall(), 0, "{free} free");
            }
        }
        assert!(returns > 0);
    }

    #[test]
    fn the_reserve_grows_with_the_largest_value() {
        let reserve = |image| Budget::of(Measurement { image, ..with_pool(1 << 30) }).reserve();
        assert!(reserve(Some(50 * SEGMENT)) >= reserve(None) + 50 * SEGMENT);
    }
}
