//! Decides which data stays in memory, and loads the rest on demand.

mod balance;
mod completion;
mod naming;
mod page_cache;
mod segments;

pub(crate) use balance::Uses;
