//! The plain back end: `pread`, `pwrite` and the platform's sync.

use std::fs::{self, OpenOptions};
use std::io::{Error, ErrorKind, Result};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use ferric_runtime::{thread, time, watchdog};

use super::batch::PoolReader;
use super::{BatchReader, Descriptors, File, Io, LOCK_FILE, LockGuard, Mapping, OpenMode};
use crate::platform::{Os, Platform, is_unsupported};
use crate::private;

/// Largest single write of [`File::fill_zero`]: large enough to keep the device busy, small enough
/// not to matter as memory.
const ZERO_CHUNK: u64 = 1 << 20;
/// Direct reads align their memory, offset and length to this.
const DIRECT_BLOCK: usize = 4096;

/// Files by ordinary system calls; never touches io_uring.
#[derive(Clone, Copy, Debug, Default)]
pub struct PosixIo;

impl PosixIo {
    /// Opens a file as this back end's own type, for back ends that build on it.
    pub(super) fn open_file(self, path: &Path, mode: OpenMode) -> Result<PosixFile> {
        // std opens everything with O_CLOEXEC, so that no child process inherits a data file.
        let file = match mode {
            OpenMode::Read => fs::File::open(path),
            OpenMode::Write => OpenOptions::new().read(true).write(true).open(path),
            OpenMode::Create => private::options(path).create_new(true).open(path),
        };
        Ok(PosixFile { file: file? })
    }
}

/// Whether nobody else has the file open, at the `deadline` or before.
fn await_last_user(file: &fs::File, deadline: Instant) -> bool {
    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    loop {
        match Os::has_other_users(file) {
            Some(true) if time::now() < deadline => thread::sleep(POLL_INTERVAL),
            has_others => return has_others == Some(false),
        }
    }
}

