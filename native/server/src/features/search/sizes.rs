//! Estimates the memory that documents take in the indexes, for moves of slots.

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::time;
use ferric_search::Index;

use super::Search;
use super::index::LiveIndex;

/// Keys of each index that show which share of it is moving, to about one percent.
const SAMPLE_KEYS: usize = 10_000;
/// The size of an index with fewer keys says little about that of a document.
const MIN_KEYS: u64 = 64;
const INDEX_TIMEOUT: Duration = Duration::from_secs(2);

impl Search {
    /// The part of the indexes that belongs to some of their keys.
    pub fn bytes_of(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Result<u64, String> {
        let mut bytes = 0;
        for live in self.registry.load_full().live() {
            let sample = read(live, |index| index.sample_keys(SAMPLE_KEYS, false))?;
            let wanted = sample.iter().filter(|key| is_wanted(key)).count();
            bytes += live.bytes() * wanted as u64 / sample.len().max(1) as u64;
        }
        Ok(bytes)
    }

    /// What these keys, with their databases, and the backlog before them would add to the indexes.
    /// It is 0 only if no index covers any of them.
    pub fn growth_for(&self, keys: &[(u16, &[u8])]) -> Result<u64, String> {
        let registry = self.registry.load_full();
        let mut bytes = 0;
        for live in registry.live() {
            let is_covered = |(db, key): &&(u16, &[u8])| {
                registry.covering(*db, key).any(|it| Arc::ptr_eq(it, live))
            };
            let count = keys.iter().filter(is_covered).count();
            if count > 0 {
                let known = read(live, Index::key_count)? as u64;
                let each = if known < MIN_KEYS { 1 } else { live.bytes().div_ceil(known) };
                bytes += each * (count + live.backlog.lock().len()) as u64;
            }
        }
        Ok(bytes)
    }
}

fn read<R>(live: &LiveIndex, read: impl FnOnce(&Index) -> R) -> Result<R, String> {
    let contents = live.contents.try_read_until(time::now() + INDEX_TIMEOUT);
    contents.map(|contents| read(&contents.index)).ok_or_else(|| "a search index is busy".into())
}
