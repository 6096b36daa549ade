//! Linux, with glibc or musl.

use std::fs::{File, OpenOptions};
use std::io::{Error, ErrorKind, Result};
use std::mem::MaybeUninit;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;

use memmap2::{Advice, MmapMut, MmapRaw, RemapOptions, UncheckedAdvice};

use super::{Platform, is_unsupported};
use crate::direct::{DirectIo, file_system};
use crate::{Io, Submission, Volume};

/// Values of `f_type` in statfs(2).
const BTRFS: u32 = 0x9123_683e;
const BCACHEFS: u32 = 0xca45_1a4e;
const TMPFS: u32 = 0x0102_1994;
const ZFS: u32 = 0x2fc1_2fc1;

/// The flag of preadv2(2) that forbids waiting for the disk.
const RWF_NOWAIT: libc::c_long = 8;

/// The command of fcntl(2) that chooses a descriptor's signal.
const F_SETSIG: libc::c_int = 10;

/// Linux, with all of its extensions.
pub struct Linux;

impl Platform for Linux {
    const LOST_DATA: &[i32] =
        &[libc::EIO, libc::ENODATA, libc::EILSEQ, libc::EBADMSG, libc::EUCLEAN, libc::EREMOTEIO];

    fn open_uring(lone_frames: Submission) -> Result<Arc<dyn Io>> {
        Ok(Arc::new(DirectIo::with_ring(lone_frames)?))
    }

    fn open_posix() -> Arc<dyn Io> {
        Arc::new(DirectIo::without_ring())
    }

    fn sync_data(file: &File) -> Result<()> {
        file.sync_data()
    }

    fn sync_dir(dir: &File) -> Result<()> {
        // Not every file system covers a directory's names with fdatasync, but all do with fsync.
        ignore_missing_dir_sync(dir.sync_all())
    }

    fn reclaim_removed(dir: &File) -> Result<()> {
        // SAFETY: the call takes no pointers, and the descriptor is open while `dir` is borrowed.
        succeeded(unsafe { libc::syncfs(dir.as_raw_fd()) })
    }

    fn allocate(file: &File, len: u64) -> Result<()> {
        let len = libc::off_t::try_from(len)
            .map_err(|_| Error::new(ErrorKind::InvalidInput, "file length out of range"))?;
        // SAFETY: the call takes no pointers, and the descriptor is open while `file` is borrowed.
        succeeded(unsafe { libc::fallocate(file.as_raw_fd(), 0, 0, len) })
    }

    fn open_direct(file: &File) -> Option<File> {
        // The file may have another name by now, or none, so it is found by its descriptor.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        OpenOptions::new().read(true).custom_flags(libc::O_DIRECT).open(path).ok()
    }

    fn read_without_waiting(file: &File, buf: &mut [u8], offset: u64) -> usize {
        let Ok(offset) = libc::c_long::try_from(offset) else { return 0 };
        let range = libc::iovec { iov_base: buf.as_mut_ptr().cast(), iov_len: buf.len() };
        let (fd, count, high): (libc::c_long, libc::c_long, libc::c_long) =
            (file.as_raw_fd().into(), 1, 0);
        // Older versions of musl have no function for this call.
        // SAFETY: the call writes only to `buf`, which is borrowed exclusively, and the descriptor
        // is open while `file` is borrowed.
        let read = unsafe {
            libc::syscall(libc::SYS_preadv2, fd, &raw const range, count, offset, high, RWF_NOWAIT)
        };
        usize::try_from(read).unwrap_or(0)
    }

    fn volume(stat: &libc::statfs) -> Volume {
        let block = if stat.f_frsize > 0 { stat.f_frsize } else { stat.f_bsize };
        // The types of these fields differ between C libraries.
        #[allow(clippy::unnecessary_cast)]
        let (block, kind) = (block as u64, stat.f_type as u32);
        Volume {
            total: stat.f_blocks.saturating_mul(block),
            free: stat.f_bavail.saturating_mul(block),
            copy_on_write: [BTRFS, BCACHEFS, ZFS].contains(&kind),
            preallocates: kind != ZFS,
        }
    }

    fn fills_mapped_holes(file: &File) -> bool {
        let mut stat = MaybeUninit::<libc::statfs>::uninit();
        // SAFETY: `stat` has space for one statfs, and is read only if the call has filled it. The
        // descriptor is open while `file` is borrowed.
        let stat = unsafe {
            (libc::fstatfs(file.as_raw_fd(), stat.as_mut_ptr()) == 0).then(|| stat.assume_init())
        };
        stat.is_some_and(|stat| stat.f_type as u32 == TMPFS)
    }

    fn populate(_mapping: &[u8]) {}

    fn prefer_huge_pages(map: &MmapMut) {
        let _ = map.advise(Advice::HugePage);
    }

    fn prefault(map: &MmapRaw, range: Range<usize>) {
        // Kernels before 5.14 refuse the advice.
        let _ = map.advise_range(Advice::PopulateWrite, range.start, range.len());
    }

    fn use_huge_pages(map: &MmapRaw, range: Range<usize>, is_huge: bool) {
        let advice = if is_huge { Advice::HugePage } else { Advice::NoHugePage };
        // A kernel without huge pages refuses both.
        let _ = map.advise_range(advice, range.start, range.len());
    }

    fn has_other_users(file: &File) -> Option<bool> {
        let control = |command, value: libc::c_int| {
            // SAFETY: the descriptor is open while `file` is borrowed, and no argument is a pointer.
            unsafe { libc::fcntl(file.as_raw_fd(), command, value) == 0 }
        };
        // Only a file's sole user gets a write lease, but overlayfs overlooks mappings. Opening the
        // file meanwhile sends a signal, and the usual one would end the process.
        if !file_system::is_local_ext4_or_xfs(file) || !control(F_SETSIG, libc::SIGURG) {
            return None;
        }
        match control(libc::F_SETLEASE, libc::F_WRLCK) {
            true => control(libc::F_SETLEASE, libc::F_UNLCK).then_some(false),
            false => (Error::last_os_error().kind() == ErrorKind::WouldBlock).then_some(true),
        }
    }

