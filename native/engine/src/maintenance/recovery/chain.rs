//! Follows the log through consecutive frames and segments. The place where that sequence ends
//! distinguishes a torn tail from corruption.

use ferric_io::is_full;

use super::inventory::SegmentFile;
use crate::base::probe::{broken, mark};
use crate::format::error::OpenError;
use crate::format::record::View;
use crate::format::record::frame::{self, BLOCK, Frame, HEADER, Term};
use crate::format::record::hint::{Frames, each_record};
use crate::log::Mark;

/// Chunk size in bytes for rewriting the last frame.
const REWRITE_CHUNK_BYTES: usize = 1 << 20;

/// How far the log has been followed.
pub(crate) struct Chain {
    /// Identity of the store.
    pub log_id: u64,
    /// Where the frames read so far end.
    pub end: u64,
    /// Number of the last frame; `None` if any number may come next.
    number: Option<u64>,
    term: Term,
    /// Address where the last frame begins, if one has been read.
    last_frame: Option<u64>,
    /// The header of the last frame that has been read.
    last_header: Option<Frame>,
    /// Everything before this was durable when the last frame was written, or a checkpoint taken.
    pub committed: u64,
}

impl Chain {
    /// Starts at the first segment that is present.
    pub(crate) fn new(log_id: u64) -> Chain {
        let term = Term::default();
        Chain {
            log_id,
            end: 0,
            number: None,
            term,
            last_frame: None,
            last_header: None,
            committed: 0,
        }
    }

    /// Starts at a position that is known to have been durable.
    pub(crate) fn from(log_id: u64, mark: &Mark) -> Chain {
        let number = Some(mark.number - 1);
        let Mark { position: end, term, .. } = *mark;
        Chain { log_id, end, number, term, last_frame: None, last_header: None, committed: end }
    }

    /// Whether the number of the last frame is known.
    pub(crate) fn has_number(&self) -> bool {
        self.number.is_some()
    }

    /// Sets the number and term of the last frame, if compaction has removed that frame.
    pub(crate) fn set_last(&mut self, number: u64, term: Term) {
        self.number = Some(number);
        self.term = term;
    }

    /// Number of the last frame, or 0 if there is none, and its term.
    pub(crate) fn last(&self) -> (u64, Term) {
        (self.number.unwrap_or(0), self.term)
    }

    /// The time of the last frame that has been read; see [`Frame::time_ms`].
    pub(crate) fn time_ms(&self, near_ms: u64) -> Option<u64> {
        self.last_header?.time_ms(near_ms)
    }

    /// Moves on from `previous` to the position of the first frame of `segment`. A segment is
    /// created only once the previous one's frames are durable, so a mismatch is corruption.
    pub(crate) fn enter(
        &mut self,
        previous: Option<&SegmentFile>,
        segment: &SegmentFile,
    ) -> Result<(), OpenError> {
        let adjacent = previous.filter(|previous| previous.limit == segment.start);
        if let Some(adjacent) = adjacent
            && self.end != segment.header.previous_end
            && !broken!("previous_end is ignored")
        {
            return Err(adjacent.corrupt(self.end, "a frame is missing or corrupt"));
        }
        if previous.is_some() && adjacent.is_none() {
            // Compaction has removed the segments in between, so the next frame number is unknown.
            (self.number, self.term.is_exact) = (None, false);
        }
        self.end = segment.start + BLOCK;
        Ok(())
    }

    /// Passes the records of the frames from `end` on to `visit`.
    pub(crate) fn frames<'b>(
        &mut self,
        segment: &SegmentFile,
        bytes: &'b [u8],
        mut visit: impl FnMut(u64, &View<'b>),
    ) {
        while let Some(rest) = bytes.get((self.end - segment.start) as usize..)
            && let Ok((frame, records)) = frame::read(rest, self.log_id, self.end)
            && self.follows(&frame)
        {
            records.for_each(|(address, record)| visit(address, &record));
            self.number = Some(frame.number);
            self.term = frame.term();
            (self.last_frame, self.last_header) = (Some(self.end), Some(frame));
            self.end = frame.end();
            self.committed = self.committed.max(frame.durable_before);
        }
    }

    /// Follows `segments[at]`, which has these `bytes`. The `segments` are the log from the address
    /// `begin` to its end.
    pub(crate) fn follow_tail<'b>(
        &mut self,
        begin: u64,
        (segments, at): (&[&SegmentFile], usize),
        bytes: &'b [u8],
        visit: impl FnMut(u64, &View<'b>),
    ) -> Result<(), OpenError> {
        let segment = segments[at];
        if segment.start >= begin {
            self.enter(segments[..at].last().copied(), segment)?;
        } else {
            self.verify_before(begin, segment, bytes)?;
        }
        self.frames(segment, bytes, visit);
        if at + 1 == segments.len() { self.finish(segment, bytes) } else { Ok(()) }
    }

    /// Verifies the first segment's frames that precede the tail. The segment is served from memory
    /// from now on, so its checksums are not checked again.
    fn verify_before(
        &self,
        begin: u64,
        segment: &SegmentFile,
        bytes: &[u8],
    ) -> Result<(), OpenError> {
        let before = &bytes[..bytes.len().min((begin - segment.start) as usize)];
        let frames = each_record(before, self.log_id, segment.start, |_, _| {});
        if frames.end != begin {
            return Err(segment.corrupt(frames.end, "a frame is missing or corrupt"));
        }
        if frames.last != 0 && frames.last != self.last().0 {
            return Err(segment.corrupt(segment.start, "the frames do not match the checkpoint"));
        }
        Ok(())
    }

