//! Maps an element to a register and a rank.

use super::{PRECISION, RANK_BITS, REGISTERS};
use crate::murmur::murmur64a;

/// Redis's seed.
const SEED: u64 = 0xadc8_3b19;

/// The register that an element hashes to, and the element's rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegisterRank {
    /// The register's index.
    pub register: usize,
    /// One more than the number of trailing zeros in the rest of the hash: 1 to 51.
    pub rank: u8,
}

/// Hashes an element to its register and rank.
pub fn place(element: &[u8]) -> RegisterRank {
    let hash = murmur64a(element, SEED);
    // A sentinel bit after the last hash bit bounds the run of zeros.
    let rest = hash >> PRECISION | 1 << RANK_BITS;
    RegisterRank {
        register: hash as usize & (REGISTERS - 1),
        rank: rest.trailing_zeros() as u8 + 1,
    }
}
