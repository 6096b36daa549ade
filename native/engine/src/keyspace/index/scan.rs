//! Incremental iteration over an index that may change between calls.
//!
//! A cursor names a range of hashes, by their leading bits, and a step within it. Entries before
//! the range have been visited, and so have those in it whose low hash bits, read backwards, are
//! below the step. That says nothing about tables, so it stays true when they grow, shrink, split
//! or merge: an entry that is there during the whole iteration is visited at least once.
//!
//! The low bits are read backwards so that the entries with one home slot are consecutive steps in
//! a table of any size. When the range has been split, the cursor narrows to its first part and the
//! other parts start from step 0: only then are entries visited twice.

use std::ops::Range;

use smallvec::SmallVec;

use ferric_runtime::watchdog;

use super::directory::Directory;
use super::size::MAX_BITS;
use super::slot::{HASH_BITS, Slot};
use super::table::{Table, UNITS};
use super::writer::Index;
use crate::base::prefetch::prefetch;

/// Leading hash bits that a cursor can name. Deeper tables, which take some 400 million keys in
/// one index, are visited together with their siblings.
const MAX_DEPTH: u32 = 17;
/// Bits of a cursor: the range's leading bits, a 1 that marks where they end, and the step.
pub(crate) const CURSOR_BITS: u32 = MAX_DEPTH + 1 + MAX_BITS;
/// All hashes are below this.
const END: u64 = 1 << HASH_BITS;
/// Steps that do not count against a scan's budget. They take a few microseconds.
const FREE_STEPS: usize = 1024;
/// How many home slots ahead a scan prefetches.
const PREFETCHED_STEPS: usize = 4;
/// Entries that one step of a [`Window`] holds at most, on average.
const WINDOW_STEP: u64 = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cursor {
    /// The first hash of the range, and how many leading bits its hashes share.
    start: u64,
    depth: u32,
    step: usize,
}

impl Cursor {
    /// Any number is a cursor; 0 is the beginning.
    fn decode(number: u64) -> Cursor {
        let step = number as usize % UNITS;
        let range = (number % (1 << CURSOR_BITS)) >> MAX_BITS;
        let unused = range.trailing_zeros().min(MAX_DEPTH);
        let start = range >> (unused + 1) << (HASH_BITS - MAX_DEPTH + unused);
        Cursor { start, depth: MAX_DEPTH - unused, step }
    }

    /// Never 0.
    fn encode(self) -> u64 {
        let range = self.start >> (HASH_BITS - MAX_DEPTH) << 1 | 1 << (MAX_DEPTH - self.depth);
        range << MAX_BITS | self.step as u64
    }

    fn end(self) -> u64 {
        self.start + (END >> self.depth)
    }

    /// The beginning of the next range. Its start is [`END`] after the last one.
    fn next_range(self) -> Cursor {
        Cursor { start: self.end(), depth: HASH_BITS - self.end().trailing_zeros(), step: 0 }
    }
}

/// Consecutive steps of one range. It names the same hashes in every index, so several indexes can
/// be scanned with one cursor.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    from: Cursor,
    end_step: usize,
}

impl Window {
    /// The window at `cursor` that costs about `budget`, if `indexes` have `entries` together.
    pub(crate) fn at(cursor: u64, indexes: usize, entries: u64, budget: usize) -> Window {
        let mut from = Cursor::decode(cursor);
        while from.depth < MAX_DEPTH && entries >> from.depth > WINDOW_STEP * UNITS as u64 {
            from.depth += 1;
        }
        // However narrow the range is, its steps run through one table of each index.
        let in_tables = entries.min((indexes * UNITS / 2) as u64);
        let passed = (entries >> from.depth).max(in_tables).max(1) as usize;
        let steps = budget.saturating_mul(UNITS).div_ceil(passed).clamp(1, UNITS);
        Window { from, end_step: (from.step + steps).min(UNITS) }
    }

    /// The cursor after it, 0 at the end.
    pub(crate) fn next(self) -> u64 {
        match self.from.next_range() {
            _ if self.end_step < UNITS => Cursor { step: self.end_step, ..self.from }.encode(),
            next if next.start < END => next.encode(),
            _ => 0,
        }
    }
}

