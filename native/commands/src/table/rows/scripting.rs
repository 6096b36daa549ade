//! Commands about scripts and functions.

use crate::table::Flag::{
    AllowBusy, DenyOom, Loading, MayReplicate, MovableKeys, NoMandatoryKeys, NoScript, Readonly,
    SkipMonitor, Stale, Write,
};
use crate::table::{Begin, Command, Find, Flag, KeySpec, Runs, Trait};

const WRITES: &[Flag] = &[MayReplicate, NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys];
const READS: &[Flag] = &[Readonly, NoScript, Stale, SkipMonitor, NoMandatoryKeys, MovableKeys];

/// The keys of a script: their count, followed by the keys.
const fn keys(flags: &'static [&'static str], notes: &'static str) -> KeySpec {
    KeySpec {
        flags,
        notes,
        begin: Begin::Index(2),
        find: Find::KeyNum { num: 0, first: 1, step: 1 },
    }
}

const READ_WRITE: &[&str] = &["RW", "access", "update"];
const READ_ONLY: &[&str] = &["RO", "access"];

const RUN: Command = Command {
    arity: -3,
    flags: WRITES,
    categories: &["slow", "scripting"],
    group: "scripting",
    complexity: "That of the script",
    ..Command::BLANK
};

const PART: Command = Command {
    flags: &[NoScript],
    categories: &["slow", "scripting"],
    group: "scripting",
    since: "2.6.0",
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "eval",
        traits: &[Trait::RunsScript],
        keys: &[keys(
            READ_WRITE,
            "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",
        )],
        since: "2.6.0",
        summary: "Runs a script in Lua.",
        of_server: true,
        ..RUN
    },
    Command {
        name: "evalsha",
        traits: &[Trait::RunsScript],
        keys: &[keys(READ_WRITE, "")],
        since: "2.6.0",
        summary: "Runs a script that the server knows, by its SHA-1.",
        of_server: true,
        ..RUN
    },
    Command {
        name: "eval_ro",
        traits: &[Trait::RunsScript],
        flags: READS,
        keys: &[keys(
            READ_ONLY,
            "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",
        )],
        since: "7.0.0",
        summary: "Runs a script in Lua that only reads.",
        of_server: true,
        ..RUN
    },
    Command {
        name: "evalsha_ro",
        traits: &[Trait::RunsScript],
        flags: READS,
        keys: &[keys(READ_ONLY, "")],
        since: "7.0.0",
        summary: "Runs a script that the server knows and that only reads, by its SHA-1.",
        of_server: true,
        ..RUN
    },
    Command {
        name: "fcall",
        traits: &[Trait::RunsScript],
        keys: &[keys(
            READ_WRITE,
            "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",
        )],
        since: "7.0.0",
        summary: "Calls a function.",
        complexity: "That of the function",
        of_server: true,
        ..RUN
    },
    Command {
        name: "fcall_ro",
        traits: &[Trait::RunsScript],
        flags: READS,
        keys: &[keys(
            READ_ONLY,
            "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",
        )],
        since: "7.0.0",
        summary: "Calls a function that only reads.",
        complexity: "That of the function",
        of_server: true,
        ..RUN
    },
    Command {
        name: "function",
        arity: -2,
        categories: &["slow"],
        group: "scripting",
        since: "7.0.0",
        summary: "Manages the libraries of functions.",
        complexity: "That of the subcommand",
        subcommands: FUNCTION,
        ..Command::BLANK
    },
    Command {
        name: "script",
        arity: -2,
        categories: &["slow"],
        group: "scripting",
        since: "2.6.0",
        summary: "Manages the scripts that the server knows.",
        complexity: "That of the subcommand",
        subcommands: SCRIPT,
        ..Command::BLANK
    },
];

const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

