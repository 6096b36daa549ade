//! Commands about the server.

use crate::table::Flag::{
    Admin, AllowBusy, Fast, Loading, NoAsyncLoading, NoMulti, NoScript, Readonly, Stale,
};
use crate::table::{Begin, Command, Find, Flag, KeySpec, Runs, Trait};

const ADMIN: &[Flag] = &[Admin, NoScript, Loading, Stale];
const ANY_TIME: &[Flag] = &[Loading, Stale];
const ADMIN_CATEGORIES: &[&str] = &["admin", "slow", "dangerous"];
const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];

const ROW: Command = Command {
    group: "server",
    since: "1.0.0",
    complexity: "O(1)",
    runs: Runs::Node,
    ..Command::BLANK
};

/// A subcommand or command for administrators.
const ADMIN_ROW: Command = Command { flags: ADMIN, categories: ADMIN_CATEGORIES, ..ROW };

/// REPLICAOF, under its two names.
const REPLICAOF: Command = Command {
    arity: 3,
    flags: &[Admin, NoScript, Stale, NoAsyncLoading],
    summary: "Follows a Redis or Valkey server, or takes over from it.",
    of_server: true,
    runs: Runs::Leader,
    ..ADMIN_ROW
};

/// Defaults for the commands that a Redis replica sends to its master.
const FROM_REPLICAS: Command = Command {
    flags: &[Admin, NoScript, NoAsyncLoading, NoMulti],
    summary: "Lets a replica follow the server, or redis-cli --rdb fetch a snapshot.",
    of_server: true,
    ..ADMIN_ROW
};

/// A container of subcommands.
const CONTAINER: Command =
    Command { arity: -2, categories: &["slow"], complexity: "Depends on the subcommand.", ..ROW };

/// A subcommand of COMMAND.
const COMMAND_ROW: Command =
    Command { flags: ANY_TIME, categories: &["slow", "connection"], since: "2.8.13", ..ROW };

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "bgrewriteaof",
        arity: 1,
        flags: &[Admin, NoScript, NoAsyncLoading],
        categories: ADMIN_CATEGORIES,
        summary: "Erases deleted data from this node's files, without waiting.",
        complexity: "O(N) with N bytes in the log",
        of_server: true,
        long: true,
        ..ROW
    },
    Command {
        name: "bgsave",
        arity: -1,
        flags: &[Admin, NoScript, NoAsyncLoading],
        categories: ADMIN_CATEGORIES,
        summary: "Starts making everything written so far durable and quick to open, without waiting.",
        complexity: "O(N) with N keys",
        of_server: true,
        long: true,
        ..ROW
    },
    Command {
        name: "command",
        arity: -1,
        flags: ANY_TIME,
        categories: &["slow", "connection"],
        tips: &["nondeterministic_output_order"],
        since: "2.8.13",
        summary: "Describes all commands.",
        complexity: "O(N) with N commands",
        of_server: true,
        subcommands: COMMAND_SUBCOMMANDS,
        ..ROW
    },
    Command {
        name: "config",
        since: "2.0.0",
        summary: "Commands about the configuration.",
        subcommands: CONFIG,
        ..CONTAINER
    },
    Command {
        name: "debug",
        arity: -2,
        summary: "Commands for testing clients and the server itself.",
        complexity: "Depends on the subcommand.",
        of_server: true,
        runs: Runs::Leader,
        ..ADMIN_ROW
    },
    Command {
        name: "failover",
        flags: &[Admin, NoScript, Stale],
        arity: -1,
        since: "6.2.0",
        summary: "Hands the part of the master over to a replica; there is none.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "info",
        arity: -1,
        flags: ANY_TIME,
        categories: &["slow", "dangerous"],
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        summary: "Figures about the server, in sections.",
        complexity: "O(N) for N databases that have keys",
        traits: &[Trait::UsesStats],
        of_server: true,
        long: true,
        ..ROW
    },
    Command {
        name: "lastsave",
        arity: 1,
        flags: &[Loading, Stale, Fast],
        categories: &["admin", "fast", "dangerous"],
        tips: NONDETERMINISTIC,
        summary: "When data was last made durable, in seconds since 1970.",
        of_server: true,
        long: true,
        ..ROW
    },
    Command {
        name: "latency",
        since: "2.8.13",
        summary: "Commands about what has been slow.",
        subcommands: LATENCY,
        ..CONTAINER
    },
    Command {
        name: "lolwut",
        arity: -1,
        flags: &[Readonly, Fast],
        categories: &["read", "fast"],
        since: "5.0.0",
        summary: "A piece of computer art, and the version.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "memory",
        since: "4.0.0",
        summary: "Commands about memory.",
        subcommands: MEMORY,
        ..CONTAINER
    },
    Command {
        name: "module",
        since: "4.0.0",
        summary: "Commands about modules.",
        subcommands: MODULE,
        ..CONTAINER
    },
    Command {
        name: "monitor",
        arity: 1,
        summary: "Shows the connection every command that the server runs.",
        of_server: true,
        runs: Runs::Announced,
        ..ADMIN_ROW
    },
    Command { name: "psync", arity: -3, since: "2.8.0", ..FROM_REPLICAS },
    Command {
        name: "replconf",
        arity: -1,
        flags: &[Admin, NoScript, Loading, Stale, AllowBusy],
        since: "3.0.0",
        ..FROM_REPLICAS
    },
    Command { name: "replicaof", since: "5.0.0", ..REPLICAOF },
    Command {
        name: "role",
        arity: 1,
        flags: &[NoScript, Loading, Stale, Fast],
        categories: &["admin", "fast", "dangerous"],
        since: "2.8.12",
        summary: "The server's part in replication.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "save",
        arity: 1,
        flags: &[Admin, NoScript, NoAsyncLoading, NoMulti],
        categories: ADMIN_CATEGORIES,
        summary: "Replies when everything written so far is durable.",
        complexity: "O(N) with N bytes that are not durable yet",
        of_server: true,
        long: true,
        // It promises that all earlier writes are durable.
        runs: Runs::Leader,
        ..ROW
    },
    Command {
        name: "shutdown",
        arity: -1,
        flags: &[Admin, NoScript, Loading, Stale, NoMulti, AllowBusy],
        categories: ADMIN_CATEGORIES,
        summary: "Stops the server.",
        complexity: "O(N) with N bytes that are not durable yet",
        of_server: true,
        ..ROW
    },
    Command { name: "slaveof", ..REPLICAOF },
    Command {
        name: "slowlog",
        since: "2.2.12",
        summary: "Commands about the log of commands that took long.",
        subcommands: SLOWLOG,
        ..CONTAINER
    },
    Command { name: "sync", arity: 1, ..FROM_REPLICAS },
    Command {
        name: "time",
        arity: 1,
        flags: &[Loading, Stale, Fast],
        categories: &["fast"],
        tips: NONDETERMINISTIC,
        since: "2.6.0",
        summary: "The server's clock, in seconds and microseconds.",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
];

