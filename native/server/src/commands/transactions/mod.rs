//! MULTI, EXEC, DISCARD, WATCH, UNWATCH.
//!
//! EXEC runs the queued commands as a transaction of the engine: their writes become one atomic
//! batch of the log, isolated from other clients. A command that cannot continue (a key on disk
//! only, a full log) aborts the transaction without effect, and EXEC is rerun from its beginning;
//! [`crate::execution::cold`] bounds how often.

mod embedded;
#[cfg(test)]
mod tests;

use ferric_commands::stored::MAX_KEYS;
use ferric_commands::table::{CommandEntry, Runs, Trait, keys_of};

use crate::base::errors::OwnError;
use crate::execution::cold::{self, Keyspace, MAX_COMMANDS};
use crate::execution::memory::MAX_UNCHARGED_ARG_BYTES;
use crate::execution::nested::{nested, refuse};
use crate::execution::{once, order, preview};
use crate::node::buffers::{CHARGE_STEP_BYTES, charge_client};
use crate::node::catalog;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::node::forward::is_for_leader;
use crate::node::forward::round::replies_in;
use crate::state::acl::CallOrigin;
use crate::state::transactions::previews::{Previewed, Previews};
use crate::state::transactions::{Multi, QueuedArgs, Shards};

const REPLIES_TOO_LARGE: Fault =
    Fault::error("EXECABORT Transaction discarded because its replies are too large.");

/// Never sent: EXEC replies as it does when a watched key has changed.
const UNLIKE_PREVIEW: Fault = Fault::Ended("ERR a reply differs from its preview");

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("multi", multi),
    ("exec", exec),
    ("discard", discard),
    ("watch", watch),
    ("unwatch", unwatch),
    ("ferricstore.watch", embedded::watch),
    ("ferricstore.preview", embedded::preview),
];

fn multi(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    if ctx.caller.session.multi().is_some() {
        return Err(Fault::error("ERR MULTI calls can not be nested"));
    }
    ctx.caller.session.set_multi(Some(Multi::default()));
    ctx.reply.ok();
    Ok(())
}

fn discard(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    if ctx.caller.session.multi().is_none() {
        return Err(Fault::error("ERR DISCARD without MULTI"));
    }
    ctx.caller.session.leave_multi();
    ctx.reply.ok();
    Ok(())
}

fn watch(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if ctx.caller.session.multi().is_some() {
        return Err(Fault::error("ERR WATCH inside MULTI is not allowed"));
    }
    ctx.bound(args.len(), MAX_KEYS)?;
    watch_keys(ctx, &args[1..])?;
    ctx.reply.ok();
    Ok(())
}

fn watch_keys(ctx: &mut Context<'_, '_>, names: Args<'_>) -> Outcome {
    let db = ctx.db;
    for name in names {
        // Watch before reading, so that no change is missed.
        ctx.caller.session.watch(&ctx.caller.server.node.watches).add(db, name);
    }
    let watched = ctx.caller.session.watching().map_or(0, |watch| watch.keys().len());
    ctx.caller.session.client().set_watched_keys(watched);
    for name in names {
        let key = ctx.key(name);
        // Taking the lock waits for any writer that has not seen the new watch.
        let value_info = ctx.access.acquire(&key)?.value_info(&key)?;
        let expiry_ms = value_info.map_or(0, |value_info| value_info.meta.end_ms());
        ctx.caller.session.watch(&ctx.caller.server.node.watches).note_expiry(expiry_ms);
    }
    Ok(())
}

fn unwatch(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    ctx.caller.session.unwatch();
    ctx.reply.ok();
    Ok(())
}

