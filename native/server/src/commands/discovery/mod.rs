//! CLUSTER, SENTINEL and the role that a node reports. See [`crate::node::discovery`].

pub(crate) mod cluster;
pub(crate) mod roles;
pub(crate) mod sentinel;
mod slot_stats;
#[cfg(test)]
mod tests;
