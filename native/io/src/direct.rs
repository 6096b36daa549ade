//! Linux's files, with or without io_uring: a durable write is one operation instead of two.
//!
//! Aligned writes, which include all log frames, bypass the page cache (O_DIRECT) where the file
//! system allows it. The kernel starts those at once, whereas it first hands a durable buffered
//! write to a worker thread. Everything outside the commit path is delegated to [`PosixIo`].
//!
//! A durable write through a ring is asynchronous, so the file system completes it on a kernel
//! worker, which then wakes the writer. No flag of the ring and no registration avoids that second
//! wake-up. A lone frame can therefore be written by `pwritev2`, which completes on its caller.

use std::fs;
use std::io::{Error, Result};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use super::posix::{PosixFile, write_fully};
use super::{
    BatchReader, Descriptors, File, Io, LockGuard, Mapping, OpenMode, PosixIo, Submission,
};
use crate::uring::{InFlight, Ring, UringReader, UringWrites};
use crate::write_queue::ThreadWrites;

pub(crate) mod file_system;
mod page_cache;
pub(crate) mod queued;
mod unsynced;

use unsynced::{FileId, Unsynced};

/// Memory, offset and length of a direct write have to be multiples of the device's block size;
/// none is larger than this.
pub(crate) const DIRECT_ALIGNMENT: u64 = 4096;

/// Files whose durable writes and syncs go through one io_uring, if there is one.
///
/// The ring serves one operation at a time and is meant for one committer thread. A thread that
/// finds it in use falls back to ordinary system calls, so that no thread waits for another's sync.
pub(crate) struct DirectIo {
    shared: Arc<Shared>,
}

struct Shared {
    /// If false, io_uring is never called.
    has_rings: bool,
    ring: Ring,
    unsynced: Unsynced,
    /// How frames are written that may be written inline.
    lone_frames: Submission,
}

impl DirectIo {
    /// Creates the ring and tries it.
    ///
    /// # Errors
    /// The step that failed (creating the ring, asking for its operations, a missing operation, a
    /// no-op through the ring), with the error kind of its cause.
    pub(crate) fn with_ring(lone_frames: Submission) -> Result<Self> {
        Ok(Self::new(Some(Ring::open()?), lone_frames))
    }

    pub(crate) fn without_ring() -> Self {
        Self::new(None, Submission::Inline)
    }

    fn new(ring: Option<Ring>, lone_frames: Submission) -> Self {
        let shared = Shared {
            has_rings: ring.is_some(),
            ring: ring.unwrap_or_default(),
            unsynced: Unsynced::default(),
            lone_frames,
        };
        Self { shared: Arc::new(shared) }
    }

    #[cfg(test)]
    fn open_file(&self, path: &Path, mode: OpenMode) -> Result<DirectFile> {
        self.wrap(PosixIo.open_file(path, mode)?, path, mode)
    }

    fn wrap(&self, posix: PosixFile, path: &Path, mode: OpenMode) -> Result<DirectFile> {
        let metadata = posix.as_std().metadata()?;
        let id = FileId { device: metadata.dev(), inode: metadata.ino() };
        if mode != OpenMode::Read {
            // A previous user of this file may have left unsynced writes.
            self.shared.unsynced.mark(id);
        }
        let shared = self.shared.clone();
        let direct = match mode {
            // Opened lazily: most read-only files are never used by a batch reader.
            OpenMode::Read => OnceLock::new(),
            OpenMode::Write | OpenMode::Create => OnceLock::from(open_direct(path, true)),
        };
        let trusts_dsync = trusts_dsync(&posix, mode);
        let bypasses_cache = trusts_dsync && page_cache::is_bypassed(posix.as_std());
        let (dsync, in_flight) = (AtomicBool::new(true), InFlight::default());
        Ok(DirectFile { posix, direct, id, shared, trusts_dsync, bypasses_cache, dsync, in_flight })
    }
}

impl Io for DirectIo {
    fn name(&self) -> &'static str {
        if self.shared.has_rings { "io_uring" } else { PosixIo.name() }
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        PosixIo.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        PosixIo.list(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let posix = PosixIo.open_file(path, mode)?;
        // With neither a ring nor RWF_DSYNC, bypassing the page cache would gain nothing.
        if !self.shared.has_rings && !trusts_dsync(&posix, mode) {
            return Ok(Arc::new(posix));
        }
        Ok(Arc::new(self.wrap(posix, path, mode)?))
    }

