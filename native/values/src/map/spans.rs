//! Sums and maxima of consecutive blocks. A large map has tens of thousands of blocks, and each
//! rank and each step of writing back would otherwise visit them all.

use super::Slot;

/// Blocks per span. Tests have few blocks.
const BLOCKS: usize = if cfg!(test) { 2 } else { 128 };

#[derive(Clone, Copy)]
struct Span {
    /// The number of entries.
    len: usize,
    /// The greatest [`Slot::density`].
    densest: usize,
}

impl Span {
    fn of(slots: &[Slot]) -> Span {
        let len = slots.iter().map(|slot| slot.len).sum();
        Span { len, densest: slots.iter().map(Slot::density).max().unwrap_or(0) }
    }
}

/// The spans of a map. Each method takes all of its blocks.
#[derive(Clone, Default)]
pub(super) struct Spans(Vec<Span>);

fn slots_of(slots: &[Slot], span: usize) -> &[Slot] {
    &slots[span * BLOCKS..slots.len().min((span + 1) * BLOCKS)]
}

impl Spans {
    /// Notes that the blocks from `at` on have moved.
    pub(super) fn rebuild_from(&mut self, slots: &[Slot], at: usize) {
        self.0.truncate(at / BLOCKS);
        self.0.extend(slots[at / BLOCKS * BLOCKS..].chunks(BLOCKS).map(Span::of));
    }

    /// Notes that the block at `at` had `len` entries and this density before a change.
    #[inline]
    pub(super) fn update(&mut self, slots: &[Slot], at: usize, (len, density): (usize, usize)) {
        let (span, slot) = (&mut self.0[at / BLOCKS], &slots[at]);
        if density == span.densest && slot.density() < density {
            *span = Span::of(slots_of(slots, at / BLOCKS));
        } else {
            (span.len, span.densest) =
                (span.len - len + slot.len, span.densest.max(slot.density()));
        }
    }

    /// The greatest density of any block.
    pub(super) fn max_density(&self) -> usize {
        self.0.iter().map(|span| span.densest).max().unwrap_or(0)
    }

    /// The position of the last block with the greatest density, if any has changes.
    pub(super) fn densest(&self, slots: &[Slot]) -> Option<usize> {
        let max = Some(self.max_density()).filter(|&max| max > 0)?;
        let span = self.0.iter().rposition(|span| span.densest == max)?;
        Some(span * BLOCKS + slots_of(slots, span).iter().rposition(|it| it.density() == max)?)
    }

    /// The number of entries before the block at `at`.
    pub(super) fn len_before(&self, slots: &[Slot], at: usize) -> usize {
        self.0[..at / BLOCKS].iter().map(|span| span.len).sum::<usize>()
            + slots[at / BLOCKS * BLOCKS..at].iter().map(|slot| slot.len).sum::<usize>()
    }

    /// The position of the first block that `passes` rejects. It is given the lengths of spans, and
    /// then those of the blocks in the span that it has rejected.
    pub(super) fn position(
        &self,
        slots: &[Slot],
        passes: &mut impl FnMut(usize) -> bool,
    ) -> Option<usize> {
        let span = self.0.iter().position(|span| !passes(span.len))?;
        Some(span * BLOCKS + slots_of(slots, span).iter().position(|slot| !passes(slot.len))?)
    }
}
