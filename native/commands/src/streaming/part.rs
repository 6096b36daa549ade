//! One part of a streamed reply, while it is being written.

use std::ops::ControlFlow;

use ferric_resp::Encoder;

/// A part ends with the element that brings it to this many bytes. Smaller values are not streamed.
pub const PART_BYTES: usize = 1 << 20;

/// Takes elements until it is full.
pub(crate) struct Part<'p> {
    reply: &'p mut Encoder,
    /// The length of `reply` at which the part is full.
    end: usize,
    left: &'p mut usize,
    bytes_per_element: u64,
}

impl<'p> Part<'p> {
    pub(super) fn new(
        reply: &'p mut Encoder,
        left: &'p mut usize,
        bytes_per_element: u64,
    ) -> Part<'p> {
        Part { end: reply.len() + PART_BYTES, reply, left, bytes_per_element }
    }

    /// The number of elements that the whole reply still lacks.
    pub(crate) fn left(&self) -> usize {
        *self.left
    }

    /// Adds the element that `write` encodes. Breaks if the part takes no further one.
    #[inline]
    pub(crate) fn put(&mut self, write: impl FnOnce(&mut Encoder)) -> ControlFlow<()> {
        write(self.reply);
        *self.left -= 1;
        if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        *self.left == 0 || self.reply.len() >= self.end || self.reply.is_overflown()
    }

    /// Ends the part early.
    pub(super) fn close(&mut self) {
        self.end = 0;
    }

    /// About how many elements `bytes` of the value hold, if the reply has all of them.
    pub(super) fn elements_in(&self, bytes: u64) -> u64 {
        bytes / self.bytes_per_element.max(1)
    }
}
