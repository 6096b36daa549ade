//! Decides which data stays in memory, and loads the rest on demand.

mod balance;
mod landing;
mod naming;
mod residency;

pub(crate) use balance::Uses;
