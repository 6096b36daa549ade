//! Commands on sorted sets.

pub mod add;
mod combine;
pub mod entries;
mod get;
pub mod limits;
mod pop;
mod random;
mod range;
mod read;
mod remove;
mod rows;
mod scan;
pub(crate) mod source;
pub mod store;
mod streamed;

pub use rows::COMMANDS;
