//! The interface of an open store, and its threads.

pub(crate) mod capacity;
mod expiry;
mod frames;
mod health;
mod pins;
mod stats;
mod threads;
pub(crate) mod timeline;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use ferric_io::LockGuard;
use ferric_runtime::sync::Mutex;

use crate::Lsn;
use crate::base::account::{Account, Purpose};
use crate::base::thread_pool::ThreadPool;
use crate::format::error::{CloseError, OpenError, ReadError};
use crate::format::record::manifest::Identity;
use crate::format::version::Format;
use crate::keyspace::missing::Missing;
use crate::log::replication::LogEnd;
use crate::log::settings::Durability;
use crate::log::{Committer, Files, SlowWrite, Waiter, run_committer, sync_here};
use crate::maintenance::disk::Disk;
use crate::maintenance::maintain::{LogEnded, Maintainer, Start, Worker};
use crate::maintenance::recovery::{Recovered, Report};
use crate::maintenance::scrub;
use crate::maintenance::sweep::Sweeper;
use crate::store::access::{Access, Key, Locked, PinnedObject, PinnedValue};
use crate::store::core::Core;
use crate::store::damage::DamagedKey;
use crate::store::options::Options;
use crate::store::stats::Stats;
use crate::store::{objects, pages};
use threads::Threads;
use timeline::{History, TIMELINE_FILE};

/// Reads that a fetching thread has in flight.
const FETCH_DEPTH: usize = 128;
/// How often the memory budget is enforced while one budget's worth of bytes is written, regardless
/// of write rate and segment size.
const BUDGET_CHECKS: u64 = 16;

/// A store that is open. Dropping it without [`Engine::close`] still makes everything durable, in
/// the background.
pub struct Engine {
    core: Arc<Core>,
    sweeper: Arc<Sweeper>,
    pub(crate) maintainer: Arc<Maintainer>,
    pub(crate) pages: Arc<pages::Worker>,
    /// See [`Options::merge_rate`].
    pub(crate) merge_rate: u64,
    /// Writes the log; set for the engine's whole lifetime.
    committer: OnceLock<Arc<Mutex<Committer>>>,
    report: Report,
    files: Arc<Files>,
    /// A backup is under way.
    pub(crate) backing_up: Arc<AtomicBool>,
    pub(crate) threads: Threads,
    /// Indexes the frames that a follower receives.
    pub(crate) indexing: Mutex<ThreadPool>,
    /// The last result of [`Engine::stats`].
    measured: Mutex<Stats>,
    /// Name of the I/O back end.
    io: &'static str,
    pub(crate) identity: Identity,
    /// The end of the log when the store was opened.
    pub(crate) log_end: LogEnd,
    pub(crate) history: History,
}

impl Engine {
    /// Starts the threads of a store that has been recovered.
    pub(crate) fn start(recovered: Recovered, options: &Options) -> Result<Arc<Engine>, OpenError> {
        let Recovered { core, files, committer, start, report, free_queue, lock, .. } = recovered;
        let (identity, log_end) = (recovered.identity, recovered.log_end);
        if let Some(note) = &report.note {
            ::log::log!(report.level(), "{note}; the index was recovered without it");
        }
        let history = History::open(&files, options, &core);
        let history = history.map_err(OpenError::io("update", &options.dir.join(TIMELINE_FILE)))?;
        let lock: Arc<dyn LockGuard> = Arc::from(lock);
        let (shared, segments) = (|| Arc::clone(&core), Arc::clone(&files));
        let disk = Disk::new(shared(), Arc::clone(&files), options);
        let engine = Arc::new(Engine {
            sweeper: Arc::new(Sweeper::new(
                shared(),
                segments,
                Arc::clone(&disk),
                options,
                free_queue,
            )),
            maintainer: Maintainer::new(shared(), disk),
            pages: Arc::new(pages::Worker::new(shared())),
            merge_rate: options.merge_rate,
            core: shared(),
            committer: OnceLock::new(),
            report,
            files,
            backing_up: Arc::default(),
            threads: Threads::new(&lock),
            indexing: Mutex::new(ThreadPool::new("ferric-apply")),
            measured: Mutex::default(),
            io: options.io.name(),
            identity,
            log_end,
            history,
        });
        if options.has_write_ceiling {
            engine.set_write_ceiling(u64::MAX);
        }
        // Nothing may expire before it is known whether the store follows a source.
        engine.set_has_source(true);
        // If a thread cannot be started, dropping the engine stops the others.
        engine.start_threads(committer, start, options)?;
        engine.find_source();
        if options.replication.is_some() {
            engine.core.load_retained().map_err(OpenError::Config)?;
        } else if options.replayable
            && let Err(error) = engine.core.load_retained()
        {
            ::log::error!("cannot read the list of log segments: {error}");
        }
        Ok(engine)
    }

