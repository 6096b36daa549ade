//! Snapshots of objects that outlive the batch that took them, together with their pages.

use std::sync::{Arc, Weak};

use super::{Access, Entry, Key, Locked};
use crate::format::error::ReadError;
use crate::format::meta::Meta;
use crate::keyspace::object::Object;
use crate::store::core::Core;
use crate::store::pages::PageReader;

/// A snapshot of an object. It holds no lock and no epoch, but its store collects none of its
/// pages, so its owner must bound its lifetime. A follower still applies the leader's deletions.
pub struct PinnedObject {
    /// Weak, so that a store that is reopened does not keep the memory of its earlier opening.
    core: Weak<Core>,
    meta: Meta,
    root: Arc<dyn Object>,
    defers_free: bool,
}

impl PinnedObject {
    pub(crate) fn of(core: &Arc<Core>, meta: Meta, object: &dyn Object) -> Option<PinnedObject> {
        let root: Arc<dyn Object> = object.snapshot()?.into();
        if root.paged().is_some_and(|paged| paged.footprint().family != 0) {
            core.collections.pages().readers.lock().push(Arc::clone(&root));
        }
        Some(PinnedObject { core: Arc::downgrade(core), meta, root, defers_free: false })
    }

    /// The key's entry at the time of the snapshot.
    pub fn entry(&self) -> Entry<'_> {
        Entry::of_object(self.meta, &*self.root, 0)
    }

    /// Leaves freeing the snapshot to a background thread. For an owner that may drop it on an
    /// event loop, when it may have become the last reference to a large value.
    pub fn defer_free(&mut self) {
        self.defers_free = true;
    }
}

impl Drop for PinnedObject {
    fn drop(&mut self) {
        let Some(core) = self.core.upgrade() else { return };
        core.collections.pages().readers.lock().retain(|root| !Arc::ptr_eq(root, &self.root));
        if self.defers_free {
            core.log.deferred_free.put(Arc::clone(&self.root) as _);
        }
    }
}

impl Locked<'_, '_> {
    /// See [`crate::Engine::pin_object`].
    pub(crate) fn pin_object(
        &mut self,
        core: &Arc<Core>,
        key: &Key<'_>,
    ) -> Result<Option<PinnedObject>, ReadError> {
        debug_assert!(std::ptr::eq(self.core(), &**core), "the key is of another store");
        // Under the key's lock, so that the collector finds the root in one place or the other.
        Ok(self.peek(key)?.and_then(|entry| PinnedObject::of(core, entry.meta, entry.object?)))
    }
}

impl<'e> Access<'e> {
    /// Calls `read` with the snapshot and a reader for any number of its pages, which waits for the
    /// disk. Only for a thread that may block, outside a transaction.
    ///
    /// The snapshot may be from an earlier opening of the store. Pages never change, so a page is
    /// then either intact or missing.
    pub fn read_pinned<R>(
        &mut self,
        object: &PinnedObject,
        read: impl FnOnce(Entry<'_>, &mut PageReader<'e>) -> R,
    ) -> R {
        debug_assert!(!self.is_in_transaction());
        self.release_kept();
        let core = self.core;
        self.guard.repin_after(|| read(object.entry(), &mut PageReader::new(core, true)))
    }
}
