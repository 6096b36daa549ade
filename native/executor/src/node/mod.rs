//! `Server`, `Session` and the context of a command, with the operations that span several
//! registries. Nothing here runs a command.

pub mod buffers;
pub mod catalog;
pub mod context;
pub mod disconnect;
pub mod discovery;
pub mod features;
pub mod fence;
pub mod file_copies;
pub mod forward;
pub mod gate;
pub mod groups;
mod housekeeping;
pub mod memory_use;
pub mod min_replicas;
pub mod observer;
pub mod once;
pub mod opening;
pub mod overhead;
pub mod release;
pub mod server;
pub mod session;
mod tracking;
mod uncommitted;
