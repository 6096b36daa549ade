//! Uploads the log, one chunk after another.

use std::sync::Arc;

use ferric_engine::history::LogPosition;

use super::passive::WriterProgress;
use super::pending::PendingChunk;
use super::shared::{Backoff, Claim, Phase, Role, Shared, Status, Worker};
use super::{PIN, lineage};
use crate::objects::{ChunkHeader, End, Folder, MAX_OVERLAP, SnapshotId};
use crate::{Error, Result};

const MAX_RETRY_DELAY_MS: u64 = 2000;
/// A writer confirms its epoch before a chunk if it has not done so for this long.
const CONFIRM_INTERVAL_MS: u64 = 10_000;
/// A leader that still lacks archived frames after this long has been rolled back.
const MAX_LEADER_LAG_MS: u64 = 60_000;

/// The uploader's view of the archive since it last read the archive's state.
pub(super) struct Session {
    pub folder: Folder,
    /// The coordinator's assignment that it belongs to.
    assignment: u64,
    /// Whether this server becomes the writer as soon as its role is known.
    is_entitled: bool,
    /// The newest epoch that has been seen.
    pub newest_epoch: u64,
    /// `None` on a passive node.
    pub claim: Option<Claim>,
    pub end: Option<End>,
    /// Whether the archive's last chunk could not be read.
    is_end_corrupt: bool,
    /// Since when `end` has been ahead of this node's log, so that they could not be compared.
    unchecked_since_ms: Option<u64>,
    /// Earlier frames must not be uploaded, such as those that were written without this archive.
    pub first_replayable: u64,
    /// Whether to leave a gap if the next frames are gone. Another node may still have them.
    pub may_skip: bool,
    pub watch: WriterProgress,
    pending: Option<PendingChunk>,
    /// A chunk that has arrived, and when. It counts as archived once it is certain that no
    /// replacement has read the archive without it.
    unconfirmed: Option<(ChunkHeader, u64)>,
    confirmed_ms: Option<u64>,
    pub cut_ms: Option<u64>,
}

/// Uploads committed frames, or stands by while another node does.
pub struct Uploader {
    shared: Arc<Shared>,
    session: Option<Session>,
    retries: Backoff,
    /// When another node last took over from this one.
    displaced_at_ms: Option<u64>,
    was_refusing: bool,
}

impl Uploader {
    pub(super) fn new(shared: Arc<Shared>) -> Uploader {
        Uploader {
            shared,
            session: None,
            retries: Backoff::new(Worker::Uploader, "uploading the log", MAX_RETRY_DELAY_MS),
            displaced_at_ms: None,
            was_refusing: false,
        }
    }

    /// Does the work that is due, which may block. Returns whether more can be done at once.
    pub fn step(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        lineage::retry_saving(&shared);
        // Also starts the clock of the lag.
        let Status { is_refusing_writes, .. } = shared.status();
        if !std::mem::replace(&mut self.was_refusing, is_refusing_writes) && is_refusing_writes {
            log::error!("archive: the backlog is full, so writes are refused until it is uploaded");
        }
        let (now_ms, opening) = (shared.steady_ms(), shared.state.lock().openings);
        if !self.retries.is_due(&shared) {
            return false;
        }
        let assignment = shared.state.lock().assignments;
        let outcome = self.advance(assignment);
        let is_closed = shared.engine().map_or(true, |engine| engine.is_closed());
        let is_reopened = is_closed || shared.state.lock().openings != opening;
        match &outcome {
            // The files of a store that is being replaced prove nothing.
            Err(Error::Diverged | Error::Local(_)) if is_reopened => return false,
            Err(Error::Foreign(_)) => {
                // The coordinator detects this too, and stops.
                shared.assign(None);
                return false;
            }
            Err(error @ (Error::Superseded | Error::Diverged)) => {
                let was_writer = self.session.take().is_some_and(|session| session.claim.is_some());
                self.displaced_at_ms = if was_writer { Some(now_ms) } else { self.displaced_at_ms };
                let callers = shared.update(|state| {
                    if state.assignments != assignment {
                        return Vec::new();
                    }
                    (state.phase, state.claim) = (Phase::Starting, None);
                    state.is_diverged = matches!(error, Error::Diverged);
                    (state.needs_coordinator, state.must_reread_owners) = (true, true);
                    // Otherwise nodes that were all asked for a snapshot would take turns forever.
                    state.cancel_requests()
                });
                callers.into_iter().for_each(|done| done(Err(error.to_string())));
            }
            // While the bucket does not answer, a lack of progress says nothing about the writer.
            Err(_) => self.session.iter_mut().for_each(|session| session.watch.reset()),
            Ok(_) => {}
        }
        self.retries.note(&shared, outcome)
    }

