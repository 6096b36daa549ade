//! Active removal of expired hash fields.
//!
//! An expired field is invisible, but takes memory until a change of its hash removes it, and a
//! hash whose fields have all expired still counts as a key. So each hash with field expiries is
//! registered here with its earliest one. The executor's next call after that time removes the
//! expired fields before it runs its commands, so that their replies are accurate. The background
//! removes what calls have left: there may be none, or many fields.
//!
//! If all fields of a hash have an expiry, its metadata holds the latest one, and the engine
//! expires the hash like any key (see `Meta::contents_expiry_ms`).
//!
//! The registry is in memory only. After a restart, a change of the leader or a SWAPDB, a [`scan`]
//! fills it again. The background also reads the hashes that are due while they are on disk.

pub mod scan;
mod statistics;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_engine::{Access, Key, Locked, Meta};
use ferric_values::hash::{EXPIRING, Edit, Expiries, Hash};
use ferric_values::{Collection, StoredValue, ValueChange};
use parking_lot::Mutex;

use crate::fault::{Fault, Rerun};
use crate::notifications::{Class, Events};
use crate::slot;
use crate::stored::{commit_as, with_elements};
use scan::Scan;

/// Maximum number of registered hashes, which keeps the registry within about 200 MB.
const MAX_HASHES: usize = 1 << 20;

/// Maximum number of hashes per call. Each loses at most a few tens of fields at a time.
const MAX_HASHES_PER_CALL: usize = 32;

/// Delay before a removal that could not run is retried, in milliseconds.
const RETRY_MS: u64 = 500;

/// The same delay after pages have been requested from the disk.
const FETCH_MS: u64 = 1;

/// The background's fetches for one removal, before it retries later. Without memory to read ahead,
/// the page of each field takes one.
const MAX_FETCHES: u32 = 128;

/// The background leaves a hash to the executor's calls for this long after it is due.
const BACKGROUND_DELAY_MS: u64 = 1000;

/// A key: its database and its name.
type Name = (u16, Arc<[u8]>);

/// The thread that removes fields.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    Executor,
    Background,
}

/// The registry of hashes with expiring fields.
pub struct FieldExpiry {
    /// A lower bound on all registered times.
    earliest_ms: AtomicU64,
    notes: Mutex<Notes>,
    /// A hash has been registered since the server started.
    is_used: AtomicBool,
    is_scan_requested: AtomicBool,
    expired_fields: AtomicU64,
    /// Locked before the shards and `notes`.
    scan: Mutex<Scan>,
}

#[derive(Default)]
struct Notes {
    order: BTreeSet<(u64, Name)>,
    times: HashMap<Name, u64>,
    /// How many fields of a registered hash have an expiry. The engine expires the last ones
    /// without counting them.
    field_counts: HashMap<Name, usize>,
    /// Hashes that the background has to read from disk. As many again as `times` may hold.
    unread: BTreeSet<Name>,
    /// A hash has been left out, which only a scan finds again.
    is_incomplete: bool,
}

impl Default for FieldExpiry {
    fn default() -> FieldExpiry {
        let (notes, is_used, is_scan_requested, expired_fields, scan) = Default::default();
        FieldExpiry {
            earliest_ms: u64::MAX.into(),
            notes,
            is_used,
            is_scan_requested,
            expired_fields,
            scan,
        }
    }
}

impl FieldExpiry {
    /// Registers a hash that may have an expired field after `at_ms`, in Unix milliseconds.
    pub fn note(&self, database: u16, key: &[u8], at_ms: u64) {
        self.register(&mut self.notes.lock(), (database, Arc::from(key)), at_ms);
    }

    /// Registers a hash whose edit has been written.
    pub(crate) fn note_edit(&self, database: u16, key: &[u8], expiries: Expiries) {
        let name: Name = (database, Arc::from(key));
        let mut notes = self.notes.lock();
        self.count_fields(&mut notes, name.clone(), expiries);
        self.register(&mut notes, name, expiries.first_ms);
    }

    fn register(&self, notes: &mut Notes, name: Name, at_ms: u64) {
        self.is_used.store(true, Ordering::Relaxed);
        match notes.times.get(&name) {
            Some(&noted) if noted <= at_ms => return,
            Some(&noted) => {
                notes.order.remove(&(noted, name.clone()));
            }
            None if notes.times.len() >= MAX_HASHES => return notes.is_incomplete = true,
            None => {}
        }
        notes.times.insert(name.clone(), at_ms);
        notes.order.insert((at_ms, name));
        self.publish(notes);
    }

    /// Leaves a hash whose next expiry is unknown, or is due, to the background.
    fn note_unread(&self, name: Name) {
        let mut notes = self.notes.lock();
        self.is_used.store(true, Ordering::Relaxed);
        if notes.unread.len() >= MAX_HASHES {
            notes.is_incomplete = true;
        } else {
            notes.unread.insert(name);
        }
    }

