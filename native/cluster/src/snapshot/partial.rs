//! A snapshot on the receiver's disk, until it is installed.
//!
//! It is kept in the directory that the node's store does not use, and outlives connections and
//! restarts. Nothing records which parts are intact: each attempt reads the existing files and
//! compares digests with the sender, so lost writes and files of another backup need no special
//! care.

use std::collections::HashSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_engine::CloudTier;
use ferric_engine::io::{File, Io, OpenMode};
use ferric_engine::tools::{self, Impact};

use super::protocol::{CHUNK, Digest, chunks, digest};
use super::{Error, Result, file_name, remove_dir};

/// An empty file that distinguishes a partial snapshot from a former store. The files of a store
/// must never be written to here, because backups may be hard links to them.
const MARKER: &str = "PARTIAL";
/// Bytes between two syncs. A log sync on the same disk may have to wait for that many bytes.
const SYNC_INTERVAL_BYTES: usize = 4 << 20;
/// The disk space that a file may take beyond its length.
const FILE_OVERHEAD: u64 = 8 << 10;
const MAX_NAME: usize = 255;

pub(super) struct Partial {
    io: Arc<dyn Io>,
    dir: PathBuf,
}

impl Partial {
    pub(super) fn at(io: &Arc<dyn Io>, dir: PathBuf) -> Partial {
        Partial { io: Arc::clone(io), dir }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// False if the directory is missing or holds a former store.
    pub(super) fn exists(&self) -> Result<bool> {
        Ok(self.len_of(&self.dir.join(MARKER))?.is_some())
    }

    /// Removes the directory, whatever it holds.
    pub(super) fn remove(&self) -> Result<()> {
        remove_dir(&*self.io, &self.dir).map_err(Error::disk(&self.dir))
    }

    /// Replaces whatever the directory holds by an empty snapshot.
    pub(super) fn reset(&self) -> Result<()> {
        self.remove()?;
        self.io.create_dir(&self.dir).map_err(Error::disk(&self.dir))?;
        let marker = self.dir.join(MARKER);
        self.io.open(&marker, OpenMode::Create).map_err(Error::disk(&marker))?;
        self.sync_names()
    }

    /// Removes all files but `files`, and checks that their missing parts fit on the disk. Returns
    /// for each whether it already has its full length. With `offloads`, merged segments take no
    /// space.
    pub(super) fn prepare(&self, files: &[(String, u64)], offloads: bool) -> Result<Vec<bool>> {
        let paths = files.iter().map(|(name, _)| self.path(name)).collect::<Result<Vec<_>>>()?;
        if !self.exists()? {
            self.reset()?;
        }
        let wanted: HashSet<&PathBuf> = paths.iter().collect();
        for path in self.io.list(&self.dir).map_err(Error::disk(&self.dir))? {
            if !wanted.contains(&path) && file_name(&path) != MARKER {
                self.io.remove(&path).map_err(Error::disk(&path))?;
            }
        }
        let (mut present, mut needed, mut used) = (Vec::new(), 0u64, 0);
        for (path, (name, len)) in paths.iter().zip(files) {
            let kept = self.len_of(path)?.unwrap_or(0);
            present.push(kept == *len);
            let len = if offloads && CloudTier::can_offload(name) { 0 } else { *len };
            needed = needed.saturating_add(len.saturating_add(FILE_OVERHEAD));
            used += kept;
        }
        let available = || self.io.free_space(&self.dir).map(|free| free.saturating_add(used));
        let mut space = available();
        if space.as_ref().is_ok_and(|space| *space < needed) {
            space = self.io.reclaim_removed(&self.dir).and_then(|()| available());
        }
        match space.map_err(Error::disk(&self.dir))? {
            available if available < needed => {
                Err(Error::NoSpace { dir: self.dir.clone(), needed, available })
            }
            _ => Ok(present),
        }
    }

    /// Opens a file that is to have `len` bytes. Returns the digests of the chunks that it has.
    pub(super) fn open(&self, name: &str, len: u64) -> Result<(PartialFile, Vec<Digest>)> {
        let path = self.path(name)?;
        let opened =
            |file| PartialFile { io: Arc::clone(&self.io), path: path.clone(), file, unsynced: 0 };
        if let Some(kept) = self.len_of(&path)? {
            let file = self.io.open(&path, OpenMode::Write).map_err(Error::disk(&path))?;
            // A file that is too long, or cannot be read, is received again.
            if kept <= len
                && let Ok(digests) = digests(&*file, kept)
            {
                return Ok((opened(file), digests));
            }
            self.io.remove(&path).map_err(Error::disk(&path))?;
        }
        let file = self.io.open(&path, OpenMode::Create).map_err(Error::disk(&path))?;
        // Without a durable directory entry, the file would be lost in a power failure.
        self.io.sync_dir(&self.dir).map_err(Error::disk(&self.dir))?;
        Ok((opened(file), Vec::new()))
    }

    /// Replaces a stub by the contents of its remote segment.
    pub(super) fn replace(&self, name: &str, remote: &dyn File) -> Result<PartialFile> {
        let path = self.path(name)?;
        let mut bytes = vec![0; remote.len().map_err(Error::disk(&path))? as usize];
        let read = remote.read_exact_at(&mut bytes, 0);
        // Removed even if the read failed, so that the next attempt does not need the object.
        self.io.remove(&path).and(read).map_err(Error::disk(&path))?;
        let (mut file, _) = self.open(name, bytes.len() as u64)?;
        file.write(&bytes, 0)?;
        Ok(file)
    }

    /// Reads all files back as `ferricstore check` does.
    pub(super) fn verify(&self) -> Result<()> {
        let mut settings = tools::Settings::new(Arc::clone(&self.io));
        // Without a table of all keys, which would not fit into the memory budget.
        settings.memory = 0;
        let report = tools::check(&self.dir, &mut settings);
        let report = report.map_err(|error| Error::Unusable(error.to_string()))?;
        if let Some(corruption) = report.corruptions.iter().find(|it| it.impact != Impact::Harmless)
        {
            let (name, offset, what) =
                (file_name(&corruption.file), corruption.offset, &corruption.what);
            return Err(Error::Unusable(format!("{name}, offset {offset}: {what}")));
        }
        self.sync_names()
    }

    /// Removes the marker, because the directory has become the node's store.
    pub(super) fn unmark(&self) -> Result<()> {
        if !self.exists()? {
            return Ok(());
        }
        let marker = self.dir.join(MARKER);
        self.io.remove(&marker).map_err(Error::disk(&marker))?;
        self.sync_names()
    }

    fn sync_names(&self) -> Result<()> {
        let mut dirs = self.dir.ancestors().take(2);
        dirs.try_for_each(|dir| self.io.sync_dir(dir).map_err(Error::disk(dir)))
    }

    /// Accepts the names of a store's files, and none that leads outside the directory.
    fn path(&self, name: &str) -> Result<PathBuf> {
        let is_allowed = |it: u8| it.is_ascii_alphanumeric() || it == b'-' || it == b'.';
        let is_valid = (1..=MAX_NAME).contains(&name.len())
            && !name.starts_with('.')
            && name != MARKER
            && name.bytes().all(is_allowed);
        if is_valid { Ok(self.dir.join(name)) } else { Err(Error::InvalidName) }
    }

    fn len_of(&self, path: &Path) -> Result<Option<u64>> {
        match self.io.open(path, OpenMode::Read).and_then(|file| file.len()) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            len => len.map(Some).map_err(Error::disk(path)),
        }
    }
}

fn digests(file: &dyn File, len: u64) -> std::io::Result<Vec<Digest>> {
    let mut buffer = vec![0; CHUNK];
    let read = |(at, len)| {
        file.read_exact_at(&mut buffer[..len], at)?;
        Ok(digest(&buffer[..len]))
    };
    chunks(len).map(read).collect()
}

pub(super) struct PartialFile {
    io: Arc<dyn Io>,
    path: PathBuf,
    file: Arc<dyn File>,
    unsynced: usize,
}

impl PartialFile {
    pub(super) fn write(&mut self, chunk: &[u8], at: u64) -> Result<()> {
        self.file.write_all_at(chunk, at).map_err(Error::disk(&self.path))?;
        self.unsynced += chunk.len();
        if self.unsynced >= SYNC_INTERVAL_BYTES { self.sync() } else { Ok(()) }
    }

    pub(super) fn sync(&mut self) -> Result<()> {
        self.unsynced = 0;
        self.file.sync_data().map_err(|error| {
            // The page cache may now show data that the disk lacks, and a later sync succeed.
            let _ = self.io.remove(&self.path);
            Error::disk(&self.path)(error)
        })
    }
}
