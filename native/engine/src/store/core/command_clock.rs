//! The latest reading of the wall clock by any command.
//!
//! A batch of commands reads the clock once. Each of its commands then only compares that reading
//! with this one, which changes once a millisecond and is therefore in every processor's cache.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{AcqRel, Acquire};

use crate::base::clock::{Clock, SystemClock};

/// It is no maximum, so it follows a clock that is set back.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct CommandClock(AtomicU64);

impl CommandClock {
    /// For accesses whose time is given by their caller. It never advances.
    pub(crate) fn stopped() -> &'static CommandClock {
        static STOPPED: CommandClock = CommandClock(AtomicU64::new(0));
        &STOPPED
    }

    #[inline(always)]
    pub(crate) fn latest_ms(&self) -> u64 {
        self.0.load(Acquire)
    }

    /// Reads the wall clock, and publishes the result.
    pub(crate) fn read(&self) -> u64 {
        loop {
            // In this order, a thread that is delayed cannot replace a later reading with its own.
            let latest_ms = self.latest_ms();
            let now_ms = SystemClock.now_ms();
            if now_ms == latest_ms
                || self.0.compare_exchange(latest_ms, now_ms, AcqRel, Acquire).is_ok()
            {
                return now_ms;
            }
        }
    }

    /// Call before removing what has expired at this time, so that no later command runs earlier.
    pub(crate) fn pass(&self, expiry_ms: u64) {
        if self.latest_ms() <= expiry_ms {
            self.read();
        }
    }
}
