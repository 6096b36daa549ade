//! Online backup: a point-in-time copy of an open store, in another directory.
//!
//! Sealed segments are never written again, so a hard link is a copy that costs nothing. The last
//! segment of the log is always copied, up to the durable position: the store continues to write to
//! it, and a store opened on the backup will write to the backup's copy. If either store later
//! appends a hint to a linked file, the hint lies after the data that counts, and has the same
//! content.
//!
//! The manifest gets its name last. A directory with segments and without a manifest is refused
//! when it is opened, so what a crash leaves of a backup never passes for one. Its
//! [extent](crate::log::extent) does the same for a copy that was cut short.

use std::collections::BTreeMap;
use std::fmt::{Display, Formatter};
use std::io::{ErrorKind, Result as IoResult};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ::log::Level;
use ferric_io::{File, Io, LockGuard, OpenMode};
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use crate::Lsn;
use crate::engine::Engine;
use crate::format::error::Corruption;
use crate::format::names::{CHECKPOINT_PREFIX, LIST, MANIFEST_FILE, NEW_MANIFEST_FILE};
use crate::format::record::frame::BLOCK;
use crate::format::record::segments_file::SegmentsFile;
use crate::log::extent::{EXTENT_FILE, Extent, flag_as_backup};
use crate::log::remote_file::RemoteFile;
use crate::log::remote_view::{RemoteSegments, remains_of, whole_file};
use crate::log::{DiskWork, Files, SegmentState};
use crate::maintenance::recovery::validate;
use crate::store::capture::Capture;
use crate::store::core::Core;
use crate::store::seal::expected_end;

/// Bytes copied at once, and between two syncs. A sync of the log waits for at most that much.
const COPY_BUFFER_BYTES: u64 = 1 << 20;
const SYNC_INTERVAL_BYTES: u64 = 16 << 20;

/// Called once with a backup's summary, or the reason why it failed.
pub type BackupDone = Box<dyn FnOnce(Result<BackupSummary, String>) + Send>;

/// A backup that is complete and durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupSummary {
    /// Its directory.
    pub path: PathBuf,
    /// The backup contains the log at least up to this position.
    pub position: Lsn,
    /// Number of files in the backup.
    pub files: u64,
    /// Bytes shared with the store through hard links.
    pub linked_bytes: u64,
    /// Bytes that were copied.
    pub copied_bytes: u64,
    /// Copied bytes that could not be read and are zeros in the backup: it has the same corruption
    /// as the store.
    pub unreadable_bytes: u64,
    /// Keys whose values are known to be damaged, in the backup as in the store.
    pub damaged_keys: u64,
    /// Files that are known to be corrupt, in the backup as in the store.
    pub corrupt_files: u64,
    /// Why a start refuses the backup, which then has to be salvaged.
    pub refusal: Option<Corruption>,
    /// Segments of which the backup has only stubs. Empty, except for
    /// [`crate::Engine::backup_committed`].
    pub remote: RemoteSegments,
    /// How long it took.
    pub elapsed: Duration,
}

impl BackupSummary {
    fn has_corruption(&self) -> bool {
        self.damaged_keys > 0
            || self.corrupt_files > 0
            || self.unreadable_bytes > 0
            || self.refusal.is_some()
    }
}

impl Display for BackupSummary {
    fn fmt(&self, out: &mut Formatter<'_>) -> std::fmt::Result {
        let BackupSummary { path, files, linked_bytes, copied_bytes, .. } = self;
        let path = path.display();
        write!(out, "backup written to {path}: {files} files, ")?;
        write!(out, "{linked_bytes} bytes linked and {copied_bytes} copied")?;
        if self.unreadable_bytes > 0 {
            write!(out, "; {} bytes could not be read and are missing", self.unreadable_bytes)?;
        }
        if self.damaged_keys > 0 {
            write!(out, "; {} damaged keys are in it", self.damaged_keys)?;
        }
        if self.corrupt_files > 0 {
            write!(out, "; {} of the store's files are corrupt", self.corrupt_files)?;
        }
        if let Some(refusal) = &self.refusal {
            write!(out, "; it starts only after `ferricstore salvage`, because of {refusal}")?;
        }
        Ok(())
    }
}

