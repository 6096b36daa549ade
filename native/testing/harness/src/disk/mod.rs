//! File-backed disks: loop-mounted file systems that can be snapshotted and filled.
//!
//! Everything happens in a private mount namespace ([`enter`]). Each loop device is set to detach
//! with its mount, the kernel removes the mounts when the namespace's last process exits, and
//! servers die with this process. So nothing stays mounted however the program ends.

mod cuttable;
mod mount;
mod program;

pub use cuttable::CuttableDisk;
pub use mount::{Mount, enter, make_image};

/// The exit status of a program that tested nothing because the machine does not allow it.
pub const NOT_ALLOWED_STATUS: u8 = 77;

/// Why a disk operation failed.
#[derive(Debug, thiserror::Error)]
pub enum DiskError {
    /// The machine does not allow loop mounts; nothing was tested.
    #[error("this machine does not allow it: {0}")]
    NotAllowed(String),
    /// A step failed that has worked before.
    #[error("{0}")]
    Failed(String),
}
