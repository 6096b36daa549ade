//! What the benchmarks share: starting and isolating servers, and real client programs.

pub mod contender;
pub mod floor;
pub mod workloads;

use std::io;
use std::path::PathBuf;
use std::process::Command;

use ferric_harness::options::Options;
use ferric_harness::server::{Durability, Product, Server, Settings};

/// The settings of each server in `--peers`, without a data directory.
pub fn peers(options: &Options, durability: Durability) -> Vec<Settings> {
    let settings = |program: &str| Settings {
        redis_program: program.into(),
        ..Settings::new(Product::Redis, durability, PathBuf::default())
    };
    options.text("peers").unwrap_or("redis-server").split(',').map(settings).collect()
}

/// Bytes that a process has sent to the disk.
pub fn written_bytes(pid: u32) -> io::Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
    let line = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    let bytes = line.and_then(|line| line.parse().ok());
    bytes.ok_or_else(|| io::Error::other("the kernel does not count written bytes"))
}

/// Whether the comma-separated `option` lists `item`, or is absent.
pub fn is_selected(options: &Options, option: &str, item: &str) -> bool {
    options.text(option).is_none_or(|list| list.split(',').any(|listed| listed == item))
}

/// Pauses a server with its children and writes back the page cache, so that its background work
/// does not fall into another server's turn.
///
/// # Errors
/// The server does not stop, or sync(1) cannot be run.
pub fn suspend(server: &Server) -> io::Result<()> {
    // The first attempt fails if a thread exits while the threads are listed.
    server.pause().or_else(|_| server.pause()).map_err(io::Error::other)?;
    Command::new("sync").arg("--file-system").arg(&server.settings().data_dir).status().map(drop)
}

/// Lets a suspended server run for the duration of `work`.
///
/// # Errors
/// Those of `work` and of [`suspend`].
pub fn take_turn<T, E: From<io::Error>>(
    server: &Server,
    work: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    server.resume();
    let result = work()?;
    suspend(server)?;
    Ok(result)
}