    fn follows(&self, frame: &Frame) -> bool {
        let is_next = self.number.is_none_or(|number| frame.number == number + 1);
        (is_next || broken!("frame numbers are ignored")) && frame.may_follow(self.term)
    }

    /// Skips a segment's frames by relying on its hint; false if they do not continue the log.
    pub(crate) fn skip(&mut self, frames: &Frames) -> bool {
        let follows = frames.last != 0
            && self.number.is_none_or(|number| frames.first == number + 1)
            && frames.term >= self.term.number;
        if follows {
            self.end = frames.end;
            // Otherwise the segment would not have been sealed.
            self.committed = self.committed.max(frames.end);
            self.number = Some(frames.last);
            // A hint does not record the format of the last frame.
            self.term = Term { number: frames.term, is_exact: false };
            self.last_frame = None;
        }
        follows
    }

    /// Ends the chain in `last`. A torn tail is what a crash leaves of frames that were not
    /// durable. If a later frame was written when this position was already durable, the log is
    /// corrupt.
    ///
    /// # Errors
    /// The log is corrupt.
    pub(crate) fn finish(&self, last: &SegmentFile, bytes: &[u8]) -> Result<(), OpenError> {
        if self.later_frames(last, bytes).any(|frame| frame.durable_before > self.end)
            && !broken!("frames after a gap are ignored")
        {
            return Err(last.corrupt(self.end, "a frame is corrupt in the middle of the log"));
        }
        self.check_unreadable(last, bytes)
    }

    /// The headers beyond the end of the log that have higher numbers than its last frame.
    fn later_frames(&self, last: &SegmentFile, bytes: &[u8]) -> impl Iterator<Item = Frame> {
        let rest = bytes.get((self.end - last.start) as usize..).unwrap_or_default();
        let blocks = rest.chunks(BLOCK as usize).zip((self.end..).step_by(BLOCK as usize));
        blocks
            .filter(|(block, _)| block.len() >= HEADER as usize)
            .filter_map(|(block, address)| Frame::decode(block, self.log_id, address))
            .filter(|frame| frame.number > self.number.unwrap_or(0))
    }

    /// An unreadable block after the end is harmless, unless it may be part of the next frame: that
    /// frame may have been durable, so this is corruption.
    fn check_unreadable(&self, last: &SegmentFile, bytes: &[u8]) -> Result<(), OpenError> {
        let Some(lost) = last.unreadable() else { return Ok(()) };
        let next = bytes.get((self.end - last.start) as usize..).unwrap_or_default();
        let next = Frame::decode(next, self.log_id, self.end);
        if self.end < lost && next.is_none_or(|frame| frame.end() <= lost) {
            return Ok(());
        }
        Err(last.corrupt(self.end, "a frame cannot be read"))
    }

    /// Makes the frames that were read durable, and the end of the log stable.
    ///
    /// The last frames may exist only in the page cache: a failed sync leaves its pages marked
    /// clean, so only rewriting them puts them on disk. That affects the frames that were in
    /// flight. Each frame records what was durable before it.
    ///
    /// The start of a torn frame is wiped. Otherwise its remaining records, or identical ones
    /// written to the same place later, could make it valid again after the next crash. So are
    /// the frames that overtook it, which would follow a new frame of its length.
    pub(crate) fn make_durable(&self, last: &SegmentFile, bytes: &[u8]) -> std::io::Result<()> {
        let to = (self.end - last.start) as usize;
        let from = self.last_frame.filter(|at| *at >= last.start);
        // A segment is created only once the previous one's frames are durable.
        let from = from.map(|at| at.min(self.committed).max(last.start + BLOCK));
        let from = from.filter(|_| !broken!("the last frame is not rewritten"));
        let from = from.map_or(to, |at| (at - last.start) as usize);
        let mut copy = Vec::new();
        let frames = bytes.get(from..bytes.len().min(to)).unwrap_or_default();
        for (number, part) in frames.chunks(REWRITE_CHUNK_BYTES).enumerate() {
            // Copy first: the source of a write must not be mapped pages of the same file.
            copy.clear();
            copy.extend_from_slice(part);
            last.file.write_all_at(&copy, (from + number * REWRITE_CHUNK_BYTES) as u64)?;
        }
        // A power cut can take the padding of a frame that extended the file.
        if let missing @ 1..BLOCK = (to as u64).saturating_sub(last.len) {
            match last.file.write_all_at(&vec![0; missing as usize], last.len) {
                Err(error) if is_full(&error) => {}
                written => written?,
            }
        }
        let torn = bytes.get(to..).unwrap_or_default();
        if torn.iter().take(BLOCK as usize).any(|&byte| byte != 0)
            && !broken!("a torn header is not wiped")
        {
            let available = last.limit - self.end;
            last.file.write_all_at(&vec![0; available.min(BLOCK) as usize], to as u64)?;
        }
        let later = self.later_frames(last, bytes).filter(|frame| frame.address > self.end);
        let later: Vec<Frame> =
            later.filter(|_| !broken!("frames behind a torn one are not wiped")).collect();
        let overwrite =
            |frame: &Frame, with: &[u8]| last.file.write_all_at(with, frame.address - last.start);
        let wiped = later.iter().try_for_each(|frame| {
            mark!("a frame behind a torn one is wiped");
            overwrite(frame, &[0; HEADER as usize])
        });
        wiped.and_then(|()| last.file.sync_data()).inspect_err(|_| {
            // The page cache would hide from the next start that the disk still has them.
            later.iter().for_each(|frame| drop(overwrite(frame, &frame.encode())));
        })
    }
}
