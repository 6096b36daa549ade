//! A node's wall clock, which follows the simulated time and can be stepped.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Instant;

use ferric_engine::Clock;
use ferric_runtime::time;

use crate::common::NOW;

/// How far a clock may be from the true time, in either direction.
pub const MAX_CLOCK_ERROR_MS: i64 = 30_000;

pub struct WallClock {
    start: Instant,
    error_ms: AtomicI64,
    /// The latest time that the clock of any node has shown.
    latest_ms: Arc<AtomicU64>,
}

impl WallClock {
    pub fn new(latest_ms: &Arc<AtomicU64>) -> WallClock {
        let (error_ms, latest_ms) = (AtomicI64::new(0), Arc::clone(latest_ms));
        WallClock { start: time::now(), error_ms, latest_ms }
    }

    /// Steps the clock, so that it is this far ahead of the true time.
    pub fn set_error(&self, error_ms: i64) {
        self.error_ms.store(error_ms, Ordering::Relaxed);
    }

    /// No node may have removed a key that expires after this time.
    pub fn latest_ms(&self) -> u64 {
        self.latest_ms.load(Ordering::Relaxed)
    }
}

impl Clock for WallClock {
    fn now_ms(&self) -> u64 {
        let now_ms = self.steady_ms().saturating_add_signed(self.error_ms.load(Ordering::Relaxed));
        self.latest_ms.fetch_max(now_ms, Ordering::Relaxed);
        now_ms
    }

    fn steady_ms(&self) -> u64 {
        NOW + time::since(self.start).as_millis() as u64
    }
}