    fn advance(&mut self, assignment: u64) -> Result<bool> {
        let shared = Arc::clone(&self.shared);
        self.session.take_if(|session| session.assignment != assignment);
        let state = shared.state.lock();
        let (timeline, role) = (state.timeline.filter(|_| !state.is_diverged), state.role);
        drop(state);
        let Some(timeline) = timeline else { return Ok(false) };
        let Some(session) = &mut self.session else {
            self.session = Some(self.connect(shared.archive.folder(timeline), assignment)?);
            return Ok(true);
        };
        session.check_end(&shared)?;
        if role == Role::Unknown {
            return Ok(false);
        } else if session.is_entitled {
            return session.take_over(&shared).map(|()| true);
        }
        match session.claim.clone() {
            Some(claim) if shared.state.lock().holds(&claim) => session.upload(&shared, &claim),
            Some(_) => Err(Error::Superseded),
            None => session.stand_by(&shared, self.displaced_at_ms),
        }
    }

    /// Reads the archive's state, and compares it with the log.
    fn connect(&self, folder: Folder, assignment: u64) -> Result<Session> {
        let shared = &*self.shared;
        let identity = shared.engine_of(&folder)?.identity().to_bytes();
        shared.archive.adopt(&identity, shared.settings.group)?;
        let newest_epoch = folder.newest_epoch()?;
        let (node, engine) = (shared.settings.node.as_deref(), shared.engine_of(&folder)?);
        let committed = engine.committed().frame;
        let saved = engine.saved_pin(PIN).map_or(committed, |pin| pin.frame.min(committed));
        drop(engine);
        let mut session = Session {
            folder,
            assignment,
            is_entitled: false,
            newest_epoch,
            claim: None,
            end: None,
            is_end_corrupt: false,
            unchecked_since_ms: None,
            first_replayable: if node.is_none() { saved } else { 0 },
            may_skip: node.is_none(),
            watch: WriterProgress::default(),
            pending: None,
            unconfirmed: None,
            confirmed_ms: None,
            cut_ms: None,
        };
        // Before the claim, so that a copy of the store does not disturb the original.
        session.find_end(shared)?;
        let writer =
            || Ok::<_, Error>(session.folder.intact_epoch(newest_epoch)?.map(|it| it.writer));
        session.is_entitled = node.is_none() || newest_epoch == 0 || writer()?.as_deref() == node;
        session.read_report(shared)?;
        shared.update_for(&session.folder, |state| {
            state.phase = if session.is_entitled { Phase::Starting } else { Phase::Passive };
            (state.is_recognized, state.needs_coordinator) = (true, true);
            let is_empty = session.end.is_none() && !session.is_end_corrupt;
            if state.end.take_if(|end| is_empty && end.chunk.is_some()).is_some() {
                log::error!("archive: it has been emptied, so earlier states cannot be restored");
                state.gaps += 1;
            }
        });
        Ok(session)
    }
}

impl Session {
    /// Reads the result of the last verification from the archive.
    pub(super) fn read_report(&self, shared: &Shared) -> Result<()> {
        if shared.settings.verify_rate > 0
            && let Some(report) = self.folder.report()?
        {
            shared.update_for(&self.folder, |state| state.take_report(report));
        }
        Ok(())
    }

    /// Becomes the writer, unless another has since `newest_epoch` was read.
    pub(super) fn take_over(&mut self, shared: &Shared) -> Result<()> {
        let node = shared.settings.node.as_deref().unwrap_or_default();
        // A store that has been closed meanwhile must not displace its successor.
        shared.engine_of(&self.folder)?;
        let epoch = self.folder.claim(self.newest_epoch, node, shared.now_ms())?;
        let steady_ms = shared.steady_ms();
        if shared.settings.node.is_none() {
            // A copy may have continued the log since. Its next chunk could expire before this
            // server has one to send, and the name would be free again.
            self.find_end(shared)?;
        }
        log::info!("archive: writing timeline {}, epoch {}", self.folder.timeline, epoch.number);
        (self.newest_epoch, self.confirmed_ms) = (epoch.number, Some(shared.steady_ms()));
        self.claim = Some(Claim { folder: self.folder.clone(), epoch, steady_ms });
        self.is_entitled = false;
        shared.update_for(&self.folder, |state| {
            // The store may have been replaced during the request.
            if state.assignments == self.assignment {
                (state.phase, state.claim) = (Phase::Archiving, self.claim.clone());
                state.end = self.end.filter(|_| self.unchecked_since_ms.is_none());
            }
        });
        Ok(())
    }

