//! Layer 2: the registries and records that a `Server` or a `Session` stores. Nothing here refers
//! to either of them.

pub mod acl;
pub mod archive;
pub mod audit;
pub mod blocked;
pub mod clients;
pub mod config;
pub mod erasure;
pub mod export;
pub mod feed;
pub mod forward;
pub mod groups;
pub mod job_status;
pub mod migrate;
pub mod pubsub;
pub mod redis_files;
pub mod refusal;
pub mod replicaof;
pub mod replicas;
pub mod save_record;
pub mod scripts;
pub mod search;
pub mod sidecars;
pub mod statistics;
pub mod tracking;
pub mod transactions;
pub mod uncommitted;