impl Io for PosixIo {
    fn name(&self) -> &'static str {
        "posix"
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        let missing: Vec<&Path> = dir
            .ancestors()
            .filter(|d| !d.as_os_str().is_empty())
            .take_while(|d| !d.is_dir())
            .collect();
        for dir in missing.into_iter().rev() {
            match private::create_dir(dir) {
                Err(e) if e.kind() == ErrorKind::AlreadyExists && dir.is_dir() => {}
                result => result?,
            }
            // A file synced inside a directory that has no durable name is lost with it.
            self.sync_dir(dir.parent().unwrap_or(Path::new("/")))?;
        }
        Ok(())
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(or_current(dir))? {
            let entry = entry?;
            if !entry.file_type()?.is_dir() {
                files.push(dir.join(entry.file_name()));
            }
        }
        Ok(files)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(Arc::new(self.open_file(path, mode)?))
    }

    fn identity(&self, path: &Path) -> Result<super::FileIdentity> {
        let metadata = fs::metadata(path)?;
        let birth = metadata.created().ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let birth_ns = birth.map_or(0, |since| since.as_nanos() as u64);
        Ok(super::FileIdentity { inode: metadata.ino(), birth_ns, device: metadata.dev() })
    }

    fn create_stamp(&self, path: &Path) -> Result<()> {
        super::stamp::create(path)
    }

    fn stamp(&self, path: &Path) -> Result<Option<super::Stamp>> {
        super::stamp::read(path)
    }

    fn copy_permissions(&self, from: &Path, to: &Path) -> Result<()> {
        let wanted = fs::metadata(from)?.permissions();
        // A file system with fixed permissions may refuse the call.
        if fs::metadata(to)?.permissions() == wanted {
            Ok(())
        } else {
            fs::set_permissions(to, wanted)
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        fs::hard_link(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        fs::remove_file(path)
    }

    fn remove_in_steps(
        &self,
        path: &Path,
        deadline: Instant,
        next_step: &mut dyn FnMut(u64) -> u64,
    ) -> Result<()> {
        let file = OpenOptions::new().write(true).open(path);
        self.remove(path)?;
        // Whatever fails from here on, closing the file frees the rest.
        let Ok(file) = file else { return Ok(()) };
        let Ok(metadata) = file.metadata() else { return Ok(()) };
        // A backup has a link to the file. A crash must not bring back the name of a shortened one.
        let may_shorten = metadata.nlink() == 0
            && await_last_user(&file, deadline)
            && path.parent().is_some_and(|dir| self.sync_dir(dir).is_ok());
        let mut len = if may_shorten { metadata.len() } else { 0 };
        while len > 0 {
            len -= next_step(len).clamp(1, len);
            if file.set_len(len).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        fs::remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        Os::sync_dir(&fs::File::open(or_current(dir))?)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>> {
        let file = private::options(path).create(true).truncate(false).open(path)?;
        // flock(LOCK_EX | LOCK_NB): it belongs to the open file description, so that a second
        // guard of this process is refused too, and the kernel drops it when the process dies.
        let outcome = file.try_lock();
        // The last holder may have removed the file meanwhile, and a lock on it then excludes no
        // process.
        let is_removed = match fs::metadata(path) {
            Ok(named) => {
                file.metadata().is_ok_and(|own| own.nlink() == 0 && own.ino() != named.ino())
            }
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        match outcome.and_then(|()| lock_directory_of(path)) {
            Ok(_directory) if !is_removed => Ok(Box::new(PosixLock { _file: file, _directory })),
            Ok(_) | Err(fs::TryLockError::WouldBlock) => {
                let reason = format!("{} is locked by another process", path.display());
                Err(Error::new(ErrorKind::WouldBlock, reason))
            }
            Err(fs::TryLockError::Error(e)) => Err(explain_lock(e)),
        }
    }

    fn await_writes(&self, dir: &Path, prefix: &str) -> Result<()> {
        for path in self.list(dir)? {
            if !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix)) {
                continue;
            }
            // Recovery reports a file that cannot be opened.
            let Ok(file) = fs::File::open(&path) else { continue };
            match file.try_lock() {
                Ok(()) => {}
                // No write is asynchronous where locks fail.
                Err(fs::TryLockError::Error(_)) => continue,
                Err(fs::TryLockError::WouldBlock) => {
                    let path = path.display();
                    ::log::warn!(
                        "waiting for the disk to finish an earlier process's writes to {path}"
                    );
                    file.lock()?;
                }
            }
            file.unlock()?;
        }
        Ok(())
    }

    fn free_space(&self, dir: &Path) -> Result<u64> {
        self.volume(dir).map(|volume| volume.free)
    }

    fn volume(&self, dir: &Path) -> Result<super::Volume> {
        match super::Volume::of(or_current(dir)) {
            Err(error) if is_unsupported(&error) => Ok(super::Volume::with_free(u64::MAX)),
            volume => volume,
        }
    }

    fn reclaim_removed(&self, dir: &Path) -> Result<()> {
        super::volume::reclaim_removed(or_current(dir))
    }

    fn reader(&self, depth: usize) -> Result<Box<dyn BatchReader>> {
        Ok(Box::new(PoolReader::open(depth)?))
    }
}

/// Adds an explanation to the error if the file system has no locks.
fn explain_lock(error: Error) -> Error {
    if !is_unsupported(&error) && error.raw_os_error() != Some(libc::ENOLCK) {
        return error;
    }
    let reason = "this file system does not support locks, which the store needs to keep other processes out";
    Error::new(error.kind(), format!("{reason} ({error})"))
}

/// The empty path is what `Path::parent` gives for a bare file name; it means this directory.
fn or_current(dir: &Path) -> &Path {
    if dir.as_os_str().is_empty() { Path::new(".") } else { dir }
}

/// Holds a flock for as long as the file is open.
struct PosixLock {
    _file: fs::File,
    _directory: Option<fs::File>,
}

/// Locks the directory of a store's lock file too, because the file may be deleted as stale.
/// Some network file systems cannot lock directories; the file alone protects the store there.
fn lock_directory_of(path: &Path) -> std::result::Result<Option<fs::File>, fs::TryLockError> {
    let Some(dir) = path.parent().filter(|_| path.ends_with(LOCK_FILE)) else { return Ok(None) };
    let directory = fs::File::open(or_current(dir)).map_err(fs::TryLockError::Error)?;
    match directory.try_lock() {
        Err(fs::TryLockError::Error(_)) => Ok(None),
        locked => locked.map(|()| Some(directory)),
    }
}

impl LockGuard for PosixLock {}

/// A file whose every transfer is a system call of the calling thread.
pub(super) struct PosixFile {
    file: fs::File,
}

impl PosixFile {
    /// The underlying file, for back ends that use the same descriptor.
    #[cfg(all(target_os = "linux", not(feature = "portable")))]
    pub(super) fn as_std(&self) -> &fs::File {
        &self.file
    }

    /// Writes zeros from offset `from` up to `to`.
    fn write_zeros(&self, from: u64, to: u64) -> Result<()> {
        let zeros = vec![0; to.saturating_sub(from).min(ZERO_CHUNK) as usize];
        let mut offset = from;
        while offset < to {
            let chunk = (to - offset).min(ZERO_CHUNK);
            self.write_all_at(&zeros[..chunk as usize], offset)?;
            offset += chunk;
        }
        Ok(())
    }

    /// Reserves the first `len` bytes with `reserve`, which is [`Os::allocate`] except in tests.
    /// Where that is unsupported, writes zeros after the current end.
    fn allocate_by(&self, len: u64, reserve: impl Fn(&fs::File, u64) -> Result<()>) -> Result<()> {
        check_range(0, len)?;
        let length = self.len()?;
        let outcome = loop {
            match reserve(&self.file, len) {
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) if is_unsupported(&e) => {
                    break self.write_zeros(length, len);
                }
                outcome => break outcome,
            }
        };
        outcome.inspect_err(|_| {
            // Releases the partial reservation. The first error is the more useful one to return.
            if self.len().is_ok_and(|grown| grown > length) {
                drop(self.file.set_len(length));
            }
        })
    }
}

impl File for PosixFile {
    fn len(&self) -> Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        read_fully(buf, offset, |buf, offset| self.file.read_at(buf, offset))
    }

    fn read_without_waiting(&self, buf: &mut [u8], offset: u64) -> usize {
        Os::read_without_waiting(&self.file, buf, offset)
    }

    fn read_uncached(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        check_range(buf.len(), offset)?;
        let Some(direct) = Os::open_direct(&self.file) else {
            return self.read_exact_at(buf, offset);
        };
        let lead = (offset % DIRECT_BLOCK as u64) as usize;
        let needed = lead + buf.len();
        let mut memory = vec![0; needed.next_multiple_of(DIRECT_BLOCK) + DIRECT_BLOCK];
        let aligned = memory.as_ptr().addr().wrapping_neg() % DIRECT_BLOCK;
        let blocks = &mut memory[aligned..aligned + needed.next_multiple_of(DIRECT_BLOCK)];
        match direct.read_at(blocks, offset - lead as u64) {
            Ok(read) if read >= needed => {
                buf.copy_from_slice(&blocks[lead..needed]);
                Ok(())
            }
            Err(error) if super::is_unreadable(&error) => Err(error),
            // The file ends early, or the file system wants another alignment.
            _ => self.read_exact_at(buf, offset),
        }
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> Result<()> {
        write_fully(buf, offset, |buf, offset| self.file.write_at(buf, offset))
    }

    fn write_durable(&self, buf: &[u8], offset: u64) -> Result<()> {
        self.write_all_at(buf, offset)?;
        self.sync_data()
    }

    fn sync_data(&self) -> Result<()> {
        Os::sync_data(&self.file)
    }

    fn fill_zero(&self, len: u64) -> Result<()> {
        self.write_zeros(0, len)?;
        if self.len()? > len {
            self.file.set_len(len)?;
        }
        self.sync_data()
    }

    fn allocate(&self, len: u64) -> Result<()> {
        if len == 0 {
            return Ok(());
        }
        self.allocate_by(len, Os::allocate)
    }

    fn map(&self, len: u64) -> Result<Mapping> {
        Mapping::of_file(&self.file, len)
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        Some(Descriptors { buffered: self.file.as_fd(), direct: None })
    }
}

/// Repeats `read` until `buf` is full. `read` gets what is left and where it is in the file, and
/// returns how many bytes it read, 0 at the end of the file.
fn read_fully(
    mut buf: &mut [u8],
    mut offset: u64,
    mut read: impl FnMut(&mut [u8], u64) -> Result<usize>,
) -> Result<()> {
    check_range(buf.len(), offset)?;
    while !buf.is_empty() {
        watchdog::progress();
        match read(buf, offset) {
            Ok(0) => {
                return Err(Error::new(ErrorKind::UnexpectedEof, "read past the end of the file"));
            }
            Ok(n) => {
                buf = &mut buf[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Repeats `write` until all of `buf` is written. `write` gets what is left and where it belongs in
/// the file, and returns how many bytes it wrote.
///
/// # Errors
/// `WriteZero` when `write` makes no progress, else the first error other than `Interrupted`; some
/// of the bytes may have been written then.
pub(super) fn write_fully(
    mut buf: &[u8],
    mut offset: u64,
    mut write: impl FnMut(&[u8], u64) -> Result<usize>,
) -> Result<()> {
    check_range(buf.len(), offset)?;
    while !buf.is_empty() {
        watchdog::progress();
        match write(buf, offset) {
            Ok(0) => return Err(Error::new(ErrorKind::WriteZero, "write made no progress")),
            Ok(n) => {
                buf = &buf[n..];
                offset += n as u64;
            }
            Err(e) if e.kind() == ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Refuses ranges beyond the signed 64-bit offsets of the kernel, where a negative offset would
/// mean something else (io_uring: the file's own position).
pub(super) fn check_range(len: usize, offset: u64) -> Result<()> {
    match offset.checked_add(len as u64) {
        Some(end) if i64::try_from(end).is_ok() => Ok(()),
        _ => Err(Error::new(ErrorKind::InvalidInput, "file offset out of range")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A disk of 8 bytes that moves at most 3 at a time and is interrupted on every other call.
    fn stutter(calls: &mut u32) -> Result<usize> {
        *calls += 1;
        if *calls % 2 == 1 { Err(ErrorKind::Interrupted.into()) } else { Ok(3) }
    }

    #[test]
    fn short_and_interrupted_writes_are_continued() {
        let mut disk = [0u8; 16];
        let mut calls = 0;
        write_fully(b"12345678", 4, |buf, offset| {
            let n = stutter(&mut calls)?.min(buf.len());
            disk[offset as usize..][..n].copy_from_slice(&buf[..n]);
            Ok(n)
        })
        .unwrap();
        assert_eq!(&disk, b"\0\0\0\x0012345678\0\0\0\0");
        assert_eq!(calls, 6);
    }

    #[test]
    fn short_and_interrupted_reads_are_continued() {
        let disk = b"0123456789";
        let (mut calls, mut buf) = (0, [0; 8]);
        read_fully(&mut buf, 2, |buf, offset| {
            let n = stutter(&mut calls)?.min(buf.len());
            buf[..n].copy_from_slice(&disk[offset as usize..][..n]);
            Ok(n)
        })
        .unwrap();
        assert_eq!(&buf, b"23456789");
    }

    #[test]
    fn no_progress_is_an_error_and_not_a_loop() {
        let error = write_fully(b"x", 0, |_, _| Ok(0)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::WriteZero);
        let error = read_fully(&mut [0], 0, |_, _| Ok(0)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::UnexpectedEof);
    }

    #[test]
    fn an_error_after_a_short_write_is_reported() {
        let mut calls = 0;
        let error = write_fully(b"abc", 0, |_, _| {
            calls += 1;
            if calls == 1 { Ok(1) } else { Err(Error::from_raw_os_error(libc::ENOSPC)) }
        })
        .unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::ENOSPC));
    }

    #[test]
    fn offsets_stop_where_the_kernel_would_read_them_as_negative() {
        for (len, offset) in [(0, u64::MAX), (1, u64::MAX), (1, i64::MAX as u64)] {
            assert_eq!(check_range(len, offset).unwrap_err().kind(), ErrorKind::InvalidInput);
        }
        assert!(check_range(1, i64::MAX as u64 - 1).is_ok());
    }

    #[test]
    fn allocate_falls_back_to_writing_zeros() {
        let dir = crate::TempDir::new();
        let file = PosixIo.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        file.write_all_at(b"kept", 0).unwrap();
        let calls = std::cell::Cell::new(0);
        let refuse = |_: &fs::File, _| {
            calls.set(calls.get() + 1);
            let errno = if calls.get() == 1 { libc::EINTR } else { libc::EOPNOTSUPP };
            Err(Error::from_raw_os_error(errno))
        };
        file.allocate_by((1 << 20) + 5, refuse).unwrap();
        assert_eq!((calls.get(), file.len().unwrap()), (2, (1 << 20) + 5));
        let mut buf = [1; 8];
        file.read_exact_at(&mut buf, 0).unwrap();
        assert_eq!(&buf, b"kept\0\0\0\0");
    }

    #[test]
    fn failed_allocate_restores_the_length() {
        let dir = crate::TempDir::new();
        let file = PosixIo.open_file(&dir.path().join("f"), OpenMode::Create).unwrap();
        file.write_all_at(b"kept", 0).unwrap();
        let fill = |file: &fs::File, len| {
            file.set_len(len / 2)?;
            Err(Error::from_raw_os_error(libc::ENOSPC))
        };
        let error = file.allocate_by(1 << 20, fill).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
        assert_eq!(file.len().unwrap(), 4);
    }

    #[test]
    fn only_unsupported_locks_get_an_explanation() {
        let error = Error::from_raw_os_error;
        assert!(explain_lock(error(libc::ENOLCK)).to_string().contains("does not support locks"));
        assert_eq!(explain_lock(error(libc::EACCES)).raw_os_error(), Some(libc::EACCES));
    }

    #[test]
    fn the_empty_directory_is_the_current_one() {
        assert!(PosixIo.free_space(Path::new("")).unwrap() > 0);
        assert!(!PosixIo.list(Path::new("")).unwrap().is_empty());
        PosixIo.sync_dir(Path::new("")).unwrap();
    }
}
