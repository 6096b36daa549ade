//! Reads the archive back, and replaces corrupt objects.
//!
//! A *pass* reads all that a restore of the latest state needs, and the chunks since the last pass.
//! So every object is read at least once. A corrupt chunk is replaced from the log if that still
//! has its frames. Any other corruption is repaired by a snapshot without the corrupt parts.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::history::LogError;
use ferric_runtime::RateLimit;

use super::memory::{COPIES, Memory};
use super::shared::{Backoff, Claim, Shared, Worker};
use crate::objects::{Chunk, ChunkHeader, End, Folder, Part, Report, Reserve, SnapshotId};
use crate::{Error, Result};

const MAX_RETRY_DELAY_MS: u64 = 10_000;
/// Each request counts as at least this many bytes, so that the rate also limits their number.
const MIN_REQUEST_BYTES: u64 = 128 << 10;
/// The pause after a server's first pass. It doubles up to the snapshot interval or a day, so that
/// a bucket that corrupts objects is noticed early, and an idle store costs little.
const FIRST_PAUSE_MS: u64 = 10_000;
const MAX_PAUSE_MS: u64 = 86_400_000;
/// A worker sleeps between its steps, and may then catch up by this much.
const BURST: Duration = Duration::from_millis(200);
/// The maximum length of a chunk that replaces lost ones, in multiples of a full chunk.
const MAX_REPLACEMENT_CHUNKS: usize = 4;
/// The number of chunks whose sizes are listed at a time.
const LIST_PAGE_SIZE: usize = 1000;

/// Frames of one timeline that remain to be read.
struct FrameRange {
    folder: Folder,
    frame: u64,
    end: u64,
    /// The chunk that ends at `frame`.
    previous: Option<ChunkHeader>,
    is_repaired: bool,
    /// The first frame and the size of the next chunks.
    listed: VecDeque<(u64, u64)>,
}

struct Pass {
    snapshot: SnapshotId,
    /// The folder with the snapshot's parts, and those that remain to be read.
    folder: Folder,
    parts: Vec<Part>,
    log: VecDeque<FrameRange>,
    report: Report,
    began_ms: u64,
    /// The ticket of the operators' requests that this pass answers.
    ticket: u64,
}

/// The verifier's state in one epoch.
struct Work {
    claim: Claim,
    pass: Option<Pass>,
    /// The snapshot and the next frame of the last pass.
    last: Option<(SnapshotId, u64)>,
    /// When the next pass is due, and the earliest time for one after a new snapshot.
    due_ms: u64,
    rested_ms: u64,
    pause_ms: u64,
}

/// Verifies and repairs this server's timeline, while it is the writer.
pub struct Verifier {
    shared: Arc<Shared>,
    work: Option<Work>,
    retries: Backoff,
    limit: RateLimit<Duration>,
}

impl Verifier {
    pub(super) fn new(shared: Arc<Shared>) -> Verifier {
        let retries = Backoff::new(Worker::Verifier, "verifying", MAX_RETRY_DELAY_MS);
        Verifier { shared, work: None, retries, limit: RateLimit::default() }
    }

    /// Reads one object if that is due. Returns whether more can be done at once.
    pub fn step(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        let now = Duration::from_millis(shared.steady_ms());
        let rate = shared.settings.verify_rate;
        let claim = shared.state.lock().claim.clone().filter(|_| rate > 0);
        self.work.take_if(|work| claim.as_ref().is_none_or(|it| it.epoch != work.claim.epoch));
        let Some(claim) = claim else { return self.retries.note(&shared, Ok(false)) };
        if now < self.limit.due(rate) || !self.retries.is_due(&shared) {
            return false;
        }
        let work = self.work.get_or_insert_with(|| Work {
            claim,
            pass: None,
            last: None,
            due_ms: 0,
            rested_ms: 0,
            pause_ms: FIRST_PAUSE_MS,
        });
        let outcome = work.advance(&shared).map(|bytes| {
            let Some(bytes) = bytes else { return false };
            self.limit.spend(now.saturating_sub(BURST), bytes.max(MIN_REQUEST_BYTES), rate);
            true
        });
        self.retries.note(&shared, outcome)
    }
}

impl Work {
    /// Returns the number of bytes read, or `None` if nothing is due.
    fn advance(&mut self, shared: &Shared) -> Result<Option<u64>> {
        let Some(pass) = &mut self.pass else { return self.begin(shared) };
        let mut memory = Memory::new(&*shared.engine()?);
        let read = match (pass.parts.last().copied(), pass.log.front_mut()) {
            (Some(part), _) => {
                memory.reserve(shared, part.len)?;
                pass.folder.verify_part(&part).inspect(|_| _ = pass.parts.pop())
            }
            (None, Some(range)) => range.read_chunk(&mut |bytes| memory.reserve(shared, bytes)),
            (None, None) => return self.finish(shared).map(|()| Some(0)),
        };
        drop(memory);
        pass.log.retain(|range| range.frame < range.end);
        match read {
            Err(error) if error.is_loss() => self.repair(shared, &error).map(|()| Some(0)),
            read => read.map(Some),
        }
    }

