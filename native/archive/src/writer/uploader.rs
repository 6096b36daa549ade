//! Uploads the log, one chunk after another.

use std::sync::Arc;

use ferric_engine::Format;
use ferric_engine::history::{LogError, LogPosition, frames};

use super::shared::{Claim, Phase, Retries, Shared, Status};
use super::standby::Watch;
use super::{PIN, lineage};
use crate::objects::{ChunkHeader, End, FlushMark, Folder, frame_time_ms};
use crate::{Error, Result};

const MAX_RETRY_DELAY_MS: u64 = 2000;
/// A writer confirms its epoch before a chunk if it has not done so for this long.
const CONFIRM_INTERVAL_MS: u64 = 10_000;
/// Log that waits for its chunk cannot move to the cloud tier, so a chunk is due at this part of
/// the local limit.
const LOCAL_LIMIT_PART: u64 = 16;
/// How often a server that has stopped looks whether the archive has been emptied.
const STOPPED_INTERVAL_MS: u64 = 60_000;
/// A leader that still lacks archived frames after this long has been rolled back.
const MAX_LEADER_LAG_MS: u64 = 60_000;

/// A chunk that has not been acknowledged. It is sent again as it is.
struct Pending {
    header: ChunkHeader,
    object: Arc<Vec<u8>>,
    flushes: Vec<FlushMark>,
}

/// What is known about the archive since its state was last read.
pub(super) struct Session {
    pub folder: Folder,
    /// The newest epoch that has been seen.
    pub newest_epoch: u64,
    /// `None` on a node that stands by.
    pub claim: Option<Claim>,
    pub end: Option<End>,
    /// Since when `end` has been ahead of this node's log, so that they could not be compared.
    unchecked_since_ms: Option<u64>,
    /// Whether to leave a gap if the next frames are gone. Another node may still have them.
    pub may_skip: bool,
    pub watch: Watch,
    pending: Option<Pending>,
    confirmed_ms: Option<u64>,
    cut_ms: Option<u64>,
}

/// Uploads committed frames, or stands by while another node does.
pub struct Uploader {
    shared: Arc<Shared>,
    session: Option<Session>,
    retries: Retries,
    is_probed: bool,
    stopped_at_ms: Option<u64>,
    /// When another node last took over from this one.
    displaced_at_ms: Option<u64>,
    was_refusing: bool,
    /// Reused for the frames of each chunk.
    buffer: Vec<u8>,
}

impl Uploader {
    pub(super) fn new(shared: Arc<Shared>) -> Uploader {
        Uploader {
            shared,
            session: None,
            retries: Retries::new(0, "uploading the log", MAX_RETRY_DELAY_MS),
            is_probed: false,
            stopped_at_ms: None,
            displaced_at_ms: None,
            was_refusing: false,
            buffer: Vec::new(),
        }
    }

    /// Does what is due, which may block. Returns whether more can be done at once.
    pub fn step(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        // Also starts the clock of the lag.
        let Status { phase, is_refusing_writes, .. } = shared.status();
        if !std::mem::replace(&mut self.was_refusing, is_refusing_writes) && is_refusing_writes {
            log::error!("archive: the backlog is full, so writes are refused until it is uploaded");
        }
        let (now_ms, opening) = (shared.steady_ms(), shared.state.lock().openings);
        let is_stopped = phase == Phase::Stopped
            && self.stopped_at_ms.is_some_and(|at| now_ms < at + STOPPED_INTERVAL_MS);
        if is_stopped || !self.retries.is_due(&shared) {
            return false;
        }
        let outcome = self.advance();
        let is_closed = shared.engine().map_or(true, |engine| engine.is_closed());
        let is_reopened = is_closed || shared.state.lock().openings != opening;
        match &outcome {
            // The files of a store that is being replaced prove nothing.
            Err(Error::Foreign(_) | Error::Local(_)) if is_reopened => return false,
            Err(Error::Foreign(_)) => {
                self.stopped_at_ms = Some(now_ms);
                shared.engine().iter().for_each(|engine| engine.pin(PIN, None));
                self.end_session(Phase::Stopped);
            }
            Err(Error::Superseded) => {
                if self.session.as_ref().is_some_and(|session| session.claim.is_some()) {
                    log::info!("archive: another server has taken over");
                    self.displaced_at_ms = Some(now_ms);
                }
                self.end_session(Phase::Starting);
            }
            // Nobody can tell whether the writer has stopped while the bucket does not answer.
            Err(_) => self.session.iter_mut().for_each(|session| session.watch.reset()),
            Ok(_) => {}
        }
        self.retries.note(&shared, outcome)
    }

