//! Layer 8: optional features. None imports another, and no lower layer names any of them.

pub(crate) mod backup;
pub(crate) mod cloud;
pub mod erasure;
pub mod feed;
pub mod history;
pub mod replica;
