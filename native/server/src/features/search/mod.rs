//! Search indexes.
//!
//! Only their [definitions] are logged. Each node derives the indexes from its own keys: a write
//! adds its key to a [backlog], which the indexer and queries work off, so a query's [view] is
//! never behind. A [saved] copy shortens the build after a restart.

mod attachment;
mod backlog;
mod build;
pub(crate) mod commands;
mod creation;
pub mod cursors;
pub mod definitions;
pub mod documents;
mod eviction;
pub mod index;
mod indexer;
pub mod memory;
mod merge;
pub mod merged;
pub mod query;
mod registry;
mod relay;
mod room;
pub mod saved;
mod sizes;
#[cfg(test)]
mod tests;
pub mod view;
pub mod waiters;
mod writes;

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use ferric_commands::{Fault, Outcome, Rerun};
use ferric_engine::{Access, Engine};
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::thread::{Builder, JoinHandle};
use ferric_search::{Context, Definition, Error, Synonyms};

pub(crate) use attachment::METRICS;
pub use backlog::{Building, Shortage};
use cursors::Cursors;
use documents::retry_until_loaded;
use index::{BATCH_KEYS, LiveIndex};
use memory::{Charge, Memory};
use registry::Registry;
use saved::Directory;
use waiters::{Awaited, Waiters};

use crate::base::job::Job;
use crate::node::features::Activity;
use crate::node::server::Server;
use crate::state::config::Config;

/// The length of a backlog at which a writer wakes the indexer.
pub const WAKE_KEYS: usize = BATCH_KEYS;
/// How long the indexer waits for the shard of the definitions.
const RELOAD_TIMEOUT: Duration = Duration::from_millis(100);

/// The reply to a write that could grow an index.
pub const OUT_OF_MEMORY: &str = "OOM search indexes have reached half of the memory budget: \
     delete documents, drop an index, set an eviction policy, or raise FERRICSTORE_MAX_MEMORY";

const UNCOMMITTED: Fault =
    Fault::error("ERR an index cannot be used in the transaction that creates or alters it");

type SaveIndexes = Box<dyn FnOnce(&Search, &Engine) + Send>;

/// The indexes of one opening of the store.
#[derive(Default)]
pub struct Search {
    is_active: AtomicBool,
    first_bytes: FirstBytes,
    pub registry: ArcSwap<Registry>,
    /// The stored definitions may differ from the registry.
    is_outdated: AtomicBool,
    /// Some backlog is so long that writers have to wait.
    is_throttled: AtomicBool,
    memory: Arc<Memory>,
    /// Held by the thread that evicts documents.
    evicting: Mutex<()>,
    /// The last eviction has found no document that its policy allows.
    lacks_victims: AtomicBool,
    /// The first eviction has been logged.
    has_evicted: AtomicBool,
    cursors: Cursors,
    pub waiters: Waiters,
    scans: AtomicU64,
    /// Counts the calls of [`Search::erase_files`]. Locked while an index is saved.
    pub erasures: Mutex<u64>,
    store: OnceLock<Store>,
    /// The indexer, from the first index on.
    thread: Mutex<Option<JoinHandle<SaveIndexes>>>,
    is_woken: Mutex<bool>,
    woken: Condvar,
    /// Held during each round of the indexer, so that a test can stop it.
    #[cfg(test)]
    pub indexer_turn: Mutex<()>,
}

struct Store {
    /// Weak, because the engine's observer holds the indexes.
    engine: Weak<Engine>,
    reserved_space: u16,
    directory: Directory,
    config: Arc<Config>,
    activity: Activity,
}

/// See [`Registry::first_bytes`].
struct FirstBytes([AtomicBool; 256]);

impl Default for FirstBytes {
    fn default() -> FirstBytes {
        FirstBytes([const { AtomicBool::new(false) }; 256])
    }
}

impl Search {
    pub fn of(server: &Server) -> &Arc<Search> {
        server.features().get().expect("every server has it")
    }

    /// Reads the definitions of a store that has been opened, and begins to build the indexes.
    fn open(
        self: &Arc<Self>,
        engine: &Arc<Engine>,
        directory: Directory,
        config: Arc<Config>,
        activity: Activity,
    ) {
        self.store.get_or_init(|| Store {
            engine: Arc::downgrade(engine),
            reserved_space: engine.reserved_space(),
            directory,
            config,
            activity,
        });
        self.is_outdated.store(true, SeqCst);
        self.reload_if_outdated(engine);
        if !self.is_active() && !self.is_outdated.load(SeqCst) {
            self.remove_unused_files(&self.registry.load());
        }
        self.start_indexer_if_needed();
    }

