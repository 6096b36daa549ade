//! The data that the sender reads: a backup of its store, verified file by file.

use std::path::PathBuf;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Weak};

use ferric_engine::io::{File, Io, OpenMode};
use ferric_engine::{BackupSummary, Engine, Verifier, VerifyError};

use super::{Error, Result, file_name, remove_dir};

const CHECKPOINT_PREFIX: &str = "checkpoint-";

/// The backup's directory, which is removed when this is dropped.
struct Backup {
    io: Arc<dyn Io>,
    dir: PathBuf,
    /// The store may be closed during the transfer.
    engine: Weak<Engine>,
}

impl Backup {
    /// Reports corruption to the store, so that it gets repaired.
    fn report(&self, error: VerifyError) -> Error {
        match error {
            VerifyError::Io(error) => Error::disk(&self.dir)(error),
            VerifyError::Corrupt(corruption) => {
                if let Some(engine) = self.engine.upgrade() {
                    engine.report_corruption(corruption.clone());
                }
                Error::Corrupt(corruption)
            }
        }
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        // On failure, `Snapshots::clean_up` retries.
        let _ = remove_dir(&*self.io, &self.dir);
    }
}

pub(super) struct Source {
    backup: Backup,
    verifier: Verifier,
    /// The name and length of each file.
    pub files: Vec<(String, u64)>,
}

impl Source {
    /// Takes a backup of the committed frames into `dir`.
    pub(super) fn take(engine: Arc<Engine>, io: &Arc<dyn Io>, dir: PathBuf) -> Result<Source> {
        remove_dir(&**io, &dir).map_err(Error::disk(&dir))?;
        let (sender, done) = sync_channel(1);
        engine.backup_committed(&dir, Box::new(move |outcome| drop(sender.send(outcome))));
        let summary = done.recv().unwrap_or_else(|error| Err(error.to_string()));
        let BackupSummary { position, remote, .. } = summary.map_err(Error::Backup)?;
        // The receiver gets remote segments whole, straight from the bucket.
        let io = &remote.view(Arc::clone(io));
        let backup = Backup { io: Arc::clone(io), dir, engine: Arc::downgrade(&engine) };
        // The cluster lacks a copy meanwhile, and the log that the receiver needs next keeps growing.
        let pacer = engine.pacer().urgent();
        drop(engine);
        let mut files = Vec::new();
        for path in io.list(&backup.dir).map_err(Error::disk(&backup.dir))? {
            let len = io.open(&path, OpenMode::Read).and_then(|file| file.len());
            files.push((file_name(&path).to_owned(), len.map_err(Error::disk(&path))?));
        }
        files.sort_unstable();
        let verifier = Verifier::open(Arc::clone(io), &backup.dir, position);
        let mut verifier = verifier.map_err(|error| backup.report(error))?;
        verifier.pacer = pacer;
        Ok(Source { backup, verifier, files })
    }

    pub(super) fn total(&self) -> u64 {
        self.files.iter().map(|(_, len)| len).sum()
    }

    /// Verifies one of [`Source::files`]. The receiver can rebuild a checkpoint or a hint, so a
    /// corrupt one is left out. Any other corruption is an error.
    pub(super) fn verify(&self, name: &str, listed_len: u64) -> Result<Verified> {
        let path = self.backup.dir.join(name);
        let len = match self.verifier.verify(&path).map_err(|error| self.backup.report(error)) {
            Err(Error::Corrupt(_)) if name.starts_with(CHECKPOINT_PREFIX) => 0,
            len => len?,
        };
        // A segment is a hard link, and the store may have appended a hint to it since.
        let len = len.min(listed_len);
        let file = self.backup.io.open(&path, OpenMode::Read).map_err(Error::disk(&path))?;
        Ok(Verified { file: self.verifier.pacer.file(file), path, len })
    }

    /// Removes the link to a file that has been sent, so that compaction can free its space.
    pub(super) fn release(&self, file: Verified) {
        // On failure, the file is removed with the directory.
        let _ = self.backup.io.remove(&file.path);
    }
}

/// A file whose first `len` bytes may be sent.
pub(super) struct Verified {
    file: Arc<dyn File>,
    path: PathBuf,
    pub len: u64,
}

impl Verified {
    pub(super) fn read(&self, chunk: &mut [u8], at: u64) -> Result<()> {
        self.file.read_exact_at(chunk, at).map_err(Error::disk(&self.path))
    }
}
