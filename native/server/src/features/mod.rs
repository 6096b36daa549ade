//! Layer 5: services on top of a running server: archiving, exports, the links between cluster
//! nodes, live migration and value versions. They do not import each other.

pub mod archive;
pub(crate) mod export;
pub(crate) mod forward;
pub(crate) mod replicaof;
mod versions;
