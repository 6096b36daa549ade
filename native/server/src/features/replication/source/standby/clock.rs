//! Tells when the source has sent a message, without trusting that the wall clocks agree.
//!
//! The message that has arrived fastest gives the offset between the two monotonic clocks. Whatever
//! another one takes longer, it has waited in the network or in the spool.

use crate::base::clock::{steady_ms, wall_clock_us};

/// How fast two clocks may drift apart.
const MAX_DRIFT: f64 = 200e-6;

pub(super) struct SourceClock {
    offset_ms: f64,
    measured_ms: u64,
}

impl SourceClock {
    /// From a message that has just arrived.
    pub(super) fn new(sent_ms: u64) -> SourceClock {
        let measured_ms = steady_ms();
        SourceClock { offset_ms: measured_ms as f64 - sent_ms as f64, measured_ms }
    }

    /// This node's wall clock at the moment when a message was sent.
    pub(super) fn local_time_of(&mut self, sent_ms: u64) -> u64 {
        (wall_clock_us() / 1000).saturating_sub(self.delay_ms(sent_ms, steady_ms()))
    }

    fn delay_ms(&mut self, sent_ms: u64, now_ms: u64) -> u64 {
        let seen_ms = now_ms as f64 - sent_ms as f64;
        let drift_ms = (now_ms - self.measured_ms) as f64 * MAX_DRIFT;
        self.offset_ms = seen_ms.min(self.offset_ms + drift_ms);
        self.measured_ms = now_ms;
        (seen_ms - self.offset_ms) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_counts_as_delay_and_a_drifting_clock_does_not() {
        let mut clock = SourceClock { offset_ms: 5000.0, measured_ms: 5000 };
        for step in 1..=10_000 {
            assert_eq!(clock.delay_ms(step * 9_999, 5000 + step * 10_000), 0);
        }
        assert_eq!(clock.delay_ms(99_990_000, 100_008_000), 2999);
    }
}