    fn close(&self) {
        let thread = self.thread.lock().take();
        self.wake();
        if let (Some(Ok(save)), Some(engine)) = (thread.map(JoinHandle::join), self.engine()) {
            save(self, &engine);
        }
        self.waiters.release_all();
    }

    pub fn start_indexer_if_needed(self: &Arc<Self>) {
        if (self.is_active() || self.is_outdated.load(SeqCst))
            && let Err(error) = self.start_indexer()
        {
            log::error!("cannot start the thread for search indexes: {error}");
        }
    }

    fn start_indexer(self: &Arc<Self>) -> std::io::Result<()> {
        let mut thread = self.thread.lock();
        if thread.is_none() && self.is_open() {
            let search = Arc::clone(self);
            let run = move || indexer::run(&search);
            *thread = Some(Builder::named("ferric-search").spawn(run)?);
        }
        Ok(())
    }

    pub fn engine(&self) -> Option<Arc<Engine>> {
        self.store.get()?.engine.upgrade()
    }

    fn is_open(&self) -> bool {
        self.engine().is_some_and(|engine| !engine.is_closed())
    }

    pub fn directory(&self) -> &Directory {
        &self.store.get().expect("the indexer starts after the store is open").directory
    }

    pub fn remove_unused_files(&self, registry: &Registry) {
        if let Err(error) = self.directory().retain(registry.live().map(|live| live.id)) {
            log::warn!("cannot remove the files of dropped search indexes: {error}");
        }
    }

    /// Removes the saved indexes. Each is saved again once it has nothing left of the documents
    /// that have been removed or replaced so far.
    pub fn erase_files(&self) -> std::io::Result<()> {
        let mut erasures = self.erasures.lock();
        *erasures += 1;
        self.directory().clear()
    }

    fn wake(&self) {
        *self.is_woken.lock() = true;
        self.woken.notify_one();
    }

    pub fn sleep(&self, timeout: Duration) {
        let mut is_woken = self.is_woken.lock();
        if !*is_woken {
            self.woken.wait_for(&mut is_woken, timeout);
        }
        *is_woken = false;
    }

    /// Whether there is any index.
    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Notes a change of a key, under its shard's lock. A build locks each shard after its index
    /// has been registered, so it finds the changes for which this function has missed the index.
    #[inline]
    fn note_change(&self, space: u16, key: &[u8]) {
        let may_be_covered = |byte: &u8| self.first_bytes.0[usize::from(*byte)].load(Relaxed);
        if key.first().is_none_or(may_be_covered) {
            self.add_to_backlogs(space, key);
        }
    }

    #[inline(never)]
    fn add_to_backlogs(&self, db: u16, key: &[u8]) {
        for live in self.registry.load().covering(db, key) {
            let mut backlog = live.backlog.lock();
            backlog.add(key);
            live.writes.fetch_add(1, Relaxed);
            let (len, is_long) = (backlog.len(), backlog.is_long());
            drop(backlog);
            if is_long {
                self.set_throttled(true);
            }
            if len == WAKE_KEYS {
                self.wake();
            }
        }
    }

    /// Must be called when the definitions are written, while their shard is locked.
    pub fn note_definitions_changed(&self) {
        self.is_outdated.store(true, SeqCst);
        self.wake();
    }

    pub fn reload_if_outdated(&self, engine: &Engine) {
        if !self.is_outdated.swap(false, SeqCst) && !self.registry.load().has_retired() {
            return;
        }
        let mut access = documents::enter(engine, 0);
        access.set_lock_timeout(RELOAD_TIMEOUT);
        match retry_until_loaded(&mut access, |access| self.reload(access)) {
            Err(Fault::Error(text)) => log::error!("{}", text.trim_start_matches("ERR ")),
            Err(_) => self.is_outdated.store(true, SeqCst),
            Ok(()) => {}
        }
    }

    /// Makes the registry match the stored definitions. Their shard's lock orders the calls.
    fn reload(&self, access: &mut Access<'_>) -> Outcome {
        let key = access.reserved_key(definitions::KEY);
        let mut locked = access.acquire(&key)?;
        let (version, definitions) = definitions::load(&mut locked, &key)?;
        let registry = self.registry.load();
        if version != registry.version || registry.has_retired() {
            // The reserved key space follows the databases.
            let next = registry.successor(version, &definitions, key.space, &self.memory);
            let flags = self.first_bytes.0.iter().zip(next.first_bytes());
            flags.for_each(|(flag, is_covered)| flag.store(is_covered, SeqCst));
            self.set_active(next.live().next().is_some());
            self.registry.store(Arc::new(next));
            self.wake();
        }
        Ok(())
    }

    fn set_active(&self, is_active: bool) {
        if self.is_active.swap(is_active, SeqCst) != is_active
            && let Some(Store { activity, .. }) = self.store.get()
        {
            if is_active { activity.begin() } else { activity.end() }
        }
    }

