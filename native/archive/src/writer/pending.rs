//! Makes the next chunk: the frames after the archive's end, or a gap if they cannot be sent.
//!
//! Either is named for the frame at that end. So of two writers that continue the same log, only
//! one succeeds, and the archived log has no branches.

use std::sync::Arc;

use ferric_engine::history::{LogError, LogPosition, frames};

use super::memory::{Memory, chunk_bytes};
use super::passive::WriterProgress;
use super::shared::{Claim, Phase, Shared};
use super::uploader::Session;
use super::{PIN, lineage};
use crate::Result;
use crate::objects::{ChunkHeader, End, FlushMark, frame_time_ms};

/// Log that is not yet archived cannot move to the cloud tier, so a chunk is due at the local limit
/// divided by this.
const LOCAL_LIMIT_DIVISOR: u64 = 16;
/// The end of an archive that is empty.
const START: LogPosition = LogPosition { frame: 1, address: 0 };

/// A chunk that has not been acknowledged. A retry sends it unchanged.
pub(super) struct PendingChunk {
    pub header: ChunkHeader,
    pub object: Arc<Vec<u8>>,
    pub flushes: Vec<FlushMark>,
    /// Why frames are left out, unless they are older than the archive.
    pub gap_reason: Option<String>,
    /// The memory of `object`, unless that is a gap.
    _memory: Option<Memory>,
}

impl Session {
    /// The chunk that is due, if one is.
    pub(super) fn next_chunk(
        &mut self,
        shared: &Shared,
        claim: &Claim,
    ) -> Result<Option<PendingChunk>> {
        match self.end {
            None => {
                let committed = shared.engine_of(&self.folder)?.committed();
                if committed.frame > START.frame {
                    return self.gap(shared, claim, None);
                }
                self.set_end(shared, End::at(committed, 0));
                self.next_chunk(shared, claim)
            }
            Some(end) if end.position.frame < self.first_replayable => {
                let reason = match end.chunk {
                    Some(_) => "the server has run without this archive, or it has lost them",
                    None => "the last chunk is missing",
                };
                self.gap(shared, claim, Some(reason.into()))
            }
            Some(end) if self.is_chunk_due(shared, &end)? => self.cut(shared, claim, &end),
            Some(_) => Ok(None),
        }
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
        let max_bytes = (settings.max_backlog / 2).min(limit / LOCAL_LIMIT_DIVISOR);
        let is_full = bytes >= max_bytes.min(chunk_bytes(shared, &engine) as u64);
        let interval_ms = settings.interval_ms.min(shared.max_chunk_interval_ms());
        Ok(is_full || self.cut_ms.is_none_or(|at| shared.steady_ms() >= at + interval_ms))
    }

    /// Makes a chunk of the next frames, or decides what to do because they are gone.
    fn cut(&mut self, shared: &Shared, claim: &Claim, end: &End) -> Result<Option<PendingChunk>> {
        let clock_ms = shared.now_ms();
        let engine = shared.engine_of(&self.folder)?;
        let committed = engine.committed();
        let mut memory = Memory::new(&engine);
        let mut bytes = Vec::new();
        let read = memory.read_log(&engine, end.position, chunk_bytes(shared, &engine), &mut bytes);
        let is_closed = engine.is_closed();
        drop(engine);
        let to = match read {
            Ok(to) if to.frame > end.position.frame => to,
            // The node has reopened its store, and does not know yet that the frames are committed.
            Ok(_) => return Ok(None),
            Err(LogError::Io(error)) => return Err(error.into()),
            Err(_) if is_closed => return Ok(None),
            Err(error) if self.may_skip => return self.gap(shared, claim, Some(error.to_string())),
            Err(_) => {
                (self.claim, self.watch) = (None, WriterProgress::default());
                shared.update(|state| (state.phase, state.claim) = (Phase::Passive, None));
                return Ok(None);
            }
        };
        // A short chunk need not be the last: it also ends before a frame that cannot be read.
        let is_all = to.frame >= committed.frame;
        // A backlog is sent without pauses.
        self.cut_ms = is_all.then(|| shared.steady_ms());
        let header = ChunkHeader {
            run: end.run,
            from: end.position,
            to,
            clock_ms,
            complete_ms: if is_all { clock_ms } else { 0 },
            changed_ms: end.changed_ms,
            ..ChunkHeader::default()
        };
        let chunk = self.finish(shared, claim, header, &bytes)?;
        drop(bytes);
        memory.keep(chunk.object.len());
        Ok(Some(PendingChunk { _memory: Some(memory), ..chunk }))
    }

