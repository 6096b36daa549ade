//! The handlers of the commands that find time series by their labels.

use std::sync::Arc;

use ferric_commands::families::time_series::selection::{self, BATCH_SERIES, Request};
use ferric_engine::account::Refusable;
use ferric_resp::Encoder;
use ferric_values::time_series::Name;

use super::catch_up::CatchUp;
use super::{LabelIndexes, in_command, overlay};
use crate::execution::memory;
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
/// Maximum arguments of such a command. Each may be compared with every label.
const MAX_INLINE_ARGS: usize = 24;
/// How often a command begins again because series are renamed or relabeled while it reads them.
const MAX_REPEATS: usize = 32;
const MAX_RANGE_REPEATS: usize = 8;
/// Keys that are still marked after so many passes become candidates.
const MAX_CATCH_UPS: usize = 4;

const NOT_THE_LEADER: Fault = Fault::error("TRYAGAIN only the leader finds time series by labels");

fn query(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let request = Request::parse(ctx.name, args)?;
    // After an error, a follower forwards the command.
    if ctx.caller.server.engine().follows() {
        return Err(NOT_THE_LEADER);
    }
    ctx.bound(args.len(), MAX_INLINE_ARGS)?;
    memory::limited(Refusable::Everything, || answer(ctx, &request, args))?;
    // That a series is missing from the reply may be due to a write that is not durable yet.
    ctx.access.depend_on_tail();
    Ok(())
}

fn answer(ctx: &mut Context<'_, '_>, request: &Request<'_>, args: Args<'_>) -> Outcome {
    let server = ctx.caller.server;
    let is_part = ctx.caller.session.forward.is_remote && server.groups().is_sharded();
    if ctx.access.is_in_transaction() {
        // Its shards must stay locked, although most of their keys are not looked up.
        ctx.move_to_worker()?;
        let names = overlay::candidates(ctx, &request.matchers)?;
        let candidates = owned_in_order(ctx, names);
        return selection::answer(ctx, (request, args), &candidates, is_part).map(drop);
    }
    let start = ctx.reply.len();
    let indexes = LabelIndexes::of(server);
    let mut earlier: Option<Vec<Name>> = None;
    for _ in 0..=if request.reads_ranges() { MAX_RANGE_REPEATS } else { MAX_REPEATS } {
        let index = indexes.index(ctx.db);
        let catch_up = in_command(ctx, &index);
        let (candidates, last_mark) = candidates(ctx, &catch_up, request)?;
        // More than a batch are not read at one moment anyway, so only a new name is worth a repeat.
        let is_known = |earlier: &Vec<Name>| {
            earlier.len() > BATCH_SERIES
                && candidates.iter().all(|name| earlier.binary_search(name).is_ok())
        };
        if earlier.as_ref().is_some_and(is_known) {
            break;
        }
        ctx.reply.truncate(start);
        let have_all_matched = selection::answer(ctx, (request, args), &candidates, is_part)?;
        if !Arc::ptr_eq(&index, &indexes.index(ctx.db)) {
            earlier = None;
            continue;
        } else if have_all_matched {
            break;
        }
        // Another key may have taken the place of a series that no longer matches.
        let may_be_replaced = index.lock().last_mark() != last_mark;
        catch_up.mark_deleted(ctx.access, &candidates)?;
        if !may_be_replaced {
            break;
        }
        earlier = Some(candidates);
    }
    Ok(())
}

/// The sorted keys that may have matched at one moment, and the index's last mark then.
fn candidates(
    ctx: &mut Context<'_, '_>,
    catch_up: &CatchUp<'_>,
    request: &Request<'_>,
) -> Result<(Vec<Name>, u64), Fault> {
    const LONG: Fault = Fault::Rerun(Rerun::Long);
    let (index, max_entries) = if ctx.long {
        for _ in 0..MAX_CATCH_UPS {
            catch_up.run(ctx.access)?;
            if catch_up.index.lock().is_current() {
                break;
            }
        }
        (catch_up.index.lock(), usize::MAX)
    } else {
        (catch_up.index.try_lock().filter(|it| it.is_current()).ok_or(LONG)?, MAX_INLINE_ENTRIES)
    };
    let mut names = index.candidates(&request.matchers, max_entries).ok_or(LONG)?;
    names.extend(index.marks_after(None).map(|(name, _)| name.clone()));
    let last_mark = index.last_mark();
    drop(index);
    ctx.bound(names.len(), BATCH_SERIES)?;
    Ok((owned_in_order(ctx, names), last_mark))
}

fn owned_in_order(ctx: &Context<'_, '_>, mut names: Vec<Name>) -> Vec<Name> {
    if let Some(is_owned) = ctx.caller.owned_keys() {
        names.retain(|name| is_owned(name));
    }
    names.sort_unstable();
    names.dedup();
    names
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
