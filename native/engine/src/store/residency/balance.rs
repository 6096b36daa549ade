//! Divides the memory budget.
//!
//! The index and the segments still being written take what they need. If all sealed segments and
//! all objects fit in the rest, they all stay in memory, and nothing is ever fetched. Otherwise
//! objects and records get shares according to how often each is used. The newest segments get a
//! quarter of the records' share, since recent writes are often read soon. The read cache gets the
//! other three quarters: it keeps the records in use, wherever they were written.

use std::cmp::Reverse;

use crate::base::sort::sort_by_key;

/// When not all segments fit, the newest get the remaining bytes divided by this.
const WARM_DIVISOR: u64 = 4;
/// Evicted segments are reloaded only if everything fits with the budget divided by this to spare.
/// Otherwise a store at the limit would oscillate.
const HYSTERESIS_DIVISOR: u64 = 16;

/// Objects and records each get at least their joint budget divided by this, if they can use it.
const MIN_SHARE_DIVISOR: u64 = 8;
/// About twice what a page takes in its root, with its share of the changes.
const ROOT_BYTES_PER_PAGE: u64 = 256;
/// Objects, and each cache, may grow by their size divided by this before the next round, without
/// evicting others.
const GROWTH_DIVISOR: u64 = 8;
/// A cache lends its equal part to the others, except for that part divided by this.
const SPARE_DIVISOR: u64 = 16;
/// Each round, the use counts decay by their value divided by this.
const DECAY_DIVISOR: u64 = 16;

/// How often objects and records were used lately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Uses {
    objects: u64,
    records: u64,
    /// The totals of the last round.
    last: (u64, u64),
}

impl Uses {
    /// Updates the counts from the cumulative uses of objects and records.
    pub(super) fn note(&mut self, objects: u64, records: u64) {
        // A total can fall, because a flushed keyspace takes its count with it.
        let since = |now: u64, last: u64| now.saturating_sub(last);
        let faded = |uses: u64| uses - uses.div_ceil(DECAY_DIVISOR).min(uses);
        self.objects = faded(self.objects) + since(objects, self.last.0);
        self.records = faded(self.records) + since(records, self.last.1);
        self.last = (objects, records);
    }
}

/// Divides `bytes` between objects, which now take `objects`, and records, which have `stored`
/// bytes on disk, `pages` among them. Returns the limit for objects and the bytes left for records.
pub(super) fn divide(
    bytes: u64,
    objects: u64,
    (stored, pages): (u64, u64),
    uses: Uses,
) -> (u64, u64) {
    let wanted = objects.saturating_add(objects / GROWTH_DIVISOR);
    if wanted.saturating_add(stored) <= bytes {
        return (bytes - stored, bytes - wanted);
    }
    let all = uses.objects + uses.records;
    let min_share = bytes / MIN_SHARE_DIVISOR;
    let by_use = match all {
        0 => bytes / 2,
        _ => (u128::from(bytes) * u128::from(uses.objects) / u128::from(all)) as u64,
    };
    // Reading pages counts as using records, but is impossible without their roots.
    let for_roots = (pages * ROOT_BYTES_PER_PAGE).min(bytes / 2);
    let part =
        by_use.max(for_roots).clamp(min_share, bytes - min_share).max(bytes.saturating_sub(stored));
    (part, bytes - part.min(wanted))
}

/// The bytes left for records beside `objects` that cannot be evicted.
pub(super) fn beside(bytes: u64, objects: u64) -> u64 {
    bytes.saturating_sub(objects).max(bytes / MIN_SHARE_DIVISOR)
}

/// Divides `bytes` among the caches of the shards, which now take `used`. Each may take an equal
/// part at any time, and those that fill it share what the others leave: all pages of a collection
/// are in one shard.
pub(super) fn cache_limits(bytes: u64, used: &[u64]) -> Vec<u64> {
    let equal = bytes / used.len() as u64;
    let mut order: Vec<usize> = (0..used.len()).collect();
    sort_by_key(&mut order, |&shard| used[shard]);
    let (mut limits, mut left) = (vec![0; used.len()], bytes);
    for (done, &shard) in order.iter().enumerate() {
        let wanted = used[shard] + used[shard] / GROWTH_DIVISOR + equal / SPARE_DIVISOR;
        let granted = wanted.min(left / (used.len() - done) as u64);
        (limits[shard], left) = (granted.max(equal), left - granted);
    }
    limits
}

/// A sealed segment that may be kept in memory or evicted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub number: u64,
    pub bytes: u64,
    pub in_memory: bool,
    /// Whether it is a log segment. Those are younger than merged ones.
    pub in_log: bool,
}

/// How the budget is divided.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plan {
    /// Segments to be in memory, by number.
    pub warm: Vec<u64>,
    /// Bytes for the read cache.
    pub cache: u64,
}

