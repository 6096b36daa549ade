//! Table sizes. They have their own file so that the models of the index can substitute tiny ones.

/// log2 of the number of slots of the first table.
pub(crate) const MIN_BITS: u32 = 4;
/// log2 of the number of slots at which a table is split instead of growing.
pub(crate) const MAX_BITS: u32 = 12;
