//! Commands of search indexes.

use crate::table::Flag::{
    Admin, DenyOom, Loading, MayReplicate, NoMulti, NoScript, Readonly, Stale, Write,
};
use crate::table::{Begin, Command, Find, KeySpec, Trait};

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
    traits: &[Trait::Audited],
    categories: &["search", "write", "slow"],
    summary: "Creates an index of the hashes or JSON documents with certain key prefixes.",
    complexity: "O(1), and in the background O(N) with N keys in the database",
    ..READ
};

const DROP: Command = Command {
    name: "ft.dropindex",
    arity: -2,
    flags: &[Write],
    traits: &[Trait::Audited],
    categories: &["search", "write", "slow", "dangerous"],
    since: "2.0.0",
    summary: "Removes an index, and optionally its documents.",
    complexity: "O(1), or O(N) with N documents to delete",
    ..READ
};

/// Changes an alias, a dictionary or synonyms.
const NAME: Command = Command { complexity: "O(N) with N bytes of definitions", ..CREATE };

const EXPLAIN: Command = Command { complexity: "O(N) with N bytes in the query", ..READ };

const GET: Command =
    Command { keys: &[documents(&["RO", "access"], 0)], complexity: "O(N) with N fields", ..READ };

/// The keys after the name of an index.
const fn documents(flags: &'static [&'static str], last: i32) -> KeySpec {
    KeySpec {
        notes: "",
        flags,
        begin: Begin::Index(2),
        find: Find::Range { last, step: 1, limit: 0 },
    }
}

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
    Command { name: "ft.alter", arity: -5, summary: "Adds fields to an index.", ..CREATE },
    Command {
        name: "ft._alterifnx",
        arity: -5,
        summary: "Adds fields to an index unless it has them. For logs of Redis Stack.",
        ..CREATE
    },
    Command { name: "ft.aliasadd", arity: 3, summary: "Gives an index another name.", ..NAME },
    Command {
        name: "ft._aliasaddifnx",
        arity: 3,
        summary: "Adds an alias unless it exists. For logs of Redis Stack.",
        ..NAME
    },
    Command {
        name: "ft.aliasupdate",
        arity: 3,
        summary: "Adds an alias, or moves it to another index.",
        ..NAME
    },
    Command {
        name: "ft.aliasdel",
        arity: 2,
        flags: &[Write],
        summary: "Removes an alias.",
        ..NAME
    },
    Command {
        name: "ft._aliasdelifx",
        arity: 2,
        flags: &[Write],
        summary: "Removes an alias if it exists. For logs of Redis Stack.",
        ..NAME
    },
    Command {
        name: "ft.dictadd",
        arity: -3,
        summary: "Adds words to a dictionary of FT.SPELLCHECK.",
        ..NAME
    },
    Command {
        name: "ft.dictdel",
        arity: -3,
        flags: &[Write],
        summary: "Removes words from a dictionary.",
        ..NAME
    },
    Command {
        name: "ft.dictdump",
        arity: 2,
        complexity: "O(N) with N words",
        summary: "Lists the words of a dictionary.",
        ..READ
    },
    Command {
        name: "ft.synupdate",
        arity: -4,
        since: "1.2.0",
        summary: "Adds words to a group of synonyms of an index.",
        ..NAME
    },
    Command {
        name: "ft.syndump",
        arity: 2,
        since: "1.2.0",
        complexity: "O(N) with N bytes of definitions",
        summary: "Lists the synonyms of an index with their groups.",
        ..READ
    },
    Command {
        name: "ft.spellcheck",
        traits: &[Trait::QueriesIndex],
        arity: -3,
        complexity: "O(N) with N indexed words",
        summary: "Suggests corrections for the words of a query.",
        ..READ
    },
    Command {
        name: "ft.tagvals",
        traits: &[Trait::QueriesIndex],
        arity: 3,
        complexity: "O(N) with N tags",
        summary: "Lists the distinct tags of a field.",
        ..READ
    },
    Command {
        name: "ft.explain",
        arity: -3,
        summary: "Returns the syntax tree of a query.",
        ..EXPLAIN
    },
    Command {
        name: "ft.explaincli",
        arity: -3,
        summary: "Returns the syntax tree of a query as a list of lines.",
        ..EXPLAIN
    },
    Command { name: "ft.get", arity: 3, summary: "Returns the fields of an indexed hash.", ..GET },
    Command {
        name: "ft.mget",
        arity: -3,
        keys: &[documents(&["RO", "access"], -1)],
        summary: "Returns the fields of indexed hashes.",
        ..GET
    },
    Command {
        name: "ft.del",
        arity: -3,
        flags: &[Write],
        categories: &["search", "write", "slow"],
        keys: &[documents(&["RM", "delete"], 0)],
        complexity: "O(1)",
        summary: "Deletes a document.",
        ..GET
    },
    Command {
        name: "ft.config",
        arity: -2,
        flags: &[],
        categories: &["slow"],
        summary: "Commands about the parameters of search.",
        complexity: "Depends on the subcommand.",
        of_server: false,
        long: false,
        subcommands: CONFIG_SUBCOMMANDS,
        ..READ
    },
    Command {
        name: "ft.search",
        traits: &[Trait::QueriesIndex],
        arity: -3,
        summary: "Returns the documents that match a query.",
        complexity: "O(N) with N matching documents",
        // Its handler moves all but the shortest queries to a worker.
        long: false,
        ..READ
    },
    Command {
        name: "ft.aggregate",
        traits: &[Trait::QueriesIndex],
        arity: -3,
        since: "1.1.0",
        summary: "Groups, transforms and sorts the documents that match a query.",
        complexity: "O(N log N) with N matching documents",
        ..READ
    },
    Command {
        name: "ft.hybrid",
        traits: &[Trait::QueriesIndex],
        arity: -7,
        since: "8.4.0",
        summary: "Combines a text search with a vector search.",
        complexity: "O(N) with N matching documents",
        ..READ
    },
    Command {
        name: "ft.profile",
        traits: &[Trait::QueriesIndex],
        arity: -5,
        since: "2.2.0",
        summary: "Runs a search or an aggregation, and reports its time.",
        complexity: "That of the query",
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

const CONFIG: Command = Command {
    flags: &[Admin, NoScript],
    categories: &["search", "admin", "slow", "dangerous"],
    complexity: "O(1)",
    long: false,
    ..READ
};

static CONFIG_SUBCOMMANDS: &[Command] = &[
    Command { name: "get", arity: 3, summary: "Returns parameters of search.", ..CONFIG },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        categories: &["search", "slow"],
        summary: "Lists the subcommands.",
        ..CONFIG
    },
    Command { name: "set", arity: 4, summary: "Sets a parameter of search.", ..CONFIG },
];