static CONFIG: &[Command] = &[
    Command {
        name: "get",
        arity: -3,
        since: "2.0.0",
        summary: "The values of the parameters whose names match.",
        complexity: "O(N) with N parameters",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: ANY_TIME,
        categories: &["slow"],
        since: "5.0.0",
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "resetstat",
        arity: 2,
        since: "2.0.0",
        summary: "Sets the counters of INFO to zero.",
        complexity: "O(N) for N databases that have keys",
        traits: &[Trait::UsesStats],
        of_server: true,
        long: true,
        ..ADMIN_ROW
    },
    Command {
        name: "rewrite",
        arity: 2,
        since: "2.8.0",
        summary: "Keeps what was changed of the configuration for the next start.",
        of_server: true,
        long: true,
        ..ADMIN_ROW
    },
    Command {
        name: "set",
        arity: -4,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        since: "2.0.0",
        summary: "Changes parameters while the server runs: all of those given, or none.",
        complexity: "O(N) with N parameters",
        of_server: true,
        runs: Runs::ByParameter,
        ..ADMIN_ROW
    },
];

/// A subcommand of MEMORY about the whole server.
const OF_MEMORY: Command = Command {
    arity: 2,
    categories: &["slow"],
    tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    since: "4.0.0",
    ..ROW
};

