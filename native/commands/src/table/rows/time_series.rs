//! The commands that find time series by their labels. The others are a family of their own.

use crate::table::{Command, Flag, Trait};

const QUERY: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["timeseries", "read", "slow"],
    traits: &[Trait::FindsKeys],
    group: "timeseries",
    since: "1.0.0",
    complexity: "O(N) with N series that have the rarest of the required labels",
    of_server: true,
    ..Command::BLANK
};

const RANGES: Command = Command {
    name: "ts.mrange",
    arity: -4,
    summary: "Returns a range of each time series with certain labels.",
    complexity: "O(N+M) with N series and M samples",
    long: true,
    ..QUERY
};

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "ts.mget",
        arity: -3,
        summary: "Returns the newest sample of each time series with certain labels.",
        ..QUERY
    },
    RANGES,
    Command {
        name: "ts.mrevrange",
        since: "1.4.0",
        summary: "Returns a range of each time series with certain labels, newest first.",
        ..RANGES
    },
    Command {
        name: "ts.queryindex",
        arity: -2,
        summary: "Returns the keys of the time series with certain labels.",
        ..QUERY
    },
    Command {
        name: "ts.querylabels",
        arity: -2,
        since: "8.10.0",
        summary: "Returns the names of labels, or the values of one.",
        ..QUERY
    },
];
