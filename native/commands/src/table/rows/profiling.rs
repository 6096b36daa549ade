//! HOTKEYS, from Redis 8, and COMMANDLOG, from Valkey 8.

use crate::table::Flag::{Admin, Loading, NoScript, Stale};
use crate::table::{Command, Runs};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "hotkeys",
        since: "8.6.0",
        summary: "Measures which keys take the most time and traffic.",
        subcommands: HOTKEYS,
        ..CONTAINER
    },
    Command {
        name: "commandlog",
        since: "8.1.0",
        summary: "Commands about the logs of slow commands, large requests and large replies.",
        subcommands: COMMANDLOG,
        ..CONTAINER
    },
];

const CONTAINER: Command = Command {
    arity: -2,
    categories: &["slow"],
    group: "server",
    complexity: "Depends on the subcommand.",
    runs: Runs::Node,
    ..Command::BLANK
};

const HELP: Command = Command {
    name: "help",
    arity: 2,
    flags: &[Loading, Stale],
    summary: "Lists the subcommands.",
    complexity: "O(1)",
    of_server: true,
    ..CONTAINER
};

const OF_HOTKEYS: Command = Command {
    flags: &[Admin, NoScript],
    categories: &["admin", "slow", "dangerous"],
    tips: &["request_policy:special"],
    since: "8.6.0",
    // Commands on keys run on the leader.
    runs: Runs::Leader,
    ..HELP
};

static HOTKEYS: &[Command] = &[
    Command {
        name: "get",
        tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
        summary: "Returns the totals and the top keys of the current or last session.",
        ..OF_HOTKEYS
    },
    Command { since: "8.6.1", ..HELP },
    Command { name: "reset", summary: "Discards the results of the last session.", ..OF_HOTKEYS },
    Command { name: "start", arity: -2, summary: "Starts a session of measuring.", ..OF_HOTKEYS },
    Command { name: "stop", summary: "Ends the session and keeps its results.", ..OF_HOTKEYS },
];

const OF_COMMANDLOG: Command = Command {
    arity: 3,
    flags: &[Admin, Loading, Stale],
    since: "8.1.0",
    complexity: "O(N) with N entries",
    runs: Runs::Node,
    ..OF_HOTKEYS
};

static COMMANDLOG: &[Command] = &[
    Command {
        name: "get",
        arity: 4,
        tips: &["request_policy:all_nodes", "nondeterministic_output"],
        summary: "Returns the newest entries of a log.",
        ..OF_COMMANDLOG
    },
    Command { since: "8.1.0", ..HELP },
    Command {
        name: "len",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
        summary: "Returns the number of entries of a log.",
        complexity: "O(1)",
        ..OF_COMMANDLOG
    },
    Command {
        name: "reset",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        summary: "Empties a log.",
        ..OF_COMMANDLOG
    },
];
