//! CLIENT.

use crate::table::Flag::{Admin, Loading, NoScript, Stale};
use crate::table::{Command, Flag, Runs};

const OWN: &[Flag] = &[NoScript, Loading, Stale];
const ADMIN: &[Flag] = &[Admin, NoScript, Loading, Stale];
const OWN_CATEGORIES: &[&str] = &["slow", "connection"];
const ADMIN_CATEGORIES: &[&str] = &["admin", "slow", "dangerous", "connection"];
const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];

/// A subcommand about the client itself.
const ROW: Command = Command {
    flags: OWN,
    categories: OWN_CATEGORIES,
    group: "connection",
    complexity: "O(1)",
    runs: Runs::Node,
    ..Command::BLANK
};

/// A subcommand for administrators.
const ADMIN_ROW: Command = Command { flags: ADMIN, categories: ADMIN_CATEGORIES, ..ROW };

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[Command {
    name: "client",
    arity: -2,
    categories: &["slow"],
    group: "connection",
    since: "2.4.0",
    summary: "Commands about client connections.",
    complexity: "Depends on the subcommand.",
    subcommands: SUBCOMMANDS,
    ..Command::BLANK
}];

static SUBCOMMANDS: &[Command] = &[
    Command {
        name: "caching",
        arity: 3,
        since: "6.0.0",
        summary: "Says whether the keys that the next command reads will be cached.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "capa",
        arity: -3,
        flags: &[Flag::NoScript, Flag::Loading, Flag::Stale, Flag::AllowBusy],
        since: "8.0.0",
        summary: "Says which optional kinds of replies the client understands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "getname",
        arity: 2,
        since: "2.6.9",
        summary: "The connection's name.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "getredir",
        arity: 2,
        since: "6.0.0",
        summary: "The connection that is told instead of this one which keys to forget.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        since: "5.0.0",
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "id",
        arity: 2,
        since: "5.0.0",
        summary: "The connection's number, unique for as long as the server runs.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "info",
        arity: 2,
        tips: NONDETERMINISTIC,
        since: "6.2.0",
        summary: "What is known about the connection, as one line of CLIENT LIST.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "kill",
        arity: -3,
        since: "2.4.0",
        summary: "Closes other clients' connections.",
        complexity: "O(N) with N connections",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "list",
        arity: -2,
        tips: NONDETERMINISTIC,
        since: "2.4.0",
        summary: "What is known about all connections, a line each.",
        complexity: "O(N) with N connections",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "no-evict",
        arity: 3,
        since: "7.0.0",
        summary: "Exempts the connection from being closed for its memory.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "no-touch",
        arity: 3,
        since: "7.2.0",
        summary: "Lets the connection's commands leave the access time of keys as it is.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "pause",
        arity: -3,
        since: "3.0.0",
        summary: "Has commands wait for some time: those that may change data, or all.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "reply",
        arity: 3,
        since: "3.2.0",
        summary: "Switches the connection's replies off and on, or skips one.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "setinfo",
        arity: 4,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        since: "7.2.0",
        summary: "Says which client library, in which version, uses the connection.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "setname",
        arity: 3,
        since: "2.6.9",
        summary: "Gives the connection a name that CLIENT LIST shows.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "tracking",
        arity: -3,
        since: "6.0.0",
        summary: "Has the client told when keys are changed that it may have in a cache.",
        complexity: "O(1); O(N) for N prefixes",
        of_server: true,
        runs: Runs::Announced,
        ..ROW
    },
    Command {
        name: "trackinginfo",
        arity: 2,
        since: "6.2.0",
        summary: "Whether and how the connection is told of changed keys.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "unblock",
        arity: -3,
        since: "5.0.0",
        summary: "Ends the wait of a client that waits for a key.",
        complexity: "O(log N) for N connections",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "unpause",
        arity: 2,
        since: "6.2.0",
        summary: "Ends the pause.",
        complexity: "O(N) with N commands that wait",
        of_server: true,
        ..ADMIN_ROW
    },
];
