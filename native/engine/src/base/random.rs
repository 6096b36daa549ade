//! Unpredictable numbers, for identifiers and hash seeds.

use std::hash::{BuildHasher, Hasher};

/// An unpredictable number: the standard library seeds its hash maps from the system's random
/// source.
pub(crate) fn random_u64() -> u64 {
    std::collections::hash_map::RandomState::new().build_hasher().finish()
}
