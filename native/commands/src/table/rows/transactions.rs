//! Commands about transactions.

use crate::table::Flag::{AllowBusy, Fast, Loading, NoMulti, NoScript, SkipSlowlog, Stale};
use crate::table::{Begin, Command, Find, Flag, KeySpec, Runs, Trait};

const FLAGS: &[Flag] = &[NoScript, Loading, Stale, Fast, AllowBusy];

const ROW: Command = Command {
    arity: 1,
    flags: FLAGS,
    categories: &["fast", "transaction"],
    group: "transactions",
    complexity: "O(1)",
    runs: Runs::Node,
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "multi",
        traits: &[Trait::Immediate],
        since: "1.2.0",
        summary: "Begins a transaction: the commands that follow wait for EXEC.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "exec",
        traits: &[Trait::Immediate, Trait::RunsTransaction],
        flags: &[NoScript, Loading, Stale, SkipSlowlog],
        categories: &["slow", "transaction"],
        since: "1.2.0",
        summary: "Runs the commands of the transaction, all at once.",
        complexity: "That of the commands together",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
    Command {
        name: "discard",
        traits: &[Trait::Immediate],
        since: "2.0.0",
        summary: "Ends the transaction without running its commands.",
        complexity: "O(N) for N queued commands",
        of_server: true,
        ..ROW
    },
    Command {
        name: "watch",
        traits: &[Trait::Immediate, Trait::ReadsNoValue],
        arity: -2,
        keys: &[KeySpec {
            flags: &["RO"],
            notes: "",
            begin: Begin::Index(1),
            find: Find::Range { last: -1, step: 1, limit: 0 },
        }],
        since: "2.2.0",
        summary: "Has the next transaction run only if these keys are not changed before.",
        complexity: "O(1) for every key",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
    Command {
        name: "ferricstore.watch",
        traits: &[Trait::Immediate, Trait::ReadsNoValue],
        arity: -4,
        flags: &[NoScript, NoMulti],
        categories: &["slow", "transaction"],
        keys: &[KeySpec {
            flags: &["RO"],
            notes: "",
            begin: Begin::Index(1),
            find: Find::Range { last: -3, step: 1, limit: 0 },
        }],
        since: "0.5.0",
        summary: "Internal: watches keys for an embedded transaction, once it is its turn.",
        complexity: "O(1) for every key",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
    Command {
        name: "ferricstore.preview",
        traits: &[Trait::Immediate, Trait::ReadsNoValue],
        arity: -4,
        flags: &[NoScript, NoMulti],
        categories: &["slow", "transaction"],
        keys: &[KeySpec {
            flags: &["RO"],
            notes: "",
            begin: Begin::Index(1),
            find: Find::Range { last: 0, step: 1, limit: 0 },
        }],
        since: "0.5.0",
        summary: "Internal: returns what a command would reply in an embedded transaction.",
        complexity: "That of the command",
        of_server: true,
        runs: Runs::Leader,
        ..ROW
    },
    Command {
        name: "unwatch",
        since: "2.2.0",
        summary: "Forgets the keys that are watched.",
        of_server: true,
        ..ROW
    },
];
