//! The script cache, keyed by SHA-1. The cost of adding a script does not depend on the cache's
//! size.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::{ArcSwapOption, Guard};
use ferric_lua::{Digest, DigestBuildHasher};
use ferric_runtime::random::HashMap;

use super::Script;

/// Beyond this many scripts from EVAL, or the cache's memory, one that has not been used recently is
/// evicted, as in Redis since 7.4. Scripts from SCRIPT LOAD stay.
const MAX_EVALUATED: usize = 500;

/// Scripts by their digests.
#[derive(Default)]
pub(super) struct ScriptCache {
    scripts: HashMap<Digest, Arc<Script>, DigestBuildHasher>,
    /// The eviction queue: scripts from EVAL. It includes those that SCRIPT LOAD has pinned since.
    evaluated: VecDeque<Arc<Script>>,
    /// The number of queued scripts that SCRIPT LOAD has not pinned.
    unloaded: usize,
    /// Memory of all scripts, in bytes.
    bytes: usize,
    /// The part of it that SCRIPT LOAD has pinned.
    pinned_bytes: usize,
    /// The number of scripts that have been evicted.
    pub(super) evicted: u64,
    pub(super) published: Arc<Published>,
}

impl ScriptCache {
    pub(super) fn get(&self, digest: &Digest) -> Option<&Arc<Script>> {
        self.scripts.get(digest)
    }

    pub(super) fn all(&self) -> Vec<Arc<Script>> {
        self.scripts.values().cloned().collect()
    }

    /// The number of scripts, and their memory in bytes.
    pub(super) fn statistics(&self) -> (usize, usize) {
        (self.scripts.len(), self.bytes)
    }

    /// Adds an evictable script. Returns the cached one if another thread has added it meanwhile.
    ///
    /// # Errors
    /// The script, if the pinned ones leave too little of `max_bytes`.
    pub(super) fn add(
        &mut self,
        script: Script,
        max_bytes: usize,
    ) -> Result<Arc<Script>, Arc<Script>> {
        if let Some(known) = self.scripts.get(&script.digest) {
            return Ok(Arc::clone(known));
        }
        let script = Arc::new(script);
        if self.pinned_bytes + script.bytes() > max_bytes {
            script.forgotten.store(true, Relaxed);
            return Err(script);
        }
        while !self.evaluated.is_empty()
            && (self.unloaded >= MAX_EVALUATED || self.bytes + script.bytes() > max_bytes)
        {
            self.evict_one();
        }
        self.bytes += script.bytes();
        self.unloaded += 1;
        self.evaluated.push_back(Arc::clone(&script));
        self.scripts.insert(script.digest, Arc::clone(&script));
        Ok(script)
    }

    /// Removes all scripts, and returns them to be freed outside the lock.
    pub(super) fn clear(&mut self) -> ScriptCache {
        self.scripts.keys().for_each(|digest| self.published.remove(digest));
        let old = std::mem::take(self);
        self.evicted = old.evicted;
        self.published = Arc::clone(&old.published);
        old
    }

    /// Pins a script until the cache is flushed.
    pub(super) fn keep(&mut self, script: &Arc<Script>) {
        // The script may have been evicted since it was found, and another with the same text
        // added.
        if let Some(known) = self.scripts.get(&script.digest) {
            if !known.loaded.swap(true, Relaxed) {
                self.unloaded -= 1;
                self.pinned_bytes += known.bytes();
            }
            return;
        }
        script.loaded.store(true, Relaxed);
        script.forgotten.store(false, Relaxed);
        self.pinned_bytes += script.bytes();
        self.bytes += script.bytes();
        self.scripts.insert(script.digest, Arc::clone(script));
    }

    /// Evicts the first script that is neither pinned nor used since it was queued. Used scripts go
    /// to the back of the queue.
    fn evict_one(&mut self) {
        while let Some(script) = self.evaluated.pop_front() {
            if script.loaded.load(Relaxed) {
                continue;
            }
            if script.used.swap(false, Relaxed) {
                self.evaluated.push_back(script);
                continue;
            }
            self.scripts.remove(&script.digest);
            self.published.remove(&script.digest);
            script.forgotten.store(true, Relaxed);
            self.bytes -= script.bytes();
            self.unloaded -= 1;
            self.evicted += 1;
            return;
        }
    }
}

impl Drop for ScriptCache {
    fn drop(&mut self) {
        self.scripts.values().for_each(|script| script.forgotten.store(true, Relaxed));
    }
}

/// A reference to a script that usually leaves its count alone, which all threads would write.
pub struct ScriptRef(Guard<Option<Arc<Script>>>);

impl ScriptRef {
    fn load_if(slot: &ArcSwapOption<Script>, is_it: impl Fn(&Script) -> bool) -> Option<ScriptRef> {
        Some(slot.load()).filter(|found| found.as_deref().is_some_and(is_it)).map(ScriptRef)
    }
}

impl From<Arc<Script>> for ScriptRef {
    fn from(script: Arc<Script>) -> ScriptRef {
        ScriptRef(Guard::from_inner(Some(script)))
    }
}

impl Deref for ScriptRef {
    type Target = Arc<Script>;

    #[inline]
    fn deref(&self) -> &Arc<Script> {
        self.0.as_ref().expect("checked when it was made")
    }
}

/// Cached scripts that are found by digest without the cache's lock. They are added under its read
/// lock and removed under its write lock, so none outlives its entry there.
#[derive(Default)]
pub(super) struct Published([[Slots; 16]; 16]);

