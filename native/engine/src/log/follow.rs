//! Writes the leader's frames on a follower, at the same addresses.

use std::sync::atomic::Ordering;

use ferric_io::{Submission, is_full, lacks_descriptors};

use super::committer::{Committer, Durable, FrameKind};
use super::tail::SealedFrame;
use super::writer::{Mode, Run};
use super::{Buffer, Log, Mark, Memory, Tier, numbering};
use crate::format::error::ReceiveError;
use crate::format::record::frame::{self, BLOCK, Frame};
use crate::log::replication::FrameInfo;

/// A frame of another store that this one has accepted.
pub(crate) struct Received {
    pub at: FrameInfo,
    pub records: u32,
    /// The position after the frame.
    pub mark: Mark,
    /// When the leader wrote it, in Unix milliseconds.
    pub written_ms: u64,
    /// Whether the leader was holding expiry.
    pub holds_expiry: bool,
}

/// A run that may still take further frames.
struct OpenRun {
    run: Run,
    /// Where its segment ends.
    limit: u64,
}

/// The error for a frame whose file could not be created.
fn not_stored(error: std::io::Error) -> ReceiveError {
    match is_full(&error) || lacks_descriptors(&error) {
        true => ReceiveError::Full { taken: 0 },
        false => ReceiveError::Damaged(error.to_string()),
    }
}

impl Log {
    /// Whether this store is a follower.
    pub(crate) fn follows(&self) -> bool {
        self.follows.load(Ordering::Relaxed)
    }

    /// The location of a received frame, which must be the next one. Begins a new segment where the
    /// leader did.
    fn locate_frame(&self, frame: &Frame) -> Result<SealedFrame, ReceiveError> {
        let misplaced =
            || ReceiveError::Invalid("the frame does not start at the end of the log".into());
        let mut tail = self.hold();
        let shift = self.segments.size().trailing_zeros();
        let number = frame.address >> shift;
        // Any frame may hold deletions, so all use the deletion limit, which leaves compaction its
        // share.
        let span = tail.address.min(frame.address)..frame.end();
        let is_next = frame.address <= tail.segment_end + BLOCK;
        let admit = || self.admission.admit(Tier::Delete, frame.len, span, || self.client_writes());
        if is_next && admit().is_err() {
            return Err(ReceiveError::Full { taken: 0 });
        }
        if frame.address != tail.frame_start || frame.end() > tail.segment_end {
            let start = number << shift;
            let unused = tail.is_unused(shift) && self.segments.file(tail.segment).is_none();
            let next = if unused { tail.segment } else { tail.segment + u64::from(tail.span) };
            if frame.address != start + BLOCK || number != next {
                return Err(misplaced());
            }
            // A segment that spans several sizes is made for one huge group, which is in its first
            // frame.
            let span = (frame.end() - start).div_ceil(self.segments.size());
            let buffer = usize::try_from(span << shift).ok().map(Buffer::new);
            let buffer = buffer.and_then(Result::ok).ok_or_else(|| {
                ReceiveError::Invalid(format!("no memory for {} bytes", span << shift))
            })?;
            let span = u32::try_from(span).map_err(|_| misplaced())?;
            self.segments.add(number, span, Some(Memory::Buffer(buffer)), None);
            if unused {
                tail.widen(span, shift);
            } else {
                tail.roll(number, span, shift);
            }
        }
        Ok(SealedFrame { end: frame.address + frame.len, ..tail.open_frame() })
    }

    /// Advances the tail past `frame`, whose records have sequence numbers up to `sequence`.
    fn pass(&self, frame: &Frame, sequence: u64) {
        let sequence = self.sequence().max(sequence);
        let mut tail = self.hold();
        tail.go_to(frame.end());
        tail.sealed_end = tail.address;
        self.numbering.store(numbering(tail.address, sequence + 1), Ordering::Relaxed);
        self.submitted.store(tail.frame_start, Ordering::Release);
    }

    /// Takes writes from now on.
    fn take_writes(&self) {
        self.follows.store(false, Ordering::Relaxed);
        self.hold().closed = false;
    }
}

impl Committer {
    /// Starts to write the leader's frames. Returns those that were accepted, and the error that
    /// stopped the rest. They are on disk after [`Committer::finish_received`].
    pub(crate) fn receive(&mut self, bytes: &[u8]) -> (Vec<Received>, Result<(), ReceiveError>) {
        if !self.log.follows() || self.log.failure().is_some() || self.log.is_stopping() {
            return (Vec::new(), Err(ReceiveError::NotFollowing));
        }
        // Several frames are written at a time, so a crash may lose one in the middle.
        let oldest = self.writer.runs().next().map(|run| run.start);
        let durable_before = oldest.unwrap_or_else(|| self.log.written());
        let (mut rest, mut received, mut run) = (bytes, Vec::new(), None);
        let mut outcome = Ok(());
        while !rest.is_empty() && outcome.is_ok() {
            match self.take(rest, durable_before, &mut run) {
                Ok(one) => {
                    rest = &rest[one.at.len as usize..];
                    received.push(one);
                }
                Err(error) => outcome = Err(error),
            }
        }
        self.start_run(run);
        (received, outcome)
    }

