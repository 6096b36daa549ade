//! The Erlang NIF: decodes terms, calls the executor, and encodes the results.
//!
//! This crate holds no policy. Calls on normal schedulers only touch memory and are bounded by the
//! executor's time slice. Long commands run on the store's own workers. A process that waits
//! for the disk is notified by a message from the engine's own threads (see `waiting`).

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod allocator;
mod atoms;
mod catalog;
mod cloud_tier;
mod cluster;
mod errors;
mod execute;
mod exits;
mod json;
mod logging;
mod long_calls;
mod memory;
mod metrics;
mod network;
mod parameters;
mod platform;
mod process;
mod session;
mod settings;
mod store;
mod terms;
mod tls;
mod waiting;
mod watchdog;

// A module that code reloading leaves alone: see lib/ferricstore/native/library.ex.
fn load(_env: rustler::Env<'_>, _info: rustler::Term<'_>) -> bool {
    #[cfg(feature = "s3")]
    ferric_providers::register();
    true
}

rustler::init!("ferricstore_nif", load = load);
