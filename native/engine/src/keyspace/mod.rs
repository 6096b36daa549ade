//! Layer 4: the structures in memory that lead from a key to its records.

pub(crate) mod cache;
pub(crate) mod chains;
pub(crate) mod fetch;
pub(crate) mod index;
pub(crate) mod live;
pub(crate) mod missing;
pub(crate) mod object;
pub(crate) mod paged;
pub(crate) mod shard;
pub(crate) mod size_bound;
pub(crate) mod tally;
pub(crate) mod usage;
pub(crate) mod working_set;