    /// Registers a key whose whole value was replaced, if it may be a hash with field expiries.
    pub fn note_value(&self, key: &Key<'_>, meta: Meta) {
        if has_field_expiry(meta) {
            self.note(key.space, key.bytes, 0);
        }
    }

    /// Whether a key has fields that expired before `time_ms`. If so, they are removed next.
    ///
    /// # Errors
    /// The value cannot be read, or has to be fetched first.
    pub fn hasten(
        &self,
        access: &mut Access<'_>,
        key: &Key<'_>,
        time_ms: u64,
    ) -> Result<bool, Fault> {
        let mut locked = access.acquire(key)?;
        let first =
            read_hash(&mut locked, key, Caller::Background, |it| Ok(it.view.first_expiry()));
        let is_overdue = match first {
            Err(Fault::Rerun(Rerun::Waiting)) => return Err(Fault::Rerun(Rerun::Cold)),
            first => first?.is_some_and(|first_ms| first_ms < time_ms),
        };
        if is_overdue {
            self.note(key.space, key.bytes, 0);
        }
        Ok(is_overdue)
    }

    /// Takes the next hash that is due.
    fn take(&self, now_ms: u64) -> Option<Name> {
        let mut notes = self.notes.lock();
        let (at_ms, name) = notes.order.pop_first()?;
        if at_ms < now_ms {
            notes.times.remove(&name);
            self.publish(&notes);
            return Some(name);
        }
        notes.order.insert((at_ms, name));
        None
    }

    fn publish(&self, notes: &Notes) {
        let earliest = notes.order.first().map_or(u64::MAX, |(at_ms, _)| *at_ms);
        self.earliest_ms.store(earliest, Ordering::Relaxed);
    }

    /// Removes the expired fields of some of the hashes that are due. False if none is.
    #[inline]
    pub fn remove_due(&self, access: &mut Access<'_>, shards: u16, events: &Events<'_>) -> bool {
        let is_due =
            self.earliest_ms.load(Ordering::Relaxed) < access.now_ms() && !access.is_expiry_held();
        if is_due {
            self.remove_some(access, shards, events, Caller::Executor);
        }
        is_due
    }

    /// [`FieldExpiry::remove_due`] for a thread that may wait for the disk. False if nothing is
    /// left to do for now.
    pub fn remove_overdue(
        &self,
        access: &mut Access<'_>,
        shards: u16,
        events: &Events<'_>,
    ) -> bool {
        if access.is_expiry_held() {
            return false;
        }
        let has_more = self.earliest_ms.load(Ordering::Relaxed) < access.now_ms()
            && self.remove_some(access, shards, events, Caller::Background);
        let unread = {
            let unread = &mut self.notes.lock().unread;
            if !unread.is_empty() && access.is_clock_steady() { unread.pop_first() } else { None }
        };
        unread.map_or(has_more, |name| self.visit(access, name, shards, events, Caller::Background))
    }

    /// True if it has stopped only because it has done its share.
    #[cold]
    fn remove_some(
        &self,
        access: &mut Access<'_>,
        shards: u16,
        events: &Events<'_>,
        caller: Caller,
    ) -> bool {
        if !access.is_clock_steady() {
            return false;
        }
        let now_ms = access.now_ms();
        let (due_ms, max_hashes) = match caller {
            Caller::Executor => (now_ms, MAX_HASHES_PER_CALL),
            Caller::Background => (now_ms.saturating_sub(BACKGROUND_DELAY_MS), 1),
        };
        (0..max_hashes).all(|_| {
            self.take(due_ms).is_some_and(|name| self.visit(access, name, shards, events, caller))
        })
    }

