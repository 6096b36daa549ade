//! Commands on hashes.

mod expire;
mod read;
mod streamed;
mod write;

use ferric_resp::Encoder;
use ferric_values::ValueChange;
use ferric_values::hash::{Edit, Field, Hash, Live};
use ferric_values::thresholds::Thresholds;

use crate::context::Context;
use crate::families::key_specs::key;
use crate::fault::Outcome;
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY};
use crate::table::{Command, Flag, Trait};

/// Calls `read` with a hash's unexpired fields. A missing key has none.
fn view(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    read: impl FnOnce(Live<'_>, &mut Encoder, &Lookup<'_>) -> Outcome,
) -> Outcome {
    let (key, lookup, now_ms) = (ctx.key(key), Lookup::new(ctx), ctx.expiry_clock_ms());
    let (field_expiry, database) = (ctx.field_expiry, ctx.db);
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<Hash, _>(access, &key, |held| {
        let live = held.map_or(Live::empty(now_ms), |held| held.view.live(now_ms));
        if live.count_expired(1) > 0 {
            field_expiry.note(database, key.bytes, 0);
        }
        read(live, reply, &lookup)
    })
}

/// The context of a change to a hash.
struct ChangeContext<'c> {
    reply: &'c mut Encoder,
    lookup: Lookup<'c>,
    thresholds: &'c Thresholds,
    /// The keyspace events for the change, if they are published.
    events: Option<Vec<&'static str>>,
}

impl ChangeContext<'_> {
    /// Records a keyspace event, if given. It counts once the change is written.
    #[inline]
    fn note(&mut self, event: impl Into<Option<&'static str>>) {
        if let Some(events) = &mut self.events {
            events.extend(event.into());
        }
    }

    /// Replies with the value of a field, or with nil.
    fn reply_value(&mut self, field: Option<Field<'_>>) -> Outcome {
        match field {
            Some(field) => {
                self.lookup.bound(field.value.len(), MAX_COPY)?;
                self.reply.bulk(field.value);
            }
            None => self.reply.null(),
        }
        Ok(())
    }
}

