//! The rows of commands about the server and its clients.

mod acknowledge;
mod acl;
mod client;
mod cluster;
mod connection;
mod databases;
mod feed;
mod group;
mod maintenance;
mod migrate;
mod once;
mod profiling;
mod pubsub;
mod scripting;
mod search;
mod server;
mod time_series;
mod transactions;

use super::Command;

/// A new family adds its slice here.
pub(super) const FAMILIES: &[&[Command]] = &[
    migrate::COMMANDS,
    databases::COMMANDS,
    transactions::COMMANDS,
    once::COMMANDS,
    feed::COMMANDS,
    search::COMMANDS,
    time_series::COMMANDS,
    acknowledge::COMMANDS,
    pubsub::COMMANDS,
    scripting::COMMANDS,
    connection::COMMANDS,
    client::COMMANDS,
    acl::COMMANDS,
    server::COMMANDS,
    profiling::COMMANDS,
    cluster::COMMANDS,
    group::COMMANDS,
    maintenance::COMMANDS,
];
