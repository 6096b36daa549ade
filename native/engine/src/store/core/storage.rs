//! The identity of a store, and what guards the set of its files.

use std::sync::atomic::{AtomicU64, Ordering};

use ferric_runtime::sync::{Mutex, MutexGuard};

use crate::format::record::compressed::Compression;
use crate::format::record::manifest::Manifest;
use crate::format::timeline::Timeline;
use crate::store::held_files::Snapshots;
use crate::store::offload::Remote;
use crate::store::options::Options;

/// The part of [`Core`](super::Core) that concerns the store's files as a whole.
pub(crate) struct Storage {
    log_id: u64,
    /// Set once, while the store is opened.
    timeline: AtomicU64,
    layout: Mutex<()>,
    snapshots: Snapshots,
    /// How compaction stores values that do not stay in memory.
    compression: Compression,
    remote: Remote,
}

impl Storage {
    pub(super) fn new(options: &Options, manifest: &Manifest) -> Storage {
        let (timeline, layout, snapshots, remote) = Default::default();
        let (log_id, compression) = (manifest.log_id, options.compression);
        Storage { log_id, timeline, layout, snapshots, compression, remote }
    }

    #[inline]
    pub(crate) fn log_id(&self) -> u64 {
        self.log_id
    }

    #[inline]
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    #[inline]
    pub(crate) fn compression(&self) -> Compression {
        self.compression
    }

    #[inline]
    pub(crate) fn remote(&self) -> &Remote {
        &self.remote
    }

    pub(crate) fn timeline(&self) -> Timeline {
        Timeline(self.timeline.load(Ordering::Relaxed))
    }

    pub(crate) fn set_timeline(&self, timeline: Timeline) {
        self.timeline.store(timeline.0, Ordering::Relaxed);
    }

    /// Held to replace the list of segments and remove the files that it drops, to replace a
    /// segment's file, and to [capture](crate::store::capture) the files.
    pub(crate) fn lock_layout(&self) -> MutexGuard<'_, ()> {
        self.layout.lock()
    }
}
