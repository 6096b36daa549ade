//! A collection under a mutex, which readers skip while it is empty.

use crate::base::sync::{AtomicBool, Mutex, MutexGuard, Ordering};

/// Aligned to 128 bytes because processors fetch cache lines in pairs.
#[derive(Default)]
#[repr(align(128))]
pub struct Sparse<C> {
    /// Written under the mutex, so that a removal cannot hide a later addition.
    has_any: AtomicBool,
    items: Mutex<C>,
}

impl<C> Sparse<C>
where
    for<'c> &'c C: IntoIterator,
{
    /// Whether it is empty. That reflects every change which precedes the call through another
    /// lock, such as a shard's.
    #[inline]
    pub fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Acquire)
    }

    /// Locks the collection for reading, unless it [is empty](Sparse::is_empty).
    #[inline]
    pub fn read(&self) -> Option<MutexGuard<'_, C>> {
        (!self.is_empty()).then(|| self.items.lock())
    }

    pub fn change<R>(&self, change: impl FnOnce(&mut C) -> R) -> R {
        let mut items = self.items.lock();
        let result = change(&mut items);
        self.has_any.store((&*items).into_iter().next().is_some(), Ordering::Release);
        result
    }
}
