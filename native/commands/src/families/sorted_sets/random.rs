//! ZRANDMEMBER.

use ferric_resp::Encoder;
use ferric_values::rng::SampleRng;
use ferric_values::sorted::{SortedSet, View};

use super::read::{header, put_entry};
use crate::context::{Args, Context};
use crate::families::sampling::{Count, MAX_PAGED_DRAWS, Population, sample};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_KEYS};

/// `ZRANDMEMBER key [count [WITHSCORES]]`
pub fn zrandmember(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match args[2..] {
        [] => one(ctx, args[1]),
        [count, ref options @ ..] => {
            let (count, with_scores) = Count::parse_with(count, options, "WITHSCORES")?;
            several(ctx, args[1], count, with_scores)
        }
    }
}

/// The ranks of a sorted set.
struct Ranks(usize);

impl Population<usize> for Ranks {
    // The hasher takes a `usize` for a length, and does not mix it.
    type Identity = u64;

    fn size(&self) -> usize {
        self.0
    }

    fn draws(&self) -> impl Fn(&mut SampleRng) -> Option<usize> {
        |rng| (self.0 > 0).then(|| rng.below(self.0))
    }

    fn for_each(&self, visit: impl FnMut(usize)) {
        (0..self.0).for_each(visit);
    }

    fn identity(rank: &usize) -> u64 {
        *rank as u64
    }
}

fn one(ctx: &mut Context<'_, '_>, name: &[u8]) -> Outcome {
    let (key, lookup, mut rng) = (ctx.key(name), Lookup::new(ctx), SampleRng::new(ctx.seed));
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<SortedSet, ()>(access, &key, |held| {
        match held {
            Some(held) => put_one(reply, held.view, rng.below(held.view.len()), false),
            None => reply.null(),
        }
        Ok(())
    })
}

fn several(ctx: &mut Context<'_, '_>, name: &[u8], count: Count, with_scores: bool) -> Outcome {
    let (key, lookup, mut rng) = (ctx.key(name), Lookup::new(ctx), SampleRng::new(ctx.seed));
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<SortedSet, ()>(access, &key, |held| {
        let Some(held) = held else {
            reply.array(0);
            return Ok(());
        };
        let (view, len) = (held.view, held.view.len());
        lookup.bound(count.of(len), if held.is_root() { MAX_PAGED_DRAWS } else { MAX_KEYS })?;
        header(reply, count.of(len), with_scores);
        // A run of bytes would be read from its start for each rank.
        let mut listed = Vec::new();
        if let View::Packed(packed) = view {
            listed.reserve(len);
            listed.extend(packed.iter());
        }
        sample(&Ranks(len), count, &mut rng, |rank| {
            let before = reply.len();
            match listed.get(rank) {
                Some(&(score, member)) => put_entry(reply, member, score, with_scores),
                None => put_one(reply, view, rank, with_scores),
            }
            reply.len() - before
        })
    })
}

fn put_one(reply: &mut Encoder, view: View<'_>, rank: usize, with_score: bool) {
    view.each(rank..rank + 1, false, |score, member| put_entry(reply, member, score, with_score));
}
