//! A temporary copy of an open store, to be read while the store keeps running.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::Io;

use crate::{Engine, Options, RemoteSegments};

/// The files of a store at one position of its log. They are removed when this is dropped.
pub struct TemporaryCopy {
    io: Arc<dyn Io>,
    dir: PathBuf,
    options: Options,
    /// Keeps the cloud objects that the copy's stubs refer to.
    _remote: RemoteSegments,
}

impl Engine {
    /// Makes a backup in `dir`, which may be inside the store, and waits for it. It contains all
    /// earlier writes, or on a follower all that are known to be committed.
    ///
    /// # Errors
    /// The backup failed. No files are left behind.
    pub fn temporary_copy(&self, dir: &Path) -> std::result::Result<TemporaryCopy, String> {
        let io = Arc::clone(&self.files().io);
        TemporaryCopy::remove(&*io, dir).map_err(|error| format!("{}: {error}", dir.display()))?;
        let awaited = if self.follows() { 0 } else { self.written() };
        let (_lock, mut backup) = (self.lock_for_backup()?, self.new_backup(dir, Vec::new()));
        (backup.is_temporary, backup.links_remote) = (true, true);
        let summary = backup.run(awaited)?;
        let mut options = Options::new(dir, Arc::clone(&io));
        // The checkpoint is only usable with the same number of shards.
        options.shards = self.shards() as u16;
        options.cloud.clone_from(&self.files().cloud);
        Ok(TemporaryCopy { io, dir: dir.to_owned(), options, _remote: summary.remote })
    }

    /// Like [`Engine::temporary_copy`], but the files stay until [`TemporaryCopy::remove`]. Nothing
    /// keeps cloud objects for that long, so remote segments are downloaded.
    ///
    /// # Errors
    /// The backup failed. No files are left behind.
    pub fn lasting_copy(&self, dir: &Path) -> std::result::Result<(), String> {
        let removed = TemporaryCopy::remove(&*self.files().io, dir);
        removed.map_err(|error| format!("{}: {error}", dir.display()))?;
        let _lock = self.lock_for_backup()?;
        let mut backup = self.new_backup(dir, Vec::new());
        backup.is_temporary = true;
        backup.run(self.written()).map(drop)
    }
}

impl TemporaryCopy {
    /// The options for opening the copy.
    pub fn options(&self) -> Options {
        self.options.clone()
    }

    /// Removes a copy that a crash has left, if there is one.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn remove(io: &dyn Io, dir: &Path) -> Result<()> {
        let files = match io.list(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            files => files?,
        };
        files.iter().try_for_each(|file| io.remove(file))?;
        io.remove_dir(dir)
    }
}

impl Drop for TemporaryCopy {
    fn drop(&mut self) {
        // The next copy in this place tries again, and reports the error.
        let _ = TemporaryCopy::remove(&*self.io, &self.dir);
    }
}
