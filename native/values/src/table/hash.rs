//! Key hashes, which locate entries in a table.
//!
//! XXH3 with a secret [seed], so that an attacker cannot prepare keys that all fall into one chunk.

use std::collections::HashSet;
use std::hash::{BuildHasher, Hasher};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::seed;

/// Bits of a position.
pub(super) const POSITION_BITS: u32 = 32;

/// The hash of a key. The low bits select the chunk, and the top byte distinguishes keys within it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hash(pub(super) u64);

impl Hash {
    #[inline]
    pub(super) fn of(key: &[u8]) -> Hash {
        Hash(xxh3_64_with_seed(key, seed::get()))
    }

    /// The byte that distinguishes most keys of a chunk without comparing them.
    #[inline]
    pub(super) fn tag(self) -> u8 {
        (self.0 >> 56) as u8
    }

    /// The index of its chunk: its low bits, with one more bit if the chunk has already been split
    /// in this round.
    #[inline]
    pub(super) fn chunk_among(self, chunks: usize) -> usize {
        let level = chunks.ilog2();
        let wide = self.0 as usize & ((2 << level) - 1);
        if wide < chunks { wide } else { wide & ((1 << level) - 1) }
    }

    /// The position in scan order. The low bits come first, so that the keys of a chunk are
    /// adjacent however many bits select chunks.
    pub(super) fn position(self) -> u64 {
        self.0.reverse_bits() >> (u64::BITS - POSITION_BITS)
    }

    /// A hash with this position.
    pub(super) fn at(position: u64) -> Hash {
        Hash((position << (u64::BITS - POSITION_BITS)).reverse_bits())
    }
}

/// Hashes names for maps in memory, with the same seed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keyed;

/// Whether none of `len` names occurs twice.
pub fn are_distinct<'n>(len: usize, mut names: impl Iterator<Item = &'n [u8]>) -> bool {
    let mut seen = HashSet::with_capacity_and_hasher(len, Keyed);
    names.all(|name| seen.insert(name))
}

/// The hash state.
pub struct KeyedHasher(u64);

impl BuildHasher for Keyed {
    type Hasher = KeyedHasher;

    #[inline]
    fn build_hasher(&self) -> KeyedHasher {
        KeyedHasher(seed::get())
    }
}

impl Hasher for KeyedHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    /// Only used for length prefixes, on which the hash of the bytes depends anyway.
    #[inline]
    fn write_usize(&mut self, number: usize) {
        self.0 ^= number as u64;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_the_low_bits_in_reverse() {
        assert_eq!(Hash(1).position(), 1 << (POSITION_BITS - 1));
        assert_eq!(Hash(2).position(), 1 << (POSITION_BITS - 2));
        assert_eq!(Hash(u64::MAX << POSITION_BITS).position(), 0);
        for position in [0, 1, 0xffff_ffff, 0x6789_abcd] {
            assert_eq!(Hash::at(position).position(), position);
        }
    }
}
