//! Counts large chains by size, so that the disk budget knows the largest without a search.

use std::sync::atomic::{AtomicU32, Ordering};

/// Smaller chains are not counted: their class is 0.
const MIN_COUNTED_BYTES: u64 = 64 << 10;
/// Each doubling of the size has 2^3 classes.
const STEP_BITS: u32 = 3;
const CLASSES: usize = 256;

/// How many chains there are of each size class.
pub(crate) struct LargeChains([AtomicU32; CLASSES]);

impl Default for LargeChains {
    fn default() -> LargeChains {
        LargeChains([const { AtomicU32::new(0) }; CLASSES])
    }
}

impl LargeChains {
    /// Moves a chain from the `class` it is counted in to that of its `bytes`.
    #[inline]
    pub(super) fn update(&self, class: &mut u8, bytes: u64) {
        let new = class_of(bytes);
        let old = std::mem::replace(class, new);
        if new != old && new != 0 {
            self.0[usize::from(new)].fetch_add(1, Ordering::Relaxed);
        }
        if new != old && old != 0 {
            self.0[usize::from(old)].fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// A bound on the bytes of the largest chain, at most an eighth too high; 0 if all are small.
    pub(crate) fn largest(&self) -> u64 {
        let class = self.0.iter().rposition(|count| count.load(Ordering::Relaxed) > 0);
        class.map_or(0, |class| {
            let (doublings, step) = (class >> STEP_BITS, class as u64 % (1 << STEP_BITS));
            (MIN_COUNTED_BYTES + (MIN_COUNTED_BYTES >> STEP_BITS) * step) << doublings
        })
    }
}

/// The first class whose bound is above `bytes`.
#[inline]
fn class_of(bytes: u64) -> u8 {
    if bytes < MIN_COUNTED_BYTES {
        return 0;
    }
    let step = (bytes >> (bytes.ilog2() - STEP_BITS)) as u32 % (1 << STEP_BITS);
    let class = ((bytes.ilog2() - MIN_COUNTED_BYTES.ilog2()) << STEP_BITS) + step + 1;
    u8::try_from(class).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bound_follows_the_largest_chain() {
        let (large, mut one, mut other) = (LargeChains::default(), 0, 0);
        large.update(&mut other, MIN_COUNTED_BYTES);
        for bytes in (1..40).map(|n| MIN_COUNTED_BYTES + n * n * n * 7_919) {
            large.update(&mut one, bytes);
            assert!((bytes..=bytes + bytes / 8).contains(&large.largest()), "{bytes}");
        }
        large.update(&mut one, 0);
        assert_eq!(large.largest(), MIN_COUNTED_BYTES + MIN_COUNTED_BYTES / 8);
        large.update(&mut other, 100);
        assert_eq!(large.largest(), 0);
    }
}
