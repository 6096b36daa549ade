//! Checks that the store's files are intact.
//!
//! The scrub reads all files from disk at a bounded rate, so that corruption is found before a
//! client or a recovery needs the data. Any other failed read makes its segment a *suspect*, which
//! the scrub verifies at once. So there is one list of corrupt files, and transient errors, such as
//! a lack of descriptors, stay off it.
//!
//! Hints, checkpoints and the list of segments can be derived again. They are rewritten, and do
//! not make the store corrupt. Which keys are affected is the subject of [`crate::store::damage`].

mod progress;
#[cfg(test)]
mod tests;
mod verify;
mod worker;

pub(crate) use progress::PROGRESS_FILE;
pub use verify::{Verifier, VerifyError};
pub(crate) use verify::{verify_checkpoint, verify_segment};
pub(crate) use worker::Worker;