    fn begin(&mut self, shared: &Shared) -> Result<Option<u64>> {
        let (state, now_ms) = (shared.state.lock(), shared.steady_ms());
        let (Some(snapshot), Some(end)) = (state.snapshot, state.end) else { return Ok(None) };
        let is_new = self.last.is_none_or(|last| last.0 != snapshot);
        let is_due = now_ms >= self.due_ms
            || is_new && (state.has_corruption || now_ms >= self.rested_ms)
            || state.verifications.is_pending();
        let is_ready = state.has_snapshot() && !state.snapshots.is_pending();
        let ticket = state.verifications.ticket();
        drop(state);
        if !is_due || !is_ready {
            return Ok(None);
        }
        // A restore reads the owner records too.
        shared.update(|state| (state.must_reread_owners, state.needs_coordinator) = (true, true));
        let own = self.claim.folder.clone();
        let frame = end.position.frame.max(snapshot.frame);
        let report = Report { time_ms: shared.now_ms(), frame: frame - 1, damaged: 0 };
        let (parts, log) = Default::default();
        let mut pass =
            Pass { snapshot, folder: own.clone(), parts, log, report, began_ms: now_ms, ticket };
        match own.source(snapshot) {
            Ok(source) => {
                let mut from = source.manifest.id.frame;
                for span in &source.spans {
                    pass.log.push_back(FrameRange::new(own.sibling(span.timeline), from, span.end));
                    from = span.end;
                }
                pass.parts = source.manifest.parts().copied().collect();
                pass.folder = source.folder;
                let unread = self.last.map_or(snapshot.frame, |last| last.1.max(end.run));
                pass.log.push_back(FrameRange::new(own, unread.min(snapshot.frame), frame));
                pass.log.retain(|range| range.frame < range.end);
            }
            Err(error) if error.is_loss() => pass.note_corruption(shared, &self.claim, &error),
            Err(error) => return Err(error),
        }
        self.pass = Some(pass);
        Ok(Some(0))
    }

    /// Deals with the object that the pass has just failed to read.
    fn repair(&mut self, shared: &Shared, error: &Error) -> Result<()> {
        let (claim, oldest) = (&self.claim, self.claim.folder.snapshots()?.first().copied());
        let Some(pass) = &mut self.pass else { return Ok(()) };
        let newest = shared.state.lock().snapshot;
        if newest != Some(pass.snapshot) && oldest.is_some_and(|it| it > pass.snapshot) {
            // The snapshot has expired during the pass.
            self.pass = None;
            return Ok(());
        }
        if let Some(part) = pass.parts.pop() {
            if pass.folder.timeline == claim.folder.timeline {
                shared.state.lock().corrupt_parts.insert(part.id);
            }
            pass.note_corruption(shared, claim, error);
            return Ok(());
        }
        let Some(range) = pass.log.front_mut() else { return Ok(()) };
        let next = range.folder.chunks_after(range.frame, 1)?.first().map(|it| it.0);
        let is_own = range.folder.timeline == claim.folder.timeline;
        let is_expired =
            is_own && oldest.is_some_and(|it| range.frame < it.frame.min(pass.snapshot.frame));
        if let Some(next) = next.filter(|_| is_own && !is_expired && !range.is_repaired)
            && range.upload_again(shared, claim, next)?
        {
            log::warn!("archive: {error}; it was uploaded again");
            shared.state.lock().damaged_objects += 1;
            range.is_repaired = true;
            return Ok(());
        }
        let end = next.unwrap_or(range.end);
        (range.frame, range.previous, range.is_repaired) = (end, None, false);
        if !is_own || end > pass.snapshot.frame {
            pass.note_corruption(shared, claim, error);
        } else if !is_expired {
            log::error!("archive: {error}. States between it and the next snapshot are lost");
            shared.state.lock().damaged_objects += 1;
        }
        pass.log.retain(|range| range.frame < range.end);
        Ok(())
    }

