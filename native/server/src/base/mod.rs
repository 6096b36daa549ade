//! Layer 1: types and helpers that depend on nothing else in this crate.

pub mod clock;
pub(crate) mod codec;
pub mod control;
pub mod errors;
pub mod job;
pub(crate) mod key_table;
pub mod listeners;
pub mod machine;
pub mod options;
pub mod platform;
pub(crate) mod progress;
pub(crate) mod redaction;
pub(crate) mod seeds;
pub(crate) mod sparse;
pub(crate) mod striped;
pub(crate) mod sync;
pub(crate) mod tuning;