    fn end_session(&mut self, phase: Phase) {
        self.session = None;
        self.shared.update(|state| {
            (state.phase, state.claim) = (phase, None);
            if phase == Phase::Stopped {
                (state.end, state.snapshot) = (None, None);
            }
        });
    }

    fn advance(&mut self) -> Result<bool> {
        let shared = Arc::clone(&self.shared);
        let (timeline, format) = shared.engine().map(|it| (it.timeline(), it.format()))?;
        if format < Format::V5 {
            self.end_session(Phase::Waiting);
            let text = "the cluster is not finalized; run `ferricstore cluster finalize`";
            return Err(std::io::Error::other(text).into());
        }
        if self.session.as_ref().is_some_and(|session| session.folder.timeline != timeline) {
            self.end_session(Phase::Starting);
        }
        let Some(session) = &mut self.session else {
            self.session = Some(self.connect(shared.archive.folder(timeline))?);
            self.stopped_at_ms = None;
            return Ok(true);
        };
        session.check_end(&shared)?;
        match session.claim.clone() {
            Some(claim) if shared.state.lock().holds(&claim) => {
                session.upload(&shared, &claim, &mut self.buffer)
            }
            Some(_) => Err(Error::Superseded),
            None => session.stand_by(&shared, self.displaced_at_ms),
        }
    }

    /// Reads the archive's state, and claims the timeline if that is this server's part.
    fn connect(&mut self, folder: Folder) -> Result<Session> {
        let shared = &*self.shared;
        let identity = shared.engine_of(&folder)?.identity().to_bytes();
        if !self.is_probed {
            ferric_bucket::probe(shared.archive.bucket())?;
            self.is_probed = true;
        }
        shared.archive.adopt(&identity)?;
        let newest_epoch = folder.newest_epoch()?;
        let snapshot = folder.snapshots()?.pop();
        let (end, is_damaged) = match folder.end(snapshot) {
            Err(error) if error.is_loss() => {
                log::error!("archive: {error}");
                (None, true)
            }
            end => (end?, false),
        };
        let engine = shared.engine_of(&folder)?;
        if engine.saved_pin(PIN) == Some(lineage::DIVERGED) {
            match end {
                Some(end) => return Err(lineage::diverged(false, end.position.frame - 1)),
                // It has been given an archive of its own.
                None => engine.save_pin(PIN, engine.committed())?,
            }
        }
        drop(engine);
        let node = shared.settings.node.as_deref();
        let mut session = Session {
            folder,
            newest_epoch,
            claim: None,
            end: None,
            unchecked_since_ms: None,
            may_skip: node.is_none(),
            watch: Watch::default(),
            pending: None,
            confirmed_ms: None,
            cut_ms: None,
        };
        // Before the claim, so that a copy of the store does not disturb the original.
        end.map_or(Ok(()), |end| session.adopt(shared, end))?;
        // After the claim, the snapshotter knows better.
        shared.update_for(&session.folder, |state| state.snapshot = snapshot);
        let writer =
            || Ok::<_, Error>(session.folder.intact_epoch(newest_epoch)?.map(|it| it.writer));
        if node.is_none() || newest_epoch == 0 || writer()?.as_deref() == node {
            session.take_over(shared)?;
        }
        let is_writer = session.claim.is_some();
        shared.update_for(&session.folder, |state| {
            state.gaps += u64::from(is_damaged && is_writer);
            state.phase = if is_writer { Phase::Archiving } else { Phase::Standby };
        });
        if let (None, Some(end)) = (node, end)
            && shared.engine()?.saved_pin(PIN).is_none_or(|pin| pin.frame > end.position.frame)
        {
            session.skip(shared, "the server has run without this archive")?;
        }
        Ok(session)
    }
}

impl Session {
    /// Becomes the writer, unless another has since `newest_epoch` was read.
    pub(super) fn take_over(&mut self, shared: &Shared) -> Result<()> {
        let node = shared.settings.node.as_deref().unwrap_or_default();
        // A store that has been closed meanwhile must not displace its successor.
        shared.engine_of(&self.folder)?;
        let epoch = self.folder.claim(self.newest_epoch, node, shared.now_ms())?;
        log::info!("archive: writing timeline {}, epoch {}", self.folder.timeline, epoch.number);
        (self.newest_epoch, self.confirmed_ms) = (epoch.number, Some(shared.steady_ms()));
        self.claim = Some(Claim { folder: self.folder.clone(), epoch });
        shared.update_for(&self.folder, |state| {
            (state.phase, state.claim) = (Phase::Archiving, self.claim.clone());
            state.end = self.end.filter(|_| self.unchecked_since_ms.is_none());
        });
        Ok(())
    }

