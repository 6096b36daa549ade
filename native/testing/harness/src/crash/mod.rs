//! The crash test: clients write and read, the server is killed, started again and checked.
//!
//! Each writer has exclusive keys and databases, and keeps a journal of its sent and acknowledged
//! commands ([`journal`]). After a kill, the server's data must be the result of applying a prefix
//! of the writer's commands in order ([`model`]). The prefix must include the last acknowledged
//! command, and the last one whose effect a reader saw. So one comparison finds lost writes, dirty
//! reads, half-applied commands and deleted keys that come back ([`check`]). Counters and groups of
//! keys that all writers share are checked by counting.
//!
//! [`large`] does the same with more data than memory, [`collections`] with lists, hashes and
//! sorted sets.

mod check;
pub mod collections;
mod dump;
mod journal;
pub mod large;
mod library;
mod load;
mod model;
mod op;
mod reader;
mod round;
mod together;
mod writer;

pub use round::{Failure, Outcome, Plan, Rounds, Stop, Test};

/// Each writer owns two of the sixteen databases, and all share database 0.
pub const MAX_WRITERS: usize = 7;
