//! One open-addressed table of slots: the part of a leaf of the index that readers see.

use super::cell::{Cell, Probe};
use super::size::MAX_BITS;
use super::slot::Slot;

/// Slots for the keys whose hash begins with one prefix of `depth` bits. Placed by the low hash
/// bits, probed linearly; at most 7/8 of the slots are ever used, so a probe ends.
///
/// **Lock-free readers.** An entry does not move within a table, and between two stores of the
/// writer no slot from its home to its own is empty. So a search that reads each slot from the home
/// on, at different moments, finds a key that is present throughout. If it finds nothing, the key
/// was absent when the search read the slot that the key has, or had. An unreachable table no
/// longer changes, except for access times: a search still in it began before it was replaced, and
/// sees its state at that time.
pub(crate) struct Table {
    cells: Box<[Cell]>,
    /// The number of low hash bits that select a home slot: log2 of the slots, rounded up.
    bits: u32,
    depth: u32,
    number: u32,
}

/// Scan cursors divide a table into at most this many units, by the low hash bits. Slots of a
/// larger table that share those bits are visited together.
pub(crate) const UNITS: usize = 1 << MAX_BITS;

impl Table {
    /// An empty table, the `number`-th of its index.
    pub(crate) fn new(number: u32, depth: u32, slots: usize) -> Table {
        let bits = slots.next_power_of_two().trailing_zeros();
        Table { cells: (0..slots).map(|_| Cell::empty()).collect(), bits, depth, number }
    }

    /// How many leading hash bits the keys of this table share.
    pub(crate) fn depth(&self) -> u32 {
        self.depth
    }

    /// Its number in the index.
    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    pub(crate) fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// log2 of the number of slots, rounded up.
    pub(crate) fn bits(&self) -> u32 {
        self.bits
    }

    #[inline]
    fn low_bits(&self, hash: u32) -> u32 {
        hash & ((1 << self.bits) - 1)
    }

    /// Scales the low bits to the number of slots, which a packed table has fewer of.
    #[inline]
    fn home_position(&self, hash: u32) -> usize {
        ((u64::from(self.low_bits(hash)) * self.cells.len() as u64) >> self.bits) as usize
    }

    #[inline]
    fn after(&self, at: usize) -> usize {
        if at + 1 < self.cells.len() { at + 1 } else { 0 }
    }

    /// The slot where a search for `hash` begins.
    #[inline]
    pub(crate) fn home(&self, hash: u32) -> &Cell {
        &self.cells[self.home_position(hash)]
    }

    /// Finds the entry with this hash for which `is_key` holds, and where it is.
    #[inline(always)]
    pub(crate) fn find(
        &self,
        hash: u32,
        mut is_key: impl FnMut(Slot) -> bool,
    ) -> Option<(usize, Slot)> {
        let mut at = self.home_position(hash);
        // Bounded because a concurrent writer may keep a lock-free reader from meeting an empty
        // slot.
        for _ in 0..self.cells.len() {
            match self.cells[at].probe(hash) {
                Probe::Match(slot) if is_key(slot) => return Some((at, slot)),
                Probe::End => return None,
                Probe::Match(_) | Probe::Other => at = self.after(at),
            }
        }
        None
    }

    /// The slot for a new entry with this hash: the first free one in its probe sequence.
    pub(crate) fn vacancy(&self, hash: u32) -> usize {
        let mut at = self.home_position(hash);
        while self.cells[at].load().is_live() {
            at = self.after(at);
        }
        at
    }

    /// Whether the slot after `at` was never used.
    pub(crate) fn is_next_empty(&self, at: usize) -> bool {
        self.cells[self.after(at)].load().is_empty()
    }

    /// All entries.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Slot> + '_ {
        self.cells.iter().map(Cell::load).filter(|slot| slot.is_live())
    }

    /// Number of units a scan divides the table into.
    pub(crate) fn units(&self) -> usize {
        UNITS.min(1 << self.bits)
    }

    /// Visits the entries of one unit: those whose hash has these low bits.
    #[inline]
    pub(crate) fn visit_unit(&self, unit: usize, mut visit: impl FnMut(Slot)) {
        let mask = self.low_bits(u32::MAX);
        let mut low = unit as u32;
        while low <= mask {
            let mut cells = self.cells[self.home_position(low)..].iter();
            // The caller excludes the writer, so there is an empty slot.
            loop {
                match cells.next().map(Cell::load) {
                    None => cells = self.cells.iter(),
                    Some(slot) if slot.is_empty() => break,
                    Some(slot) if slot.hash() & mask == low && slot.is_live() => visit(slot),
                    Some(_) => {}
                }
            }
            low += UNITS as u32;
        }
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        size_of_val(&*self.cells) as u64
    }

    /// Bytes that it would take more if its size were a power of two.
    pub(crate) fn saved_bytes(&self) -> u64 {
        ((size_of::<Cell>() as u64) << self.bits) - self.bytes()
    }
}
