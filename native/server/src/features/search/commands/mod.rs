//! The `FT.*` commands. [`super`] describes how indexes follow their keys.

mod aliases;
mod cursors;
mod documents;
pub(crate) mod indexes;
mod query;
mod synonyms;
mod vocabulary;

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::time;
use ferric_search::Definition;

use super::Building;
use super::Search;
use super::definitions;
use super::definitions::StoredIndex;
use super::documents::retry_until_loaded;
use super::index::LiveIndex;
use super::merged::RELAYED;
use super::view::{Stop, ViewRequest};
use super::waiters::Awaited;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::state::acl::CallOrigin;

pub(crate) const ALL: &[Handlers] = &[
    aliases::HANDLERS,
    cursors::HANDLERS,
    documents::HANDLERS,
    indexes::HANDLERS,
    query::HANDLERS,
    synonyms::HANDLERS,
    vocabulary::HANDLERS,
];

/// The time limit of the commands about definitions, and the highest one of a query.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

const MAX_NAME_BYTES: usize = 1024;

const NOT_THE_LEADER: Fault = Fault::error("TRYAGAIN only the leader answers search commands");
const NO_PERMISSION: Fault =
    Fault::error("NOPERM this user has no permissions to access all keys that the index covers");

/// The index with this name, if the user may read all its keys.
fn find(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    name: &[u8],
) -> Result<Option<Arc<LiveIndex>>, Fault> {
    // A follower's indexes have uncommitted writes. After an error it forwards the command.
    if ctx.caller.server.engine().follows() {
        return Err(NOT_THE_LEADER);
    }
    let live = Search::of(ctx.caller.server).find(ctx.access, ctx.db, name)?;
    live.iter().try_for_each(|live| permit(ctx, args, &live.definition, false))?;
    Ok(live)
}

/// The definition with which the queries of an index are read.
fn query_definition(ctx: &mut Context<'_, '_>, live: &LiveIndex) -> Result<Arc<Definition>, Fault> {
    Search::of(ctx.caller.server).query_definition(ctx.access, live)
}

/// Checks that the user may read, and perhaps write, every key with a prefix of the index. Hiding
/// single documents would not do, because scores and counts depend on all of them.
fn permit(ctx: &Context<'_, '_>, args: Args<'_>, definition: &Definition, writes: bool) -> Outcome {
    permit_keys(ctx, args, definition.prefixes(), writes)
}

fn permit_keys(
    ctx: &Context<'_, '_>,
    args: Args<'_>,
    prefixes: &[Vec<u8>],
    writes: bool,
) -> Outcome {
    let session = &*ctx.caller.session;
    let account = session.account();
    let scope = ctx.caller.server.database_scope(session);
    if account.is_unrestricted()
        || account.user().allows_prefixes(ctx.caller.entry, args, scope, prefixes, writes)
    {
        return Ok(());
    }
    let origin = match (ctx.in_script, ctx.access.is_in_transaction()) {
        (true, _) => CallOrigin::Script,
        (false, true) => CallOrigin::Exec,
        (false, false) => CallOrigin::Top,
    };
    let patterns = [&prefixes.join(&b"* "[..])[..], b"*"].concat();
    ctx.caller.server.acl().note("key", origin, &patterns, account.name(), session.client());
    Err(NO_PERMISSION)
}

/// Checks that the user may change an index. One that this release cannot parse must be removable.
fn permit_stored(ctx: &Context<'_, '_>, args: Args<'_>, index: &StoredIndex) -> Outcome {
    index.parse().iter().try_for_each(|definition| permit(ctx, args, definition, true))
}

fn check_name(name: &[u8]) -> Outcome {
    if name.len() > MAX_NAME_BYTES {
        return Err(format!("ERR the name of an index can have {MAX_NAME_BYTES} bytes").into());
    }
    Ok(())
}

