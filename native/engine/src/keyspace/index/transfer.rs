//! Copies an index to a checkpoint and loads it back, table by table.

use thiserror::Error;

use super::directory::Directory;
use super::leaf::Leaf;
use super::size::MIN_BITS;
use super::slot::{HASH_BITS, Slot};
use super::writer::Index;
use crate::base::deferred_free::DeferredFree;

/// The exclusive upper bound of hashes.
const END: u64 = 1 << HASH_BITS;
/// A directory of up to this many entries is always accepted.
const SMALL_DIRECTORY: u64 = 1 << 16;
/// A larger directory may have at most this many entries per table. An index that grew while it was
/// copied may have a few shallow tables first and many deep ones after them.
const MAX_ENTRIES_PER_TABLE: u64 = 256;

/// One table, copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableCopy {
    /// The lowest hash that belongs to the table.
    pub prefix: u32,
    /// How many leading bits its hashes share.
    pub depth: u32,
    /// Its entries.
    pub slots: Vec<Slot>,
    /// Where the next table begins; `1 << HASH_BITS` when there is none.
    pub next: u64,
}

impl TableCopy {
    /// An empty table for the hashes from `from` on, as large as may begin there.
    pub(crate) fn empty(from: u64) -> Option<TableCopy> {
        if from >= END {
            return None;
        }
        let bits = from.trailing_zeros().min(HASH_BITS);
        let (prefix, depth) = (from as u32, HASH_BITS - bits);
        Some(TableCopy { prefix, depth, slots: Vec::new(), next: from + (1 << bits) })
    }
}

impl Index {
    /// Copies the table to which the hash `from` belongs; `None` after the last one, or when the
    /// index has no table.
    ///
    /// Starting at 0 and continuing with `next` yields every table, and exactly once each key that
    /// is present throughout. Tables may be split between calls, but only within their range, so a
    /// table still begins at `next`.
    pub(crate) fn copy_table(&self, from: u64) -> Option<TableCopy> {
        let directory = self.directory()?;
        if from >= END {
            return None;
        }
        let table = self.table_at(directory, directory.prefix(from as u32));
        let width = 1u64 << (HASH_BITS - table.depth());
        debug_assert!(from.is_multiple_of(width), "no table begins here");
        let prefix = from & !(width - 1);
        let mut slots = Vec::with_capacity(table.cells().len());
        slots.extend(table.entries());
        Some(TableCopy { prefix: prefix as u32, depth: table.depth(), slots, next: prefix + width })
    }
}

/// Why the loaded tables do not form an index.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum LoadError {
    /// The tables are not contiguous.
    #[error("index table starts at hash {found:#x}, expected {expected:#x}")]
    Gap {
        /// Where the tables so far end.
        expected: u64,
        /// Where the next one begins.
        found: u64,
    },
    /// The prefix and depth do not describe a valid table.
    #[error("no table of depth {depth} begins at {prefix:#x}")]
    Misplaced {
        /// The stored prefix.
        prefix: u32,
        /// The stored depth.
        depth: u32,
    },
    /// An entry is not live, or does not belong to its table.
    #[error("an index slot does not belong in its table")]
    Foreign,
    /// The last tables are missing.
    #[error("the index tables end early, at hash {0:#x}")]
    Incomplete(u64),
    /// The directory would be far too large for the number of tables.
    #[error("an index directory of {entries} entries is too large for {tables} tables")]
    OversizedDirectory {
        /// Entries of the directory.
        entries: u64,
        /// Tables that it would point to.
        tables: u64,
    },
}

/// Builds an index from tables in the order of [`Index::copy_table`]. Assumes that no key has two
/// entries.
pub(crate) struct IndexLoader {
    deferred_free: DeferredFree,
    leaves: Vec<Leaf>,
    /// Where the tables so far end.
    next: u64,
    depth: u32,
}

impl IndexLoader {
    /// A loader without tables; see [`Index::new`].
    pub(crate) fn new(deferred_free: DeferredFree) -> IndexLoader {
        IndexLoader { deferred_free, leaves: Vec::new(), next: 0, depth: 0 }
    }

    /// Adds the next table.
    ///
    /// # Errors
    /// It is not the next one, or not all of `slots` belong in it.
    pub(crate) fn load_table(
        &mut self,
        prefix: u32,
        depth: u32,
        slots: &[Slot],
    ) -> Result<(), LoadError> {
        let width = END >> depth.min(HASH_BITS);
        let start = u64::from(prefix);
        if depth > HASH_BITS || start >= END || !start.is_multiple_of(width) {
            return Err(LoadError::Misplaced { prefix, depth });
        }
        if start != self.next {
            return Err(LoadError::Gap { expected: self.next, found: start });
        }
        let range = start..start + width;
        if slots.iter().any(|slot| !slot.is_live() || !range.contains(&u64::from(slot.hash()))) {
            return Err(LoadError::Foreign);
        }
        self.leaves.push(Leaf::with(self.leaves.len() as u32, depth, MIN_BITS, slots));
        self.next = range.end;
        self.depth = self.depth.max(depth);
        Ok(())
    }

    /// The index. Without tables it is empty.
    ///
    /// # Errors
    /// The tables do not cover all hashes, or are so narrow that the directory would be huge.
    pub(crate) fn finish(self) -> Result<Index, LoadError> {
        if self.leaves.is_empty() {
            return Ok(Index::new(self.deferred_free));
        }
        if self.next != END {
            return Err(LoadError::Incomplete(self.next));
        }
        let (entries, tables) = (1u64 << self.depth, self.leaves.len() as u64);
        if entries > SMALL_DIRECTORY && entries > tables * MAX_ENTRIES_PER_TABLE {
            return Err(LoadError::OversizedDirectory { entries, tables });
        }
        let mut owners = Vec::with_capacity(entries as usize);
        for (number, leaf) in self.leaves.iter().enumerate() {
            let width = 1usize << (self.depth - leaf.table().depth());
            owners.extend(std::iter::repeat_n(number, width));
        }
        let table = |prefix: usize| self.leaves[owners[prefix]].table();
        let directory = Directory::build(self.depth, table);
        Ok(Index::of(directory, self.leaves, self.deferred_free))
    }
}
