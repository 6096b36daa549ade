//! The engine's access to files and to the operating system.
//!
//! All other code uses [`Io`] and [`File`], so that the same log writer, recovery and compaction
//! run on the kernel (`posix`, `uring`) and on a simulated disk (`sim`), which drops, tears and
//! reorders unsynced writes and can fail the n-th call.

use std::any::Any;
use std::io::Result;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

mod batch;
#[cfg(test)]
mod conformance;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod direct;
mod errors;
mod mapping;
mod open_files;
pub mod platform;
mod posix;
pub mod private;
mod probe;
pub mod sim;
mod stamp;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod uring;
mod volume;
mod write_queue;

pub use batch::{BatchReader, Read, Waker};
pub use errors::{Unreadable, is_full, is_loss, is_unreadable, lacks_descriptors};
#[cfg(test)]
pub(crate) use ferric_test_support::TempDir;
pub use mapping::Mapping;
pub use open_files::OpenFiles;
pub use posix::PosixIo;
pub use probe::{Backend, UnknownBackend, open_backend};
pub use stamp::{Stamp, is_gvisor};
pub use volume::Volume;
pub use write_queue::{MAX_QUEUED_WRITES, QueuedWrite, WriteQueue};

/// Bytes that background work writes between two syncs. A sync of the log may have to wait for that
/// many.
pub const SYNC_CHUNK_BYTES: u64 = 1 << 20;

/// How [`Io::open`] opens a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Existing file, reads only.
    Read,
    /// Existing file, reads and writes.
    Write,
    /// New file; it is an error if the name exists.
    Create,
}

/// How frames are handed to the kernel. It does not affect their durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Submission {
    /// Through the back end's queue, if it has one.
    Queued,
    /// By whichever way returns soonest, for a lone frame whose writer has clients waiting for it.
    Inline,
}

/// [`File::write_durable`] for background work: in chunks, so that syncs of the log can run in
/// between.
pub fn write_in_chunks(file: &dyn File, bytes: &[u8], offset: u64) -> Result<()> {
    let offsets = (offset..).step_by(SYNC_CHUNK_BYTES as usize);
    let mut chunks = bytes.chunks(SYNC_CHUNK_BYTES as usize).zip(offsets);
    chunks.try_for_each(|(chunk, offset)| file.write_durable(chunk, offset))
}

/// A directory tree: names, and the files behind them.
///
/// A name that was created, renamed or removed survives a crash only after [`Io::sync_dir`] of its
/// directory.
pub trait Io: Send + Sync + 'static {
    /// The back end's name as shown to operators: `io_uring`, `posix` or `sim`.
    fn name(&self) -> &'static str;

    /// Creates a directory and its parents; fine if it is there.
    fn create_dir(&self, dir: &Path) -> Result<()>;

    /// Paths of the files in `dir`, in no particular order.
    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>>;

    /// Opens or creates a file.
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>>;

    /// Atomically gives `from` the name `to`, replacing what had that name. Nothing happens when
    /// both are names of one file.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Atomically creates `to` as a hard link to `from`.
    ///
    /// # Errors
    /// `AlreadyExists` when the name `to` is taken, `NotFound` without `from`.
    fn hard_link(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a name. Open files and mappings of it stay usable.
    fn remove(&self, path: &Path) -> Result<()>;

    /// [`Io::remove`] for a long file. A file system that discards freed blocks keeps the disk busy
    /// for all of them at once, so they are freed in steps if nobody else can read the file by the
    /// `deadline`.
    /// `next_step` gets the remaining bytes, may wait, and returns how many to free.
    fn remove_in_steps(
        &self,
        path: &Path,
        _deadline: Instant,
        _next_step: &mut dyn FnMut(u64) -> u64,
    ) -> Result<()> {
        self.remove(path)
    }

    /// Removes an empty directory.
    ///
    /// # Errors
    /// `DirectoryNotEmpty`, or `NotFound`.
    fn remove_dir(&self, dir: &Path) -> Result<()>;

    /// Makes the names in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> Result<()>;

    /// Takes the exclusive lock on `path` (created if missing), held until the guard drops.
    ///
    /// # Errors
    /// `WouldBlock` when another process (or another guard of this one) holds it.
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>>;

    /// Bytes that an unprivileged writer could still allocate below `dir`.
    fn free_space(&self, dir: &Path) -> Result<u64>;

    /// The size and properties of the file system that holds `dir`.
    fn volume(&self, dir: &Path) -> Result<Volume> {
        self.free_space(dir).map(Volume::with_free)
    }

    /// Distinguishes the file at `path` from its copies. By default all files are alike.
    fn identity(&self, _path: &Path) -> Result<FileIdentity> {
        Ok(FileIdentity::default())
    }

    /// Creates the stamp at `path`, unless it exists: an empty file that no copy is equal to.
    fn create_stamp(&self, _path: &Path) -> Result<()> {
        Ok(())
    }

    /// The stamp at `path`, if it exists and the file system tells it from its copies.
    fn stamp(&self, _path: &Path) -> Result<Option<Stamp>> {
        Ok(None)
    }

    /// Gives the file `to` the permissions of `from`.
    fn copy_permissions(&self, _from: &Path, _to: &Path) -> Result<()> {
        Ok(())
    }

    /// Makes a file system that frees the space of removed files lazily do so now.
    fn reclaim_removed(&self, _dir: &Path) -> Result<()> {
        Ok(())
    }

    /// A reader that has up to `depth` reads in flight (at least 1; there is an upper limit).
    ///
    /// # Errors
    /// The system refuses a resource: a thread, descriptors, memory.
    fn reader(&self, depth: usize) -> Result<Box<dyn BatchReader>>;

    /// Waits for the writes that a killed process has left in flight, to those files of `dir` whose
    /// names begin with `prefix`.
    fn await_writes(&self, _dir: &Path, _prefix: &str) -> Result<()> {
        Ok(())
    }

    /// A queue for durable writes that overlap, if the back end has one.
    fn write_queue(&self) -> Option<Box<dyn WriteQueue>> {
        None
    }
}