    /// The index that has this name or alias in the stored definitions.
    pub fn find(
        self: &Arc<Self>,
        access: &mut Access<'_>,
        db: u16,
        name: &[u8],
    ) -> Result<Option<Arc<LiveIndex>>, Fault> {
        if definitions::are_uncommitted(access) {
            let stored = definitions::read(access)?;
            let Some(stored) = definitions::resolve(&stored, db, name) else { return Ok(None) };
            let registry = self.registry.load();
            let live = registry.live().find(|live| live.id == stored.id);
            return live.map(|live| Some(Arc::clone(live))).ok_or(UNCOMMITTED);
        }
        let (version, mut registry) = (definitions::version(access)?, self.registry.load_full());
        if version != registry.version {
            self.reload(access)?;
            self.start_indexer_if_needed();
            registry = self.registry.load_full();
            // The reply must depend on the definitions that it is computed from.
            if definitions::version(access)? != registry.version {
                return Err(Fault::Rerun(Rerun::Contended));
            }
        }
        let unusable = |why| format!("ERR this release cannot use the index ({why}); drop it");
        Ok(registry.resolve(db, name).cloned().transpose().map_err(unusable)?)
    }

    /// The definition with which the queries of an index are read: its own with its synonyms.
    pub(super) fn query_definition(
        &self,
        access: &mut Access<'_>,
        live: &LiveIndex,
    ) -> Result<Arc<Definition>, Fault> {
        let registry = self.registry.load();
        if !definitions::are_uncommitted(access)
            && definitions::version(access)? == registry.version
            && let Some(definition) = registry.query_definition(live)
        {
            return Ok(definition);
        }
        let stored = definitions::read(access)?;
        let synonyms = Synonyms::of_pairs(definitions::synonyms(&stored, live.db, &live.name));
        Ok(Arc::new(live.definition.with_synonyms(synonyms).map_err(|error| error.to_string())?))
    }

    /// The index that `live` replaces, while that is still kept current.
    pub fn predecessor(&self, live: &LiveIndex) -> Option<Arc<LiveIndex>> {
        self.registry.load().predecessor(live).cloned()
    }

    /// A job that ends when a state has been reached, or at the deadline.
    pub fn wait(self: &Arc<Self>, awaited: Awaited, deadline: Instant) -> Result<Job, Fault> {
        self.start_indexer().map_err(|error| format!("ERR cannot start a thread: {error}"))?;
        let job = self.waiters.add(awaited, deadline);
        self.wake();
        if self.is_open() { Ok(job) } else { Err(Fault::Failed) }
    }

    pub fn set_throttled(&self, is_throttled: bool) {
        if self.is_throttled.load(Relaxed) != is_throttled {
            self.is_throttled.store(is_throttled, Relaxed);
        }
    }

    /// An index that covers a key and for which `accepts` holds.
    pub fn covering(
        &self,
        db: u16,
        key: &[u8],
        mut accepts: impl FnMut(&LiveIndex) -> bool,
    ) -> Option<Arc<LiveIndex>> {
        self.registry.load().covering(db, key).find(|live| accepts(live)).cloned()
    }

    pub fn with_id(&self, id: u64) -> Option<Arc<LiveIndex>> {
        self.registry.load().live().find(|live| live.id == id).cloned()
    }

    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    /// Merges the parts of a result, within the memory that is left for queries.
    pub fn merge<R>(
        &self,
        engine: &Engine,
        timeout: Duration,
        work: impl FnOnce(&Context<'_>) -> Result<R, Error>,
    ) -> Result<R, String> {
        Charge::new(&self.memory).merge(engine, timeout, work)
    }

    pub fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    pub fn count_scan(&self) {
        self.scans.fetch_add(1, Relaxed);
    }

    /// The number of database scans that builds have begun.
    pub fn scans(&self) -> u64 {
        self.scans.load(Relaxed)
    }

    pub fn index_count(&self) -> u64 {
        self.registry.load().live().count() as u64
    }

    /// The number of indexes that are being built.
    pub fn building_count(&self) -> u64 {
        self.registry.load().live().filter(|live| live.building().is_some()).count() as u64
    }

    /// Whether an index does not fit in memory, or has no room to grow.
    pub fn lacks_memory(&self) -> bool {
        use backlog::Building::{Failed, OutOfMemory};
        let registry = self.registry.load();
        self.memory().is_full()
            || registry.live().any(|it| matches!(it.building(), Some(Failed(_) | OutOfMemory(_))))
    }

    /// The number of keys in all backlogs.
    pub fn backlog_keys(&self) -> u64 {
        self.registry.load().live().map(|live| live.backlog.lock().len() as u64).sum()
    }
}