/// An optional file that is not part of a store but is backed up with it: its path, and its name in
/// the backup.
pub type Companion = (PathBuf, &'static str);

/// A file that exists only in a backup: its name there, and its bytes.
pub type Attachment = (&'static str, Vec<u8>);

/// A backup under way.
pub(crate) struct Backup {
    core: Arc<Core>,
    files: Arc<Files>,
    path: PathBuf,
    companions: Vec<Companion>,
    pub(crate) attachments: Vec<Attachment>,
    /// The backup is for this process only, so it may be anywhere and is not logged.
    pub(crate) is_temporary: bool,
    /// Whether stubs may stand for remote segments. Else these are downloaded.
    pub(crate) links_remote: bool,
    /// Files made so far.
    names: Vec<PathBuf>,
    /// The offsets at which the frames of sealed log segments end. A linked file's hint may not be
    /// durable, and a store can do without it.
    required_lens: BTreeMap<String, u64>,
    /// Whether this backup created the directory.
    made: bool,
    summary: BackupSummary,
}

/// A file that could not be linked, or must not be.
struct Copy {
    file: Arc<dyn File>,
    to: PathBuf,
    /// Bytes that are copied, and the length of the copy.
    bytes: u64,
    len: u64,
    /// The store can be opened or salvaged even if parts of this file are missing.
    may_have_gaps: bool,
}

impl Backup {
    pub(crate) fn new(
        core: Arc<Core>,
        files: Arc<Files>,
        path: PathBuf,
        companions: Vec<Companion>,
    ) -> Backup {
        let summary = BackupSummary { path: path.clone(), ..BackupSummary::default() };
        let (attachments, names, is_temporary) = Default::default();
        Backup {
            core,
            files,
            path,
            companions,
            attachments,
            is_temporary,
            links_remote: false,
            names,
            required_lens: BTreeMap::new(),
            made: false,
            summary,
        }
    }

    /// Waits until the log is durable up to `awaited`, and takes the backup.
    ///
    /// # Errors
    /// Describes the failure. The partial backup is removed as far as possible.
    pub(crate) fn run(mut self, awaited: Lsn) -> Result<BackupSummary, String> {
        let started = time::now();
        self.prepare()?;
        if let Err(error) = self.fill(awaited) {
            self.discard();
            return Err(error);
        }
        self.summary.files = self.names.len() as u64;
        self.summary.elapsed = time::since(started);
        self.summary.damaged_keys = self.core.damaged_keys();
        self.summary.corrupt_files = self.core.corruption().len() as u64;
        if !self.is_temporary {
            let level = if self.summary.has_corruption() { Level::Error } else { Level::Info };
            ::log::log!(level, "{}", self.summary);
        }
        Ok(self.summary)
    }

    fn io(&self) -> &dyn Io {
        &*self.files.io
    }

    /// Creates the directory, unless it exists and is empty.
    fn prepare(&mut self) -> Result<(), String> {
        let shown = self.path.display().to_string();
        if !self.is_temporary && !self.path.is_absolute() {
            return Err(format!("{shown}: the backup path must be absolute"));
        }
        if !self.is_temporary && self.path.starts_with(&self.files.dir) {
            return Err(format!("{shown}: a backup cannot be inside its store"));
        }
        let parent = self.path.parent().ok_or_else(|| format!("{shown}: not a usable path"))?;
        let io = &*self.files.io;
        match io.list(&self.path) {
            Ok(files) if files.is_empty() => return Ok(()),
            Ok(_) => return Err(format!("{shown}: the directory is not empty")),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("{shown}: {error}")),
        }
        io.list(parent).map_err(|error| format!("{}: {error}", parent.display()))?;
        io.create_dir(&self.path).map_err(|error| format!("{shown}: {error}"))?;
        self.made = true;
        Ok(())
    }

    fn fill(&mut self, awaited: Lsn) -> Result<(), String> {
        self.core.log.await_durable(awaited)?;
        let failed = |error: std::io::Error| format!("writing the backup: {error}");
        let log_end = self.frames_end();
        let copies = self.link_or_open().map_err(failed)?;
        for copy in copies {
            self.copy(&copy).or_else(|error| self.copy_remains(copy, error))?;
        }
        for (name, bytes) in std::mem::take(&mut self.attachments) {
            self.write(name, &bytes).map_err(failed)?;
        }
        // The other kinds never leave this process whole, and are verified as they are read.
        if !self.links_remote {
            self.record_extent(log_end).map_err(failed)?;
        }
        let io = &*self.files.io;
        self.files.sync_dir(&self.path).map_err(failed)?;
        let (unfinished, manifest) =
            (self.path.join(NEW_MANIFEST_FILE), self.path.join(MANIFEST_FILE));
        io.rename(&unfinished, &manifest).map_err(failed)?;
        self.names.push(manifest);
        self.names.retain(|name| *name != unfinished);
        self.files.sync_dir(&self.path).map_err(failed)?;
        if self.links_remote || self.is_temporary { Ok(()) } else { self.validate() }
    }

    /// Reads the backup as a start does. One that would be refused is kept, since it has the
    /// store's corruption and may be the last chance to copy the rest.
    fn validate(&mut self) -> Result<(), String> {
        let verdict = validate(&self.files.io, &self.path, false);
        let verdict = verdict.map_err(|error| format!("verifying the backup: {error}"))?;
        if let Some(refusal) = &verdict.refusal {
            self.core.report(&self.files, refusal.clone());
        }
        self.summary.refusal = verdict.refusal;
        Ok(())
    }

    /// Where the durable frames end.
    fn frames_end(&self) -> Lsn {
        let mark = self.core.log.mark();
        let segment = self.core.log.segments.number_of(mark.position.saturating_sub(1));
        let is_unused =
            segment.is_some_and(|it| self.core.log.segments.start(it) + BLOCK == mark.position);
        if is_unused { mark.previous_end } else { mark.position }
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> IoResult<()> {
        let path = self.path.join(name);
        let file = self.files.open(&path, OpenMode::Create)?;
        self.names.push(path);
        file.write_all_at(bytes, 0).and_then(|()| file.sync_data())
    }

    /// Lists the files, and flags the manifest as that of a backup which has this list.
    fn record_extent(&mut self, log_end: Lsn) -> IoResult<()> {
        let unfinished = self.path.join(NEW_MANIFEST_FILE);
        let mut extent = Extent { log_id: self.files.log_id, log_end, files: Vec::new() };
        for path in self.names.iter().filter(|path| **path != unfinished) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let len = self.files.open(path, OpenMode::Read)?.len()?;
            let len = self.required_lens.get(&name).map_or(len, |required| len.min(*required));
            extent.files.push((name, len));
        }
        self.write(EXTENT_FILE, &extent.encode())?;
        flag_as_backup(&*self.files.open(&unfinished, OpenMode::Write)?).map(drop)
    }

    /// Links the files that can be linked, and opens those that must be copied. No file of the
    /// store is deleted meanwhile, and the open ones stay readable for as long as needed.
    fn link_or_open(&mut self) -> IoResult<Vec<Copy>> {
        let core = Arc::clone(&self.core);
        let files = Arc::clone(&self.files);
        let capture = Capture::begin(&core, &files)?;
        let mut copies = Vec::new();
        let mut segments = capture.segments();
        // Read after the list: all log segments but the last are complete, and the durable part of
        // the last is no older than the list.
        let position = core.log.durable();
        self.summary.position = position;
        let first_copied = self.keep_committed(&mut segments, position);
        for state in &segments {
            let Some(file) = core.log.segments.file(state.number) else { continue };
            let from = files.path_of(state.number);
            let covered = u64::from(state.span) * core.log.segments.size();
            if self.is_in_log(state.number) && first_copied.is_some_and(|it| state.number >= it) {
                let start = core.log.segments.start(state.number);
                let to = self.path.join(from.file_name().unwrap_or_default());
                let len = file.len()?.min(covered);
                let bytes = position.saturating_sub(start).clamp(BLOCK, len.max(BLOCK));
                copies.push(Copy { file, to, bytes, len, may_have_gaps: false });
            } else if state.is_remote {
                self.add_remote(&from, file, &mut copies)?;
            } else {
                if self.is_in_log(state.number) {
                    let name = from.file_name().unwrap_or_default().to_string_lossy();
                    let end = match state.summary {
                        Some(summary) => Some(summary.end),
                        // Validating the backup reports a corrupt header.
                        None => {
                            expected_end(&core.log.segments, state.number, covered).unwrap_or(None)
                        }
                    };
                    let start = core.log.segments.start(state.number);
                    self.required_lens.insert(
                        name.into_owned(),
                        end.map_or(BLOCK, |end| end.saturating_sub(start)),
                    );
                }
                // A hint is complete once there is a summary.
                let complete = state.summary.map_or(covered, |_| u64::MAX);
                self.link_or_copy(&from, file, complete, &mut copies)?;
            }
        }
        for name in other_files(capture.list.as_ref()) {
            let from = files.dir.join(&name);
            // Without a checkpoint opening takes longer.
            let may_have_gaps = name.starts_with(CHECKPOINT_PREFIX);
            let file = match files.open(&from, OpenMode::Read) {
                Err(error) if may_have_gaps && error.kind() == ErrorKind::NotFound => continue,
                file => file?,
            };
            let name = if name == MANIFEST_FILE { NEW_MANIFEST_FILE } else { &name };
            let (to, len) = (self.path.join(name), file.len()?);
            copies.push(Copy { file, to, bytes: len, len, may_have_gaps });
        }
        for (from, name) in &self.companions {
            let file = match files.open(from, OpenMode::Read) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => file?,
            };
            let (to, len) = (self.path.join(name), file.len()?);
            copies.push(Copy { file, to, bytes: len, len, may_have_gaps: false });
        }
        Ok(copies)
    }

    /// Leaves out the log's segments that begin behind the durable `position`, and returns the first
    /// one that must be copied: that of the last durable frame. A start or a new leader may
    /// continue right after that frame.
    fn keep_committed(&self, segments: &mut Vec<SegmentState>, position: Lsn) -> Option<u64> {
        let start = |number: u64| self.core.log.segments.start(number);
        segments.retain(|state| !self.is_in_log(state.number) || start(state.number) < position);
        let in_log = segments.iter().map(|state| state.number).filter(|it| self.is_in_log(*it));
        let committed = in_log.clone().filter(|number| start(*number) + BLOCK < position);
        committed.max().or(in_log.min())
    }

    fn is_in_log(&self, number: u64) -> bool {
        crate::format::address::is_in_log(self.core.log.segments.start(number))
    }

    /// An outage must fail the backup, not corrupt it, so a failed download does not count as a
    /// gap.
    fn add_remote(
        &mut self,
        from: &Path,
        file: Arc<dyn File>,
        copies: &mut Vec<Copy>,
    ) -> IoResult<()> {
        let to = self.path.join(from.file_name().unwrap_or_default());
        if let Some((storage, remote)) = self.files.cloud.as_ref().zip(RemoteFile::of(&*file))
            && self.links_remote
        {
            self.summary.remote.add(storage, remote);
            return self.link_or_copy(from, remote.stub(), u64::MAX, copies);
        }
        let file = whole_file(file);
        let len = file.len()?;
        copies.push(Copy { file, to, bytes: len, len, may_have_gaps: false });
        Ok(())
    }

    fn link_or_copy(
        &mut self,
        from: &Path,
        file: Arc<dyn File>,
        max_len: u64,
        copies: &mut Vec<Copy>,
    ) -> IoResult<()> {
        let to = self.path.join(from.file_name().unwrap_or_default());
        let len = file.len()?;
        match self.files.io.hard_link(from, &to) {
            Ok(()) => {
                self.names.push(to);
                self.summary.linked_bytes += len;
            }
            // The causes include another file system, one without links, and too many links. In
            // each case try a copy, which reports its own error if it fails too.
            Err(_) => {
                let len = len.min(max_len);
                copies.push(Copy { file, to, bytes: len, len, may_have_gaps: true });
            }
        }
        Ok(())
    }

    fn copy(&mut self, copy: &Copy) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("{}: {error}", copy.to.display());
        let to = self.files.open(&copy.to, OpenMode::Create).map_err(failed)?;
        // Someone waits for a backup, and it may be on another disk.
        let to = self.core.log.paced(to, DiskWork::Copy, true);
        self.names.push(copy.to.clone());
        let mut buffer = vec![0; COPY_BUFFER_BYTES.min(copy.bytes) as usize];
        let mut at = 0;
        while at < copy.bytes {
            if self.core.is_closed() {
                return Err("the store is being closed".into());
            }
            let chunk = &mut buffer[..COPY_BUFFER_BYTES.min(copy.bytes - at) as usize];
            match copy.file.read_exact_at(chunk, at) {
                Err(error) if copy.may_have_gaps => {
                    let missing = read_around_gaps(&*copy.file, chunk, at);
                    self.summary.unreadable_bytes += missing;
                    if missing > 0 {
                        let (file, what) = (copy.to.clone(), error.to_string());
                        self.core.report(&self.files, Corruption { file, offset: at, what });
                    }
                }
                read => read.map_err(failed)?,
            }
            to.write_all_at(chunk, at).map_err(failed)?;
            at += chunk.len() as u64;
            if at.is_multiple_of(SYNC_INTERVAL_BYTES) {
                to.sync_data().map_err(failed)?;
            }
        }
        if copy.len > copy.bytes {
            // Preallocated like the store's own segment, for writes once the backup is in use.
            to.allocate(copy.len).map_err(failed)?;
        }
        to.sync_data().map_err(failed)?;
        self.summary.copied_bytes += copy.bytes;
        Ok(())
    }

    /// Copies a remote segment again if it has failed because its object is lost.
    fn copy_remains(&mut self, failed: Copy, error: String) -> Result<(), String> {
        let Some(file) = remains_of(&*failed.file) else { return Err(error) };
        let len = self.io().remove(&failed.to).and_then(|()| file.len());
        let len = len.map_err(|error| format!("{}: {error}", failed.to.display()))?;
        self.names.pop();
        self.summary.unreadable_bytes += failed.bytes;
        let what = "its object in the cloud tier is missing or truncated".to_owned();
        self.core.report(&self.files, Corruption { file: failed.to.clone(), offset: BLOCK, what });
        self.copy(&Copy { file, bytes: len, len, ..failed })
    }

    /// Removes the files written so far, the manifest first.
    fn discard(&self) {
        let io = self.io();
        for name in self.names.iter().rev() {
            drop(io.remove(name));
        }
        if self.made {
            drop(io.remove_dir(&self.path));
        } else {
            drop(self.files.sync_dir(&self.path));
        }
    }
}

