//! Maintenance commands.

use crate::table::Flag::{Admin, Loading, NoMulti, NoScript, Stale};
use crate::table::{Command, Runs, Trait};

const ROW: Command = Command {
    flags: &[Admin, NoScript],
    categories: &["admin", "slow", "dangerous"],
    group: "server",
    since: "0.1.0",
    complexity: "O(1)",
    runs: Runs::Node,
    ..Command::BLANK
};

/// A command that cannot be part of a transaction: most reply when a thread of the engine has done
/// the work.
const JOB: Command = Command { flags: &[Admin, NoScript, NoMulti], ..ROW };

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "ferricstore.archive",
        arity: -2,
        categories: &["slow"],
        summary: "Commands about the continuous backup.",
        complexity: "Depends on the subcommand.",
        subcommands: ARCHIVE,
        ..ROW
    },
    Command {
        name: "ferricstore.backup",
        arity: 2,
        summary: "Writes a copy of the store, as of now, with saved users and settings, to a new or empty directory.",
        complexity: "O(N) with N bytes that cannot be linked",
        of_server: true,
        runs: Runs::Leader,
        ..JOB
    },
    Command {
        name: "ferricstore.checkpoint",
        arity: 1,
        summary: "Writes the index to disk, so that the store opens quickly.",
        complexity: "O(N) with N keys",
        of_server: true,
        ..JOB
    },
    Command {
        name: "ferricstore.damaged",
        arity: -1,
        summary: "Lists keys whose values cannot be read from disk, with file and offset.",
        complexity: "O(N) with N damaged keys",
        of_server: true,
        long: true,
        ..JOB
    },
    Command {
        name: "ferricstore.erase",
        arity: -2,
        categories: &["slow"],
        since: "0.5.0",
        summary: "Commands that remove deleted, overwritten and expired data from all files.",
        complexity: "Depends on the subcommand.",
        subcommands: ERASE,
        ..ROW
    },
    Command {
        name: "ferricstore.export",
        arity: -2,
        summary: "Sends the whole store as an RDB file for a given server, then closes the connection.",
        complexity: "O(N) with N bytes of data",
        of_server: true,
        ..JOB
    },
    Command {
        name: "ferricstore.follow",
        arity: -2,
        categories: &["slow"],
        summary: "Commands about a live migration from Redis or Valkey.",
        subcommands: FOLLOW,
        ..ROW
    },
    Command {
        name: "ferricstore.hotkeys",
        arity: -1,
        summary: "Lists the keys that commands name most often. Commands are sampled for a minute after each call.",
        of_server: true,
        ..ROW
    },
    Command {
        name: "ferricstore.replay",
        arity: 2,
        summary: "Runs this connection's commands as Redis runs its log: nothing expires.",
        of_server: true,
        runs: Runs::Announced,
        ..JOB
    },
    Command {
        name: "ferricstore.token",
        arity: -2,
        categories: &["slow"],
        summary: "Commands about tokens, with which clients log in without a password.",
        subcommands: TOKEN,
        ..ROW
    },
    Command {
        name: "ferricstore.merge",
        arity: -2,
        categories: &["slow"],
        summary: "Commands about the merging of segments.",
        complexity: "Depends on the subcommand.",
        subcommands: MERGE,
        ..ROW
    },
    Command {
        name: "ferricstore.takeover",
        arity: 1,
        summary: "Makes a copied or restored store the owner of its archive and cloud tier.",
        of_server: true,
        ..JOB
    },
];

const HELP: Command = Command {
    name: "help",
    arity: 2,
    flags: &[Loading, Stale],
    categories: &["slow"],
    summary: "Lists the subcommands.",
    of_server: true,
    ..ROW
};

const ON_LEADER: Command = Command { of_server: true, runs: Runs::Leader, ..JOB };

const OF_ERASE: Command = Command { arity: 2, since: "0.5.0", long: true, ..ON_LEADER };

