//! The processors and memory that are available to the process, within its cgroup limits.

pub mod budget;
mod control_groups;
pub mod cores;
mod memory_limits;
pub mod shards;
pub mod swap;
pub mod threads;
