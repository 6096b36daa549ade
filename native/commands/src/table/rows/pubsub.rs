//! Commands about Pub/Sub.

use crate::table::Flag::{Fast, Loading, MayReplicate, NoScript, Pubsub, Stale};
use crate::table::{Begin, Command, Find, KeySpec, Runs, Trait};

const ROW: Command = Command {
    flags: &[Pubsub, NoScript, Loading, Stale],
    categories: &["pubsub", "slow"],
    group: "pubsub",
    runs: Runs::Announced,
    ..Command::BLANK
};

const PUBLISH: Command = Command {
    arity: 3,
    flags: &[MayReplicate, Pubsub, Loading, Stale, Fast],
    categories: &["pubsub", "fast"],
    of_server: true,
    runs: Runs::Leader,
    ..ROW
};

/// Shard channels have a slot like keys, but are not keys.
const fn shard_channels(last: i32) -> KeySpec {
    KeySpec {
        flags: &["not_key"],
        notes: "",
        begin: Begin::Index(1),
        find: Find::Range { last, step: 1, limit: 0 },
    }
}

const PUBSUB_ROW: Command = Command {
    flags: &[Pubsub, Loading, Stale],
    categories: &["pubsub", "slow"],
    group: "pubsub",
    ..Command::BLANK
};

static SUBCOMMANDS: &[Command] = &[
    Command {
        name: "channels",
        arity: -2,
        since: "2.8.0",
        summary: "The channels that have subscribers.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..PUBSUB_ROW
    },
    Command {
        name: "help",
        arity: 2,
        flags: &[Loading, Stale],
        categories: &["slow"],
        since: "6.2.0",
        summary: "Lists the subcommands.",
        complexity: "O(1)",
        of_server: true,
        ..PUBSUB_ROW
    },
    Command {
        name: "numpat",
        arity: 2,
        since: "2.8.0",
        summary: "How many patterns have subscribers.",
        complexity: "O(1)",
        of_server: true,
        ..PUBSUB_ROW
    },
    Command {
        name: "numsub",
        arity: -2,
        since: "2.8.0",
        summary: "How many subscribers channels have, those by patterns not counted.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..PUBSUB_ROW
    },
    Command {
        name: "shardchannels",
        arity: -2,
        since: "7.0.0",
        summary: "The shard channels that have subscribers.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..PUBSUB_ROW
    },
    Command {
        name: "shardnumsub",
        arity: -2,
        since: "7.0.0",
        summary: "How many subscribers shard channels have.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..PUBSUB_ROW
    },
];

/// This module's rows of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "subscribe",
        traits: &[Trait::ForSubscribers],
        arity: -2,
        since: "2.0.0",
        summary: "Has the messages to these channels sent to the client.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..ROW
    },
    Command {
        name: "unsubscribe",
        traits: &[Trait::ForSubscribers],
        arity: -1,
        since: "2.0.0",
        summary: "Ends the subscriptions to these channels, or to all.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..ROW
    },
    Command {
        name: "psubscribe",
        traits: &[Trait::ForSubscribers],
        arity: -2,
        since: "2.0.0",
        summary: "Has the messages to all channels that match these patterns sent to the client.",
        complexity: "O(N) for N patterns",
        of_server: true,
        ..ROW
    },
    Command {
        name: "punsubscribe",
        traits: &[Trait::ForSubscribers],
        arity: -1,
        since: "2.0.0",
        summary: "Ends the subscriptions to these patterns, or to all.",
        complexity: "O(N) for N patterns",
        of_server: true,
        ..ROW
    },
    Command {
        name: "ssubscribe",
        traits: &[Trait::ForSubscribers],
        arity: -2,
        keys: &[shard_channels(-1)],
        since: "7.0.0",
        summary: "Has the messages to these shard channels sent to the client.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..ROW
    },
    Command {
        name: "sunsubscribe",
        traits: &[Trait::ForSubscribers],
        arity: -1,
        keys: &[shard_channels(-1)],
        since: "7.0.0",
        summary: "Ends the subscriptions to these shard channels, or to all.",
        complexity: "O(N) for N channels",
        of_server: true,
        ..ROW
    },
    Command {
        name: "publish",
        since: "2.0.0",
        summary: "Sends a message to a channel; answers how many got it.",
        complexity: "O(N+M) for N subscribers of the channel and M patterns of all clients",
        ..PUBLISH
    },
    Command {
        name: "spublish",
        keys: &[shard_channels(0)],
        since: "7.0.0",
        summary: "Sends a message to a shard channel; answers how many got it.",
        complexity: "O(N) for N subscribers of the channel",
        ..PUBLISH
    },
    Command {
        name: "pubsub",
        arity: -2,
        categories: &["slow"],
        group: "pubsub",
        since: "2.8.0",
        summary: "Commands about subscriptions.",
        complexity: "Depends on the subcommand.",
        subcommands: SUBCOMMANDS,
        ..Command::BLANK
    },
];
