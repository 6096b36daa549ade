//! The log's handling of disk space: it asks for admission, and bounds every wait for space.

use std::sync::atomic::{AtomicBool, Ordering};

use ferric_runtime::sync::Mutex;

use super::rolling::NextSegment;
use super::{Log, Tail, Tier};
use crate::Lsn;
use crate::format::error::{Failure, WriteError};
use crate::format::record::frame::{BLOCK, HEADER as FRAME_HEADER};

pub(super) const NO_SPACE: &str = "No space left on device";
const NO_MAJORITY: &str = "a majority of nodes has not stored the write; their disks may be full";

/// How long clients wait for a frame that the local disk, or a majority, cannot store.
const STUCK_TIMEOUT_MS: u64 = 5_000;
const MAJORITY_TIMEOUT_MS: u64 = 30_000;

/// Detects that the durable position has stalled for lack of space.
#[derive(Default)]
pub(super) struct StallDetector {
    stall: Mutex<Option<Stall>>,
    is_overdue: AtomicBool,
}

#[derive(Clone, Copy)]
struct Stall {
    position: Lsn,
    /// By the steady clock.
    since_ms: u64,
}

impl Log {
    /// The end of the log, where the next record goes.
    pub(crate) fn position(&self) -> u64 {
        self.lock_tail().address
    }

    /// Writes since the store was opened, without those that compaction has caused.
    pub(crate) fn client_writes(&self) -> u64 {
        let own = self.counters.own_writes.load(Ordering::Relaxed);
        self.writes().saturating_sub(own + self.reservation.appended_by(self.shards.into()))
    }

    /// Whether a new base of `len` bytes fits as a whole.
    pub(crate) fn has_space_for_image(&self, len: u64) -> bool {
        self.position() + len <= self.admission.limit(Tier::Image)
    }

    /// Whether new bases are being refused. One can be although [`Log::has_space_for_image`] holds,
    /// as when it has to begin a new segment.
    pub(crate) fn refuses_images(&self) -> bool {
        self.admission.has_refused_image() || self.overdue().is_some()
    }

    /// Whether the disk has space for `len` bytes that will be appended in several writes.
    ///
    /// # Errors
    /// As if they were appended now. Compaction works for them as it would then.
    pub(crate) fn request_space(&self, tier: Tier, len: u64) -> Result<(), WriteError> {
        let tail = self.lock_tail();
        let span = tail.address..self.end_of(&tail, len);
        self.admission.admit(tier, len, span, || self.client_writes())
    }

    /// See [`Admission::await_uploads`](super::admission::Admission::await_uploads). A failed log
    /// gets no further grant, so the caller goes on to the write that reports the failure.
    pub(crate) fn await_uploads(&self, mark: u64) -> Result<(), WriteError> {
        match self.failure() {
            Some(_) => Ok(()),
            None => self.admission.await_uploads(mark, self.position()),
        }
    }

    /// Admits the next `len` bytes of the tier although the cloud tier has no headroom for them.
    pub(crate) fn exceed_headroom(&self, tier: Tier, len: u64) {
        let tail = self.lock_tail();
        self.admission.exceed_headroom(tier, self.end_of(&tail, len));
    }

    /// Where the log would end after `len` more bytes of records.
    pub(super) fn end_of(&self, tail: &Tail, len: u64) -> u64 {
        if tail.fits(len) || self.next_segment(tail, len).id == tail.segment {
            return tail.address + len;
        }
        tail.segment_end + BLOCK + FRAME_HEADER + len
    }

    /// Whether `len` more bytes may be appended now.
    pub(super) fn admit(
        &self,
        tail: &Tail,
        tier: Tier,
        len: u64,
        is_spill: bool,
    ) -> Result<(), WriteError> {
        // Checks where the write begins, so that a write of any size can get through.
        let is_at_ceiling = tail.address >= self.admission.ceiling(tier);
        let outcome = match is_at_ceiling {
            true => Err(WriteError::Full),
            false => self.find_space(tail, tier, len, is_spill),
        };
        if outcome == Err(WriteError::Full) {
            self.admission.was_at_ceiling.store(is_at_ceiling, Ordering::Relaxed);
        }
        outcome
    }

    fn find_space(
        &self,
        tail: &Tail,
        tier: Tier,
        len: u64,
        is_spill: bool,
    ) -> Result<(), WriteError> {
        let end = self.end_of(tail, len);
        if !is_spill || end > self.admission.spill_limit() {
            self.admission.admit(tier, len, tail.address..end, || self.client_writes())?;
        }
        match !is_spill && self.is_behind(tail, len) || !self.has_runway(tail, len) {
            true if self.overdue().is_some() => Err(WriteError::Full),
            true => Err(WriteError::Busy),
            false => Ok(()),
        }
    }

    fn has_runway(&self, tail: &Tail, len: u64) -> bool {
        if tail.fits(len) {
            return true;
        }
        let NextSegment { id, span } = self.next_segment(tail, len);
        // An open segment whose opening frame has found no space has no file yet either.
        let start = self.segments.start(if self.lacks_frames(tail) { tail.segment } else { id });
        let needed = self.segments.start(id + span) - start;
        let is_admitted = self.runway.admits(start, needed);
        if !is_admitted && needed > self.segments.size() {
            // The runway may be too short for it, and only a measurement extends it.
            self.admission.wake();
        }
        is_admitted
    }

    /// Records that the log has allocated its space up to `end` without using the reserve.
    pub(super) fn advance_runway(&self, end: u64) {
        self.runway.advance(end);
        if !self.space_waiters.is_empty() {
            self.release_space_waiters();
            self.notify_waiters_called();
        }
    }

    /// Lets writers that wait for space try again, and ends the wait for frames that find none.
    pub(crate) fn release_stalled(&self, now_ms: u64) {
        let (durable, is_stuck) = (self.durable(), self.admission.is_stuck());
        let is_waiting = is_stuck || self.is_shared() && !self.follows() && self.undurable() > 0;
        let timeout_ms = if is_stuck { STUCK_TIMEOUT_MS } else { MAJORITY_TIMEOUT_MS };
        let mut stall = self.standstill.stall.lock();
        let unmoved = stall.filter(|it| it.position == durable);
        *stall =
            is_waiting.then(|| unmoved.unwrap_or(Stall { position: durable, since_ms: now_ms }));
        let is_overdue = stall.is_some_and(|it| now_ms.saturating_sub(it.since_ms) >= timeout_ms);
        self.standstill.is_overdue.store(is_overdue, Ordering::Release);
        drop(stall);
        if let Some(why) = self.overdue() {
            self.durability_waiters.fail(&Failure(why.into()));
            self.space_waiters.release(durable);
        } else if self.space_waiters.is_empty() {
            return;
        } else if is_stuck {
            self.space_waiters.release(durable);
        } else {
            self.release_space_waiters();
        }
        self.notify_waiters_called();
    }

    /// Why waits for durability currently fail. The frames are still written if space becomes
    /// available, so the outcome of their writes is unknown.
    pub(crate) fn overdue(&self) -> Option<&'static str> {
        let why =
            if self.admission.is_stuck() || !self.is_shared() { NO_SPACE } else { NO_MAJORITY };
        self.standstill.is_overdue.load(Ordering::Acquire).then_some(why)
    }
}