    /// Removes expired fields of a hash, and registers it again. False if the store is too busy.
    fn visit(
        &self,
        access: &mut Access<'_>,
        (database, key): Name,
        shards: u16,
        events: &Events<'_>,
        caller: Caller,
    ) -> bool {
        let (now_ms, mut fetches) = (access.now_ms(), 0);
        let outcome = loop {
            let removed = events.report_at_once(access, |access| {
                remove_expired_fields(self, access, (database, &key), shards, events, caller)
            });
            match removed {
                // One working set keeps all pages, or in a small cache each could displace another.
                Err(Fault::Rerun(Rerun::Cold | Rerun::Waiting))
                    if caller == Caller::Background && fetches < MAX_FETCHES =>
                {
                    access.wait_for_missing(fetches);
                    fetches += 1;
                }
                outcome => break outcome,
            }
        };
        match outcome {
            Ok(Some(next_ms)) => self.note(database, &key, next_ms),
            Ok(None) => self.forget_field_count(&(database, key)),
            Err(Fault::Rerun(Rerun::Cold)) if caller == Caller::Executor => {
                drop(access.take_missing());
                self.note_unread((database, key));
            }
            Err(Fault::Rerun(Rerun::Waiting)) if caller == Caller::Background => {
                access.wait_for_missing(0);
                // Behind the other hashes that are overdue.
                self.note(database, &key, now_ms.saturating_sub(BACKGROUND_DELAY_MS + 1));
            }
            Err(Fault::Rerun(Rerun::Waiting)) => self.note(database, &key, now_ms + FETCH_MS),
            Err(Fault::Rerun(_) | Fault::Full | Fault::Failed) => {
                drop(access.take_missing());
                self.note(database, &key, now_ms + RETRY_MS);
                return false;
            }
            // The cloud tier is unavailable, and each further attempt may wait for it.
            Err(Fault::Ended(_)) => {
                self.notes.lock().is_incomplete = true;
                return false;
            }
            // The value is corrupt. A client that reads it gets the error.
            Err(_) => {}
        }
        true
    }
}

/// Whether a value is a hash whose fields may have expiries.
pub fn has_field_expiry(meta: Meta) -> bool {
    meta.kind == Hash::KIND as u8 && meta.flags & EXPIRING != 0
}

/// Removes a hash's expired fields, and the key with the last of them. Returns the earliest
/// remaining expiry.
fn remove_expired_fields(
    registry: &FieldExpiry,
    access: &mut Access<'_>,
    (database, key): (u16, &[u8]),
    shards: u16,
    events: &Events<'_>,
    caller: Caller,
) -> Result<Option<u64>, Fault> {
    // Its owner removes the fields. A scan finds the hash once it has changed hands.
    if access.is_mirrored(key) {
        return Ok(None);
    }
    let now_ms = access.now_ms();
    let key = access.key(database, slot::shard_of(key, shards), key);
    if access.postpones_expiry(&key) {
        return Ok(Some(now_ms + RETRY_MS));
    }
    let mut locked = access.acquire(&key)?;
    if locked.is_expiry_held() {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    let mut expiries = None;
    let mut plan = |is_single: bool| {
        read_hash(&mut locked, &key, caller, |held| {
            let live = held.view.live(now_ms);
            if live.is_empty() {
                expiries = Some(Expiries { first_ms: 0, remaining: 0, removed: live.stored() });
                return Ok(Some(ValueChange::Delete));
            }
            let edit = if is_single {
                Edit::sweeping(Some(held), now_ms, 0, 1)
            } else {
                Edit::new(Some(held), now_ms, 0)
            };
            expiries = edit.expiries();
            Ok(edit.finish()?)
        })
    };
    let change = match plan(false) {
        // The pages of several long fields exceed what this thread may read.
        Err(Fault::Rerun(Rerun::Long)) => plan(true),
        planned => planned,
    }?;
    if let Some(change) = change {
        commit_as(&mut locked, events, (Class::Hash, "hexpired"), key, change)?;
    }
    if let Some(expiries) = expiries {
        registry.count_fields(&mut registry.notes.lock(), (database, key.bytes.into()), expiries);
    }
    read_hash(&mut locked, &key, caller, |held| Ok(held.view.first_expiry()))
}

/// Calls `read` if the key holds a hash. Cold pages are fetched for the next attempt, or noted as
/// missing for the background, since a hash with pages stays in memory without being used.
fn read_hash<R>(
    locked: &mut Locked<'_, '_>,
    key: &Key<'_>,
    caller: Caller,
    read: impl FnOnce(StoredValue<'_, Hash>) -> Result<Option<R>, Fault>,
) -> Result<Option<R>, Fault> {
    let mut pages = locked.page_reader();
    let entry = locked.peek(key)?.filter(|entry| entry.meta.kind == Hash::KIND as u8);
    let result = with_elements(entry, &mut pages, |held| held.map_or(Ok(None), read));
    match caller {
        Caller::Executor => pages.fetch_in_background(),
        Caller::Background => locked.note_pages(&pages),
    }
    result.map_err(|fault| match fault {
        Fault::Rerun(Rerun::Cold) => Fault::Rerun(Rerun::Waiting),
        fault => fault,
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_key_is_registered_once_with_its_earliest_time() {
        let notes = super::FieldExpiry::default();
        for at_ms in [50, 30, 40] {
            notes.note(1, b"h", at_ms);
        }
        notes.note(0, b"h", 35);
        assert_eq!(notes.take(30), None);
        assert_eq!(notes.take(31).map(|name| name.0), Some(1));
        assert_eq!(notes.take(36).map(|name| name.0), Some(0));
        assert_eq!(notes.take(u64::MAX), None);
    }
}
