//! Pinned values. They stay readable in place after their batch has ended, so that a large reply
//! need not be copied before it is sent.

use crossbeam_epoch::Guard;

use super::{Access, Entry, Key};
use crate::keyspace::object::Object;
use crate::store::core::Core;

/// The bytes of a pinned value. No store reclaims memory while it exists, so its holder must not
/// block.
pub struct PinnedValue<'e> {
    bytes: *const [u8],
    /// The snapshot that has the bytes, unless they are in a record.
    snapshot: Option<Box<dyn Object>>,
    guard: Guard,
    core: &'e Core,
}

impl PinnedValue<'_> {
    /// The value's bytes.
    pub fn bytes(&self) -> &[u8] {
        // SAFETY: the bytes are in a record that no longer changes. It was found under a pin of the
        // epoch that `guard` has continued without a gap, and its store outlives `self`. Or
        // they belong to `snapshot`, which is on the heap and is never changed.
        unsafe { &*self.bytes }
    }

    /// Rebinds the value to the lifetime of `core`, if it came from that store.
    pub(crate) fn of(self, core: &Core) -> Option<PinnedValue<'_>> {
        let PinnedValue { bytes, snapshot, guard, .. } = self;
        std::ptr::eq(self.core, core).then_some(PinnedValue { bytes, snapshot, guard, core })
    }
}

impl<'e> Access<'e> {
    /// Pins the key's value for [`Access::take_pinned`] and returns its length. Requires that
    /// `is_wanted` accepts the value, and that it is readable without a lock or is an object only
    /// because its metadata has changed. Notes no access to the key.
    pub fn pin_value(
        &mut self,
        key: &Key<'_>,
        is_wanted: impl FnOnce(&Entry<'_>) -> bool,
    ) -> Option<usize> {
        if self.is_in_transaction() || self.reads_under_lock() {
            return None;
        }
        let core = self.core;
        let (bytes, snapshot) = match self.find_immutable(key) {
            Some((entry, depends)) => {
                let bytes = is_wanted(&entry).then_some(std::ptr::from_ref(entry.value))?;
                self.depends = self.depends.max(depends);
                (bytes, None)
            }
            None => {
                // A snapshot of a value that is updated in place would force its next update to
                // copy it.
                let is_plain =
                    |it: &Entry<'_>| !core.collections.codec().is_object(it.meta, it.value.len());
                let snapshot = self.read(key, false, |entry| {
                    entry.filter(|it| is_plain(it) && is_wanted(it))?.object?.snapshot()
                });
                // The caller meets an error again when it reads the value itself.
                let snapshot = snapshot.ok()??;
                (std::ptr::from_ref(snapshot.bytes()), Some(snapshot))
            }
        };
        self.pinned = Some(PinnedValue { bytes, snapshot, guard: crossbeam_epoch::pin(), core });
        Some(bytes.len())
    }

    /// Takes the most recently pinned value.
    pub fn take_pinned(&mut self) -> Option<PinnedValue<'e>> {
        self.pinned.take()
    }
}
