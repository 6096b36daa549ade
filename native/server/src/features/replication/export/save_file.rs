//! Replaces the RDB file of SAVE and BGSAVE, without filling the disk or losing another's file.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_engine::Pacer;
use ferric_engine::io::private;
use ferric_runtime::sync::Mutex;

use super::OutputFile;
use super::save_record::{KEPT_SUFFIX, RECORD, erasure_line, fingerprint};
use super::summary::{Error, Summary};
use crate::features::replication::Replication;
use crate::node::server::Server;
use crate::state::acl;

/// Bounds the kept files if another server keeps writing to the same place.
const MAX_KEPT_FILES: u32 = 9;
/// Space that a save leaves for the log's next segment, beyond the engine's reserve.
const HEADROOM_BYTES: u64 = 64 << 20;

pub(crate) struct SaveFile {
    path: PathBuf,
    data_dir: PathBuf,
    record: acl::File,
    lock: Arc<Mutex<Option<File>>>,
    pacer: Pacer,
    /// The latest erasure before the save began.
    erasure: Option<String>,
    /// The engine's disk reserve.
    pub(super) reserve_bytes: u64,
}

impl SaveFile {
    pub(super) fn new(server: &Server, path: &Path) -> SaveFile {
        let data_dir = PathBuf::from(&server.config().options().data_dir);
        let record = acl::File::new(Arc::clone(server.node.settings.io()), data_dir.join(RECORD));
        let lock = Arc::clone(&Replication::of(server).saving.lock);
        let pacer = server.engine().pacer().urgent();
        let erasure = Replication::of(server).saving.latest_erasure.lock().clone();
        SaveFile { path: path.to_owned(), data_dir, record, lock, pacer, erasure, reserve_bytes: 0 }
    }

    /// Writes the file, for which `encode` produces `length` bytes.
    pub(super) fn write(
        &self,
        length: u64,
        encode: impl FnOnce(Box<dyn Write + Send>) -> Result<Summary, Error>,
    ) -> Result<Summary, Error> {
        let output = self.create().map_err(Error::failed)?;
        self.check_space(&output, length).map_err(Error::failed)?;
        let summary = encode(output.paced_writer(self.pacer.clone()).map_err(Error::failed)?)?;
        self.commit(output).map_err(Error::failed)?;
        Ok(summary)
    }

    pub(super) fn create(&self) -> io::Result<OutputFile> {
        let earlier = if_found(fs::metadata(&self.path))?;
        if earlier.as_ref().is_some_and(|it| !it.is_file()) {
            return Err(io::Error::other("it is not a regular file"));
        }
        self.claim()?;
        let output = OutputFile::create(&self.path)?;
        if let Some(earlier) = earlier {
            output.partial().set_permissions(earlier.permissions())?;
        }
        Ok(output)
    }

    /// Keeps a copy of this store that has the same settings from replacing the file. The data
    /// directory has a lock of its own.
    fn claim(&self) -> io::Result<()> {
        let mut lock = self.lock.lock();
        if lock.is_some() || self.path.parent() == Some(&self.data_dir) {
            return Ok(());
        }
        let path = self.path.with_added_extension("lock");
        let file = private::options(&path).create(true).truncate(true).open(&path)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::Error(error) => error,
            TryLockError::WouldBlock => io::Error::other(
                "another running server saves there; give each its own rdb-dir or dbfilename",
            ),
        })?;
        *lock = Some(file);
        Ok(())
    }

    fn check_space(&self, output: &OutputFile, length: u64) -> io::Result<()> {
        let path = if_found(fs::canonicalize(&self.path))?.unwrap_or_else(|| self.path.clone());
        let free = self.record.io().free_space(path.parent().unwrap_or(&path))?;
        let is_shared = output.partial().metadata()?.dev() == fs::metadata(&self.data_dir)?.dev();
        let spare = if is_shared { self.reserve_bytes + HEADROOM_BYTES } else { 0 };
        if free < length + spare {
            return Err(io::Error::other(format!(
                "it needs {length} bytes and the store {spare} more, but only {free} are free; \
                 add space, or set rdb-dir to another volume"
            )));
        }
        Ok(())
    }

    fn commit(&self, output: OutputFile) -> io::Result<()> {
        output.partial().sync_all()?;
        let mut own = fingerprint(output.partial())?;
        if let Some(erasure) = &self.erasure {
            own += &format!("\n{}", erasure_line(&own, erasure));
        }
        if let Some(path) = if_found(fs::canonicalize(&self.path))? {
            let record = self.record.read_if_present()?.unwrap_or_default();
            let record = String::from_utf8_lossy(&record);
            // A file that cannot be read is not this server's.
            match File::open(&path).and_then(|file| fingerprint(&file)) {
                Ok(found) if record.lines().any(|it| it == found) => own += &format!("\n{found}"),
                _ => keep(&path)?,
            }
        }
        // It names both files, because a crash may leave either.
        self.record.write(own.as_bytes())?;
        output.commit()
    }
}

fn keep(path: &Path) -> io::Result<()> {
    for number in 1..=MAX_KEPT_FILES {
        let mut kept = path.as_os_str().to_owned();
        kept.push(format!("{KEPT_SUFFIX}{number}"));
        if if_found(fs::symlink_metadata(&kept))?.is_none() {
            // A link leaves no moment without a file, but another user's file may not be linked.
            fs::hard_link(path, &kept).or_else(|_| fs::rename(path, &kept))?;
            log::warn!("{path:?} was not saved by this store, and is kept as {kept:?}");
            return path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all());
        }
    }
    Err(io::Error::other(format!(
        "another program has written it, and {MAX_KEPT_FILES} such files are kept already; remove \
         them, and give each server its own rdb-dir or dbfilename"
    )))
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