    fn identity(&self, path: &Path) -> Result<super::FileIdentity> {
        PosixIo.identity(path)
    }

    fn create_stamp(&self, path: &Path) -> Result<()> {
        PosixIo.create_stamp(path)
    }

    fn stamp(&self, path: &Path) -> Result<Option<super::Stamp>> {
        PosixIo.stamp(path)
    }

    fn copy_permissions(&self, from: &Path, to: &Path) -> Result<()> {
        PosixIo.copy_permissions(from, to)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        PosixIo.rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        PosixIo.hard_link(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        PosixIo.remove(path)
    }

    fn remove_in_steps(
        &self,
        path: &Path,
        deadline: Instant,
        next_step: &mut dyn FnMut(u64) -> u64,
    ) -> Result<()> {
        PosixIo.remove_in_steps(path, deadline, next_step)
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        PosixIo.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        PosixIo.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>> {
        PosixIo.lock(path)
    }

    fn await_writes(&self, dir: &Path, prefix: &str) -> Result<()> {
        PosixIo.await_writes(dir, prefix)
    }

    fn free_space(&self, dir: &Path) -> Result<u64> {
        PosixIo.free_space(dir)
    }

    fn volume(&self, dir: &Path) -> Result<super::Volume> {
        PosixIo.volume(dir)
    }

    fn reclaim_removed(&self, dir: &Path) -> Result<()> {
        PosixIo.reclaim_removed(dir)
    }

    fn write_queue(&self) -> Option<Box<dyn super::WriteQueue>> {
        Some(match self.shared.has_rings.then(UringWrites::open) {
            Some(Ok(writes)) => Box::new(writes),
            _ => Box::new(ThreadWrites::new(queued::DsyncWrites)),
        })
    }

    fn reader(&self, depth: usize) -> Result<Box<dyn BatchReader>> {
        match self.shared.has_rings.then(|| UringReader::open(depth)) {
            Some(Ok(reader)) => Ok(Box::new(reader)),
            // A second ring may need more memory or a newer kernel than the first.
            _ => PosixIo.reader(depth),
        }
    }
}

fn trusts_dsync(file: &PosixFile, mode: OpenMode) -> bool {
    mode != OpenMode::Read && file_system::honours_dsync(file.as_std())
}

/// Opens the file again for direct I/O; `None` if the file system does not support it.
fn open_direct(path: &Path, write: bool) -> Option<fs::File> {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(write).custom_flags(libc::O_DIRECT).open(path).ok()
}

/// One `pwritev2` with RWF_DSYNC; `None` if the kernel or a sandbox refuses that call. It is a raw
/// system call, because older versions of musl lack the function.
fn write_dsync(file: &fs::File, buf: &[u8], offset: u64) -> Option<Result<usize>> {
    let part = libc::iovec { iov_base: buf.as_ptr().cast_mut().cast(), iov_len: buf.len() };
    let descriptor = libc::c_long::from(file.as_raw_fd());
    // The kernel takes the offset in two words, and ignores the second where one holds all of it.
    let (low, high) = (offset as libc::c_ulong, (offset >> 32) as libc::c_ulong);
    let (count, flags): (libc::c_long, libc::c_long) = (1, libc::RWF_DSYNC.into());
    // SAFETY: the descriptor is open while `file` is borrowed, and the kernel only reads `part` and
    // the bytes of `buf`, before the call returns.
    let written = unsafe {
        libc::syscall(libc::SYS_pwritev2, descriptor, &raw const part, count, low, high, flags)
    };
    match usize::try_from(written).map_err(|_| Error::last_os_error()) {
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) => None,
        result => Some(result),
    }
}

struct DirectFile {
    posix: PosixFile,
    /// The same file opened with O_DIRECT, if possible. Unset until that has been tried.
    direct: OnceLock<Option<fs::File>>,
    id: FileId,
    shared: Arc<Shared>,
    /// Whether the file system is known to honour RWF_DSYNC; if not, each write is followed by a
    /// sync.
    trusts_dsync: bool,
    /// Whether writes through `direct` are known not to be buffered. Only those may overlap.
    bypasses_cache: bool,
    /// False once the file system has refused RWF_DSYNC or a direct write.
    dsync: AtomicBool,
    /// The writes through `direct`. Buffered ones end with their process.
    in_flight: InFlight,
}

impl DirectFile {
    /// The file for direct reads.
    fn direct(&self) -> Option<&fs::File> {
        let open = || {
            // The file may have another name by now, or none, so it is found by its descriptor.
            let path = format!("/proc/self/fd/{}", self.posix.as_std().as_raw_fd());
            open_direct(Path::new(&path), false)
        };
        self.direct.get_or_init(open).as_ref()
    }

