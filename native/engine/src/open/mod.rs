//! Layer 9: opens a store, and attaches the features that its options ask for.

pub(crate) mod read_only;
