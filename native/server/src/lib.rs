//! The server on top of a store: command execution, sessions and clients.
//!
//! One executor ([`executor`]) runs all commands, whether they come from a socket, the embedded API
//! or a test. The data commands are in `ferric_commands`. The commands here concern the server, its
//! clients and its users, and each lives in the module of its subject.

pub mod acl;
mod administration;
pub mod archive;
pub mod audit;
mod blocked;
pub mod catalog;
pub mod clients;
pub mod clock;
mod cold;
pub mod config;
pub mod context;
pub mod control;
#[cfg(test)]
mod cursor_tests;
pub mod discovery;
pub mod executor;
pub mod export;
mod feed;
pub mod forward;
mod functions;
pub mod gate;
mod housekeeping;
pub mod job;
pub mod listeners;
pub mod machine;
mod migrate;
mod min_replicas;
mod nested;
mod observer;
#[cfg(test)]
mod older_store_tests;
mod once;
pub mod opening;
pub mod options;
pub mod platform;
pub mod pubsub;
mod redaction;
mod refusal;
mod replay;
pub mod replicaof;
mod scripts;
#[cfg(test)]
mod security_tests;
pub mod server;
pub mod session;
pub mod sidecars;
pub mod statistics;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod tracking;
mod transactions;
mod uncommitted;
mod versions;

pub use control::Control;
pub use executor::{Exclusive, Lent, Next, Progress};
pub use options::ServerOptions;
pub use pubsub::{MailNews, MailNotice};
pub use redaction::has_secrets;
pub use server::Server;
pub use session::Session;

/// How the engine and its tools read a server's values.
pub fn value_codec() -> std::sync::Arc<dyn ferric_engine::Codec> {
    std::sync::Arc::new(ferric_values::registry::ValueCodec::default())
}
