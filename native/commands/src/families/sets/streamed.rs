//! SMEMBERS of a large set, in parts.

use ferric_engine::PageReader;
use ferric_values::set::{Set, View};

use crate::context::Context;
use crate::fault::Outcome;
use crate::streaming::{Part, Producer, ScanPosition, check, stream};

struct Members(ScanPosition);

/// See [`stream`].
#[cold]
pub(super) fn members(ctx: &mut Context<'_, '_>, key: &[u8]) -> Option<Outcome> {
    stream::<Members>(ctx, key, |view, _, reply| {
        reply.set(view.len());
        Ok((view.len(), Members(ScanPosition::START)))
    })
}

impl Producer for Members {
    type Value = Set;

    fn write(&mut self, view: View<'_>, _: &mut PageReader<'_>, part: &mut Part) -> Outcome {
        self.0.write(part, |cursor, count, step| {
            let next = view.scan(cursor, count, &mut |member| {
                step.put(|reply| member.with(|bytes| reply.bulk(bytes)));
            });
            check::<Set>(view).map(|()| next)
        })
    }
}
