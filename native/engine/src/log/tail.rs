//! The end of the log: the frame that is being filled.

use std::collections::VecDeque;

use super::LARGE_FRAME_BYTES;
use super::reservation::End;
use crate::format::record::align_up;
use crate::format::record::frame::{BLOCK, HEADER as FRAME_HEADER};

/// A frame that takes no more records and waits to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SealedFrame {
    /// Segment the frame is in.
    pub segment: u64,
    /// Segment sizes the segment covers.
    pub span: u32,
    pub start: u64,
    /// The end of the last record.
    pub end: u64,
    /// Where the frames of the segment before end: for the segment's header.
    pub previous_end: u64,
}

impl SealedFrame {
    pub(super) fn is_empty(&self) -> bool {
        self.end == self.start + FRAME_HEADER
    }
}

/// State under the log's tail lock.
pub(crate) struct Tail {
    /// Where the next record goes, as of when the lock was taken: writers advance it without the
    /// lock.
    pub address: u64,
    /// Where the open frame begins; records from here on may be updated in place.
    pub frame_start: u64,
    /// Where the last record of the frames before ends.
    pub sealed_end: u64,
    /// Last sequence number given out before the log was opened.
    pub sequence: u64,
    /// Segment of the open frame, how many segment sizes it covers, and where it ends.
    pub segment: u64,
    pub span: u32,
    pub segment_end: u64,
    /// Where the frames of the segment before this one end.
    pub previous_end: u64,
    /// The same if this process has left that segment, and otherwise 0. All recovered frames are
    /// durable, and after a segment without any, `previous_end` lies beyond them.
    pub left_end: u64,
    /// Frames that were closed before the committer took them.
    pub sealed: VecDeque<SealedFrame>,
    pub closed: bool,
    /// The segment's [opening frame](super::opening), while it is neither written nor followed by
    /// a sealed frame.
    pub opening: Option<SealedFrame>,
    /// The committer is to try that frame once.
    pub wants_opening: bool,
}

impl Tail {
    /// A tail whose next frame begins at `address` in a present segment.
    pub(crate) fn at(
        address: u64,
        segment: u64,
        span: u32,
        segment_end: u64,
        sequence: u64,
    ) -> Tail {
        Tail {
            address: address + FRAME_HEADER,
            frame_start: address,
            sealed_end: address + FRAME_HEADER,
            sequence,
            segment,
            span,
            segment_end,
            previous_end: 0,
            left_end: 0,
            sealed: VecDeque::new(),
            closed: false,
            opening: None,
            wants_opening: false,
        }
    }

    /// Where writers continue.
    pub(super) fn end(&self) -> End {
        End { next: self.address, frame_start: self.frame_start, segment_end: self.segment_end }
    }

    /// Whether there is anything in the open frame.
    pub(super) fn has_records(&self) -> bool {
        self.address > self.frame_start + FRAME_HEADER
    }

    /// Where the last record ends; where the first one begins if there is none yet.
    pub(super) fn records_end(&self) -> u64 {
        if self.has_records() { self.address } else { self.sealed_end }
    }

    /// Whether `len` more bytes fit into the open frame.
    pub(crate) fn fits(&self, len: u64) -> bool {
        self.address + len <= self.segment_end
    }

    /// Whether the open frame should take no further large record.
    pub(super) fn is_large(&self) -> bool {
        self.address - self.frame_start >= LARGE_FRAME_BYTES
    }

    /// Seals the open frame unless it is empty, and begins the next one in the same segment.
    pub(super) fn end_frame(&mut self) {
        if self.has_records() {
            self.sealed.extend(self.opening.take());
            self.sealed.push_back(self.open_frame());
            self.sealed_end = self.address;
            self.go_to(align_up(self.address, BLOCK));
        }
    }

    /// Begins the next frame at `address`, in the same segment.
    pub(super) fn go_to(&mut self, address: u64) {
        self.frame_start = address;
        self.address = address + FRAME_HEADER;
    }

    /// The current extent of the open frame.
    pub(super) fn open_frame(&self) -> SealedFrame {
        SealedFrame {
            segment: self.segment,
            span: self.span,
            start: self.frame_start,
            end: self.address,
            previous_end: self.previous_end,
        }
    }

    /// Where the frames of the tail's segment end, were the open one sealed now.
    pub(crate) fn frames_end(&self) -> u64 {
        if self.has_records() { align_up(self.address, BLOCK) } else { self.frame_start }
    }

    /// Whether nothing has been appended to the tail's segment yet.
    pub(super) fn is_unused(&self, shift: u32) -> bool {
        self.lacks_frames(shift) && self.opening.is_none()
    }

    /// Whether the tail's segment has at most an opening frame that is not written yet.
    pub(super) fn lacks_frames(&self, shift: u32) -> bool {
        let is_first = self.frame_start == (self.segment << shift) + BLOCK;
        !self.has_records() && (is_first || self.opening.is_some())
    }

    /// Lets the tail's segment, which is unused, cover `span` segment sizes.
    pub(super) fn widen(&mut self, span: u32, shift: u32) {
        self.span = span;
        self.segment_end = (self.segment + u64::from(span)) << shift;
    }

    /// Continues at the start of the segment `id`, which covers `span` segment sizes.
    pub(crate) fn roll(&mut self, id: u64, span: u32, shift: u32) {
        let previous_end = self.frames_end();
        self.end_frame();
        self.sealed.extend(self.opening.take());
        (self.previous_end, self.left_end) = (previous_end, previous_end);
        self.segment = id;
        self.span = span;
        self.segment_end = (id + u64::from(span)) << shift;
        self.frame_start = (id << shift) + BLOCK;
        self.address = self.frame_start + FRAME_HEADER;
    }
}