/// Stores what `change` makes of the definitions. It runs without a lock, and the command starts
/// again if they have changed meanwhile.
fn change_definitions<R>(
    ctx: &mut Context<'_, '_>,
    change: impl FnOnce(&Context<'_, '_>, &mut Vec<StoredIndex>) -> Result<R, Fault>,
) -> Result<R, Fault> {
    let before = retry_until_loaded(ctx.access, definitions::read)?;
    let mut after = before.clone();
    let result = change(ctx, &mut after)?;
    let key = ctx.access.reserved_key(definitions::KEY);
    let mut locked = ctx.access.acquire(&key)?;
    if definitions::load(&mut locked, &key)?.1 != before {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    definitions::store(&mut locked, &key, &after)?;
    Search::of(ctx.caller.server).note_definitions_changed();
    drop(locked);
    Search::of(ctx.caller.server).start_indexer_if_needed();
    Ok(result)
}

/// Replies with OK instead of one error.
fn accept(ctx: &mut Context<'_, '_>, fault: Fault, harmless: &'static str) -> Outcome {
    if !matches!(&fault, Fault::Error(text) if text.starts_with(harmless)) {
        return Err(fault);
    }
    ctx.reply.ok();
    Ok(())
}

/// The time limit of a query without `TIMEOUT`.
fn default_timeout(ctx: &Context<'_, '_>) -> Duration {
    limited_timeout(ctx.caller.server.config().tunables().search_timeout_ms.get() as u64)
}

/// Zero asks for the longest time.
fn limited_timeout(ms: u64) -> Duration {
    if ms == 0 { MAX_TIMEOUT } else { Duration::from_millis(ms).min(MAX_TIMEOUT) }
}

fn with_default_dialect<'a>(ctx: &Context<'_, '_>, arguments: &[&'a [u8]]) -> Vec<&'a [u8]> {
    ferric_search::with_dialect(
        ctx.caller.server.config().tunables().search_dialect.size(),
        arguments,
    )
}

/// Whether the command has come from a node that merges the replies of several groups.
fn replies_with_part(ctx: &Context<'_, '_>) -> bool {
    ctx.caller.session.forward.is_remote && ctx.caller.server.groups().is_sharded()
}

/// The arguments without the mark of a node that relays cursors, and whether they had it. At least
/// `min_len` remain.
fn without_relay_mark<'a>(
    ctx: &Context<'_, '_>,
    args: Args<'a>,
    min_len: usize,
) -> (Args<'a>, bool) {
    let is_marked = args.len() > min_len && args.last() == Some(&RELAYED.as_bytes());
    let is_relayed = is_marked && replies_with_part(ctx);
    (&args[..args.len() - usize::from(is_relayed)], is_relayed)
}

/// The end of a command's time, which includes its waits. After a wait for memory the time begins
/// again: the query had finished within it, and such waits have their own bound.
fn deadline(ctx: &Context<'_, '_>, timeout: Duration) -> Instant {
    let session = &ctx.caller.session;
    session.running.restarted.or(session.stopped()).unwrap_or_else(time::now) + timeout
}

fn view_request<'c>(ctx: &Context<'c, '_>, timeout: Duration) -> ViewRequest<'c> {
    // The earlier commands of a transaction do not use up the time of its query.
    let is_nested = ctx.access.is_in_transaction();
    let deadline = if is_nested { time::now() + timeout } else { deadline(ctx, timeout) };
    ViewRequest { engine: ctx.caller.server.engine(), deadline, touches: ctx.touches }
}

/// Suspends the command until an index is built, or until the deadline.
fn wait_for_build(ctx: &mut Context<'_, '_>, live: &Arc<LiveIndex>, deadline: Instant) -> Fault {
    match Search::of(ctx.caller.server).wait(Awaited::Built(Arc::clone(live)), deadline) {
        Ok(job) => {
            ctx.caller.session.freshness.delay = Some(job);
            Fault::Rerun(Rerun::Waiting)
        }
        Err(fault) => fault,
    }
}

/// The error of a query that has stopped, or its request to be run again.
fn fault_of(
    ctx: &mut Context<'_, '_>,
    live: &Arc<LiveIndex>,
    stop: Stop,
    timeout: Duration,
) -> Fault {
    let deadline = deadline(ctx, timeout);
    let (has_time, name) = (time::now() < deadline, live.display_name());
    match stop {
        Stop::Building(Building::OutOfMemory(_)) => format!("OOM {}", live.lacks_memory()).into(),
        Stop::Building(Building::Failed(shortage)) => {
            format!("OOM {}", live.failure(shortage)).into()
        }
        Stop::Building(_) if has_time => wait_for_build(ctx, live, deadline),
        Stop::Building(building) => {
            let percent = (building.fraction() * 100.0) as u32;
            format!("TRYAGAIN index {name} is being built ({percent} % done)").into()
        }
        // For a built index, the wait ends with the indexer's round.
        Stop::InUse if has_time => wait_for_build(ctx, live, deadline),
        Stop::Changed if has_time => Fault::Rerun(Rerun::Contended),
        Stop::Fault(Fault::Rerun(Rerun::Contended)) if !has_time => timed_out(),
        Stop::Changed | Stop::InUse | Stop::TimedOut => timed_out(),
        Stop::Fault(fault) => fault,
    }
}

fn timed_out() -> Fault {
    ferric_search::Error::Interrupted.to_string().into()
}