/// Divides `bytes` among sealed segments and the read cache.
pub(super) fn plan(bytes: u64, mut segments: Vec<Candidate>) -> Plan {
    let total: u64 = segments.iter().map(|segment| segment.bytes).sum();
    let all_in = segments.iter().all(|segment| segment.in_memory);
    let bound = if all_in { bytes } else { bytes - bytes / HYSTERESIS_DIVISOR };
    let for_segments = if total <= bound { total } else { bytes / WARM_DIVISOR };
    sort_by_key(&mut segments, |segment| (!segment.in_log, Reverse(segment.number)));
    let mut used = 0;
    let mut warm = Vec::new();
    for segment in segments {
        if used + segment.bytes > for_segments {
            break;
        }
        used += segment.bytes;
        warm.push(segment.number);
    }
    Plan { warm, cache: bytes - used }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(count: u64, in_memory: bool) -> Vec<Candidate> {
        (0..count)
            .map(|number| Candidate { number, bytes: 100, in_memory, in_log: number >= 3 })
            .collect()
    }

    #[test]
    fn all_segments_stay_in_memory_if_they_fit() {
        let Plan { mut warm, cache } = plan(1000, segments(9, true));
        warm.sort_unstable();
        assert_eq!((warm, cache), ((0..9).collect(), 100));
    }

    #[test]
    fn only_the_newest_log_segments_stay_if_not_all_fit() {
        assert_eq!(plan(1000, segments(11, true)), Plan { warm: vec![10, 9], cache: 800 });
    }

    #[test]
    fn evicted_segments_are_reloaded_only_with_headroom() {
        assert_eq!(plan(1000, segments(10, true)).cache, 0);
        assert_eq!(plan(1000, segments(10, false)).warm, [9, 8]);
        assert_eq!(plan(1100, segments(10, false)).warm.len(), 10);
    }

    fn uses(objects: u64, records: u64) -> Uses {
        let mut uses = Uses::default();
        uses.note(objects, records);
        uses
    }

    #[test]
    fn objects_and_records_that_fit_are_left_alone() {
        assert_eq!(divide(1000, 400, (500, 0), uses(1, 100)), (500, 550));
        assert_eq!(divide(u64::MAX, 400, (500, 0), uses(0, 0)), (u64::MAX - 500, u64::MAX - 450));
    }

    #[test]
    fn a_tight_budget_is_divided_by_use() {
        assert_eq!(divide(1000, 900, (5000, 0), uses(30, 10)), (750, 250));
        assert_eq!(divide(1000, 900, (5000, 0), uses(0, 10)), (125, 875));
        assert_eq!(divide(1000, 900, (5000, 0), uses(10, 0)), (875, 125));
        assert_eq!(divide(1000, 900, (5000, 0), uses(0, 0)), (500, 500));
        // Neither side gets more than it can use while the other has too little.
        assert_eq!(divide(1000, 80, (5000, 0), uses(10, 0)), (875, 910));
        assert_eq!(divide(1000, 2000, (50, 0), uses(0, 10)), (950, 50));
        assert_eq!(divide(0, 2000, (50, 0), uses(0, 10)), (0, 0));
    }

    #[test]
    fn reads_of_pages_do_not_evict_their_roots() {
        assert_eq!(divide(100_000, 20_000, (500_000, 100), uses(1, 100)), (25_600, 77_500));
        assert_eq!(divide(100_000, 90_000, (500_000, 900), uses(1, 100)), (50_000, 50_000));
    }

    #[test]
    fn a_busy_cache_gets_what_the_others_do_not_use() {
        // The caches of these shards fill up to their limits in every round.
        let settle = |mut used: Vec<u64>, busy: &[usize]| {
            for _ in 0..30 {
                let limits = cache_limits(6400, &used);
                assert!(limits.iter().all(|&limit| limit >= 1600));
                busy.iter().for_each(|&shard| used[shard] = limits[shard]);
            }
            used
        };
        let one = settle(vec![0; 4], &[2]);
        assert_eq!(one, [0, 0, 6100, 0]);
        let two = settle(one, &[0, 2]);
        assert_eq!(two, [3100, 0, 3100, 0]);
        assert_eq!(settle(two, &[0, 1, 2, 3]), [1600; 4]);
    }

    #[test]
    fn past_use_is_forgotten() {
        let mut uses = uses(1_000_000, 0);
        (1..300).for_each(|n| uses.note(1_000_000, n * 10));
        assert_eq!(uses.objects, 0);
        assert!(uses.records > 100);
        // A flushed keyspace.
        uses.note(0, 0);
    }

    #[test]
    fn a_budget_that_is_used_up_leaves_nothing() {
        assert_eq!(plan(0, segments(5, true)), Plan { warm: vec![], cache: 0 });
    }
}
