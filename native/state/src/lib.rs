//! What any connection of a server needs: users, clients, settings, subscriptions, scripts and
//! statistics. Nothing here refers to a `Server` or a `Session`, and `base` uses no other module.
#![allow(
    missing_docs,
    clippy::len_without_is_empty,
    clippy::new_without_default,
    reason = "most items are public only for the server's higher layers"
)]

pub mod acl;
pub mod audit;
pub mod base;
pub mod blocked;
pub mod clients;
pub mod config;
pub mod forward;
pub mod groups;
pub mod job_status;
pub mod migrate;
pub mod pubsub;
pub mod redis_files;
pub mod refusal;
pub mod scripts;
pub mod sidecars;
pub mod statistics;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tracking;
pub mod transactions;
pub mod uncommitted;
