//! Commands that make retries safe.

use crate::table::Flag::{
    Admin, Blocking, Loading, MovableKeys, NoMulti, NoScript, Readonly, SkipSlowlog, Stale, Write,
};
use crate::table::{Command, Trait};

const ROW: Command = Command {
    categories: &["slow"],
    group: "generic",
    since: "0.1.0",
    complexity: "O(1)",
    of_server: true,
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "once",
        traits: &[Trait::Wraps],
        arity: -3,
        // Without `denyoom`, because a stored reply is returned even if the store is full.
        flags: &[Write, NoScript, Blocking, SkipSlowlog, MovableKeys],
        categories: &["write", "slow"],
        summary: "Runs a command or transaction at most once for an id. Retries get its reply.",
        complexity: "That of the command",
        ..ROW
    },
    Command {
        name: "ferricstore.once",
        arity: -2,
        summary: "Commands about the replies that ONCE has stored.",
        complexity: "Depends on the subcommand.",
        of_server: false,
        subcommands: SUBCOMMANDS,
        ..ROW
    },
];

static SUBCOMMANDS: &[Command] = &[
    Command {
        name: "flush",
        traits: &[Trait::Audited],
        arity: 2,
        flags: &[Write, Admin, NoScript, NoMulti],
        categories: &["admin", "write", "slow", "dangerous"],
        summary: "Forgets the ids of all users.",
        complexity: "O(N) with N ids",
        long: true,
        ..ROW
    },
    Command {
        name: "get",
        arity: -4,
        flags: &[Readonly, NoScript, NoMulti],
        categories: &["write", "slow"],
        summary: "Returns the reply of a transaction that was marked with an id and a request.",
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        summary: "Lists the subcommands.",
        ..ROW
    },
];
