pub(crate) mod deferred_free;
#[path = "../../../../engine/src/base/prefetch.rs"]
pub(crate) mod prefetch;
pub(crate) mod sync;
