//! A file that gets its name only when it is complete and durable.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use ferric_engine::Pacer;
use ferric_engine::io::private;

/// A file that is written as `NAME.partial`, which is removed unless [`OutputFile::commit`] is
/// called. A partial file left by a killed process is replaced by the next attempt.
pub struct OutputFile {
    file: File,
    /// The temporary and the final path. A pipe or a device is written directly.
    paths: Option<(PathBuf, PathBuf)>,
}

impl OutputFile {
    /// Creates the partial file.
    ///
    /// # Errors
    /// It cannot be created, or another export is writing it.
    pub fn create(path: &Path) -> io::Result<OutputFile> {
        let named = |error: io::Error| io::Error::other(format!("{}: {error}", path.display()));
        OutputFile::open(path).map_err(named)
    }

    fn open(path: &Path) -> io::Result<OutputFile> {
        let path = match fs::metadata(path) {
            Ok(found) if found.is_file() => fs::canonicalize(path)?,
            Ok(_) => {
                return Ok(OutputFile {
                    file: File::options().write(true).open(path)?,
                    paths: None,
                });
            }
            Err(error) if error.kind() == ErrorKind::NotFound => std::path::absolute(path)?,
            Err(error) => return Err(error),
        };
        let mut partial = path.clone().into_os_string();
        partial.push(".partial");
        if let Ok(earlier) = File::open(&partial) {
            lock(&earlier)?;
            fs::remove_file(&partial)?;
        }
        let file = private::options(&path).create_new(true).open(&partial)?;
        lock(&file)?;
        Ok(OutputFile { file, paths: Some((partial.into(), path)) })
    }

    /// Returns a writer for the contents.
    ///
    /// # Errors
    /// The process has no file descriptor left.
    pub fn writer(&self) -> io::Result<Box<dyn Write + Send>> {
        Ok(Box::new(self.file.try_clone()?))
    }

    /// [`OutputFile::writer`] for a running server, to whose commits the writes yield.
    pub(super) fn paced_writer(&self, pacer: Pacer) -> io::Result<Box<dyn Write + Send>> {
        if self.paths.is_none() {
            // A pipe or a device cannot be synced.
            return self.writer();
        }
        Ok(Box::new(PacedFile { file: self.file.try_clone()?, pacer }))
    }

    /// The partial file, which can also be read.
    pub(super) fn partial(&self) -> &File {
        &self.file
    }

    /// Syncs the file and renames it to its final name, replacing any existing file.
    ///
    /// # Errors
    /// Any file system error.
    pub fn commit(mut self) -> io::Result<()> {
        let Some((partial, path)) = &self.paths else { return Ok(()) };
        self.file.sync_all()?;
        fs::rename(partial, path)?;
        let dir = path.parent().map(File::open);
        self.paths = None;
        dir.map_or(Ok(()), |dir| dir?.sync_all())
    }
}

struct PacedFile {
    file: File,
    pacer: Pacer,
}

impl Write for PacedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let file = &self.file;
        self.pacer.write_step(bytes, |step| Write::write(&mut &*file, step), || file.sync_data())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn lock(file: &File) -> io::Result<()> {
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => Err(io::Error::other("another export is writing it")),
        // Some file systems have no locks.
        Ok(()) | Err(TryLockError::Error(_)) => Ok(()),
    }
}

impl Drop for OutputFile {
    fn drop(&mut self) {
        if let Some((partial, _)) = &self.paths {
            // The error that caused the drop is the one to report.
            let _ = fs::remove_file(partial);
        }
    }
}