    /// Whether the received frames up to `number` are on disk. Waits for them, but only briefly if
    /// the caller `polls` for further frames.
    ///
    /// # Errors
    /// The log has failed, or fails now.
    pub(crate) fn finish_received(
        &mut self,
        number: u64,
        polls: bool,
    ) -> Result<bool, ReceiveError> {
        while self.log.failure().is_none() {
            if self.writer.runs().next().is_none_or(|run| run.last.number > number) {
                return Ok(true);
            }
            match self.writer.finish(polls.then(|| self.writer.poll_interval())) {
                Ok(Some(run)) => {
                    self.log.count_frame(run.last.end() - run.start, 0, 0);
                    self.log.notify_written(&FrameInfo::of(&run.last));
                }
                Ok(None) => return Ok(false),
                Err(error) => self.fail_unless(Err(error)),
            }
        }
        self.writer.settle();
        Err(ReceiveError::NotFollowing)
    }

    /// Copies the first frame in `bytes` to its place in memory.
    fn take(
        &mut self,
        bytes: &[u8],
        durable_before: u64,
        run: &mut Option<OpenRun>,
    ) -> Result<Received, ReceiveError> {
        let invalid = |what: &str| ReceiveError::Invalid(what.into());
        let address = Frame::address_in(bytes).ok_or_else(|| invalid("it is truncated"))?;
        let (frame, records) = frame::read(bytes, self.files.log_id, address).map_err(invalid)?;
        if frame.number != self.number + 1 || !frame.may_follow(self.term) {
            let (number, term) = (frame.number, frame.term);
            return Err(invalid(&format!("frame {number} of term {term} after {}", self.number)));
        }
        // The frame has been verified, so all its bytes are present.
        let whole = &bytes[..frame.len as usize];
        let sequence = records.map(|(_, record)| record.header.sequence).max().unwrap_or(0);
        self.raise_format(frame.format(), frame.format()).map_err(not_stored)?;
        let place = self.log.locate_frame(&frame)?;
        if self.current.as_ref().is_some_and(|(segment, _)| *segment != place.segment) {
            // The next segment is made when this one is complete on disk.
            self.start_run(run.take());
            self.finish_received(u64::MAX, false)?;
        }
        let file = self.file_of(&place).map_err(not_stored)?;
        let header = Frame { durable_before: frame.durable_before.min(durable_before), ..frame };
        self.copy(place.segment, &header, whole);
        let start = run.as_ref().map_or(frame.address, |open| open.run.start);
        let longer = Run { file, segment: place.segment, start, last: header };
        *run = Some(OpenRun { run: longer, limit: self.log.limit_of(&place) });
        self.log.pass(&frame, sequence);
        (self.number, self.term) = (frame.number, frame.term());
        let mark = Mark::behind(&frame, place.previous_end);
        let written_ms = frame.time_ms(self.clock.now_ms()).unwrap_or_default();
        let (at, holds_expiry) = (FrameInfo::of(&frame), frame.holds_expiry());
        Ok(Received { at, records: frame.records, mark, written_ms, holds_expiry })
    }

    /// Copies a frame into its segment's memory.
    fn copy(&self, segment: u64, header: &Frame, bytes: &[u8]) {
        let memory = self.log.segments.memory(segment);
        let Some(Memory::Buffer(buffer)) = memory.as_deref() else {
            unreachable!("a segment that is written to has its buffer")
        };
        let offset = (header.address - self.log.segments.start(segment)) as usize;
        let padded = bytes.len().next_multiple_of(BLOCK as usize);
        assert!(offset + padded <= buffer.len(), "`place_of` has reserved the space");
        let head = header.encode();
        // SAFETY: the range lies within the buffer, after everything that readers can have found.
        // The store takes no writes of its own, and only the holder of the committer takes frames.
        unsafe {
            let at = buffer.base().add(offset);
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), at, bytes.len());
            std::ptr::copy_nonoverlapping(head.as_ptr(), at, head.len());
            // A reused buffer has old data there.
            at.add(bytes.len()).write_bytes(0, padded - bytes.len());
        }
    }

    fn start_run(&mut self, open: Option<OpenRun>) {
        let Some(OpenRun { run, limit }) = open else { return };
        let mode = match run.start == run.last.address {
            _ if self.depth() > 1 => Mode::Overlapping,
            true => Mode::Blocking(Submission::Inline),
            false => Mode::Blocking(Submission::Queued),
        };
        self.writer.start(run, limit, mode);
    }

    /// Writes the frame that begins a term, and accepts writes from then on.
    pub(crate) fn lead(&mut self, term: u32) {
        if self.log.failure().is_some() || self.log.is_stopping() || !self.log.follows() {
            return;
        }
        // Recovery would take a frame that may not follow its predecessor for the log's end.
        let last = self.term.number;
        let is_new = term > last || term == last && !self.term.is_exact;
        let describe = || format!("a leader's term exceeds its log's, but {term} follows {last}");
        if !self.log.check_invariant(is_new, describe) {
            return;
        }
        let outcome = self.log.empty_frame().map_err(std::io::Error::other).and_then(|place| {
            self.write_frame(&place, FrameKind::Begin(term))?;
            self.publish(Durable::behind(&place), self.number + 1);
            Ok(())
        });
        if outcome.is_ok() {
            self.log.take_writes();
        }
        self.fail_unless(outcome);
    }
}
