//! Uploads snapshots: the files that the last one lacks, and then a manifest.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::sync::Arc;

use ferric_engine::history::SnapshotFile;

use super::memory::{COPIES, Memory};
use super::retention::{self, RetentionPlan};
use super::shared::{Backoff, Claim, Role, Shared, Worker};
use crate::objects::{End, FileEntry, Manifest, Part, PartId, SnapshotId, Source, compress};
use crate::{Error, Result};

const MAX_RETRY_DELAY_MS: u64 = 60_000;
/// The maximum time between two checks for expired or missing objects.
const COLLECT_INTERVAL_MS: u64 = 3_600_000;
/// After more consecutive replacements than this, a server uploads a full snapshot, so that older
/// timelines can expire.
const MAX_SPANS: usize = 8;

/// The snapshotter's state in one epoch.
struct Work {
    claim: Claim,
    /// The newest snapshot that has all its parts.
    newest: Option<Source>,
    /// Unchanging files that need no upload: those of `newest`, and of failed attempts since.
    uploaded: HashMap<(String, u128), Vec<Part>>,
    /// A snapshot whose files are uploaded. It is published once the log has reached it.
    pending: Option<Manifest>,
    /// The ticket of the requests that `pending` answers.
    ticket: u64,
    /// Whether an attempt to publish `pending` may have taken effect, or may still.
    is_sent: bool,
    next_serial: u64,
    collect_at_ms: u64,
}

/// Takes snapshots and enforces the retention, while this server is the writer.
pub struct Snapshotter {
    shared: Arc<Shared>,
    work: Option<Work>,
    retries: Backoff,
}

impl Snapshotter {
    pub(super) fn new(shared: Arc<Shared>) -> Snapshotter {
        let retries =
            Backoff::new(Worker::Snapshotter, "taking or deleting snapshots", MAX_RETRY_DELAY_MS);
        Snapshotter { shared, work: None, retries }
    }

    /// Does the work that is due, which may take long. Returns whether more can be done at once.
    pub fn step(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        let Some(claim) = shared.state.lock().claim.clone() else {
            self.work = None;
            return self.retries.note(&shared, Ok(false));
        };
        if !self.retries.is_due(&shared) {
            return false;
        }
        let outcome = self.advance(&claim);
        if matches!(outcome, Err(Error::Superseded)) {
            shared.update(|state| state.claim.take_if(|own| own.epoch == claim.epoch));
        }
        self.retries.note(&shared, outcome)
    }

    fn advance(&mut self, claim: &Claim) -> Result<bool> {
        let shared = &*self.shared;
        let Some(work) = self.work.as_mut().filter(|work| work.claim.epoch == claim.epoch) else {
            let mut work = Work {
                claim: claim.clone(),
                newest: None,
                uploaded: HashMap::new(),
                pending: None,
                ticket: 0,
                is_sent: false,
                next_serial: 0,
                collect_at_ms: 0,
            };
            work.set_newest(shared, retention::newest_complete(&claim.folder)?);
            self.work = Some(work);
            return Ok(true);
        };
        let Some(end) = shared.state.lock().end else { return Ok(false) };
        if work.pending.is_some() {
            return work.publish(shared, &end);
        }
        // Collect before a snapshot too, or attempts that keep failing would fill the bucket.
        let now_ms = shared.steady_ms();
        if now_ms >= work.collect_at_ms
            && shared.engine()?.is_clock_steady()
            && shared.state.lock().is_unfenced_at(now_ms)
        {
            let interval_ms = COLLECT_INTERVAL_MS.min(shared.settings.retention_ms / 4);
            work.collect_at_ms = shared.steady_ms() + interval_ms;
            work.collect(shared)?;
        }
        if !work.is_due(shared, &end)? {
            return Ok(false);
        }
        work.pending = Some(work.upload(shared)?);
        Ok(true)
    }
}

impl Work {
    fn set_newest(&mut self, shared: &Shared, newest: Option<Source>) {
        let own = newest.iter().filter(|source| !source.id.is_link());
        let files = own.flat_map(|source| &source.manifest.files);
        let unchanging = files.filter(|file| file.fingerprint != 0);
        self.uploaded =
            unchanging.map(|it| ((it.name.clone(), it.fingerprint), it.parts.clone())).collect();
        shared.update(|state| {
            if state.holds(&self.claim) {
                state.snapshot = newest.as_ref().map(|source| source.id);
            }
        });
        self.newest = newest;
    }

    fn collect(&mut self, shared: &Shared) -> Result<()> {
        let plan = RetentionPlan::take(&self.claim, shared)?;
        let id = |source: &Option<Source>| source.as_ref().map(|source| source.id);
        if id(&plan.newest) != id(&self.newest) {
            self.set_newest(shared, plan.newest.clone());
        }
        if shared.state.lock().is_deleting_refused {
            return self.renew_old_parts(shared, plan.now_ms);
        }
        let kept = self.uploaded.values().flatten().map(|part| part.id);
        shared.unless_deleting_refused(plan.collect(shared, &self.claim, kept))
    }

    /// A bucket's rules delete objects by their age, so no snapshot may depend on an old one.
    fn renew_old_parts(&mut self, shared: &Shared, now_ms: u64) -> Result<()> {
        let Some(Source { folder, manifest, .. }) = &self.newest else { return Ok(()) };
        let Some(oldest) = manifest.parts().map(|part| part.id).min() else { return Ok(()) };
        let uploaded_ms = folder.uploaded_ms(&folder.part_name(oldest))?;
        if uploaded_ms.is_none_or(|at| at + shared.settings.retention_ms <= now_ms) {
            self.uploaded.clear();
            shared.update(|state| state.snapshots.add(None));
        }
        Ok(())
    }

