//! Commands on HyperLogLogs, which are strings.

mod count;
mod debug;
mod selftest;

use std::borrow::Cow;

use ferric_engine::{Entry, Key};
use ferric_values::hyperloglog::{self, Corrupted, Encoding, Registers};
use ferric_values::string;

use crate::context::{Args, Context};
use crate::families::key_specs::{key, key_at, keys};
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, commit, replaced};
use crate::table::{Command, Flag, KeySpec};

/// Maximum number of whole values that a command may process on a normal scheduler.
const MAX_VALUES: usize = 16;

/// Maximum number of sparse runs that a command may process on a normal scheduler.
const MAX_RUNS: usize = 1 << 18;

/// Maximum total size of the sparse values that PFMERGE joins on a normal scheduler.
const MAX_MERGED_SPARSE_BYTES: usize = 4096;

/// The error for a string that is not a HyperLogLog.
const NOT_HYPERLOGLOG: Fault =
    Fault::error("WRONGTYPE Key is not a valid HyperLogLog string value.");

/// The error for a HyperLogLog with corrupt registers.
const INVALID: Fault = Fault::error("INVALIDOBJ Corrupted HLL object detected");

impl From<Corrupted> for Fault {
    fn from(_: Corrupted) -> Fault {
        INVALID
    }
}

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "pfadd",
        arity: -2,
        flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
        categories: &["write", "hyperloglog", "fast"],
        keys: &[key(&["RW", "insert"])],
        summary: "Shows elements to a HyperLogLog, which counts different ones; says whether its \
                  count may have changed.",
        complexity: "O(1) for each element",
        handler: Some(pfadd),
        ..BLANK
    },
    Command {
        name: "pfcount",
        arity: -2,
        flags: &[Flag::Readonly, Flag::MayReplicate],
        categories: &["read", "hyperloglog", "slow"],
        keys: &[KeySpec {
            notes: "RW because it may change the internal representation of the key, and propagate \
                    to replicas",
            ..keys(&["RW", "access"], 1, -1)
        }],
        summary: "Estimates how many different elements one HyperLogLog has seen, or several \
                  together.",
        complexity: "O(1) for one key, most often; O(N) for N keys, each of them costly",
        handler: Some(count::pfcount),
        ..BLANK
    },
    Command {
        name: "pfmerge",
        arity: -2,
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &["write", "hyperloglog", "slow"],
        keys: &[key(&["RW", "access", "insert"]), keys(&["RO", "access"], 2, -1)],
        summary: "Adds what some HyperLogLogs have seen to another one.",
        complexity: "O(N) for N keys, each of them costly",
        handler: Some(pfmerge),
        ..BLANK
    },
    Command {
        name: "pfdebug",
        arity: 3,
        flags: &[Flag::Write, Flag::DenyOom, Flag::Admin],
        categories: &["write", "hyperloglog", "admin", "slow", "dangerous"],
        keys: &[key_at(&["RW", "access"], 2)],
        summary: "Shows the registers of a HyperLogLog or their encoding, or makes it dense.",
        complexity: "O(1)",
        handler: Some(debug::pfdebug),
        ..BLANK
    },
    Command {
        name: "pfselftest",
        arity: 1,
        flags: &[Flag::Admin],
        categories: &["hyperloglog", "admin", "slow", "dangerous"],
        summary: "Tests the HyperLogLog algorithm on this machine.",
        complexity: "O(1), but long",
        handler: Some(selftest::pfselftest),
        long: true,
        ..BLANK
    },
];

const BLANK: Command = Command { group: "hyperloglog", since: "2.8.9", ..Command::BLANK };

/// Checks that the entry, if any, is a HyperLogLog.
fn check(entry: Option<Entry<'_>>) -> Result<Option<Entry<'_>>, Fault> {
    match string::check(entry)? {
        Some(entry) if hyperloglog::encoding(entry.value).is_none() => Err(NOT_HYPERLOGLOG),
        entry => Ok(entry),
    }
}

/// `PFADD key [element ...]`
pub fn pfadd(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.iter().map(|arg| arg.len()).sum(), MAX_COPY)?;
    let sparse_max = ctx.limits.thresholds.hll_sparse_max.size();
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let entry = check(lookup.modify(&mut locked, &key)?)?;
    let is_stored = entry.is_some_and(|entry| string::is_raw(&entry));
    let mut value = match entry {
        Some(entry) => Cow::Borrowed(entry.value),
        None => Cow::Owned(hyperloglog::empty()),
    };
    lookup.bound(args.len().saturating_mul(value.len().min(sparse_max)), MAX_RUNS)?;
    let mut updated = entry.is_none();
    let outcome = add(&mut value, &args[2..], sparse_max, &mut updated);
    if outcome.is_ok() && updated {
        hyperloglog::invalidate_count(value.to_mut());
    }
    ctx.reply.integer(i64::from(updated));
    match value {
        Cow::Borrowed(_) if is_stored => {}
        value => {
            let change = replaced(entry, value.into_owned());
            commit(&mut locked, &[(key, change)])?;
        }
    }
    if outcome.is_ok() && updated {
        ctx.events.note(Class::String, "pfadd", &key);
    }
    outcome
}

/// Adds elements to a value. A corrupt value keeps those added before the corruption was detected,
/// as in Redis.
fn add(
    value: &mut Cow<'_, [u8]>,
    elements: Args<'_>,
    sparse_max: usize,
    updated: &mut bool,
) -> Outcome {
    for element in elements {
        *updated |= hyperloglog::raise(value, hyperloglog::place(element), sparse_max)?;
    }
    Ok(())
}

/// `PFMERGE destkey [sourcekey ...]`
pub fn pfmerge(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_VALUES)?;
    let sparse_max = ctx.limits.thresholds.hll_sparse_max.size();
    let lookup = Lookup::new(ctx);
    let keys: Vec<Key<'_>> = args[1..].iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    let (mut union, mut dense) = (Registers::new(), false);
    let mut merged_bytes = 0;
    for key in &keys {
        if let Some(entry) = check(lookup.read(&mut locked, key)?)? {
            dense |= hyperloglog::encoding(entry.value) == Some(Encoding::Dense);
            merged_bytes += entry.value.len();
            union.merge(entry.value)?;
        }
    }
    let old = lookup.modify(&mut locked, &keys[0])?;
    let mut value = old.map_or_else(hyperloglog::empty, |old| old.value.to_vec());
    if dense {
        union.store_dense(&mut value);
    } else {
        lookup.bound(merged_bytes, MAX_MERGED_SPARSE_BYTES)?;
        union.store_sparse(&mut value, sparse_max)?;
    }
    hyperloglog::invalidate_count(&mut value);
    ctx.reply.ok();
    let change = replaced(old, value);
    commit(&mut locked, &[(keys[0], change)])?;
    // Redis reports PFMERGE as a `pfadd` event.
    ctx.events.note(Class::String, "pfadd", &keys[0]);
    Ok(())
}
