pub(crate) mod deferred_free;
#[path = "../../../../engine/src/base/prefetch.rs"]
pub(crate) mod prefetch;
#[path = "../../../../state/src/base/sparse.rs"]
pub(crate) mod sparse;
pub(crate) mod striped;
pub(crate) mod sync;
