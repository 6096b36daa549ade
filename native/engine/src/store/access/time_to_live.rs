//! Estimating how long the keys of a key space have left.

use super::Access;
use crate::format::error::Contended;
use crate::keyspace::index::EXPIRY_UNIT_S;

/// Index entries sampled in each shard.
const SAMPLES: usize = 32;

impl Access<'_> {
    /// The mean time to live of the keys that were given an expiry, in milliseconds, estimated from
    /// a sample of the index; 0 if there are none.
    pub fn mean_ttl_ms(&mut self, space: u16) -> u64 {
        self.without_timeout(|access| access.sample_ttl_ms(space)).unwrap_or(0)
    }

    fn sample_ttl_ms(&mut self, space: u16) -> Result<u64, Contended> {
        // The index rounds expiries up, by half a unit on average.
        let now_ms = self.now_ms + u64::from(EXPIRY_UNIT_S) * 500;
        let (mut total_ms, mut keys) = (0u128, 0u128);
        for number in self.every_shard() {
            let shard = self.hold(number)?;
            let part = &shard.spaces[usize::from(space)];
            let (mut sum_ms, mut count) = (0u128, 0u128);
            if part.ends.given > 0 {
                part.index.sample(fastrand::u64(..), SAMPLES, true, |slot| {
                    sum_ms += u128::from(slot.end().at_ms.saturating_sub(now_ms));
                    count += 1;
                });
            }
            if let Some(mean_ms) = sum_ms.checked_div(count) {
                total_ms += mean_ms * u128::from(part.ends.given);
                keys += u128::from(part.ends.given);
            }
            self.release_held(shard);
        }
        Ok(total_ms.checked_div(keys).unwrap_or(0) as u64)
    }
}
