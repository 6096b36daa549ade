//! Tests of the server as a whole. Tests of one subject are beside its code.

mod cache_databases;
mod commands;
mod cursors;
mod global_locks;
mod held_keys;
mod older_store;
mod queues;
mod redis_versions;
mod restarts;
mod security;
