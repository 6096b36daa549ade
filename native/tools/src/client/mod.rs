//! The client that the tools share: endpoints, connections and command encoding.

pub(crate) mod command;
mod connection;
mod endpoint;
pub(crate) mod groups;
mod tls;

pub(crate) use connection::{Connection, Receiver, Sender, items, pairs, text};
pub(crate) use endpoint::Endpoint;
