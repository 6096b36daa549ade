//! The seed of the hash tables in hashes, sets and sorted sets.
//!
//! It is secret, so that clients cannot choose colliding elements. It also decides the order of
//! scans, so it is derived from a store's secret: a cursor then stays valid after a restart and on
//! the other nodes of a cluster. A value with pages stores the seed that it was built with.

use std::hash::{BuildHasher, RandomState};
use std::sync::OnceLock;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// One for the process, because tables are built where no store is at hand.
static SEED: OnceLock<u64> = OnceLock::new();

/// Derives the seed from a store's secret. Only the first store of a process decides.
pub fn derive_from(secret: u64) {
    SEED.get_or_init(|| xxh3_64_with_seed(b"collection tables", secret));
}

/// The seed. It is random if a table is used before any store is opened.
#[inline]
pub(crate) fn get() -> u64 {
    *SEED.get_or_init(|| RandomState::new().hash_one(0u8))
}

/// A number that is equal in processes that scan tables in the same order.
pub fn fingerprint() -> u16 {
    fingerprint_of(get())
}

pub(crate) fn fingerprint_of(seed: u64) -> u16 {
    xxh3_64_with_seed(b"fingerprint", seed) as u16
}
