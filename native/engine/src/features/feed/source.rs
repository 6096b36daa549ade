//! Where a reader gets frames: from the log in memory or on disk, or from an archive.

use crossbeam_epoch as epoch;
use ferric_io::is_loss;

use super::{FeedError, Position};
use crate::Lsn;
use crate::format::address::is_in_log;
use crate::format::record::frame::{BLOCK, Frame, HEADER};
use crate::log::{Mark, Memory, SegmentState};
use crate::store::core::Core;

/// Bytes that are read ahead, from memory and from disk.
const MEMORY_WINDOW: u64 = 8 << 10;
const DISK_WINDOW: u64 = 256 << 10;
/// Maximum number of blocks that a non-blocking reader searches for the last frame's header.
const MAX_QUICK_BLOCKS: usize = 64;

/// Consecutive frames that have come from an archive.
#[derive(Default)]
pub struct Archived {
    bytes: Vec<u8>,
    /// Each frame with its offset in `bytes`.
    frames: Vec<(Frame, usize)>,
}

impl Archived {
    /// Takes whole frames without their padding; `None` if they are not frames of this log.
    pub(super) fn new(bytes: Vec<u8>, log_id: u64) -> Option<Archived> {
        let (mut frames, mut at) = (Vec::new(), 0);
        while at < bytes.len() {
            let rest = &bytes[at..];
            let frame = Frame::decode(rest, log_id, Frame::address_in(rest)?)?;
            frames.push((frame, at));
            at += rest.get(..usize::try_from(frame.len).ok()?)?.len();
        }
        Some(Archived { bytes, frames })
    }

    /// Whether the frame with this number is among them.
    pub fn contains(&self, number: u64) -> bool {
        self.frame(number).is_some()
    }

    /// Memory used, in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len() + size_of_val(&self.frames[..])
    }

    fn frame(&self, number: u64) -> Option<(Frame, &[u8])> {
        let index = number.checked_sub(self.frames.first()?.0.number)?;
        let (frame, at) = self.frames.get(index as usize).filter(|it| it.0.number == number)?;
        Some((*frame, &self.bytes[*at..][..frame.len as usize]))
    }
}

/// The committed log as it was when the reader began.
pub(super) struct Source<'a> {
    pub core: &'a Core,
    pub end: Mark,
    pub may_block: bool,
    archived: Option<&'a Archived>,
    window: Vec<u8>,
    window_at: Lsn,
    /// The address of the segment that was looked ahead to, and its first frame.
    following: Option<(Lsn, Option<Frame>)>,
}

impl<'a> Source<'a> {
    pub(super) fn new(core: &'a Core, archived: Option<&'a Archived>, may_block: bool) -> Self {
        let (end, window) = (core.log.mark(), Vec::new());
        Source { core, end, may_block, archived, window, window_at: 0, following: None }
    }

    /// The frame that a position names, if this log has it there. `Missing` if that is unknown.
    pub(super) fn frame_of(&mut self, position: &Position) -> Result<Option<Frame>, FeedError> {
        match self.archived.and_then(|it| it.frame(position.number)) {
            Some((frame, _)) => Ok(Some(frame)),
            None => self.frame_at(position.address),
        }
    }

    /// The frame after that of a position. It must be a committed one.
    pub(super) fn frame_after(&mut self, position: &Position) -> Result<Frame, FeedError> {
        let (number, address) = (position.number + 1, position.unread());
        let is_next = |it: &Frame| it.number == number && it.may_follow(position.term);
        if let Some((frame, _)) = self.archived.and_then(|it| it.frame(number)) {
            let begins_segment = frame.address % self.core.log.segments.size() == BLOCK;
            let is_placed = frame.address == address || frame.address > address && begins_segment;
            return if is_next(&frame) && is_placed { Ok(frame) } else { Err(FeedError::Diverged) };
        }
        // Checked first, because a truncated log may have left a frame with this number at
        // `address`.
        if let Some(frame) = self.first_frame_from(address)?.filter(is_next) {
            return Ok(frame);
        }
        let segment = self.segment_of(address)?;
        // The segment's frames end here, and compaction has removed the next segment.
        if segment.summary.is_some_and(|it| address >= it.end)
            || address == self.core.log.segments.start(segment.number)
        {
            return Err(FeedError::Missing);
        }
        self.frame_at(address)?.filter(is_next).ok_or(FeedError::Corrupt(address))
    }

