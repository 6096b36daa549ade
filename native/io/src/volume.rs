//! File system size and free space.

use std::ffi::CString;
use std::io::{Error, Result};
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::platform::{Os, Platform};

/// The file system that holds a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The size in bytes; `u64::MAX` if it is not reported.
    pub total: u64,
    /// Bytes that an unprivileged writer could still allocate; `u64::MAX` if not reported.
    pub free: u64,
    /// Overwriting a block takes a new one.
    pub copy_on_write: bool,
    /// [`File::allocate`](super::File::allocate) takes the space, so the first write needs no more.
    pub preallocates: bool,
}

impl Volume {
    /// An ordinary file system of unknown size.
    #[must_use]
    pub fn with_free(free: u64) -> Volume {
        Volume { total: u64::MAX, free, copy_on_write: false, preallocates: true }
    }

    /// Asks the kernel.
    pub(super) fn of(dir: &Path) -> Result<Volume> {
        let path = CString::new(dir.as_os_str().as_bytes())?;
        let mut stat = MaybeUninit::<libc::statfs>::uninit();
        // SAFETY: `path` ends in NUL and `stat` has space for one statfs; both outlive the call.
        if unsafe { libc::statfs(path.as_ptr(), stat.as_mut_ptr()) } != 0 {
            return Err(Error::last_os_error());
        }
        // SAFETY: statfs returned 0, so it has filled the structure.
        let stat = unsafe { stat.assume_init() };
        if stat.f_blocks == 0 {
            // The size is not reported, so a full disk shows only as failed writes.
            return Ok(Volume::with_free(u64::MAX));
        }
        Ok(Os::volume(&stat))
    }
}

/// Copy-on-write file systems free the blocks of a removed file with their next transaction, which
/// can be half a minute away. Syncing the file system commits one.
pub(super) fn reclaim_removed(dir: &Path) -> Result<()> {
    if !Volume::of(dir)?.copy_on_write {
        return Ok(());
    }
    Os::reclaim_removed(&std::fs::File::open(dir)?)
}
