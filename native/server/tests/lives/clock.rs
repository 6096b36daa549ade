//! The simulated time. Keys expire only at a few deadlines, and nothing runs shortly before one, so
//! the model always knows whether a key has expired.

use std::time::Duration;

use ferric_runtime::{sim, time};

pub const DEADLINE_INTERVAL_MS: u64 = 1_800_000;
/// Longer than any action, and than the checks of one image.
const MARGIN_MS: u64 = 600_000;

pub fn now_ms() -> u64 {
    time::unix().as_millis() as u64
}

pub fn next_deadline_ms() -> u64 {
    (now_ms() + 1).next_multiple_of(DEADLINE_INTERVAL_MS)
}

/// Lets this time pass, and each background thread do the work that is due then.
pub fn pass(time_ms: u64) {
    sim::run_until_idle();
    sim::skip(Duration::from_millis(time_ms));
    sim::run_until_idle();
}

/// Leaves it to the seed whether a command or the background finds the expired keys first.
pub fn pass_deadline() {
    sim::run_until_idle();
    sim::skip(Duration::from_millis(next_deadline_ms() + 1 - now_ms()));
}

pub fn avoid_deadline() {
    if next_deadline_ms() - now_ms() < MARGIN_MS {
        pass_deadline();
    }
}
