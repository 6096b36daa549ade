//! Commands about databases.

use crate::table::Flag::{Fast, Loading, Readonly, Stale, Write};
use crate::table::{Command, Runs, Trait};

const WHOLE: &[&str] = &["keyspace", "write", "slow", "dangerous"];
const TO_ALL: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "select",
        arity: 2,
        flags: &[Loading, Stale, Fast],
        categories: &["fast", "connection"],
        group: "connection",
        since: "1.0.0",
        summary: "Chooses the database that the connection's commands work on.",
        complexity: "O(1)",
        of_server: true,
        runs: Runs::Node,
        ..Command::BLANK
    },
    Command {
        name: "swapdb",
        traits: &[Trait::Audited],
        arity: 3,
        flags: &[Write, Fast],
        categories: &["keyspace", "write", "fast", "dangerous"],
        group: "server",
        since: "4.0.0",
        summary: "Exchanges the contents of two databases, for all clients at once.",
        complexity: "O(1)",
        of_server: true,
        ..Command::BLANK
    },
    Command {
        name: "flushdb",
        traits: &[Trait::Audited],
        arity: -1,
        flags: &[Write],
        categories: WHOLE,
        tips: TO_ALL,
        group: "server",
        since: "1.0.0",
        summary: "Empties the selected database.",
        complexity: "O(N) for N clients that watch, track or wait for keys; memory and log space \
                     are given back in the background",
        of_server: true,
        long: true,
        ..Command::BLANK
    },
    Command {
        name: "flushall",
        traits: &[Trait::Audited],
        arity: -1,
        flags: &[Write],
        categories: WHOLE,
        tips: TO_ALL,
        group: "server",
        since: "1.0.0",
        summary: "Empties all databases.",
        complexity: "O(N) for N databases and clients that watch, track or wait for keys; memory \
                     and log space are given back in the background",
        of_server: true,
        long: true,
        ..Command::BLANK
    },
    Command {
        name: "dbsize",
        arity: 1,
        flags: &[Readonly, Fast],
        categories: &["keyspace", "read", "fast"],
        tips: &["request_policy:all_shards", "response_policy:agg_sum"],
        group: "server",
        since: "1.0.0",
        summary: "Counts the keys of the selected database.",
        complexity: "O(1)",
        of_server: true,
        ..Command::BLANK
    },
];
