//! Types and helpers that depend on nothing else in this crate.

pub mod clock;
pub mod codec;
pub mod control;
pub mod errors;
pub mod job;
pub(crate) mod key_table;
pub mod listeners;
pub mod machine;
pub mod options;
pub mod platform;
pub mod progress;
pub mod redaction;
pub mod seeds;
pub mod sparse;
pub mod striped;
pub mod sync;
pub mod tuning;