    /// Makes a chunk that begins a run at the end of the log. Nothing in that run can be restored
    /// before it has a snapshot.
    fn gap(
        &self,
        shared: &Shared,
        claim: &Claim,
        gap_reason: Option<String>,
    ) -> Result<Option<PendingChunk>> {
        let (clock_ms, to) = (shared.now_ms(), shared.engine_of(&self.folder)?.committed());
        let from = self.end.map_or(START, |end| end.position);
        if to.frame <= from.frame {
            return Ok(None);
        }
        let header = ChunkHeader {
            run: to.frame,
            from,
            to,
            clock_ms,
            complete_ms: clock_ms,
            changed_ms: self.changed_before(shared, to)?,
            ..ChunkHeader::default()
        };
        Ok(Some(PendingChunk { gap_reason, ..self.finish(shared, claim, header, &[])? }))
    }

    /// Encodes a chunk. A single server also records it in its lineage, to recognize it later.
    fn finish(
        &self,
        shared: &Shared,
        claim: &Claim,
        mut header: ChunkHeader,
        bytes: &[u8],
    ) -> Result<PendingChunk> {
        (header.spaces, header.writer) = (shared.settings.spaces, claim.epoch.writer_id());
        let object = Arc::new(header.encode(bytes)?);
        if shared.settings.node.is_none() {
            let previous = self.end.and_then(|end| end.chunk);
            lineage::record(shared, &*shared.engine_of(&self.folder)?, &header, previous);
        }
        let flushes = frames(bytes).filter_map(|frame| {
            let (kind, timeline) = (frame.flush()?, self.folder.timeline);
            let time_ms = frame_time_ms(&frame, header.clock_ms);
            Some(FlushMark { time_ms, frame: frame.number(), kind, timeline })
        });
        Ok(PendingChunk {
            header,
            object,
            flushes: flushes.collect(),
            gap_reason: None,
            _memory: None,
        })
    }

    /// When data was last changed before a run, as far as is known, or 0.
    ///
    /// Only a snapshot will have the writes between the start of archiving and the first run, but
    /// they count when a restore chooses a timeline. If one read of the log does not cover them,
    /// this assumes a write at the timeline's beginning.
    pub(super) fn changed_before(&self, shared: &Shared, run: LogPosition) -> Result<u64> {
        if let Some(end) = self.end {
            return Ok(end.changed_ms);
        }
        let (engine, now_ms, mut bytes) = (shared.engine()?, shared.now_ms(), Vec::new());
        let start = engine.saved_pin(PIN).filter(|_| shared.settings.node.is_none());
        let mut memory = Memory::new(&engine);
        let max_bytes = chunk_bytes(shared, &engine);
        let read = start.map(|from| memory.read_log(&engine, from, max_bytes, &mut bytes));
        drop(engine);
        if !matches!(read, Some(Ok(to)) if to.frame >= run.frame) {
            return Ok(self.folder.intact_epoch(1)?.map_or(0, |epoch| epoch.claimed_ms));
        }
        let changes = frames(&bytes).filter(|frame| frame.changes_data());
        Ok(changes.map(|frame| frame_time_ms(&frame, now_ms)).max().unwrap_or(0))
    }
}
