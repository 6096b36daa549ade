//! The RDB format through the public interface.

mod against_redis;
mod common;
mod hostile;
mod older_and_newer;
mod others;
mod search;
