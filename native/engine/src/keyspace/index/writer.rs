//! The writer's side of the index, used under the shard's lock.

use std::any::Any;
use std::sync::Arc;

use super::cell::Cell;
use super::directory::{Directory, IndexReader};
use super::leaf::{Capacity, Leaf, packed_slots};
use super::size::MIN_BITS;
use super::slot::{HASH_BITS, Slot};
use super::table::Table;
use crate::base::deferred_free::DeferredFree;
use crate::base::prefetch::prefetch;
use crate::base::sync::pin;

/// Maximum directory entries per table. Beyond it, tables grow instead of being split. Evenly
/// spread hashes stay far below it.
const MAX_ENTRIES_PER_TABLE: usize = 16;
/// The `due` value of a table in which nothing expires.
pub(crate) const NEVER: u32 = u32::MAX;

/// An index of one key space of one shard.
pub(crate) struct Index {
    /// Shared with lock-free readers.
    reader: Arc<IndexReader>,
    published: Option<Arc<Directory>>,
    /// The same directory, with one less indirection.
    directory: Option<Directory>,
    leaves: Vec<Leaf>,
    /// For each leaf a time, Unix seconds, before which none of its entries expires.
    due: Vec<u32>,
    /// A hash in each table that has become sparse.
    sparse: Vec<u32>,
    /// The tables below this number are still to be packed.
    unpacked: usize,
    len: u64,
    /// Keys that have ever been added.
    insertions: u64,
    /// Memory of the tables, and how much more they would take if none were packed.
    bytes: u64,
    saved_bytes: u64,
    deferred_free: DeferredFree,
}

/// The position of a slot. Any change to the index invalidates it, except a change to that slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SlotPosition {
    table: u32,
    at: u32,
}

impl Index {
    /// An index without keys. Memory that a reader could be using goes to `deferred_free`.
    pub(crate) fn new(deferred_free: DeferredFree) -> Index {
        Index {
            reader: Arc::default(),
            published: None,
            directory: None,
            leaves: Vec::new(),
            due: Vec::new(),
            sparse: Vec::new(),
            unpacked: 0,
            len: 0,
            insertions: 0,
            bytes: 0,
            saved_bytes: 0,
            deferred_free,
        }
    }

    /// An index of these leaves, to which `directory` points.
    pub(super) fn of(
        directory: Directory,
        leaves: Vec<Leaf>,
        deferred_free: DeferredFree,
    ) -> Index {
        let due = leaves.iter().map(|leaf| earliest(leaf.table().entries())).collect();
        let len = leaves.iter().map(|leaf| u64::from(leaf.live())).sum();
        let bytes = leaves.iter().map(|leaf| leaf.table().bytes()).sum();
        let (reader, published) = (Arc::new(IndexReader::default()), Arc::new(directory.clone()));
        reader.publish(Some(&published));
        let (published, directory) = (Some(published), Some(directory));
        Index {
            reader,
            published,
            directory,
            leaves,
            due,
            sparse: Vec::new(),
            unpacked: 0,
            len,
            insertions: 0,
            bytes,
            saved_bytes: 0,
            deferred_free,
        }
    }

    /// The lock-free view. It becomes empty when the index is dropped.
    pub(crate) fn reader(&self) -> Arc<IndexReader> {
        Arc::clone(&self.reader)
    }