    fn is_due(&self, shared: &Shared, end: &End) -> Result<bool> {
        let (settings, engine) = (&shared.settings, shared.engine()?);
        let (committed, durable) = (engine.committed(), engine.durable());
        // Only a chunk shows that the run is this store's, and not a copy's.
        if committed.frame < end.run || end.chunk.is_none() && settings.node.is_none() {
            return Ok(false);
        }
        let Some(newest) = self.newest.as_ref().filter(|it| it.id.frame >= end.run) else {
            return Ok(true);
        };
        let state = shared.state.lock();
        if state.snapshots.is_pending() {
            return Ok(durable >= state.snapshot_lsn);
        }
        // A copy must not keep the original's objects from expiring for long.
        if newest.id.is_link() && (state.role != Role::Owner || newest.spans.len() > MAX_SPANS) {
            return Ok(true);
        }
        let newest = &newest.manifest;
        let logged = committed.address.saturating_sub(newest.position.address);
        let is_old = shared.now_ms().abs_diff(newest.id.taken_ms) >= settings.snapshot_interval_ms;
        let is_long = || logged > settings.snapshot_log_bytes && logged > newest.bytes();
        Ok(committed.frame > newest.id.frame && (is_old || is_long()))
    }

    fn upload(&mut self, shared: &Shared) -> Result<Manifest> {
        let engine = shared.engine_of(&self.claim.folder)?;
        let state = shared.state.lock();
        self.ticket = state.snapshots.ticket();
        self.uploaded
            .retain(|_, parts| parts.iter().all(|it| !state.corrupt_parts.contains(&it.id)));
        drop(state);
        let (snapshot, shards) = (engine.snapshot()?, engine.shards() as u64);
        drop(engine);
        let (frame, epoch) = (snapshot.position.frame, self.claim.epoch.number);
        // Of two snapshots at one frame the later must sort last, whatever the clock says.
        let same = self.claim.folder.snapshots()?.into_iter().rfind(|it| it.frame == frame);
        let taken_ms = shared.now_ms().max(same.map_or(0, |it| it.taken_ms + 1));
        let id = SnapshotId { frame, taken_ms, epoch };
        // By value, so that each file is released as soon as it has been sent.
        let files = snapshot.files.into_iter().map(|file| self.upload_file(shared, &file));
        Ok(Manifest {
            id,
            position: snapshot.position,
            previous_end: snapshot.previous_end,
            store: snapshot.manifest,
            shards,
            spaces: shared.settings.spaces.into(),
            files: files.collect::<Result<_>>()?,
        })
    }

    fn upload_file(&mut self, shared: &Shared, file: &SnapshotFile) -> Result<FileEntry> {
        let (name, fingerprint) = (file.name().to_owned(), file.fingerprint().unwrap_or(0));
        let key = (name.clone(), fingerprint);
        if let Some(parts) = self.uploaded.get(&key) {
            return Ok(FileEntry { name, fingerprint, parts: parts.clone() });
        }
        let (len, is_intact) = match file.verify() {
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                let Some(len) = file.corrupt_len() else { return Err(error.into()) };
                log::warn!("archive: {error}; the snapshot lacks what FERRICSTORE.DAMAGED lists");
                (len, false)
            }
            len => (len?, true),
        };
        // A corrupt file is not reused, because it may be repaired.
        let fingerprint = if is_intact { fingerprint } else { 0 };
        let read = if is_intact { SnapshotFile::read } else { SnapshotFile::read_corrupt };
        let mut memory = Memory::new(&*shared.engine()?);
        let part_bytes = memory.part_bytes();
        memory.reserve(shared, COPIES * part_bytes.min(len))?;
        let (mut parts, mut bytes) = (Vec::new(), Vec::new());
        for offset in (0..len).step_by(part_bytes as usize) {
            if shared.update(|state| state.is_stopping || !state.holds(&self.claim)) {
                return Err(Error::Superseded);
            }
            bytes.resize(part_bytes.min(len - offset) as usize, 0);
            read(file, &mut bytes, offset)?;
            let (object, folder) = (compress(&bytes)?, &self.claim.folder);
            let id = PartId { epoch: self.claim.epoch.number, serial: self.next_serial };
            self.next_serial += 1;
            parts.push(Part { id, len: bytes.len() as u64, crc: crc32c::crc32c(&object).into() });
            // No other writer has this epoch, so a name that is taken is from this very call.
            folder.create(&folder.part_name(id), object)?;
        }
        if fingerprint != 0 {
            self.uploaded.insert(key, parts.clone());
        }
        Ok(FileEntry { name, fingerprint, parts })
    }

    /// A manifest must not name a state that the archived log has not been compared with. Once
    /// sent, it is sent until it is known to exist: a late one would name deleted parts.
    fn publish(&mut self, shared: &Shared, end: &End) -> Result<bool> {
        let Some(manifest) = &self.pending else { return Ok(false) };
        if !self.is_sent && manifest.id.frame < end.run {
            self.pending = None;
            return Ok(true);
        } else if manifest.id.frame > end.position.frame {
            return Ok(false);
        }
        self.claim.folder.confirm(&self.claim.epoch)?;
        self.is_sent = true;
        self.claim.folder.publish(manifest)?;
        let (files, last) = (manifest.files.len(), manifest.id.frame - 1);
        log::info!("archive: stored a snapshot of {files} files, up to frame {last}");
        self.is_sent = false;
        let folder = self.claim.folder.clone();
        let source =
            |manifest: Manifest| Source { id: manifest.id, folder, manifest, spans: Vec::new() };
        let newest = self.pending.take().map(source);
        self.set_newest(shared, newest);
        let callers = shared.update(|state| state.snapshots.complete(self.ticket));
        callers.into_iter().for_each(|done| done(Ok(())));
        Ok(true)
    }
}
