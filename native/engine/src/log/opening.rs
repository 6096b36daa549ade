//! The opening frame: an empty frame for a segment that a single server has begun without a write.
//!
//! A segment is listed, and the one before it is sealed and compacted, only once it has a durable
//! frame. The newest frame is thus never removed, and tells recovery where the log continues and
//! with which number.
//!
//! No reply depends on an opening frame. If the disk has no space for it, it keeps its place, and
//! is written on the next request or with the next write.

use std::io::Result;

use ferric_io::{Submission, is_full, lacks_descriptors};

use super::tail::SealedFrame;
use super::{Committer, Log, Tail};
use crate::Lsn;
use crate::base::probe::{broken, mark};
use crate::format::error::WriteError;
use crate::format::record::frame::BLOCK;

impl Log {
    /// Whether a single server's open segment has no frame. In a cluster, only frames begin
    /// segments.
    pub(super) fn lacks_frames(&self, tail: &Tail) -> bool {
        !self.is_shared() && tail.lacks_frames(self.segments.size().trailing_zeros())
    }

    /// Whether the open segment needs a frame before earlier segments can be compacted.
    pub(crate) fn needs_opening_frame(&self) -> bool {
        let tail = self.lock_tail();
        tail.segment > 0 && self.lacks_frames(&tail) && !broken!("no opening frame")
    }

    /// Has the committer write an opening frame, unless the open segment has a frame.
    pub(crate) fn request_opening_frame(&self) {
        let mut tail = self.hold();
        if self.takes_writes() && self.lacks_frames(&tail) {
            request(&mut tail);
            drop(tail);
            self.kick_now();
        }
    }

    /// The opening frame that has been requested, once all frames before it have been taken.
    pub(super) fn take_opening(&self) -> Option<SealedFrame> {
        let mut tail = self.tail.lock();
        let is_due = tail.sealed.is_empty() && std::mem::take(&mut tail.wants_opening);
        tail.opening.filter(|_| is_due)
    }

    /// Starts a new segment if `number` is still the open one, so that `number` can be compacted.
    /// False if that is not possible now.
    pub(crate) fn leave(&self, number: u64) -> bool {
        let mut tail = self.hold();
        let may = tail.segment == number
            && self.takes_writes()
            && !self.is_shared()
            && !self.lacks_frames(&tail)
            && !self.admission.is_stuck();
        if !may || self.roll(&mut tail, 0).is_err() {
            return false;
        }
        request(&mut tail);
        drop(tail);
        self.kick_now();
        true
    }

    /// Makes the next record begin a segment, also in a cluster, and returns that segment's address
    /// and the last sequence number before it. The caller has to write that record.
    pub(crate) fn begin_segment(&self) -> std::result::Result<(Lsn, u64), WriteError> {
        self.frame_holds.without_any(|| {
            let mut tail = self.hold();
            if !self.takes_writes() || self.follows() || tail.closed {
                return Err(WriteError::Busy);
            }
            let sequence = self.sequence_of(tail.records_end()) - 1;
            if !tail.lacks_frames(self.segments.size().trailing_zeros()) {
                self.roll(&mut tail, 0)?;
            }
            Ok((self.segments.start(tail.segment), sequence))
        })
    }
}

fn request(tail: &mut Tail) {
    if tail.opening.is_none() {
        tail.opening = Some(tail.open_frame());
        if !broken!("no opening frame") {
            tail.go_to(tail.frame_start + BLOCK);
        }
    }
    tail.wants_opening = true;
}

impl Committer {
    /// Writes the opening frame that the log needs, before the store's threads start.
    pub(crate) fn open_segment(&mut self) -> Result<()> {
        // Without waking the committer, which would then sync the first write early.
        request(&mut self.log.hold());
        self.commit_all(Submission::Inline)
    }

    /// Writes an opening frame that no other frame follows yet, if there is space for it.
    pub(super) fn try_opening(&mut self, opening: SealedFrame) -> Result<()> {
        self.waiting.push_back(opening);
        let outcome = self.write_waiting(Submission::Inline);
        self.waiting.clear();
        match outcome {
            Ok(()) => drop(self.log.tail.lock().opening.take_if(|it| *it == opening)),
            Err(error) if is_full(&error) || lacks_descriptors(&error) => {
                mark!("opening frame postponed");
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
