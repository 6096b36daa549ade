//! Raft consensus for a cluster: log replication and leader election.
//!
//! The engine's log is the Raft log: a frame is an entry, with its number as the index. This crate
//! knows frames by number, term, address and length; it never sees a record. [`ReplicaSet`] is the
//! state of one member: events go in, [`Actions`] come out, and it has no other effects, so that a
//! test can play any order of events. README.md explains how it is used.
#![forbid(unsafe_code)]

mod actions;
mod frame;
mod history;
mod logger;
pub mod member;
mod message;
mod pending;
mod reads;
mod replica_set;
mod storage;
pub mod wire;

pub use actions::{Actions, Refused, Role};
pub use frame::{Change, Frame, FrameId, Members};
pub use history::{History, MAX_TERMS, TermStart};
pub use message::Message;
pub use pending::TermAndVote;
pub use replica_set::{Disk, Log, ReplicaSet, START_WAIT_ELECTIONS, Settings, Trust};