    fn finish(&mut self, shared: &Shared) -> Result<()> {
        let Some(Pass { snapshot, report, began_ms, ticket, .. }) = self.pass else {
            return Ok(());
        };
        let may_delete = !shared.state.lock().is_deleting_refused;
        shared.unless_deleting_refused(self.claim.folder.add_report(report, may_delete))?;
        let (now_ms, interval_ms) = (shared.steady_ms(), shared.settings.snapshot_interval_ms);
        let took_ms = now_ms - began_ms;
        self.due_ms = now_ms + self.pause_ms.max(4 * took_ms).min(interval_ms.min(MAX_PAUSE_MS));
        (self.rested_ms, self.pause_ms) = (now_ms + took_ms, (2 * self.pause_ms).min(MAX_PAUSE_MS));
        (self.pass, self.last) = (None, Some((snapshot, report.frame + 1)));
        let waiting = shared.update(|state| {
            if !state.holds(&self.claim) {
                return Vec::new();
            }
            state.take_report(report);
            state.verifications.complete(ticket)
        });
        let outcome = match report.damaged {
            0 => Ok(()),
            count => {
                Err(format!("{count} objects are damaged or missing; a snapshot replaces them"))
            }
        };
        waiting.into_iter().for_each(|done| done(outcome.clone()));
        Ok(())
    }
}

impl Pass {
    fn note_corruption(&mut self, shared: &Shared, claim: &Claim, error: &Error) {
        log::error!("archive: {error}; taking a snapshot that does not need it");
        self.report.damaged += 1;
        shared.update(|state| {
            state.damaged_objects += 1;
            if state.holds(claim) {
                state.has_corruption = true;
                state.snapshots.add(None);
            }
        });
    }
}

impl FrameRange {
    fn new(folder: Folder, frame: u64, end: u64) -> FrameRange {
        FrameRange {
            folder,
            frame,
            end,
            previous: None,
            is_repaired: false,
            listed: VecDeque::new(),
        }
    }

    /// The size of the object that is named for the next frame, or 0 if there is none.
    fn object_bytes(&mut self) -> Result<u64> {
        self.listed.drain(..self.listed.partition_point(|(first, _)| *first < self.frame));
        if self.listed.is_empty() {
            self.listed = self.folder.chunks_after(self.frame - 1, LIST_PAGE_SIZE)?.into();
        }
        Ok(self
            .listed
            .front()
            .filter(|(first, _)| *first == self.frame)
            .map_or(0, |(_, size)| *size))
    }

    /// Reads the next chunk, and returns the length of its frames.
    fn read_chunk(&mut self, reserve: &mut Reserve<'_>) -> Result<u64> {
        reserve(COPIES * self.object_bytes()?)?;
        let Chunk { header, .. } = match self.folder.chunk_within(self.frame, reserve) {
            Ok(chunk) if !chunk.header.is_gap() => chunk,
            Err(error @ Error::Damaged { .. }) => return Err(error),
            Err(error) if !error.is_loss() => return Err(error),
            _ => {
                let header = self.folder.header_holding(self.frame, self.frame)?;
                reserve(COPIES * header.len)?;
                self.folder.chunk(header.from.frame)?
            }
        };
        (self.frame, self.previous, self.is_repaired) = (header.to.frame, Some(header), false);
        Ok(header.len)
    }

    /// Replaces the chunk at `frame` by one that ends before `next`. False if that is not possible.
    fn upload_again(&self, shared: &Shared, claim: &Claim, next: u64) -> Result<bool> {
        let known = match self.previous {
            Some(previous) => Some(End::after(previous)),
            None => self
                .folder
                .last_intact_chunk(&[self.frame])?
                .map(|own| End { position: own.from, ..End::after(own) }),
        };
        let Some(start) = known.filter(|_| !shared.state.lock().is_deleting_refused) else {
            return Ok(false);
        };
        let (engine, mut bytes) = (shared.engine_of(&self.folder)?, Vec::new());
        let mut memory = Memory::new(&engine);
        let mut to = start.position;
        while to.frame < next {
            match memory.read_log(&engine, to, 1, &mut bytes) {
                Ok(after) if after.frame > to.frame => to = after,
                Err(LogError::Io(error)) => return Err(error.into()),
                _ => return Ok(false),
            }
            if bytes.len() > MAX_REPLACEMENT_CHUNKS * shared.settings.chunk_bytes {
                return Ok(false);
            }
        }
        drop(engine);
        let mut header = ChunkHeader {
            run: start.run,
            from: start.position,
            to,
            clock_ms: shared.now_ms(),
            changed_ms: start.changed_ms,
            spaces: shared.settings.spaces,
            writer: claim.epoch.writer_id(),
            ..ChunkHeader::default()
        };
        let (name, object) = (self.folder.chunk_name(self.frame), header.encode(&bytes)?);
        self.folder.confirm(&claim.epoch)?;
        shared.unless_deleting_refused(self.folder.delete(&name))?;
        self.folder.create(&name, object)
    }
}
