//! A file system wrapper that discards all changes.
//!
//! Recovery modifies a store as it reads it: it removes leftovers, upgrades the format and rewrites
//! the last frame. None of that is read back, so it can be discarded. Afterwards the log is closed.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::{BatchReader, Descriptors, File, Io, LockGuard, Mapping, OpenMode};

pub(super) struct ReadOnlyIo(pub Arc<dyn Io>, pub Locking);

#[derive(PartialEq, Eq)]
pub(super) enum Locking {
    Hold,
    /// Only checks that the lock is free.
    Probe,
}

/// A file that was opened for writing, or `None` for one that was to be created.
struct ReadOnlyFile(Option<Arc<dyn File>>);

struct NoLock;

impl LockGuard for NoLock {}

impl Io for ReadOnlyIo {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn create_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn list(&self, dir: &Path) -> Result<Vec<PathBuf>> {
        self.0.list(dir)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let existing = (mode != OpenMode::Create).then(|| self.0.open(path, OpenMode::Read));
        Ok(Arc::new(ReadOnlyFile(existing.transpose()?)))
    }

    fn rename(&self, _: &Path, _: &Path) -> Result<()> {
        Ok(())
    }

    fn hard_link(&self, _: &Path, _: &Path) -> Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn remove_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> Result<()> {
        Ok(())
    }

    /// A backup has no lock file, and none is created.
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>> {
        match self.0.open(path, OpenMode::Read).and_then(|_| self.0.lock(path)) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ReadOnlyFilesystem) =>
            {
                Ok(Box::new(NoLock))
            }
            Ok(_) if self.1 == Locking::Probe => Ok(Box::new(NoLock)),
            locked => locked,
        }
    }

    fn free_space(&self, dir: &Path) -> Result<u64> {
        self.0.free_space(dir)
    }

    fn reader(&self, depth: usize) -> Result<Box<dyn BatchReader>> {
        self.0.reader(depth)
    }
}

impl ReadOnlyFile {
    fn file(&self) -> Result<&dyn File> {
        self.0.as_deref().ok_or_else(|| ErrorKind::ReadOnlyFilesystem.into())
    }
}

impl File for ReadOnlyFile {
    fn len(&self) -> Result<u64> {
        self.file()?.len()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.file()?.read_exact_at(buf, offset)
    }

    fn write_all_at(&self, _: &[u8], _: u64) -> Result<()> {
        Ok(())
    }

    fn write_durable(&self, _: &[u8], _: u64) -> Result<()> {
        Ok(())
    }

    fn sync_data(&self) -> Result<()> {
        Ok(())
    }

    fn fill_zero(&self, _: u64) -> Result<()> {
        Ok(())
    }

    fn allocate(&self, _: u64) -> Result<()> {
        Ok(())
    }

    fn map(&self, len: u64) -> Result<Mapping> {
        self.file()?.map(len)
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        self.0.as_ref()?.descriptors()
    }
}