static ERASE: &[Command] = &[
    Command { since: "0.5.0", ..HELP },
    Command {
        name: "node",
        arity: 3,
        flags: &[NoScript, NoMulti],
        categories: &["slow"],
        summary: "Internal: passes a node's request or progress to its leader.",
        ..OF_ERASE
    },
    Command {
        name: "now",
        summary: "Erases on every node of every group, and replies with the status when no node gets further.",
        complexity: "O(N) with N bytes of data",
        ..OF_ERASE
    },
    Command { name: "start", summary: "Begins to erase on every node of every group.", ..OF_ERASE },
    Command {
        name: "status",
        summary: "Shows each node's progress in the latest erasure, and lists what still has older data.",
        ..OF_ERASE
    },
];

const OF_ARCHIVE: Command =
    Command { arity: 2, complexity: "O(N) with N bytes of data", of_server: true, ..JOB };

static ARCHIVE: &[Command] = &[
    HELP,
    Command { name: "snapshot", summary: "Uploads a snapshot.", ..OF_ARCHIVE },
    Command { name: "verify", summary: "Reads the latest state's objects back.", ..OF_ARCHIVE },
];

static FOLLOW: &[Command] = &[
    HELP,
    Command { name: "resume", arity: -2, summary: "Continues a stopped migration.", ..ON_LEADER },
    Command {
        name: "rollback",
        arity: 2,
        summary: "Brings back the data that an incomplete full copy has replaced.",
        complexity: "O(N) with N bytes of that data",
        ..ON_LEADER
    },
    Command { name: "start", arity: -4, summary: "Follows a Redis or Valkey server.", ..ON_LEADER },
    Command { name: "status", arity: 2, summary: "Returns the progress and lag.", ..ON_LEADER },
    Command { name: "stop", arity: -2, summary: "Takes over from the source.", ..ON_LEADER },
    Command {
        name: "switch",
        arity: -3,
        summary: "Internal: one step of `ferricstore switchover`.",
        ..ON_LEADER
    },
];

static TOKEN: &[Command] = &[
    Command {
        name: "check",
        arity: -3,
        since: "0.5.0",
        summary: "Returns for each token whether it can log in.",
        complexity: "O(N) with N tokens",
        of_server: true,
        runs: Runs::Leader,
        ..JOB
    },
    Command {
        name: "create",
        arity: -3,
        summary: "Makes a token for a user.",
        of_server: true,
        runs: Runs::Leader,
        ..JOB
    },
    HELP,
    Command {
        name: "list",
        arity: -2,
        since: "0.5.0",
        summary: "Lists the ID, user and expiry time of each token, or of one user's tokens.",
        complexity: "O(N) with N tokens, libraries, indexes and ids of ONCE",
        of_server: true,
        long: true,
        runs: Runs::Leader,
        ..JOB
    },
    Command {
        name: "revoke",
        arity: 3,
        summary: "Ends a token, given itself or its ID, and closes its connections.",
        complexity: "O(1), or for an ID as for LIST",
        of_server: true,
        runs: Runs::Leader,
        ..JOB
    },
];

static MERGE: &[Command] = &[
    HELP,
    Command {
        name: "now",
        arity: 2,
        summary: "Compacts all sealed segments that contain garbage, and replies when done.",
        complexity: "O(N) with N bytes in those segments",
        of_server: true,
        ..ROW
    },
    Command {
        name: "pause",
        arity: 2,
        summary: "Stops merging until it is resumed or the store is opened again.",
        of_server: true,
        ..ROW
    },
    Command { name: "resume", arity: 2, summary: "Lets merging go on.", of_server: true, ..ROW },
    Command {
        name: "status",
        arity: 2,
        summary: "What merging is doing and has done.",
        complexity: "O(N) with N databases that have keys",
        traits: &[Trait::UsesStats],
        of_server: true,
        long: true,
        ..ROW
    },
];
