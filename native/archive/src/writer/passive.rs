//! The passive role of a cluster node, while another node uploads.
//!
//! The nodes coordinate through the bucket alone. Each follows the chunks to move its own pin, and
//! takes over when the archive stops advancing although there is work. That covers a writer that is
//! down, cut off from the cluster or cut off from the bucket.

use ferric_engine::history::LogError;

use super::memory::Memory;
use super::shared::Shared;
use super::uploader::Session;
use crate::error::optional;
use crate::objects::{End, PartId};
use crate::{Error, Result};

/// The writer's timeout for a chunk, in upload intervals, and its lower bound.
const TIMEOUT_INTERVALS: u64 = 3;
const MIN_TIMEOUT_MS: u64 = 5000;
/// The timeout while this node shuts down.
const FLUSH_TIMEOUT_MS: u64 = 2000;
const FLUSH_POLL_MS: u64 = 200;
/// Timeout multiplier for a node that lacks the next frames, so that other nodes go first.
const NO_FRAMES_FACTOR: u64 = 3;
/// Timeout multiplier while waiting for a part of a snapshot, or after this node has lost the
/// writer role: a slow bucket must not make the nodes take turns, since each change restarts a
/// snapshot.
const SLOW_TAKEOVER_FACTOR: u64 = 6;
const DISPLACEMENT_MEMORY_MS: u64 = 600_000;
/// Time between two listings of the snapshots and the reports.
const SNAPSHOTS_INTERVAL_MS: u64 = 60_000;

/// The writer's progress, as a passive node has observed it.
#[derive(Default)]
pub(super) struct WriterProgress {
    polled_ms: Option<u64>,
    listed_ms: u64,
    /// Since when work has been waiting without progress.
    stalled_since_ms: Option<u64>,
    /// The newest part of a snapshot.
    part: Option<PartId>,
}

impl WriterProgress {
    pub(super) fn reset(&mut self) {
        self.stalled_since_ms = None;
    }
}

impl Session {
    pub(super) fn stand_by(
        &mut self,
        shared: &Shared,
        displaced_at_ms: Option<u64>,
    ) -> Result<bool> {
        let (now_ms, is_flushing) = (shared.steady_ms(), shared.is_flushing());
        let committed = shared.engine_of(&self.folder)?.committed();
        let is_behind = self.end.is_some_and(|end| end.position.frame < committed.frame);
        let state = shared.state.lock();
        let is_restorable = state.has_snapshot();
        let is_asked = state.snapshots.is_pending() || state.verifications.is_pending();
        drop(state);
        let max_poll_ms = if is_flushing { FLUSH_POLL_MS } else { u64::MAX };
        let poll_ms = shared.settings.interval_ms.min(max_poll_ms);
        let is_ahead = self.end.is_some_and(|end| end.position.frame > committed.frame);
        if is_asked && !is_ahead {
            // Only the writer takes snapshots and verifies.
            self.newest_epoch = self.folder.newest_epoch()?;
            self.follow(shared)?;
            self.follow_snapshots(shared, false)?;
            return self.take_over(shared).map(|()| true);
        } else if !is_behind && (is_restorable || is_ahead) {
            self.watch.reset();
            if now_ms >= self.watch.listed_ms + SNAPSHOTS_INTERVAL_MS {
                self.follow_snapshots(shared, false)?;
            }
            return Ok(false);
        } else if self.watch.polled_ms.is_some_and(|at| now_ms < at + poll_ms) {
            return Ok(false);
        }
        let mut has_advanced = self.follow(shared)?;
        self.watch.polled_ms = Some(now_ms);
        if !is_restorable || now_ms >= self.watch.listed_ms + SNAPSHOTS_INTERVAL_MS {
            has_advanced |= self.follow_snapshots(shared, !is_behind)?;
        }
        if has_advanced {
            self.watch.reset();
            return Ok(false);
        }
        let stalled_ms = now_ms - *self.watch.stalled_since_ms.get_or_insert(now_ms);
        let was_displaced = displaced_at_ms.is_some_and(|at| now_ms < at + DISPLACEMENT_MEMORY_MS);
        let mut timeout_ms = MIN_TIMEOUT_MS.max(TIMEOUT_INTERVALS * shared.settings.interval_ms);
        if is_flushing && is_behind {
            timeout_ms = FLUSH_TIMEOUT_MS;
        } else if was_displaced || !is_behind {
            timeout_ms *= SLOW_TAKEOVER_FACTOR;
        }
        if stalled_ms < timeout_ms {
            return Ok(false);
        }
        // The writer may have resumed after a corrupt chunk, or the next chunk may have expired.
        let end = self.read_end(self.folder.snapshots()?.pop())?;
        let known = self.end.map_or(0, |end| end.position.frame);
        if let Some(end) = end.filter(|end| end.position.frame > known) {
            self.watch.reset();
            return self.adopt(shared, end).map(|()| true);
        }
        self.may_skip = is_behind && !self.has_next_frame(shared)?;
        if self.may_skip && stalled_ms < NO_FRAMES_FACTOR * timeout_ms {
            return Ok(false);
        }
        self.take_over(shared).map(|()| true)
    }

    /// Reads the headers of the chunks that have been added. False if there are none.
    fn follow(&mut self, shared: &Shared) -> Result<bool> {
        let Some(known) = self.end else {
            let end = self.read_end(self.folder.snapshots()?.pop())?;
            return end.map_or(Ok(false), |end| self.adopt(shared, end).map(|()| true));
        };
        let (committed, mut end) = (shared.engine_of(&self.folder)?.committed(), known);
        while end.position.frame < committed.frame {
            match optional(self.folder.chunk_header(end.position.frame)) {
                Ok(Some(chunk)) => end = End { run: end.run.max(chunk.run), ..End::after(chunk) },
                Ok(None) | Err(Error::Damaged { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        if end != known {
            self.adopt(shared, end)?;
        }
        Ok(end != known)
    }

    /// Records the newest snapshot. With `by_parts`, returns whether one is being uploaded.
    fn follow_snapshots(&mut self, shared: &Shared, by_parts: bool) -> Result<bool> {
        let snapshot = self.folder.snapshots()?.pop();
        shared.update_for(&self.folder, |state| state.snapshot = snapshot);
        self.read_report(shared)?;
        self.watch.listed_ms = shared.steady_ms();
        let part = if by_parts { self.folder.parts(self.watch.part)?.pop() } else { None };
        self.watch.part = part.or(self.watch.part);
        Ok(part.is_some())
    }

    fn has_next_frame(&self, shared: &Shared) -> Result<bool> {
        let Some(end) = self.end else { return Ok(true) };
        let engine = shared.engine_of(&self.folder)?;
        match Memory::new(&engine).read_log(&engine, end.position, 1, &mut Vec::new()) {
            Err(LogError::Io(error)) => Err(error.into()),
            read => Ok(read.is_ok()),
        }
    }
}
