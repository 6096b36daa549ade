//! The writer's view of a table, with the counts that decide when it grows or shrinks.

use std::sync::Arc;

use super::size::{MAX_BITS, MIN_BITS};
use super::slot::{HASH_BITS, Slot};
use super::table::Table;

/// Slots for `entries` in a packed table. It is 13/16 full, and so has space for 7 % more. A search
/// then reads three slots on average, and fifteen for a missing key.
pub(super) fn packed_slots(entries: u64) -> u64 {
    (entries * 16).div_ceil(13)
}

/// A table and its bookkeeping, which only the holder of the shard's lock uses.
pub(crate) struct Leaf {
    table: Arc<Table>,
    live: u32,
    /// Live slots plus tombstones.
    used: u32,
    /// Whether the index has it on its list of tables to shrink.
    pub is_listed: bool,
}

/// The action needed before a table can take another key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Capacity {
    /// Nothing.
    Free,
    /// Rebuild with `2^bits` slots.
    Rebuild(u32),
    /// The table is at its maximum size and should be split.
    Full,
}

impl Leaf {
    /// A leaf without entries.
    pub(crate) fn new(number: u32, depth: u32, slots: usize) -> Leaf {
        Leaf {
            table: Arc::new(Table::new(number, depth, slots)),
            live: 0,
            used: 0,
            is_listed: false,
        }
    }

    /// A leaf sized to hold `slots`, which are entries of distinct keys with a common hash prefix.
    pub(crate) fn with(number: u32, depth: u32, min_bits: u32, slots: &[Slot]) -> Leaf {
        // One more entry must fit: see `capacity_action`.
        let fitting = ((slots.len() + 1) * 8).div_ceil(7).next_power_of_two().trailing_zeros();
        let mut leaf = Leaf::new(number, depth, 1 << fitting.max(min_bits).max(MIN_BITS));
        slots.iter().for_each(|&slot| leaf.insert(slot));
        leaf
    }

    pub(crate) fn table(&self) -> &Arc<Table> {
        &self.table
    }

    pub(crate) fn into_table(self) -> Arc<Table> {
        self.table
    }

    pub(crate) fn live(&self) -> u32 {
        self.live
    }

    /// Adds an entry of a key that is not there; [`Leaf::capacity_action`] must have said `Free`.
    pub(crate) fn insert(&mut self, slot: Slot) {
        let cell = &self.table.cells()[self.table.vacancy(slot.hash())];
        self.used += u32::from(cell.load().is_empty());
        self.live += 1;
        cell.store(slot);
    }

    /// Removes the entry at `at`.
    pub(crate) fn remove(&mut self, at: usize) {
        // No tombstone is needed if the next slot is empty.
        let is_last = self.table.is_next_empty(at);
        self.live -= 1;
        self.used -= u32::from(is_last);
        self.table.cells()[at].clear(is_last);
    }

    pub(crate) fn capacity_action(&self) -> Capacity {
        let capacity = self.table.cells().len() as u64;
        let (live, used) = (u64::from(self.live), u64::from(self.used));
        let bits = self.table.bits();
        if (used + 1) * 8 <= capacity * 7 {
            Capacity::Free
        } else if live * 4 <= capacity * 3 || !capacity.is_power_of_two() {
            Capacity::Rebuild(bits)
        } else if bits < MAX_BITS {
            Capacity::Rebuild(bits + 1)
        } else {
            Capacity::Full
        }
    }

    /// The size that the table should shrink to, if it is less than a quarter full. It is less than
    /// half full then, so that it does not soon grow again.
    pub(crate) fn shrunk_bits(&self) -> Option<u32> {
        let bits = (self.live * 2 + 1).next_power_of_two().trailing_zeros().max(MIN_BITS);
        (bits < self.table.bits()).then_some(bits)
    }

    /// The same entries in a table that just fits them, if that saves a sixteenth of the memory.
    pub(crate) fn packed(&self) -> Option<Leaf> {
        let slots = (packed_slots(self.live.into()) as usize).max(1 << MIN_BITS);
        (slots * 16 <= self.table.cells().len() * 15).then(|| self.resized(slots))
    }

    /// The same entries in a new table of `2^bits` slots.
    pub(crate) fn rebuilt(&self, bits: u32) -> Leaf {
        self.resized(1 << bits)
    }

    fn resized(&self, slots: usize) -> Leaf {
        let mut leaf = Leaf::new(self.table.number(), self.table.depth(), slots);
        self.table.entries().for_each(|slot| leaf.insert(slot));
        leaf
    }

    /// Splits the keys into two tables one bit deeper, the second with number `other`. `None` if
    /// all keys would end up in one of them.
    pub(crate) fn split(&self, other: u32) -> Option<(Leaf, Leaf)> {
        let (number, depth) = (self.table.number(), self.table.depth());
        if depth == HASH_BITS {
            return None;
        }
        let bit = 1u32 << (HASH_BITS - 1 - depth);
        let (zero, one): (Vec<Slot>, Vec<Slot>) =
            self.table.entries().partition(|slot| slot.hash() & bit == 0);
        if zero.is_empty() || one.is_empty() {
            return None;
        }
        let leaf = |number, slots: &[Slot]| Leaf::with(number, depth + 1, MAX_BITS, slots);
        Some((leaf(number, &zero), leaf(other, &one)))
    }
}
