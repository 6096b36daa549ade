//! The primitives of the lock-free code, under names that `ferric-models` replaces.

pub(crate) use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

pub(crate) use ferric_runtime::sync::{Mutex, MutexGuard};