static MEMORY: &[Command] = &[
    Command {
        name: "doctor",
        summary: "What is wrong with the use of memory, in sentences.",
        complexity: "O(N) for N databases that have keys",
        traits: &[Trait::UsesStats],
        of_server: true,
        long: true,
        ..OF_MEMORY
    },
    Command {
        name: "help",
        arity: 2,
        flags: ANY_TIME,
        categories: &["slow"],
        since: "4.0.0",
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "malloc-stats",
        summary: "Figures of the allocator.",
        of_server: true,
        ..OF_MEMORY
    },
    Command {
        name: "purge",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        summary: "Gives memory back that is free.",
        of_server: true,
        long: true,
        ..OF_MEMORY
    },
    Command {
        name: "stats",
        summary: "Figures about memory.",
        traits: &[Trait::UsesStats],
        complexity: "O(N) for N databases that have keys",
        of_server: true,
        long: true,
        ..OF_MEMORY
    },
    Command {
        name: "usage",
        arity: -3,
        flags: &[Readonly],
        categories: &["read", "slow"],
        keys: &[KeySpec {
            flags: &["RO"],
            notes: "",
            begin: Begin::Index(2),
            find: Find::Range { last: 0, step: 1, limit: 0 },
        }],
        since: "4.0.0",
        summary: "How many bytes a key and its value take.",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
];

static MODULE: &[Command] = &[
    Command {
        name: "help",
        arity: 2,
        flags: ANY_TIME,
        categories: &["slow"],
        since: "5.0.0",
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "list",
        arity: 2,
        flags: &[Admin, NoScript],
        tips: &["nondeterministic_output_order"],
        since: "4.0.0",
        summary: "The modules that are loaded.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command { name: "load", arity: -3, ..CHANGE_OF_MODULES },
    Command { name: "loadex", arity: -3, since: "7.0.0", ..CHANGE_OF_MODULES },
    Command { name: "unload", arity: 3, ..CHANGE_OF_MODULES },
];

const CHANGE_OF_MODULES: Command = Command {
    flags: &[Admin, NoScript, NoAsyncLoading],
    since: "4.0.0",
    summary: "For modules of Redis, which cannot be loaded.",
    of_server: true,
    ..ADMIN_ROW
};

/// A subcommand of LATENCY.
const LATENCY_ROW: Command = Command {
    tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    since: "2.8.13",
    ..ADMIN_ROW
};

static LATENCY: &[Command] = &[
    Command {
        name: "doctor",
        arity: 2,
        summary: "What has been slow, in sentences.",
        of_server: true,
        ..LATENCY_ROW
    },
    Command {
        name: "graph",
        arity: 3,
        summary: "The samples of an event as a picture.",
        of_server: true,
        ..LATENCY_ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: ANY_TIME,
        categories: &["slow"],
        since: "2.8.13",
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "histogram",
        arity: -2,
        since: "7.0.0",
        summary: "How long commands have taken, as distributions.",
        complexity: "O(N) with N commands",
        of_server: true,
        ..LATENCY_ROW
    },
    Command {
        name: "history",
        arity: 3,
        summary: "The samples of an event.",
        of_server: true,
        ..LATENCY_ROW
    },
    Command {
        name: "latest",
        arity: 2,
        summary: "The newest sample of each event.",
        of_server: true,
        ..LATENCY_ROW
    },
    Command {
        name: "reset",
        arity: -2,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        summary: "Forgets events.",
        of_server: true,
        ..LATENCY_ROW
    },
];

/// A subcommand of SLOWLOG.
const SLOWLOG_ROW: Command =
    Command { flags: &[Admin, Loading, Stale], since: "2.2.12", ..ADMIN_ROW };

static SLOWLOG: &[Command] = &[
    Command {
        name: "get",
        arity: -2,
        tips: &["request_policy:all_nodes", "nondeterministic_output"],
        summary: "The newest entries of the slow log.",
        complexity: "O(N) with N entries",
        of_server: true,
        ..SLOWLOG_ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: ANY_TIME,
        categories: &["slow"],
        since: "6.2.0",
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "len",
        arity: 2,
        tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
        summary: "How many entries the slow log has.",
        of_server: true,
        ..SLOWLOG_ROW
    },
    Command {
        name: "reset",
        arity: 2,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        summary: "Empties the slow log.",
        complexity: "O(N) with N entries",
        of_server: true,
        ..SLOWLOG_ROW
    },
];

static COMMAND_SUBCOMMANDS: &[Command] = &[
    Command {
        name: "count",
        arity: 2,
        summary: "How many commands there are.",
        of_server: true,
        ..COMMAND_ROW
    },
    Command {
        name: "docs",
        arity: -2,
        tips: &["nondeterministic_output_order"],
        since: "7.0.0",
        summary: "Documentation of commands.",
        complexity: "O(N) with N commands",
        of_server: true,
        ..COMMAND_ROW
    },
    Command {
        name: "getkeys",
        arity: -4,
        summary: "Which words of a command are keys.",
        complexity: "O(N) with N words",
        of_server: true,
        ..COMMAND_ROW
    },
    Command {
        name: "getkeysandflags",
        arity: -4,
        since: "7.0.0",
        summary: "Which words of a command are keys, and what it does with each.",
        complexity: "O(N) with N words",
        of_server: true,
        ..COMMAND_ROW
    },
    Command {
        name: "help",
        arity: 2,
        since: "5.0.0",
        summary: "Lists the subcommands.",
        of_server: true,
        ..COMMAND_ROW
    },
    Command {
        name: "info",
        arity: -2,
        tips: &["nondeterministic_output_order"],
        summary: "Describes some commands, or all.",
        complexity: "O(N) with N commands",
        of_server: true,
        ..COMMAND_ROW
    },
    Command {
        name: "list",
        arity: -2,
        tips: &["nondeterministic_output_order"],
        since: "7.0.0",
        summary: "The names of all commands, or of those a filter fits.",
        complexity: "O(N) with N commands",
        of_server: true,
        ..COMMAND_ROW
    },
];