    /// The last committed frame, unless there is none or compaction has removed it.
    pub(super) fn last_frame(&mut self) -> Result<Option<Frame>, FeedError> {
        let (Mark { position, number, previous_end, .. }, core) = (self.end, self.core);
        let start_of = |segment: SegmentState| core.log.segments.start(segment.number);
        let is_first =
            self.segment_of(position - 1).is_ok_and(|it| start_of(it) + BLOCK == position);
        let end = if is_first { previous_end } else { position };
        let Some(Ok(segment)) = end.checked_sub(1).map(|last| self.segment_of(last)) else {
            return Ok(None);
        };
        let blocks = start_of(segment) / BLOCK + 1..end / BLOCK;
        for (searched, address) in blocks.rev().map(|block| block * BLOCK).enumerate() {
            if searched > MAX_QUICK_BLOCKS && !self.may_block {
                return Err(FeedError::WouldBlock);
            }
            match self.lone_frame_at(address) {
                Ok(Some(frame)) if frame.number + 1 == number => return Ok(Some(frame)),
                Ok(_) => {}
                Err(FeedError::Missing | FeedError::Corrupt(_)) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// `len` bytes at `address`, which are part of the frame with this number.
    pub(super) fn bytes(&mut self, frame: u64, address: Lsn, len: u64) -> Result<&[u8], FeedError> {
        let bytes = match self.archived.and_then(|it| it.frame(frame)) {
            Some((frame, bytes)) => {
                address.checked_sub(frame.address).and_then(|at| bytes.get(at as usize..))
            }
            None => Some(self.local(address, len)?),
        };
        bytes.and_then(|bytes| bytes.get(..len as usize)).ok_or(FeedError::Corrupt(address))
    }

    /// The first frame of the first segment that begins at or after `address`, if it is committed.
    fn first_frame_from(&mut self, address: Lsn) -> Result<Option<Frame>, FeedError> {
        let segments = &self.core.log.segments;
        let start = segments.first_from(address).map(|number| segments.start(number));
        let is_committed = |start: &Lsn| is_in_log(*start) && start + BLOCK < self.end.position;
        let Some(start) = start.filter(is_committed) else { return Ok(None) };
        if self.following.is_none_or(|(known, _)| known != start) {
            let frame = match self.lone_frame_at(start + BLOCK) {
                // That matters only when the reader gets there.
                Err(FeedError::Missing | FeedError::Corrupt(_)) => None,
                frame => frame?,
            };
            self.following = Some((start, frame));
        }
        Ok(self.following.and_then(|(_, frame)| frame))
    }

    fn frame_at(&mut self, address: Lsn) -> Result<Option<Frame>, FeedError> {
        let log_id = self.core.storage.log_id();
        Ok(Frame::decode(self.local(address, HEADER)?, log_id, address))
    }

    /// Like `frame_at`, without read-ahead.
    fn lone_frame_at(&self, address: Lsn) -> Result<Option<Frame>, FeedError> {
        let mut bytes = Vec::new();
        self.read(address, HEADER, false, &mut bytes)?;
        Ok(Frame::decode(&bytes, self.core.storage.log_id(), address))
    }

    /// The local log from `address` on: at least `len` bytes, unless it ends before.
    fn local(&mut self, address: Lsn, len: u64) -> Result<&[u8], FeedError> {
        if address < self.window_at || address + len > self.window_at + self.window.len() as u64 {
            let mut window = std::mem::take(&mut self.window);
            self.read(address, len, true, &mut window)?;
            (self.window, self.window_at) = (window, address);
        }
        Ok(&self.window[(address - self.window_at) as usize..])
    }

    fn segment_of(&self, address: Lsn) -> Result<SegmentState, FeedError> {
        let segments = &self.core.log.segments;
        segments.number_of(address).and_then(|it| segments.state(it)).ok_or(FeedError::Missing)
    }

    /// Replaces the contents of `out`. Never reads past the segment or the committed log.
    pub(super) fn read(
        &self,
        address: Lsn,
        len: u64,
        reads_ahead: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), FeedError> {
        let (segments, segment) = (&self.core.log.segments, self.segment_of(address)?);
        let offset = address - segments.start(segment.number);
        let end = segments.start(segment.number + u64::from(segment.span)).min(self.end.position);
        let wanted = |window: u64, available: u64| {
            let len = if reads_ahead { len.max(window) } else { len };
            len.min(end.saturating_sub(address)).min(available.saturating_sub(offset)) as usize
        };
        out.clear();
        let guard = epoch::pin();
        // A mapped file is not used, because touching it may wait for the disk.
        if let Some(Memory::Buffer(buffer)) = segments.memory(segment.number).as_deref()
            && let Some(at) = segments.at(address, &guard)
            && at == buffer.base().wrapping_add(offset as usize)
            && offset < buffer.len() as u64
        {
            let len = wanted(MEMORY_WINDOW, buffer.len() as u64);
            // SAFETY: the range lies within the buffer. A segment's memory is released from its
            // start, so the whole range is present, and `guard` keeps it alive. It is below the
            // durable position, so it is no longer written.
            out.extend_from_slice(unsafe { std::slice::from_raw_parts(at, len) });
            return Ok(());
        }
        drop(guard);
        if !self.may_block {
            return Err(FeedError::WouldBlock);
        }
        let file = segments.file(segment.number).ok_or(FeedError::Missing)?;
        let outcome = file.len().and_then(|file_len| {
            let mut read = |len| {
                out.resize(len, 0);
                file.read_exact_at(out, offset)
            };
            // A bad block further on must not hide what is before it.
            read(wanted(DISK_WINDOW, file_len)).or_else(|_| read(wanted(0, file_len)))
        });
        outcome.map_err(|error| match self.segment_of(address) {
            Err(missing) => missing,
            Ok(_) if is_loss(&error) => FeedError::Corrupt(address),
            Ok(_) => FeedError::Io(error),
        })
    }
}
