//! A sorted set with pages: see [`crate::keyed`].

use std::ops::{ControlFlow, Range};

use ferric_engine::{Malformed, PageError};

use super::bound::{Bound, Limit};
use super::delta::{self, Step};
use super::tree::Builder;
use super::{Entry, Form, SortedSet, View};
use crate::Collection;
use crate::keyed::translate::{Indexed, Layout, Translation};
use crate::keyed::{Elements, Whole};
use crate::wire::Reader;

pub(crate) const LAYOUT: Layout = Layout { index: |value| Some(indexed(decode(value))), step };

const SIGN: u64 = 1 << 63;
/// The value of an index entry whose score is minus zero, which sorts like zero.
const MINUS_ZERO: &[u8] = &[1];

/// A number that sorts like the score.
fn order_of(score: f64) -> u64 {
    let bits = if score == 0.0 { 0 } else { score.to_bits() };
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(crate) fn score_of(order: u64, value: &[u8]) -> f64 {
    match value {
        MINUS_ZERO => -0.0,
        _ => f64::from_bits(if order & SIGN == 0 { !order } else { order & !SIGN }),
    }
}

pub(crate) fn indexed(score: f64) -> Indexed {
    (order_of(score), if score.to_bits() == SIGN { MINUS_ZERO } else { &[] })
}

/// The score in the value of an element, whose length the page's checksum guarantees.
pub(crate) fn decode(value: &[u8]) -> f64 {
    value.try_into().map_or(0.0, f64::from_le_bytes)
}

/// Builds a whole copy from the `len` entries that `read` passes on in order.
pub(crate) fn build(
    len: usize,
    read: impl FnOnce(&mut dyn FnMut(Entry<'_>)) -> Result<(), PageError>,
) -> Result<SortedSet, PageError> {
    let mut builder = Builder::new(len);
    read(&mut |entry| builder.push(entry))?;
    let tree = builder.finish().ok().filter(|tree| tree.len() == len);
    Ok(SortedSet(Form::Tree(Box::new(tree.ok_or(PageError::Damaged)?))))
}

/// Gives a member of a whole copy the value of an element, or removes it.
pub(crate) fn change(
    set: &mut SortedSet,
    member: &[u8],
    value: Option<&[u8]>,
) -> Result<(), Malformed> {
    match value {
        Some(value) => set.set(decode(value), member)?,
        None => set.remove(member),
    }
    Ok(())
}

/// The root's whole copy, if it has one.
#[inline]
fn whole(members: Elements<'_>) -> Option<View<'_>> {
    if let Whole::SortedSet(set) = members.whole()? { Some(set.view()) } else { None }
}

fn step(reader: &mut Reader<'_>, translation: &mut Translation<'_>) -> Result<(), Malformed> {
    let step = delta::read(reader)?;
    translation.note_rest(reader);
    match step {
        Step::Set(score, member) => translation.set(member, Some(&score.to_le_bytes())),
        Step::Remove(member) => translation.set(member, None),
        Step::RemoveRange(ranks) => {
            if !translation.is_unchanged() || ranks.end > translation.elements.len() {
                return Err(Malformed);
            }
            // The index says all that is needed, so the members' own pages are not read.
            let _ = visit::<()>(translation.elements, ranks, false, &mut |score, member| {
                translation.replace(member, Some(Some(indexed(score))), None);
                ControlFlow::Continue(())
            });
        }
    }
    Ok(())
}

/// How many entries lie before `bound`.
pub(super) fn position(members: Elements<'_>, bound: &Bound<'_>) -> usize {
    if let Some(whole) = whole(members) {
        return whole.position(bound);
    }
    let rank = |order: u64, member: &[u8], after: bool| match after {
        false => members.index_rank(order, member),
        // No member lies between one and itself with a zero byte appended.
        true => members.index_rank(order, &[member, &[0]].concat()),
    };
    match *bound {
        Bound::Score { score: f64::NEG_INFINITY, after: false } => 0,
        Bound::Score { score: f64::INFINITY, after: true } => members.len(),
        Bound::Score { score, after } => rank(order_of(score) + u64::from(after), &[], false),
        Bound::Entry { score, member, after } => rank(order_of(score), member, after),
        Bound::Lex { limit: Limit::Lowest, .. } => 0,
        Bound::Lex { limit: Limit::Highest, .. } => members.len(),
        Bound::Lex { limit: Limit::Member(member), after } => {
            members.order_at(0).map_or(0, |order| rank(order, member, after))
        }
    }
}

/// See [`View::visit`](super::View::visit).
pub(super) fn visit<'a, B>(
    members: Elements<'a>,
    ranks: Range<usize>,
    reverse: bool,
    visit: &mut dyn FnMut(f64, &'a [u8]) -> ControlFlow<B>,
) -> ControlFlow<B> {
    match whole(members) {
        Some(View::Packed(packed)) => return packed.visit(ranks, reverse, &mut { visit }),
        Some(View::Tree(tree)) => return tree.visit(ranks, reverse, &mut { visit }),
        Some(View::Paged(_)) | None => {}
    }
    let mut outcome = ControlFlow::Continue(());
    members.visit_index(ranks, reverse, |order, member, value| {
        outcome = visit(score_of(order, value), member);
        if outcome.is_break() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    outcome
}
