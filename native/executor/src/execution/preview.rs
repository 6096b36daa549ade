//! Shows a client the replies of its transaction's commands before it has sent them all.
//!
//! A preview runs a command after the client's earlier writes, and rolls everything back, so nothing
//! stays locked between two of them. The client then sends the writes with MULTI and EXEC, which is
//! admitted, forwarded and logged like any other. Each write has the time and the random choices of
//! its preview there, and the transaction counts as a conflict unless it also has the same reply.
//!
//! Reads are validated by watches on their keys or on their listing. The commit repeats the others,
//! such as searches, and compares their replies too.

use ferric_commands::stored::MAX_KEYS;
use ferric_commands::table::{CommandEntry, Flag, Trait, keys_of};
use ferric_engine::MAX_UNDONE_STEPS;
use ferric_resp::{Encoder, Protocol};

use super::nested::nested;
use super::once::{call, reply};
use super::order;
use crate::base::clock::wall_clock_us;
use crate::node::context::{Args, Context, Fault, Outcome, Rerun};
use crate::node::once::count;
use crate::state::acl::CallOrigin;
use crate::state::groups::violations::Violation;
use crate::state::transactions::listings::Listing;
use crate::state::transactions::previews::{Choices, IndexVersion, Previewed, Previews};
use crate::state::transactions::{Queued, QueuedArgs, Shards};

/// A search indexes the transaction's writes again, and all shards are locked during the commit.
/// With more such searches, any change of their index is therefore a conflict.
const MAX_REPEATED_SEARCHES: usize = 64;

/// A command that may be previewed.
pub struct Step<'a> {
    entry: &'static CommandEntry,
    args: Args<'a>,
    /// The keys that it names.
    pub keys: QueuedArgs<'a>,
}

impl<'a> Step<'a> {
    /// # Errors
    /// The command is invalid, or could not be part of this transaction.
    pub fn admit(ctx: &mut Context<'_, '_>, args: Args<'a>) -> Result<Step<'a>, Fault> {
        let entry = call::find(ctx.caller.server, args)?;
        let changes_only_keys = call::check_supported(entry).is_ok() && !entry.has(Flag::NoScript)
            || entry.has(Flag::Blocking) && !entry.command.keys.is_empty()
            || entry.is(Trait::RunsScript)
            || entry.is(Trait::Wraps) && !call::is_mark(args);
        if !(changes_only_keys || entry.has(Flag::Readonly)) || entry.has(Flag::NoMulti) {
            let text = format!("ERR '{}' cannot be part of this transaction", entry.full_name);
            return Err(Fault::Bytes(text.into()));
        }
        ctx.caller.server.permit(ctx.caller.session, entry, args, CallOrigin::Multi)?;
        let session = &*ctx.caller.session;
        if let Some(rule) = session.running.slot_rule.filter(|rule| rule.is_strict) {
            session.check_script_call(rule.slot, entry, args).map_err(|violation| {
                let violation = match violation {
                    Violation::Undeclared(key) => Violation::CrossSlot(key.clone(), key),
                    other => other,
                };
                Fault::Bytes(violation.error(entry).into())
            })?;
        }
        Ok(Step { entry, args, keys: named_keys(entry, args) })
    }

    /// All keys that it may use, if it names them.
    fn used_keys(&self) -> Option<Args<'_>> {
        let uses_others = self.entry.is(Trait::RunsScript)
            || self.entry.is(Trait::HasKeyPatterns)
            || self.entry.is(Trait::FollowsLinks)
            || self.entry.is(Trait::Wraps)
            || self.keys.is_empty() && !self.entry.has(Flag::Pubsub);
        (!uses_others).then_some(&self.keys)
    }

    /// A message changes nothing that a command could read, and its receivers may come and go.
    pub fn is_write(&self) -> bool {
        !self.entry.has(Flag::Readonly) && !self.entry.has(Flag::Pubsub)
    }

    /// Whether it reads keys that no watch covers.
    fn is_unwatched_read(&self) -> bool {
        let has_pattern = || self.args[2..].iter().any(|arg| arg.contains(&b'*'));
        !self.is_write()
            && (self.entry.is(Trait::QueriesIndex)
                || self.entry.is(Trait::FindsKeys)
                || self.entry.is(Trait::FollowsLinks)
                || self.entry.is(Trait::RunsScript)
                // As in Redis, a change of a consumer group breaks no watch.
                || matches!(self.entry.full_name.as_str(), "xpending" | "xinfo|groups")
                || self.entry.is(Trait::HasKeyPatterns) && has_pattern())
    }

    fn previewed(&self, choices: Choices, reply: &[u8]) -> Previewed {
        Previewed::new(Queued::new(self.entry, self.args), choices, reply)
    }
}

fn named_keys<'a>(entry: &CommandEntry, args: &[&'a [u8]]) -> QueuedArgs<'a> {
    keys_of(entry, args).unwrap_or_default().iter().map(|key| args[key.position]).collect()
}