/// Reads `bytes` block by block after a whole read has failed. Fills unreadable blocks with zeros
/// and returns their total length.
fn read_around_gaps(file: &dyn File, bytes: &mut [u8], from: u64) -> u64 {
    let mut missing = 0;
    for (block, at) in bytes.chunks_mut(BLOCK as usize).zip((from..).step_by(BLOCK as usize)) {
        if file.read_exact_at(block, at).is_err() {
            block.fill(0);
            missing += block.len() as u64;
        }
    }
    missing
}

impl Engine {
    /// Writes a backup to the directory `path`, on a thread of its own. The backup is the store's
    /// state at one moment, not before this call, and opens like any other store. `path` must be
    /// absolute, and either empty or absent with an existing parent.
    ///
    /// Sealed segments are hard links to the store's own files where the file system allows that,
    /// else copies; `companions` are copied as they are. `done` is called once with the summary or
    /// the error, from that thread or at once. An error leaves nothing behind.
    pub fn backup(&self, path: &Path, companions: Vec<Companion>, done: BackupDone) {
        self.backup_with(path, companions, Vec::new(), done);
    }

    /// [`Engine::backup`], with further files that are written before the backup is complete.
    pub fn backup_with(
        &self,
        path: &Path,
        companions: Vec<Companion>,
        attachments: Vec<Attachment>,
        done: BackupDone,
    ) {
        let mut backup = self.new_backup(path, companions);
        backup.attachments = attachments;
        self.start_backup(backup, self.core().log.written(), done);
    }

