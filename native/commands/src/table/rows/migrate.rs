//! MIGRATE.

use crate::table::Trait;
use crate::table::{Begin, Command, Find, Flag, KeySpec};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[Command {
    name: "migrate",
    traits: &[Trait::LeavesDatabase, Trait::WritesElsewhere, Trait::Audited],
    arity: -6,
    flags: &[Flag::Write, Flag::MovableKeys],
    categories: &["keyspace", "write", "slow", "dangerous"],
    keys: &[
        MIGRATED,
        KeySpec {
            flags: &["RW", "access", "delete", "incomplete"],
            begin: Begin::Keyword("KEYS", -2),
            find: Find::Range { last: -1, step: 1, limit: 0 },
            ..MIGRATED
        },
    ],
    tips: &["nondeterministic_output"],
    summary: "Moves keys to another server.",
    complexity: "O(N) for values of N bytes, here and there",
    of_server: true,
    group: "generic",
    since: "2.6.0",
    ..Command::BLANK
}];

const MIGRATED: KeySpec = KeySpec {
    flags: &["RW", "access", "delete"],
    notes: "",
    begin: Begin::Index(3),
    find: Find::Range { last: 0, step: 1, limit: 0 },
};
