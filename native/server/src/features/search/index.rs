//! One index on one node, and how changed keys enter it.
//!
//! For every key that is not in the backlog, the index has the current value. Keys leave the
//! backlog only under the write lock of the contents.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use ferric_commands::{Fault, Outcome};
use ferric_engine::{Access, Engine, Lsn};
use ferric_runtime::sync::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use ferric_search::{Definition, Index, Stamp};

use super::backlog::{Backlog, Building, Shortage};
use super::definitions::StoredIndex;
use super::documents::{Fields, Reader, Value};
use super::memory::{Cause, Memory};

/// Keys that are read between two checks of the time, and fetched from disk together.
pub const BATCH_KEYS: usize = 256;
/// How far the clock may be set back before expired keys are looked for again. The engine's time
/// stands still for this long.
const CLOCK_TOLERANCE_MS: u64 = 1000;
/// One backlog may take the memory that is left divided by this.
const HEADROOM_DIVISOR: usize = 4;
/// How long the indexer waits for running queries. New ones queue up behind it meanwhile.
const BACKGROUND_TIMEOUT: Duration = Duration::from_millis(10);

/// An index that follows its keys.
pub struct LiveIndex {
    pub id: u64,
    pub db: u16,
    pub name: Vec<u8>,
    pub definition: Arc<Definition>,
    pub backlog: Mutex<Backlog>,
    /// Locked before shards, except by a transaction, which gives up after a timeout.
    pub contents: RwLock<Contents>,
    /// The number of transactions that wait for the contents.
    pub(super) transactions: AtomicUsize,
    pub memory: Arc<Memory>,
    /// This index's part of `memory`.
    bytes: AtomicUsize,
    /// Its memory counts as that of a build. Like `bytes`, it changes under the contents' lock.
    is_in_build: AtomicBool,
    /// It has been complete on this node, perhaps before a restart.
    pub was_built: AtomicBool,
    /// It fits only without the index that it replaces.
    pub displaces_predecessor: AtomicBool,
    /// Counts the committed writes of its keys, and the flushes and swaps of its database.
    pub writes: AtomicU64,
}

pub struct Contents {
    pub index: Index,
    /// If the index equals a state of the database: the number of changes in that state.
    pub consistent_at: Option<u64>,
    /// The log position that the documents depend on, and the absence of others.
    pub depends_on: Lsn,
    /// The latest time at which keys may have been left out as expired.
    pub judged_ms: u64,
    /// The version of the documents that have been read since the last scan began.
    pub scan_version: u64,
    /// Counts the modifications, to tell whether the saved copy is current.
    pub revision: u64,
    /// Set during a modification, and therefore after a panic in one.
    is_torn: bool,
    /// Documents have been left out for lack of memory.
    is_incomplete: bool,
    /// That is why the next scan has been requested.
    pub was_overrun: bool,
}

impl Contents {
    /// Modifies the index.
    pub fn modify<R>(&mut self, change: impl FnOnce(&mut Index) -> R) -> R {
        let was_torn = std::mem::replace(&mut self.is_torn, true);
        let result = change(&mut self.index);
        (self.is_torn, self.revision) = (was_torn, self.revision + 1);
        result
    }

    pub fn has_due(&self, now_ms: u64) -> bool {
        self.index.due(now_ms).next().is_some()
    }

    /// Whether a query that needs this many changes can use the index as it is.
    pub(super) fn is_current(&self, changes: u64, engine: &Engine, access: &Access<'_>) -> bool {
        self.consistent_at >= Some(changes)
            && !self.has_due(access.expiry_clock_ms())
            && !self.needs_scan(engine)
    }

    /// Whether only a scan can make the index right.
    pub fn needs_scan(&self, engine: &Engine) -> bool {
        self.is_torn
            || self.is_incomplete
            || engine.clock_ms() + CLOCK_TOLERANCE_MS < self.judged_ms
    }
}

impl LiveIndex {
    pub fn new(
        stored: &StoredIndex,
        definition: Arc<Definition>,
        memory: &Arc<Memory>,
    ) -> LiveIndex {
        let contents = Contents {
            index: Index::new(Arc::clone(&definition)),
            consistent_at: None,
            depends_on: 0,
            judged_ms: 0,
            scan_version: 0,
            revision: 0,
            is_torn: false,
            is_incomplete: false,
            was_overrun: false,
        };
        LiveIndex {
            id: stored.id,
            db: stored.db,
            name: stored.name.clone(),
            definition,
            backlog: Mutex::new(Backlog::new()),
            contents: RwLock::new(contents),
            transactions: AtomicUsize::new(0),
            memory: Arc::clone(memory),
            bytes: AtomicUsize::new(0),
            is_in_build: AtomicBool::new(true),
            was_built: AtomicBool::new(false),
            displaces_predecessor: AtomicBool::new(false),
            writes: AtomicU64::new(0),
        }
    }

