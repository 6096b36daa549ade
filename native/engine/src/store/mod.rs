//! Layer 5: the state of an open store, its reads and writes, and the seams for features.

pub(crate) mod access;
pub(crate) mod capture;
pub(crate) mod core;
pub(crate) mod corruption;
pub(crate) mod damage;
pub(crate) mod disk_budget;
pub(crate) mod held_files;
pub(crate) mod objects;
pub(crate) mod observer;
pub(crate) mod offload;
pub(crate) mod options;
pub(crate) mod pages;
pub(crate) mod pins;
pub(crate) mod residency;
pub(crate) mod retained_segments;
pub(crate) mod seal;
pub(crate) mod stats;
pub(crate) mod tally;