/// Visits a table's entries in a range of hashes and in steps that share a home slot there.
/// Returns the number of entries in those steps, also of other ranges, because they cost as much to
/// find. A scan that did not count them would pass whole tables for a narrow range.
#[inline(always)]
fn visit_steps(
    table: &Table,
    hashes: &Range<u64>,
    steps: &Range<usize>,
    mut visit: impl FnMut(Slot),
) -> usize {
    // Consecutive steps are far apart in the table.
    prefetch(table.home(reversed(steps.start + PREFETCHED_STEPS * steps.len()) as u32));
    let mut passed = 0;
    table.visit_unit(reversed(steps.start) & (table.units() - 1), |slot| {
        // A table that has been merged or has shrunk holds other entries here too.
        let hash = slot.hash();
        if steps.contains(&reversed(hash as usize)) {
            passed += 1;
            if hashes.contains(&hash.into()) {
                visit(slot);
            }
        }
    });
    passed
}

/// Reverses the low bits of a hash, which gives its step. The function is its own inverse.
#[inline]
fn reversed(bits: usize) -> usize {
    // x86-64 has no instruction for it.
    static REVERSED: [u16; UNITS] = {
        let mut all = [0; UNITS];
        let mut at = 0;
        while at < UNITS {
            all[at] = (at as u16).reverse_bits() >> (u16::BITS - MAX_BITS);
            at += 1;
        }
        all
    };
    REVERSED[bits % UNITS].into()
}

impl Index {
    /// Visits about `budget` entries from `cursor` on. Returns the next cursor, 0 at the end, and
    /// how much of the budget was used: an entry counts as one, and so do sixteen steps after the
    /// first [`FREE_STEPS`]. So a client gets as many entries as it asks for while there are any,
    /// and gets the final cursor with the last ones. The entries of one step are visited together,
    /// whatever the budget.
    pub(crate) fn scan(
        &self,
        cursor: u64,
        budget: usize,
        mut visit: impl FnMut(Slot),
    ) -> (u64, usize) {
        watchdog::progress();
        let Some(directory) = self.directory() else { return (0, 0) };
        let first = self.table_with(directory, 0);
        if cursor == 0 && first.depth() == 0 && first.cells().len() <= budget {
            // The order of steps matters only to a scan that stops in between.
            first.entries().for_each(visit);
            return (0, self.len() as usize);
        }
        let mut at = Cursor::decode(cursor);
        let (mut used, mut steps) = (0, 0);
        while at.start < END {
            at.depth = at.depth.max(self.table_with(directory, at.start).depth().min(MAX_DEPTH));
            let range = at.start..at.end();
            let tables = self.tables_of(directory, at);
            let stride = tables.iter().map(|table| UNITS / table.units()).min().unwrap_or(1);
            while at.step < UNITS {
                if used >= budget {
                    return (at.encode(), used);
                }
                let due = at.step..(at.step | (stride - 1)) + 1;
                for table in &tables {
                    used += visit_steps(table, &range, &due, &mut visit);
                }
                steps += 1;
                used += usize::from(steps > FREE_STEPS && steps % 16 == 0);
                at.step = due.end;
            }
            at = at.next_range();
        }
        (0, used)
    }

    /// Whether [`Index::scan_range`] can continue at this cursor.
    pub(crate) fn begins_range(cursor: u64) -> bool {
        Cursor::decode(cursor).step == 0
    }

    /// [`Index::scan`] of the whole range that begins at `cursor`, which is at most a table. That
    /// takes its slots in the order of memory, at a fraction of the cost of steps.
    pub(crate) fn scan_range(&self, cursor: u64, mut visit: impl FnMut(Slot)) -> (u64, usize) {
        watchdog::progress();
        let Some(directory) = self.directory() else { return (0, 0) };
        let mut at = Cursor::decode(cursor);
        at.depth = at.depth.max(self.table_with(directory, at.start).depth().min(MAX_DEPTH));
        let hashes = at.start..at.end();
        let mut used = 0;
        for table in self.tables_of(directory, at) {
            for slot in table.entries() {
                used += 1;
                if hashes.contains(&slot.hash().into()) {
                    visit(slot);
                }
            }
        }
        let next = at.next_range();
        (if next.start < END { next.encode() } else { 0 }, used)
    }

