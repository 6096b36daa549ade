//! The replaceable clock behind expiry and frame times. Timeouts use [`ferric_runtime::time`].

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use ferric_runtime::{sim, time};

/// A source of wall-clock and monotonic time.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since 1970, for expiry. The clock may be stepped forward or back.
    fn now_ms(&self) -> u64;

    /// The time in milliseconds, ignoring steps of the clock since the process began; for measuring
    /// intervals. Equals `now_ms` on a clock that is never stepped.
    fn steady_ms(&self) -> u64 {
        self.now_ms()
    }
}

/// The operating system's clock.
#[derive(Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now_ms(&self) -> u64 {
        u64::try_from(time::unix().as_millis()).unwrap_or(u64::MAX)
    }

    #[inline]
    fn steady_ms(&self) -> u64 {
        static BEGAN: OnceLock<(time::Tick, u64)> = OnceLock::new();
        if sim::is_active() {
            // The simulated wall clock is never set, and `BEGAN` belongs to the real one.
            return self.now_ms();
        }
        let (began, at_ms) = BEGAN.get_or_init(|| (time::tick(), self.now_ms()));
        at_ms.saturating_add(time::tick().nanos_since(*began) / 1_000_000)
    }
}

/// A clock for tests that moves only on request.
#[derive(Debug, Default)]
pub struct ManualClock {
    now_ms: AtomicU64,
    /// How far the steady time is ahead of `now_ms`.
    ahead_ms: AtomicI64,
}

impl ManualClock {
    /// A clock that shows `now_ms`.
    pub fn new(now_ms: u64) -> ManualClock {
        ManualClock { now_ms: AtomicU64::new(now_ms), ahead_ms: AtomicI64::new(0) }
    }

    /// Lets time pass until the clock shows `now_ms`.
    pub fn set(&self, now_ms: u64) {
        self.now_ms.store(now_ms, Ordering::Relaxed);
    }

    /// Steps the clock forward or back, without any time passing.
    pub fn step(&self, by_ms: i64) {
        self.set(self.now_ms().wrapping_add_signed(by_ms));
        self.ahead_ms.fetch_sub(by_ms, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    fn steady_ms(&self) -> u64 {
        self.now_ms().wrapping_add_signed(self.ahead_ms.load(Ordering::Relaxed))
    }
}
