//! Reads the hashes and JSON documents that indexes are made of.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::stored::{Snapshot, paged_bytes, with_elements};
use ferric_commands::{Fault, Rerun, slot};
use ferric_engine::{Access, Engine, Entry, Keep, Key, Meta, Part};
use ferric_search::{KeyType, Source};
use ferric_values::hash::{Hash, Live};
use ferric_values::json::{Document, Json};
use ferric_values::{Collection, StoredValue};

/// How long one attempt to lock a shard takes at most; see [`retry_while_locked`].
const SHARD_TIMEOUT: Duration = Duration::from_millis(1);
const MAX_LOCK_ATTEMPTS: u32 = 100;
/// Bounds the reads of a value that keeps being replaced.
const MAX_FETCHES: u32 = 100;

/// Begins to read on a thread that may block, at `now_ms` or the store's later time.
pub(super) fn enter(engine: &Engine, now_ms: u64) -> Access<'_> {
    let mut access = engine.enter(now_ms.max(engine.clock_ms()));
    access.set_blocking(true);
    access.set_lock_timeout(SHARD_TIMEOUT);
    access
}

/// Runs `attempt` until it finds its data in memory. Returns [`Rerun::Cold`] if the access may not
/// wait for the disk.
pub(crate) fn retry_until_loaded<'e, T>(
    access: &mut Access<'e>,
    mut attempt: impl FnMut(&mut Access<'e>) -> Result<T, Fault>,
) -> Result<T, Fault> {
    for attempts in 0..MAX_FETCHES {
        match attempt(access) {
            Err(Fault::Rerun(Rerun::Cold)) if access.may_block() => {
                access.wait_for_missing(attempts);
            }
            result => return result,
        }
    }
    Err(Fault::Rerun(Rerun::Contended))
}

/// Repeats `attempt` for a while if it finds a shard locked. A thread that holds an index must stop
/// as soon as `transactions` wait for that, because they hold the shards.
pub(super) fn retry_while_locked<T>(
    transactions: &AtomicUsize,
    mut attempt: impl FnMut() -> Result<T, Fault>,
) -> Result<T, Fault> {
    for _ in 1..MAX_LOCK_ATTEMPTS {
        match attempt() {
            Err(Fault::Rerun(Rerun::Contended)) if transactions.load(Relaxed) == 0 => {}
            result => return result,
        }
    }
    attempt()
}

/// Waits until the writes that have begun are complete, and returns the number of keys in `db`.
pub(super) fn wait_for_writers(engine: &Engine, db: u16) -> Result<u64, Fault> {
    let mut access = engine.enter(engine.clock_ms());
    access.set_lock_timeout(SHARD_TIMEOUT * MAX_LOCK_ATTEMPTS);
    Ok(access.try_len(db)?)
}

/// A copy of a key's value, which can be used without locks.
pub(super) struct Value {
    contents: Contents,
    /// The last millisecond in which the key exists.
    pub(super) expiry_ms: Option<u64>,
    /// The same for the hash field that expires first.
    pub(super) field_expiry_ms: Option<u64>,
}

enum Contents {
    /// Names and values in turn, and where each ends.
    Hash(Vec<u8>, Vec<usize>),
    Json(Json),
}

impl Value {
    pub(super) fn with_source<R>(&self, read: impl FnOnce(Source<'_>) -> R) -> R {
        match &self.contents {
            Contents::Json(json) => read(Source::Json(json)),
            Contents::Hash(bytes, ends) => {
                let mut start = 0;
                let mut next = |end| &bytes[std::mem::replace(&mut start, end)..end];
                let pairs = ends.chunks_exact(2).map(|ends| (next(ends[0]), next(ends[1])));
                read(Source::Hash(&pairs.collect::<Vec<_>>()))
            }
        }
    }
}

/// What to read of each key.
pub(super) struct Reader<'a> {
    pub(super) db: u16,
    pub(super) shards: u16,
    pub(super) key_type: KeyType,
    /// Selects the fields of a hash.
    pub(super) wants_field: &'a dyn Fn(&[u8]) -> bool,
    /// Whether a read counts as a use of the key.
    pub(super) touches: bool,
    /// See [`retry_while_locked`].
    pub(super) transactions: &'a AtomicUsize,
    /// Keys from the current one on that have been fetched together. They are not fetched together
    /// again, because a small cache would evict them each time.
    pub(super) read_ahead: usize,
}