    /// Visits the entries of a window, and returns how much of the budget that used.
    pub(crate) fn scan_window(&self, window: Window, mut visit: impl FnMut(Slot)) -> usize {
        let Some(directory) = self.directory() else { return 0 };
        let mut used = 0;
        let Window { from, end_step } = window;
        for table in self.tables_of(directory, from) {
            watchdog::progress();
            let (mut step, stride) = (from.step, UNITS / table.units());
            while step < end_step {
                let due = step..end_step.min((step | (stride - 1)) + 1);
                used += visit_steps(table, &(from.start..from.end()), &due, &mut visit);
                step = due.end;
            }
        }
        used
    }

    fn table_with<'i>(&'i self, directory: &'i Directory, hash: u64) -> &'i Table {
        self.table_at(directory, directory.prefix(hash as u32))
    }

    /// The tables with the hashes of the cursor's range: one, unless they are very deep.
    fn tables_of<'i>(&'i self, directory: &'i Directory, at: Cursor) -> SmallVec<&'i Table, 1> {
        let (mut tables, mut hash) = (SmallVec::new(), at.start);
        while hash < at.end() {
            let table = self.table_with(directory, hash);
            tables.push(table);
            hash = (hash | ((END >> table.depth()) - 1)) + 1;
        }
        tables
    }
}

#[cfg(test)]
mod tests {
    use ferric_runtime::random::HashSet;

    use super::*;
    use crate::base::deferred_free::deferred_free_channel;
    use crate::keyspace::index::leaf::Leaf;

    fn slot(n: u64) -> Slot {
        let hash = xxhash_rust::xxh3::xxh3_64(&n.to_le_bytes()) >> (64 - HASH_BITS);
        Slot::new(hash as u32, (n + 1) * 8, 40, 0, 0)
    }

    /// An index of the keys below `count`.
    fn index_of(count: u64) -> Index {
        let mut index = Index::new(deferred_free_channel().0);
        (0..count).for_each(|n| index.insert(slot(n)));
        index
    }