    /// [`Engine::backup`] of what is durable now, without waiting for other writes. Those of a
    /// leader may not be committed until another node has received this backup.
    ///
    /// Remote segments are not downloaded: read the files through
    /// [`BackupSummary::remote`](crate::BackupSummary::remote).
    pub fn backup_committed(&self, path: &Path, done: BackupDone) {
        let mut backup = self.new_backup(path, Vec::new());
        backup.links_remote = true;
        self.start_backup(backup, 0, done);
    }

    /// The directory's lock, which a backup keeps while it reads the store's files.
    pub(crate) fn lock_for_backup(&self) -> Result<Arc<dyn LockGuard>, String> {
        let lock = self.threads.lock().filter(|_| !self.core().is_closed());
        lock.ok_or_else(|| "the store is closed".into())
    }

    /// A backup to `path` that has not begun.
    pub(crate) fn new_backup(&self, path: &Path, companions: Vec<Companion>) -> Backup {
        Backup::new(Arc::clone(self.core()), Arc::clone(self.files()), path.to_owned(), companions)
    }

    /// The backup is taken once the log is durable up to `awaited`.
    fn start_backup(&self, backup: Backup, awaited: Lsn, done: BackupDone) {
        let lock = match self.lock_for_backup() {
            Ok(lock) => lock,
            Err(why) => return done(Err(why)),
        };
        if self.backing_up.swap(true, Ordering::AcqRel) {
            return done(Err("a backup is already in progress".into()));
        }
        // Taken by the thread, or below if that cannot be started.
        let done = Arc::new(Mutex::new(Some(done)));
        let (running, last) = (Arc::clone(&self.backing_up), Arc::clone(&done));
        let started = self.threads.start_unlocked("ferric-backup", move || {
            let outcome = backup.run(awaited);
            drop(lock);
            running.store(false, Ordering::Release);
            if let Some(done) = last.lock().take() {
                done(outcome);
            }
        });
        if let Err(error) = started {
            self.backing_up.store(false, Ordering::Release);
            if let Some(done) = done.lock().take() {
                done(Err(format!("starting a thread: {error}")));
            }
        }
    }
}

/// Names of the files other than segments: the checkpoints that the list names, the list, and
/// the manifest.
fn other_files(list: Option<&SegmentsFile>) -> Vec<String> {
    let mut names = Vec::new();
    if let Some(list) = list {
        let ids = [list.newest, list.older];
        let checkpoint = |id: &u64| format!("{CHECKPOINT_PREFIX}{id:012x}");
        names.extend(ids.iter().filter(|id| **id != 0).map(checkpoint));
        names.push(LIST.to_owned());
    }
    names.push(MANIFEST_FILE.to_owned());
    names
}
