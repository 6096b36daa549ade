//! Operating system differences. mio hides the difference between epoll and kqueue.
//!
//! [`Os`] is `Linux` on Linux. On macOS, and on Linux with the `portable` feature, it is
//! `Portable`. Test builds compile both.

use std::os::fd::BorrowedFd;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::Linux as Os;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::Portable as Os;

pub(crate) trait Platform {
    /// The idle time of all processors together, in ticks of 10 ms from an arbitrary start.
    fn idle_ticks() -> Option<u64>;

    /// Frees a listening socket's port while other descriptors of it are still open, if the system
    /// can. Otherwise closing the last one does.
    fn stop_listening(socket: BorrowedFd<'_>);
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux {
    use super::{BorrowedFd, Platform};

    pub(crate) struct Linux;

    impl Platform for Linux {
        fn idle_ticks() -> Option<u64> {
            parse_idle_ticks(&std::fs::read_to_string("/proc/stat").ok()?)
        }

        fn stop_listening(socket: BorrowedFd<'_>) {
            // This fails only if the socket is already shut down.
            let _ = socket2::SockRef::from(&socket).shutdown(std::net::Shutdown::Both);
        }
    }

    fn parse_idle_ticks(stat: &str) -> Option<u64> {
        stat.lines().next()?.strip_prefix("cpu ")?.split_whitespace().nth(3)?.parse().ok()
    }

    #[test]
    fn idle_time_is_that_of_all_processors() {
        let text = "cpu  10 20 30 4000 50 0 0 0 0 0\ncpu0 5 10 15 2000 25 0 0 0 0 0\n";
        assert_eq!(parse_idle_ticks(text), Some(4000));
        assert_eq!(parse_idle_ticks(""), None);
        assert!(Linux::idle_ticks().is_some());
    }
}

#[cfg(any(test, not(target_os = "linux"), feature = "portable"))]
mod portable {
    use std::time::Duration;

    use nix::time::{ClockId, clock_gettime};

    use super::{BorrowedFd, Platform};

    pub(crate) struct Portable;

    impl Platform for Portable {
        /// An upper bound: the processor time that this process has left to others.
        fn idle_ticks() -> Option<u64> {
            let read = |clock| clock_gettime(clock).ok().map(Duration::from);
            let cores = std::thread::available_parallelism().ok()?.get().try_into().ok()?;
            let used = read(ClockId::CLOCK_PROCESS_CPUTIME_ID)?;
            unused_ticks(read(ClockId::CLOCK_MONOTONIC)?, cores, used)
        }

        /// On macOS, shutdown(2) refuses a socket that is not connected.
        fn stop_listening(_socket: BorrowedFd<'_>) {}
    }

    fn unused_ticks(elapsed: Duration, cores: u32, used: Duration) -> Option<u64> {
        Some(elapsed.checked_mul(cores)?.saturating_sub(used).as_millis() as u64 / 10)
    }

    #[test]
    fn processors_that_this_process_does_not_use_count_as_idle() {
        let second = Duration::from_secs(1);
        assert_eq!(unused_ticks(second, 4, second), Some(300));
        assert_eq!(unused_ticks(second, 1, second), Some(0));
        assert!(Portable::idle_ticks().is_some());
    }
}
