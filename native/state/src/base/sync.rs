//! The primitives of the lock-free code, under names that `ferric-models` replaces.

pub use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

pub use ferric_runtime::sync::{Mutex, MutexGuard};