    /// Writes as much of `buf` as one operation accepts. Returns the byte count once these bytes
    /// and all earlier writes are on stable storage.
    fn write_some_durable(&self, buf: &[u8], offset: u64, how: Submission) -> Result<usize> {
        if let Some(result) = self.write_some_dsync(buf, offset, how) {
            return result;
        }
        let file = self.posix.as_std();
        let written = match self.shared.ring.write(file, buf, offset, 0) {
            Some(result) => result.inspect_err(|_| self.mark_unsynced())?,
            None => {
                self.posix.write_all_at(buf, offset).inspect_err(|_| self.mark_unsynced())?;
                buf.len()
            }
        };
        self.mark_unsynced();
        self.sync_data()?;
        Ok(written)
    }

    /// Writes with RWF_DSYNC; `None` if that is unavailable or not sufficient.
    ///
    /// RWF_DSYNC covers only the range that it writes, so it is not sufficient while an earlier
    /// write to this file is unsynced.
    fn write_some_dsync(&self, buf: &[u8], offset: u64, how: Submission) -> Option<Result<usize>> {
        if !self.dsync.load(Ordering::Relaxed) || self.shared.unsynced.contains(self.id) {
            return None;
        }
        let file = self.writer_for(buf, offset);
        let result = match how {
            _ if !self.trusts_dsync => None,
            Submission::Queued if self.shared.has_rings => self.write_on_ring(file, buf, offset),
            _ => write_dsync(file, buf, offset),
        };
        // Without RWF_DSYNC, a frame still bypasses the page cache.
        let result = result.unwrap_or_else(|| {
            let written = file.write_at(buf, offset)?;
            file.sync_data().map(|()| written)
        });
        match result.as_ref().map_err(std::io::Error::raw_os_error) {
            Ok(_) => {}
            Err(Some(libc::EOPNOTSUPP | libc::EINVAL)) => {
                self.dsync.store(false, Ordering::Relaxed);
                return None;
            }
            Err(_) => self.mark_unsynced(),
        }
        Some(result)
    }

    /// One write with RWF_DSYNC through the shared ring; `None` if that is unavailable.
    fn write_on_ring(&self, file: &fs::File, buf: &[u8], offset: u64) -> Option<Result<usize>> {
        let is_direct = !std::ptr::eq(file, self.posix.as_std());
        if is_direct && !self.in_flight.begin(file) {
            return None;
        }
        let result = self.shared.ring.write(file, buf, offset, libc::RWF_DSYNC);
        if is_direct {
            self.in_flight.end(file);
        }
        result
    }

    /// The direct file for an aligned write, else the buffered one.
    fn writer_for(&self, buf: &[u8], offset: u64) -> &fs::File {
        let aligned = buf.as_ptr().addr() as u64 | offset | buf.len() as u64;
        match self.direct.get() {
            Some(Some(direct)) if aligned.is_multiple_of(DIRECT_ALIGNMENT) => direct,
            _ => self.posix.as_std(),
        }
    }

    fn mark_unsynced(&self) {
        self.shared.unsynced.mark(self.id);
    }
}

impl File for DirectFile {
    fn len(&self) -> Result<u64> {
        self.posix.len()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.posix.read_exact_at(buf, offset)
    }

    fn read_without_waiting(&self, buf: &mut [u8], offset: u64) -> usize {
        self.posix.read_without_waiting(buf, offset)
    }

