//! CLUSTER, SENTINEL and the role that a node reports. See [`crate::node::discovery`].

pub(crate) mod cluster;
pub(crate) mod roles;
pub(crate) mod sentinel;
#[cfg(test)]
mod tests;