    /// Reads the archive's end, and checks it.
    fn find_end(&mut self, shared: &Shared) -> Result<()> {
        let snapshot = self.folder.snapshots()?.pop();
        match self.read_end(snapshot)? {
            Some(end) => {
                self.adopt(shared, end)?;
                let is_linked = snapshot.is_some_and(|id| id.is_link());
                if end.chunk.is_none() && shared.settings.node.is_none() && !is_linked {
                    // Only a snapshot is left, which may be a copy's, so it is not continued.
                    self.first_replayable = shared.engine_of(&self.folder)?.committed().frame;
                }
            }
            None => {
                self.end = None;
                if self.is_end_corrupt {
                    self.check_intact_part(shared, snapshot)?;
                }
            }
        }
        // After the claim, the snapshotter keeps this field up to date.
        shared.update_for(&self.folder, |state| state.snapshot = snapshot);
        Ok(())
    }

    /// Where the archived log ends, given the newest snapshot. `None` if the log is empty or its
    /// end is corrupt.
    pub(super) fn read_end(&mut self, snapshot: Option<SnapshotId>) -> Result<Option<End>> {
        match self.folder.end(snapshot) {
            Err(error) if error.is_loss() => {
                if !std::mem::replace(&mut self.is_end_corrupt, true) {
                    log::error!("archive: {error}");
                }
                Ok(None)
            }
            Ok(end) => {
                self.is_end_corrupt = false;
                Ok(end)
            }
            error => error,
        }
    }

    /// Keeps a copy of the store from taking over just because the last chunk is corrupt.
    fn check_intact_part(&self, shared: &Shared, snapshot: Option<SnapshotId>) -> Result<()> {
        if let Some(SnapshotId { frame, .. }) = snapshot {
            let end = End::at(LogPosition { frame, address: 0 }, 0);
            lineage::check(shared, &self.folder, &end, false)?;
        }
        let firsts = self.folder.chunks_between(0, u64::MAX)?;
        let last: Vec<u64> = firsts.into_iter().rev().take(MAX_OVERLAP).collect();
        let Some(chunk) = self.folder.last_intact_chunk(&last)? else { return Ok(()) };
        lineage::check(shared, &self.folder, &End::after(chunk), false).map(drop)
    }

    /// Adopts `end`, which was read from the archive, and checks it against the log.
    pub(super) fn adopt(&mut self, shared: &Shared, end: End) -> Result<()> {
        let run = self.end.map_or(end.run, |own| own.run.max(end.run));
        (self.end, self.pending) = (Some(End { run, ..end }), None);
        self.unchecked_since_ms.get_or_insert(shared.steady_ms());
        self.check_end(shared)
    }

    /// Compares the archive's end with the log, if that is yet to be done.
    fn check_end(&mut self, shared: &Shared) -> Result<()> {
        let (Some(end), Some(since_ms)) = (self.end, self.unchecked_since_ms) else {
            return Ok(());
        };
        let is_overdue = shared.steady_ms() > since_ms + MAX_LEADER_LAG_MS;
        if lineage::check(shared, &self.folder, &end, is_overdue)? {
            self.unchecked_since_ms = None;
            self.set_end(shared, end);
        }
        Ok(())
    }

    /// Records that the archive has this store's log up to `end`, so that part may be compacted.
    pub(super) fn set_end(&mut self, shared: &Shared, end: End) {
        self.end = Some(end);
        let Ok(engine) = shared.engine_of(&self.folder) else {
            // Repeat this when the store is open again.
            self.unchecked_since_ms = Some(shared.steady_ms());
            return;
        };
        // Move the pin first, so that a thread that sees the new end can compact the log up to it.
        engine.pin(PIN, Some(end.position.address));
        shared.limit_backlog(&engine, end.position);
        let is_behind = end.position.frame < engine.committed().frame;
        let complete_ms = end.chunk.map_or_else(|| shared.now_ms(), |chunk| chunk.complete_ms);
        shared.update_for(&self.folder, |state| {
            let since_ms = state.behind_since_ms.unwrap_or(0).max(complete_ms);
            (state.end, state.behind_since_ms) = (Some(end), is_behind.then_some(since_ms));
        });
        // A saved pin that lags only keeps more, so it is written once per segment.
        let open_segment = engine.open_segment_start();
        let is_due =
            |saved: LogPosition| saved.frame < end.position.frame && saved.address < open_segment;
        if engine.saved_pin(PIN).map_or(end.position.frame >= self.first_replayable, is_due)
            && let Err(error) = engine.save_pin(PIN, end.position)
        {
            log::debug!("archive: cannot save the position: {error}");
        }
    }

