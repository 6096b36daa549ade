//! Gives a query an index and documents that equal one recent state of the database.
//!
//! A query first works off the backlog. If writers keep adding to it, it takes the rest with all
//! shards locked. It then runs without them, and reads the documents of its hits one by one. If one
//! of those has changed meanwhile, the query starts again, and in the end keeps the shards locked.
//!
//! In a transaction, its uncommitted writes enter the index too, but stay in the backlog. Any other
//! query therefore reads those keys again, which it can only do once the transaction has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_commands::{Fault, Rerun};
use ferric_engine::{Access, Engine};
use ferric_runtime::sync::{RwLockReadGuard, RwLockWriteGuard};
use ferric_runtime::time;
use ferric_search::{Index, Page};

use super::backlog::Building;
use super::documents::{self, Reader, retry_while_locked};
use super::index::{BATCH_KEYS, Contents, LiveIndex};

/// Attempts of a query during which writers continue.
const UNLOCKED_ATTEMPTS: u32 = 2;
/// Keys beyond its initial backlog that a query reads before it locks the shards.
const MAX_CHASED_KEYS: usize = 4 * BATCH_KEYS;
/// How long a transaction waits for an index. Others release it sooner if they need a shard.
const TRANSACTION_TIMEOUT: Duration = Duration::from_millis(100);

const REARRANGED: Fault = Fault::error(
    "ERR an index cannot be queried in a transaction that has flushed or swapped its database",
);

/// Why a query has no result.
#[derive(Debug)]
pub(crate) enum Stop {
    Building(Building),
    /// The document of a hit is newer than the index.
    Changed,
    TimedOut,
    Fault(Fault),
}

impl<T: Into<Fault>> From<T> for Stop {
    fn from(fault: T) -> Stop {
        Stop::Fault(fault.into())
    }
}

impl Stop {
    pub(crate) fn of_search(error: ferric_search::Error) -> Stop {
        match error {
            ferric_search::Error::Interrupted => Stop::TimedOut,
            error => error.to_string().into(),
        }
    }
}

/// A consistent index, with access to its documents.
pub(crate) struct View<'v, 'e> {
    live: &'v LiveIndex,
    pub(crate) index: &'v Index,
    access: &'v mut Access<'e>,
    request: ViewRequest<'v>,
}

/// The execution context of a query.
#[derive(Clone, Copy)]
pub(crate) struct ViewRequest<'r> {
    pub(crate) engine: &'r Engine,
    pub(crate) deadline: Instant,
    /// Whether reading a document counts as its use.
    pub(crate) touches: bool,
}

impl ViewRequest<'_> {
    fn check_deadline(&self) -> Result<(), Stop> {
        if time::now() < self.deadline { Ok(()) } else { Err(Stop::TimedOut) }
    }
}

impl View<'_, '_> {
    /// The time at which no document of the index has expired.
    pub(crate) fn now_ms(&self) -> u64 {
        self.access.expiry_clock_ms()
    }

    /// Adds the documents of a page's hits to it.
    pub(crate) fn load(&mut self, page: &mut Page) -> Result<(), Stop> {
        let mut reader = Reader {
            read_ahead: 0,
            db: self.live.db,
            shards: self.request.engine.shards() as u16,
            key_type: self.live.definition.key_type(),
            wants_field: &|_| true,
            touches: self.request.touches,
            transactions: &self.live.transactions,
        };
        for position in 0..page.hits().len() {
            self.request.check_deadline()?;
            let (key, later) = (&page.hits()[position].key, &page.hits()[position + 1..]);
            let later = later.iter().take(BATCH_KEYS).map(|hit| &*hit.key);
            let value = reader.read(self.access, key, later)?.ok_or(Stop::Changed)?;
            if !self.access.is_in_transaction() {
                let backlog = self.live.backlog.lock();
                if backlog.contains(key) || backlog.building().is_some() {
                    return Err(Stop::Changed);
                }
            }
            value.with_source(|source| page.load(position, source)).map_err(Stop::of_search)?;
        }
        Ok(())
    }
}

