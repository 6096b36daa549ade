//! Commands of the change feed.

use crate::table::Command;
use crate::table::Flag::{Admin, Blocking, Loading, NoMulti, NoScript, Readonly, Stale, Write};

const ROW: Command = Command {
    categories: &["slow"],
    group: "generic",
    since: "0.1.0",
    complexity: "O(N) with N named consumers",
    of_server: true,
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "ferricstore.changes",
        arity: -2,
        flags: &[Readonly, NoScript, Blocking, NoMulti],
        // Dangerous as KEYS is, and because a reader delays compaction.
        categories: &["read", "slow", "blocking", "dangerous"],
        tips: &["nondeterministic_output"],
        summary: "Returns the committed changes after a cursor, and the next cursor.",
        complexity: "O(N) with N bytes of log read",
        ..ROW
    },
    Command {
        name: "ferricstore.consumer",
        arity: -2,
        summary: "Commands about the named consumers of the change feed.",
        complexity: "Depends on the subcommand.",
        of_server: false,
        subcommands: SUBCOMMANDS,
        ..ROW
    },
];

static SUBCOMMANDS: &[Command] = &[
    Command {
        name: "del",
        arity: 3,
        flags: &[Write, Admin, NoScript, NoMulti],
        categories: &["admin", "write", "slow", "dangerous"],
        summary: "Removes a consumer, and releases the log that was kept for it.",
        ..ROW
    },
    Command {
        name: "get",
        arity: 3,
        flags: &[Readonly, NoScript, NoMulti],
        categories: &["read", "slow", "dangerous"],
        summary: "Returns a consumer's cursor.",
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        summary: "Lists the subcommands.",
        complexity: "O(1)",
        ..ROW
    },
    Command {
        name: "list",
        arity: 2,
        flags: &[Readonly, Admin, NoScript, NoMulti],
        categories: &["admin", "read", "slow", "dangerous"],
        summary: "Lists the consumers with their cursors and lag.",
        ..ROW
    },
    Command {
        name: "replica",
        arity: 4,
        // Not `Write`, because a replica must catch up while writes are paused.
        flags: &[Admin, NoScript, NoMulti],
        categories: &["admin", "slow", "dangerous"],
        summary: "Internal: stores the offset up to which a node may serve a replica.",
        complexity: "O(1)",
        ..ROW
    },
    Command {
        name: "set",
        arity: 4,
        flags: &[Write, NoScript, NoMulti],
        categories: &["write", "slow", "dangerous"],
        summary: "Stores a consumer's cursor, and keeps the log after it from compaction.",
        ..ROW
    },
];
