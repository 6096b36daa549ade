//! The names of the files that several layers use in a store's directory.

/// A zero-filled file that waits to become the next segment.
pub(crate) const SPARE: &str = "spare";

/// Files that are being made, without a meaning yet.
pub(crate) const UNFINISHED: &str = "spare.new";

pub(crate) const NEW_SEGMENT: &str = "segment.new";

pub(crate) const NEW_MERGED: &str = "merged.new";

pub(crate) const NEW_CHECKPOINT: &str = "checkpoint.new";

pub(crate) const NEW_LIST: &str = "SEGMENTS.new";

pub(crate) const PREFIX: &str = "segment-";

pub(crate) const MERGED_PREFIX: &str = "merged-";

pub(crate) const CHECKPOINT_PREFIX: &str = "checkpoint-";

/// The list of the store's segments.
pub(crate) const LIST: &str = "SEGMENTS";

pub(crate) const MANIFEST_FILE: &str = "STORE";

pub(crate) const NEW_MANIFEST_FILE: &str = "STORE.new";

/// A stub, or a segment that is coming back, while it is written.
pub(crate) const NEW_STUB: &str = "remote.new";

/// The disk cache, between its creation and the removal of its name.
pub(crate) const NEW_CACHE: &str = "cache.new";

/// The file by which a cluster node recognizes its store. Opening the store without replication
/// removes it, because its log then diverges from the cluster's.
pub const OWNER_FILE: &str = "OWNER";
