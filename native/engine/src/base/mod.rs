//! Layer 1: clocks, threads and memory primitives. Nothing here knows a store.

pub mod account;
pub(crate) mod clock;
pub(crate) mod crc;
pub(crate) mod deferred_free;
pub(crate) mod interrupt;
pub(crate) mod log_once;
pub(crate) mod prefetch;
pub(crate) mod probe;
pub mod sort;
pub(crate) mod sync;
pub(crate) mod thread_pool;
pub(crate) mod tuning;
pub(crate) mod zeroed;