    #[test]
    #[ignore = "slow"]
    fn a_cursor_is_valid_in_an_index_of_any_other_shape() {
        // From one table of 16 slots to sixteen full-size ones. All have the keys of the smaller.
        let counts = [12, 100, 3_000, 5_000, 40_000];
        let shapes = counts.map(index_of);
        for seed in 0..100 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let smallest = seed as usize % (counts.len() - 1);
            let (mut cursor, mut seen) = (0, HashSet::default());
            loop {
                let index = &shapes[rng.usize(smallest..shapes.len())];
                let budget = rng.usize(1..=index.len() as usize / 12);
                (cursor, _) = index.scan(cursor, budget, |slot| _ = seen.insert(slot.address()));
                assert!(cursor < 1 << CURSOR_BITS);
                if cursor == 0 {
                    break;
                }
            }
            let missed = (0..counts[smallest]).find(|&n| !seen.contains(&slot(n).address()));
            assert_eq!(missed, None, "seed {seed}");
        }
    }

    #[test]
    fn ranges_visit_each_entry_once_while_the_index_changes_its_shape() {
        let shapes = [9_000, 20_000, 3_000].map(index_of);
        for first in 0..shapes.len() {
            let mut seen = HashSet::default();
            let mut cursor = 0;
            for index in shapes.iter().cycle().skip(first) {
                assert!(Index::begins_range(cursor));
                (cursor, _) = index.scan_range(cursor, |slot| assert!(seen.insert(slot.address())));
                if cursor == 0 {
                    break;
                }
            }
            assert!((0..3_000).all(|n| seen.contains(&slot(n).address())));
        }
    }

    #[test]
    #[ignore = "slow"]
    fn windows_and_scans_continue_each_other() {
        let index = index_of(20_000);
        for seed in 0..20 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let (mut cursor, mut seen) = (0, HashSet::default());
            loop {
                let (budget, visit) =
                    (rng.usize(1..500), |slot: Slot| _ = seen.insert(slot.address()));
                if rng.bool() {
                    (cursor, _) = index.scan(cursor, budget, visit);
                } else {
                    // Other indexes may hold any number of further entries.
                    let window = Window::at(cursor, 1, index.len() << rng.u32(..6), budget);
                    index.scan_window(window, visit);
                    cursor = window.next();
                }
                if cursor == 0 {
                    break;
                }
            }
            assert_eq!(seen.len() as u64, index.len(), "seed {seed}");
        }
    }

    #[test]
    fn tables_deeper_than_a_cursor_can_name_are_visited_once() {
        const DEEPEST: u32 = MAX_DEPTH + 2;
        // Each table is the upper half of what the ones before leave, the last one the rest.
        let starts = (1..=DEEPEST).map(|depth| (END >> depth, depth)).chain([(0, DEEPEST)]);
        let mut directory: Option<Directory> = None;
        let mut leaves = Vec::new();
        for (number, (start, depth)) in (0..).zip(starts) {
            let keys = (0..20 * u64::from(number + 1)).map(|n| {
                let hash = start | (u64::from(slot(n).hash()) >> depth);
                Slot::new(hash as u32, (u64::from(number) * 1000 + n + 1) * 8, 40, 0, 0)
            });
            let leaf = Leaf::with(number, depth, 4, &keys.collect::<Vec<_>>());
            let directory = directory.get_or_insert_with(|| {
                (0..DEEPEST).fold(Directory::new(leaf.table()), |it, _| it.doubled())
            });
            directory.point(start as u32, leaf.table());
            leaves.push(leaf);
        }
        let index = Index::of(directory.expect("made"), leaves, deferred_free_channel().0);
        let (mut cursor, mut seen) = (0, HashSet::default());
        loop {
            (cursor, _) = index.scan(cursor, 7, |slot| assert!(seen.insert(slot.address())));
            if cursor == 0 {
                break;
            }
        }
        assert_eq!(seen.len() as u64, index.len());
    }

    #[test]
    fn any_number_is_a_cursor() {
        let index = index_of(5_000);
        for cursor in [1, 4095, 4096, (1 << CURSOR_BITS) - 1, 1 << CURSOR_BITS, u64::MAX] {
            assert_eq!(index.scan(cursor, usize::MAX, |_| ()).0, 0);
            let decoded = Cursor::decode(cursor);
            assert_eq!(Cursor::decode(decoded.encode()), decoded);
        }
    }

    #[test]
    fn a_window_has_exactly_the_entries_of_its_range_and_steps() {
        let mut rng = fastrand::Rng::with_seed(1);
        for count in [12, 800, 5_000] {
            let index = index_of(count);
            for _ in 0..30 {
                let depth = rng.u32(..4);
                let start = rng.u64(..1 << depth) * (END >> depth);
                let from = Cursor { start, depth, step: rng.usize(..UNITS) };
                let end_step = rng.usize(from.step..=UNITS);
                let mut seen = Vec::new();
                index.scan_window(Window { from, end_step }, |slot| seen.push(slot.address()));
                seen.sort_unstable();
                let expected = (0..count).map(slot).filter(|slot| {
                    let step = slot.hash().reverse_bits() >> (u32::BITS - MAX_BITS);
                    (start..from.end()).contains(&slot.hash().into())
                        && (from.step..end_step).contains(&(step as usize))
                });
                assert_eq!(seen, expected.map(Slot::address).collect::<Vec<_>>());
            }
        }
    }

    #[test]
    fn a_range_narrower_than_its_table_uses_the_budget_in_few_steps() {
        let index = index_of(5_000);
        let cursor = Cursor { start: 0, depth: MAX_DEPTH, step: 0 }.encode();
        let window = Window::at(cursor, 1, index.len(), 20);
        assert!(window.end_step < 100 && index.scan_window(window, |_| ()) >= 10);
        assert!((cursor..cursor + 100).contains(&index.scan(cursor, 20, |_| ()).0));
    }
}
