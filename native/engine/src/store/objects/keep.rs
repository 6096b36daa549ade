//! Keeping large objects in memory while they are in use.
//!
//! Evicting a large object frees much, but its next command reads all of it again. In LRU order
//! that would happen again and again to one that exceeds the budget, or competes with a stream of
//! other keys. So the largest object in use is *kept*, and so is any large one that had to be
//! loaded again soon after its last use. Eviction passes over them.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use crate::base::sort::sort_by_key;
use crate::keyspace::chains::Chain;
use crate::store::core::Core;

/// An object is large from the budget divided by this. Reloading a smaller one costs little
/// compared with loading the others that displaced it.
const LARGE_PART: u64 = 128;
const MIN_LARGE: u64 = 64 << 10;
/// Kept objects may take this many quarters of the memory for objects and records.
pub(super) const KEPT_QUARTERS: u64 = 3;
/// This many objects are kept even if they take more: up to `MAX_TOLERATED_BYTES` in all, or if
/// each exceeds the budget, which no eviction could then restore.
const ALWAYS_KEPT: usize = 4;
const MAX_TOLERATED_BYTES: u64 = 32 << 20;
/// An object counts as in use for the minimum time after a command, plus a second per
/// `BYTES_PER_SECOND` up to the maximum, so that reloading takes a small part of the time.
const MIN_IN_USE_S: u32 = 2;
const MAX_IN_USE_S: u32 = 30;
const BYTES_PER_SECOND: u64 = 4 << 20;
/// An object that is reloaded after a pause up to this long counts as in use for twice the pause.
const MAX_PAUSE_S: u32 = 300;
/// Time between two warnings, and the bytes of a key that one shows.
const WARNING_INTERVAL_S: u32 = 10;
const MAX_SHOWN_KEY_BYTES: usize = 128;
/// Maximum number of queued warnings.
const MAX_WARNINGS: usize = 64;

/// A large object in memory.
struct LargeObject {
    shard: usize,
    space: u32,
    handle: u32,
    stamp: u64,
    bytes: u64,
    idle_s: u32,
    is_in_use: bool,
    was_reloaded: bool,
    is_kept: bool,
    is_reported: bool,
}

impl Chain {
    /// Records that the object is being loaded. Call it before the time of use is updated.
    pub(super) fn note_load(&mut self, now_s: u32) {
        let pause_s = now_s.saturating_sub(self.used_s());
        let is_reload = self.was_evicted && pause_s <= MAX_PAUSE_S;
        let in_use_s = (2 * (pause_s.min(MAX_PAUSE_S) + 1)) as u16;
        self.in_use_s = if is_reload { self.in_use_s.max(in_use_s) } else { 0 };
    }

    fn is_in_use(&self, idle_s: u32) -> bool {
        let for_size = (self.heap() as u64 / BYTES_PER_SECOND).min(MAX_IN_USE_S.into()) as u32;
        idle_s < (MIN_IN_USE_S + for_size).min(MAX_IN_USE_S).max(self.in_use_s.into())
    }
}

impl Core {
    /// Decides which objects are kept, and warns of those that exceed the budget.
    pub(crate) fn keep_objects_in_use(&self) {
        let (_alone, budget) =
            (self.collections.objects().choosing.lock(), self.residency.memory().max());
        self.collections.objects().heap.set_min_large(self.min_large());
        let mut large = self.large_objects();
        sort_by_key(&mut large, |it| (it.idle_s, !it.is_kept, Reverse(it.bytes)));
        let in_use = large.iter().enumerate().filter(|(_, it)| it.is_in_use);
        let largest = in_use.max_by_key(|(_, it)| (it.bytes, it.is_kept)).map(|(at, _)| at);
        let share = self.collections.objects().capacity() / 4 * KEPT_QUARTERS;
        let (mut count, mut bytes) = (0, 0);
        for (at, object) in large.iter().enumerate() {
            let is_wanted = object.is_in_use && (object.was_reloaded || largest == Some(at));
            let total = bytes + object.bytes;
            let is_tolerated = count == 0 || total <= MAX_TOLERATED_BYTES || object.bytes > budget;
            let keeps = is_wanted && (total <= share || count < ALWAYS_KEPT && is_tolerated);
            if keeps {
                (count, bytes) = (count + 1, bytes + object.bytes);
            }
            if keeps != object.is_kept {
                self.with_chain(object, |chain| chain.is_kept = keeps);
            }
        }
        self.collections.objects().set_kept(bytes);
        large.retain(|it| it.bytes > budget);
        self.collections.objects().oversized.store(large.len() as u64, Ordering::Relaxed);
        for object in large.iter().filter(|it| !it.is_reported) {
            self.report_oversized(object, budget);
        }
        self.log_next_warning();
    }

    fn min_large(&self) -> u64 {
        (self.residency.memory().max() / LARGE_PART).max(MIN_LARGE)
    }

    /// Whether an object of this size may be kept.
    pub(super) fn is_large(&self, bytes: u64) -> bool {
        bytes >= self.min_large()
    }

    fn large_objects(&self) -> Vec<LargeObject> {
        let (now_s, mut large) = (self.time.now_s(), Vec::new());
        for (number, shard) in self.keyspace.shards().iter().enumerate() {
            for space in &shard.read().spaces {
                large.extend(space.chains.large().map(|(handle, chain)| {
                    let idle_s = now_s.saturating_sub(chain.used_s());
                    LargeObject {
                        shard: number,
                        space: space.id,
                        handle,
                        stamp: chain.stamp(),
                        bytes: chain.heap() as u64,
                        idle_s,
                        is_in_use: chain.is_in_use(idle_s),
                        was_reloaded: chain.in_use_s > 0,
                        is_kept: chain.is_kept,
                        is_reported: chain.is_reported,
                    }
                }));
            }
        }
        large
    }

    /// Calls `act` with the object's chain, if that still exists.
    fn with_chain(&self, object: &LargeObject, act: impl FnOnce(&mut Chain)) {
        let mut shard = self.keyspace.shards()[object.shard].write();
        let space = shard.spaces.iter_mut().find(|space| space.id == object.space);
        if let Some(chain) = space.and_then(|it| it.chains.with_stamp(object.handle, object.stamp))
        {
            act(chain);
        }
    }

    /// Queues a warning that names the key, once. The object may be gone when its turn comes.
    fn report_oversized(&self, object: &LargeObject, budget: u64) {
        self.with_chain(object, |chain| {
            let mut warnings = self.collections.objects().warnings.lock();
            // A value that is about to get pages needs nothing from the operator.
            let shrinks = self.needs_pages(chain) || chain.journal().is_some();
            if shrinks || warnings.len() >= MAX_WARNINGS {
                return;
            }
            chain.is_reported = true;
            let key = chain.key[..chain.key.len().min(MAX_SHOWN_KEY_BYTES)].escape_ascii();
            warnings.push_back(format!(
                "the value of the key \"{key}\" takes {} bytes of memory, more than the budget of \
                 {budget} bytes, and stays in memory while it is in use. Split it into several \
                 keys or raise FERRICSTORE_MAX_MEMORY",
                object.bytes
            ));
        });
    }

    /// Logs the oldest warning, unless another one was just logged.
    fn log_next_warning(&self) {
        let now_s = self.time.now_s();
        if now_s < self.collections.objects().next_warning_s.load(Ordering::Relaxed) {
            return;
        }
        let Some(text) = self.collections.objects().warnings.lock().pop_front() else { return };
        self.collections
            .objects()
            .next_warning_s
            .store(now_s + WARNING_INTERVAL_S, Ordering::Relaxed);
        ::log::error!("{text}");
    }
}
