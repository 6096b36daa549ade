//! The interface through which the workloads use a store.

use std::path::Path;

use crate::Failure;

/// How a store is opened.
#[derive(Clone, Copy)]
pub struct Setup<'a> {
    /// Its directory, which exists.
    pub dir: &'a Path,
    /// Whether a write is on disk when it returns.
    pub synced: bool,
    /// Number of shards of a store that has shards.
    pub shards: u16,
    /// Memory limit in bytes, for stores that have one; `None` for the default.
    pub memory: Option<u64>,
}

/// A store under measurement. Methods are generic instead of taking trait objects, so that nothing
/// but the store itself is measured.
pub trait Store: Sync + Sized {
    /// Opens the store, creating it if needed.
    fn open(setup: &Setup<'_>) -> Result<Self, Failure>;

    /// Writes the pairs in order, each as an independent write. On return the writes are as durable
    /// as [`Setup::synced`] says.
    fn put_all<'p>(
        &self,
        pairs: impl Iterator<Item = (&'p [u8], &'p [u8])> + Clone,
    ) -> Result<(), Failure>;

    /// Writes pairs in whatever way is fastest; not to be measured.
    fn load<'p>(
        &self,
        pairs: impl Iterator<Item = (&'p [u8], &'p [u8])> + Clone,
    ) -> Result<(), Failure> {
        self.put_all(pairs)
    }

    /// Passes each key's position in `keys` and its value to `visit`, in any order.
    fn get_all<K: AsRef<[u8]>>(
        &self,
        keys: &[K],
        visit: impl FnMut(usize, Option<&[u8]>),
    ) -> Result<(), Failure>;

    /// Passes every key and value to `visit`.
    fn scan(&self, visit: impl FnMut(&[u8], &[u8])) -> Result<(), Failure>;

    /// Completes pending background work, as far as the store's API allows.
    fn settle(&self) -> Result<(), Failure>;

    /// Number of reads so far that had to go to disk, for stores that count them.
    fn cold_reads(&self) -> u64 {
        0
    }

    /// Closes the store.
    fn close(self) -> Result<(), Failure>;
}