/// Previews a command whose keys are watched, after the first `kept` of the earlier writes. Replies
/// with its reply and the new number of writes, or after a conflict with nil.
///
/// # Errors
/// The preview has to be run again, or the transaction cannot continue.
pub fn preview(ctx: &mut Context<'_, '_>, step: &Step<'_>, kept: usize) -> Outcome {
    let mut previews = ctx.caller.session.previews.take().unwrap_or_default();
    previews.truncate(kept);
    if step.entry.is(Trait::ListsKeys) {
        let watch = ctx.caller.session.watch(&ctx.caller.server.node.watches);
        watch.add_listing(Listing::of(ctx.db, step.args));
    } else if step.entry.is(Trait::Wraps) {
        count::refresh(ctx);
    }
    previews.needs_all_shards |= [Trait::ListsKeys, Trait::QueriesIndex, Trait::FindsKeys]
        .into_iter()
        .any(|it| step.entry.is(it));
    let (before, mark) = (ctx.caller.session.checkpoint(), ctx.reply.len());
    // With fewer, they were previewed under another leader.
    let is_complete = previews.writes.len() == kept;
    let outcome = if is_complete { attempt(ctx, &mut previews, step) } else { Ok(false) };
    let was_too_narrow = ctx.access.roll_back();
    ctx.events.truncate(0);
    let session = &mut *ctx.caller.session;
    session.restore_checkpoint(before);
    // A script has used a seed for each of its commands.
    if outcome.is_ok() {
        session.seeds.0 = session.seeds.current();
    }
    if was_too_narrow {
        previews.effects = None;
    }
    session.previews = Some(previews);
    if was_too_narrow {
        session.running.needs_all_shards = true;
        session.running.control = None;
        return Err(Fault::Rerun(Rerun::Paused));
    }
    if !outcome? {
        ctx.reply.truncate(mark);
        ctx.reply.null_array();
    }
    Ok(())
}

/// Returns false after a conflict. Leaves the transaction open.
fn attempt(
    ctx: &mut Context<'_, '_>,
    previews: &mut Previews,
    step: &Step<'_>,
) -> Result<bool, Fault> {
    let sees_writes = previews.affect(step.used_keys());
    let applied = match &previews.effects {
        _ if !sees_writes => previews.writes.len(),
        effects => effects.as_ref().map_or(0, |(_, applied)| *applied),
    };
    begin(ctx, &previews.writes[applied..], step)?;
    if ctx.caller.session.is_watch_broken(ctx.access.now_ms()) {
        return Ok(false);
    }
    let choices = Choices {
        seeds: ctx.caller.session.seeds,
        now_ms: ctx.access.now_ms(),
        now_us: wall_clock_us(),
    };
    let index_version = index_version(ctx, step.entry, step.args)?;
    let alone = (sees_writes && step.is_unwatched_read())
        .then(|| read_aside(ctx, choices, step.entry, step.args))
        .transpose()?
        .map(|reply| step.previewed(choices, reply.as_slice()));
    if sees_writes {
        ctx.access.resume_writes(previews.effects.take().unwrap_or_default().0);
    }
    // Copies of large values refer to pages, which may have been deleted since.
    let may_be_stale = sees_writes && applied > 0;
    let (mark, count) = (ctx.reply.len(), previews.writes.len());
    let keeps_undo = sees_writes && previews.has_rolled_back;
    for (number, write) in (applied..).zip(&previews.writes[applied..]) {
        // The steps in the journal must have no gap, so only a new one can begin late.
        if keeps_undo && (applied > 0 || count - number < MAX_UNDONE_STEPS) {
            ctx.access.begin_undoable_step(number)?;
        }
        if !repeat(ctx, write)? {
            return if may_be_stale { Err(Fault::Rerun(Rerun::Paused)) } else { Ok(false) };
        }
        ctx.reply.truncate(mark);
    }
    if keeps_undo && step.is_write() {
        ctx.access.begin_undoable_step(count)?;
    }
    ctx.reply.array(2);
    let (mark, written) = (ctx.reply.len(), ctx.access.pending_bytes());
    if let Err(fault) = run(ctx, choices, step.entry, step.args) {
        // Otherwise each key on disk would have all earlier writes repeated.
        let is_intact = ctx.access.pending_bytes() == written
            && (step.used_keys().is_some() || step.entry.is(Trait::FollowsLinks));
        if sees_writes && is_intact && matches!(fault, Fault::Rerun(Rerun::Cold | Rerun::Long)) {
            previews.effects = Some((ctx.access.suspend_writes()?, previews.writes.len()));
        }
        return Err(fault);
    }
    let reply = &ctx.reply.as_slice()[mark..];
    if ctx.access.needs_more_shards() || may_be_stale && reply.starts_with(b"-") {
        return Err(Fault::Rerun(Rerun::Paused));
    }
    let effects = sees_writes.then(|| ctx.access.suspend_writes()).transpose()?;
    let limit = || {
        let server = ctx.caller.server;
        let longest = step.args.iter().map(|arg| arg.len() as u64).max().unwrap_or(0);
        (server.engine().account().limit_with(longest) as usize).min(server.config().max_query())
    };
    if step.is_write() {
        previews.add(step.previewed(choices, reply), step.used_keys(), limit())?;
    } else if step.is_unwatched_read() {
        let mut seen = step.previewed(choices, reply);
        seen.index_version = index_version;
        previews.add_read(seen, alone, limit())?;
    }
    if let Some(effects) = effects {
        previews.effects = Some((effects, previews.writes.len()));
    }
    ctx.reply.integer(previews.writes.len() as i64);
    // A long command lets others write.
    Ok(!ctx.caller.session.is_watch_broken(ctx.access.now_ms()))
}

