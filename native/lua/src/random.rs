//! The random numbers of scripts: the generator of `drand48`, so that a seed gives the same numbers
//! as in Redis.

use std::cell::Cell;

/// Multiplier and increment, from the POSIX description of `drand48`.
const MULTIPLIER: u64 = 0x5_deec_e66d;
const INCREMENT: u64 = 0xb;
/// The low bits that seeding sets.
const LOW: u64 = 0x330e;
const MASK: u64 = (1 << 48) - 1;

/// A generator with 48 bits of state.
#[derive(Default)]
pub(crate) struct Random(Cell<u64>);

impl Random {
    pub(crate) fn seed(&self, seed: u32) {
        self.0.set(u64::from(seed) << 16 | LOW);
    }

    /// A number from 0 inclusive to 1 exclusive.
    pub(crate) fn next(&self) -> f64 {
        let next = self.0.get().wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT) & MASK;
        self.0.set(next);
        let limit = i32::MAX as u64;
        ((next >> 17) % limit) as f64 / limit as f64
    }
}
