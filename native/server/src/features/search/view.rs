//! Gives a query an index that equals one recent state of the database.
//!
//! A query first works off the backlog. If writers keep adding to it, it makes a *cut*: it copies
//! the indexed fields of the remaining keys with all shards locked, and indexes them afterwards.
//!
//! In a transaction, its uncommitted writes enter the index too, but stay in the backlog. Any other
//! query therefore reads those keys again, which it can only do once the transaction has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_commands::Fault;
use ferric_engine::{Access, Engine};
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::{RwLockReadGuard, RwLockWriteGuard};
use ferric_runtime::time;
use ferric_search::Index;

use super::backlog::Building;
use super::documents::{self, Fields, MAX_KEYS_TOGETHER, Taken, Value, retry_while_locked};
use super::index::{BATCH_KEYS, Contents, LiveIndex};
use crate::base::clock::with_steady_clock;

/// Keys beyond its initial backlog that a query reads before it makes a cut.
const MAX_CHASED_KEYS: usize = 4 * BATCH_KEYS;
/// The most keys and bytes that a cut copies.
const MAX_CUT_KEYS: usize = 16 << 10;
const MAX_CUT_BYTES: usize = 16 << 20;
/// Cuts that may fail before the index's writers are slowed, because they outpace a query.
const MAX_CUTS: u32 = 4;
/// How long a transaction waits for an index. Others release it sooner if they need a shard.
const TRANSACTION_TIMEOUT: Duration = Duration::from_millis(100);

const REARRANGED: Fault = Fault::error(
    "ERR an index cannot be queried in a transaction that has flushed or swapped its database",
);

/// Why a query has no result.
#[derive(Debug)]
pub enum Stop {
    Building(Building),
    /// The document of a hit is newer than the index, or the index has been rebuilt.
    Changed,
    /// Another thread has the index. It may be waiting for a read from disk, which cannot complete
    /// while the query's transaction has the shards.
    InUse,
    TimedOut,
    Fault(Fault),
}

impl<T: Into<Fault>> From<T> for Stop {
    fn from(fault: T) -> Stop {
        Stop::Fault(fault.into())
    }
}

impl Stop {
    pub fn of_search(error: ferric_search::Error) -> Stop {
        match error {
            ferric_search::Error::Interrupted => Stop::TimedOut,
            error => error.to_string().into(),
        }
    }
}

/// A consistent index.
pub struct View<'v> {
    pub index: &'v Index,
    now_ms: u64,
    /// The number of changes in its state. Not meaningful in a transaction.
    pub(super) changes: u64,
    /// Changes when the index is rebuilt.
    pub scan_version: u64,
}

/// The execution context of a query.
#[derive(Clone, Copy)]
pub struct ViewRequest<'r> {
    pub engine: &'r Engine,
    pub deadline: Instant,
    /// Whether reading a document counts as its use.
    pub touches: bool,
}

impl ViewRequest<'_> {
    pub(super) fn check_deadline(&self) -> Result<(), Stop> {
        if time::now() < self.deadline { Ok(()) } else { Err(Stop::TimedOut) }
    }
}

impl<'v> View<'v> {
    fn of(contents: &'v Contents, access: &mut Access<'_>) -> View<'v> {
        access.depend_on_position(contents.depends_on);
        View {
            index: &contents.index,
            now_ms: access.expiry_clock_ms(),
            changes: contents.consistent_at.unwrap_or(0),
            scan_version: contents.scan_version,
        }
    }

    /// The time at which no document of the index has expired.
    pub fn now_ms(&self) -> u64 {
        self.now_ms
    }
}

/// Documents that a cut copies, so that they belong to the same state as the index: the hits of
/// earlier attempts, and the keys that were written last.
pub(super) struct Copies {
    fields: Fields,
    keys: Vec<Arc<[u8]>>,
    values: HashMap<Arc<[u8]>, Option<Value>>,
}

