//! Adding items to a Top-K.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{CELL, Cell, HeapSlot, Parts, Shape, fingerprint};
use crate::cells::Draft;
use crate::wire::{put_bytes, put_number};

/// Collects additions to a Top-K into a delta.
pub struct Addition<'t> {
    shape: Shape,
    table: Draft<'t, CELL>,
    kept: Vec<HeapSlot>,
    /// Indexes in `kept` that have changed.
    changed: BTreeSet<usize>,
    rng_state: u64,
}

impl<'t> Addition<'t> {
    /// Starts adding to a Top-K. `seed` seeds the random decay.
    pub fn new(parts: Parts<'t>, seed: u64) -> Addition<'t> {
        let Parts { shape, table, kept } = parts;
        let (table, changed) = (Draft::new(table), BTreeSet::new());
        Addition { shape, table, kept: Arc::unwrap_or_clone(kept), changed, rng_state: seed }
    }

    /// Counts an item `by` times; returns the item that it displaces.
    pub fn add(&mut self, item: &[u8], by: u32) -> Option<Arc<[u8]>> {
        let count = self.count(item, by);
        if count < self.count_at(0) {
            return None;
        }
        if let Some(place) = self.kept.iter().position(|kept| kept.is(item)) {
            let item = Arc::clone(&self.kept[place].item);
            self.put(place, HeapSlot { count, item });
            self.restore(place);
            return None;
        }
        let displaced = self.kept.first().filter(|lowest| !lowest.is_free()).cloned();
        self.put(0, HeapSlot { count, item: Arc::from(item) });
        self.restore(0);
        displaced.map(|displaced| displaced.item)
    }

    /// Counts an item in its cells, and returns its highest count there.
    fn count(&mut self, item: &[u8], by: u32) -> u32 {
        let fingerprint = fingerprint(item);
        let mut highest = 0;
        for place in self.shape.places(item) {
            let cell = Cell::read(self.table.get(place));
            let count = if cell.count == 0 {
                by
            } else if cell.fingerprint == fingerprint {
                cell.count.saturating_add(by)
            } else {
                match self.try_decay(cell.count, by) {
                    Ok(count) => count,
                    Err(left) => {
                        if left != cell.count {
                            let decayed = Cell { count: left, ..cell };
                            self.table.set(place, decayed.bytes());
                        }
                        continue;
                    }
                }
            };
            self.table.set(place, Cell { fingerprint, count }.bytes());
            highest = highest.max(count);
        }
        highest
    }

    /// Tries up to `by` times to decay another item's count. `Ok` with the rest of `by` if the cell
    /// becomes free, otherwise `Err` with the remaining count.
    fn try_decay(&mut self, mut count: u32, by: u32) -> Result<u32, u32> {
        for left in (1..=by).rev() {
            if self.next_random() < self.shape.decay.powi(i32::try_from(count).unwrap_or(i32::MAX))
            {
                count -= 1;
                if count == 0 {
                    return Ok(left);
                }
            }
        }
        Err(count)
    }

    /// A random number in `0..1` (splitmix64, Steele et al., 2014).
    fn next_random(&mut self) -> f64 {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.rng_state;
        bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ bits >> 31) >> 11) as f64 / (1u64 << 53) as f64
    }

    fn count_at(&self, place: usize) -> u32 {
        self.kept.get(place).map_or(0, |kept| kept.count)
    }

    fn put(&mut self, place: usize, kept: HeapSlot) {
        super::put(&mut self.kept, place, kept);
        self.changed.insert(place);
    }

    fn swap(&mut self, a: usize, b: usize) {
        let taken = |kept: Option<&HeapSlot>| kept.cloned().unwrap_or_default();
        let (at_a, at_b) = (taken(self.kept.get(a)), taken(self.kept.get(b)));
        self.put(a, at_b);
        self.put(b, at_a);
    }

    /// Restores the heap property after a change at `place`.
    fn restore(&mut self, mut place: usize) {
        while place > 0 && self.count_at(place) < self.count_at((place - 1) / 2) {
            self.swap(place, (place - 1) / 2);
            place = (place - 1) / 2;
        }
        // Among items with equal counts, the newest moves down one level. This decides which is
        // displaced next, and clients expect the same result as from Redis Stack.
        let mut may_be_equal = true;
        while let Some(child) = self.lower_child(place) {
            let (own, lower) = (self.count_at(place), self.count_at(child));
            if lower > own || lower == own && !may_be_equal {
                return;
            }
            self.swap(place, child);
            (place, may_be_equal) = (child, false);
        }
    }

    fn lower_child(&self, place: usize) -> Option<usize> {
        let children = [2 * place + 1, 2 * place + 2].into_iter();
        let children = children.filter(|child| (*child as u64) < self.shape.kept);
        children.min_by_key(|child| self.count_at(*child))
    }

    /// The delta.
    pub fn into_delta(self) -> Vec<u8> {
        let mut delta = Vec::new();
        self.table.put(&mut delta);
        put_number(&mut delta, self.changed.len() as u64);
        for place in self.changed {
            let HeapSlot { count, item } = &self.kept[place];
            put_number(&mut delta, place as u64);
            put_number(&mut delta, u64::from(*count));
            put_bytes(&mut delta, item);
        }
        delta
    }
}
