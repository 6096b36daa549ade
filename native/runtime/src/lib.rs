//! Time, randomness, threads and locks that a seeded simulation can take over.
//!
//! Normally each item calls its namesake in `std` or `parking_lot`. Inside [`sim::run`], the same
//! code runs one thread at a time on a virtual clock, in an order that follows from a seed. A thread
//! inherits the simulation from the thread that starts it, so no handle has to be passed around.
//!
//! Simulated code must block only through this crate. The `clippy.toml` of the engine and of the
//! server forbids the direct calls.

mod backoff;
pub mod channel;
pub mod lock_count;
pub mod random;
mod rate_limit;
pub mod sim;
pub mod sync;
pub mod thread;
pub mod time;
pub mod watchdog;

pub use backoff::Backoff;
pub use rate_limit::RateLimit;
