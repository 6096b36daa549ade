//! The data structures and encodings of stored values, and the syntax of numbers and patterns.
//!
//! This crate does not depend on commands, clients or replies.

pub mod bitmap;
pub mod bloom;
pub mod cells;
pub mod collection;
pub mod count_min;
pub mod cuckoo;
pub mod edits;
pub mod hash;
pub mod hyperloglog;
pub mod json;
pub mod keyed;
mod kind;
pub mod list;
pub mod map;
pub mod murmur;
pub mod numbers;
pub mod page;
pub mod pattern;
pub mod pending_edits;
pub mod registry;
pub mod rng;
pub mod seed;
pub mod set;
mod shared_vec;
mod short_bytes;
pub mod sorted;
pub mod stream;
pub mod string;
pub mod t_digest;
pub mod table;
pub mod thresholds;
pub mod time_series;
pub mod top_k;
pub mod vector_set;
mod vectors;
pub mod wire;

pub use collection::{Collection, StoredValue, ValueChange, ValueError};
pub use kind::{Kind, type_name};
