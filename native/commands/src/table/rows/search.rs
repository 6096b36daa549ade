//! Commands of search indexes.

use crate::table::Command;
use crate::table::Flag::{
    DenyOom, Loading, MayReplicate, NoMulti, NoScript, Readonly, Stale, Write,
};

const READ: Command = Command {
    flags: &[Readonly],
    categories: &["search", "read", "slow"],
    group: "search",
    since: "1.0.0",
    of_server: true,
    long: true,
    ..Command::BLANK
};

const CREATE: Command = Command {
    name: "ft.create",
    arity: -3,
    flags: &[Write, DenyOom],
    categories: &["search", "write", "slow"],
    summary: "Creates an index of the hashes or JSON documents with certain key prefixes.",
    complexity: "O(1), and in the background O(N) with N keys in the database",
    ..READ
};

const DROP: Command = Command {
    name: "ft.dropindex",
    arity: -2,
    flags: &[Write],
    categories: &["search", "write", "slow", "dangerous"],
    since: "2.0.0",
    summary: "Removes an index, and optionally its documents.",
    complexity: "O(1), or O(N) with N documents to delete",
    ..READ
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    CREATE,
    Command {
        name: "ft._createifnx",
        summary: "Creates an index unless it exists. For logs of Redis Stack.",
        ..CREATE
    },
    DROP,
    Command {
        name: "ft._dropindexifx",
        summary: "Removes an index if it exists. For logs of Redis Stack.",
        ..DROP
    },
    Command {
        name: "ft.search",
        arity: -3,
        summary: "Returns the documents that match a query.",
        complexity: "O(N) with N matching documents",
        ..READ
    },
    Command {
        name: "ft.aggregate",
        arity: -3,
        since: "1.1.0",
        summary: "Groups, transforms and sorts the documents that match a query.",
        complexity: "O(N log N) with N matching documents",
        ..READ
    },
    Command {
        name: "ft.info",
        arity: 2,
        summary: "Returns the definition and the statistics of an index.",
        complexity: "O(N) with N fields",
        ..READ
    },
    Command {
        name: "ft._list",
        arity: 1,
        since: "2.0.0",
        summary: "Lists the indexes.",
        complexity: "O(N) with N indexes",
        ..READ
    },
    Command {
        name: "ft.cursor",
        arity: -2,
        flags: &[],
        categories: &["slow"],
        summary: "Commands about the cursors of aggregations.",
        complexity: "Depends on the subcommand.",
        of_server: false,
        long: false,
        subcommands: CURSOR_SUBCOMMANDS,
        ..CURSOR
    },
];

/// Reading a cursor moves it. A transaction may run several times, and without `MayReplicate` a
/// follower would send the command again after losing its reply.
const CURSOR: Command = Command {
    flags: &[Readonly, MayReplicate, NoScript, NoMulti],
    since: "1.1.0",
    complexity: "O(N) with N rows",
    ..READ
};

static CURSOR_SUBCOMMANDS: &[Command] = &[
    Command { name: "del", arity: 4, summary: "Discards the rows of a cursor.", ..CURSOR },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        categories: &["search", "slow"],
        summary: "Lists the subcommands.",
        complexity: "O(1)",
        long: false,
        ..CURSOR
    },
    Command { name: "read", arity: -4, summary: "Returns the next rows of a cursor.", ..CURSOR },
];
