//! The names of the files that several layers use in a store's directory.

/// Zero-filled files that releases up to 0.3.0 prepared for the next segment.
pub(crate) const SPARE: &str = "spare";
pub(crate) const UNFINISHED: &str = "spare.new";

/// Temporary names of files that are being created.
pub(crate) const NEW_SEGMENT: &str = "segment.new";

/// One for each thread that compacts.
pub(crate) const NEW_MERGED: [&str; 8] = [
    "merged.new",
    "merged.1.new",
    "merged.2.new",
    "merged.3.new",
    "merged.4.new",
    "merged.5.new",
    "merged.6.new",
    "merged.7.new",
];

pub(crate) const NEW_CHECKPOINT: &str = "checkpoint.new";

pub(crate) const NEW_LIST: &str = "SEGMENTS.new";

pub(crate) const PREFIX: &str = "segment-";

pub(crate) const MERGED_PREFIX: &str = "merged-";

pub(crate) const CHECKPOINT_PREFIX: &str = "checkpoint-";

/// The list of the store's segments.
pub(crate) const LIST: &str = "SEGMENTS";

pub(crate) const MANIFEST_FILE: &str = "STORE";

pub(crate) const NEW_MANIFEST_FILE: &str = "STORE.new";

/// Temporary name of a stub, or of a returning segment, while it is written.
pub(crate) const NEW_STUB: &str = "remote.new";

/// Temporary name of the disk cache's file, until it is unlinked.
pub(crate) const NEW_CACHE: &str = "cache.new";

/// The file by which a cluster node recognizes its store. Opening the store without replication
/// removes it, because its log then diverges from the cluster's.
pub const OWNER_FILE: &str = "OWNER";