type Slots = [ArcSwapOption<Script>; 4];

impl Published {
    fn slots(&self, digest: &Digest) -> &Slots {
        let all = self.0.as_flattened();
        &all[DigestBuildHasher::default().hash_one(digest) as usize % all.len()]
    }

    pub(super) fn find(&self, digest: &Digest) -> Option<ScriptRef> {
        self.slots(digest)
            .iter()
            .find_map(|slot| ScriptRef::load_if(slot, |it| it.digest == *digest))
    }

    /// Does nothing if its slots are taken: replacing a script costs more than the lock.
    pub(super) fn add(&self, script: &Arc<Script>) {
        if let Some(free) = self.slots(&script.digest).iter().find(|slot| slot.load().is_none()) {
            free.store(Some(Arc::clone(script)));
        }
    }

    fn remove(&self, digest: &Digest) {
        for slot in self.slots(digest) {
            if ScriptRef::load_if(slot, |it| it.digest == *digest).is_some() {
                slot.store(None);
            }
        }
    }
}

/// The scripts that EVAL has run recently, which are found by text without computing a digest.
pub(super) struct Recent([ArcSwapOption<Script>; Recent::SLOTS]);

impl Recent {
    const SLOTS: usize = 64;

    pub(super) fn new() -> Recent {
        Recent(std::array::from_fn(|_| ArcSwapOption::empty()))
    }

    /// The slot for a text, by its length and middle byte, because scripts tend to begin and end
    /// alike.
    fn slot(&self, source: &[u8]) -> &ArcSwapOption<Script> {
        let middle = source.get(source.len() / 2).copied().unwrap_or_default();
        &self.0[(source.len() + 7 * usize::from(middle)) % Recent::SLOTS]
    }

    /// The script with this text, if it is recent and still cached.
    pub(super) fn find(&self, source: &[u8]) -> Option<ScriptRef> {
        ScriptRef::load_if(self.slot(source), |it| {
            *it.source == *source && !it.forgotten.load(Relaxed)
        })
    }

    pub(super) fn add(&self, script: &Arc<Script>) {
        /// Maximum bytes of a text. Longer scripts would retain too much memory here after their
        /// eviction.
        const MAX_SOURCE_BYTES: usize = 64 << 10;
        if script.source.len() <= MAX_SOURCE_BYTES {
            self.slot(&script.source).store(Some(Arc::clone(script)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(known: &mut ScriptCache, number: u64) -> Arc<Script> {
        let text = format!("return {number}");
        let script = Script::new(text.as_bytes(), Digest::of(text.as_bytes())).expect("a script");
        known.add(script, usize::MAX).ok().expect("there is room")
    }

    #[test]
    fn scripts_that_were_used_or_loaded_stay() {
        let (mut known, count) = (ScriptCache::default(), MAX_EVALUATED as u64);
        let (used, loaded) = (add(&mut known, 0), add(&mut known, 1));
        known.keep(&loaded);
        known.keep(&loaded);
        for number in 2..count * 3 {
            add(&mut known, number);
            used.note_use();
        }
        assert_eq!(known.statistics().0, MAX_EVALUATED + 1);
        assert!([&used, &loaded].iter().all(|script| known.get(&script.digest).is_some()));
        let oldest = Digest::of(format!("return {}", count * 2).as_bytes());
        assert!(known.get(&oldest).is_none());
        let bytes: usize = known.scripts.values().map(|script| script.bytes()).sum();
        assert_eq!(known.statistics().1, bytes);
    }

    #[test]
    fn pinning_keeps_a_script_that_was_evicted_and_added_again() {
        let (mut known, count) = (ScriptCache::default(), MAX_EVALUATED as u64);
        let found = add(&mut known, 0);
        (1..=count).for_each(|number| drop(add(&mut known, number)));
        assert!(known.get(&found.digest).is_none());
        add(&mut known, 0);
        known.keep(&found);
        (count + 1..count * 3).for_each(|number| drop(add(&mut known, number)));
        assert!(known.get(&found.digest).is_some());
    }

    #[test]
    fn a_recent_script_is_found_by_its_text_while_it_is_known() {
        let (mut known, recent) = (ScriptCache::default(), Recent::new());
        let script = add(&mut known, 7);
        assert!(recent.find(b"return 7").is_none());
        recent.add(&script);
        assert!(recent.find(b"return 7").is_some_and(|found| Arc::ptr_eq(&found, &script)));
        assert!(recent.find(b"return 8").is_none());
        drop(known);
        assert!(recent.find(b"return 7").is_none());
    }

    #[test]
    fn a_published_script_is_found_until_it_is_evicted_or_flushed() {
        let mut known = ScriptCache::default();
        let published = Arc::clone(&known.published);
        let scripts = [0, 1].map(|number| add(&mut known, number));
        let found = || scripts.each_ref().map(|it| published.find(&it.digest).is_some());
        scripts.iter().for_each(|script| published.add(script));
        assert_eq!(found(), [true, true]);
        (2..=MAX_EVALUATED as u64).for_each(|number| drop(add(&mut known, number)));
        assert_eq!(found(), [false, true]);
        known.clear();
        assert_eq!(found(), [false, false]);
    }

    #[test]
    fn a_script_is_cached_once() {
        let mut known = ScriptCache::default();
        let (first, second) = (add(&mut known, 7), add(&mut known, 7));
        assert!(Arc::ptr_eq(&first, &second));
        assert_eq!(known.statistics().0, 1);
    }
}
