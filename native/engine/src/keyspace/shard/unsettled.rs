//! Changes of a shard that are in its index, but whose consequences have yet to happen.
//!
//! - While a writer has not sent its messages, it has the shard's lock and keeps it [`Hidden`].
//! - While a key's new value is due to a blocked client, there is a [`Promise`] of that key.
//!
//! In both cases, readers take the lock instead of reading without it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, SeqCst};
use std::time::{Duration, Instant};

use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::time;

use super::View;

/// A key's hash, and a number that tells its promises apart.
type PromiseId = (u32, u64);
/// With the time at which each lapses, if it has been handed to another thread.
type Promises = BTreeMap<PromiseId, Option<Instant>>;

const MAX_WAIT: Duration = Duration::from_micros(300);

/// Aligned, so that lock-free readers keep their cache lines while nothing is unsettled.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Unsettled {
    /// The low half counts the current changes, and the high half all that there have been.
    state: AtomicU64,
    promises: Mutex<Promises>,
    ended: Condvar,
}

impl Unsettled {
    /// A lock-free lookup is valid if [`Unsettled::none_since`] accepts this afterwards.
    #[inline(always)]
    pub(crate) fn state(&self) -> u64 {
        self.state.load(Acquire)
    }

    #[inline(always)]
    pub(crate) fn none_since(&self, before: u64) -> bool {
        before as u32 == 0 && self.state() == before
    }

    #[inline(always)]
    pub(crate) fn any(&self) -> bool {
        self.state() as u32 != 0
    }

    fn begin(&self) -> u64 {
        self.state.fetch_add(1 << u32::BITS | 1, SeqCst)
    }

    fn end(&self) {
        self.state.fetch_sub(1, SeqCst);
    }

    /// Whether the key with this hash is promised, or without a hash any key.
    pub(crate) fn is_promised(&self, hash: Option<u32>) -> bool {
        self.any() && has_promise(&self.promises.lock(), hash)
    }

    /// Waits a moment for a writer that is serving such a key. False if it is still promised.
    pub(crate) fn wait(&self, hash: Option<u32>) -> bool {
        let mut promises = self.promises.lock();
        let is_being_served = |it: &mut Promises| it.range(ids(hash)).any(|(_, end)| end.is_none());
        self.ended.wait_while_for(&mut promises, is_being_served, MAX_WAIT);
        !has_promise(&promises, hash)
    }
}

fn ids(hash: Option<u32>) -> RangeInclusive<PromiseId> {
    (hash.unwrap_or(0), 0)..=(hash.unwrap_or(u32::MAX), u64::MAX)
}

fn has_promise(promises: &Promises, hash: Option<u32>) -> bool {
    promises.range(ids(hash)).any(|(_, end)| is_kept(end))
}

fn is_kept(end: &Option<Instant>) -> bool {
    end.is_none_or(|end| time::now() < end)
}

/// Keeps clients from reading a shard without its lock, until it is dropped.
pub(crate) struct Hidden<'v>(&'v Unsettled);

impl<'v> Hidden<'v> {
    pub(crate) fn new(view: &'v View) -> Hidden<'v> {
        view.unsettled.begin();
        Hidden(&view.unsettled)
    }
}

impl Drop for Hidden<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Keeps clients' commands from a key until it is dropped, except those that
/// [have priority](crate::Access::set_has_priority).
pub struct Promise {
    view: Arc<View>,
    id: PromiseId,
}

impl Promise {
    pub(crate) fn new(view: &Arc<View>, hash: u32) -> Promise {
        let id = (hash, view.unsettled.begin());
        view.unsettled.promises.lock().insert(id, None);
        Promise { view: Arc::clone(view), id }
    }

    /// Lets others use the key after this time, unless this is called again before. False if the
    /// promise has lapsed.
    pub fn limit_to(&self, duration: Duration) -> bool {
        let mut promises = self.view.unsettled.promises.lock();
        let end = promises.get_mut(&self.id).filter(|end| is_kept(end));
        end.map(|end| *end = Some(time::now() + duration)).is_some()
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        let unsettled = &self.view.unsettled;
        unsettled.promises.lock().remove(&self.id);
        unsettled.end();
        unsettled.ended.notify_all();
    }
}