fn exec(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    let Some(multi) = ctx.caller.session.take_multi() else {
        return Err(Fault::error("ERR EXEC without MULTI"));
    };
    if multi.refused {
        ctx.caller.session.leave_multi();
        return Err(Fault::error("EXECABORT Transaction discarded because of previous errors."));
    }
    let before = ctx.caller.session.checkpoint();
    let (mut previews, mark) = (ctx.caller.session.previews.take(), ctx.reply.len());
    if let Some(previews) = &mut previews {
        // These copies would keep the stored objects from being changed in place.
        previews.effects = None;
    }
    let outcome = run(ctx, &multi, previews.as_deref());
    ctx.caller.session.previews = previews;
    if outcome.is_err() {
        catalog::changes::roll_back(ctx);
    }
    match outcome {
        Ok(()) => {
            ctx.caller.session.commit(&ctx.caller.server.node.scripts, ctx.access);
            ctx.caller.session.leave_multi();
            if multi.bytes() > CHARGE_STEP_BYTES {
                charge_client(ctx.caller.server, ctx.caller.session.client());
            }
        }
        Err(Fault::Error(_) | Fault::Bytes(_) | Fault::Ended(_) | Fault::Full | Fault::Failed) => {
            ctx.access.roll_back();
            ctx.events.truncate(0);
            ctx.caller.session.restore_checkpoint(before);
            ctx.caller.session.leave_multi();
            if outcome == Err(UNLIKE_PREVIEW) {
                ctx.reply.truncate(mark);
                ctx.reply.null_array();
                return Ok(());
            }
        }
        // EXEC is rerun from its beginning.
        Err(_) => {
            let too_narrow = ctx.access.roll_back();
            ctx.caller.session.restore_checkpoint(before);
            ctx.caller.session.set_multi(Some(multi.again(too_narrow)));
            if too_narrow {
                ctx.caller.session.running.control = None;
                return Err(Fault::Rerun(Rerun::Paused));
            }
        }
    }
    outcome
}

/// Runs the commands, unless a watched key has been changed.
fn run(ctx: &mut Context<'_, '_>, multi: &Multi, previews: Option<&Previews>) -> Outcome {
    ctx.bound(multi.len(), MAX_KEYS)?;
    ctx.bound(multi.longest_command(), MAX_UNCHARGED_ARG_BYTES)?;
    if multi.entries().any(|entry| entry.command.group == "server") {
        ctx.move_to_worker()?;
        // Collecting the statistics waits for every shard, and goes through every database.
        if multi.entries().any(|entry| entry.is(Trait::UsesStats)) {
            ctx.caller.server.engine().stats();
        }
    }
    let is_answered = ctx.caller.session.running.answer.is_some();
    let attempt = if is_answered { None } else { once::prepare_transaction(ctx, multi)? };
    if previews.is_some_and(|previews| previews.needs_all_shards) {
        ctx.access.begin(None)?;
        order::opened(ctx)?;
        ctx.access.depend_on_all_keys();
    } else {
        begin(ctx, multi, attempt.as_ref())?;
        order::opened(ctx)?;
    }
    // Before the watches are checked, which the first attempt may have broken.
    if let Some(attempt) = &attempt
        && attempt.replay(ctx)?
    {
        ctx.access.roll_back();
        return Ok(());
    }
    if ctx.long {
        hold_watched_keys(ctx)?;
    }
    if ctx.caller.session.is_watch_broken(ctx.access.now_ms()) {
        ctx.access.roll_back();
        ctx.reply.null_array();
        return Ok(());
    }
    if let Some(previews) = previews
        && !preview::confirm(ctx, &previews.reads)?
    {
        return Err(UNLIKE_PREVIEW);
    }
    match &attempt {
        Some(attempt) => {
            attempt.record_transaction(ctx, multi, |ctx| run_queue(ctx, multi, previews))?
        }
        None => run_queue(ctx, multi, previews)?,
    }
    if ctx.access.needs_more_shards() {
        return Err(Fault::Rerun(Rerun::Paused));
    }
    order::commit(ctx)
}

/// Counts the watched keys as used, so that they cannot change during a long command.
#[cold]
fn hold_watched_keys(ctx: &mut Context<'_, '_>) -> Outcome {
    for (db, name) in ctx.caller.session.watched_keys() {
        let key = ctx.access.key(db, ferric_commands::slot::shard_of(name, ctx.shards), name);
        ctx.access.acquire(&key)?;
    }
    Ok(())
}

