//! Redis Stack's filters and sketches. Replies and error texts match Redis Stack, even where it
//! differs from core Redis: many errors have no code prefix.

pub mod bloom;
pub mod count_min;
pub mod cuckoo;
pub mod t_digest;
pub mod top_k;

use ferric_resp::{Encoder, Protocol};
use ferric_values::{Collection, StoredValue};

use crate::context::Context;
use crate::families::key_specs::{counted_keys, key};
use crate::families::wrong_arity;
use crate::fault::{Fault, WRONG_TYPE};
use crate::stored::Lookup;
use crate::table::{Command, Flag, KeySpec};

/// Defaults for read-only commands on one key.
const READ: Command = Command {
    flags: &[Flag::Readonly, Flag::Fast],
    keys: &[key(&["RO", "access"])],
    since: "1.0.0",
    complexity: "O(k) for k hashes",
    ..Command::BLANK
};

/// Defaults for commands that change one key.
const WRITE: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
    keys: &[key(&["RW", "access", "update"])],
    ..READ
};

/// After the first key come a count and that many read-only keys.
const SOURCES: KeySpec = counted_keys(&["RO", "access"], 2);

const NOT_FOUND: Fault = Fault::error("ERR not found");

const ITEM_EXISTS: Fault = Fault::error("ERR item exists");

const UNKNOWN_ARGUMENT: Fault = Fault::error("Unknown argument received");

/// Calls `use_value` with the key's value. A key of another type counts as missing.
fn view_if_any<T: Collection, R>(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    use_value: impl Fn(Option<StoredValue<'_, T>>) -> Result<R, Fault>,
) -> Result<R, Fault> {
    let (key, lookup) = (ctx.key(name), Lookup::new(ctx));
    match lookup.view_as::<T, R>(ctx.access, &key, &use_value) {
        Err(fault) if fault == WRONG_TYPE => use_value(None),
        result => result,
    }
}

/// Calls `use_value` with the key's value, or fails with `missing`.
fn view<T: Collection, R>(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    missing: Fault,
    use_value: impl FnOnce(StoredValue<'_, T>) -> Result<R, Fault>,
) -> Result<R, Fault> {
    let (key, lookup) = (ctx.key(name), Lookup::new(ctx));
    lookup.view_as::<T, R>(ctx.access, &key, |held| use_value(held.ok_or(missing)?))
}

/// Replies with names and numbers.
fn numbers(reply: &mut Encoder, pairs: &[(&str, u64)]) {
    reply.map(pairs.len());
    for (name, number) in pairs {
        reply.simple(name);
        reply.integer(*number as i64);
    }
}

/// Whether the protocol has a boolean type.
fn has_booleans(reply: &Encoder) -> bool {
    reply.protocol() == Protocol::Resp3
}
