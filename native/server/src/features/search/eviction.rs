//! Makes room in full indexes by evicting their documents, if the server has an eviction policy.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::eviction::Eviction;
use ferric_commands::notifications::Events;
use ferric_commands::{Fault, Rerun, slot};
use ferric_engine::{Access, Engine};
use ferric_runtime::time;

use super::Search;
use super::index::BATCH_KEYS;

/// Documents that are evicted between two measurements of the indexes.
const MAX_ROUND_VICTIMS: u64 = 64;
/// Rounds of one call.
const MAX_ROUNDS: usize = 8;
/// Candidates for each victim, per unit of `maxmemory-samples`.
const CANDIDATES_PER_SAMPLE: usize = 2;
/// How long a round waits for the queries of an index.
const INDEX_TIMEOUT: Duration = Duration::from_millis(20);

impl Search {
    /// Whether a write that could grow an index needs [`Search::evict`].
    pub fn needs_eviction(&self, eviction: &Eviction) -> bool {
        self.memory.is_eviction_due() && eviction.has_policy()
    }

    /// Whether writes that could grow an index are refused.
    pub fn refuses_growth(&self, eviction: &Eviction) -> bool {
        match eviction.has_policy() {
            true => self.memory.is_eviction_due() && self.lacks_victims.load(Relaxed),
            false => self.memory.is_full(),
        }
    }

    /// Whether clients' writes to full indexes evict documents.
    pub fn evicts(&self, engine: &Engine) -> bool {
        self.store.get().is_some_and(|it| it.config.eviction().has_policy()) && !engine.has_source()
    }

    /// Notes that a key arrives from another group, which must not evict others.
    pub fn note_moved_key(&self, engine: &Engine, db: u16, key: &[u8]) {
        if self.is_active() && self.covering(db, key, |_| true).is_some() {
            self.memory.note_import(engine);
        }
    }

    /// Evicts a bounded number of documents, unless another thread does so. The thread must be
    /// allowed to block.
    pub fn evict(&self, access: &mut Access<'_>, eviction: &Eviction, events: &Events<'_>) {
        let (Some(engine), Some(_turn)) = (self.engine(), self.evicting.try_lock()) else { return };
        // A store that replicates another server keeps all keys.
        let rounds = if access.has_source() { 0 } else { MAX_ROUNDS };
        for _ in 0..rounds {
            // After a fault the next write tries again, and waits if the backlog grows meanwhile.
            if !self.evict_round(&engine, access, eviction, events).unwrap_or(false) {
                return;
            }
        }
    }

    /// Returns whether it has evicted documents.
    fn evict_round(
        &self,
        engine: &Engine,
        access: &mut Access<'_>,
        eviction: &Eviction,
        events: &Events<'_>,
    ) -> Result<bool, Fault> {
        let registry = self.registry.load_full();
        let indexes = || registry.live().filter(|live| !live.is_in_build());
        let (mut documents, busy) = (0, || Fault::Rerun(Rerun::Contended));
        let mut evictable = 0;
        let deadline = || time::now() + INDEX_TIMEOUT;
        // Earlier deletions count only once the indexes have read them.
        for live in indexes() {
            let mut contents = live.write_contents(access, deadline()).ok_or_else(busy)?;
            let batches = live.backlog.lock().len().div_ceil(BATCH_KEYS);
            for _ in 0..batches {
                match live.update(&mut contents, engine, access) {
                    // An unreadable document fails the queries of its index, but not the others.
                    Ok(_) | Err(Fault::Error(_)) => (),
                    Err(fault) => return Err(fault),
                }
            }
            documents += contents.index.key_count();
            if eviction.is_evictable(live.db) {
                evictable += contents.index.key_count();
            }
        }
        self.memory.publish(engine);
        let document_bytes = (self.memory.bytes() / documents.max(1) as u64).max(1);
        let count = self.memory.owed_bytes().div_ceil(document_bytes).min(MAX_ROUND_VICTIMS);
        if count == 0 {
            return Ok(false);
        }
        let wanted = count as usize * eviction.samples() * CANDIDATES_PER_SAMPLE;
        let mut candidates: Vec<(u16, Arc<[u8]>)> = Vec::new();
        for live in indexes().filter(|live| eviction.is_evictable(live.db)) {
            let contents = live.read_contents(access, deadline()).ok_or_else(busy)?;
            let share = (wanted * contents.index.key_count()).div_ceil(evictable.max(1));
            let keys = contents.index.sample_keys(share, eviction.is_volatile());
            candidates.extend(keys.into_iter().map(|key| (live.db, key)));
        }
        self.lacks_victims.store(candidates.is_empty(), Relaxed);
        if !candidates.is_empty() && !self.has_evicted.swap(true, Relaxed) {
            log::warn!(
                "search indexes take half of the memory budget, so maxmemory-policy {} evicts \
                 their documents; drop an index or raise FERRICSTORE_MAX_MEMORY to keep them",
                eviction.policy().name
            );
        }
        let shards = engine.shards() as u16;
        let keys =
            candidates.iter().map(|(db, it)| access.key(*db, slot::shard_of(it, shards), it));
        let keys: Vec<_> = keys.collect();
        Ok(eviction.evict_among(access, events, &keys, count as usize)? > 0)
    }
}
