//! Tests of the server as a whole. They include those of the lower crates that need a server.
//! Other tests of one subject are beside its code.

mod audit;
mod blocked;
mod cache_databases;
mod catalog;
mod commands;
mod cursors;
mod early_stop;
mod executor;
pub(crate) mod global_locks;
mod held_keys;
mod histories;
mod housekeeping;
mod idle_times;
mod listeners;
mod many_shards;
mod message_order;
mod min_replicas;
mod nested;
mod observation;
mod older_store;
mod once;
mod order;
mod output_limits;
mod queues;
mod redis_versions;
mod restarts;
mod security;
mod tracking;
