//! Writes a snapshot's files, and appends the later frames to them.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use ferric_engine::history::{Appender, LogPosition, TIMELINE_FILE, Timeline, frames};
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::origin::{ARCHIVE_MARKER, Marker};
use ferric_engine::tools::{Progress, is_auxiliary_file};
use ferric_engine::{Clock, CloudTier, Options};

use super::cut::Cut;
use super::plan::{Plan, plan_for};
use super::stream::ChunkStream;
use super::tiering::Tiering;
use super::{OnProgress, Target};
use crate::marker::ArchiveMarker;
use crate::objects::{
    FileEntry, Folder, Lease, MAX_PARALLEL, Manifest, Parent, Source, Span, frame_time_ms,
    is_store_file,
};
use crate::{Archive, Error, Result};

const MANIFEST: &str = "STORE";
/// A lease lasts an hour, and is renewed when half of that is left.
const LEASE_MS: u64 = 3_600_000;
/// The maximum number of snapshots that are tried if some are corrupt.
const MAX_SNAPSHOTS: usize = 3;
/// Blocks of this size that are all zeros are left as holes, as they are in merged segments.
const HOLE_BYTES: usize = 64 << 10;

/// The parameters of a restore.
pub struct Request<'a> {
    /// The state to restore.
    pub target: Target,
    /// `None` for the timeline that was in use then.
    pub timeline: Option<Timeline>,
    /// The file system to write to.
    pub io: Arc<dyn Io>,
    /// An existing directory without a store.
    pub dir: &'a Path,
    /// Takes the data beyond its local limit. The restored store then needs it.
    pub tier: Option<Arc<CloudTier>>,
    /// The clock for the expiry of leases.
    pub clock: Arc<dyn Clock>,
    /// [`crate::Archiver::holder`] if the store is to replace the archive's owner, and else 0.
    pub succeeds: u64,
    /// Receives progress reports.
    pub progress: &'a mut OnProgress<'a>,
}

/// A store that has been written, and has yet to be opened.
#[derive(Clone, Debug)]
pub struct Restored {
    /// The timeline that it was restored from.
    pub timeline: Timeline,
    /// Its last frame.
    pub frame: u64,
    /// When the last frame was written, or the snapshot taken, in Unix milliseconds.
    pub time_ms: u64,
    /// The shard count of its checkpoint.
    pub shards: u16,
    /// The number of databases that it needs.
    pub spaces: u16,
    /// Messages for the user.
    pub notes: Vec<String>,
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// Whether a directory has a store, or a part of one. A missing directory has none.
///
/// # Errors
/// The directory cannot be listed.
pub fn is_store(io: &dyn Io, dir: &Path) -> std::io::Result<bool> {
    let is_part = |name: &str| name == MANIFEST || name == "MEMBER" || is_store_file(name);
    match io.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        files => Ok(files?.iter().any(|path| is_part(name_of(path)))),
    }
}

/// Removes the files of an unfinished restore.
///
/// # Errors
/// Any I/O error.
pub fn remove_store(io: &dyn Io, dir: &Path) -> std::io::Result<()> {
    let is_other = |name: &str| {
        [MANIFEST, TIMELINE_FILE, ARCHIVE_MARKER].contains(&name) || is_auxiliary_file(name)
    };
    let mut files = io.list(dir)?;
    files.retain(|path| is_store_file(name_of(path)) || is_other(name_of(path)));
    files.sort_by_key(|path| name_of(path) != MANIFEST);
    files.iter().try_for_each(|path| io.remove(path))?;
    io.sync_dir(dir)
}

/// Returns the options for opening the partly restored store.
pub type StoreOptions<'a> = dyn Fn(&Restored) -> Options + 'a;

