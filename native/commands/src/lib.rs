//! The data commands: functions from a [`Context`] and a command's arguments to a reply.
//!
//! Each family has its rows of the command table and their handlers. This crate knows nothing about
//! servers, connections or users. A command reaches its caller only through the trait [`Caller`].

pub mod arguments;
pub mod context;
pub mod database_set;
pub mod eviction;
pub mod families;
pub mod fault;
pub mod field_expiry;
pub mod idle_times;
pub mod limits;
pub mod lookup_counters;
pub mod notifications;
mod redis_version;
pub mod renames;
pub mod slot;
pub mod stored;
pub mod streaming;
pub mod table;

pub use context::{Args, BlockRequest, Caller, Context, Prepared};
pub use fault::{Fault, Outcome, Rerun};
pub use redis_version::RedisVersion;
