//! Determines what commands need from disk, and when a transaction waits for it.
//!
//! A script or transaction that hits a cold key is rolled back and run again once the key is in
//! memory, so it blocks no other client. Doing so for every key would take quadratic time, so after
//! a few restarts it moves to a thread that may block and waits there for each cold key, with the
//! keys that it has used reserved.

use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_commands::{Args, slot};
use ferric_engine::{Access, Part};
use ferric_values::pattern::is_option;

use crate::node::context::{Context, Outcome};
use crate::node::session::Session;

/// Times that a script or transaction is restarted for cold keys before it waits for them.
const MAX_RESTARTS: u32 = 3;
/// A waiting run has to be repeated if it meets a key that another has reserved. After this many,
/// it reserves its whole shards, so that it ends.
const MAX_SHARING_RUNS: u8 = 8;
/// Commands of a pipeline or transaction whose keys are fetched together.
pub const MAX_COMMANDS: usize = 128;
/// Keys that are fetched ahead for a command that has not run yet.
pub const MAX_KEYS: usize = 256;

/// The database and shard count that locate a key.
#[derive(Clone, Copy)]
pub struct Keyspace {
    pub db: u16,
    pub shards: u16,
}

/// Called when a script or EXEC has opened its transaction. After `MAX_RESTARTS`, lets it wait for
/// cold keys.
///
/// # Errors
/// A rerun on a worker, if it should wait but this thread must not block.
pub(super) fn limit_restarts(ctx: &mut Context<'_, '_>) -> Outcome {
    if ctx.caller.session.cold_stops() < MAX_RESTARTS {
        return Ok(());
    }
    ctx.move_to_worker()?;
    ctx.access.let_transaction_wait();
    let session = &mut *ctx.caller.session;
    // The order of its messages relies on whole shards.
    let has_messages = session.takes_pushes() || session.running.recounts > 0;
    if session.running.waiting_runs < MAX_SHARING_RUNS && !has_messages {
        session.running.waiting_runs += 1;
        ctx.access.let_others_continue();
    }
    Ok(())
}

/// Called when a transaction has failed. If it was outdated, its next run reserves whole shards for
/// its waits, because other commands would outdate that too.
#[cold]
pub(super) fn note_failure(access: &Access<'_>, session: &mut Session) {
    if access.is_outdated() {
        session.running.waiting_runs = MAX_SHARING_RUNS;
    }
}

/// Records what a command needs from disk, for at most `max_keys` of its keys.
pub fn note_command(
    access: &mut Access<'_>,
    keyspace: Keyspace,
    entry: &CommandEntry,
    args: Args<'_>,
    max_keys: usize,
) {
    let (entry, args) = table::wrapped(entry, args).unwrap_or((entry, args));
    let names_only = entry.is(Trait::ReadsNoValue) || is_plain_set(entry, args);
    // A script's use of its keys is unknown. One that has stopped for a value probably reads more,
    // but a wrong guess must stay cheap.
    let guesses = entry.is(Trait::RunsScript).then(|| access.has_missing_values());
    let mut end = end_read(entry, args);
    // Without keys, or with wrong arguments, there is nothing to fetch.
    for at in table::keys_of(entry, args).unwrap_or_default().iter().take(max_keys) {
        if access.is_fetch_full() {
            break;
        }
        let bytes = args[at.position];
        let key = access.key(keyspace.db, slot::shard_of(bytes, keyspace.shards), bytes);
        let is_overwritten = at.flags.contains(&"OW");
        match guesses {
            Some(true) => access.look_for_short_value(&key),
            Some(false) => access.look_for(&key, Part::Name),
            None if names_only || is_overwritten => access.look_for(&key, Part::Name),
            None if entry.is(Trait::ChangesExpiry) => access.look_for_meta_change(&key),
            None => access.look_for(&key, Part::Value),
        }
        if let Some(element) = element_read(entry, args) {
            access.look_for_element_pages(&key, element);
        }
        if let Some(is_last) = end {
            access.look_for_end_page(&key, is_last);
            // A move, which is the only one of them that adds data, just pushes to its second key.
            end = end.filter(|_| !entry.has(Flag::DenyOom));
        }
    }
}

/// For a command that reads an end of a list, true for the right end and false for the left. `None`
/// for other commands.
fn end_read(entry: &CommandEntry, args: Args<'_>) -> Option<bool> {
    let arg = |at: usize| args.get(at).copied();
    match entry.full_name.as_str() {
        "lpop" | "blpop" => Some(false),
        "rpop" | "brpop" | "rpoplpush" | "brpoplpush" => Some(true),
        "lmove" | "blmove" | "lmovem" | "blmovem" => Some(is_option(arg(3)?, "RIGHT")),
        "lmpop" | "blmpop" => Some(args.iter().any(|arg| is_option(arg, "RIGHT"))),
        "lindex" | "lrange" => match arg(2)? {
            b"0" => Some(false),
            b"-1" => Some(true),
            _ => None,
        },
        _ => None,
    }
}

/// The element of a hash, set or sorted set that a command looks up, or one of them.
fn element_read<'a>(entry: &CommandEntry, args: Args<'a>) -> Option<&'a [u8]> {
    match entry.full_name.as_str() {
        "hget" | "hmget" | "hexists" | "hstrlen" | "hset" | "hmset" | "hsetnx" | "hdel"
        | "hincrby" | "hincrbyfloat" | "sadd" | "srem" | "sismember" | "smismember" | "zscore"
        | "zmscore" | "zrank" | "zrevrank" | "zrem" | "geopos" => args.get(2).copied(),
        "zadd" | "zincrby" | "geoadd" => args.last().copied(),
        _ => None,
    }
}

/// Whether the command is a SET without GET.
fn is_plain_set(entry: &CommandEntry, args: Args<'_>) -> bool {
    entry.full_name == "set" && !args.iter().skip(3).any(|arg| is_option(arg, "GET"))
}

/// Whether the command of this name may change the selected database.
pub fn selects(name: &[u8]) -> bool {
    is_option(name, "SELECT") || is_option(name, "RESET")
}