impl Reader<'_> {
    fn key<'k>(&self, access: &Access<'_>, name: &'k [u8]) -> Key<'k> {
        access.key(self.db, slot::shard_of(name, self.shards), name)
    }

    /// The key's value, or `None` if it is missing or of another type. If the value is on disk,
    /// those of the `following` keys are fetched with it.
    ///
    /// The key's shard is always locked. A writer adds all its keys to the backlog before it
    /// unlocks, so the backlog is complete for every write that this function has seen.
    pub(super) fn read<'k>(
        &mut self,
        access: &mut Access<'_>,
        name: &[u8],
        following: impl Iterator<Item = &'k [u8]> + Clone,
    ) -> Result<Option<Value>, Fault> {
        self.read_ahead = self.read_ahead.saturating_sub(1);
        retry_until_loaded(access, |access| {
            let value = retry_while_locked(self.transactions, || self.read_resident(access, name));
            if matches!(value, Err(Fault::Rerun(Rerun::Cold))) && self.read_ahead == 0 {
                self.read_ahead = 1;
                access.read_ahead(|access| {
                    for name in following.clone() {
                        access.look_for(&self.key(access, name), Part::Value);
                        if access.is_fetch_full() {
                            break;
                        }
                        self.read_ahead += 1;
                    }
                });
            }
            value
        })
    }

    fn read_resident(&self, access: &mut Access<'_>, name: &[u8]) -> Result<Option<Value>, Fault> {
        let (key, now_ms) = (self.key(access, name), access.expiry_clock_ms());
        if now_ms == 0 || access.is_clock_steady() {
            return self.read_at(access, key, now_ms);
        }
        // A lookup deletes an expired key. After a jump of the clock, that would be every key of
        // the index that has a TTL, although the engine itself waits for the clock to settle.
        access.set_replaying(true);
        let value = self.read_at(access, key, now_ms);
        access.set_replaying(false);
        value
    }

    fn read_at(
        &self,
        access: &mut Access<'_>,
        key: Key<'_>,
        now_ms: u64,
    ) -> Result<Option<Value>, Fault> {
        let mut locked = access.acquire(&key)?;
        let is_document = |meta: Meta| {
            meta.kind == kind_of(self.key_type) && !(1..now_ms).contains(&meta.end_ms())
        };
        if !locked.value_info(&key)?.is_some_and(|info| is_document(info.meta)) {
            return Ok(None);
        }
        let entry = if self.touches { locked.get(&key)? } else { locked.peek(&key)? };
        let Some(entry) = entry else { return Ok(None) };
        if paged_bytes(&entry).is_some() {
            return locked.read_pages(&key, Keep::Pages, |entry, pages| {
                with_elements::<Hash, _>(Some(entry), pages, |hash| {
                    Ok(hash.and_then(|hash| self.copy_hash(&entry, hash.view.live(now_ms))))
                })
            })?;
        }
        let Some(snapshot) = Snapshot::of_large(&entry) else { return self.copy(entry, now_ms) };
        drop(locked);
        self.copy(snapshot.entry(), now_ms)
    }

    fn copy(&self, entry: Entry<'_>, now_ms: u64) -> Result<Option<Value>, Fault> {
        if self.key_type == KeyType::Hash {
            return Ok(self.copy_hash(&entry, StoredValue::<Hash>::of(entry)?.view.live(now_ms)));
        }
        let contents = Contents::Json(StoredValue::<Document>::of(entry)?.view.to_json()?);
        Ok(Some(Value { contents, expiry_ms: expiry_of(&entry), field_expiry_ms: None }))
    }

    /// `None` if all fields have expired.
    fn copy_hash(&self, entry: &Entry<'_>, live: Live<'_>) -> Option<Value> {
        let (mut bytes, mut ends, mut is_empty) = (Vec::new(), Vec::new(), true);
        let mut first_expiry_ms = u64::MAX;
        live.for_each(|name, field| {
            is_empty = false;
            if field.expiry_ms != 0 {
                first_expiry_ms = first_expiry_ms.min(field.expiry_ms);
            }
            if (self.wants_field)(name) {
                for part in [name, field.value] {
                    bytes.extend_from_slice(part);
                    ends.push(bytes.len());
                }
            }
        });
        (!is_empty).then(|| Value {
            contents: Contents::Hash(bytes, ends),
            expiry_ms: expiry_of(entry),
            field_expiry_ms: Some(first_expiry_ms).filter(|ms| *ms != u64::MAX),
        })
    }
}

/// The type tag of the values that an index covers.
pub(super) fn kind_of(key_type: KeyType) -> u8 {
    match key_type {
        KeyType::Hash => Hash::KIND as u8,
        KeyType::Json => Document::KIND as u8,
    }
}

fn expiry_of(entry: &Entry<'_>) -> Option<u64> {
    Some(entry.meta.end_ms()).filter(|ms| *ms != 0)
}
