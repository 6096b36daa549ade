//! Information from the operating system about the machine and this process.
//!
//! [`Os`] is `Linux` on Linux. On macOS, and on Linux with the `portable` feature, it is
//! `Portable`.

use std::path::Path;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, target_os = "macos"))]
pub mod macos;
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::Linux as Os;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::Portable as Os;

/// The queries that each operating system implements differently.
pub trait Platform {
    /// The CPU time that this process has used.
    fn cpu_time() -> Option<CpuTime>;

    /// The memory of this process and of the machine. Unknown values are 0.
    fn memory() -> Memory;

    /// The cheaper part of [`Platform::memory`]: only `resident` and `anonymous` need be set.
    fn resident_memory() -> Memory {
        Self::memory()
    }

    /// The kernel and the processor, such as `Linux 6.1.0-18-amd64 x86_64`.
    fn system() -> String;

    /// A file of Linux's `/proc` or `/sys`; `None` if it cannot be read, and on other systems.
    fn read_system_file(path: &Path) -> Option<String>;

    /// Whether threads can be bound to cores, and no other Erlang virtual machine competes for
    /// them.
    fn may_bind_schedulers() -> bool;
}

/// CPU time in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CpuTime {
    pub user: f64,
    pub system: f64,
    pub children_user: f64,
    pub children_system: f64,
}

/// Memory in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Memory {
    /// Resident set of the process.
    pub resident: u64,
    /// The part of the resident set that no file backs.
    pub anonymous: u64,
    /// Its page tables, where the system reports them.
    pub page_tables: u64,
    /// Peak resident set.
    pub resident_peak: u64,
    /// Memory of the machine.
    pub machine: u64,
}