/// Locks the shards of a step, and of the `earlier` writes that have to be repeated for it.
fn begin(ctx: &mut Context<'_, '_>, earlier: &[Previewed], step: &Step<'_>) -> Outcome {
    ctx.bound(earlier.len(), MAX_KEYS)?;
    if ctx.caller.session.running.needs_all_shards
        || step.used_keys().is_none() && step.keys.is_empty()
    {
        ctx.access.begin(None)?;
    } else {
        let mut shards = Shards::of(ctx.shards);
        shards.add_all(step.keys.iter().copied());
        for Previewed { command, .. } in earlier {
            shards.add_all(named_keys(command.entry, &command.args()));
        }
        shards.begin(ctx.access)?;
    }
    order::opened(ctx)
}

/// Runs a previewed write in the open transaction, and returns whether its reply is the same.
///
/// # Errors
/// As for [`nested`].
pub fn repeat(ctx: &mut Context<'_, '_>, write: &Previewed) -> Result<bool, Fault> {
    let mark = ctx.reply.len();
    run(ctx, write.choices, write.command.entry, &write.command.args())?;
    let written = ctx.reply.as_slice().get(mark..).unwrap_or_default();
    if !ctx.reply.is_recording() {
        return Ok(write.has_replied(written));
    }
    // ONCE reports replies that are too large for it.
    if ctx.reply.is_overflown() {
        return Ok(true);
    }
    let mut shown = Encoder::with_buffer(Vec::new(), Protocol::Resp3);
    reply::send(written, &mut shown)?;
    Ok(write.has_replied(shown.as_slice()))
}

/// Runs previewed reads in the open transaction, and returns whether their replies are the same.
///
/// # Errors
/// As for [`nested`].
#[cold]
pub fn confirm(ctx: &mut Context<'_, '_>, reads: &[Previewed]) -> Result<bool, Fault> {
    ctx.bound(reads.len(), MAX_KEYS)?;
    for read in reads {
        let reply = read_aside(ctx, read.choices, read.command.entry, &read.command.args())?;
        if ctx.access.needs_more_shards() {
            return Err(Fault::Rerun(Rerun::Paused));
        } else if !read.has_replied(reply.as_slice()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// [`confirm`] for the reads that followed one of the previewed writes.
///
/// # Errors
/// As for [`nested`].
pub fn confirm_after(
    ctx: &mut Context<'_, '_>,
    previews: &Previews,
    write: &Previewed,
) -> Result<bool, Fault> {
    for read in &write.reads {
        let version = index_version(ctx, read.command.entry, &read.command.args())?;
        let holds = match read.index_version {
            Some(previewed) if Some(previewed) == version => true,
            Some(_) if previews.searches_after_writes > MAX_REPEATED_SEARCHES => false,
            _ => confirm(ctx, std::slice::from_ref(read))?,
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

/// See [`Previewed::index_version`].
fn index_version(
    ctx: &mut Context<'_, '_>,
    entry: &CommandEntry,
    args: Args<'_>,
) -> Result<Option<IndexVersion>, Fault> {
    if !entry.is(Trait::QueriesIndex) {
        return Ok(None);
    }
    let mut features = ctx.caller.server.features().iter();
    features.find_map(|it| it.index_version(ctx, args[1]).transpose()).transpose()
}

/// Runs a read whose reply the client does not get.
fn read_aside(
    ctx: &mut Context<'_, '_>,
    choices: Choices,
    entry: &'static CommandEntry,
    args: Args<'_>,
) -> Result<Encoder, Fault> {
    let mut reply = Encoder::with_buffer(Vec::new(), Protocol::Resp3);
    reply.set_double_format(ctx.reply.double_format());
    std::mem::swap(ctx.reply, &mut reply);
    let outcome = run(ctx, choices, entry, args);
    std::mem::swap(ctx.reply, &mut reply);
    outcome.map(|()| reply)
}

fn run(
    ctx: &mut Context<'_, '_>,
    choices: Choices,
    entry: &'static CommandEntry,
    args: Args<'_>,
) -> Outcome {
    let seeds = std::mem::replace(&mut ctx.caller.session.seeds, choices.seeds);
    ctx.caller.session.previewed_at_us = Some(choices.now_us);
    let now_ms = ctx.access.replace_command_time(choices.now_ms);
    let outcome = nested(ctx, entry, args);
    ctx.access.replace_command_time(now_ms);
    ctx.caller.session.previewed_at_us = None;
    ctx.caller.session.seeds = seeds;
    outcome
}
