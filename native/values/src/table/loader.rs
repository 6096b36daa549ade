//! Builds a table whose entries are known in advance, so that no chunk grows or is split.

use ferric_engine::Malformed;

use super::chunk::{Chunk, weight, weight_and_bytes};
use super::hash::Hash;
use super::{CHUNK_WEIGHT, Table};

/// A table under construction.
pub(crate) struct Loader {
    chunks: Vec<Chunk>,
    len: usize,
    weight: usize,
    content: usize,
}

impl Loader {
    /// Makes room for these keys, each with the length of its payload.
    pub(crate) fn new<'k>(entries: impl Iterator<Item = (&'k [u8], usize)> + Clone) -> Loader {
        let weights = entries.clone().map(|(key, payload)| weight_and_bytes(key.len(), payload).0);
        let count = weights.sum::<usize>().div_ceil(CHUNK_WEIGHT).max(1);
        let mut sizes = vec![(0, 0); count];
        for (key, payload) in entries {
            let (slots, bytes) = &mut sizes[Hash::of(key).chunk_among(count)];
            *slots += 1;
            *bytes += weight_and_bytes(key.len(), payload).1;
        }
        let chunks = sizes.into_iter().map(|(slots, bytes)| Chunk::with_capacity(slots, bytes));
        Loader { chunks: chunks.collect(), len: 0, weight: 0, content: 0 }
    }

    /// Adds one of the announced entries.
    ///
    /// # Errors
    /// The key has been added before.
    pub(crate) fn add(&mut self, key: &[u8], payload: &[u8]) -> Result<(), Malformed> {
        let hash = Hash::of(key);
        let index = hash.chunk_among(self.chunks.len());
        let chunk = &mut self.chunks[index];
        if chunk.find(hash.tag(), key).is_some() {
            return Err(Malformed);
        }
        chunk.push(hash.tag(), key, payload);
        self.len += 1;
        self.weight += weight(key, payload);
        self.content += key.len() + payload.len();
        Ok(())
    }

    pub(crate) fn finish(self) -> Table {
        let Loader { chunks, len, weight, content } = self;
        debug_assert_eq!(chunks.len(), weight.div_ceil(CHUNK_WEIGHT).max(1));
        let mut table = Table { len, weight, content, ..Table::without_chunks() };
        for chunk in chunks {
            table.push_chunk(chunk);
        }
        table
    }
}