    pub fn building(&self) -> Option<Building> {
        self.backlog.lock().building()
    }

    /// Whether its backlog is so long that writers have to wait.
    pub fn is_lagging(&self) -> bool {
        self.backlog.lock().is_long()
    }

    /// A reader of changed keys.
    pub(super) fn reader(&self, engine: &Engine) -> Reader<'_> {
        Reader {
            db: self.db,
            shards: engine.shards() as u16,
            key_type: self.definition.key_type(),
            touches: false,
            transactions: &self.transactions,
            expects_documents: false,
            has_fetched: false,
        }
    }

    pub(super) fn indexed_fields(&self) -> Fields {
        Fields::of(Some(self.definition.hash_fields()))
    }

    /// Waits for the contents outside the epoch. Their holder may be fetching documents, for which
    /// the read cache must be able to reuse memory.
    pub(super) fn read_contents(
        &self,
        access: &mut Access<'_>,
        deadline: Instant,
    ) -> Option<RwLockReadGuard<'_, Contents>> {
        let wait = || self.contents.try_read_until(deadline);
        self.contents.try_read().or_else(|| access.unpinned(wait))
    }

    /// Like [`LiveIndex::read_contents`], for a change.
    pub(super) fn write_contents(
        &self,
        access: &mut Access<'_>,
        deadline: Instant,
    ) -> Option<RwLockWriteGuard<'_, Contents>> {
        access.unpinned(|| self.contents.try_write_until(deadline))
    }

    /// Locks the contents for background work, unless that would make queries wait for long.
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, Contents>> {
        self.contents.try_write_for(BACKGROUND_TIMEOUT)
    }

    /// The name, for messages.
    pub fn display_name(&self) -> String {
        self.name.escape_ascii().to_string()
    }

    /// The message for [`Building::OutOfMemory`].
    pub fn lacks_memory(&self) -> String {
        format!(
            "index {} is incomplete, because it does not fit in the memory budget: delete keys \
             with DEL, drop an index without DD, or raise FERRICSTORE_MAX_MEMORY",
            self.display_name()
        )
    }

    /// The message for [`Building::Failed`].
    pub fn failure(&self, Shortage { needed_bytes, other_bytes }: Shortage) -> String {
        let mebibytes = |bytes: u64| bytes.div_ceil(1 << 20);
        format!(
            "index {} is incomplete, because it does not fit in the memory budget: it needs about \
             {} MiB, and other indexes take {} MiB; raise FERRICSTORE_MAX_MEMORY to at least {}mb, \
             drop an index without DD, or delete keys with DEL",
            self.display_name(),
            mebibytes(needed_bytes),
            mebibytes(other_bytes),
            2 * mebibytes(needed_bytes + other_bytes),
        )
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed) as u64
    }

    pub fn is_in_build(&self) -> bool {
        self.is_in_build.load(Relaxed)
    }

    /// Moves its memory to that of the builds, or back.
    pub fn set_in_build(&self, contents: &mut Contents, engine: &Engine, is_in_build: bool) {
        if self.is_in_build() != is_in_build {
            self.memory.replace(self.bytes.swap(0, Relaxed), 0, self.build_or(Cause::Upkeep));
            self.is_in_build.store(is_in_build, Relaxed);
            self.note_memory(contents, engine, Cause::Upkeep);
        }
    }

    fn build_or(&self, cause: Cause) -> Cause {
        if self.is_in_build() { Cause::Build } else { cause }
    }

    /// Removes all documents. The index must not count as built before a scan.
    pub fn clear(&self, contents: &mut Contents, engine: &Engine) {
        contents.modify(|index| *index = Index::new(Arc::clone(&self.definition)));
        contents.is_incomplete = false;
        contents.consistent_at = None;
        self.note_memory(contents, engine, Cause::Upkeep);
    }

    /// Requests a scan if [`Contents::needs_scan`].
    pub fn scan_if_needed(&self, contents: &mut Contents, engine: &Engine) {
        // A paused scan starts again once it has memory.
        let is_paused = || matches!(self.building(), Some(Building::OutOfMemory(_)));
        if !contents.needs_scan(engine) || !contents.is_torn && is_paused() {
            return;
        }
        if contents.is_torn {
            contents.index = Index::new(Arc::clone(&self.definition));
        }
        contents.was_overrun = contents.is_incomplete && !contents.is_torn;
        (contents.is_torn, contents.is_incomplete) = (false, false);
        (contents.judged_ms, contents.consistent_at) = (0, None);
        self.backlog.lock().request_scan();
    }

    pub fn note_memory(&self, contents: &Contents, engine: &Engine, cause: Cause) {
        let bytes = contents.index.reserved_bytes();
        let cause = self.build_or(cause);
        self.memory.replace(self.bytes.swap(bytes, Relaxed), bytes, cause);
        self.memory.publish(engine);
        // Acknowledged writes must fit when they are indexed. Until many documents have shown how
        // large they are, only few more are accepted.
        let documents = contents.index.document_count();
        let fitting = self.memory.headroom(engine, cause)
            / HEADROOM_DIVISOR
            / (bytes / documents.max(1)).max(1);
        self.backlog.lock().set_throttle(fitting.min(documents));
    }

    /// Reads a batch of keys that have changed or expired, and returns how many. If that leaves no
    /// others, the index is consistent.
    ///
    /// # Errors
    /// A key cannot be read now. It is at the end of the backlog then.
    pub fn update(
        &self,
        contents: &mut Contents,
        engine: &Engine,
        access: &mut Access<'_>,
    ) -> Result<usize, Fault> {
        let now_ms = access.expiry_clock_ms();
        let mut keys = self.backlog.lock().take(BATCH_KEYS);
        keys.extend(contents.index.due(now_ms).take(BATCH_KEYS - keys.len()).map(Arc::from));
        self.read_keys(contents, engine, access, &keys)?;
        let backlog = self.backlog.lock();
        if backlog.len() == 0 {
            contents.consistent_at = Some(backlog.changes());
        }
        Ok(keys.len())
    }

    /// Gives the index the values of these keys. Those that cannot be read return to the backlog.
    fn read_keys(
        &self,
        contents: &mut Contents,
        engine: &Engine,
        access: &mut Access<'_>,
        keys: &[Arc<[u8]>],
    ) -> Outcome {
        if keys.is_empty() {
            return Ok(());
        }
        let (mut reader, fields) = (self.reader(engine), self.indexed_fields());
        let (mut unread, mut outcome) = (Vec::new(), Ok(()));
        self.store_values(contents, engine, |store| {
            for (number, key) in keys.iter().enumerate() {
                match reader.read(access, &keys[number..], 1, &fields) {
                    Ok(mut values) => store(key, values.pop().flatten()),
                    Err(Fault::Error(cause)) => {
                        unread.push(key);
                        outcome = Err(self.unreadable(key, &cause));
                    }
                    Err(fault) => {
                        // The failed key goes last, so that it does not hold up the others.
                        unread.extend(keys[number + 1..].iter().chain([key]));
                        self.backlog.lock().uncount_taken(keys.len() - number - 1);
                        outcome = Err(fault);
                        break;
                    }
                }
            }
        });
        contents.depends_on = contents.depends_on.max(access.depends_on());
        let mut backlog = self.backlog.lock();
        unread.into_iter().for_each(|key| backlog.add(key));
        outcome
    }

    /// Gives the index the values that `supply` passes to its argument. The caller notes the log
    /// position that they depend on.
    pub(super) fn store_values(
        &self,
        contents: &mut Contents,
        engine: &Engine,
        supply: impl FnOnce(&mut dyn FnMut(&[u8], Option<Value>)),
    ) {
        contents.consistent_at = None;
        contents.judged_ms = contents.judged_ms.max(engine.clock_ms());
        // Replicated writes, and those of a migration, are never refused.
        let headroom = self.memory.headroom(engine, self.build_or(Cause::Writes));
        let max_bytes = contents.index.reserved_bytes().saturating_add(headroom);
        // The first document shows how much memory the index needs.
        let is_full = |index: &Index| index.key_count() > 0 && index.reserved_bytes() >= max_bytes;
        let (version, mut is_incomplete) = (contents.scan_version, false);
        contents.modify(|index| {
            supply(&mut |key, value| match value {
                None => _ = index.remove(key),
                Some(value) => {
                    let after = |last_ms: u64| last_ms.saturating_add(1);
                    let ends_ms = value.expiry_ms.into_iter().chain(value.field_expiry_ms);
                    let stamp = Stamp {
                        version,
                        expires_at_ms: value.expiry_ms.map(after),
                        refresh_at_ms: ends_ms.min().map(after),
                    };
                    match value.with_source(|source| self.definition.document(key, source)) {
                        None => index.exclude(key, stamp),
                        Some(_) if is_full(index) && index.stamp(key).is_none() => {
                            is_incomplete = true;
                        }
                        Some(document) => index.put(key, document, stamp),
                    }
                }
            });
        });
        contents.is_incomplete |= is_incomplete;
        self.note_memory(contents, engine, Cause::Writes);
    }

    fn unreadable(&self, key: &[u8], cause: &str) -> Fault {
        let (name, key) = (self.display_name(), key[..key.len().min(128)].escape_ascii());
        let cause = cause.trim_start_matches("ERR ");
        format!("ERR index {name} cannot read {key} ({cause}); delete or overwrite that key").into()
    }
}

impl Drop for LiveIndex {
    fn drop(&mut self) {
        self.memory.replace(self.bytes.load(Relaxed), 0, self.build_or(Cause::Upkeep));
    }
}