/// See [`Io::identity`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FileIdentity {
    /// The inode number.
    pub inode: u64,
    /// When the file was created, in Unix nanoseconds; 0 if the file system does not say.
    pub birth_ns: u64,
    /// The device number, which can change when the file system is mounted again.
    pub device: u64,
}

/// Holds a lock taken by [`Io::lock`]; dropping it releases the lock.
pub trait LockGuard: Send + Sync {}

/// One open file. All offsets and lengths are bytes. Implementations handle short transfers and
/// `EINTR`: an `Ok` means the whole transfer happened.
pub trait File: Any + Send + Sync {
    /// Current length.
    fn len(&self) -> Result<u64>;

    /// True when the length is zero.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Fills `buf` from `offset`.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends inside the range.
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()>;

    /// [`File::read_exact_at`] from the device itself where the file system allows that, so that
    /// the page cache neither hides corruption nor is displaced. For large, infrequent reads.
    fn read_uncached(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.read_exact_at(buf, offset)
    }

    /// Reads as much of the range as the page cache has from `offset` on, and returns its length.
    /// 0 also after any error, and where the system cannot promise not to wait.
    fn read_without_waiting(&self, _buf: &mut [u8], _offset: u64) -> usize {
        0
    }

    /// Writes all of `buf` at `offset`; durable only after [`File::sync_data`].
    fn write_all_at(&self, buf: &[u8], offset: u64) -> Result<()>;

    /// Writes all of `buf` at `offset` and returns once it is on stable storage, together with
    /// every earlier write to this file that had returned.
    fn write_durable(&self, buf: &[u8], offset: u64) -> Result<()>;

    /// [`File::write_durable`] for frames of the log.
    fn write_frames(&self, buf: &[u8], offset: u64, _: Submission) -> Result<()> {
        self.write_durable(buf, offset)
    }

    /// Makes all earlier writes to this file durable, with the metadata needed to read them back
    /// (fdatasync).
    fn sync_data(&self) -> Result<()>;

    /// Makes the file `len` bytes long with every byte *written* as zero, durably, so that later
    /// writes inside that range need no metadata update when they are synced.
    fn fill_zero(&self, len: u64) -> Result<()>;

    /// Extends the file with zeros to at least `len` bytes and reserves disk space for all of it,
    /// so that later writes inside do not fail for lack of space. Durable only after
    /// [`File::sync_data`]. On failure the length is unchanged.
    ///
    /// Reserving is cheap, but unlike after [`File::fill_zero`] the first write to each part
    /// changes metadata. A copy-on-write file system cannot guarantee a reservation.
    ///
    /// # Errors
    /// An error for which [`is_full`] holds when there is not enough space.
    fn allocate(&self, len: u64) -> Result<()>;

    /// Maps the first `len` bytes for reading and brings them into memory. Use [`Mapping::read`]
    /// instead: this method does not report unreadable blocks.
    ///
    /// The caller guarantees that bytes read through the mapping are no longer written and that the
    /// file is never truncated.
    ///
    /// # Errors
    /// Some file systems have no mappings.
    fn map(&self, len: u64) -> Result<Mapping>;

    /// The kernel's descriptors; `None` for a simulated file, or one that is opened on demand.
    fn descriptors(&self) -> Option<Descriptors<'_>>;

    /// The same file, open for as long as the result lives, if this one is not always open; see
    /// [`OpenFiles::file`].
    ///
    /// # Errors
    /// It cannot be opened.
    fn opened(&self) -> Result<Option<Arc<dyn File>>> {
        Ok(None)
    }

    /// Keeps the file open from now on, so that it can be read after it has been removed.
    ///
    /// # Errors
    /// It cannot be opened.
    fn pin(&self) -> Result<()> {
        Ok(())
    }
}

/// Implements the remaining methods of [`File`] for a read-only file.
#[macro_export]
macro_rules! read_only_file {
    () => {
        fn write_all_at(&self, _: &[u8], _: u64) -> std::io::Result<()> {
            Err(std::io::ErrorKind::Unsupported.into())
        }

        fn write_durable(&self, _: &[u8], _: u64) -> std::io::Result<()> {
            Err(std::io::ErrorKind::Unsupported.into())
        }

        fn sync_data(&self) -> std::io::Result<()> {
            Err(std::io::ErrorKind::Unsupported.into())
        }

        fn fill_zero(&self, _: u64) -> std::io::Result<()> {
            Err(std::io::ErrorKind::Unsupported.into())
        }

        fn allocate(&self, _: u64) -> std::io::Result<()> {
            Err(std::io::ErrorKind::Unsupported.into())
        }

        fn map(&self, _: u64) -> std::io::Result<$crate::Mapping> {
            Err(std::io::Error::from_raw_os_error(libc::ENODEV))
        }

        fn descriptors(&self) -> Option<$crate::Descriptors<'_>> {
            None
        }
    };
}

/// An open file's descriptors, both of which can be read.
#[derive(Clone, Copy, Debug)]
pub struct Descriptors<'a> {
    /// Goes through the page cache.
    pub buffered: BorrowedFd<'a>,
    /// Bypasses the page cache (O_DIRECT), where the file system allows that.
    pub direct: Option<BorrowedFd<'a>>,
}

/// The file whose lock keeps other processes out of a directory.
pub const LOCK_FILE: &str = "LOCK";
