//! Randomness that a simulation derives from its seed.
//!
//! `fastrand`'s free functions need no replacement: each simulated thread seeds them.

use std::hash::{BuildHasher, DefaultHasher, RandomState};

use crate::sim;

/// A map whose order of iteration is the same in every run of one seed.
pub type HashMap<K, V, S = HashKeys> = std::collections::HashMap<K, V, S>;
/// The same for a set.
pub type HashSet<T> = std::collections::HashSet<T, HashKeys>;

/// SipHash with random keys as in `std`, or with fixed keys in a simulation.
#[derive(Clone, Debug)]
pub struct HashKeys(Option<RandomState>);

impl Default for HashKeys {
    #[inline]
    fn default() -> HashKeys {
        HashKeys((!sim::is_active()).then(RandomState::new))
    }
}

impl BuildHasher for HashKeys {
    type Hasher = DefaultHasher;

    #[inline]
    fn build_hasher(&self) -> DefaultHasher {
        self.0.as_ref().map_or_else(DefaultHasher::new, RandomState::build_hasher)
    }
}

/// A number that clients cannot predict, for identifiers and hash seeds.
pub fn random_u64() -> u64 {
    if sim::is_active() { fastrand::u64(..) } else { RandomState::new().hash_one(()) }
}
