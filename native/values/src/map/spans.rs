//! Sums and maxima of consecutive blocks. A large map has tens of thousands of blocks, and each
//! rank and each step of writing back would otherwise visit them all.

use super::Slot;
use crate::shared_vec::SharedVec;

type Slots = SharedVec<Slot>;

/// A span has 128 blocks.
pub(super) const DEFAULT_SHIFT: u8 = 7;

#[derive(Clone, Copy)]
struct Span {
    /// The number of entries.
    len: usize,
    /// The greatest [`Slot::density`].
    densest: usize,
}

impl Span {
    fn of<'s>(slots: impl Iterator<Item = &'s Slot>) -> Span {
        slots.fold(Span { len: 0, densest: 0 }, |span, slot| Span {
            len: span.len + slot.len,
            densest: span.densest.max(slot.density()),
        })
    }
}

/// The spans of a map. Each method takes all of its blocks.
#[derive(Clone)]
pub(super) struct Spans {
    spans: Vec<Span>,
    /// The binary logarithm of the number of blocks per span. Tests lower it, as they have few.
    shift: u8,
}

impl Default for Spans {
    fn default() -> Spans {
        Spans::with_shift(DEFAULT_SHIFT)
    }
}

impl Spans {
    pub(super) fn with_shift(shift: u8) -> Spans {
        Spans { spans: Vec::new(), shift }
    }

    fn slots_of<'s>(
        &self,
        slots: &'s Slots,
        span: usize,
    ) -> impl DoubleEndedIterator<Item = &'s Slot> + ExactSizeIterator {
        slots.range(span << self.shift..slots.len().min((span + 1) << self.shift))
    }

    /// Notes that the blocks from `at` on have moved.
    pub(super) fn rebuild_from(&mut self, slots: &Slots, at: usize) {
        self.spans.truncate(at >> self.shift);
        for span in at >> self.shift..slots.len().div_ceil(1 << self.shift) {
            self.spans.push(Span::of(self.slots_of(slots, span)));
        }
    }

    /// Notes that the block at `at` had `len` entries and this density before a change.
    #[inline]
    pub(super) fn update(&mut self, slots: &Slots, at: usize, (len, density): (usize, usize)) {
        let (span, slot) = (&mut self.spans[at >> self.shift], &slots[at]);
        if density == span.densest && slot.density() < density {
            self.spans[at >> self.shift] = Span::of(self.slots_of(slots, at >> self.shift));
        } else {
            (span.len, span.densest) =
                (span.len - len + slot.len, span.densest.max(slot.density()));
        }
    }

    /// The greatest density of any block.
    pub(super) fn max_density(&self) -> usize {
        self.spans.iter().map(|span| span.densest).max().unwrap_or(0)
    }

    /// The position of the last block with the greatest density, if any has changes.
    pub(super) fn densest(&self, slots: &Slots) -> Option<usize> {
        let max = Some(self.max_density()).filter(|&max| max > 0)?;
        let span = self.spans.iter().rposition(|span| span.densest == max)?;
        Some(
            (span << self.shift)
                + self.slots_of(slots, span).rposition(|it| it.density() == max)?,
        )
    }

    /// The number of entries before the block at `at`.
    pub(super) fn len_before(&self, slots: &Slots, at: usize) -> usize {
        self.spans[..at >> self.shift].iter().map(|span| span.len).sum::<usize>()
            + slots.range(at >> self.shift << self.shift..at).map(|slot| slot.len).sum::<usize>()
    }

    /// The position of the first block that `passes` rejects. It is given the lengths of spans, and
    /// then those of the blocks in the span that it has rejected.
    pub(super) fn position(
        &self,
        slots: &Slots,
        passes: &mut impl FnMut(usize) -> bool,
    ) -> Option<usize> {
        let span = self.spans.iter().position(|span| !passes(span.len))?;
        Some((span << self.shift) + self.slots_of(slots, span).position(|slot| !passes(slot.len))?)
    }
}
