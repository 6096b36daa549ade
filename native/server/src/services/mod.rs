//! What runs on top of a server, and is no feature: the links between nodes, the review of tokens,
//! value versions and metrics.

pub(crate) mod forward;
pub(crate) mod metrics;
pub mod tokens;
pub mod versions;
