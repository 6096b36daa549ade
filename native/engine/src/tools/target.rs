//! The directory in which a salvage builds its store.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::{Io, LOCK_FILE, OpenMode};

use crate::format::error::OpenError;
use crate::format::names::MANIFEST_FILE;

/// The subdirectory that holds the new store until it is complete.
const UNFINISHED: &str = "salvage.new";

/// The directory of the new store.
pub(super) struct Target {
    io: Arc<dyn Io>,
    dir: PathBuf,
    /// Where the store is until it is complete.
    pub unfinished: PathBuf,
    /// The salvage created the directory.
    made: bool,
}

impl Target {
    /// Creates the directories.
    pub(super) fn prepare(io: Arc<dyn Io>, dir: &Path) -> Result<Target, OpenError> {
        let made = match io.list(dir) {
            Ok(files) if files.is_empty() => false,
            Ok(_) => {
                return Err(OpenError::Config(format!("{} is not empty", dir.display())));
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => true,
            Err(error) => return Err(OpenError::io("list", dir)(error)),
        };
        let unfinished = dir.join(UNFINISHED);
        io.create_dir(&unfinished).map_err(OpenError::io("create directory", &unfinished))?;
        Ok(Target { io, dir: dir.to_owned(), unfinished, made })
    }

    /// Copies those of the named files that exist.
    pub(super) fn add(&self, from: &Path, names: &[&str]) -> Result<(), OpenError> {
        const CHUNK_BYTES: u64 = 1 << 20;
        for name in names {
            let path = from.join(name);
            let failed = |error| OpenError::io("copy", &path)(error);
            let file = match self.io.open(&path, OpenMode::Read) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
                file => file.map_err(failed)?,
            };
            let to = self.io.open(&self.unfinished.join(name), OpenMode::Create).map_err(failed)?;
            let len = file.len().map_err(failed)?;
            for at in (0..len).step_by(CHUNK_BYTES as usize) {
                let mut chunk = vec![0; CHUNK_BYTES.min(len - at) as usize];
                file.read_exact_at(&mut chunk, at).map_err(failed)?;
                to.write_all_at(&chunk, at).map_err(failed)?;
            }
            to.sync_data().map_err(failed)?;
        }
        Ok(())
    }

    /// Moves the files of the complete store into place. The manifest comes last: without it, a
    /// directory with segments is not a store.
    pub(super) fn complete(&self) -> Result<(), OpenError> {
        let io = &*self.io;
        let failed = |error| OpenError::io("complete", &self.dir)(error);
        let files = io.list(&self.unfinished).map_err(failed)?;
        let is = |path: &Path, name: &str| path.file_name().is_some_and(|it| it == name);
        let parts = files.iter().filter(|file| !is(file, LOCK_FILE) && !is(file, MANIFEST_FILE));
        let mut moved = parts.map(|file| self.move_up(file));
        moved.try_for_each(|outcome| outcome).map_err(failed)?;
        io.sync_dir(&self.dir).map_err(failed)?;
        self.move_up(&self.unfinished.join(MANIFEST_FILE)).map_err(failed)?;
        io.sync_dir(&self.dir).map_err(failed)?;
        self.remove_unfinished();
        Ok(())
    }

    /// Uses a hard link, or a rename if the file system has no hard links.
    fn move_up(&self, file: &Path) -> std::io::Result<()> {
        let to = self.dir.join(file.file_name().unwrap_or_default());
        self.io.hard_link(file, &to).or_else(|_| self.io.rename(file, &to))
    }

    /// Errors are ignored, because leftover files are harmless.
    fn remove_unfinished(&self) {
        for file in self.io.list(&self.unfinished).unwrap_or_default() {
            drop(self.io.remove(&file));
        }
        drop(self.io.remove_dir(&self.unfinished));
    }

    /// Removes everything that the salvage created, as far as possible.
    pub(super) fn discard(&self) {
        self.remove_unfinished();
        for file in self.io.list(&self.dir).unwrap_or_default() {
            drop(self.io.remove(&file));
        }
        if self.made {
            drop(self.io.remove_dir(&self.dir));
        }
    }
}
