//! Decides when a simulation hangs although its clock advances.

use std::time::Duration;

/// The test's own thread hangs once a wait without a timeout has reached both of these. A long wait
/// for one sleeping thread takes few jumps of the clock, and a busy minute takes many.
const MAX_WAIT: Duration = Duration::from_secs(3600);
const MAX_CLOCK_JUMPS: u64 = 1000;

/// How far a simulation has come.
#[derive(Clone, Copy, Default)]
pub(super) struct Moment {
    /// Without what was [skipped](super::skip), because no thread could use that time.
    pub time: Duration,
    pub clock_jumps: u64,
}

struct Bound {
    number: u64,
    what: String,
    began: Duration,
    limit: Duration,
}

#[derive(Default)]
pub(super) struct Hangs {
    /// Since when the test's own thread has been waiting without a timeout.
    pub test_waits_since: Option<Moment>,
    requests: Vec<Bound>,
    next_number: u64,
}

impl Hangs {
    /// Returns the number for [`Hangs::end_request`].
    pub(super) fn begin_request(&mut self, what: String, now: Moment, limit: Duration) -> u64 {
        self.next_number += 1;
        self.requests.push(Bound { number: self.next_number, what, began: now.time, limit });
        self.next_number
    }

    pub(super) fn end_request(&mut self, number: u64) {
        self.requests.retain(|bound| bound.number != number);
    }

    /// Says what hangs, and forgets it.
    pub(super) fn take_hang(&mut self, now: Moment) -> Option<String> {
        let is_late = |bound: &Bound| now.time - bound.began > bound.limit;
        if let Some(index) = self.requests.iter().position(is_late) {
            let Bound { what, limit, .. } = self.requests.remove(index);
            return Some(format!("{what} has not ended within {limit:?}"));
        }
        self.test_waits_since.take_if(|since| {
            now.time - since.time > MAX_WAIT
                && now.clock_jumps - since.clock_jumps > MAX_CLOCK_JUMPS
        })?;
        Some(format!("the test has waited for {MAX_WAIT:?} while timers kept firing"))
    }
}
