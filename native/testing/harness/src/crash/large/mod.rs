//! The crash test with data larger than memory.
//!
//! The server gets the smallest allowed memory budget ([`MAX_MEMORY`]) and more than ten times as
//! much data, which persists across rounds: keys move to disk, and are fetched, compacted,
//! overwritten, deleted and expired. A value is derived from the number of the command that wrote
//! it ([`value`]), so the model of a key is that number ([`model`]), and all keys can be compared
//! after every kill ([`check`]) without holding their bytes.

mod check;
mod figures;
mod maintenance;
mod model;
mod observe;
mod op;
mod owner;
mod reader;
mod rounds;
mod store;
mod value;
mod writer;

pub use figures::TierStats;
pub(in crate::crash) use maintenance::maintain;
pub use rounds::LargeTest;
pub use store::{Halt, LargePlan, LargeStore, RequiredWrites, Verified};
pub use value::whole as value_of;

use crate::server::{Product, Settings};

/// The server's memory budget in bytes: the smallest that FerricStore accepts.
const MAX_MEMORY: u64 = 16 << 20;

/// Sets that budget for FerricStore. Redis has no equivalent: its limit caps the data itself.
pub fn limit_memory(settings: &mut Settings) {
    if let Product::Release(_) = settings.product {
        settings.more.push(("FERRICSTORE_MAX_MEMORY".to_owned(), MAX_MEMORY.to_string()));
    }
}
