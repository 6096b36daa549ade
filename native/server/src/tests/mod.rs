//! Tests of the server as a whole. Tests of one subject are beside its code.

mod cache_databases;
mod commands;
mod cursors;
pub(crate) mod global_locks;
mod held_keys;
mod many_shards;
mod message_order;
mod older_store;
mod queues;
mod redis_versions;
mod restarts;
mod security;
