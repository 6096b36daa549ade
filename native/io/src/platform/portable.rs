//! macOS. It also runs on Linux, for tests: only a few constants and the sync call differ.

use std::fs::File;
use std::io::{Error, ErrorKind, Result};
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::Arc;

use memmap2::{MmapMut, MmapRaw, UncheckedAdvice};

use super::{Platform, is_unsupported};
use crate::{Io, PosixIo, Submission, Volume};

/// On macOS, `MADV_DONTNEED` only makes the pages the first to be swapped out.
#[cfg(target_os = "macos")]
const DISCARD: UncheckedAdvice = UncheckedAdvice::FreeReusable;
#[cfg(not(target_os = "macos"))]
const DISCARD: UncheckedAdvice = UncheckedAdvice::DontNeed;

const MIN_PAGE_SIZE: usize = 4096;

/// What macOS and Linux have in common.
pub struct Portable;

impl Platform for Portable {
    const LOST_DATA: &[i32] = &[
        libc::EIO,
        libc::EILSEQ,
        libc::EBADMSG,
        #[cfg(target_os = "macos")]
        libc::EDEVERR,
    ];

    fn open_uring(_: Submission) -> Result<Arc<dyn Io>> {
        Err(Error::new(ErrorKind::Unsupported, "io_uring: not available on this platform"))
    }

    fn open_posix() -> Arc<dyn Io> {
        Arc::new(PosixIo)
    }

    fn sync_data(file: &File) -> Result<()> {
        sync_by(|| full_sync(file))
    }

    fn sync_dir(dir: &File) -> Result<()> {
        Self::sync_data(dir)
    }

    fn reclaim_removed(dir: &File) -> Result<()> {
        Self::sync_data(dir)
    }

    /// APFS may put any write in new blocks, so reserved ones would guarantee nothing. The file
    /// becomes sparse, and the engine relies on free space, as it does on ZFS.
    fn allocate(file: &File, len: u64) -> Result<()> {
        let Some(growth) = len.checked_sub(file.metadata()?.len()) else { return Ok(()) };
        if free_space(file).is_some_and(|free| free < growth) {
            return Err(Error::from_raw_os_error(libc::ENOSPC));
        }
        file.set_len(len)
    }

    /// `F_NOCACHE` would not help: it still reads the pages that are cached.
    fn open_direct(_file: &File) -> Option<File> {
        None
    }

    fn read_without_waiting(_file: &File, _buf: &mut [u8], _offset: u64) -> usize {
        0
    }

    fn volume(stat: &libc::statfs) -> Volume {
        // The type of the field differs between systems.
        #[allow(clippy::unnecessary_cast)]
        let block = stat.f_bsize as u64;
        Volume {
            total: stat.f_blocks.saturating_mul(block),
            free: stat.f_bavail.saturating_mul(block),
            copy_on_write: true,
            preallocates: false,
        }
    }

    /// macOS has no `MAP_POPULATE`.
    fn fills_mapped_holes(_file: &File) -> bool {
        false
    }

    fn populate(mapping: &[u8]) {
        for byte in mapping.iter().step_by(MIN_PAGE_SIZE) {
            std::hint::black_box(*byte);
        }
    }

    fn prefer_huge_pages(_map: &MmapMut) {}

    fn prefault(_map: &MmapRaw, _range: Range<usize>) {}

    fn use_huge_pages(_map: &MmapRaw, _range: Range<usize>, _is_huge: bool) {}

    fn avoid_huge_pages(_map: &MmapMut) {}

    fn grow_mapping(_map: &mut MmapMut, _len: usize) -> bool {
        false
    }

    unsafe fn discard_pages(map: &MmapRaw, range: Range<usize>) -> Result<()> {
        // SAFETY: the caller guarantees that the contents are no longer used.
        unsafe { map.unchecked_advise_range(DISCARD, range.start, range.len()) }
    }

    fn trim_memory() {}

    fn has_other_users(_file: &File) -> Option<bool> {
        None
    }
}

/// On macOS, fsync(2) leaves the data in the drive's cache, where a power cut loses it.
fn full_sync(file: &File) -> Result<()> {
    #[cfg(target_os = "macos")]
    // SAFETY: the call takes no pointers, and the descriptor is open while `file` is borrowed.
    let status = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_FULLFSYNC) };
    #[cfg(not(target_os = "macos"))]
    // SAFETY: as above.
    let status = unsafe { libc::fsync(file.as_raw_fd()) };
    if status == -1 { Err(Error::last_os_error()) } else { Ok(()) }
}

/// Never falls back to a weaker sync, which would acknowledge writes that are not durable.
fn sync_by(mut sync: impl FnMut() -> Result<()>) -> Result<()> {
    loop {
        match sync() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error)
                if is_unsupported(&error)
                    || matches!(error.raw_os_error(), Some(libc::EINVAL | libc::ENOTTY)) =>
            {
                let reason = "this file system does not support F_FULLFSYNC, which durable \
                              writes need; use a local APFS volume";
                return Err(Error::new(ErrorKind::Unsupported, format!("{reason} ({error})")));
            }
            outcome => return outcome,
        }
    }
}

/// `None` if the file system does not report it.
fn free_space(file: &File) -> Option<u64> {
    let mut stat = MaybeUninit::<libc::statfs>::uninit();
    // SAFETY: the descriptor is open, and `stat` is read only after the call has filled it.
    let stat = unsafe {
        (libc::fstatfs(file.as_raw_fd(), stat.as_mut_ptr()) == 0).then(|| stat.assume_init())
    }?;
    Some(Portable::volume(&stat)).filter(|volume| volume.total > 0).map(|volume| volume.free)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::{TempDir, is_full};

    fn sync_with(errors: &[i32]) -> Result<()> {
        let mut errors = errors.iter().copied().map(Error::from_raw_os_error);
        sync_by(|| errors.next().map_or(Ok(()), Err))
    }

    #[test]
    fn a_refused_full_sync_is_an_error_that_names_the_cause() {
        for errno in [libc::ENOTSUP, libc::EOPNOTSUPP, libc::EINVAL, libc::ENOTTY] {
            let error = sync_with(&[errno]).unwrap_err();
            assert!(error.to_string().contains("F_FULLFSYNC"), "{error}");
        }
        // A socket cannot be synced on any system.
        let (socket, _peer) = std::os::unix::net::UnixStream::pair().unwrap();
        assert!(Portable::sync_dir(&File::from(std::os::fd::OwnedFd::from(socket))).is_err());
    }

    #[test]
    fn only_an_interrupted_sync_is_repeated() {
        assert!(sync_with(&[libc::EINTR, libc::EINTR]).is_ok());
        assert_eq!(sync_with(&[libc::EIO]).unwrap_err().raw_os_error(), Some(libc::EIO));
        assert!(is_full(&sync_with(&[libc::ENOSPC]).unwrap_err()));
    }

    #[test]
    fn allocation_only_grows_a_file_and_only_within_free_space() {
        let dir = TempDir::new();
        let file = File::create_new(dir.path().join("f")).unwrap();
        file.write_all_at(b"kept", 0).unwrap();
        Portable::allocate(&file, 100_000).unwrap();
        Portable::allocate(&file, 2).unwrap();
        let too_long = free_space(&file).unwrap() + (1 << 40);
        let error = Portable::allocate(&file, too_long).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
        Portable::sync_data(&file).unwrap();
        Portable::sync_dir(&File::open(dir.path()).unwrap()).unwrap();
        let bytes = std::fs::read(dir.path().join("f")).unwrap();
        assert!(bytes.len() == 100_000 && bytes.starts_with(b"kept\0"));
    }
}