impl Copies {
    pub fn new(fields: Fields) -> Copies {
        Copies { fields, keys: Vec::new(), values: HashMap::default() }
    }

    pub(super) fn add_keys(&mut self, keys: Vec<Arc<[u8]>>) {
        self.keys.extend(keys);
        self.keys.sort_unstable();
        self.keys.dedup();
    }

    pub(super) fn has_fields(&self, fields: &Fields) -> bool {
        self.fields == *fields
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.values.contains_key(key)
    }

    pub fn take(&mut self, key: &[u8]) -> Option<Option<Value>> {
        self.values.remove(key)
    }
}

/// Calls `read` with an access that may wait for the disk, and makes the replies of `outer` depend
/// on what that has seen. In a transaction, it is `outer` itself.
pub(super) fn with_access<R>(
    outer: &mut Access<'_>,
    request: ViewRequest<'_>,
    read: impl FnOnce(&mut Access<'_>) -> R,
) -> R {
    if outer.is_in_transaction() {
        return read(outer);
    }
    let now_ms = outer.now_ms();
    // Otherwise the read cache could free nothing while the query waits for documents.
    let (result, position) = outer.unpinned(|| {
        let mut access = documents::enter(request.engine, now_ms);
        let result = read(&mut access);
        (result, access.depends_on())
    });
    outer.depend_on_position(position);
    result
}

impl LiveIndex {
    /// Calls `read` with a state that has all writes that were acknowledged before this call, and
    /// makes the replies of `outer` depend on it. Only for threads that may block.
    pub fn view<R>(
        &self,
        outer: &mut Access<'_>,
        request: ViewRequest<'_>,
        read: impl FnOnce(&View<'_>) -> Result<R, Stop>,
    ) -> Result<R, Stop> {
        let changes = self.backlog.lock().changes();
        with_access(outer, request, |access| self.show(access, request, changes, None, read))
    }

    /// [`LiveIndex::view`] if that needs neither work nor a wait.
    pub(super) fn try_view<R>(
        &self,
        access: &mut Access<'_>,
        engine: &Engine,
        read: impl FnOnce(&View<'_>) -> R,
    ) -> Option<R> {
        let contents = self.contents.try_read()?;
        let backlog = self.backlog.lock();
        let (changes, is_built) = (backlog.changes(), backlog.building().is_none());
        drop(backlog);
        // The clock of a batch can be behind that of a query which enters the store by itself.
        let is_current = is_built
            && !contents.has_due(engine.clock_ms())
            && contents.is_current(changes, engine, access);
        is_current.then(|| read(&View::of(&contents, access)))
    }

    /// Calls `read` with a state that has at least this many changes. `access` must come from
    /// [`with_access`].
    pub(super) fn show<R>(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        changes: u64,
        copies: Option<&mut Copies>,
        read: impl FnOnce(&View<'_>) -> Result<R, Stop>,
    ) -> Result<R, Stop> {
        self.check_built()?;
        if access.is_in_transaction() {
            return self.view_in_transaction(access, request, read);
        }
        let current = match copies {
            Some(_) => None,
            None => Some(self.read_contents(access, request.deadline).ok_or(Stop::TimedOut)?),
        };
        let contents = match current.filter(|it| it.is_current(changes, request.engine, access)) {
            Some(contents) => contents,
            None => self.catch_up(access, request, copies)?,
        };
        self.check_built()?;
        let view = View::of(&contents, access);
        access.unpinned(|| read(&view))
    }

    fn view_in_transaction<R>(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        read: impl FnOnce(&View<'_>) -> Result<R, Stop>,
    ) -> Result<R, Stop> {
        drop(access.acquire_every()?);
        let (written, changes) = (self.written_keys(access)?, self.backlog.lock().changes());
        if written.is_empty()
            && let Some(contents) = self.contents.try_read()
            && contents.is_current(changes, request.engine, access)
        {
            self.check_built()?;
            return read(&View::of(&contents, access));
        }
        self.transactions.fetch_add(1, Relaxed);
        let contents = self.contents.try_write_for(TRANSACTION_TIMEOUT);
        self.transactions.fetch_sub(1, Relaxed);
        let mut contents = contents.ok_or(Stop::InUse)?;
        let uncommitted = Uncommitted { live: self, keys: &written };
        uncommitted.add_to_backlog();
        let drained = self.drain(&mut contents, access, request, usize::MAX);
        if !written.is_empty() {
            contents.consistent_at = None;
        }
        drained?;
        read(&View::of(&contents, access))
    }

    /// Calls `read` with the index as it is, which may be incomplete.
    pub fn peek<R>(
        &self,
        outer: &mut Access<'_>,
        read: impl FnOnce(&Index) -> R,
    ) -> Result<R, Stop> {
        let contents = self.read_contents(outer, time::now() + TRANSACTION_TIMEOUT);
        let contents = contents.ok_or(Stop::InUse)?;
        outer.depend_on_position(contents.depends_on);
        Ok(read(&contents.index))
    }

    fn check_built(&self) -> Result<(), Stop> {
        self.building().map_or(Ok(()), |building| Err(Stop::Building(building)))
    }

    /// Makes the contents consistent, and fills `copies` if that is possible.
    fn catch_up(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        mut copies: Option<&mut Copies>,
    ) -> Result<RwLockReadGuard<'_, Contents>, Stop> {
        let mut contents = self.write_contents(access, request.deadline).ok_or(Stop::TimedOut)?;
        copies.iter_mut().for_each(|copies| copies.values.clear());
        let mut attempt = |number: u32| {
            let keys = self.backlog.lock().len();
            // The keys that were written last are the likeliest hits to change again.
            let keeps_backlog = copies.is_some()
                && number == 0
                && keys <= MAX_KEYS_TOGETHER
                && !contents.has_due(access.expiry_clock_ms());
            let is_drained = !keeps_backlog
                && self.drain(&mut contents, access, request, keys + MAX_CHASED_KEYS)?;
            Ok(is_drained && (copies.is_none() || number >= MAX_CUTS)
                || self.cut(&mut contents, access, request, copies.as_deref_mut())?)
        };
        let outcome = (0..).find_map(|number| {
            self.backlog.lock().set_outpacing(number >= MAX_CUTS);
            match attempt(number) {
                Ok(true) => Some(Ok(())),
                Ok(false) => request.check_deadline().err().map(Err),
                Err(stop) => Some(Err(stop)),
            }
        });
        self.backlog.lock().set_outpacing(false);
        outcome.unwrap_or(Err(Stop::TimedOut)).map(|()| RwLockWriteGuard::downgrade(contents))
    }

    /// Gives the index the values that the backlog's keys have at one instant. Returns `false`
    /// without any effect if they are too many, or not all in memory.
    fn cut(
        &self,
        contents: &mut Contents,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        copies: Option<&mut Copies>,
    ) -> Result<bool, Stop> {
        let now_ms = access.expiry_clock_ms();
        let cut = retry_while_locked(&self.transactions, || {
            with_steady_clock(access, |access, _| {
                self.take_cut(access, request, copies.as_deref(), now_ms)
            })
        });
        drop(access.take_missing());
        let Some(Cut { changes, keys, indexed, copied }) = cut? else { return Ok(false) };
        let (reader, fields) = (self.reader(request.engine), self.indexed_fields());
        let mut unread = Vec::new();
        self.store_values(contents, request.engine, |store| {
            for (key, taken) in keys.iter().zip(indexed) {
                match reader.finish(taken, &fields, now_ms) {
                    Ok(value) => store(key, value),
                    // The next read of the key reports this.
                    Err(_) => unread.push(key),
                }
            }
        });
        contents.depends_on = contents.depends_on.max(access.depends_on());
        unread.iter().for_each(|key| self.backlog.lock().add(key));
        contents.consistent_at = unread.is_empty().then_some(changes);
        self.scan_if_needed(contents, request.engine);
        self.check_built()?;
        if let Some(copies) = copies.filter(|_| unread.is_empty()) {
            for (key, taken) in copied {
                copies.values.insert(key, reader.finish(taken, &copies.fields, now_ms)?);
            }
        }
        Ok(unread.is_empty())
    }

    fn take_cut(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        copies: Option<&Copies>,
        now_ms: u64,
    ) -> Result<Option<Cut>, Fault> {
        let (reader, fields) = (self.reader(request.engine), self.indexed_fields());
        let mut locked = access.acquire_every()?;
        // Reading an expired key adds it to the backlog, which therefore cannot stay locked.
        let keys: Vec<_> = self.backlog.lock().keys().take(MAX_CUT_KEYS + 1).cloned().collect();
        let take = || reader.take_all(&mut locked, &keys, &fields, now_ms, MAX_CUT_BYTES);
        let Some(indexed) = (keys.len() <= MAX_CUT_KEYS).then(take).flatten() else {
            return Ok(None);
        };
        let mut copied = Vec::new();
        if let Some(copies) = copies {
            let last_written = &keys[keys.len().saturating_sub(MAX_KEYS_TOGETHER)..];
            for keys in [&copies.keys[..], last_written] {
                let taken =
                    reader.take_all(&mut locked, keys, &copies.fields, now_ms, MAX_CUT_BYTES);
                copied.extend(keys.iter().cloned().zip(taken.into_iter().flatten()));
            }
        }
        let mut backlog = self.backlog.lock();
        // Only a build adds keys without their shard's lock.
        if backlog.building().is_some() || backlog.len() != keys.len() {
            return Ok(None);
        }
        backlog.take(keys.len());
        Ok(Some(Cut { changes: backlog.changes(), keys, indexed, copied }))
    }

    /// Reads all expired keys and about `max_keys` changed ones. Returns whether the contents are
    /// consistent then.
    fn drain(
        &self,
        contents: &mut Contents,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        mut max_keys: usize,
    ) -> Result<bool, Stop> {
        self.scan_if_needed(contents, request.engine);
        self.check_built()?;
        loop {
            let count = self.update(contents, request.engine, access)?;
            self.scan_if_needed(contents, request.engine);
            self.check_built()?;
            let has_due = contents.has_due(access.expiry_clock_ms());
            if contents.consistent_at.is_some() && !has_due {
                return Ok(true);
            }
            max_keys = max_keys.saturating_sub(count);
            if max_keys == 0 && !has_due {
                return Ok(false);
            }
            request.check_deadline()?;
        }
    }

    /// The keys of this index that the open transaction has written.
    fn written_keys(&self, access: &Access<'_>) -> Result<Vec<Arc<[u8]>>, Fault> {
        let keys = access.written_keys(self.db).ok_or(REARRANGED)?;
        Ok(keys.filter(|key| self.definition.covers(key)).map(Arc::from).collect())
    }
}

/// What has been taken from the database with all shards locked.
struct Cut {
    changes: u64,
    /// The backlog's keys, and their indexed fields.
    keys: Vec<Arc<[u8]>>,
    indexed: Vec<Taken>,
    /// For [`Copies`].
    copied: Vec<(Arc<[u8]>, Taken)>,
}

/// Returns a transaction's keys to the backlog, however its query ends. It must be dropped while
/// the contents are locked.
struct Uncommitted<'u> {
    live: &'u LiveIndex,
    keys: &'u [Arc<[u8]>],
}

impl Drop for Uncommitted<'_> {
    fn drop(&mut self) {
        self.add_to_backlog();
    }
}

impl Uncommitted<'_> {
    fn add_to_backlog(&self) {
        let mut backlog = self.live.backlog.lock();
        self.keys.iter().for_each(|key| backlog.add(key));
    }
}
