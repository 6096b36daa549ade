//! Bounded waits. A timeout only detects a hang: no test may rely on it to measure speed.

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sim::describe_threads;
use ferric_runtime::{thread, time};

/// The bound of every wait. It is longer in a build for an emulator, which is ten times slower.
pub const TIMEOUT: Duration =
    Duration::from_secs(if option_env!("FERRIC_TEST_EMULATED").is_some() { 1200 } else { 120 });

/// A wait spins for this long before it sleeps, because most end within a thread switch.
const SPIN_TIME: Duration = Duration::from_millis(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The bound of a loop that does work until a state is reached. To only poll, use [`eventually`].
#[derive(Clone, Copy)]
pub struct Deadline {
    start: Instant,
    timeout: Duration,
}

impl Deadline {
    /// A deadline [`TIMEOUT`] from now.
    pub fn start() -> Deadline {
        Deadline { start: time::now(), timeout: TIMEOUT }
    }

    /// Whether the wait has timed out.
    pub fn has_passed(&self) -> bool {
        time::since(self.start) >= self.timeout
    }

    /// # Panics
    /// If the deadline has passed. `what` completes "timed out waiting until".
    #[track_caller]
    pub fn check(&self, what: &str) {
        assert!(!self.has_passed(), "timed out waiting until {what}{}", describe_threads());
    }

    /// Lets other threads run between two polls.
    pub fn pause(&self) {
        if time::since(self.start) < SPIN_TIME {
            thread::yield_now();
        } else {
            thread::sleep(POLL_INTERVAL);
        }
    }

    #[track_caller]
    fn poll<T>(&self, what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
        loop {
            if let Some(found) = probe() {
                return found;
            }
            self.check(what);
            self.pause();
        }
    }
}

/// Polls until `probe` returns a value.
///
/// # Panics
/// After [`TIMEOUT`]. `what` completes "timed out waiting until".
#[track_caller]
pub fn wait_for<T>(what: &str, probe: impl FnMut() -> Option<T>) -> T {
    Deadline::start().poll(what, probe)
}

/// Polls until `condition` holds. Panics as [`wait_for`] does.
#[track_caller]
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    wait_for(what, || condition().then_some(()));
}

/// Polls until an expression is true. A timeout shows the expression and, if it is given, a second
/// one that describes the state.
#[macro_export]
macro_rules! wait_until {
    ($condition:expr $(, $state:expr)? $(,)?) => {{
        let deadline = $crate::Deadline::start();
        loop {
            if $condition {
                break;
            }
            if deadline.has_passed() {
                $(eprintln!("{:?}", $state);)?
                deadline.check(stringify!($condition));
            }
            deadline.pause();
        }
    }};
}

/// A bounded `recv`.
pub trait Receive<T> {
    /// The next message.
    ///
    /// # Panics
    /// After [`TIMEOUT`], or if every sender is gone. `what` names the message.
    fn receive(&self, what: &str) -> T;
}

impl<T> Receive<T> for Receiver<T> {
    #[track_caller]
    fn receive(&self, what: &str) -> T {
        match recv_timeout(self, TIMEOUT) {
            Ok(message) => message,
            Err(error) => panic!("waiting for {what}: {error}{}", describe_threads()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "timed out waiting until the disk is full")]
    fn a_timeout_names_what_was_awaited() {
        let deadline = Deadline { timeout: Duration::ZERO, ..Deadline::start() };
        deadline.poll("the disk is full", || None::<()>);
    }

    #[test]
    #[should_panic(
        expected = "waiting for the backup: channel is empty and sending half is closed"
    )]
    fn a_dropped_callback_fails_at_once() {
        let (_, receiver) = std::sync::mpsc::channel::<()>();
        receiver.receive("the backup");
    }
}
