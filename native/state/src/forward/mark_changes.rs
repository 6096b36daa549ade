//! Tells connections whether this node's marks may have changed, so that they lock them only then.
//! `native/testing/loom` checks this file.

use super::atomic::Ordering::{AcqRel, Acquire, Release};
use super::atomic::{AtomicBool, AtomicU64};

#[derive(Default)]
pub struct MarkChanges {
    /// This node has published since it last noted its own marks.
    has_published: AtomicBool,
    count: AtomicU64,
}

impl MarkChanges {
    /// Call after changing the marks.
    pub fn note(&self) {
        self.count.fetch_add(1, Release);
    }

    /// Call after publishing a message.
    pub(crate) fn note_published(&self) {
        // First, or a connection could see the new count without it, and never look again.
        self.has_published.store(true, Release);
        self.note();
    }

    /// Whether a connection has to read the marks. It keeps `seen` between calls.
    pub(crate) fn are_new(&self, seen: &mut u64) -> bool {
        let count = self.count.load(Acquire);
        std::mem::replace(seen, count) != count
    }

    /// Whether the caller, which has locked the marks, has to note this node's own.
    pub(crate) fn take_published(&self) -> bool {
        self.has_published.swap(false, AcqRel)
    }
}
