//! Commands about acknowledging writes.

use crate::table::Command;

const ROW: Command = Command {
    categories: &["slow", "connection"],
    tips: &["request_policy:all_shards", "response_policy:agg_min"],
    group: "generic",
    complexity: "O(1)",
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "wait",
        arity: 3,
        since: "3.0.0",
        summary: "Waits until replicas have the connection's writes; how many have.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "waitaof",
        arity: 4,
        since: "7.2.0",
        summary: "Waits until the connection's writes are on disk, here and at replicas.",
        of_server: true,
        ..ROW
    },
];
