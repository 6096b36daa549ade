//! Fault tests of a cluster of three real processes.
//!
//! Nodes are killed, frozen and stopped, links between them are cut, a disk is filled and clocks
//! jump ([`faults`]), while clients write and read through all nodes ([`load`]). The replies are
//! checked in three ways: lists by their order ([`lists`]), registers for linearizability
//! ([`linear`]), and single-writer keys against the acknowledged writes ([`keys`], [`large`]).
//! After each round the faults are healed, and the cluster must serve again. At the end each node
//! leads once, and all must have the same data ([`mod@test`]).
//!
//! Nodes have their own addresses in network namespaces ([`network`]), or use loopback ports, in
//! which case links cannot be cut.
//!
//! [`lifecycle`] applies the same clients and checks to an operator's work. [`outage`] and
//! [`replacement`] are benchmarks. [`counters`] tests retries with ONCE. [`sharding`] splits a
//! cluster into groups.

mod caller;
pub mod cases;
mod collections;
pub mod counters;
mod disks;
pub mod faults;
mod keys;
mod large;
pub mod lifecycle;
mod linear;
mod lists;
mod load;
mod locks;
pub mod network;
mod node;
mod nodes;
pub mod outage;
mod registers;
pub mod replacement;
pub mod sharding;
pub mod test;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Why a run has ended early.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The cluster violated a guarantee.
    #[error("{0}")]
    Broken(String),
    /// An I/O operation of the test itself failed.
    #[error("{0}: {1}")]
    Io(String, io::Error),
    /// A command that the test needs has failed.
    #[error("{0}")]
    Program(String),
}

impl Failure {
    /// Wraps an I/O error that occurred during `what`.
    fn io(what: &str) -> impl FnOnce(io::Error) -> Failure {
        let what = what.to_owned();
        move |error| Failure::Io(what, error)
    }
}

/// The directory of the release that has this start script.
///
/// # Errors
/// There is no such script.
pub fn release_of(script: &Path) -> Result<PathBuf, String> {
    let script = std::path::absolute(script).map_err(|error| error.to_string())?;
    let release = script.parent().and_then(Path::parent).filter(|_| script.is_file());
    release.map(PathBuf::from).ok_or_else(|| format!("there is no {}", script.display()))
}

/// The clock shared by all clients, so that their timestamps are comparable.
#[derive(Debug, Clone, Copy)]
struct Clock(Instant);

impl Clock {
    /// Nanoseconds since the run began.
    fn now(self) -> u64 {
        self.0.elapsed().as_nanos() as u64
    }
}
