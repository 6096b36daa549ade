//! Layer 3: `Server`, `Session` and the context of a command, with the operations that span several
//! registries. Nothing here runs a command.

pub(crate) mod buffers;
pub mod catalog;
pub mod context;
pub(crate) mod disconnect;
pub mod discovery;
pub(crate) mod file_copies;
pub(crate) mod forward;
pub mod gate;
pub(crate) mod groups;
mod housekeeping;
pub(crate) mod memory_use;
pub mod metrics;
pub(crate) mod min_replicas;
pub(crate) mod observer;
pub(crate) mod once;
pub mod opening;
pub(crate) mod seams;
pub mod server;
pub mod session;
pub(crate) mod standby;
mod tracking;
mod uncommitted;
