//! LMOVEM: moving several elements from one end to another.

use std::ops::ControlFlow;

use ferric_engine::PageReader;
use ferric_values::list::{Delta, End, List, View};
use ferric_values::pattern::is_option;
use ferric_values::{StoredValue, ValueChange};

use super::parse_end;
use super::pop::{outermost, popped};
use super::push::created;
use super::relocate::note;
use crate::arguments::parse_at_least;
use crate::context::{Args, BlockRequest, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, charge_copies, commit};

/// Memory of a copied element and of the reference to it, apart from its bytes.
const ELEMENT_BYTES: usize = 56;
/// The moved bytes exist as elements, and as a delta or a new value.
const COPIES: usize = 2;

/// The arguments of LMOVEM and BLMOVEM after their keys.
#[derive(Clone, Copy)]
pub(super) struct Move {
    from: End,
    to: End,
    count: usize,
    /// `EXACTLY`: nothing moves unless the source has `count` elements.
    is_exact: bool,
    /// `BULK`: the elements keep their order.
    keeps_order: bool,
}

impl Move {
    pub(super) fn parse(from: &[u8], to: &[u8], options: Args<'_>) -> Result<Move, Fault> {
        let from = parse_end(from)?;
        let to = parse_end(to)?;
        let [selector, count, order] = *options else {
            let one = Move { from, to, count: 1, is_exact: false, keeps_order: false };
            return options.is_empty().then_some(one).ok_or(SYNTAX);
        };
        let is_exact = is_option(selector, "EXACTLY");
        let keeps_order = is_option(order, "BULK");
        if !(is_exact || is_option(selector, "COUNT")) || !(keeps_order || is_option(order, "OBO"))
        {
            return Err(SYNTAX);
        }
        let count = parse_at_least(1, count, "ERR count should be greater than 0")?;
        Ok(Move { from, to, count, is_exact, keeps_order })
    }

    /// Copies the elements that move, in the order in which they are pushed.
    fn elements(
        self,
        lookup: &Lookup<'_>,
        view: View<'_>,
        pages: &mut PageReader<'_>,
    ) -> Result<Vec<Vec<u8>>, Fault> {
        let range = outermost(view, self.from, self.count.min(view.len()));
        lookup.bound(range.len(), MAX_KEYS)?;
        lookup.limit_reply(pages, || view.paged_bytes(range.clone()))?;
        let mut elements = Vec::new();
        let mut bytes = 0;
        view.visit::<Fault>(range, self.from, pages, |element| {
            bytes += element.len();
            lookup.bound(bytes, MAX_COPY)?;
            charge_copies((COPIES * bytes + elements.len() * ELEMENT_BYTES) as u64)?;
            elements.push(element.to_vec());
            Ok(ControlFlow::Continue(()))
        })?;
        // Between opposite ends, moving them one by one keeps their order too.
        if self.keeps_order && self.from == self.to {
            elements.reverse();
        }
        Ok(elements)
    }

    /// The change of a list that is both source and destination.
    ///
    /// A replica repeats the steps of the delta, and would lose the key's expiry time if the list
    /// were empty between two of them.
    fn rotation(
        self,
        held: &StoredValue<'_, List>,
        pushed: &[&[u8]],
    ) -> Result<ValueChange, Fault> {
        let len = held.view.len();
        let delta = match (self.from == self.to && pushed.len() < len, self.to) {
            (true, end) => Delta::new().pop(end, pushed.len()).push(end, pushed),
            (false, End::Left) => {
                Delta::new().push(End::Left, pushed).pop(End::Right, pushed.len())
            }
            (false, End::Right) => {
                Delta::new().push(End::Right, pushed).pop(End::Left, pushed.len())
            }
        };
        Ok(held.change(held.meta, delta.bytes(), len)?)
    }
}

/// `LMOVEM source destination LEFT|RIGHT LEFT|RIGHT [COUNT|EXACTLY count OBO|BULK]`
pub fn lmovem(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    try_move(ctx, args, Move::parse(args[3], args[4], &args[5..])?, None)
}

/// Moves elements. If the source has too few, blocks if there is a `request`.
pub(super) fn try_move(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    wanted: Move,
    request: Option<BlockRequest<'_>>,
) -> Outcome {
    let source = ctx.key(args[1]);
    let target = ctx.key(args[2]);
    let lookup = Lookup::new(ctx);
    let may_wait = ctx.may_wait();
    let rotates = source.bytes == target.bytes;
    let mut locked = ctx.access.acquire_all([&source, &target])?;
    let mut elements = Vec::new();
    let taken = lookup.modify_paged::<List, _>(&mut locked, &source, |held, pages| {
        let held = held.filter(|held| !wanted.is_exact || held.view.len() >= wanted.count);
        let Some(held) = held else { return Ok(None) };
        elements = wanted.elements(&lookup, held.view, pages)?;
        match rotates {
            true => wanted.rotation(&held, &slices(&elements)).map(Some),
            false => popped(&held, wanted.from, elements.len()).map(Some),
        }
    })?;
    let Some(taken) = taken else {
        match request {
            Some(request) if may_wait => return Err(ctx.caller.wait(request)),
            _ => ctx.reply.null_array(),
        }
        return Ok(());
    };
    let pushed = slices(&elements);
    // The reply has the order of the destination.
    ctx.reply.array(pushed.len());
    match wanted.to {
        End::Left => pushed.iter().rev().for_each(|element| ctx.reply.bulk(element)),
        End::Right => pushed.iter().for_each(|element| ctx.reply.bulk(element)),
    }
    let emptied = matches!(taken, ValueChange::Delete);
    if rotates {
        commit(&mut locked, &[(source, taken)])?;
    } else {
        let added = match lookup.modify_as::<List>(&mut locked, &target)? {
            Some(held) => {
                let delta = Delta::new().push(wanted.to, &pushed);
                held.change(held.meta, delta.bytes(), held.view.len() + pushed.len())?
            }
            None => created(&pushed, wanted.to),
        };
        commit(&mut locked, &[(source, taken), (target, added)])?;
    }
    note(ctx.events, (&source, wanted.from, emptied), (&target, wanted.to));
    Ok(())
}

fn slices(elements: &[Vec<u8>]) -> Vec<&[u8]> {
    elements.iter().map(Vec::as_slice).collect()
}