    /// Takes `end`, which was read from the archive, for its end.
    pub(super) fn adopt(&mut self, shared: &Shared, end: End) -> Result<()> {
        let run = self.end.map_or(end.run, |own| own.run.max(end.run));
        (self.end, self.pending) = (Some(End { run, ..end }), None);
        self.unchecked_since_ms.get_or_insert(shared.steady_ms());
        self.check_end(shared)
    }

    /// Compares the archive's end with the log, if that is yet to be done.
    fn check_end(&mut self, shared: &Shared) -> Result<()> {
        let outcome = self.compare_end(shared);
        if matches!(outcome, Err(Error::Foreign(_)))
            && shared.settings.node.is_none()
            && let Err(error) = shared.engine_of(&self.folder)?.save_pin(PIN, lineage::DIVERGED)
        {
            log::warn!("archive: cannot record that this store has diverged: {error}");
        }
        outcome
    }

    fn compare_end(&mut self, shared: &Shared) -> Result<()> {
        let (Some(end), Some(since_ms)) = (self.end, self.unchecked_since_ms) else {
            return Ok(());
        };
        let (engine, is_cluster) =
            (shared.engine_of(&self.folder)?, shared.settings.node.is_some());
        let is_checked = match &end.chunk {
            Some(chunk) => lineage::check(&engine, chunk, is_cluster)?,
            None => end.position.frame <= engine.committed().frame,
        };
        let is_overdue = shared.steady_ms() > since_ms + MAX_LEADER_LAG_MS && !engine.follows();
        if is_checked {
            self.unchecked_since_ms = None;
            self.set_end(shared, end);
        } else if is_overdue || !is_cluster {
            return Err(lineage::diverged(is_cluster, end.position.frame - 1));
        }
        Ok(())
    }

    /// The archive has this store's log up to `end`, so compaction may have that part.
    fn set_end(&mut self, shared: &Shared, end: End) {
        self.end = Some(end);
        let Ok(engine) = shared.engine_of(&self.folder) else {
            // So that this is repeated when the store is open again.
            self.unchecked_since_ms = Some(shared.steady_ms());
            return;
        };
        // First, so that whoever sees the new end can compact the log up to it.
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
        let is_cluster = shared.settings.node.is_some();
        if engine.saved_pin(PIN).map_or(is_cluster || end.chunk.is_none(), is_due)
            && let Err(error) = engine.save_pin(PIN, end.position)
        {
            log::debug!("archive: cannot save the position: {error}");
        }
    }

    /// Begins a new run at the end of the log. Nothing after it can be restored before a snapshot.
    fn skip(&mut self, shared: &Shared, reason: &str) -> Result<()> {
        let committed = shared.engine_of(&self.folder)?.committed();
        if let Some(end) = self.end {
            let (first, last) = (end.position.frame, committed.frame - 1);
            log::error!(
                "archive: frames {first} to {last} are left out, because {reason}. Their time \
                 cannot be restored; archiving resumes with a snapshot"
            );
            shared.update(|state| state.gaps += 1);
        }
        self.may_skip = shared.settings.node.is_none();
        let changed_ms = match self.end {
            Some(end) => end.changed_ms,
            None => self.changed_before(shared, committed)?,
        };
        self.set_end(shared, End::at(committed, changed_ms));
        Ok(())
    }

    /// When data was last changed between the start of archiving and the first run, or 0. Only a
    /// snapshot will have those writes, but they count when a restore chooses a timeline. If the
    /// log cannot tell quickly, there are taken to be some from the timeline's beginning.
    fn changed_before(&self, shared: &Shared, run: LogPosition) -> Result<u64> {
        let (engine, now_ms, mut bytes) = (shared.engine()?, shared.now_ms(), Vec::new());
        let start = engine.saved_pin(PIN).filter(|_| shared.settings.node.is_none());
        let read = start.map(|from| engine.read_log(from, shared.settings.chunk_bytes, &mut bytes));
        drop(engine);
        if !matches!(read, Some(Ok(to)) if to.frame >= run.frame) {
            return Ok(self.folder.intact_epoch(1)?.map_or(0, |epoch| epoch.claimed_ms));
        }
        let changes = frames(&bytes).filter(|frame| frame.changes_data());
        Ok(changes.map(|frame| frame_time_ms(&frame, now_ms)).max().unwrap_or(0))
    }

