//! LRANGE of a large list, in parts.

use ferric_engine::PageReader;
use ferric_values::list::{End, List, View};

use super::extent;
use crate::context::Context;
use crate::fault::Outcome;
use crate::streaming::{Part, Producer, stream};

/// The elements before the position `end`.
struct Elements {
    end: usize,
}

/// See [`stream`].
#[cold]
pub(super) fn range(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    (start, stop): (i64, i64),
) -> Option<Outcome> {
    stream::<Elements>(ctx, key, |view, _, reply| {
        let (from, count) = extent(start, stop, view.len());
        reply.array(count);
        Ok((count, Elements { end: from + count }))
    })
}

impl Producer for Elements {
    type Value = List;

    fn write(&mut self, view: View<'_>, pages: &mut PageReader<'_>, part: &mut Part) -> Outcome {
        view.visit(self.end - part.left()..self.end, End::Left, pages, |element| {
            Ok(part.put(|reply| reply.bulk(element)))
        })
    }
}
