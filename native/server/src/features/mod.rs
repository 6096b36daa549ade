//! Layer 5: services on top of a running server. They do not import each other, and add no methods
//! to `Server`.

pub mod archive;
pub(crate) mod erasure;
pub(crate) mod export;
pub(crate) mod feed;
pub(crate) mod forward;
pub(crate) mod groups;
pub(crate) mod replicaof;
pub(crate) mod replicas;
pub(crate) mod search;
pub mod tokens;
pub mod versions;
