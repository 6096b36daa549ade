//! Layer 6: recovery, and the background work that bounds disk space and recovery time.

pub(crate) mod checkpoint;
pub(crate) mod compaction;
pub(crate) mod disk;
pub(crate) mod maintain;
pub(crate) mod recovery;
pub(crate) mod scrub;
pub(crate) mod sweep;
