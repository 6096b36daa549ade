//! ACL.

use crate::table::Flag::{Admin, Loading, NoScript, Stale};
use crate::table::{Command, Runs};

/// Defaults for subcommands that any user may need.
const ROW: Command = Command {
    flags: &[NoScript, Loading, Stale],
    categories: &["slow"],
    group: "server",
    since: "6.0.0",
    complexity: "O(1)",
    runs: Runs::Node,
    ..Command::BLANK
};

const ADMIN_ROW: Command = Command {
    flags: &[Admin, NoScript, Loading, Stale],
    categories: &["admin", "slow", "dangerous"],
    complexity: "O(N) for N users or rules",
    ..ROW
};

/// This family's row of the command table.
pub static COMMANDS: &[Command] = &[Command {
    name: "acl",
    arity: -2,
    flags: &[],
    summary: "Commands about users and what they may do.",
    complexity: "Depends on the subcommand.",
    subcommands: SUBCOMMANDS,
    ..ROW
}];

static SUBCOMMANDS: &[Command] = &[
    Command {
        name: "cat",
        arity: -2,
        summary: "The categories of commands, or the commands of one.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "deluser",
        arity: -3,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        summary: "Removes users, and closes their connections.",
        complexity: "O(N) for N connections",
        of_server: true,
        runs: Runs::Leader,
        ..ADMIN_ROW
    },
    Command {
        name: "dryrun",
        arity: -4,
        since: "7.0.0",
        summary: "Whether a user may run a command, without running it.",
        complexity: "O(1)",
        of_server: true,
        ..ADMIN_ROW
    },
    Command { name: "genpass", arity: -2, summary: "A random password.", of_server: true, ..ROW },
    Command { name: "getuser", arity: 3, summary: "A user's rules.", of_server: true, ..ADMIN_ROW },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        summary: "Lists the subcommands.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "list",
        arity: 2,
        summary: "All users with their rules, as in the file of users.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "load",
        arity: 2,
        summary: "Replaces all users by those of their file.",
        of_server: true,
        long: true,
        runs: Runs::Leader,
        ..ADMIN_ROW
    },
    Command {
        name: "log",
        arity: -2,
        summary: "What was denied lately.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "save",
        arity: 2,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        summary: "Writes all users to their file.",
        of_server: true,
        long: true,
        ..ADMIN_ROW
    },
    Command {
        name: "setuser",
        arity: -3,
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        summary: "Makes a user, or changes its rules: by all those given, or none.",
        complexity: "O(N) for N rules, and O(M) for M connections if the user exists",
        of_server: true,
        runs: Runs::Leader,
        ..ADMIN_ROW
    },
    Command {
        name: "users",
        arity: 2,
        summary: "The names of all users.",
        of_server: true,
        ..ADMIN_ROW
    },
    Command {
        name: "whoami",
        arity: 2,
        summary: "The name of the user that this connection is.",
        of_server: true,
        ..ROW
    },
];
