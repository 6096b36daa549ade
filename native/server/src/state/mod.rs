//! Layer 2: the registries and records that a `Server` or a `Session` stores. Nothing here refers
//! to either of them.

pub mod acl;
pub(crate) mod archive;
pub mod audit;
pub(crate) mod blocked;
pub mod clients;
pub(crate) mod config;
pub(crate) mod export;
pub(crate) mod feed;
pub(crate) mod forward;
pub(crate) mod groups;
pub(crate) mod job_status;
pub(crate) mod migrate;
pub mod pubsub;
pub(crate) mod redis_files;
pub(crate) mod refusal;
pub(crate) mod replicaof;
pub(crate) mod replicas;
pub(crate) mod scripts;
pub(crate) mod search;
pub mod sidecars;
pub mod statistics;
pub mod tracking;
pub(crate) mod transactions;
pub(crate) mod uncommitted;
