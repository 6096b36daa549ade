//! Reading a sorted set in any representation.

use std::borrow::Cow;
use std::ops::{ControlFlow, Range};

use ferric_engine::Upcoming;

use super::bound::{Bound, Limit};
use super::packed::{Entry, Packed};
use super::paged;
use super::tree::Tree;
use crate::keyed::Elements;

/// Read access to a sorted set.
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// One run of bytes.
    Packed(Packed<'a>),
    /// A tree.
    Tree(&'a Tree),
    /// A root and its pages.
    Paged(Elements<'a>),
}

/// A member that [`View::search`] visits.
#[derive(Clone, Copy)]
pub enum Member<'a, 'v> {
    /// It lasts as long as the view.
    Stored(&'a [u8]),
    /// It lasts only for the visit.
    Lent(&'v [u8]),
}

impl<'a> Member<'a, '_> {
    /// Its bytes, which are copied if they are lent.
    #[inline]
    pub fn keep(self) -> Cow<'a, [u8]> {
        match self {
            Member::Stored(member) => Cow::Borrowed(member),
            Member::Lent(member) => Cow::Owned(member.to_vec()),
        }
    }
}

/// A range of scores.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ScoreRange {
    /// The least score.
    pub min: f64,
    /// Whether `min` is excluded.
    pub min_exclusive: bool,
    /// The greatest score.
    pub max: f64,
    /// Whether `max` is excluded.
    pub max_exclusive: bool,
}

/// A range of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LexRange<'a> {
    /// The least member.
    pub min: Limit<'a>,
    /// Whether `min` is excluded.
    pub min_exclusive: bool,
    /// The greatest member.
    pub max: Limit<'a>,
    /// Whether `max` is excluded.
    pub max_exclusive: bool,
}

impl LexRange<'_> {
    fn start(&self) -> Bound<'_> {
        Bound::Lex { limit: self.min, after: self.min_exclusive }
    }

    fn end(&self) -> Bound<'_> {
        Bound::Lex { limit: self.max, after: !self.max_exclusive }
    }

    fn is_empty(&self) -> bool {
        self.min > self.max || self.min == self.max && (self.min_exclusive || self.max_exclusive)
    }
}

impl<'a> View<'a> {
    /// How many members there are.
    #[inline]
    pub fn len(self) -> usize {
        match self {
            View::Packed(packed) => packed.len(),
            View::Tree(tree) => tree.len(),
            View::Paged(members) => members.len(),
        }
    }

    /// Whether there are none.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// A member's score.
    #[inline]
    pub fn score(self, member: &[u8]) -> Option<f64> {
        match self {
            View::Packed(packed) => packed.find(member).map(|(_, score)| score),
            View::Tree(tree) => tree.score(member),
            View::Paged(members) => members.find(member, paged::decode),
        }
    }

    /// The scores of several members. Their cache misses overlap, as do the reads of their pages.
    pub fn scores(self, members: &[&[u8]]) -> Vec<Option<f64>> {
        /// A smaller tree is likely to be in the processor's caches.
        const MIN_PREFETCHED_MEMBERS: usize = 16 << 10;
        if let View::Paged(root) = self {
            root.prefetch(&mut members.iter().copied());
        }
        let mut scores = Vec::with_capacity(members.len());
        for members in members.chunks(Upcoming::WINDOW) {
            if let View::Tree(tree) = self
                && tree.len() >= MIN_PREFETCHED_MEMBERS
            {
                tree.prefetch(members.iter().copied());
            }
            scores.extend(members.iter().map(|member| self.score(member)));
        }
        scores
    }

    /// A member's rank, from 0, and score.
    #[inline]
    pub fn rank(self, member: &[u8]) -> Option<(usize, f64)> {
        match self {
            View::Packed(packed) => packed.find(member),
            View::Tree(_) | View::Paged(_) => {
                let score = self.score(member)?;
                Some((self.position(&Bound::Entry { score, member, after: false }), score))
            }
        }
    }

    /// How many entries lie before `bound`.
    pub(super) fn position(self, bound: &Bound<'_>) -> usize {
        match self {
            View::Packed(packed) => packed.position(bound),
            View::Tree(tree) => tree.position(bound),
            View::Paged(members) => paged::position(members, bound),
        }
    }

    /// The ranks of the entries with scores in a range.
    pub fn ranks_by_score(self, range: &ScoreRange) -> Range<usize> {
        let start = Bound::Score { score: range.min, after: range.min_exclusive };
        let end = Bound::Score { score: range.max, after: !range.max_exclusive };
        let start = self.position(&start);
        start..self.position(&end).max(start)
    }

