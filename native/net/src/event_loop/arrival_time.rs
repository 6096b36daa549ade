//! Estimates when input has arrived. The kernel's timestamps would slow down every read.
//!
//! Input that wakes the thread has just arrived. Input that it finds after a long round or a sync
//! has waited in the socket for half of that time on average.

use std::time::Duration;

use ferric_runtime::time::Tick;

/// After a round that is shorter than this, the time in the socket is left out.
const LONG_ROUND: Duration = Duration::from_micros(500);
/// A poll has not slept if it took less than the round before it divided by this.
const SLEEP_DIVISOR: u32 = 8;

pub(super) struct ArrivalTime {
    polled_at: Tick,
    /// The estimate for the input of the last poll.
    arrived_at: Tick,
    /// How long the thread was busy before the last poll, if that has not slept.
    missed: Duration,
}

impl ArrivalTime {
    pub(super) fn new(now: Tick) -> ArrivalTime {
        ArrivalTime { polled_at: now, arrived_at: now, missed: Duration::ZERO }
    }

    #[inline]
    pub(super) fn note_poll(&mut self, began: Tick, ended: Tick) {
        let previous = std::mem::replace(&mut self.polled_at, ended);
        let busy = began - previous;
        let has_slept = ended - began > busy / SLEEP_DIVISOR;
        self.missed = if has_slept { Duration::ZERO } else { busy };
        self.arrived_at = if self.missed >= LONG_ROUND { previous + busy / 2 } else { ended };
    }

    /// The time before the last poll in which its input may have arrived unnoticed.
    pub(super) fn missed(&self) -> Duration {
        self.missed
    }

    /// The estimate for a client. One that was waiting for a reply has not sent anything before it.
    #[inline]
    pub(super) fn of_input(&self, replied_at: Option<Tick>) -> Tick {
        replied_at.map_or(self.arrived_at, |at| at.max(self.arrived_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_that_is_found_after_a_sync_counts_from_its_middle() {
        let start = ferric_runtime::time::tick();
        let at = |micros| start + Duration::from_micros(micros);
        let mut time = ArrivalTime::new(start);
        time.note_poll(at(8_000), at(8_005));
        assert_eq!(time.of_input(None), at(4_000));
        assert_eq!(time.of_input(Some(at(7_990))), at(7_990));
        time.note_poll(at(16_000), at(20_000));
        assert_eq!(time.of_input(Some(at(7_990))), at(20_000));
        time.note_poll(at(20_100), at(20_101));
        assert_eq!(time.of_input(None), at(20_101));
    }
}