const SCRIPT: &[Command] = &[
    Command {
        name: "debug",
        arity: 3,
        since: "3.2.0",
        summary: "Sets whether scripts are debugged.",
        complexity: "O(1)",
        of_server: true,
        runs: Runs::Node,
        ..PART
    },
    Command {
        name: "exists",
        arity: -3,
        tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
        summary: "Tells which scripts the server knows.",
        complexity: "O(N) for N scripts",
        of_server: true,
        ..PART
    },
    Command {
        name: "flush",
        arity: -2,
        traits: &[Trait::Audited],
        tips: ALL_NODES,
        summary: "Forgets all scripts.",
        complexity: "O(N) for N scripts",
        of_server: true,
        ..PART
    },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        since: "5.0.0",
        summary: "Lists the subcommands.",
        complexity: "O(1)",
        of_server: true,
        ..PART
    },
    Command {
        name: "kill",
        arity: 2,
        traits: &[Trait::Audited],
        flags: &[NoScript, AllowBusy],
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
        summary: "Ends a script that runs.",
        complexity: "O(1)",
        of_server: true,
        ..PART
    },
    Command {
        name: "load",
        arity: 3,
        flags: &[NoScript, Stale],
        tips: ALL_NODES,
        summary: "Has the server know a script, without running it.",
        complexity: "O(N) for N bytes",
        of_server: true,
        ..PART
    },
    Command {
        name: "show",
        arity: 3,
        flags: &[NoScript, Stale],
        since: "8.0.0",
        summary: "Returns the text of a script that the server knows.",
        complexity: "O(N) for N bytes",
        of_server: true,
        ..PART
    },
];

const OF_LIBRARIES: Command = Command { since: "7.0.0", ..PART };

const CHANGE: Command = Command {
    flags: &[Write, NoScript],
    categories: &["write", "slow", "scripting"],
    tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    ..OF_LIBRARIES
};

const FUNCTION: &[Command] = &[
    Command {
        name: "delete",
        arity: 3,
        traits: &[Trait::Audited],
        summary: "Deletes a library and its functions.",
        complexity: "O(N) for N functions",
        of_server: true,
        ..CHANGE
    },
    Command {
        name: "dump",
        arity: 2,
        summary: "Returns all libraries as one payload.",
        complexity: "O(N) for N bytes",
        of_server: true,
        ..OF_LIBRARIES
    },
    Command {
        name: "flush",
        arity: -2,
        traits: &[Trait::Audited],
        summary: "Deletes all libraries.",
        complexity: "O(N) for N functions",
        of_server: true,
        ..CHANGE
    },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        summary: "Lists the subcommands.",
        complexity: "O(1)",
        of_server: true,
        ..OF_LIBRARIES
    },
    Command {
        name: "kill",
        arity: 2,
        traits: &[Trait::Audited],
        flags: &[NoScript, AllowBusy],
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
        summary: "Ends a function that runs.",
        complexity: "O(1)",
        of_server: true,
        ..OF_LIBRARIES
    },
    Command {
        name: "list",
        arity: -2,
        tips: &["nondeterministic_output_order"],
        summary: "Lists the libraries and their functions.",
        complexity: "O(N) for N functions",
        of_server: true,
        ..OF_LIBRARIES
    },
    Command {
        name: "load",
        arity: -3,
        traits: &[Trait::Audited],
        flags: &[Write, DenyOom, NoScript],
        summary: "Adds a library of functions.",
        complexity: "O(N) for N bytes, and what the library does",
        of_server: true,
        ..CHANGE
    },
    Command {
        name: "restore",
        arity: -3,
        traits: &[Trait::Audited],
        flags: &[Write, DenyOom, NoScript],
        summary: "Adds the libraries of a payload.",
        complexity: "O(N) for N functions",
        of_server: true,
        ..CHANGE
    },
    Command {
        name: "stats",
        arity: 2,
        flags: &[NoScript, AllowBusy],
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        summary: "Tells which function runs, and how many there are.",
        complexity: "O(1)",
        of_server: true,
        ..OF_LIBRARIES
    },
];