/// Writes the requested state to the directory. Without a cloud tier the store's manifest comes
/// last, and the store is not opened. An error may leave files: see [`remove_store`].
///
/// # Errors
/// The directory has a store, the archive lacks the state, or an object is corrupt.
pub fn download(
    archive: &Archive,
    request: &mut Request<'_>,
    options: &StoreOptions<'_>,
) -> Result<Restored> {
    if is_store(&*request.io, request.dir)? {
        let text = format!("{} already holds a store", request.dir.display());
        return Err(std::io::Error::new(ErrorKind::AlreadyExists, text).into());
    }
    let mut plan = plan_for(archive, request.timeline, request.target)?;
    let folder = archive.folder(plan.timeline);
    let mut first_error = None;
    for id in plan.snapshots.clone().into_iter().take(MAX_SNAPSHOTS) {
        let outcome = folder.source(id).and_then(|source| {
            let (leases, is_leasing, source) = (Vec::new(), true, &source);
            let mut job = Job { source, request, options, tiering: None, leases, is_leasing };
            let outcome = job.run(&folder, &plan);
            // Errors are ignored, because leases expire anyway.
            job.leases.iter().for_each(|lease| drop(folder.delete(&lease.name)));
            outcome
        });
        match outcome {
            Err(error) if error.is_loss() => {
                remove_store(&*request.io, request.dir)?;
                plan.notes.push(format!("{error}, so an older snapshot was used"));
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(error),
            Ok(restored) => return Ok(restored),
        }
    }
    Err(first_error.unwrap_or(Error::NotRestorable("no snapshot leads to that state".into())))
}

/// Adds the space that the restore needs to a disk-full error.
fn with_size(error: Error, bytes: u64, is_tiered: bool) -> Error {
    match error {
        Error::Local(cause) if cause.kind() == ErrorKind::StorageFull => {
            let text = match is_tiered {
                true => format!(
                    "{cause}: the disk must hold the most that the archived server kept on its \
                     own, and a quarter of the local limit more"
                ),
                false => format!(
                    "{cause}: the snapshot takes up to {} MiB, and the log after it takes more. \
                     With a local limit for the cloud tier, the disk need not hold all of it",
                    bytes.div_ceil(1 << 20)
                ),
            };
            std::io::Error::new(cause.kind(), text).into()
        }
        error => error,
    }
}

/// A restore from one snapshot.
struct Job<'j, 'a> {
    source: &'j Source,
    request: &'j mut Request<'a>,
    options: &'j StoreOptions<'j>,
    tiering: Option<Tiering>,
    leases: Vec<Lease>,
    /// False if the credentials do not allow it.
    is_leasing: bool,
}

impl Job<'_, '_> {
    /// `own` is the folder of the plan's timeline.
    fn run(&mut self, own: &Folder, plan: &Plan) -> Result<Restored> {
        let Source { id, folder, manifest, .. } = self.source;
        self.keep_leased(manifest)?;
        // Retention reads the leases after it has deleted manifests.
        if !folder.exists(&folder.manifest_name(manifest.id))? {
            return Err(ferric_bucket::Error::NotFound(folder.manifest_name(manifest.id)).into());
        }
        let (tier, dir) = (self.request.tier.as_ref(), self.request.dir);
        self.tiering = tier.and_then(|tier| Tiering::new(tier, dir, manifest.bytes()));
        if self.tiering.is_some() {
            self.write_manifest(&manifest.store)?;
        }
        let mut progress = Progress { stage: "snapshot", done: 0, total: manifest.bytes() };
        for file in &manifest.files {
            let written = self.write_file(manifest, file, &mut progress);
            written.map_err(|error| with_size(error, manifest.bytes(), self.tiering.is_some()))?;
        }
        let mut restored = Restored {
            timeline: plan.timeline,
            frame: manifest.id.frame - 1,
            time_ms: manifest.id.taken_ms,
            shards: manifest.shards as u16,
            spaces: manifest.spaces as u16,
            notes: plan.notes.clone(),
        };
        let log = self.append_log(own, plan, &mut restored).map_err(|error| {
            if !error.is_loss() {
                return with_size(error, manifest.bytes(), self.tiering.is_some());
            }
            // An older snapshot would need the same chunk.
            let span = self.source.spans.iter().find(|span| restored.frame + 1 < span.end);
            Error::NotRestorable(format!(
                "{error}. `--timeline {} --frame {}` restores the last state before it, of {}",
                span.map_or(plan.timeline, |span| span.timeline),
                restored.frame,
                crate::time::show(restored.time_ms)
            ))
        })?;
        let position = log.position();
        let parent = Some(Parent { timeline: plan.timeline, snapshot: *id, position });
        let marker = Marker::new(Arc::clone(&self.request.io), dir, ARCHIVE_MARKER);
        ArchiveMarker { succeeds: self.request.succeeds, parent, ..ArchiveMarker::default() }
            .write(&marker)?;
        if self.tiering.is_none() {
            self.write_manifest(&log.manifest())?;
        }
        self.request.io.sync_dir(dir)?;
        Ok(restored)
    }

    fn write_manifest(&self, bytes: &[u8]) -> Result<()> {
        let (io, dir) = (&*self.request.io, self.request.dir);
        io.sync_dir(dir)?;
        io.open(&dir.join(MANIFEST), OpenMode::Create)?.write_durable(bytes, 0)?;
        Ok(io.sync_dir(dir)?)
    }

    fn keep_leased(&mut self, manifest: &Manifest) -> Result<()> {
        let now_ms = self.request.clock.now_ms();
        let is_due = self.leases.last().is_none_or(|it| it.expires_ms < now_ms + LEASE_MS / 2);
        if is_due && self.is_leasing {
            match self.source.folder.lease(manifest, now_ms + LEASE_MS) {
                Ok(lease) => self.leases.push(lease),
                // A read-only or full bucket can be restored from. If an object expires
                // meanwhile, the restore fails and names it.
                Err(Error::Bucket(_)) => self.is_leasing = false,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn write_file(
        &mut self,
        manifest: &Manifest,
        entry: &FileEntry,
        progress: &mut Progress,
    ) -> Result<()> {
        let path = self.request.dir.join(&entry.name);
        let file = self.request.io.open(&path, OpenMode::Create)?;
        let (mut offset, len) = (0, entry.parts.iter().map(|part| part.len).sum::<u64>());
        for parts in entry.parts.chunks(MAX_PARALLEL) {
            self.keep_leased(manifest)?;
            let names: Vec<_> =
                parts.iter().map(|part| self.source.folder.part_name(part.id)).collect();
            for (part, object) in parts.iter().zip(self.source.folder.get_all(&names)) {
                for block in self.source.folder.decode_part(part, &object?)?.chunks(HOLE_BYTES) {
                    let end = offset + block.len() as u64;
                    if end == len || block != &[0; HOLE_BYTES][..block.len()] {
                        file.write_all_at(block, offset)?;
                    }
                    offset = end;
                }
                progress.done += part.len;
                (self.request.progress)(*progress)?;
            }
        }
        file.sync_data()?;
        drop(file);
        let mut check = || (self.request.progress)(*progress);
        self.tiering.as_mut().map_or(Ok(()), |tiering| tiering.take(&path, len, &mut check))
    }

    fn open_log(
        &mut self,
        manifest: &Manifest,
        at: LogPosition,
        previous_end: u64,
    ) -> Result<Appender> {
        let (io, dir) = (Arc::clone(&self.request.io), self.request.dir);
        if let Some(tiering) = &mut self.tiering {
            tiering.begin_portion(&*io, dir, at.address);
        }
        Ok(Appender::open(io, dir, &manifest.store, at, previous_end)?)
    }

    /// Moves data to the cloud tier, and begins the next portion of the log.
    fn make_space(
        &mut self,
        mut log: Appender,
        manifest: &Manifest,
        restored: &Restored,
        progress: Progress,
    ) -> Result<Appender> {
        log.sync()?;
        let position = log.position();
        drop(log);
        if let Some(tiering) = &mut self.tiering {
            let report = &mut *self.request.progress;
            tiering.make_space((self.options)(restored), &mut || report(progress))?;
        }
        self.open_log(manifest, position, position.address)
    }

    /// Appends the spans of a link, and then the timeline's own frames.
    fn append_log(
        &mut self,
        own: &Folder,
        plan: &Plan,
        restored: &mut Restored,
    ) -> Result<Appender> {
        let Source { id, manifest, spans, .. } = self.source;
        let mut log = self.open_log(manifest, manifest.position, manifest.previous_end)?;
        let total = plan.end_frame.saturating_sub(manifest.position.frame);
        for &Span { timeline, end } in spans {
            let folder = own.sibling(timeline);
            let mut cut = Cut::new(&folder, u64::MAX, &[], 0, 0);
            log = self.append_span(log, &mut cut, (end, total), restored)?;
        }
        let uploaded_ms = own.uploaded_ms(&own.manifest_name(*id))?.unwrap_or(0);
        let mut cut = Cut::new(own, plan.end_ms, &plan.skews, id.taken_ms, uploaded_ms);
        log = self.append_span(log, &mut cut, (plan.end_frame, total), restored)?;
        restored.notes.append(&mut cut.notes);
        (self.request.progress)(Progress { stage: "frames", done: total, total })?;
        log.sync()?;
        Ok(log)
    }

    /// Appends the frames of the cut's timeline before `end`, or before the cut.
    fn append_span(
        &mut self,
        mut log: Appender,
        cut: &mut Cut<'_>,
        (end, total): (u64, u64),
        restored: &mut Restored,
    ) -> Result<Appender> {
        let manifest = &self.source.manifest;
        let mut chunks = ChunkStream::new(cut.folder, log.position().frame);
        let progress = |log: &Appender| Progress {
            stage: "frames",
            done: log.position().frame - manifest.position.frame,
            total,
        };
        while log.position().frame < end {
            self.keep_leased(manifest)?;
            let next = log.position().frame;
            let chunk = chunks.holding(next)?;
            restored.spaces = restored.spaces.max(chunk.header.spaces);
            for frame in frames(&chunk.bytes).skip_while(|frame| frame.number() < next) {
                let time_ms = frame_time_ms(&frame, chunk.header.clock_ms);
                if frame.number() >= end || cut.is_reached(&chunk, frame.number(), time_ms)? {
                    return Ok(log);
                }
                log.append(&frame).map_err(|error| match error.kind() {
                    ErrorKind::InvalidData => Error::damaged(&chunk.name, error),
                    _ => error.into(),
                })?;
                (restored.frame, restored.time_ms) = (frame.number(), time_ms);
                if self.tiering.as_ref().is_some_and(|it| it.is_portion_over(frame.address())) {
                    let progress = progress(&log);
                    log = self.make_space(log, manifest, restored, progress)?;
                }
            }
            if log.position().frame == next {
                return Err(Error::damaged(&chunk.name, format!("it lacks frame {next}")));
            }
            (self.request.progress)(progress(&log))?;
        }
        Ok(log)
    }
}
