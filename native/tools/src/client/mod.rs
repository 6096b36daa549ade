//! The client that the tools share: endpoints, connections and command encoding.

pub(crate) mod command;
mod connection;
mod endpoint;
pub(crate) mod groups;
pub(crate) mod pair;
pub(crate) mod redis_cluster;
mod tls;

pub(crate) use connection::{Connection, Receiver, Sender, items, pairs, text};
pub(crate) use endpoint::Endpoint;
