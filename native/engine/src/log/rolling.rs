//! Moves the tail to a new frame or segment.

use std::sync::atomic::Ordering;

use super::tail::SealedFrame;
use super::{Buffer, Log, Memory, Tail, Tier};
use crate::format::address::MAX_LOG;
use crate::format::error::WriteError;
use crate::format::record::align_up;
use crate::format::record::frame::{BLOCK, HEADER as FRAME_HEADER};
use crate::format::record::segment_header::MAX_COVERED;

/// A segment reuses another's memory if at most so many writes like its first would fill it.
const LARGE_WRITES: u64 = 4096;

pub(super) struct NextSegment {
    pub id: u64,
    pub span: u64,
}

impl Log {
    /// The segment that `len` bytes of records would begin.
    pub(super) fn next_segment(&self, tail: &Tail, len: u64) -> NextSegment {
        let size = self.segments.size();
        // A segment that never gets a frame never gets a file, and would be missing when the store
        // is opened again: its id is used instead of the next one.
        let is_unused =
            tail.is_unused(size.trailing_zeros()) && self.segments.file(tail.segment).is_none();
        let id = if is_unused { tail.segment } else { tail.segment + u64::from(tail.span) };
        NextSegment { id, span: (BLOCK + FRAME_HEADER + len).div_ceil(size) }
    }

    /// Begins a new segment with space for `len` bytes of records.
    pub(super) fn roll(&self, tail: &mut Tail, len: u64) -> Result<(), WriteError> {
        let shift = self.segments.size().trailing_zeros();
        let NextSegment { id, span } = self.next_segment(tail, len);
        let unused = id == tail.segment;
        if span << shift > MAX_COVERED {
            return Err(WriteError::TooLarge);
        }
        if (id + span) << shift > MAX_LOG {
            return Err(WriteError::Failed);
        }
        let bytes = usize::try_from(span << shift).map_err(|_| WriteError::TooLarge)?;
        // Anonymous memory is not a file: this neither blocks nor touches a disk.
        let is_filled_quickly = span == 1 && len >= self.segments.size() / LARGE_WRITES;
        let buffer = if is_filled_quickly { self.buffers.take(bytes) } else { Buffer::new(bytes) };
        let buffer = buffer.map_err(|_| WriteError::Busy)?;
        // See `prefault`. A write that fills a huge page by itself waits less for that one.
        if !self.outruns_prefault.load(Ordering::Relaxed) && len < self.segments.granule() {
            buffer.use_huge_pages(0..bytes, false);
        } else if is_filled_quickly {
            buffer.use_huge_pages(0..bytes, true);
        }
        let span = u32::try_from(span).map_err(|_| WriteError::TooLarge)?;
        self.segments.add(id, span, Some(Memory::Buffer(buffer)), None);
        if unused {
            tail.widen(span, shift);
        } else {
            tail.roll(id, span, shift);
        }
        Ok(())
    }

    /// Makes the next record begin a new frame.
    pub(crate) fn end_frame(&self) {
        self.frame_holds.without_any(|| self.hold().end_frame());
    }

    /// The location of the frame that ends the log, in a new segment if needed. Only for a log that
    /// takes no more writes and has no frame left to be written.
    pub(super) fn last_frame(&self) -> Result<SealedFrame, WriteError> {
        let mut tail = self.hold();
        if let Some(opening) = tail.opening {
            return Ok(opening);
        }
        if !tail.fits(0) {
            if self.end_of(&tail, 0) > self.admission.limit(Tier::Delete) {
                return Err(WriteError::Full);
            }
            self.roll(&mut tail, 0)?;
        }
        Ok(tail.open_frame())
    }

    /// Allocates an empty frame after the last one, for a log that takes no writes yet.
    pub(super) fn empty_frame(&self) -> Result<SealedFrame, WriteError> {
        let mut tail = self.hold();
        if !tail.fits(0) {
            self.roll(&mut tail, 0)?;
        }
        let place = tail.open_frame();
        let behind = align_up(place.end, BLOCK);
        tail.go_to(behind);
        self.submitted.store(behind, Ordering::Release);
        Ok(place)
    }
}
