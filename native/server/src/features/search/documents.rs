//! Reads the hashes and JSON documents that indexes are made of.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::stored::{Snapshot, paged_bytes, with_elements};
use ferric_commands::{Fault, Rerun, slot};
use ferric_engine::{Access, Engine, Entry, Keep, Key, Locked, Meta, Part};
use ferric_search::{KeyType, Source};
use ferric_values::hash::{Field, Hash, Live};
use ferric_values::json::{Document, Json};
use ferric_values::{Collection, StoredValue};
use smallvec::SmallVec;

use crate::base::clock::with_steady_clock;

/// How long one attempt to lock a shard takes at most; see [`retry_while_locked`].
const SHARD_TIMEOUT: Duration = Duration::from_millis(1);
const MAX_LOCK_ATTEMPTS: u32 = 100;
/// The most documents, and their bytes, that a query reads under one hold of their shards.
pub(super) const MAX_KEYS_TOGETHER: usize = 128;
const MAX_BYTES_TOGETHER: usize = 1 << 20;
/// Fields that are longer together are copied from a snapshot, without the lock.
const MAX_LOCKED_COPY_BYTES: usize = 64 << 10;
/// A hash up to this size counts whole, which spares a second lookup of its fields.
const SMALL_HASH_BYTES: usize = 1 << 10;

/// Begins to read on a thread that may block, at `now_ms` or the store's later time.
pub fn enter(engine: &Engine, now_ms: u64) -> Access<'_> {
    let mut access = engine.enter(now_ms.max(engine.clock_ms()));
    access.set_blocking(true);
    access.set_lock_timeout(SHARD_TIMEOUT);
    access
}

/// Runs `attempt` until it finds its data in memory. Returns [`Rerun::Cold`] if the access may not
/// wait for the disk.
pub fn retry_until_loaded<'e, T>(
    access: &mut Access<'e>,
    attempt: impl FnMut(&mut Access<'e>) -> Result<T, Fault>,
) -> Result<T, Fault> {
    let may_block = access.may_block();
    let is_transient = |fault: &Fault| may_block && *fault == Fault::Rerun(Rerun::Cold);
    let outcome = access.retry_while(is_transient, attempt);
    outcome.map_err(|it| if is_transient(&it) { Fault::Rerun(Rerun::Contended) } else { it })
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
pub fn wait_for_writers(engine: &Engine, db: u16) -> Result<u64, Fault> {
    let mut access = engine.enter(engine.clock_ms());
    access.set_lock_timeout(SHARD_TIMEOUT * MAX_LOCK_ATTEMPTS);
    Ok(access.try_len(db)?)
}

/// A copy of a key's value, which can be used without locks.
pub(super) struct Value {
    contents: Contents,
    /// The last millisecond in which the key exists.
    pub(super) expiry_ms: Option<u64>,
    /// The same for the first expiry of a hash field that can change this value.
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
                let pairs =
                    ends.as_chunks::<2>().0.iter().map(|ends| (next(ends[0]), next(ends[1])));
                read(Source::Hash(&pairs.collect::<Vec<_>>()))
            }
        }
    }
}

/// The fields of a hash to read.
#[derive(PartialEq)]
pub(super) enum Fields {
    All,
    /// Sorted and distinct.
    Named(Vec<Box<[u8]>>),
}

impl Fields {
    /// `None` stands for all.
    pub(super) fn of<'n>(names: Option<impl IntoIterator<Item = &'n [u8]>>) -> Fields {
        let Some(names) = names else { return Fields::All };
        let mut fields = Fields::Named(Vec::new());
        fields.add(names);
        fields
    }

    pub fn add<'n>(&mut self, more: impl IntoIterator<Item = &'n [u8]>) {
        if let Fields::Named(names) = self {
            names.extend(more.into_iter().map(Box::from));
            names.sort_unstable();
            names.dedup();
        }
    }
}

/// A value as it is taken under its shard's lock.
pub(super) enum Taken {
    Copied(Option<Value>),
    /// Too large to be copied under the lock.
    Snapshot(Snapshot),
}

/// Reads the documents of one index.
///
/// A key's shard is always locked. A writer adds all its keys to the backlog before it unlocks, so
/// the backlog is complete for every write that a reader has seen.
pub(super) struct Reader<'a> {
    pub db: u16,
    pub(super) shards: u16,
    pub key_type: KeyType,
    /// Whether a read counts as a use of the key.
    pub(super) touches: bool,
    /// See [`retry_while_locked`].
    pub(super) transactions: &'a AtomicUsize,
    /// Whether the keys have been documents a moment ago. Otherwise a key's type is checked first,
    /// which takes another read of the disk but never loads a large value of another type.
    pub(super) expects_documents: bool,
    pub(super) has_fetched: bool,
}