    /// Number of keys.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        let due = self.due.capacity() * size_of::<u32>();
        self.bytes + due as u64 + self.directory.as_ref().map_or(0, Directory::bytes)
    }

    /// Bytes of memory that packing saves.
    pub(crate) fn saved_bytes(&self) -> u64 {
        self.saved_bytes
    }

    /// The memory that a few percent more keys would add. Tables fill evenly, so they all double
    /// at about the same time, when they are seven eighths full.
    pub(crate) fn imminent_bytes(&self) -> u64 {
        let slots = (self.len + self.len / 5).next_power_of_two();
        (slots * size_of::<Cell>() as u64).saturating_sub(self.bytes + self.saved_bytes)
    }

    /// Keys that have been added since the index was created or loaded.
    pub(crate) fn insertions(&self) -> u64 {
        self.insertions
    }

    /// Number of tables; they are numbered from 0.
    pub(crate) fn tables(&self) -> usize {
        self.leaves.len()
    }

    pub(super) fn directory(&self) -> Option<&Directory> {
        self.directory.as_ref()
    }

    /// The table of the keys with this prefix of the directory.
    pub(super) fn table_at<'i>(&'i self, directory: &'i Directory, prefix: usize) -> &'i Table {
        // SAFETY: tables are freed by methods that need `&mut self`.
        unsafe { directory.table(prefix) }
    }

    #[inline]
    fn table_of(&self, hash: u32) -> Option<&Table> {
        let directory = self.directory()?;
        Some(self.table_at(directory, directory.prefix(hash)))
    }

    /// Prefetches the slots where a search for `hash` begins.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u32) {
        if let Some(table) = self.table_of(hash) {
            prefetch(table.home(hash));
        }
    }

    /// [`Index::prefetch`] for a search that will probably fail. That goes on to the next empty
    /// slot, which is several cache lines away in a dense table.
    #[inline]
    pub(crate) fn prefetch_for_miss(&self, hash: u32) {
        const CELLS_PER_PREFETCH: usize = 8;
        let Some(table) = self.table_of(hash) else { return };
        let live = self.leaves[table.number() as usize].live() as usize;
        let steps = if live * 3 > table.cells().len() * 2 { 4 } else { 1 };
        let home = std::ptr::from_ref(table.home(hash));
        (0..steps).for_each(|step| prefetch(home.wrapping_add(step * CELLS_PER_PREFETCH)));
    }

    /// Finds the entry with this hash for which `is_key` holds.
    #[inline]
    pub(crate) fn find(&self, hash: u32, is_key: impl FnMut(Slot) -> bool) -> Option<SlotPosition> {
        self.find_slot(hash, is_key).map(|(place, _)| place)
    }

    /// [`Index::find`] with the entry.
    #[inline(always)]
    pub(crate) fn find_slot(
        &self,
        hash: u32,
        is_key: impl FnMut(Slot) -> bool,
    ) -> Option<(SlotPosition, Slot)> {
        let table = self.table_of(hash)?;
        let (at, slot) = table.find(hash, is_key)?;
        Some((SlotPosition { table: table.number(), at: at as u32 }, slot))
    }

    pub(super) fn table(&self, number: u32) -> &Table {
        self.leaves[number as usize].table()
    }

    pub(crate) fn slot(&self, place: SlotPosition) -> Slot {
        self.table(place.table).cells()[place.at as usize].load()
    }

    /// The entry at a position that may be stale, or belong to another index.
    #[inline]
    pub(crate) fn live_slot(&self, place: SlotPosition) -> Option<Slot> {
        let table = self.leaves.get(place.table as usize)?.table();
        Some(table.cells().get(place.at as usize)?.load()).filter(|slot| slot.is_live())
    }

    /// Replaces the entry at `place` by another one of the same key.
    pub(crate) fn set(&mut self, place: SlotPosition, slot: Slot) {
        debug_assert_eq!(self.slot(place).hash(), slot.hash(), "another key");
        self.note_expiry(place.table, slot);
        self.table(place.table).cells()[place.at as usize].store(slot);
    }

    /// Records an access to the entry at `place`.
    pub(crate) fn touch(&self, place: SlotPosition, stamp: u32) {
        self.table(place.table).cells()[place.at as usize].touch(self.slot(place), stamp);
    }

    fn note_expiry(&mut self, number: u32, slot: Slot) {
        let expiry_s = slot.expiry_s();
        if expiry_s != 0 {
            let due = &mut self.due[number as usize];
            *due = expiry_s.min(*due);
        }
    }

    /// Adds an entry for a key that is not there.
    pub(crate) fn insert(&mut self, slot: Slot) {
        let number = self.ensure_capacity(slot.hash());
        self.note_expiry(number, slot);
        self.leaves[number as usize].insert(slot);
        self.len += 1;
        self.insertions += 1;
    }

    pub(crate) fn remove(&mut self, place: SlotPosition) {
        let hash = self.slot(place).hash();
        self.leaves[place.table as usize].remove(place.at as usize);
        self.len -= 1;
        self.list_if_sparse(place.table as usize, hash);
    }

    /// Queues the table of `hash` for [`Index::shrink_one`] if it has become sparse.
    fn list_if_sparse(&mut self, number: usize, hash: u32) {
        let leaf = &mut self.leaves[number];
        // Bounds the list even if it is not drained while tables are replaced.
        if !leaf.is_listed && leaf.shrunk_bits().is_some() && self.sparse.len() < 2 * self.due.len()
        {
            leaf.is_listed = true;
            self.sparse.push(hash);
        }
    }

    /// Whether the tables take an eighth more memory than packed ones would. That is false once all
    /// have been packed.
    pub(crate) fn is_worth_packing(&self) -> bool {
        let slots = packed_slots(self.len) + ((self.leaves.len() as u64) << MIN_BITS);
        self.bytes * 8 > slots * size_of::<Cell>() as u64 * 9
    }

    /// Queues all tables for [`Index::pack_one`], which gives each just the size that it needs.
    /// A packed table that fills up grows to a power of two again.
    pub(crate) fn start_packing(&mut self) {
        self.unpacked = self.leaves.len();
    }

    /// Whether [`Index::shrink_one`] has anything to do.
    pub(crate) fn may_shrink(&self) -> bool {
        !self.sparse.is_empty()
    }

    /// Replaces one sparse table by a smaller one, unless it has filled up again.
    ///
    /// Tables are never joined, since checkpoints rely on their boundaries. An empty one keeps
    /// about 0.5 % of the memory of a full one.
    pub(crate) fn shrink_one(&mut self) {
        let Some(hash) = self.sparse.pop() else { return };
        let Some(number) = self.table_of(hash).map(Table::number) else { return };
        let leaf = &mut self.leaves[number as usize];
        leaf.is_listed = false;
        if let Some(bits) = leaf.shrunk_bits() {
            let smaller = leaf.rebuilt(bits);
            self.replace(smaller, hash);
        }
    }

    /// Whether [`Index::pack_one`] has anything to do.
    pub(crate) fn is_packing(&self) -> bool {
        self.unpacked > 0
    }

    /// Packs the next queued table.
    pub(crate) fn pack_one(&mut self) {
        let Some(number) = self.unpacked.checked_sub(1) else { return };
        self.unpacked = number;
        // An empty table has already been shrunk to the minimum.
        let Some(entry) = self.entries(number).next() else { return };
        if let Some(packed) = self.leaves[number].packed() {
            self.replace(packed, entry.hash());
        }
    }

    /// Makes sure that a key with this hash fits in its table, and returns the table's number.
    fn ensure_capacity(&mut self, hash: u32) -> u32 {
        loop {
            let Some(number) = self.table_of(hash).map(Table::number) else {
                self.begin();
                continue;
            };
            let leaf = &self.leaves[number as usize];
            match leaf.capacity_action() {
                Capacity::Free => return number,
                Capacity::Rebuild(bits) => self.replace(leaf.rebuilt(bits), hash),
                Capacity::Full if self.split(hash, number) => {}
                // The table is full of keys with equal or nearly equal hashes.
                Capacity::Full => {
                    let leaf = &self.leaves[number as usize];
                    self.replace(leaf.rebuilt(leaf.table().bits() + 1), hash);
                }
            }
        }
    }

    /// Makes the first table.
    fn begin(&mut self) {
        let leaf = Leaf::new(0, 0, 1 << MIN_BITS);
        self.bytes = leaf.table().bytes();
        self.publish(Directory::new(leaf.table()));
        self.leaves.push(leaf);
        self.due.push(NEVER);
    }

    /// Replaces the leaf that has the same number as `leaf`. `hash` belongs to that leaf.
    fn replace(&mut self, leaf: Leaf, hash: u32) {
        if let Some(directory) = &self.directory {
            directory.point(hash, leaf.table());
        }
        let number = leaf.table().number() as usize;
        self.bytes += leaf.table().bytes();
        self.saved_bytes += leaf.table().saved_bytes();
        let old = std::mem::replace(&mut self.leaves[number], leaf);
        self.bytes -= old.table().bytes();
        self.saved_bytes -= old.table().saved_bytes();
        self.retire(old.into_table());
    }

    /// Splits the table of `hash` in two; false if that would not help, or the directory would grow
    /// out of proportion.
    fn split(&mut self, hash: u32, number: u32) -> bool {
        let Some(directory) = &self.directory else { return false };
        let leaf = &self.leaves[number as usize];
        let depth = leaf.table().depth();
        let is_deep = depth == directory.depth();
        if is_deep && directory.len() * 2 > (self.leaves.len() + 1) * MAX_ENTRIES_PER_TABLE {
            return false;
        }
        let Some((zero, one)) = leaf.split(self.leaves.len() as u32) else { return false };
        if is_deep {
            let doubled = directory.doubled();
            self.publish(doubled);
        }
        if let Some(directory) = &self.directory {
            directory.point(hash | 1 << (HASH_BITS - 1 - depth), one.table());
        }
        self.bytes += one.table().bytes();
        self.leaves.push(one);
        self.due.push(self.due[number as usize]);
        self.replace(zero, hash & !(1 << (HASH_BITS - 1 - depth)));
        true
    }

    /// Makes `directory` current for the writer and all readers.
    fn publish(&mut self, directory: Directory) {
        let published = Arc::new(directory.clone());
        self.reader.publish(Some(&published));
        self.directory = Some(directory);
        if let Some(old) = self.published.replace(published) {
            self.retire(old);
        }
    }

    /// Frees unreachable memory: at once if there is no lock-free reader, otherwise through the
    /// deferred free queue once no reader can be using it.
    fn retire(&mut self, old: Retired) {
        if Arc::get_mut(&mut self.reader).is_some() {
            return;
        }
        let deferred_free = self.deferred_free.clone();
        let guard = pin();
        guard.defer(move || deferred_free.put(old));
        guard.flush();
    }

    /// The entries of one table.
    pub(crate) fn entries(&self, number: usize) -> impl Iterator<Item = Slot> + '_ {
        self.leaves.get(number).into_iter().flat_map(|leaf| leaf.table().entries())
    }

    /// About `count` entries: all with the hashes from `first` up to the one that is returned.
    pub(crate) fn entries_from(&self, first: u32, count: usize) -> (Vec<Slot>, u32) {
        let Some(table) = self.table_of(first) else { return (Vec::new(), 1 << HASH_BITS) };
        let parts = (table.cells().len() / count).next_power_of_two();
        let width: u32 = 1 << HASH_BITS.saturating_sub(table.depth() + parts.ilog2());
        let end = (first + 1).next_multiple_of(width);
        (table.entries().filter(|slot| (first..end).contains(&slot.hash())).collect(), end)
    }

    /// The next table from `from` on that may have an entry that expires before `before_s`, in Unix
    /// seconds. Checks one number per table, for at most `max` tables, and otherwise returns where
    /// to resume.
    pub(crate) fn next_due(&self, from: usize, max: usize, before_s: u32) -> Due {
        let end = self.due.len().min(from.saturating_add(max));
        match self.due.get(from..end).and_then(|due| due.iter().position(|&due| due < before_s)) {
            Some(step) => Due::Table(from + step, self.due[from + step]),
            None if end < self.due.len() => Due::Continue(end),
            None => Due::Nothing,
        }
    }

    /// Visits the entries of one table and removes those for which `keep` returns false. `keep` may
    /// change access times. Returns the number of slots examined.
    pub(crate) fn retain_in_table(
        &mut self,
        number: usize,
        mut keep: impl FnMut(&mut Slot) -> bool,
    ) -> usize {
        let Some(leaf) = self.leaves.get_mut(number) else { return 0 };
        let table = Arc::clone(leaf.table());
        let (mut due, mut removed) = (NEVER, None);
        for (at, cell) in table.cells().iter().enumerate() {
            let old = cell.load();
            let mut slot = old;
            if !old.is_live() {
                continue;
            }
            if !keep(&mut slot) {
                leaf.remove(at);
                self.len -= 1;
                removed = Some(old.hash());
                continue;
            }
            due = due.min(earliest(std::iter::once(slot)));
            cell.retouch(old, slot);
        }
        self.due[number] = due;
        if let Some(hash) = removed {
            self.list_if_sparse(number, hash);
        }
        table.cells().len()
    }

    /// The number of a table's entries. With `expiring`, it is 0 if none of them expires.
    pub(super) fn candidates(&self, number: usize, expiring: bool) -> u64 {
        if expiring && self.due[number] == NEVER { 0 } else { self.leaves[number].live().into() }
    }
}

/// A table, a directory, or all of an index.
type Retired = Arc<dyn Any + Send + Sync>;

/// The result of [`Index::next_due`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// The table with this number, and the earliest expiry in it.
    Table(usize, u32),
    /// None so far; resume at this table.
    Continue(usize),
    /// No remaining table is due.
    Nothing,
}

/// The earliest expiry among `slots`. An expiry too late for a slot to represent counts as never.
fn earliest(slots: impl Iterator<Item = Slot>) -> u32 {
    slots.map(Slot::expiry_s).filter(|&expiry_s| expiry_s != 0).min().unwrap_or(NEVER)
}

impl Drop for Index {
    fn drop(&mut self) {
        self.reader.publish(None);
        let tables: Vec<Arc<Table>> = self.leaves.drain(..).map(Leaf::into_table).collect();
        let directory = self.published.take();
        if directory.is_some() {
            self.retire(Arc::new((directory, tables)));
        }
    }
}
