//! Calls that differ between operating systems.
//!
//! The `portable` feature changes nothing here, because neither call has a substitute that is safe
//! on every system.

use std::io::Result;
use std::net::TcpStream;
use std::time::Duration;

use nix::libc;
use nix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const LEASE_CLOCK: ClockId = ClockId::from_raw(libc::CLOCK_BOOTTIME);
/// Unlike Linux's clock of that name, and unlike `Instant`, it counts the time asleep.
#[cfg(target_os = "macos")]
const LEASE_CLOCK: ClockId = ClockId::from_raw(libc::CLOCK_MONOTONIC_RAW);

/// Milliseconds on a monotonic clock that keeps running while the machine sleeps, so that a
/// leader's lease has expired when it wakes up.
pub(crate) fn now_ms() -> u64 {
    // The clock exists since Linux 2.6.39 and macOS 10.12.
    clock_gettime(LEASE_CLOCK)
        .map_or(0, |now| now.tv_sec() as u64 * 1000 + now.tv_nsec() as u64 / 1_000_000)
}

/// Makes the kernel drop the connection when sent data stays unacknowledged for `timeout`.
#[cfg(target_os = "linux")]
pub(crate) fn set_unacknowledged_timeout(socket: &TcpStream, timeout: Duration) -> Result<()> {
    socket2::SockRef::from(socket).set_tcp_user_timeout(Some(timeout))
}

/// Makes the kernel drop the connection when sent data stays unacknowledged for `timeout`.
#[cfg(target_os = "macos")]
#[allow(unsafe_code)]
pub(crate) fn set_unacknowledged_timeout(socket: &TcpStream, timeout: Duration) -> Result<()> {
    use std::os::fd::AsRawFd;

    /// From netinet/tcp.h. Its value is in seconds, and 0 means no limit.
    const TCP_RXT_CONNDROPTIME: libc::c_int = 0x80;

    let seconds = libc::c_int::try_from(timeout.as_secs().max(1)).unwrap_or(libc::c_int::MAX);
    let (value, len) = ((&raw const seconds).cast(), size_of_val(&seconds) as libc::socklen_t);
    // SAFETY: the socket is open, and the kernel reads `len` bytes of `seconds`.
    let status = unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, TCP_RXT_CONNDROPTIME, value, len)
    };
    if status == 0 { Ok(()) } else { Err(std::io::Error::last_os_error()) }
}
