//! The handlers of the commands that find time series by their labels.

use ferric_commands::families::time_series::selection::{self, BATCH_SERIES, Request};
use ferric_resp::Encoder;
use ferric_runtime::sync::Mutex;
use ferric_values::time_series::Name;

use super::catch_up::CatchUp;
use super::index::Index;
use super::{LabelIndexes, max_bytes};
use crate::node::context::{Args, Caller, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::features::CommandParts;
use crate::node::forward::round::bulk_in;
use crate::node::server::Server;

pub(crate) const HANDLERS: Handlers = &[
    ("ts.mget", query),
    ("ts.mrange", query),
    ("ts.mrevrange", query),
    ("ts.queryindex", query),
    ("ts.querylabels", query),
];

/// Maximum entries of the index that a command looks at on a normal scheduler.
const MAX_INLINE_ENTRIES: usize = 4096;
/// How often a command begins again because series are renamed or relabeled while it reads them.
const MAX_REPEATS: usize = 3;

const NOT_THE_LEADER: Fault = Fault::error("TRYAGAIN only the leader finds time series by labels");

fn query(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let server = ctx.caller.server;
    let request = Request::parse(ctx.name, args)?;
    // After an error, a follower forwards the command.
    if server.engine().follows() {
        return Err(NOT_THE_LEADER);
    }
    let is_part = ctx.caller.session.forward.is_remote && server.groups().is_sharded();
    let is_private = ctx.access.written_keys(ctx.db).is_none();
    if ctx.access.is_in_transaction() {
        // Its shards must stay locked, although most of their keys are not looked up.
        ctx.move_to_worker()?;
    }
    let index = match is_private {
        true => Mutex::new(Index::new()).into(),
        false => LabelIndexes::of(server).index(ctx.db),
    };
    let catch_up = CatchUp {
        index: &index,
        db: ctx.db,
        shards: ctx.shards,
        max_bytes: max_bytes(server.engine()),
        may_wait: ctx.long,
        is_private,
    };
    let start = ctx.reply.len();
    let mut candidates = candidates(ctx, &catch_up, &request)?;
    for _ in 0..MAX_REPEATS {
        if selection::answer(ctx, (&request, args), &candidates, is_part)? {
            return finish(ctx);
        }
        // A series that has gone may have come back under another name.
        catch_up.mark_deleted(ctx.access, &candidates)?;
        let current = self::candidates(ctx, &catch_up, &request)?;
        if current.iter().all(|name| candidates.binary_search(name).is_ok()) {
            return finish(ctx);
        }
        candidates = current;
        ctx.reply.truncate(start);
    }
    selection::answer(ctx, (&request, args), &candidates, is_part)?;
    finish(ctx)
}

/// That a series is missing from the reply may be due to a write that is not durable yet.
fn finish(ctx: &mut Context<'_, '_>) -> Outcome {
    ctx.access.depend_on_tail();
    Ok(())
}

/// The sorted keys that may match.
fn candidates(
    ctx: &mut Context<'_, '_>,
    catch_up: &CatchUp<'_>,
    request: &Request<'_>,
) -> Result<Vec<Name>, Fault> {
    const LONG: Fault = Fault::Rerun(Rerun::Long);
    let mut names = if ctx.long {
        let mut names = catch_up.run(ctx.access)?;
        names.extend(catch_up.index.lock().candidates(&request.matchers, usize::MAX).ok_or(LONG)?);
        names
    } else {
        let index = catch_up.index.try_lock().filter(|index| index.is_current()).ok_or(LONG)?;
        index.candidates(&request.matchers, MAX_INLINE_ENTRIES).ok_or(LONG)?
    };
    ctx.bound(names.len(), BATCH_SERIES)?;
    if let Some(is_owned) = ctx.caller.owned_keys() {
        names.retain(|name| is_owned(name));
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// Appends the reply for all groups, or the first error.
pub(super) fn merge(server: &Server, parts: &CommandParts<'_>, out: &mut Vec<u8>) {
    const NOT_A_PART: Fault =
        Fault::error("TRYAGAIN a group has yet to learn that the cluster has been split");
    let replies = parts.parts.iter().map(|part| &part.reply[..]);
    if let Some(error) = replies.clone().find(|reply| reply.starts_with(b"-")) {
        return out.extend_from_slice(error);
    }
    let mut merged = Encoder::with_buffer(std::mem::take(out), parts.protocol);
    merged.set_double_format(server.config().redis_version().double_format());
    let start = merged.len();
    let contents: Option<Vec<&[u8]>> = replies.map(bulk_in).collect();
    let outcome = contents.ok_or(NOT_A_PART).and_then(|contents| {
        selection::merge(
            &Request::parse(parts.entry.command.name, parts.args)?,
            &contents,
            &mut merged,
        )
    });
    if let Err(Fault::Error(text)) = outcome {
        merged.truncate(start);
        merged.error(&text);
    }
    *out = merged.into_inner();
}
