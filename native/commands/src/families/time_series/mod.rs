//! TS.*: time series. The server has the handlers of the commands that find series by their labels,
//! because it keeps their index. [`selection`] does the rest of their work.

mod add;
mod change;
mod define;
mod describe;
mod links;
mod matcher;
mod options;
mod range;
mod reply;
mod rules;
pub mod selection;
mod tail;

use std::borrow::Cow;

use ferric_engine::{Entry, PageSource};
use ferric_values::ValueError;
use ferric_values::time_series::{Reading, Series};

use super::key_specs::{counted_keys, key, key_at, keys_every};
use crate::fault::{Fault, Rerun};
use crate::stored::Lookup;
use crate::table::{Command, Flag, Trait};

pub use change::repeat;
pub use describe::describe;
pub use links::{check_slots, has_rule_across_slots, is_in_force, remove_dead_links};
pub use matcher::Matchers;
pub(crate) use rules::rename;

const NO_KEY: Fault = Fault::error("ERR TSDB: the key does not exist");
/// Unlike Redis's own, it has a prefix.
const WRONG_TYPE: Fault =
    Fault::error("ERR WRONGTYPE Operation against a key holding the wrong kind of value");

/// A command that has released its key for a moment finds something else there.
const CHANGED: Fault = Fault::Rerun(Rerun::Contended);

/// Maximum samples that a command decodes on a normal scheduler.
const MAX_SAMPLES: usize = 32 << 10;

const READ: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["timeseries", "read", "slow"],
    keys: &[key(&["RO", "access"])],
    traits: &[Trait::FollowsLinks],
    group: "timeseries",
    since: "1.0.0",
    complexity: "O(log(N)+M) with N samples in the series and M in the range",
    ..Command::BLANK
};

const READ_FAST: Command = Command {
    arity: -2,
    flags: &[Flag::Readonly, Flag::Fast],
    categories: &["timeseries", "read", "fast"],
    complexity: "O(1)",
    ..READ
};

const UPDATED: &[&str] = &["RW", "access", "update"];

/// A sensor may be allowed to write only.
const ADDED_TO: &[&str] = &["RW", "update"];

const WRITE: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom],
    categories: &["timeseries", "write", "slow"],
    keys: &[key(UPDATED)],
    complexity: "O(R) with R rules. A late sample also costs the samples of its buckets",
    ..READ
};

const WRITE_FAST: Command = Command {
    flags: &[Flag::Write, Flag::DenyOom, Flag::Fast],
    categories: &["timeseries", "write", "fast"],
    complexity: "O(1)",
    ..WRITE
};

const JOINED: Command = Command {
    name: "ts.nrange",
    arity: -5,
    flags: &[Flag::Readonly, Flag::MovableKeys],
    keys: &[counted_keys(&["RO", "access"], 1)],
    since: "8.10.0",
    summary: "Returns a range of several time series, with one row for each time.",
    complexity: "O(N*M) with N series and M rows",
    handler: Some(range::nrange),
    ..READ
};

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "ts.create",
        arity: -2,
        summary: "Creates a time series.",
        handler: Some(define::create),
        ..WRITE_FAST
    },
    Command {
        name: "ts.alter",
        arity: -2,
        summary: "Changes the options or labels of a time series.",
        complexity: "O(N) with N labels",
        handler: Some(define::alter),
        ..WRITE
    },
    Command {
        name: "ts.add",
        keys: &[key(ADDED_TO)],
        arity: -4,
        summary: "Adds a sample to a time series, and creates that if necessary.",
        handler: Some(add::add),
        ..WRITE
    },
    Command {
        name: "ts.madd",
        arity: -4,
        keys: &[keys_every(ADDED_TO, 3)],
        summary: "Adds samples to existing time series.",
        complexity: "That of TS.ADD for each sample",
        handler: Some(add::madd),
        ..WRITE
    },
    Command {
        name: "ts.incrby",
        arity: -3,
        summary: "Adds a sample that is higher than the newest by some amount.",
        handler: Some(add::incrby),
        ..WRITE
    },
    Command {
        name: "ts.decrby",
        arity: -3,
        summary: "Adds a sample that is lower than the newest by some amount.",
        handler: Some(add::decrby),
        ..WRITE
    },
    Command {
        name: "ts.del",
        arity: 4,
        flags: &[Flag::Write],
        since: "1.6.0",
        summary: "Deletes the samples in a range.",
        complexity: "O(P) with P pages in the range, and the samples of two buckets for each rule",
        handler: Some(add::delete),
        ..WRITE
    },
    Command {
        name: "ts.createrule",
        arity: -6,
        keys: &[key(UPDATED), key_at(UPDATED, 2)],
        summary: "Makes one time series a downsampled copy of another's further samples.",
        handler: Some(rules::create),
        ..WRITE_FAST
    },
    Command {
        name: "ts.deleterule",
        arity: 3,
        flags: &[Flag::Write, Flag::Fast],
        summary: "Removes a downsampling rule.",
        handler: Some(rules::delete),
        ..WRITE_FAST
    },
    Command {
        name: "ts.get",
        summary: "Returns the newest sample.",
        handler: Some(tail::get),
        ..READ_FAST
    },
    Command {
        name: "ts.info",
        summary: "Returns the options, labels, rules and size of a time series.",
        handler: Some(describe::info),
        ..READ_FAST
    },
    Command {
        name: "ts.range",
        arity: -4,
        summary: "Returns the samples in a range, or aggregates of them.",
        handler: Some(range::range),
        ..READ
    },
    Command {
        name: "ts.revrange",
        arity: -4,
        since: "1.4.0",
        summary: "Returns the samples in a range, or aggregates of them, newest first.",
        handler: Some(range::revrange),
        ..READ
    },
    JOINED,
    Command {
        name: "ts.nrevrange",
        summary: "Returns a range of several time series, with one row for each time, newest first.",
        handler: Some(range::nrevrange),
        ..JOINED
    },
    Command {
        name: "ts.read",
        arity: -3,
        flags: &[Flag::Readonly, Flag::Blocking],
        categories: &["timeseries", "read", "slow", "blocking"],
        since: "8.10.0",
        summary: "Returns the samples from a time on, and can wait for them.",
        handler: Some(tail::read),
        ..READ
    },
];

/// The series of a key that has to exist.
fn existing(entry: Option<Entry<'_>>) -> Result<Cow<'_, Series>, Fault> {
    Series::of(entry.ok_or(NO_KEY)?).map_err(|error| match error {
        ValueError::WrongType => WRONG_TYPE,
        other => other.into(),
    })
}

/// As much reading as the command may do where it runs.
fn reading<'p>(lookup: &Lookup<'_>, pages: &'p mut dyn PageSource) -> Reading<'p> {
    Reading::new(pages, if lookup.is_long() { usize::MAX } else { MAX_SAMPLES })
}