impl Reader<'_> {
    fn key<'k>(&self, access: &Access<'_>, name: &'k [u8]) -> Key<'k> {
        access.key(self.db, slot::shard_of(name, self.shards), name)
    }

    /// The values that the first of `names`, and up to `max_keys` in all, have at one instant. A
    /// key that is missing or of another type has none. The other names are read ahead.
    pub fn read(
        &mut self,
        access: &mut Access<'_>,
        names: &[Arc<[u8]>],
        max_keys: usize,
        fields: &Fields,
    ) -> Result<Vec<Option<Value>>, Fault> {
        let together = &names[..names.len().min(max_keys)];
        retry_until_loaded(access, |access| {
            let values = retry_while_locked(self.transactions, || {
                with_steady_clock(access, |it, now_ms| {
                    self.read_resident(it, together, fields, now_ms)
                })
            });
            // A large value takes two fetches, of its record and of its object. Each reads ahead.
            if matches!(values, Err(Fault::Rerun(Rerun::Cold))) {
                self.has_fetched = true;
                access.read_ahead(|access| {
                    for name in names {
                        let key = self.key(access, name);
                        access.look_for(&key, Part::Value);
                        if let Fields::Named(fields) = fields {
                            fields.iter().for_each(|it| access.look_for_element_pages(&key, it));
                        }
                        if access.is_fetch_full() {
                            break;
                        }
                    }
                });
            }
            values
        })
    }

    fn read_resident(
        &self,
        access: &mut Access<'_>,
        names: &[Arc<[u8]>],
        fields: &Fields,
        now_ms: u64,
    ) -> Result<Vec<Option<Value>>, Fault> {
        let keys: Vec<Key<'_>> = names.iter().map(|name| self.key(access, name)).collect();
        let (mut locked, mut taken, mut bytes) = (access.acquire_all(&keys)?, Vec::new(), 0);
        for key in &keys {
            match self.take(&mut locked, key, fields, now_ms, &mut bytes) {
                Ok(Some(value)) => taken.push(value),
                // The first fetch may bring all the keys, so that they can be read together.
                Err(cold @ Fault::Rerun(Rerun::Cold)) if !self.has_fetched => {
                    return Err(cold);
                }
                _ if !taken.is_empty() => break,
                Err(fault) => return Err(fault),
                Ok(None) => return Ok(vec![read_paged(&mut locked, key, fields, now_ms)?]),
            }
            if bytes >= MAX_BYTES_TOGETHER {
                break;
            }
        }
        drop(locked);
        // The next call notes it again.
        drop(access.take_missing());
        taken.into_iter().map(|value| self.finish(value, fields, now_ms)).collect()
    }

    /// The values of all `names`, unless that needs a wait or more than `max_bytes`.
    pub(super) fn read_small(
        &self,
        access: &mut Access<'_>,
        names: &[Arc<[u8]>],
        fields: &Fields,
        max_bytes: usize,
    ) -> Option<Vec<Option<Value>>> {
        let keys: Vec<Key<'_>> = names.iter().map(|name| self.key(access, name)).collect();
        let values = with_steady_clock(access, |access, now_ms| {
            let mut locked = access.acquire_all(&keys).ok()?;
            let taken = self.take_all(&mut locked, names, fields, now_ms, max_bytes)?;
            drop(locked);
            taken.into_iter().map(|value| self.finish(value, fields, now_ms).ok()).collect()
        });
        drop(access.take_missing());
        values
    }

    /// The values of locked keys, unless one is not in memory or they exceed `max_bytes`.
    pub(super) fn take_all(
        &self,
        locked: &mut Locked<'_, '_>,
        names: &[Arc<[u8]>],
        fields: &Fields,
        now_ms: u64,
        max_bytes: usize,
    ) -> Option<Vec<Taken>> {
        let mut bytes = 0;
        let take = |name: &Arc<[u8]>| {
            let key = locked.key(self.db, slot::shard_of(name, self.shards), name);
            self.take(locked, &key, fields, now_ms, &mut bytes).ok()?.filter(|_| bytes <= max_bytes)
        };
        names.iter().map(take).collect()
    }

    /// `None` for a hash that needs [`read_paged`]. Adds the value's size to `bytes`.
    fn take(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
        fields: &Fields,
        now_ms: u64,
        bytes: &mut usize,
    ) -> Result<Option<Taken>, Fault> {
        let is_document = |meta: Meta| {
            meta.kind == kind_of(self.key_type) && !(1..now_ms).contains(&meta.end_ms())
        };
        if !self.expects_documents
            && !locked.value_info(key)?.is_some_and(|info| is_document(info.meta))
        {
            return Ok(Some(Taken::Copied(None)));
        }
        let mut pages = locked.page_reader();
        let entry = if self.touches { locked.get(key)? } else { locked.peek(key)? };
        let Some(entry) = entry.filter(|it| is_document(it.meta)) else {
            return Ok(Some(Taken::Copied(None)));
        };
        if paged_bytes(&entry).is_some() {
            let Fields::Named(names) = fields else { return Ok(None) };
            let taken = with_elements::<Hash, _>(Some(entry), &mut pages, |hash| {
                let Some(live) = hash.map(|hash| hash.view.live(now_ms)) else { return Ok(None) };
                // A lookup in pages is too slow to repeat.
                let found: SmallVec<_, 4> = named_fields(live, names).collect();
                let len: usize = found.iter().map(|(_, field)| field.value.len()).sum();
                let copy = || (Taken::Copied(copy_fields(&entry, live, Some(found))), len);
                Ok((len <= MAX_LOCKED_COPY_BYTES).then(copy))
            });
            return match taken {
                Ok(Some((taken, len))) => {
                    *bytes += len;
                    Ok(Some(taken))
                }
                Err(cold @ Fault::Rerun(Rerun::Cold)) => {
                    locked.note_pages(&pages);
                    Err(cold)
                }
                // A reader that waits for its pages can read more of them, and reports any error.
                Ok(None) | Err(_) => Ok(None),
            };
        }
        let len = match fields {
            Fields::Named(names) if self.key_type == KeyType::Hash => {
                let live = StoredValue::<Hash>::of(entry)?.view.live(now_ms);
                match live.bytes() {
                    small @ ..=SMALL_HASH_BYTES => small,
                    _ => named_fields(live, names).map(|(_, field)| field.value.len()).sum(),
                }
            }
            _ => entry.image_len(),
        };
        *bytes += len;
        // A copy of a JSON document shares its contents.
        let is_long = len > MAX_LOCKED_COPY_BYTES && self.key_type == KeyType::Hash;
        Ok(Some(match is_long.then(|| Snapshot::of_large(&entry)).flatten() {
            Some(snapshot) => Taken::Snapshot(snapshot),
            None => Taken::Copied(self.copy(entry, fields, now_ms)?),
        }))
    }

    /// Completes the copy of a value, without any lock.
    pub(super) fn finish(
        &self,
        taken: Taken,
        fields: &Fields,
        now_ms: u64,
    ) -> Result<Option<Value>, Fault> {
        match taken {
            Taken::Copied(value) => Ok(value),
            Taken::Snapshot(snapshot) => self.copy(snapshot.entry(), fields, now_ms),
        }
    }

    fn copy(&self, entry: Entry<'_>, fields: &Fields, now_ms: u64) -> Result<Option<Value>, Fault> {
        if self.key_type == KeyType::Hash {
            return Ok(copy_hash(
                &entry,
                StoredValue::<Hash>::of(entry)?.view.live(now_ms),
                fields,
            ));
        }
        let contents = Contents::Json(StoredValue::<Document>::of(entry)?.view.to_json()?);
        Ok(Some(Value { contents, expiry_ms: expiry_of(&entry), field_expiry_ms: None }))
    }
}

