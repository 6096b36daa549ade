//! The timers of an event loop's connections.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::{Duration, Instant};

use crate::inbox::ConnectionKey;

/// A min-heap of deadlines. Timers cannot be cancelled, so obsolete ones still fire.
#[derive(Default)]
pub(crate) struct Timers(BinaryHeap<Reverse<(Instant, usize, u64)>>);

impl Timers {
    pub(crate) fn add(&mut self, at: Instant, key: ConnectionKey) {
        self.0.push(Reverse((at, key.slot, key.id)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The time until the next timer, if there is one.
    pub(crate) fn next(&self) -> Option<Duration> {
        self.0.peek().map(|Reverse((at, ..))| at.saturating_duration_since(Instant::now()))
    }

    /// Removes and returns a timer that is due.
    pub(crate) fn take(&mut self, now: Instant) -> Option<(Instant, ConnectionKey)> {
        let Reverse((at, ..)) = self.0.peek()?;
        if *at > now {
            return None;
        }
        self.0.pop().map(|Reverse((at, slot, id))| (at, ConnectionKey { slot, id }))
    }
}
