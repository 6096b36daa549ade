//! Commands about Redis Cluster.

use crate::table::Flag::{Admin, Fast, Loading, NoAsyncLoading, NoScript, Stale};
use crate::table::{Command, Flag, Runs};

const CLUSTER: Command = Command {
    group: "cluster",
    since: "3.0.0",
    complexity: "O(1)",
    of_server: true,
    runs: Runs::Node,
    ..Command::BLANK
};

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "asking",
        arity: 1,
        flags: &[Fast],
        categories: &["fast", "connection"],
        summary: "In a cluster: the next command may concern a slot that is on its way here.",
        ..CLUSTER
    },
    Command {
        name: "cluster",
        arity: -2,
        categories: &["slow"],
        summary: "Commands about the cluster.",
        complexity: "Depends on the subcommand.",
        of_server: false,
        subcommands: SUBCOMMANDS,
        ..CLUSTER
    },
    Command {
        name: "readonly",
        arity: 1,
        flags: &[Loading, Stale, Fast],
        categories: &["fast", "connection"],
        summary: "In a cluster: lets the connection read from a replica.",
        ..CLUSTER
    },
    Command {
        name: "readwrite",
        arity: 1,
        flags: &[Loading, Stale, Fast],
        categories: &["fast", "connection"],
        summary: "In a cluster: takes READONLY back.",
        ..CLUSTER
    },
    Command {
        name: "sentinel",
        // Any arity passes, so that other ports always report an unknown command.
        arity: -1,
        flags: &[Loading, Stale],
        categories: &["slow"],
        group: "sentinel",
        since: "2.8.4",
        summary: "On the Sentinel port: tells where the leader and its followers are.",
        ..CLUSTER
    },
];

const DANGEROUS: &[&str] = &["admin", "slow", "dangerous"];

/// A subcommand that queries the cluster.
const fn query(
    name: &'static str,
    arity: i32,
    tips: &'static [&'static str],
    summary: &'static str,
) -> Command {
    Command { name, arity, flags: &[Stale], categories: &["slow"], tips, summary, ..CLUSTER }
}

/// A query subcommand for administrators.
const fn admin_query(name: &'static str, summary: &'static str) -> Command {
    let row = query(name, 3, NONDETERMINISTIC, summary);
    Command { flags: &[Admin, Stale], categories: DANGEROUS, ..row }
}

/// A subcommand that changes the cluster.
const fn changes(name: &'static str, arity: i32, summary: &'static str) -> Command {
    const FLAGS: &[Flag] = &[Admin, Stale, NoAsyncLoading];
    Command { name, arity, flags: FLAGS, categories: DANGEROUS, summary, ..CLUSTER }
}

const NONDETERMINISTIC: &[&str] = &["nondeterministic_output"];

/// All subcommands are listed, so that ACL rules can allow or deny them.
static SUBCOMMANDS: &[Command] = &[
    changes("addslots", -3, "Gives slots to this node."),
    Command {
        since: "7.0.0",
        ..changes("addslotsrange", -4, "Gives ranges of slots to this node.")
    },
    Command {
        tips: NONDETERMINISTIC,
        ..changes("bumpepoch", 2, "Begins a new configuration epoch.")
    },
    admin_query("count-failure-reports", "How many nodes report that a node has failed."),
    query("countkeysinslot", 3, &[], "How many keys a slot has here."),
    changes("delslots", -3, "Takes slots from this node."),
    Command {
        since: "7.0.0",
        ..changes("delslotsrange", -4, "Takes ranges of slots from this node.")
    },
    changes("failover", -2, "Has a replica take its master's place."),
    changes("flushslots", 2, "Takes all slots from this node."),
    changes("forget", 3, "Removes a node from the cluster."),
    query("getkeysinslot", 4, NONDETERMINISTIC, "Some keys of a slot."),
    Command {
        flags: &[Loading, Stale],
        since: "5.0.0",
        ..query("help", 2, &[], "Lists the subcommands.")
    },
    query("info", 2, NONDETERMINISTIC, "Figures of the cluster."),
    query("keyslot", 3, &[], "The slot of a key."),
    Command {
        since: "7.0.0",
        ..query("links", 2, NONDETERMINISTIC, "The connections between nodes.")
    },
    changes("meet", -4, "Adds a node to the cluster."),
    query("myid", 2, &[], "The id of this node."),
    Command {
        since: "7.2.0",
        ..query("myshardid", 2, NONDETERMINISTIC, "The id of this node's shard.")
    },
    query("nodes", 2, NONDETERMINISTIC, "The nodes and their slots, as text."),
    Command { since: "5.0.0", ..admin_query("replicas", "The replicas of a node.") },
    changes("replicate", 3, "Makes this node a replica of another one."),
    Command {
        flags: &[Admin, NoScript, Stale],
        ..changes("reset", -2, "Has this node forget the cluster.")
    },
    changes("saveconfig", 2, "Writes the node's configuration to disk."),
    changes("set-config-epoch", 3, "Sets the configuration epoch of a new node."),
    changes("setslot", -4, "Says to which node a slot belongs, or where it moves."),
    Command {
        since: "7.0.0",
        ..query("shards", 2, NONDETERMINISTIC, "The nodes by the slots that they serve.")
    },
    admin_query("slaves", "The replicas of a node."),
    Command {
        since: "8.2.0",
        complexity: "O(N) with N slots. The first call reads the names of all keys.",
        tips: &["nondeterministic_output", "request_policy:all_shards"],
        ..query("slot-stats", -4, &[], "The keys, bytes and commands of slots.")
    },
    query("slots", 2, NONDETERMINISTIC, "Which nodes serve which slots."),
];
