//! The differential test: two servers are sent the same bytes, and must reply with the same bytes.
//!
//! A *session* is a random sequence of steps on a few connections, generated from a seed
//! ([`generate`]), run against each server ([`run`]) and compared ([`compare`]), ignoring parts
//! that depend on the clock, randomness or memory. The first difference is reduced to the commands
//! that reproduce it ([`fn@minimise`]). [`protocol`] does the same for raw byte streams.

mod compare;
pub mod generate;
mod minimise;
mod pair;
pub mod protocol;
mod run;
mod session;

pub use compare::Mismatch;
pub use minimise::minimise;
pub use pair::Pair;
pub use session::{Session, Step};

/// A command's name and arguments.
pub type Command = Vec<Vec<u8>>;
