//! XRANGE and XREVRANGE of a large stream, in parts.

use ferric_engine::PageReader;
use ferric_values::stream::{Id, Order, Stream, View};

use super::reply::{Selection, limit, put_entry};
use crate::context::Context;
use crate::fault::Outcome;
use crate::streaming::{Part, Producer, stream};

/// The entries in a range, which shrinks as they are written.
struct Entries {
    range: (Id, Id),
    order: Order,
}

/// See [`stream`].
#[cold]
pub(super) fn range(ctx: &mut Context<'_, '_>, key: &[u8], wanted: Selection) -> Option<Outcome> {
    let Selection { range, order, max_count } = wanted;
    stream::<Entries>(ctx, key, |view, pages, reply| {
        let count = view.count(range, order, limit(max_count), pages)?;
        reply.array(count);
        Ok((count, Entries { range, order }))
    })
}

impl Producer for Entries {
    type Value = Stream;

    fn write(&mut self, view: View<'_>, pages: &mut PageReader<'_>, part: &mut Part) -> Outcome {
        view.visit(self.range, self.order, pages, |entry| {
            // An ID without a neighbour is the last one of the reply.
            match self.order {
                Order::Ascending => self.range.0 = entry.id.next().unwrap_or(Id::MAX),
                Order::Descending => self.range.1 = entry.id.previous().unwrap_or(Id::MIN),
            }
            Ok(part.put(|reply| put_entry(reply, &entry)))
        })
    }
}