fn read_paged(
    locked: &mut Locked<'_, '_>,
    key: &Key<'_>,
    fields: &Fields,
    now_ms: u64,
) -> Result<Option<Value>, Fault> {
    locked.read_pages(key, Keep::Pages, |entry, pages| {
        with_elements::<Hash, _>(Some(entry), pages, |hash| {
            Ok(hash.and_then(|hash| copy_hash(&entry, hash.view.live(now_ms), fields)))
        })
    })?
}

fn named_fields<'n, 'v>(
    live: Live<'v>,
    names: &'n [Box<[u8]>],
) -> impl Iterator<Item = (&'n [u8], Field<'v>)> {
    names.iter().filter_map(move |name| Some((&**name, live.get(name)?)))
}

fn copy_hash(entry: &Entry<'_>, live: Live<'_>, fields: &Fields) -> Option<Value> {
    let names = if let Fields::Named(names) = fields { Some(names) } else { None };
    copy_fields(entry, live, names.map(|names| named_fields(live, names)))
}

/// Copies the chosen fields, or else all. `None` if all fields have expired. The cost depends only
/// on the chosen fields, unless the hash has none of them and others expire.
fn copy_fields<'n, 'v>(
    entry: &Entry<'_>,
    live: Live<'_>,
    chosen: Option<impl IntoIterator<Item = (&'n [u8], Field<'v>)>>,
) -> Option<Value> {
    let (mut bytes, mut ends, mut field_expiry_ms) = (Vec::new(), Vec::new(), None);
    let mut add = |name: &[u8], field: Field<'_>| {
        if field.expiry_ms != 0 {
            field_expiry_ms = Some(field.expiry_ms.min(field_expiry_ms.unwrap_or(u64::MAX)));
        }
        for part in [name, field.value] {
            bytes.extend_from_slice(part);
            ends.push(bytes.len());
        }
    };
    match chosen {
        None => live.for_each(add),
        Some(chosen) => chosen.into_iter().for_each(|(name, field)| add(name, field)),
    }
    if ends.is_empty() {
        if live.is_empty() {
            return None;
        }
        // The key ends with its last field.
        field_expiry_ms = live.earliest_expiry();
    }
    Some(Value {
        contents: Contents::Hash(bytes, ends),
        expiry_ms: expiry_of(entry),
        field_expiry_ms,
    })
}

/// The type tag of the values that an index covers.
pub fn kind_of(key_type: KeyType) -> u8 {
    match key_type {
        KeyType::Hash => Hash::KIND as u8,
        KeyType::Json => Document::KIND as u8,
    }
}

fn expiry_of(entry: &Entry<'_>) -> Option<u64> {
    Some(entry.meta.end_ms()).filter(|ms| *ms != 0)
}
