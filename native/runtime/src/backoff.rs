//! Delays between attempts that keep failing.

use std::time::Duration;

/// A delay that doubles with each failure in a row.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The delay after the first failure.
    pub min: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// The delay after a failure that has followed `earlier` others.
    pub fn delay(self, earlier: u32) -> Duration {
        self.min.saturating_mul(2u32.saturating_pow(earlier)).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_its_maximum() {
        let backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(5) };
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|n| backoff.delay(n).as_secs()), [1, 2, 4, 5, 5]);
    }
}
