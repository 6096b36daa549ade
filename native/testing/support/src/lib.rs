//! Helpers for the tests of all crates. Add to them instead of writing a copy.

mod captured_log;
pub mod client;
mod own_process;
mod ports;
mod redis;
mod seeds;
mod skips;
mod temp;
mod uniform;
mod waiting;

pub use captured_log::CapturedLog;
pub use own_process::in_own_process;
pub use ports::free_port;
pub use redis::RedisServer;
pub use seeds::{first_seed, from_env, rounds, seeds};
pub use skips::skip;
pub use temp::TempDir;
pub use uniform::assert_uniform;
pub use waiting::{Deadline, Receive, TIMEOUT, eventually, wait_for};
