//! The code that differs between operating systems.
//!
//! [`Os`] is `Linux` on Linux. On macOS, and on Linux with the `portable` feature, it is
//! `Portable`. Test builds compile both. POSIX cannot ask the kernel about other processes or about
//! mounts, so [`kernel`] depends on the operating system alone.

use std::collections::BTreeSet;
use std::io::Result;
use std::process::{Command, Output};

#[cfg_attr(target_os = "linux", path = "linux_kernel.rs")]
#[cfg_attr(target_os = "macos", path = "macos_kernel.rs")]
pub(crate) mod kernel;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, not(target_os = "linux"), feature = "portable"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub(crate) use linux::Linux as Os;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub(crate) use portable::Portable as Os;

pub(crate) trait Platform {
    /// Whether this build has the io_uring back end.
    const HAS_IO_URING: bool;
    /// The maximum length in bytes of a control socket's name.
    const MAX_SOCKET_NAME_LEN: usize;

    /// Prepares for a server to listen under `name`. Returns the `:name` of `FerricStore.Control`.
    fn prepare_socket(name: &str) -> Result<String>;

    /// The addresses at which a control socket of this name may be, best first.
    fn socket_addresses(name: &str) -> Vec<String>;

    /// The names of the control sockets that this user can find.
    fn socket_names() -> BTreeSet<String>;

    /// Runs `command` with a scratch file of this user's as its last argument.
    fn run_on_scratch_file(command: &mut Command) -> Result<Output>;
}

/// The effective user ID.
pub(crate) fn own_user() -> u32 {
    // SAFETY: the call takes no pointer and cannot fail.
    unsafe { libc::geteuid() }
}