    fn upload(&mut self, shared: &Shared, claim: &Claim, buffer: &mut Vec<u8>) -> Result<bool> {
        let Some(end) = self.end else { return self.skip(shared, "").map(|()| true) };
        if self.unchecked_since_ms.is_some() {
            return Ok(false);
        }
        if self.pending.is_none() && self.is_chunk_due(shared, &end)? {
            let cut = self.cut(shared, &end, buffer);
            buffer.clear();
            buffer.shrink_to(2 * shared.settings.chunk_bytes);
            cut?;
        }
        let Some(Pending { header, object, flushes }) = &self.pending else { return Ok(false) };
        let now_ms = shared.steady_ms();
        // A name that retention has deleted can be created again, so success proves nothing alone.
        let is_due = self.confirmed_ms.is_none_or(|at| now_ms >= at + CONFIRM_INTERVAL_MS);
        // A copy of this store begins its run at another frame, so their chunks would not collide.
        if is_due || end.chunk.is_none() && shared.settings.node.is_none() {
            self.folder.confirm(&claim.epoch)?;
            self.confirmed_ms = Some(now_ms);
        }
        for flush in flushes {
            self.folder.create(&self.folder.flush_name(flush), b"flush\n".to_vec())?;
        }
        let header = *header;
        if self.folder.create_shared(&self.folder.chunk_name(header.from.frame), object)? {
            self.pending = None;
            self.set_end(shared, End::after(header));
        } else {
            self.confirmed_ms = None;
            match self.folder.chunk_header(header.from.frame) {
                Err(error @ Error::Damaged { .. }) => {
                    self.pending = None;
                    self.skip(shared, &error.to_string())?;
                }
                found => self.adopt(shared, End::after(found?))?,
            }
        }
        Ok(true)
    }

    fn is_chunk_due(&self, shared: &Shared, end: &End) -> Result<bool> {
        let (engine, settings) = (shared.engine_of(&self.folder)?, &shared.settings);
        let committed = engine.committed();
        if committed.frame <= end.position.frame {
            if end.chunk.is_none() && settings.node.is_none() && engine.undurable() == 0 {
                // Only a chunk lets a later writer tell whether it is the same store.
                engine.force_frame();
            }
            return Ok(false);
        }
        // An upper bound, because frames are padded.
        let bytes = committed.address.saturating_sub(end.position.address);
        let limit = engine.cloud().and_then(|tier| tier.local_limit()).unwrap_or(u64::MAX);
        let most = (settings.max_backlog / 2).min(limit / LOCAL_LIMIT_PART);
        let is_full = bytes >= most.min(settings.chunk_bytes as u64);
        let is_time = self.cut_ms.is_none_or(|at| shared.steady_ms() >= at + settings.interval_ms);
        Ok(is_full || is_time || shared.is_flushing())
    }

    /// Makes the next chunk, or decides what to do because its frames are gone.
    fn cut(&mut self, shared: &Shared, end: &End, bytes: &mut Vec<u8>) -> Result<()> {
        let (settings, clock_ms) = (&shared.settings, shared.now_ms());
        let engine = shared.engine_of(&self.folder)?;
        let committed = engine.committed();
        let read = engine.read_log(end.position, settings.chunk_bytes, bytes);
        let is_closed = engine.is_closed();
        drop(engine);
        let to = match read {
            Ok(to) if to.frame > end.position.frame => to,
            // The node has reopened its store, and does not know yet that they are committed.
            Ok(_) => return Ok(()),
            Err(LogError::Io(error)) => return Err(error.into()),
            Err(_) if is_closed => return Ok(()),
            Err(error) if self.may_skip => return self.skip(shared, &error.to_string()),
            Err(_) => {
                (self.claim, self.watch) = (None, Watch::default());
                shared.update(|state| (state.phase, state.claim) = (Phase::Standby, None));
                return Ok(());
            }
        };
        // A short chunk need not be the last: it also ends before a frame that cannot be read.
        let is_all = to.frame >= committed.frame;
        // A backlog is sent without pauses.
        self.cut_ms = is_all.then(|| shared.steady_ms());
        let mut header = ChunkHeader {
            run: end.run,
            from: end.position,
            to,
            clock_ms,
            complete_ms: if is_all { clock_ms } else { 0 },
            changed_ms: end.changed_ms,
            spaces: settings.spaces.into(),
            ..ChunkHeader::default()
        };
        let object = Arc::new(header.encode(bytes)?);
        let flushes = frames(bytes).filter_map(|frame| {
            let (kind, timeline) = (frame.flush()?, self.folder.timeline);
            let time_ms = frame_time_ms(&frame, clock_ms);
            Some(FlushMark { time_ms, frame: frame.number(), kind, timeline })
        });
        self.pending = Some(Pending { header, object, flushes: flushes.collect() });
        Ok(())
    }
}
