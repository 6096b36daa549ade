//! ZRANGE and its older forms on a large sorted set, in parts.

use std::ops::Range;

use ferric_engine::PageReader;
use ferric_values::sorted::{SortedSet, View};

use super::range::Query;
use super::read::{header, put_entry};
use crate::context::Context;
use crate::fault::Outcome;
use crate::streaming::{Part, Producer, stream};

/// The entries with these ranks.
struct Entries {
    ranks: Range<usize>,
    reverse: bool,
    with_scores: bool,
}

/// See [`stream`].
#[cold]
pub(super) fn range(ctx: &mut Context<'_, '_>, key: &[u8], query: &Query<'_>) -> Option<Outcome> {
    let &Query { reverse, with_scores, .. } = query;
    stream::<Entries>(ctx, key, |view, _, reply| {
        let ranks = query.ranks(view);
        header(reply, ranks.len(), with_scores);
        Ok((ranks.len(), Entries { ranks, reverse, with_scores }))
    })
}

impl Producer for Entries {
    type Value = SortedSet;

    fn write(&mut self, view: View<'_>, _: &mut PageReader<'_>, part: &mut Part) -> Outcome {
        let (Range { start, end }, left) = (self.ranks.clone(), part.left());
        let ranks = if self.reverse { start..start + left } else { end - left..end };
        let _ = view.visit(ranks, self.reverse, |score, member| {
            part.put(|reply| put_entry(reply, member, score, self.with_scores))
        });
        Ok(())
    }
}