impl LiveIndex {
    /// Calls `read` with a state that has all writes that were acknowledged before this call, and
    /// makes the replies of `outer` depend on it. Only for threads that may block.
    pub(crate) fn view<R>(
        &self,
        outer: &mut Access<'_>,
        request: ViewRequest<'_>,
        mut read: impl FnMut(&mut View<'_, '_>) -> Result<R, Stop>,
    ) -> Result<R, Stop> {
        self.check_built()?;
        if outer.is_in_transaction() {
            return self.view_in_transaction(outer, request, read);
        }
        let (changes, mut attempts) = (self.backlog.lock().changes(), 0);
        loop {
            let now_ms = outer.now_ms();
            // Otherwise the read cache could free nothing while the query waits for documents.
            let (result, position) = outer.unpinned(|| {
                let mut access = documents::enter(request.engine, now_ms);
                let contents = match attempts < UNLOCKED_ATTEMPTS {
                    true => self.current(&mut access, request, changes),
                    false => self.catch_up(&mut access, request, true),
                };
                let result =
                    contents.and_then(|it| self.show(&it, &mut access, request, &mut read));
                access.roll_back();
                access.defer_changed();
                (result, access.depends_on())
            });
            outer.depend_on_position(position);
            match result {
                Err(Stop::Changed) if attempts < UNLOCKED_ATTEMPTS => attempts += 1,
                result => return result,
            }
        }
    }

    fn view_in_transaction<R>(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        mut read: impl FnMut(&mut View<'_, '_>) -> Result<R, Stop>,
    ) -> Result<R, Stop> {
        drop(access.acquire_every()?);
        let (written, changes) = (self.written_keys(access)?, self.backlog.lock().changes());
        if written.is_empty()
            && let Some(contents) = self.contents.try_read()
            && contents.is_current(changes, request.engine, access)
        {
            return self.show(&contents, access, request, &mut read);
        }
        self.transactions.fetch_add(1, Relaxed);
        let contents = self.contents.try_write_for(TRANSACTION_TIMEOUT);
        self.transactions.fetch_sub(1, Relaxed);
        let mut contents = contents.ok_or(Fault::Rerun(Rerun::Contended))?;
        let uncommitted = Uncommitted { live: self, keys: &written };
        uncommitted.add_to_backlog();
        let drained = self.drain(&mut contents, access, request, usize::MAX);
        if !written.is_empty() {
            contents.consistent_at = None;
        }
        drained?;
        self.show(&contents, access, request, &mut read)
    }

    /// Calls `read` with the index as it is, which may be incomplete.
    pub(crate) fn peek<R>(
        &self,
        outer: &mut Access<'_>,
        read: impl FnOnce(&Index) -> R,
    ) -> Result<R, Fault> {
        let contents = self.contents.try_read_until(time::now() + TRANSACTION_TIMEOUT);
        let contents = contents.ok_or(Fault::Rerun(Rerun::Contended))?;
        outer.depend_on_position(contents.depends_on);
        Ok(read(&contents.index))
    }

    fn check_built(&self) -> Result<(), Stop> {
        self.building().map_or(Ok(()), |building| Err(Stop::Building(building)))
    }

    fn show<R>(
        &self,
        contents: &Contents,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        read: &mut impl FnMut(&mut View<'_, '_>) -> Result<R, Stop>,
    ) -> Result<R, Stop> {
        self.check_built()?;
        access.depend_on_position(contents.depends_on);
        read(&mut View { live: self, index: &contents.index, access, request })
    }

    /// The contents, once they are consistent and have this many changes.
    fn current(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        changes: u64,
    ) -> Result<RwLockReadGuard<'_, Contents>, Stop> {
        let contents = self.contents.try_read_until(request.deadline).ok_or(Stop::TimedOut)?;
        if contents.is_current(changes, request.engine, access) {
            return Ok(contents);
        }
        drop(contents);
        self.catch_up(access, request, false)
    }

    /// Makes the contents consistent. With `keeps_shards`, `access` is left in a transaction over
    /// all shards.
    fn catch_up(
        &self,
        access: &mut Access<'_>,
        request: ViewRequest<'_>,
        keeps_shards: bool,
    ) -> Result<RwLockReadGuard<'_, Contents>, Stop> {
        let mut contents = self.contents.try_write_until(request.deadline).ok_or(Stop::TimedOut)?;
        let max_keys = self.backlog.lock().len() + MAX_CHASED_KEYS;
        if !self.drain(&mut contents, access, request, max_keys)? || keeps_shards {
            retry_while_locked(&self.transactions, || Ok(access.begin(None)?))?;
            access.let_transaction_wait();
            self.drain(&mut contents, access, request, usize::MAX)?;
            if !keeps_shards {
                access.roll_back();
            }
        }
        Ok(RwLockWriteGuard::downgrade(contents))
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