fn run_queue(ctx: &mut Context<'_, '_>, multi: &Multi, previews: Option<&Previews>) -> Outcome {
    let mut previewed = previews.map_or(&[][..], |previews| &previews.writes);
    let start = ctx.reply.len();
    ctx.reply.array(multi.len());
    let mut queue = multi.queue();
    // On a follower, the leader has run its part. Only the commands for this node remain.
    let answer = ctx.caller.session.running.answer.as_ref().map(|it| it.exec_reply().to_vec());
    let mut answered = answer.as_deref().map(replies_in);
    for number in 0..multi.len() {
        if number % MAX_COMMANDS == 0 && ctx.access.may_block() {
            note_next(ctx, queue.clone());
            if ctx.access.has_missing() {
                ctx.access.wait_for_missing(0);
            }
        }
        let Some((entry, args)) = queue.next() else { break };
        if let Some(replies) = answered.as_mut().filter(|_| is_for_leader(entry, &args)) {
            let Some(reply) = replies.next() else {
                ctx.reply.error(OwnError::Internal.text());
                continue;
            };
            // This node has yet to set its own parameters of a CONFIG SET.
            let has_rest = entry.command.runs == Runs::ByParameter && reply.starts_with(b"+");
            if entry.command.runs != Runs::Node && !has_rest {
                ctx.reply.raw(reply);
                continue;
            }
        }
        once::prepare_reply(ctx, entry);
        match ctx.caller.server.permit(ctx.caller.session, entry, &args, CallOrigin::Exec) {
            Ok(()) => match previews {
                None => nested(ctx, entry, &args),
                Some(previews) => run_queued(ctx, entry, &args, previews, &mut previewed),
            }
            .inspect_err(|fault| {
                if *fault == Fault::Rerun(Rerun::Cold) {
                    note_next(ctx, queue.clone());
                }
            })?,
            Err(_) if ctx.caller.session.has_outdated_rights() => {
                return Err(Fault::Rerun(Rerun::Paused));
            }
            Err(text) if !previewed.is_empty() || previews.is_some_and(|it| it.is_strict) => {
                return Err(Fault::Bytes(text));
            }
            Err(text) => refuse(ctx, entry, &text),
        }
        if ctx.reply.len() - start > ctx.caller.session.origin.max_exec_reply() && answer.is_none()
        {
            return Err(REPLIES_TOO_LARGE);
        }
    }
    Ok(())
}

/// Runs one command, as its preview has run if it is the first of `previewed`.
fn run_queued(
    ctx: &mut Context<'_, '_>,
    entry: &'static CommandEntry,
    args: Args<'_>,
    previews: &Previews,
    previewed: &mut &[Previewed],
) -> Outcome {
    let mark = ctx.reply.len();
    match previewed.split_first() {
        Some((write, later)) if *write.command.args() == *args => {
            *previewed = later;
            let is_same =
                preview::repeat(ctx, write)? && preview::confirm_after(ctx, previews, write)?;
            if is_same || ctx.access.needs_more_shards() { Ok(()) } else { Err(UNLIKE_PREVIEW) }
        }
        _ => {
            nested(ctx, entry, args)?;
            match ctx.reply.as_slice().get(mark..) {
                Some([b'-', text @ .., b'\r', b'\n'])
                    if previews.is_strict && !ctx.access.needs_more_shards() =>
                {
                    Err(Fault::Bytes(text.to_vec()))
                }
                _ => Ok(()),
            }
        }
    }
}

/// Records what the next commands need from disk, so that it is fetched in one batch.
#[cold]
fn note_next<'m>(
    ctx: &mut Context<'_, '_>,
    queue: impl Iterator<Item = (&'static CommandEntry, QueuedArgs<'m>)>,
) {
    let keyspace = Keyspace { db: ctx.caller.session.db(), shards: ctx.shards };
    let same_db = queue.take(MAX_COMMANDS).take_while(|(_, args)| !cold::selects(args[0]));
    ctx.access.read_ahead(|access| {
        for (entry, args) in same_db {
            cold::note_command(access, keyspace, entry, &args, cold::MAX_KEYS);
        }
    });
}

/// Locks the shards of the commands' keys and of the watched keys.
fn begin(ctx: &mut Context<'_, '_>, multi: &Multi, attempt: Option<&once::Attempt>) -> Outcome {
    if multi.wide {
        return Ok(ctx.access.begin(None)?);
    }
    let mut shards = Shards::of(ctx.shards);
    shards.add_all(attempt.map(once::Attempt::key));
    let mut has_all = shards.add_all(ctx.caller.session.watched_keys().map(|(_, name)| name));
    let mut queue = multi.queue();
    while !has_all && let Some((entry, args)) = queue.next() {
        // Without keys, or with wrong ones, there is nothing to lock.
        let keys = keys_of(entry, &args).unwrap_or_default();
        has_all = shards.add_all(keys.iter().map(|key| args[key.position]));
        if entry.is(Trait::Wraps) {
            has_all |= shards.add(&once::key_of(ctx.caller.session, args[1]));
        }
    }
    shards.begin(ctx.access)
}
