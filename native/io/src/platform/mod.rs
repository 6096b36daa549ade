//! Operations that differ between operating systems.
//!
//! [`Os`] is `Linux` on Linux. On macOS, and on Linux with the `portable` feature, it is
//! `Portable`. Test builds compile both.

use std::fs::File;
use std::io::{Error, Result};
use std::ops::Range;
use std::sync::Arc;

use memmap2::{MmapMut, MmapRaw};

use crate::{Io, Submission, Volume};

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, not(target_os = "linux"), feature = "portable"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::Linux as Os;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::Portable as Os;

/// What the engine needs of an operating system, beyond POSIX.
pub trait Platform {
    /// The error numbers with which a device or a file system reports lost data.
    const LOST_DATA: &[i32];

    /// Opens the io_uring back end, or says why there is none. `lone_frames` is how it writes those
    /// that may be written inline.
    fn open_uring(lone_frames: Submission) -> Result<Arc<dyn Io>>;

    /// Opens the back end that uses ordinary system calls only.
    fn open_posix() -> Arc<dyn Io>;

    /// Puts the file's data on stable storage, past the drive's cache.
    fn sync_data(file: &File) -> Result<()>;

    /// Puts the directory's entries on stable storage.
    fn sync_dir(dir: &File) -> Result<()>;

    /// Makes the file system release the blocks of removed files now.
    fn reclaim_removed(dir: &File) -> Result<()>;

    /// Makes the file at least `len` bytes long. Reserves the space if [`Volume::preallocates`].
    fn allocate(file: &File, len: u64) -> Result<()>;

    /// Opens the file again for aligned reads that bypass the page cache, if that is possible.
    fn open_direct(file: &File) -> Option<File>;

    /// See [`crate::File::read_without_waiting`].
    fn read_without_waiting(file: &File, buf: &mut [u8], offset: u64) -> usize;

    /// Interprets the result of statfs(2).
    fn volume(stat: &libc::statfs) -> Volume;

    /// Whether reading a hole through a mapping takes space, and raises SIGBUS if there is none.
    fn fills_mapped_holes(file: &File) -> bool;

    /// Completes `MmapOptions::populate`, so that reading the mapping causes no page fault.
    fn populate(mapping: &[u8]);

    /// Asks for huge pages. A system that has none uses small ones.
    fn prefer_huge_pages(map: &MmapMut);

    /// Allocates the pages of a range for writing, without changing its bytes, if the system can.
    fn prefault(map: &MmapRaw, range: Range<usize>);

    /// Chooses between huge and small pages for the parts of a range that have none yet.
    fn use_huge_pages(map: &MmapRaw, range: Range<usize>, is_huge: bool);

    /// Asks for small pages, so that writing one byte takes little memory.
    fn avoid_huge_pages(map: &MmapMut);

    /// Makes an anonymous mapping longer without copying it. False if the system cannot.
    fn grow_mapping(map: &mut MmapMut, len: usize) -> bool;

    /// Returns whole pages of a private, anonymous mapping to the system.
    ///
    /// # Safety
    /// The range must no longer be read or written.
    unsafe fn discard_pages(map: &MmapRaw, range: Range<usize>) -> Result<()>;

    /// Returns the allocator's free memory to the system, if the C library can.
    fn trim_memory();

    /// Whether any process has another descriptor or a mapping of the file, if the system can tell.
    fn has_other_users(file: &File) -> Option<bool>;
}

/// Returns free memory to the system where the C library can. It may take milliseconds per GiB.
pub fn trim_memory() {
    Os::trim_memory();
}

/// Whether the file system has no such operation. The first two numbers differ on macOS.
pub(crate) fn is_unsupported(error: &Error) -> bool {
    let refusals = [libc::EOPNOTSUPP, libc::ENOTSUP, libc::ENOSYS];
    error.raw_os_error().is_some_and(|errno| refusals.contains(&errno))
}
