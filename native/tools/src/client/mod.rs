//! What the commands share that are clients of a server: where it is, a connection to it, commands as bytes.

pub(crate) mod command;
mod connection;
mod endpoint;
mod tls;

pub(crate) use connection::{Connection, Receiver, Sender, items, pairs, text};
pub(crate) use endpoint::Endpoint;
