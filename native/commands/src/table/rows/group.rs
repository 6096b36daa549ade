//! Commands about the groups of a sharded cluster.

use crate::table::Flag::{Fast, Loading, NoMulti, NoScript, Stale};
use crate::table::{Command, Runs};

const ROW: Command = Command {
    arity: 2,
    flags: &[NoScript, NoMulti, Loading, Stale, Fast],
    categories: &["fast", "connection"],
    group: "connection",
    since: "0.2.0",
    complexity: "O(N) with N nodes",
    of_server: true,
    runs: Runs::Node,
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[Command {
    name: "ferricstore.group",
    arity: -2,
    flags: &[],
    categories: &["slow"],
    summary: "Commands about the groups of a sharded cluster.",
    complexity: "Depends on the subcommand.",
    of_server: false,
    subcommands: SUBCOMMANDS,
    ..ROW
}];

static SUBCOMMANDS: &[Command] = &[
    Command {
        name: "help",
        flags: &[Loading, Stale],
        categories: &["slow"],
        summary: "Lists the subcommands.",
        complexity: "O(1)",
        ..ROW
    },
    Command { name: "list", summary: "Lists the groups with their slots and nodes.", ..ROW },
    Command {
        name: "use",
        arity: 3,
        summary: "Chooses the group for this connection's commands that have no keys.",
        complexity: "O(1)",
        ..ROW
    },
];