    fn avoid_huge_pages(map: &MmapMut) {
        // A kernel without huge pages refuses the advice.
        let _ = map.advise(Advice::NoHugePage);
    }

    fn grow_mapping(map: &mut MmapMut, len: usize) -> bool {
        // SAFETY: the mapping is anonymous, so all of it is backed, and no other code has its
        // address.
        unsafe { map.remap(len, RemapOptions::new().may_move(true)) }.is_ok()
    }

    unsafe fn discard_pages(map: &MmapRaw, range: Range<usize>) -> Result<()> {
        // SAFETY: the caller guarantees that the contents are no longer used.
        unsafe { map.unchecked_advise_range(UncheckedAdvice::DontNeed, range.start, range.len()) }
    }

    fn trim_memory() {
        #[cfg(target_env = "gnu")]
        trim_arenas();
    }
}

/// `malloc_trim` skips the free end of a thread's arena, where glibc keeps up to 64 MiB after large
/// buffers have been freed. A block is placed behind that end of the caller's arena meanwhile,
/// which makes it an ordinary free chunk.
#[cfg(target_env = "gnu")]
fn trim_arenas() {
    // SAFETY: these functions may be called at any time and from any thread. The blocks are not
    // accessed, and each is freed once; `free` ignores the null pointer of a failed allocation.
    unsafe {
        let blocks: [_; 64] = std::array::from_fn(|_| libc::malloc(1 << 20));
        // Otherwise the compiler removes the unused allocations.
        let [fillers @ .., last] = std::hint::black_box(blocks);
        fillers.into_iter().for_each(|block| libc::free(block));
        libc::malloc_trim(0);
        libc::free(last);
    }
}

fn succeeded(status: libc::c_int) -> Result<()> {
    if status == 0 { Ok(()) } else { Err(Error::last_os_error()) }
}

/// SMB and some FUSE file systems cannot sync a directory. Their entries are as durable as they
/// will ever be once they exist.
fn ignore_missing_dir_sync(outcome: Result<()>) -> Result<()> {
    match outcome {
        Err(e) if is_unsupported(&e) || e.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_shortened_only_if_nobody_else_can_read_it() {
        let dir = crate::TempDir::new();
        let (path, link) = (dir.path().join("file"), dir.path().join("link"));
        let remove = |meanwhile: &mut dyn FnMut()| {
            std::fs::write(&path, [7; 10_000]).unwrap();
            meanwhile();
            let mut remainders = Vec::new();
            let mut next_step = |left| {
                remainders.push(left);
                4_096
            };
            crate::PosixIo
                .remove_in_steps(&path, ferric_runtime::time::now(), &mut next_step)
                .unwrap();
            assert!(!path.exists());
            remainders
        };
        let can_tell = file_system::is_local_ext4_or_xfs(&File::open(dir.path()).unwrap());
        assert_eq!(remove(&mut || {}), if can_tell { &[10_000, 5_904, 1_808][..] } else { &[] });

        assert!(remove(&mut || std::fs::hard_link(&path, &link).unwrap()).is_empty());
        assert_eq!(std::fs::read(&link).unwrap(), [7; 10_000]);

        let mut reader = None;
        assert!(remove(&mut || reader = File::open(&path).ok()).is_empty());
        assert_eq!(reader.unwrap().metadata().unwrap().len(), 10_000);

        let mut mapping = None;
        let map = || crate::PosixIo.open(&path, crate::OpenMode::Read)?.map(10_000);
        assert!(remove(&mut || mapping = map().ok()).is_empty());
        assert_eq!(mapping.unwrap()[9_999], 7);
    }

    #[test]
    fn an_unsupported_directory_sync_is_not_a_failure() {
        let outcome = |errno| ignore_missing_dir_sync(Err(Error::from_raw_os_error(errno)));
        for errno in [libc::EINVAL, libc::EOPNOTSUPP, libc::ENOSYS] {
            assert!(outcome(errno).is_ok(), "{errno}");
        }
        for errno in [libc::EIO, libc::ENOSPC, libc::EDQUOT] {
            assert!(outcome(errno).is_err(), "{errno}");
        }
    }

    #[test]
    #[cfg(target_env = "gnu")]
    fn trimming_releases_the_free_end_of_the_threads_arena() {
        use std::os::unix::fs::FileExt;

        let Ok(pages) = File::open("/proc/self/pagemap") else {
            return ferric_test_support::skip("pagemap", "the kernel has no /proc/self/pagemap");
        };
        // SAFETY: sysconf takes no pointer.
        let page = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let fill_and_free = |len: usize| {
            let buffer = std::hint::black_box(vec![1u8; len]);
            buffer.as_ptr().addr()
        };
        // After the first buffer, glibc takes shorter ones from the arena and keeps their memory.
        fill_and_free(24 << 20);
        let middle = fill_and_free(16 << 20) + (8 << 20);
        Linux::trim_memory();
        let mut entry = [0; 8];
        pages.read_exact_at(&mut entry, (middle / page * 8) as u64).expect("a page's entry");
        assert_eq!(u64::from_ne_bytes(entry) >> 63, 0, "the page is present");
    }

    #[test]
    fn a_file_systems_checksum_error_is_lost_data() {
        for errno in [libc::ENODATA, libc::EUCLEAN] {
            assert!(crate::is_unreadable(&Error::from_raw_os_error(errno)), "{errno}");
        }
    }
}
