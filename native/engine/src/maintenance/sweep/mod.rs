//! The background thread that removes expired keys, enforces the memory budget, prepares the log's
//! next pages, and frees large allocations.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ferric_io::platform::trim_memory;
use ferric_runtime::sync::{Condvar, Mutex, MutexGuard};
use ferric_runtime::{thread, time};

mod expiry;
mod reset;
mod shrink;
mod table;
mod unnamed;
mod watchdog;

use crate::base::deferred_free::DeferredFreeQueue;
use crate::log::{Files, Prefaulter};
use crate::maintenance::disk::Disk;
use crate::store::access::Access;
use crate::store::core::{Core, open_segment_window};
use crate::store::options::Options;
use crate::store::residency::Uses;
use expiry::Expiry;
pub(crate) use expiry::has_expired_keys;
pub(crate) use reset::{remove_marked, reset_horizon};
use shrink::{HeapTrimmer, IndexPacker, shrink_indexes};
pub(crate) use table::{Precision, sweep_table};
use watchdog::Watchdog;

/// Time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);

/// A callback that is run in each round.
pub(crate) type PeriodicTask = Box<dyn Fn(&mut Access<'_>) + Send + Sync>;

/// The background thread's state, and the signals that other threads send it.
pub(crate) struct Sweeper {
    core: Arc<Core>,
    files: Arc<Files>,
    disk: Arc<Disk>,
    /// Whether to detect deleted files.
    watches_files: bool,
    /// The caller's callback, once it is set.
    task: OnceLock<PeriodicTask>,
    free_queue: Mutex<DeferredFreeQueue>,
    stopping: Mutex<bool>,
    wake: Condvar,
    /// Set by a wake-up during a round, so that the next round begins at once.
    is_woken: AtomicBool,
    /// How many rounds have ended; locked during each.
    rounds: Mutex<u64>,
    round_ended: Condvar,
}

impl Sweeper {
    pub(crate) fn new(
        core: Arc<Core>,
        files: Arc<Files>,
        disk: Arc<Disk>,
        options: &Options,
        free_queue: DeferredFreeQueue,
    ) -> Sweeper {
        Sweeper {
            core,
            files,
            disk,
            watches_files: options.maintenance && !options.is_read_only,
            task: OnceLock::new(),
            free_queue: Mutex::new(free_queue),
            stopping: Mutex::new(false),
            wake: Condvar::new(),
            is_woken: AtomicBool::new(false),
            rounds: Mutex::new(0),
            round_ended: Condvar::new(),
        }
    }

    /// Starts a round now: the log has grown, so memory may be over its budget.
    pub(crate) fn wake(&self) {
        self.is_woken.store(true, Ordering::Relaxed);
        self.wake.notify_one();
    }

    /// See [`crate::Engine::hold_sweeper`].
    pub(crate) fn hold(&self) -> impl Sized + '_ {
        self.rounds.lock()
    }

    /// See [`crate::Engine::sweep_now`].
    pub(crate) fn run_round(&self) {
        let mut rounds = self.rounds.lock();
        let before = *rounds;
        self.wake();
        while *rounds == before && !*self.stopping.lock() {
            self.round_ended.wait_for(&mut rounds, ROUND_INTERVAL);
        }
    }

    /// Triggers a round and calls `act` before the next one begins, or else at `deadline`.
    pub(crate) fn after_round<T>(&self, deadline: Instant, act: impl FnOnce() -> T) -> T {
        let Some(mut rounds) = self.rounds.try_lock_until(deadline) else { return act() };
        let before = *rounds;
        self.wake();
        while *rounds == before && time::now() < deadline && !*self.stopping.lock() {
            // Not a condition variable: that would wait for the lock beyond the deadline.
            drop(rounds);
            thread::sleep(Duration::from_micros(200));
            let Some(again) = self.rounds.try_lock_until(deadline) else { return act() };
            rounds = again;
        }
        act()
    }

    /// See [`crate::Engine::make_room`].
    pub(crate) fn make_room(&self) {
        // One round sets the limits, and the next sees the objects that were evicted for them.
        const MAX_ROUNDS: u32 = 3;
        let account = self.core.residency.account();
        let deadline = time::now() + Duration::from_secs(1);
        let objects = || self.core.collections.objects().heap.used();
        let before = objects();
        for _ in (0..MAX_ROUNDS).take_while(|_| !account.has_room_for(0)) {
            self.after_round(deadline, || ());
            // A script that holds a shard has stopped the round, and would stop the eviction too.
            if time::now() >= deadline {
                break;
            }
            self.core.trim_objects(0);
        }
        if account.is_worth_trimming(before.saturating_sub(objects())) {
            trim_memory();
        }
    }

    pub(crate) fn stop(&self) {
        *self.stopping.lock() = true;
        self.wake.notify_one();
    }

    /// Runs until stopped.
    pub(crate) fn run(&self) {
        let (mut expiry, mut uses) = (Expiry::new(&self.core), Uses::default());
        let (mut trimmer, mut packer) = (HeapTrimmer::default(), IndexPacker::default());
        let mut prefaulter = Prefaulter::default();
        let mut watchdog = self.watches_files.then(|| Watchdog::new(&self.core));
        loop {
            self.core.log.lift_async_share_if_stalled();
            let mut rounds = self.rounds.lock();
            let (log, budget) = (&self.core.log, self.core.residency.memory().max());
            // Only then does the budget count all of the open segment.
            prefaulter.round(log, open_segment_window(budget, log.segments.size()).is_none());
            self.core.enforce_budget(&mut uses, trimmer.peak(), &|| *self.stopping.lock());
            self.free_retired();
            expiry.round(&self.core);
            packer.round(&self.core);
            trimmer.observe(
                shrink_indexes(&self.core),
                self.core.collections.objects().heap.released(),
                budget,
            );
            self.release_flushed();
            self.core.drop_idle_tallies();
            self.run_periodic_task();
            self.disk.refresh();
            watchdog.iter_mut().for_each(|it| it.round(&self.core, &self.files));
            self.free_retired();
            *rounds += 1;
            ferric_runtime::watchdog::progress();
            MutexGuard::unlock_fair(rounds);
            self.round_ended.notify_all();
            let mut stopping = self.stopping.lock();
            if !*stopping && !self.is_woken.swap(false, Ordering::Relaxed) {
                self.wake.wait_for(&mut stopping, ROUND_INTERVAL);
            }
            if *stopping {
                return;
            }
        }
    }

    /// Frees memory that no reader can be using any more. That takes two advances of the epoch;
    /// leaving them to later rounds would keep evicted segments in memory beside those that replace
    /// them.
    fn free_retired(&self) {
        (0..3).for_each(|_| crossbeam_epoch::pin().flush());
        self.free_queue.lock().empty();
        self.core.residency.chunks().free_unused();
    }

    /// See [`crate::Engine::set_periodic_task`].
    pub(crate) fn set_periodic_task(&self, task: PeriodicTask) {
        // Only the first callback is kept.
        let _ = self.task.set(task);
    }

    fn run_periodic_task(&self) {
        let Some(task) = self.task.get() else { return };
        let mut access = Access::new(&self.core, self.core.time.now_ms());
        access.set_blocking(true);
        access.set_adds_data(false);
        task(&mut access);
        drop(access);
        self.core.log.notify_waiters_called();
    }

    /// Subtracts the records of flushed keyspaces from the live bytes, and frees their indexes.
    /// Each keyspace stays on the list until it has no entry left, so that the read cache still
    /// finds them.
    fn release_flushed(&self) {
        let emptied = &self.core.keyspace.spaces().emptied;
        let count = emptied.lock().len();
        for _ in 0..count {
            let first = emptied.lock().first().map(|(shard, space)| (*shard, space.index.tables()));
            let Some((number, tables)) = first else { return };
            for table in 0..tables {
                let guard = crossbeam_epoch::pin();
                let mut shard = self.core.keyspace.shards()[number].write();
                let (_, space) = &mut emptied.lock()[0];
                space.index.retain_in_table(table, |slot| {
                    self.core.leave(&mut shard.live, &mut space.chains, *slot, &guard);
                    false
                });
            }
            // Freed without the lock.
            let space = emptied.lock().remove(0);
            drop(space);
            self.core.keyspace.spaces().uncounted.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