    fn start_threads(
        &self,
        committer: Committer,
        start: Start,
        options: &Options,
    ) -> Result<(), OpenError> {
        let no_thread = || OpenError::io("start thread", &options.dir);
        let (sweeper, maintainer) = (Arc::clone(&self.sweeper), Arc::clone(&self.maintainer));
        // Weak, because both hold the log, which holds these callbacks.
        let (sweeper, maintainer) = (Arc::downgrade(&sweeper), Arc::downgrade(&maintainer));
        let woken = sweeper.clone();
        let wake = move || woken.upgrade().iter().for_each(|sweeper| sweeper.wake());
        self.account().on_growth(Box::new(wake.clone()));
        self.core.log.watch_memory(self.account());
        self.core.log.on_advance(options.max_memory / BUDGET_CHECKS, Box::new(wake));
        let compaction = maintainer.clone();
        self.core.log.admission.on_demand(Box::new(move || {
            compaction.upgrade().inspect(|maintainer| maintainer.space_wanted());
        }));
        self.core.log.on_sealed(Box::new(move |number| {
            if let (Some(sweeper), Some(maintainer)) = (sweeper.upgrade(), maintainer.upgrade()) {
                sweeper.wake();
                maintainer.segment_sealed(number);
            }
        }));
        let ended = LogEnded(Arc::clone(&self.maintainer));
        let committer = Arc::new(Mutex::new(committer));
        // Cannot fail: this is the first call, and the engine is not shared yet.
        let _ = self.committer.set(Arc::clone(&committer));
        let commit = move || {
            let _ended = ended;
            run_committer(&committer);
        };
        if options.is_read_only {
            self.core.log.stop();
            // For as long as the store is open.
            std::mem::forget(self.hold_expiry());
        } else {
            self.threads.start("ferric-commit", commit).map_err(no_thread())?;
        }

        let sweeper = Arc::clone(&self.sweeper);
        self.threads.start("ferric-sweep", move || sweeper.run()).map_err(no_thread())?;

        for _ in 0..self.core.stage_threads {
            let reader = options.io.reader(FETCH_DEPTH);
            let mut reader = reader.map_err(OpenError::io("start reading", &options.dir))?;
            reader.share_buffer_limit(self.core.stage_threads);
            let core = Arc::clone(&self.core);
            let fetch = move || core.residency.fetcher().run(reader, &*core);
            self.threads.start("ferric-fetch", fetch).map_err(no_thread())?;
        }

        let core = Arc::clone(&self.core);
        let make_objects = move || objects::run(&core);
        self.threads.start("ferric-objects", make_objects).map_err(no_thread())?;
        if options.is_read_only {
            return Ok(());
        }

        let pages = Arc::clone(&self.pages);
        self.threads.start("ferric-pages", move || pages.run()).map_err(no_thread())?;
        let pages = Arc::clone(&self.pages);
        let convert = move || pages.run_conversions();
        self.threads.start("ferric-convert", convert).map_err(no_thread())?;

        let (core, files) = (Arc::clone(&self.core), Arc::clone(&self.files));
        let scrub = scrub::Worker::new(core, files, Arc::clone(&self.maintainer), options);
        self.threads.start("ferric-scrub", move || scrub.run()).map_err(no_thread())?;

        let worker = Worker::new(Arc::clone(&self.maintainer), start, options);
        self.threads.start("ferric-maintain", move || worker.run()).map_err(no_thread())
    }