/// Changes a hash. `make` edits it and replies. `names` is the number of fields in the command.
fn change<'a>(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    names: usize,
    make: impl FnOnce(&mut Edit<'_, 'a>, &mut ChangeContext<'_>) -> Outcome,
) -> Outcome {
    let (key, lookup, now_ms) = (ctx.key(key), Lookup::new(ctx), ctx.expiry_clock_ms());
    let thresholds = &ctx.limits.thresholds;
    let (field_expiry, database) = (ctx.field_expiry, ctx.db);
    let mut locked = ctx.access.acquire(&key)?;
    let events = ctx.events.wants(Class::Hash).then(Vec::new);
    let mut changing = ChangeContext { reply: &mut *ctx.reply, lookup, thresholds, events };
    // The change is too large to be returned cheaply through several calls.
    let (mut change, mut expiries) = (None, None);
    lookup.edit_as::<Hash, _>(&mut locked, &key, |held| {
        let mut edit = Edit::new(held, now_ms, names);
        make(&mut edit, &mut changing)?;
        expiries = edit.expiries();
        if let Some(made) = edit.finish()? {
            change.get_or_insert(made);
        }
        Ok(())
    })?;
    if let Some(change) = &change {
        change.write(&mut locked, &key)?;
        if let Some(expiries) = expiries {
            field_expiry.note_edit(database, key.bytes, expiries);
        }
    }
    if let Some(events) = &changing.events {
        events.iter().for_each(|name| ctx.events.note(Class::Hash, name, &key));
    }
    if matches!(change, Some(ValueChange::Delete)) {
        ctx.events.note(Class::Generic, "del", &key);
    }
    Ok(())
}

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "hset",
        arity: -4,
        summary: "Gives fields of a hash values; returns how many of the fields are new.",
        complexity: "O(N) for N fields",
        handler: Some(write::hset),
        traits: &[Trait::MergesCalls],
        ..SET
    },
    Command {
        name: "hsetnx",
        arity: 4,
        keys: &[key(&["RW", "insert"])],
        summary: "Gives a field of a hash a value, if the field does not exist.",
        handler: Some(write::hsetnx),
        ..SET
    },
    Command {
        name: "hmset",
        arity: -4,
        summary: "Gives fields of a hash values; the old form of HSET.",
        complexity: "O(N) for N fields",
        handler: Some(write::hmset),
        traits: &[Trait::MergesCalls],
        ..SET
    },
    Command {
        name: "hget",
        arity: 3,
        keys: &[key(&["RO", "access"])],
        summary: "Returns the value of a field of a hash.",
        handler: Some(read::hget),
        ..READ
    },
    Command {
        name: "hmget",
        arity: -3,
        keys: &[key(&["RO", "access"])],
        summary: "Returns the values of fields of a hash.",
        complexity: "O(N) for N fields",
        handler: Some(read::hmget),
        ..READ
    },
    Command {
        name: "hgetall",
        arity: 2,
        summary: "Returns all fields of a hash with their values.",
        handler: Some(read::hgetall),
        ..READ_ALL
    },
    Command {
        name: "hkeys",
        arity: 2,
        summary: "Returns the names of all fields of a hash.",
        handler: Some(read::hkeys),
        ..READ_ALL
    },
    Command {
        name: "hvals",
        arity: 2,
        summary: "Returns the values of all fields of a hash.",
        handler: Some(read::hvals),
        ..READ_ALL
    },
    Command {
        name: "hlen",
        arity: 2,
        summary: "Returns the number of fields of a hash.",
        complexity: "O(1); O(N) for N fields whose expiry has passed lately",
        handler: Some(read::hlen),
        ..READ
    },
    Command {
        name: "hstrlen",
        arity: 3,
        since: "3.2.0",
        summary: "Returns the length of the value of a field of a hash.",
        handler: Some(read::hstrlen),
        ..READ
    },
    Command {
        name: "hexists",
        arity: 3,
        summary: "Says whether a hash has a field.",
        handler: Some(read::hexists),
        ..READ
    },
    Command {
        name: "hdel",
        arity: -3,
        flags: &[Flag::Write, Flag::Fast],
        keys: &[key(&["RW", "delete"])],
        summary: "Removes fields of a hash, and the hash with the last of them.",
        complexity: "O(N) for N fields",
        handler: Some(write::hdel),
        ..SET
    },
    Command {
        name: "hincrby",
        arity: 4,
        keys: &[key(&["RW", "access", "update"])],
        summary: "Adds an integer to the one in a field of a hash.",
        handler: Some(write::hincrby),
        ..SET
    },
    Command {
        name: "hincrbyfloat",
        arity: 4,
        keys: &[key(&["RW", "access", "update"])],
        since: "2.6.0",
        summary: "Adds a decimal number to the one in a field of a hash.",
        handler: Some(write::hincrbyfloat),
        ..SET
    },
    Command {
        name: "hrandfield",
        arity: -2,
        tips: &["nondeterministic_output"],
        since: "6.2.0",
        summary: "Returns fields of a hash that are chosen at random.",
        complexity: "O(N) for N fields returned",
        handler: Some(read::hrandfield),
        ..READ_ALL
    },
    Command {
        name: "hscan",
        arity: -3,
        tips: &["nondeterministic_output"],
        since: "2.8.0",
        summary: "Goes through the fields of a hash, some with each call.",
        complexity: "O(N) for a count of N",
        handler: Some(read::hscan),
        ..READ_ALL
    },
    Command {
        name: "hexpire",
        summary: "Has fields of a hash expire after some seconds.",
        handler: Some(expire::hexpire),
        ..EXPIRE
    },
    Command {
        name: "hpexpire",
        summary: "Has fields of a hash expire after some milliseconds.",
        handler: Some(expire::hpexpire),
        ..EXPIRE
    },
    Command {
        name: "hexpireat",
        summary: "Has fields of a hash expire at a Unix time in seconds.",
        handler: Some(expire::hexpireat),
        ..EXPIRE
    },
    Command {
        name: "hpexpireat",
        summary: "Has fields of a hash expire at a Unix time in milliseconds.",
        handler: Some(expire::hpexpireat),
        ..EXPIRE
    },
    Command {
        name: "hpersist",
        arity: -5,
        flags: &[Flag::Write, Flag::Fast],
        summary: "Removes the expiries of fields of a hash.",
        handler: Some(expire::hpersist),
        ..EXPIRE
    },
    Command {
        name: "httl",
        summary: "Returns in how many seconds fields of a hash expire.",
        handler: Some(expire::httl),
        tips: &["nondeterministic_output"],
        ..TIME
    },
    Command {
        name: "hpttl",
        summary: "Returns in how many milliseconds fields of a hash expire.",
        handler: Some(expire::hpttl),
        tips: &["nondeterministic_output"],
        ..TIME
    },
    Command {
        name: "hexpiretime",
        summary: "Returns the Unix times, in seconds, at which fields of a hash expire.",
        handler: Some(expire::hexpiretime),
        ..TIME
    },
    Command {
        name: "hpexpiretime",
        summary: "Returns the Unix times, in milliseconds, at which fields of a hash expire.",
        handler: Some(expire::hpexpiretime),
        ..TIME
    },
    Command {
        name: "hgetdel",
        arity: -5,
        flags: &[Flag::Write, Flag::Fast],
        keys: &[key(&["RW", "access", "delete"])],
        since: "8.0.0",
        summary: "Returns the values of fields of a hash and removes the fields.",
        handler: Some(expire::hgetdel),
        ..EXPIRE
    },
    Command {
        name: "hgetex",
        arity: -5,
        flags: &[Flag::Write, Flag::Fast],
        keys: &[key(&["RW", "access", "update"])],
        since: "8.0.0",
        summary: "Returns the values of fields of a hash and changes when the fields expire.",
        handler: Some(expire::hgetex),
        ..EXPIRE
    },
    Command {
        name: "hsetex",
        arity: -6,
        since: "8.0.0",
        summary: "Gives fields of a hash values and says when the fields expire.",
        handler: Some(expire::hsetex),
        ..EXPIRE
    },
];

/// Defaults for commands that read a field.
const READ: Command = Command {
    flags: &[Flag::Readonly, Flag::Fast],
    categories: &["read", "hash", "fast"],
    keys: &[key(&["RO"])],
    group: "hash",
    since: "2.0.0",
    complexity: "O(1)",
    ..Command::BLANK
};

/// Defaults for commands that read all fields.
const READ_ALL: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["read", "hash", "slow"],
    keys: &[key(&["RO", "access"])],
    tips: &["nondeterministic_output_order"],
    complexity: "O(N) for a hash of N fields",
    ..READ
};

/// Defaults for commands that set a field.
const SET: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
    categories: &["write", "hash", "fast"],
    keys: &[key(&["RW", "update"])],
    ..READ
};

/// Defaults for commands that change field expiries.
const EXPIRE: Command =
    Command { arity: -6, since: "7.4.0", complexity: "O(N) for N fields", ..SET };

/// Defaults for commands that report field expiries.
const TIME: Command = Command {
    arity: -5,
    keys: &[key(&["RO", "access"])],
    since: "7.4.0",
    complexity: "O(N) for N fields",
    ..READ
};
