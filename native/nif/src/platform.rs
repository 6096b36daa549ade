//! What differs between operating systems. POSIX has no substitute for either of these, so the
//! `portable` feature changes nothing here.
//!
//! The library needs no link flags on macOS, because rustler looks up the virtual machine's
//! functions with dlsym(3). Those for musl are in `.cargo/config.toml`.

use std::io::Result;

/// A directory with an entry for each open descriptor, named by its number.
pub(crate) const DESCRIPTORS: &str =
    if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };

/// The arguments and the variables that this process was started with, each ending in NUL.
/// `std::env::args` will not do, because the virtual machine rearranges its arguments.
#[cfg(target_os = "linux")]
pub(crate) fn start_strings() -> Result<(Vec<u8>, Vec<u8>)> {
    Ok((std::fs::read("/proc/self/cmdline")?, std::fs::read("/proc/self/environ")?))
}

#[cfg(target_os = "macos")]
pub(crate) fn start_strings() -> Result<(Vec<u8>, Vec<u8>)> {
    let strings = ferric_server::platform::macos::StartStrings::of(std::process::id())?;
    // Omits the kernel's additions. Erlang changes only its own copy of the variables.
    let variables = std::env::vars_os().flat_map(|(name, value)| {
        [name.as_encoded_bytes(), b"=", value.as_encoded_bytes(), b"\0"].concat()
    });
    Ok((strings.arguments, variables.collect()))
}
