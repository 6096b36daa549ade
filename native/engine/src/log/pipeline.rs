//! Writes a single server's or a leader's frames, several at a time if the disk is slow.
//!
//! With one frame in flight, a write waits for the current sync and then for its own. Further
//! frames remove the first wait. They do not cross into another segment, whose header says that all
//! earlier frames are durable.

use std::io::{Error, Result};

use ferric_io::{Submission, is_full, lacks_descriptors};
use ferric_runtime::watchdog;

use super::committer::{Committer, Durable, FrameKind};
use super::settings::Durability;
use super::tail::SealedFrame;
use super::writer::{Mode, Run};
use crate::base::probe::{broken, mark};
use crate::format::record::frame;

/// After frames have overlapped, this many syncs are left to the committer's thread. One in as many
/// always is, because a thread that waits for its own sync cannot see that other clients wait too.
const DELEGATED_SYNCS: u32 = 16;

/// Beside the transfer of a longer frame, one more wake-up does not matter.
const MAX_INLINE_FRAME_BYTES: u64 = 128 << 10;

/// Chooses between a sync by the client's thread, which saves two wake-ups, and one that others can
/// overlap.
#[derive(Default)]
pub(crate) struct Delegation {
    since_overlap: u32,
}

impl Committer {
    /// How many writes of frames may be in flight now.
    pub(crate) fn depth(&self) -> usize {
        let depth = self.log.device.depth();
        let is_awaited = self.log.durability == Durability::Quorum;
        let can_overlap =
            || self.current.as_ref().is_some_and(|(_, it)| self.writer.accepts(&**it));
        let is_filled = self.log.defers_syncs() && self.log.async_share.fills_frames();
        if depth > 1 && is_awaited && !is_filled && can_overlap() { depth } else { 1 }
    }

    /// Whether a client's thread should leave this sync to the committer's thread.
    pub(super) fn should_delegate(&mut self) -> bool {
        let count = self.delegation.since_overlap.wrapping_add(1);
        self.delegation.since_overlap = count;
        (count < DELEGATED_SYNCS || count.is_multiple_of(DELEGATED_SYNCS)) && self.depth() > 1
    }

    /// Writes the pending frames. While some overlap, it also takes those that come meanwhile.
    pub(super) fn commit_all(&mut self, submission: Submission) -> Result<()> {
        self.waiting.extend(self.log.take_frames());
        if let Err(error) = self.write_waiting(submission) {
            return self.wait_or_fail(error);
        }
        let Some(opening) = self.log.take_opening() else { return Ok(()) };
        if broken!("the durable position enters a segment without a file") {
            self.publish(Durable::before(&opening), self.number + 1);
        }
        self.try_opening(opening)
    }

    /// After an error, the frames that are not durable still wait, and none is in flight.
    pub(super) fn write_waiting(&mut self, submission: Submission) -> Result<()> {
        let blocking = self.blocking_submission(submission);
        // How many of the waiting frames are in flight.
        let mut started = 0;
        while let Some(oldest) = self.waiting.front().copied() {
            let depth = if submission == Submission::Inline { 1 } else { self.depth() };
            let mut timeout = None;
            if started < depth && started == self.waiting.len() && self.log.failure().is_none() {
                let left = self.writer.time_to_next();
                let is_wanted = || !self.log.defers_syncs() || self.log.handover.take_hurry();
                if left.is_zero() && !self.log.lacks_memory() && is_wanted() && self.log.has_work()
                {
                    self.waiting.extend(self.log.take_frames());
                }
                timeout = Some(if left.is_zero() { self.writer.poll_interval() } else { left });
            }
            let may_start = |next: &&SealedFrame| started < depth && next.segment == oldest.segment;
            if oldest.is_empty() && broken!("no opening frame") {
                self.file_of(&oldest)?;
                self.waiting.pop_front();
                self.publish(Durable::before(&oldest), self.number + 1);
            } else if let Some(next) = self.waiting.get(started).filter(may_start).copied() {
                let mode = if depth > 1 { Mode::Overlapping } else { Mode::Blocking(blocking) };
                self.start_waiting(&next, mode)?;
                started += 1;
            } else if let Some(run) = self.writer.finish(timeout)? {
                self.finish_oldest(&run);
                watchdog::renew_job();
                started -= 1;
            }
        }
        Ok(())
    }

    /// How the waiting frames are written if they do not overlap. A ring's write is completed by a
    /// kernel worker, which has to be woken and may wait for a processor.
    fn blocking_submission(&self, submission: Submission) -> Submission {
        let (1, Some(frame)) = (self.waiting.len(), self.waiting.front()) else {
            return Submission::Queued;
        };
        let is_urgent = self.log.durability == Durability::Quorum
            && frame.end - frame.start <= MAX_INLINE_FRAME_BYTES;
        if is_urgent { Submission::Inline } else { submission }
    }

    fn start_waiting(&mut self, sealed: &SealedFrame, mode: Mode) -> Result<()> {
        if self.writer.runs().next().is_some() {
            mark!("frames overlap");
            self.delegation.since_overlap = 0;
        }
        if self.log.is_shared() {
            self.log.pacing.sealed(sealed.end);
        }
        let outcome = self.start_frame(sealed, FrameKind::Records, mode);
        if let Err(error) = &outcome
            && (is_full(error) || lacks_descriptors(error))
        {
            while let Some(run) = self.writer.finish(None)? {
                self.finish_oldest(&run);
            }
        }
        outcome
    }

    /// Publishes the oldest waiting frame, which is on the disk.
    fn finish_oldest(&mut self, run: &Run) {
        let oldest = self.waiting.pop_front().filter(|frame| frame.start == run.start);
        let sealed = oldest.expect("frames finish in the order of the log");
        self.number = run.last.number;
        self.term = run.last.term();
        if self.log.admission.is_stuck() {
            self.log.admission.set_stuck(false);
        }
        // Overlapping frames are spaced already.
        if self.log.is_shared() && self.depth() == 1 {
            self.log.pacing.written(sealed.end);
        }
        let record_bytes = run.last.len - frame::HEADER;
        self.log.count_frame(run.last.end() - run.start, run.last.records, record_bytes);
        // Not up to the next frame: that may be in a segment without a file, and then recovery or
        // another store may continue in this one.
        self.publish(Durable::behind(&sealed), self.number + 1);
    }

    /// Returns the error of a frame, unless the frame can wait for space, or for a descriptor for
    /// its segment's file. A frame that did not fit is rewritten whole, and everything before it is
    /// durable. So it does not matter which of its bytes reached the disk, or which the kernel
    /// considers written.
    fn wait_or_fail(&self, error: Error) -> Result<()> {
        if !is_full(&error) {
            return if lacks_descriptors(&error) { Ok(()) } else { Err(error) };
        }
        self.files.note_refusal(&error, self.waiting.front().map_or(0, |it| it.end - it.start));
        self.log.admission.set_stuck(true);
        // A copy-on-write file system may need new blocks for a file that has its space. If the
        // file cannot be removed, the next try fails like this one.
        drop(self.files.shrink_reserve(1));
        Ok(())
    }
}