    fn read_uncached(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.posix.read_uncached(buf, offset)
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> Result<()> {
        let result = self.posix.write_all_at(buf, offset);
        // Even a failed write may have written some bytes. Marking before the write would let a
        // concurrent sync that misses them clear the mark.
        self.mark_unsynced();
        result
    }

    fn write_durable(&self, buf: &[u8], offset: u64) -> Result<()> {
        self.write_frames(buf, offset, Submission::Queued)
    }

    fn write_frames(&self, buf: &[u8], offset: u64, how: Submission) -> Result<()> {
        if buf.is_empty() {
            return self.sync_data();
        }
        let how = if how == Submission::Inline { self.shared.lone_frames } else { how };
        write_fully(buf, offset, |buf, offset| self.write_some_durable(buf, offset, how))
    }

    fn sync_data(&self) -> Result<()> {
        let seen = self.shared.unsynced.stamp(self.id);
        match self.shared.ring.sync_data(self.posix.as_std()) {
            Some(result) => result?,
            None => self.posix.sync_data()?,
        }
        self.shared.unsynced.clear(self.id, seen);
        Ok(())
    }

    fn fill_zero(&self, len: u64) -> Result<()> {
        let seen = self.shared.unsynced.stamp(self.id);
        self.posix.fill_zero(len).inspect_err(|_| self.mark_unsynced())?;
        self.shared.unsynced.clear(self.id, seen);
        Ok(())
    }

    fn allocate(&self, len: u64) -> Result<()> {
        let result = self.posix.allocate(len);
        self.mark_unsynced();
        result
    }

    fn map(&self, len: u64) -> Result<Mapping> {
        self.posix.map(len)
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        let direct = self.direct().map(AsFd::as_fd);
        Some(Descriptors { buffered: self.posix.as_std().as_fd(), direct })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TempDir;

    /// Runs `test` on a fresh file, or skips it if this machine has no io_uring.
    fn with_file(test: impl FnOnce(&DirectIo, &DirectFile)) {
        with_file_of(Submission::Inline, test);
    }

    fn with_file_of(lone_frames: Submission, test: impl FnOnce(&DirectIo, &DirectFile)) {
        let uring = match DirectIo::with_ring(lone_frames) {
            Ok(uring) => uring,
            Err(e) => return ferric_test_support::skip("io-uring", e),
        };
        let dir = TempDir::new();
        let file = uring.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        // Trusts RWF_DSYNC regardless of the test's file system.
        test(&uring, &DirectFile { trusts_dsync: true, ..file });
    }

    fn read(file: &DirectFile, len: usize) -> Vec<u8> {
        let mut buf = vec![0; len];
        file.read_exact_at(&mut buf, 0).unwrap();
        buf
    }

    #[test]
    fn a_durable_write_is_one_operation_once_the_file_is_clean() {
        with_file(|uring, file| {
            file.write_durable(b"first", 0).unwrap();
            assert_eq!(uring.shared.ring.operations(), 2, "a write and a sync, as it was unknown");
            file.write_durable(b"second", 5).unwrap();
            assert_eq!(uring.shared.ring.operations(), 3);
            assert_eq!(read(file, 11), b"firstsecond");
        });
    }

    #[test]
    fn a_lone_frame_bypasses_the_ring_unless_that_was_chosen_for_all_frames() {
        for (lone_frames, operations) in [(Submission::Inline, 0), (Submission::Queued, 1)] {
            with_file_of(lone_frames, |uring, file| {
                file.sync_data().unwrap();
                let before = uring.shared.ring.operations();
                file.write_frames(b"lone", 2, Submission::Inline).unwrap();
                assert_eq!(uring.shared.ring.operations() - before, operations);
                assert_eq!(read(file, 6), b"\0\0lone");
            });
        }
    }

    #[test]
    fn a_lone_frame_syncs_earlier_writes_too() {
        with_file(|uring, file| {
            file.write_all_at(b"plain", 0).unwrap();
            file.write_frames(b"lone", 4096, Submission::Inline).unwrap();
            assert!(!uring.shared.unsynced.contains(file.id));
        });
    }

    #[test]
    fn a_lone_frame_is_written_beyond_four_gibibytes() {
        with_file(|_, file| {
            let (offset, mut found) = ((5 << 30) + 7, [0; 4]);
            file.sync_data().unwrap();
            file.write_frames(b"lone", offset, Submission::Inline).unwrap();
            file.read_exact_at(&mut found, offset).unwrap();
            assert_eq!((&found, file.len().unwrap()), (b"lone", offset + 4));
        });
    }

    #[test]
    fn an_unsynced_write_is_not_left_behind_by_a_durable_one() {
        with_file(|uring, file| {
            file.sync_data().unwrap();
            file.write_all_at(b"plain", 0).unwrap();
            let before = uring.shared.ring.operations();
            file.write_durable(b"durable", 4096).unwrap();
            assert_eq!(uring.shared.ring.operations(), before + 2);
            assert!(!uring.shared.unsynced.contains(file.id));
        });
    }

    #[test]
    fn two_handles_know_of_each_others_unsynced_writes() {
        with_file(|uring, file| {
            file.sync_data().unwrap();
            let dir = TempDir::new();
            let path = dir.path().join("g");
            let one = uring.open_file(&path, OpenMode::Create).unwrap();
            one.sync_data().unwrap();
            let two = uring.open_file(&path, OpenMode::Write).unwrap();
            two.sync_data().unwrap();
            two.write_all_at(b"x", 0).unwrap();
            assert!(uring.shared.unsynced.contains(one.id));
            assert!(!uring.shared.unsynced.contains(file.id));
        });
    }

    #[test]
    fn without_dsync_a_write_is_followed_by_a_sync() {
        with_file(|uring, file| {
            file.sync_data().unwrap();
            file.dsync.store(false, Ordering::Relaxed);
            let before = uring.shared.ring.operations();
            file.write_durable(b"two steps", 0).unwrap();
            assert_eq!(uring.shared.ring.operations(), before + 2);
            assert_eq!(read(file, 9), b"two steps");
        });
    }

    #[test]
    fn an_unknown_file_system_is_not_given_a_dsync_write() {
        let Ok(uring) = DirectIo::with_ring(Submission::Inline) else {
            return ferric_test_support::skip("io-uring", "no io_uring");
        };
        let dir = TempDir::new();
        let file = uring.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        let file = DirectFile { trusts_dsync: false, ..file };
        file.sync_data().unwrap();
        let before = uring.shared.ring.operations();
        file.write_durable(b"written, then synced", 0).unwrap();
        assert_eq!(uring.shared.ring.operations(), before);
        assert_eq!(read(&file, 20), b"written, then synced");
    }

    #[test]
    fn a_busy_or_retired_ring_does_not_stop_anyone() {
        with_file(|uring, file| {
            uring.shared.ring.while_busy(|| file.write_durable(b"busy", 0).unwrap());
            uring.shared.ring.retire();
            file.write_durable(b"gone", 4).unwrap();
            file.sync_data().unwrap();
            assert_eq!(uring.shared.ring.operations(), 0);
            assert_eq!(read(file, 8), b"busygone");
        });
    }

    #[test]
    fn errors_of_the_operation_reach_the_caller() {
        with_file(|uring, file| {
            file.sync_data().unwrap();
            let dir = TempDir::new();
            let path = dir.path().join("r");
            uring.open(&path, OpenMode::Create).unwrap();
            let readonly = uring.open_file(&path, OpenMode::Read).unwrap();
            let error = readonly.write_durable(b"x", 0).unwrap_err();
            assert_eq!(error.raw_os_error(), Some(libc::EBADF));
            file.write_durable(b"still works", 0).unwrap();
        });
    }

    #[test]
    fn direct_and_buffered_writes_of_one_file_agree() {
        with_file(|_, file| {
            file.fill_zero(16 << 10).unwrap();
            let memory = vec![7u8; 12 << 10];
            let skip = memory.as_ptr().align_offset(4096);
            let aligned = &memory[skip..skip + 4096];
            file.write_durable(b"buffered", 100).unwrap();
            file.write_durable(aligned, 4096).unwrap();
            file.write_durable(b"buffered again", 4096 + 10).unwrap();
            file.write_durable(aligned, 8192).unwrap();
            let found = read(file, 16 << 10);
            assert_eq!(&found[100..108], b"buffered");
            assert_eq!(&found[4106..4120], b"buffered again");
            assert!(found[4096..4106].iter().chain(&found[4120..12288]).all(|&b| b == 7));
            assert!(found[12288..].iter().all(|&b| b == 0));
        });
    }

    #[test]
    fn a_large_write_arrives_whole() {
        with_file(|_, file| {
            file.sync_data().unwrap();
            let data: Vec<u8> = (0..5_000_003u32).map(|i| (i % 251) as u8).collect();
            file.write_durable(&data, 0).unwrap();
            assert!(read(file, data.len()) == data);
        });
    }
}
