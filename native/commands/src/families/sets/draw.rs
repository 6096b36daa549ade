//! SRANDMEMBER and SPOP: members chosen at random.

use ferric_values::rng::SampleRng;
use ferric_values::set::{Builder, Edit, Member, Set, View};
use ferric_values::{StoredValue, ValueChange};

use super::super::sampling::{Count, MAX_PAGED_DRAWS, Population, sample, sample_within};
use crate::arguments::parse_at_least;
use crate::context::{Args, Context};
use crate::fault::{Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, commit_as, max_result_bytes, prepare_removal};

/// Redis rebuilds a set from its remaining members if at least this many times as many are popped.
const REBUILD_RATIO: usize = 5;

/// `SRANDMEMBER key [count]`
pub fn srandmember(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match args[2..] {
        [] => None,
        [arg] => Some(Count::parse(arg)?),
        _ => return Err(SYNTAX),
    };
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut rng = SampleRng::new(ctx.seed);
    let max_bytes = max_result_bytes(&ctx.access.page_reader());
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<Set, _>(access, &key, |held| {
        let Some(count) = count else {
            match held.and_then(|held| held.view.random(&mut rng)) {
                Some(member) => member.with(|bytes| reply.bulk(bytes)),
                None => reply.null(),
            }
            return Ok(());
        };
        let Some(held) = held else {
            reply.array(0);
            return Ok(());
        };
        let view = held.view;
        check_size(&lookup, &held, count.of(view.len()))?;
        reply.array(count.of(view.len()));
        sample_within(held.is_root().then_some(max_bytes), &view, count, &mut rng, |member| {
            let start = reply.len();
            member.with(|bytes| reply.bulk(bytes));
            reply.len() - start
        })
    })
}

/// Checks that `count` members may be drawn on this scheduler.
fn check_size(lookup: &Lookup<'_>, held: &StoredValue<'_, Set>, count: usize) -> Outcome {
    let view = held.view;
    lookup.bound(count, if held.is_root() { MAX_PAGED_DRAWS } else { MAX_KEYS })?;
    lookup.bound(view.bytes().saturating_mul(count) / view.len().max(1), MAX_COPY)?;
    // Many members are drawn in one pass over all.
    let pass = if count.saturating_mul(3) > view.len() { view.len() } else { 0 };
    lookup.bound(pass, MAX_KEYS)
}

/// `SPOP key [count]`
pub fn spop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match args[2..] {
        [] => None,
        [arg] => Some(parse_at_least(0, arg, "ERR value is out of range, must be positive")?),
        _ => return Err(SYNTAX),
    };
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let thresholds = &ctx.limits.thresholds;
    let mut rng = SampleRng::new(ctx.seed);
    let is_disk_tight = ctx.access.is_disk_tight();
    let mut locked = ctx.access.acquire(&key)?;
    let reply = &mut *ctx.reply;
    let change = lookup.edit_as::<Set, _>(&mut locked, &key, |held| {
        let Some(held) = held else {
            if count.is_some() {
                reply.set(0)
            } else {
                reply.null()
            }
            return Ok(None);
        };
        let view = held.view;
        let taken = count.unwrap_or(1).min(view.len());
        check_size(&lookup, &held, taken)?;
        if count.is_some() {
            reply.set(taken);
        }
        if taken == 0 {
            return Ok(None);
        }
        let mut popped = Vec::new();
        sample(&view, Count::Distinct(taken), &mut rng, |member| {
            member.with(|bytes| reply.bulk(bytes));
            popped.push(member);
            0
        })?;
        let left = view.len() - taken;
        if left == 0 {
            return Ok(Some(ValueChange::Delete));
        }
        // Rebuilding would copy all members out of their pages again.
        if left * REBUILD_RATIO <= taken && (!held.is_root() || view.bytes() <= MAX_COPY) {
            return Ok(Some(remaining(&held, &popped, Builder::new(thresholds))));
        }
        let mut edit = Edit::new(Some(held), thresholds, 1);
        popped.iter().for_each(|member| member.with(|bytes| edit.take(bytes)));
        Ok(edit.finish()?)
    })?;
    let Some(mut change) = change else { return Ok(()) };
    let _draft = prepare_removal::<Set>(&lookup, &mut locked, &key, &mut change, is_disk_tight)?;
    commit_as(&mut locked, ctx.events, (Class::Set, "spop"), key, change)
}

/// Rebuilds the set without the popped members.
fn remaining(held: &StoredValue<'_, Set>, popped: &[Member<'_>], mut left: Builder) -> ValueChange {
    // A sample this large is drawn in one pass, so `popped` is in iteration order.
    let mut popped = popped.iter().peekable();
    held.view.for_each_ordered(|member| {
        if popped.next_if_eq(&&member).is_none() {
            member.with(|bytes| left.add(bytes));
        }
    });
    left.finish(held.meta.expiry_ms)
}

impl<'a> Population<Member<'a>> for View<'a> {
    type Identity = Member<'a>;

    fn size(&self) -> usize {
        View::len(self)
    }

    fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<Member<'a>> {
        View::draws(*self)
    }

    fn for_each(&self, visit: impl FnMut(Member<'a>)) {
        self.for_each_ordered(visit);
    }

    fn select(&self, is_chosen: impl FnMut() -> bool, visit: impl FnMut(Member<'a>)) {
        View::select(self, is_chosen, visit);
    }

    fn identity(member: &Member<'a>) -> Member<'a> {
        *member
    }
}