    /// Stops taking writes, makes everything durable, takes a checkpoint if there is anything new,
    /// stops the threads and releases the directory. Closing again does nothing. Values that would
    /// be slow to load get pages or new bases first.
    ///
    /// # Errors
    /// The log had failed, or fails now.
    pub fn close(&self) -> Result<(), CloseError> {
        pages::prepare_next_start(&self.core);
        self.stop();
        self.core.expiry.observer().closing();
        self.history.wait_for_writer();
        self.threads.join();
        match self.core.log.failure() {
            Some(failure) => Err(CloseError::Failed(failure.0.clone())),
            None => Ok(()),
        }
    }

    /// The state that the threads share.
    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.core
    }

    pub(crate) fn files(&self) -> &Arc<Files> {
        &self.files
    }

    pub(crate) fn disk(&self) -> &Arc<Disk> {
        &self.maintainer.disk
    }

    /// See [`Options::dir`].
    pub fn directory(&self) -> &std::path::Path {
        &self.files.dir
    }

    /// Whether the store has been closed. A later instance may then own its files.
    pub fn is_closed(&self) -> bool {
        self.core().is_closed()
    }

    fn stop(&self) {
        self.core.close();
        ferric_runtime::sim::probe::delay("while the threads are being stopped");
        self.core.residency.working_sets().stop();
        self.core.residency.fetcher().stop();
        self.core.storage.remote().offload().inspect(|cloud| cloud.stop());
        self.core.collections.objects().stop();
        self.core.collections.pages().stop();
        self.core.health.scrub().stop();
        self.maintainer.compaction.stop();
        self.core.log.stop();
        self.sweeper.stop();
    }

    /// Lets a pinned value outlive the batch that pinned it; `None` if it is from another store.
    pub fn extend(&self, pinned: PinnedValue<'_>) -> Option<PinnedValue<'_>> {
        pinned.of(&self.core)
    }

    /// Takes a snapshot of the object of a key that is locked in this store, for
    /// [`Access::read_pinned`]. `None` if the value is no object with snapshots. Notes no access.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn pin_object(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
    ) -> Result<Option<PinnedObject>, ReadError> {
        locked.pin_object(&self.core, key)
    }

    /// The state of a locked key, for another store. A value without pages counts as small up to
    /// `max_small_bytes`.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn export_value(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
        max_small_bytes: usize,
    ) -> Result<crate::Exported, ReadError> {
        locked.export_value(&self.core, key, max_small_bytes)
    }

    /// Prepares for the pages of another store's value. The result must outlive the write of its
    /// root.
    pub fn begin_page_import(&self, name: &[u8], family: u64) -> Option<crate::PageImport> {
        crate::PageImport::begin(&self.core, name, family)
    }

    /// Writes again those of these pages that exist, which [`Access::import_pages`] would keep
    /// even if they are corrupt. An import of the family must be under way. Waits for the disk.
    ///
    /// # Errors
    /// See [`WriteError`](crate::WriteError). The call can be repeated.
    pub fn rewrite_pages(
        &self,
        access: &mut Access<'_>,
        family: u64,
        pages: &[crate::NumberedPage<'_>],
    ) -> Result<(), crate::WriteError> {
        pages::rewrite(&self.core, access, family, pages)
    }

    /// Begins a batch of commands at the wall-clock time `now_ms`, Unix milliseconds.
    pub fn enter(&self, now_ms: u64) -> Access<'_> {
        Access::new(&self.core, now_ms)
    }

    /// Calls `task` about ten times a second from now on, on a background thread. It may block,
    /// but not for longer than the time between two calls. Only the first task that is set takes
    /// effect.
    pub fn set_periodic_task(&self, task: Box<dyn Fn(&mut Access<'_>) + Send + Sync>) {
        self.sweeper.set_periodic_task(task);
    }

    /// Number of shards.
    pub fn shards(&self) -> usize {
        self.core.keyspace.shards().len()
    }

    /// The number of the reserved key space, which follows those of [`Options::spaces`] and holds
    /// data that belongs to none of them. It must not be flushed or swapped.
    ///
    /// [`Options::spaces`]: crate::Options::spaces
    pub fn reserved_space(&self) -> u16 {
        self.core.reserved_space()
    }

    /// When a write counts as done.
    pub fn durability(&self) -> Durability {
        self.core.log.durability()
    }

    /// Position below which everything survives a crash.
    pub fn durable(&self) -> Lsn {
        self.core.log.durable()
    }

    /// Whether everything below `lsn` survives a crash, or a ticket of [`Engine::hold_reply`] is
    /// released.
    pub fn is_durable(&self, lsn: Lsn) -> bool {
        self.core.log.is_reached(lsn)
    }

    /// The number of writes since the store was opened, without those of another leader.
    pub fn write_count(&self) -> u64 {
        self.core.log.writes()
    }

    /// The position that is durable once everything written so far is.
    pub fn written(&self) -> Lsn {
        self.core.log.written()
    }

    /// Syncs the writes so far on the calling thread, which waits for the disk, unless another
    /// thread is already syncing. For batches that leave syncing to their caller; see
    /// [`Access::set_caller_syncs`]. If its writes are not durable afterwards, the caller waits for
    /// them with [`Engine::wait_durable`].
    pub fn sync(&self) {
        if let Some(committer) = self.committer.get() {
            sync_here(committer);
        }
    }

    /// Runs `act` on the log's committer; `None` if there is none.
    pub(crate) fn with_committer<R>(&self, act: impl FnOnce(&mut Committer) -> R) -> Option<R> {
        self.committer.get().map(|committer| act(&mut committer.lock()))
    }

    /// Registers `waiter` to be called from the syncing thread once `lsn` is durable, or when the
    /// log fails. Returns it uncalled if there is nothing to wait for, or waiting cannot succeed:
    /// see [`Engine::wait_failure`].
    pub fn wait_durable(&self, lsn: Lsn, waiter: Waiter) -> Option<Waiter> {
        self.core.log.wait_reached(lsn, waiter)
    }

    /// Registers `waiter` to be called once a write that was refused as [`crate::WriteError::Busy`]
    /// may be retried. Returns it uncalled if the write may be retried at once.
    pub fn wait_for_space(&self, waiter: Waiter) -> Option<Waiter> {
        self.core.log.wait_for_space(waiter)
    }

    /// Whether a write that will be [made async](Access::make_async) should begin now. If not, it
    /// would delay the writes that replies wait for.
    #[inline]
    pub fn has_async_share(&self) -> bool {
        self.core.log.has_async_share()
    }

    /// Registers `waiter` to be called once [`Engine::has_async_share`] may hold again. Returns it
    /// uncalled if the write should go ahead.
    pub fn wait_for_async_share(&self, waiter: Waiter) -> Option<Waiter> {
        self.core.log.wait_for_async_share(waiter)
    }

    /// For a writer that was refused as [`crate::WriteError::Busy`], and may need more than a second
    /// to repeat the work before its write. It keeps the result until it has finished.
    pub fn begin_slow_write(&self) -> SlowWrite {
        self.core.log.admission.begin_slow_write()
    }

    /// Pauses or resumes compaction. A running round is abandoned within a fraction of a second.
    pub fn pause_compaction(&self, on: bool) {
        self.maintainer.compaction.pause(on);
    }

    /// Compacts the segments that are sealed now, a few at a time. `done` is called once with the
    /// result, from a thread of the engine or at once. A failure leaves the store intact.
    pub fn compact_now(&self, done: Box<dyn FnOnce(Result<(), String>) + Send>) {
        self.maintainer.request_compaction(done);
    }

    /// Brings records into memory and calls `waiter`, once and from a thread of the engine, when
    /// each of them is there or has turned out to be unreadable. A fetch into a
    /// [`WorkingSet`](crate::WorkingSet) may have to wait for its turn.
    pub fn fetch(&self, missing: Missing, waiter: Box<dyn FnOnce() + Send>) {
        self.core.fetch_in_turn(missing, waiter);
    }

    /// [`Engine::fetch`] that reads a few records on this thread if the system has cached them.
    /// It never waits, and may call `waiter` before it returns.
    pub fn fetch_eagerly(&self, missing: Missing, waiter: Box<dyn FnOnce() + Send>) {
        self.core.fetch_eagerly(missing, waiter);
    }

    /// Starts a sync now, whatever the durability mode.
    pub fn sync_soon(&self) {
        if self.core.log.undurable() == 0 {
            // Everything is durable already.
            self.core.log.note_sync(self.core.time.now_ms());
        }
        self.core.log.kick_now();
    }

    /// Takes a checkpoint now, so that opening the store only has to read the index and later
    /// writes. `done` is called once with the result, from a thread of the engine or at once. A
    /// failure leaves the store intact.
    pub fn checkpoint(&self, done: Box<dyn FnOnce(Result<(), String>) + Send>) {
        self.maintainer.request(done);
    }

    /// Up to `limit` keys whose values are known to be unreadable. Locks each shard briefly, and
    /// may read from disk.
    pub fn damaged(&self, limit: usize) -> Vec<DamagedKey> {
        self.core.list_damaged(&self.files, limit)
    }

    /// How often the wall clock has jumped since the store was opened.
    pub fn clock_steps(&self) -> u64 {
        self.core.time.steps()
    }

    /// Why the log takes no more writes, if it does not.
    #[inline]
    pub fn failure(&self) -> Option<String> {
        self.core.log.failure().map(|failure| failure.0.clone())
    }

    /// Why waiting for durability cannot succeed: the log has failed, or has long been unable to
    /// store a frame for lack of space. The outcome of writes that are not durable yet is unknown.
    pub fn wait_failure(&self) -> Option<String> {
        self.failure().or_else(|| self.core.log.overdue().map(String::from))
    }

    /// Why writes that add data are refused at the moment, if they are. They are accepted again as
    /// soon as there is space.
    #[inline]
    pub fn paused(&self) -> Option<&'static str> {
        self.core.log.admission.is_refusing().then_some("the disk is full")
    }

    /// Bytes of the log that may be kept for nodes which lack them: little when only compacting
    /// that part could free the space that is needed. It cannot move to the cloud tier, so it gets
    /// at most half of the local limit.
    pub fn keepable_log(&self) -> u64 {
        let limit =
            self.core.storage.remote().offload().and_then(|cloud| cloud.active_limit(&self.core));
        match self.maintainer.lacks_garbage.load(Ordering::Relaxed) {
            false => limit.map_or(u64::MAX, |limit| limit / 2),
            // A follower must be able to compact everything that its leader has compacted.
            true if self.core.log.follows() => 0,
            true => 2 * self.core.log.segments.size(),
        }
    }

    /// Disk space that was free at the last measurement, beyond the reserve.
    pub fn spare_disk_bytes(&self) -> u64 {
        self.maintainer.disk.budget().slack().try_into().unwrap_or(0)
    }

    /// Reports each write of the log that takes a millisecond or more, unless durability is
    /// [`Durability::Async`]. Only the first call has an effect.
    pub fn on_slow_commit(&self, listener: crate::SlowCommitListener) {
        if self.durability() == Durability::Quorum {
            self.core.log.slow_commits.report_to(listener);
        }
    }

    /// The pace of background I/O.
    pub fn pacer(&self) -> crate::Pacer {
        crate::Pacer::new(&self.core.log)
    }

    /// Bytes written and not yet durable.
    pub fn undurable(&self) -> u64 {
        self.core.log.undurable()
    }

    /// False for [`CLOCK_SETTLING_MS`](crate::CLOCK_SETTLING_MS) after the wall clock has jumped
    /// ahead, also across a restart or a failover. Nothing should be deleted for its age meanwhile.
    pub fn is_clock_steady(&self) -> bool {
        self.core.time.is_steady()
    }

    /// Turns the background removal of expired keys on or off.
    pub fn set_sweeping(&self, on: bool) {
        self.core.expiry.set_sweeping(on);
    }

    /// Blocks until a whole round of background work has run: expiry, the memory budget and the
    /// periodic task. A round's work is bounded, so it may leave some for the next one.
    pub fn sweep_now(&self) {
        self.sweeper.run_round();
    }

    /// Removes and reports the keys that have expired, as far as one round does by `deadline`, and
    /// then suspends expiry. The log's marks then show the next leader what is left to report.
    pub fn finish_expiry(&self, deadline: std::time::Instant) -> crate::ExpiryHold {
        self.sweeper.after_round(deadline, || self.hold_expiry())
    }

    /// Does the background work on pages now, as far as it can be done: spills and merges for the
    /// values in memory, and deletes the pages that no value needs.
    pub fn tidy_pages(&self) {
        self.pages.catch_up();
    }

    /// Keeps the work of [`Engine::sweep_now`] from running until the result is dropped. For tests
    /// that would race with it.
    #[must_use]
    pub fn hold_sweeper(&self) -> impl Sized + '_ {
        self.sweeper.hold()
    }

    /// The configured memory budget, in bytes; `u64::MAX` without one. It does not follow
    /// [`Options::affordable_memory`], so that limits can be derived from it.
    pub fn max_memory(&self) -> u64 {
        self.core.residency.memory().configured()
    }

    /// Changes the memory budget. The log's buffers keep the size chosen for the initial budget.
    pub fn set_max_memory(&self, bytes: u64) {
        self.core.residency.memory().set_max(bytes);
    }

    /// Sets how much of the memory budget the caller's own structures use. The store's caches
    /// shrink by as much.
    pub fn set_external_memory(&self, bytes: u64) {
        self.account().set(Purpose::Search, bytes);
    }

    /// Whether the process is about to run out of memory, because a long command keeps what others
    /// write from being freed.
    pub fn is_memory_held_up(&self) -> bool {
        self.core.log.is_memory_held_up()
    }

    /// The account of the memory that is neither index nor cache.
    pub fn account(&self) -> &Arc<Account> {
        self.core.residency.account()
    }

    /// Waits until the caches have given way to the account's charges, as far as they can within a
    /// second. The caller must hold no lock and no epoch.
    pub fn make_room(&self) {
        self.sweeper.make_room();
    }

    /// The time of [`Options::clock`], in Unix milliseconds.
    pub fn clock_ms(&self) -> u64 {
        self.core.time.local_ms()
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Engine {
    /// The newest format that may be written now. It can rise at any moment, and does not fall
    /// while the store is open. It does not limit what a reader may meet.
    pub fn format(&self) -> Format {
        self.core().log.format.get()
    }

    /// Whether the store has ever had a value of a type that needs format 7. It is true before the
    /// first one is [announced](crate::Observer::announced).
    pub fn has_used_newest_types(&self) -> bool {
        let format = &self.core().log.format;
        format.are_newest_types_used() || format.stored() >= Format::V7
    }
}