    /// Begins a run at the end of the log without a chunk for the gap, whose name is unknown or
    /// taken by a corrupt object.
    fn resume_after_corruption(&mut self, shared: &Shared, reason: &str) -> Result<()> {
        let committed = shared.engine_of(&self.folder)?.committed();
        let changed_ms = self.changed_before(shared, committed)?;
        self.report_gap(shared, committed.frame, reason);
        self.set_end(shared, End::at(committed, changed_ms));
        Ok(())
    }

    fn report_gap(&mut self, shared: &Shared, run: u64, reason: &str) {
        let first = self.end.map_or("up".into(), |end| end.position.frame.to_string());
        log::error!(
            "archive: frames {first} to {} are left out, because {reason}. That period cannot be \
             restored; archiving resumes with a snapshot",
            run - 1
        );
        shared.update(|state| state.gaps += 1);
        self.may_skip = shared.settings.node.is_none();
    }

    fn upload(&mut self, shared: &Shared, claim: &Claim) -> Result<bool> {
        if self.unchecked_since_ms.is_some() {
            return Ok(false);
        }
        if let Some((header, arrived_ms)) = self.unconfirmed {
            if !shared.state.lock().is_unfenced_at(arrived_ms) {
                return Ok(false);
            }
            self.unconfirmed = None;
            self.set_end(shared, End::after(header));
            return Ok(true);
        }
        if self.end.is_none() && self.is_end_corrupt {
            return self
                .resume_after_corruption(shared, "the last chunk is damaged")
                .map(|()| true);
        }
        if self.pending.is_none() {
            self.pending = self.next_chunk(shared, claim)?;
            if shared.state.lock().assignments != self.assignment {
                // The frames may be those of a store that has replaced the compared one.
                return Ok(true);
            }
        }
        let Some(PendingChunk { header, object, flushes, .. }) = &self.pending else {
            return Ok(false);
        };
        let (header, now_ms) = (*header, shared.steady_ms());
        if let Some(previous) = self.end.and_then(|end| end.chunk) {
            // A bucket that has been rolled back or emptied would get a hole.
            let name = self.folder.chunk_name(previous.from.frame);
            if !self.folder.exists(&name)? {
                log::error!("archive: object {name} is gone; resuming from what the archive has");
                return Err(Error::Superseded);
            }
        }
        // A name that retention has deleted can be created again, so success proves nothing alone.
        let is_due = self.confirmed_ms.is_none_or(|at| now_ms >= at + CONFIRM_INTERVAL_MS);
        // After a corrupt chunk, a copy of this store would choose another name.
        if is_due || self.end.is_some_and(|end| end.chunk.is_none()) {
            self.folder.confirm(&claim.epoch)?;
            self.confirmed_ms = Some(now_ms);
        }
        let name = self.folder.chunk_name(header.from.frame);
        // If the name is taken, these flushes may be a copy's.
        if !flushes.is_empty() && !self.folder.exists(&name)? {
            for flush in flushes {
                self.folder.create(&self.folder.flush_name(flush), b"flush\n".to_vec())?;
            }
        }
        let stored = match self.folder.create_shared(&name, object)? {
            true => Ok(header),
            false => {
                self.confirmed_ms = None;
                self.folder.chunk_header(header.from.frame)
            }
        };
        match stored {
            Ok(stored) if stored == header => {
                if let Some(reason) = self.pending.take().and_then(|it| it.gap_reason) {
                    self.report_gap(shared, header.to.frame, &reason);
                }
                self.unconfirmed = Some((header, shared.steady_ms()));
            }
            Ok(other) => self.adopt(shared, End::after(other))?,
            Err(error @ Error::Damaged { .. }) => {
                self.resume_after_corruption(shared, &error.to_string())?;
                self.pending = None;
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }
}
