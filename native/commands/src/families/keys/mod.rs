//! Commands on keys of any kind.

mod copy;
mod delete;
mod expire;
mod inspect;
mod object;
mod rename;
mod scan;

pub(super) use delete::del;

use crate::families::key_specs::{key, key_at, keys};
use crate::table::{Command, Flag, Trait};

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "del",
        traits: &[Trait::ReadsNoValue],
        arity: -2,
        flags: &[Flag::Write],
        categories: &["keyspace", "write", "slow"],
        keys: &[keys(&["RM", "delete"], 1, -1)],
        tips: SUM_OVER_SHARDS,
        summary: "Deletes keys and returns how many there were.",
        complexity: "O(N) for N keys",
        handler: Some(delete::del),
        ..WRITE
    },
    Command {
        name: "unlink",
        traits: &[Trait::ReadsNoValue],
        arity: -2,
        keys: &[keys(&["RM", "delete"], 1, -1)],
        tips: SUM_OVER_SHARDS,
        since: "4.0.0",
        summary: "Deletes keys and returns how many there were; the same as DEL.",
        complexity: "O(N) for N keys",
        handler: Some(delete::del),
        ..WRITE
    },
    Command {
        name: "exists",
        traits: &[Trait::ReadsNoValue],
        arity: -2,
        keys: &[keys(&["RO"], 1, -1)],
        tips: SUM_OVER_SHARDS,
        summary: "Counts which of the keys exist; one named twice counts twice.",
        complexity: "O(N) for N keys",
        handler: Some(inspect::exists),
        ..READ
    },
    Command {
        name: "touch",
        traits: &[Trait::ReadsNoValue],
        arity: -2,
        keys: &[keys(&["RO"], 1, -1)],
        tips: SUM_OVER_SHARDS,
        since: "3.2.1",
        summary: "Marks keys as used now and returns how many of them exist.",
        complexity: "O(N) for N keys",
        handler: Some(inspect::touch),
        ..READ
    },
    Command {
        name: "type",
        traits: &[Trait::ReadsNoValue],
        arity: 2,
        keys: &[key(&["RO"])],
        summary: "Returns which kind of value is at a key.",
        handler: Some(inspect::type_of),
        ..READ
    },
    Command {
        name: "keys",
        arity: 2,
        categories: &["keyspace", "read", "slow", "dangerous"],
        tips: &["request_policy:all_shards", "nondeterministic_output_order"],
        summary: "Returns all keys that match a pattern.",
        complexity: "O(N) for N keys in the database",
        handler: Some(scan::keys),
        long: true,
        ..READ_KEYSPACE
    },
    Command {
        name: "scan",
        arity: -2,
        tips: &["nondeterministic_output", "request_policy:special"],
        since: "2.8.0",
        summary: "Returns some keys, and a cursor to go on from.",
        complexity: "O(N) for N keys visited; all keys of the database for a whole iteration",
        handler: Some(scan::scan),
        ..READ_KEYSPACE
    },
    Command {
        name: "randomkey",
        arity: 1,
        tips: &["request_policy:all_shards", "nondeterministic_output"],
        summary: "Returns one key, chosen at random.",
        handler: Some(scan::randomkey),
        ..READ_KEYSPACE
    },
    Command {
        name: "rename",
        arity: 3,
        flags: &[Flag::Write],
        categories: &["keyspace", "write", "slow"],
        keys: &[key(&["RW", "access", "delete"]), key_at(&["OW", "update"], 2)],
        summary: "Gives a key another name; a key of that name is replaced.",
        complexity: "O(N) for a string of N bytes",
        handler: Some(rename::rename),
        ..WRITE
    },
    Command {
        name: "renamenx",
        arity: 3,
        keys: &[key(&["RW", "access", "delete"]), key_at(&["OW", "insert"], 2)],
        summary: "Gives a key another name that no key has.",
        complexity: "O(N) for a string of N bytes",
        handler: Some(rename::renamenx),
        ..WRITE
    },
    Command {
        name: "copy",
        traits: &[Trait::LeavesDatabase],
        arity: -3,
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &["keyspace", "write", "slow"],
        keys: &[key(&["RO", "access"]), key_at(&["OW", "update"], 2)],
        since: "6.2.0",
        summary: "Copies a key with its value and expiry, also to another database.",
        complexity: "O(N) for a value of N bytes",
        handler: Some(copy::copy),
        ..WRITE
    },
    Command {
        name: "move",
        traits: &[Trait::LeavesDatabase],
        arity: -3,
        keys: &[key(&["RW", "access", "update"])],
        summary: "Moves a key to another database.",
        complexity: "O(N) for a value of N bytes",
        handler: Some(rename::move_key),
        ..WRITE
    },
    Command {
        name: "expire",
        traits: &[Trait::ChangesExpiry],
        arity: -3,
        summary: "Lets a key expire some seconds from now.",
        handler: Some(expire::expire),
        ..WRITE
    },
    Command {
        name: "pexpire",
        traits: &[Trait::ChangesExpiry],
        arity: -3,
        since: "2.6.0",
        summary: "Lets a key expire some milliseconds from now.",
        handler: Some(expire::pexpire),
        ..WRITE
    },
    Command {
        name: "expireat",
        traits: &[Trait::ChangesExpiry],
        arity: -3,
        since: "1.2.0",
        summary: "Lets a key expire at a time in seconds since 1970.",
        handler: Some(expire::expireat),
        ..WRITE
    },
    Command {
        name: "pexpireat",
        traits: &[Trait::ChangesExpiry],
        arity: -3,
        since: "2.6.0",
        summary: "Lets a key expire at a time in milliseconds since 1970.",
        handler: Some(expire::pexpireat),
        ..WRITE
    },
    Command {
        name: "ttl",
        traits: &[Trait::ReadsNoValue],
        arity: 2,
        tips: &["nondeterministic_output"],
        summary: "Returns in how many seconds a key expires.",
        handler: Some(expire::ttl),
        ..READ
    },
    Command {
        name: "pttl",
        traits: &[Trait::ReadsNoValue],
        arity: 2,
        tips: &["nondeterministic_output"],
        since: "2.6.0",
        summary: "Returns in how many milliseconds a key expires.",
        handler: Some(expire::pttl),
        ..READ
    },
    Command {
        name: "expiretime",
        traits: &[Trait::ReadsNoValue],
        arity: 2,
        since: "7.0.0",
        summary: "Returns when a key expires, in seconds since 1970.",
        handler: Some(expire::expiretime),
        ..READ
    },
    Command {
        name: "pexpiretime",
        traits: &[Trait::ReadsNoValue],
        arity: 2,
        since: "7.0.0",
        summary: "Returns when a key expires, in milliseconds since 1970.",
        handler: Some(expire::pexpiretime),
        ..READ
    },
    Command {
        name: "persist",
        traits: &[Trait::ChangesExpiry],
        arity: 2,
        since: "2.2.0",
        summary: "Takes a key's expiry away.",
        handler: Some(expire::persist),
        ..WRITE
    },
    Command {
        name: "object",
        arity: -2,
        flags: &[],
        categories: &["slow"],
        keys: &[],
        since: "2.2.3",
        summary: "Commands that tell how a value is kept.",
        complexity: "as the subcommand's",
        subcommands: object::SUBCOMMANDS,
        ..READ
    },
];

/// Defaults for commands that read one key in constant time.
const READ: Command = Command {
    flags: &[Flag::Readonly, Flag::Fast],
    categories: &["keyspace", "read", "fast"],
    keys: &[key(&["RO", "access"])],
    group: "generic",
    since: "1.0.0",
    complexity: "O(1)",
    ..Command::BLANK
};

/// Defaults for commands that change one key in constant time.
const WRITE: Command = Command {
    flags: &[Flag::Write, Flag::Fast],
    categories: &["keyspace", "write", "fast"],
    keys: &[key(&["RW", "update"])],
    ..READ
};

/// Defaults for commands that read the whole database.
const READ_KEYSPACE: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["keyspace", "read", "slow"],
    keys: &[],
    ..READ
};

/// Tips of commands on several keys that reply with a count.
const SUM_OVER_SHARDS: &[&str] = &["request_policy:multi_shard", "response_policy:agg_sum"];