    /// The ranks of the entries with members in a range, if all scores are equal.
    ///
    /// Otherwise Redis's manual leaves the result unspecified. For a small set it matches Redis's.
    pub fn ranks_by_lex(self, range: &LexRange<'_>, reverse: bool) -> Range<usize> {
        if range.is_empty() {
            return 0..0;
        }
        let (start, end) = (range.start(), range.end());
        match self {
            View::Tree(_) | View::Paged(_) => {
                let start = self.position(&start);
                start..self.position(&end).max(start)
            }
            View::Packed(packed) => packed_ranks_by_lex(packed, &start, &end, reverse),
        }
    }

    /// Passes the entries with these ranks to `visit` until it breaks, in order or in reverse.
    pub fn visit<B>(
        self,
        ranks: Range<usize>,
        reverse: bool,
        mut visit: impl FnMut(f64, &'a [u8]) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        match self {
            View::Packed(packed) => packed.visit(ranks, reverse, &mut visit),
            View::Tree(tree) => tree.visit(ranks, reverse, &mut visit),
            View::Paged(members) => paged::visit(members, ranks, reverse, &mut visit),
        }
    }

    /// [`View::visit`] in order, for a caller that keeps few members. One that is in a page is lent
    /// instead of copied.
    pub fn search<B>(
        self,
        ranks: Range<usize>,
        mut visit: impl FnMut(f64, Member<'a, '_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let members = match self {
            View::Paged(members) if members.whole().is_none() => members,
            _ => return self.visit(ranks, false, |score, it| visit(score, Member::Stored(it))),
        };
        let mut outcome = ControlFlow::Continue(());
        members.inspect_index(ranks, false, |order, member, value| {
            outcome = visit(paged::score_of(order, value), Member::Lent(member));
            if outcome.is_break() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        outcome
    }

    /// See [`Elements::expect`].
    #[inline]
    pub fn expect(self, count: usize) {
        if let View::Paged(members) = self {
            members.expect(count);
        }
    }

    /// [`View::visit`] of all of these entries.
    pub fn each(self, ranks: Range<usize>, reverse: bool, mut visit: impl FnMut(f64, &'a [u8])) {
        self.expect(ranks.len());
        let _ = self.visit(ranks, reverse, |score, member| {
            visit(score, member);
            ControlFlow::<()>::Continue(())
        });
    }

    /// Passes at least `count` entries to `visit`, if that many remain, and returns the next
    /// cursor; 0 at the end. An entry that is present throughout a full scan is visited at least
    /// once.
    pub fn scan(self, cursor: u32, count: usize, mut visit: impl FnMut(f64, &'a [u8])) -> u32 {
        match self {
            View::Packed(packed) => {
                packed.iter().for_each(|(score, member)| visit(score, member));
                0
            }
            View::Paged(members) => {
                let each = |member, value| visit(paged::decode(value), member);
                members.scan(cursor.into(), count, each) as u32
            }
            View::Tree(tree) => {
                let (mut cursor, mut visited) = (cursor, 0);
                loop {
                    cursor = tree.scan(cursor, |score, member| {
                        visited += 1;
                        visit(score, member);
                    });
                    if cursor == 0 || visited >= count {
                        return cursor;
                    }
                }
            }
        }
    }
}

/// [`View::ranks_by_lex`] in a run of bytes, searched as Redis does. The result is empty if the
/// first entry is after the range or the last one before it. Otherwise the search starts at the end
/// that `reverse` selects, skips to an entry in the range, and continues up to the other limit.
fn packed_ranks_by_lex(
    packed: Packed<'_>,
    start: &Bound<'_>,
    end: &Bound<'_>,
    reverse: bool,
) -> Range<usize> {
    let before = |bound: &Bound<'_>, (score, member): Entry<'_>| bound.is_after(score, || member);
    let (Some(first), Some(last)) = (packed.iter().next(), packed.iter().last()) else {
        return 0..0;
    };
    if !before(end, first) || before(start, last) {
        return 0..0;
    }
    if !reverse {
        let from = packed.position(start);
        let inside = packed.iter().skip(from).take_while(|entry| before(end, *entry));
        return from..from + inside.count();
    }
    let mut ranks = 0..0;
    for (rank, entry) in packed.iter().enumerate() {
        match (before(start, entry), before(end, entry)) {
            (true, true) => ranks = rank + 1..rank + 1,
            (false, true) => ranks.end = rank + 1,
            (true, false) | (false, false) => {}
        }
    }
    ranks
}
