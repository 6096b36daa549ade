//! Commands about connections.

use crate::table::Flag::{AllowBusy, Fast, Loading, NoAuth, NoScript, Stale};
use crate::table::{Command, Flag, Runs, Trait};

/// Flags of commands that a client may always run.
const ALWAYS: &[Flag] = &[NoScript, Loading, Stale, Fast, NoAuth, AllowBusy];
const CATEGORIES: &[&str] = &["fast", "connection"];

const ROW: Command = Command {
    categories: CATEGORIES,
    group: "connection",
    complexity: "O(1)",
    runs: Runs::Node,
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "auth",
        arity: -2,
        flags: ALWAYS,
        since: "1.0.0",
        summary: "Proves to the server that the client may use it.",
        of_server: true,
        runs: Runs::Login,
        ..ROW
    },
    Command {
        name: "hello",
        arity: -1,
        flags: ALWAYS,
        since: "6.0.0",
        summary: "Agrees on the protocol version, optionally with authentication and a name.",
        of_server: true,
        runs: Runs::Login,
        ..ROW
    },
    Command {
        name: "ping",
        traits: &[Trait::ForSubscribers, Trait::ChecksHealth],
        arity: -1,
        flags: &[Fast],
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        since: "1.0.0",
        summary: "Answers PONG, or the message it was given: the server is alive.",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
    Command {
        name: "echo",
        arity: 2,
        flags: &[Loading, Stale, Fast],
        since: "1.0.0",
        summary: "Answers its argument.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "quit",
        traits: &[Trait::Immediate, Trait::ForSubscribers],
        arity: -1,
        flags: ALWAYS,
        since: "1.0.0",
        summary: "Closes the connection after the replies of everything sent before.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "reset",
        traits: &[Trait::Immediate, Trait::ForSubscribers],
        arity: 1,
        flags: ALWAYS,
        since: "6.2.0",
        summary: "Puts the connection back into the state it had when it was opened.",
        of_server: true,
        ..ROW
    },
];
