//! The maintenance thread, which keeps the store quick to open and its files small: it seals
//! segments, compacts them, and takes checkpoints.
//!
//! The store is consistent without it, and writers wait for it only when the disk is nearly full.
//! Failures are counted in the metrics and retried with backoff.

mod demote;
mod effort;
mod erase;
mod gather;
mod idle;
mod manual;
mod reclaim;
mod release_pins;
mod shrink;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ::log::Level;
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::{Backoff, time};

use crate::keyspace::shard::Shard;
use crate::log::Files;
use crate::log::counters::Counters;
use crate::maintenance::checkpoint::{Checkpointer, TakenCheckpoint};
use crate::maintenance::compaction;
use crate::maintenance::compaction::{Compactor, Control};
use crate::maintenance::disk::Disk;
use crate::store::core::Core;
use crate::store::damage::CorruptionMonitor;
use crate::store::objects::ChainResolver;
use crate::store::options::Options;
use crate::store::seal::seal;
use crate::store::stats::Stats;
use erase::Erasure;
pub use erase::{Awaited, Progress};
use gather::Gather;
use manual::Manual;
use reclaim::Reclaim;
use shrink::Shrink;

/// Time between two checks for due work.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same interval while disk space is tight.
const TIGHT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Delay before the retry after a failure.
const BACKOFF: Backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(60) };
/// Approximate time limit for sealing segments while the store closes.
const CLOSE_SEAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Bytes of a checkpoint per index entry, per index table, and per segment.
const CHECKPOINT_ENTRY: u64 = 16;
const CHECKPOINT_TABLE: u64 = 32;
const CHECKPOINT_SEGMENT: u64 = 8;
/// Replaying a record takes at least as long as reading this many bytes of the log.
const RECORD_REPLAY_BYTES: u64 = 128;
/// A checkpoint is due when the log to replay is this many times its size. Once writes have paused
/// for `PAUSE_MS` it delays none of them, and its own size is enough.
const BUSY_REPLAY_RATIO: u64 = 3;
const PAUSE_MS: u64 = 500;
const NO_SPACE_FOR_CHECKPOINT: &str =
    "not enough disk space for a checkpoint; all acknowledged writes are in the log";

/// Called with the outcome of a requested checkpoint or compaction.
pub(crate) type Done = Box<dyn FnOnce(Result<(), String>) + Send>;

/// State that the maintenance thread shares with other threads.
pub(crate) struct Maintainer {
    core: Arc<Core>,
    pub(crate) disk: Arc<Disk>,
    state: Mutex<State>,
    wake: Condvar,
    /// Stops and pauses compaction.
    pub compaction: Arc<Control>,
    /// Whether a compaction round is running.
    in_round: AtomicBool,
    /// Space is tight, and compaction has run out of segments that it may take.
    pub lacks_garbage: AtomicBool,
    /// An erasure no longer waits for other nodes to take the log before this address.
    pub unkept_before: AtomicU64,
    /// Bytes of compacted segments that the next checkpoint removes.
    retired_bytes: AtomicU64,
    checkpoints: AtomicU64,
    checkpoint_bytes: AtomicU64,
    last_checkpoint_s: AtomicU64,
    /// Writes since the store was opened that the last checkpoint covers.
    covered: AtomicU64,
    failures: AtomicU64,
    error: Mutex<Option<String>>,
}

#[derive(Default)]
struct State {
    /// Segments that the committer has finished.
    sealed: Vec<u64>,
    /// Callbacks of checkpoint requests.
    requests: Vec<Done>,
    /// Callbacks of requests for a full compaction.
    merges: Vec<Done>,
    /// The latest erasure.
    erasure: Option<erase::Requested>,
    /// A write waits for disk space.
    space_wanted: bool,
    /// The committer has ended: nothing is written any more.
    log_ended: bool,
    /// The thread has ended.
    ended: bool,
}

/// The thread's own state.
pub(crate) struct Worker {
    shared: Arc<Maintainer>,
    disk: Arc<Disk>,
    checkpointer: Checkpointer,
    log_id: u64,
    /// Whether maintenance runs without being requested.
    background: bool,
    checkpoint_bytes: u64,
    checkpoint_interval: Duration,
    /// Sealed segments without a summary, and those for which making one has failed.
    unsealed: Vec<u64>,
    failed_seals: Vec<u64>,
    /// Segments whose hints wait for disk space.
    unhinted: Vec<u64>,
    /// The chains that must be resolved before any compaction.
    resolver: ChainResolver,
    monitor: CorruptionMonitor,
    compactor: Compactor,
    reclaim: Reclaim,
    gather: Gather,
    shrink: Shrink,
    manual: Option<Manual>,
    erasure: Option<Erasure>,
    awaited_pin: Option<release_pins::AwaitedPin>,
    files: Arc<Files>,
    /// Whether the next compaction round may begin at once.
    more_to_compact: bool,
    /// When [`Worker::seal_idle_garbage`] last started a segment, in Unix milliseconds.
    early_seal_ms: u64,
    /// The last checkpoint.
    last: TakenCheckpoint,
    /// Records that had been appended when it began.
    covered_records: u64,
    taken_at: Instant,
    /// A checkpoint is due regardless of writes, because there is no usable one.
    urgent: bool,
    /// Failures in a row, and when to try again.
    failed: u32,
    retry_at: Option<Instant>,
}

/// The initial state, from recovery.
pub(crate) struct Start {
    pub checkpointer: Checkpointer,
    pub log_id: u64,
    pub files: Arc<Files>,
    pub unsealed: Vec<u64>,
    /// Where the checkpoint that was used begins, and its sequence number; 0 and 0 without one.
    pub begin: u64,
    pub sequence: u64,
    /// The index had to be rebuilt.
    pub rebuilt: bool,
}

/// A round's work.
struct Round {
    requests: Vec<Done>,
    merges: Vec<Done>,
    /// The end of the log when the round began.
    position: u64,
    /// Whether this is the last round.
    ending: bool,
}

impl Maintainer {
    pub(crate) fn new(core: Arc<Core>, disk: Arc<Disk>) -> Arc<Maintainer> {
        Arc::new(Maintainer {
            core,
            disk,
            lacks_garbage: AtomicBool::new(false),
            unkept_before: AtomicU64::new(0),
            state: Mutex::default(),
            wake: Condvar::new(),
            compaction: Arc::default(),
            in_round: AtomicBool::new(false),
            retired_bytes: AtomicU64::new(0),
            checkpoints: AtomicU64::new(0),
            checkpoint_bytes: AtomicU64::new(0),
            last_checkpoint_s: AtomicU64::new(0),
            covered: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            error: Mutex::new(None),
        })
    }

    /// The committer has written the last frame of a segment.
    pub(crate) fn segment_sealed(&self, number: u64) {
        self.state.lock().sealed.push(number);
        self.wake.notify_one();
    }

    /// A write has begun to wait for disk space.
    pub(crate) fn space_wanted(&self) {
        self.state.lock().space_wanted = true;
        self.wake.notify_one();
    }

    /// The committer has ended: the thread takes a last checkpoint and ends, too.
    pub(crate) fn log_ended(&self) {
        self.state.lock().log_ended = true;
        self.wake.notify_one();
    }

    /// Asks for a checkpoint; `done` is called once, from the thread or at once.
    pub(crate) fn request(&self, done: Done) {
        let mut state = self.state.lock();
        if state.ended {
            drop(state);
            return done(Err("the store is closed".into()));
        }
        state.requests.push(done);
        self.wake.notify_one();
    }

    /// Requests compaction of all sealed segments with garbage. `done` is called once, when their
    /// files are removed or it has failed.
    pub(crate) fn request_compaction(&self, done: Done) {
        let mut state = self.state.lock();
        if state.ended {
            drop(state);
            return done(Err("the store is closed".into()));
        }
        state.merges.push(done);
        self.wake.notify_one();
    }

    fn merge_state(&self) -> &'static str {
        match (self.in_round.load(Ordering::Relaxed), self.compaction.is_paused()) {
            (true, _) => "running",
            (false, true) => "paused",
            (false, false) => "idle",
        }
    }

    /// Adds the maintenance metrics.
    pub(crate) fn add_to(&self, stats: &mut Stats) {
        stats.checkpoints = self.checkpoints.load(Ordering::Relaxed);
        stats.checkpoint_bytes = self.checkpoint_bytes.load(Ordering::Relaxed);
        stats.last_checkpoint_s = self.last_checkpoint_s.load(Ordering::Relaxed);
        let covered = self.covered.load(Ordering::Relaxed);
        stats.records_since_checkpoint = self.core.log.writes().saturating_sub(covered);
        stats.maintenance_failures = self.failures.load(Ordering::Relaxed);
        stats.maintenance_error = self.error.lock().clone();
        let counters = &self.core.log.counters;
        stats.merges = counters.merges.load(Ordering::Relaxed);
        stats.merged_bytes = counters.compaction_read.load(Ordering::Relaxed);
        stats.merge_bytes = counters.compaction_written.load(Ordering::Relaxed);
        stats.hint_bytes = counters.hints.load(Ordering::Relaxed);
        stats.merge_state = self.merge_state();
        stats.retired_bytes = self.retired_bytes.load(Ordering::Relaxed);
        let totals = compaction::totals(&self.core);
        (stats.live_bytes, stats.dead_bytes) = (totals.live, totals.dead);
        self.disk.add_to(stats, totals.reclaimable);
    }

    fn note_failure(&self, error: String) {
        Counters::add(&self.failures, 1);
        // Tried again, it fails again: that is no news.
        self.core.health.log_once().log(Level::Error, &error);
        *self.error.lock() = Some(error);
    }
}

/// Notifies the maintainer that the log has ended, even if the committer's thread panics.
pub(crate) struct LogEnded(pub Arc<Maintainer>);

impl Drop for LogEnded {
    fn drop(&mut self) {
        self.0.log_ended();
    }
}

/// Fails pending and later requests when the thread ends, even by a panic, and stops writers from
/// waiting for it.
struct Ended<'a>(&'a Maintainer);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.0.core.storage.remote().offload().inspect(|cloud| cloud.compaction_idle_at(u64::MAX));
        let mut state = self.0.state.lock();
        state.ended = true;
        let mut requests = std::mem::take(&mut state.requests);
        requests.append(&mut state.merges);
        drop(state);
        requests.into_iter().for_each(|done| done(Err("the store is closed".into())));
    }
}

impl Worker {
    pub(crate) fn new(shared: Arc<Maintainer>, start: Start, options: &Options) -> Worker {
        let (begin, sequence) = (start.begin, start.sequence);
        let (core, control) = (Arc::clone(&shared.core), Arc::clone(&shared.compaction));
        let monitor = CorruptionMonitor::new(Arc::clone(&start.files));
        let compactor = Compactor::new(core, Arc::clone(&start.files), control, options);
        Worker {
            disk: Arc::clone(&shared.disk),
            shared,
            checkpointer: start.checkpointer,
            log_id: start.log_id,
            background: options.maintenance,
            checkpoint_bytes: options.checkpoint_bytes,
            checkpoint_interval: options.checkpoint_interval,
            unsealed: start.unsealed,
            resolver: ChainResolver::new(),
            monitor,
            compactor,
            failed_seals: Vec::new(),
            unhinted: Vec::new(),
            reclaim: Reclaim::default(),
            gather: Gather::default(),
            shrink: Shrink::default(),
            manual: None,
            erasure: None,
            awaited_pin: None,
            files: start.files,
            more_to_compact: false,
            early_seal_ms: 0,
            last: TakenCheckpoint { begin, sequence, bytes: 0, left_over: None },
            covered_records: 0,
            taken_at: time::now(),
            urgent: start.rebuilt,
            failed: 0,
            retry_at: None,
        }
    }

    /// Runs until the log has ended.
    pub(crate) fn run(mut self) {
        let shared = Arc::clone(&self.shared);
        let _ended = Ended(&shared);
        loop {
            let round = self.next_round();
            if self.background && !round.ending {
                self.resolver.step(&self.shared.core);
                self.monitor.round(&self.shared.core);
                self.urgent |= self.monitor.take_checkpoint_request(&self.shared.core);
            }
            if self.shared.core.log.failure().is_some() {
                // Memory may hold writes that will never reach the disk.
                let begun = self.manual.take().into_iter().flat_map(|manual| manual.waiting);
                let all = round.requests.into_iter().chain(round.merges).chain(begun);
                all.for_each(|done| done(Err("the log has failed".into())));
                self.more_to_compact = false;
                self.erasure = None;
                self.inform_cloud(false);
                if round.ending {
                    return;
                }
                continue;
            }
            let ending = round.ending;
            self.work(round);
            if ending {
                return;
            }
        }
    }

    fn work(&mut self, Round { requests, merges, position, ending }: Round) {
        let asked = !requests.is_empty() || !merges.is_empty() || self.manual.is_some();
        let may_work = self.background && self.retry_at.is_none_or(|at| at <= time::now());
        // When space is tight, writers cannot wait for the pause after a failure.
        let must_work = self.background && self.shared.core.log.admission.is_tight();
        self.disk.watch_quota(!requests.is_empty() || !merges.is_empty());
        if may_work || !requests.is_empty() || !merges.is_empty() || ending {
            self.unsealed.append(&mut self.failed_seals);
        }
        let budget = self.disk.budget();
        if budget.slack() >= budget.unit as i64 {
            self.unsealed.append(&mut self.unhinted);
        }
        if may_work || must_work || asked || ending {
            let log = &self.shared.core.log;
            if log.needs_opening_frame() && budget.affords_new_segment(0) {
                log.request_opening_frame();
            }
            self.seal_all();
        }
        if !merges.is_empty() {
            self.begin_manual(merges);
        }
        self.more_to_compact = false;
        if (must_work || may_work && self.manual.is_none()) && !ending {
            self.reclaim();
        }
        self.continue_manual();
        while ending && self.manual.is_some() {
            self.continue_manual();
        }
        if !ending && self.manual.is_none() {
            self.continue_erasure();
        }
        if !requests.is_empty() {
            let outcome = match self.has_space_for_checkpoint(true) {
                true => self.checkpoint(),
                false => Err(NO_SPACE_FOR_CHECKPOINT.into()),
            };
            self.inform_cloud(self.has_compaction_work());
            requests.into_iter().for_each(|done| done(outcome.clone()));
        } else if (may_work && self.is_due() || ending && self.has_changed())
            && !self.checkpoint_would_waste_reserve()
            && self.has_space_for_checkpoint(ending)
        {
            // A failure has been noted.
            drop(self.checkpoint());
        }
        self.finish_cloud_round(position);
        if self.background && !ending {
            self.disk.hold_reserve(must_work && self.more_to_compact);
        }
    }

    /// Waits until there may be something to do.
    fn next_round(&mut self) -> Round {
        let mut state = self.shared.state.lock();
        let idle = |state: &State| {
            !state.log_ended
                && state.requests.is_empty()
                && state.merges.is_empty()
                && self.manual.is_none()
                && !self.erasure.as_ref().is_some_and(Erasure::has_work)
                && !state.space_wanted
                && !((self.more_to_compact || self.monitor.is_busy()) && self.background)
                && (self.resolver.has_ended(&self.shared.core) || !self.background)
                && (state.sealed.is_empty() || !self.background)
        };
        if idle(&state) {
            let is_tight = self.shared.core.log.admission.is_tight();
            self.shared
                .wake
                .wait_for(&mut state, if is_tight { TIGHT_POLL_INTERVAL } else { POLL_INTERVAL });
        }
        state.space_wanted = false;
        self.unsealed.append(&mut state.sealed);
        let requests = std::mem::take(&mut state.requests);
        // A request that comes during a manual compaction gets one of its own afterwards.
        let merges = if self.manual.is_none() { std::mem::take(&mut state.merges) } else { vec![] };
        let ending = state.log_ended;
        drop(state);
        if !requests.is_empty() || !merges.is_empty() {
            // A request covers all that its caller has seen as durable.
            self.shared.core.log.await_sealed_reports();
            self.unsealed.append(&mut self.shared.state.lock().sealed);
        }
        Round { requests, merges, position: self.shared.core.log.position(), ending }
    }

    fn seal_all(&mut self) {
        let core = &*self.shared.core;
        let closing = OnceLock::new();
        let seal_one = |number| {
            // Closing does not wait for many segments: the rest are sealed at the next open.
            let is_late = core.is_closed()
                && time::since(*closing.get_or_init(time::now)) > CLOSE_SEAL_TIMEOUT;
            let provide = |bytes| self.disk.provide_for_hint(bytes);
            (number, (!is_late).then(|| seal(core, self.log_id, number, provide)))
        };
        let numbers = std::mem::take(&mut self.unsealed);
        let threads = compaction::max_threads(core);
        let _memory = compaction::charge_threads(core, threads.min(numbers.len()));
        for (number, outcome) in self.compactor.pool.map(threads, numbers, seal_one) {
            self.reclaim.needs_trim = true;
            match outcome {
                None => self.unsealed.push(number),
                Some(Ok(true)) => {}
                Some(Ok(false)) => self.unhinted.push(number),
                Some(Err(error)) => {
                    self.failed_seals.push(number);
                    self.note_failure(error);
                }
            }
        }
    }

    /// About the size that a checkpoint would have now.
    fn checkpoint_size(&self) -> u64 {
        let core = &*self.shared.core;
        let of_shard = |shard: &Shard| -> u64 {
            let indexes = shard.spaces.iter().map(|space| &space.index);
            indexes
                .map(|it| it.len() * CHECKPOINT_ENTRY + it.tables() as u64 * CHECKPOINT_TABLE)
                .sum()
        };
        let segments = core.log.segments.states().len() as u64;
        let index: u64 = core.keyspace.shards().iter().map(|shard| of_shard(&shard.read())).sum();
        index + segments * CHECKPOINT_SEGMENT
    }

    /// Whether a checkpoint would take a file of the reserve and release nothing. The program that
    /// has filled the disk could take the rest of that file, and deletions need it more.
    fn checkpoint_would_waste_reserve(&self) -> bool {
        self.compactor.retired().is_empty()
            && self.disk.needs_held_files(self.checkpoint_size() + self.disk.budget().margin())
    }

    /// Whether a checkpoint fits, if need be in place of the older one.
    fn has_space_for_checkpoint(&mut self, asked: bool) -> bool {
        let (size, budget) = (self.checkpoint_size(), self.disk.refresh());
        let is_small = size <= budget.small_checkpoint();
        if !asked && !is_small && budget.is_tight() && self.more_to_compact {
            // The next round would make it useless.
            return false;
        }
        budget.affords_checkpoint(size, asked)
            || self.drop_older_checkpoint().is_ok()
                && self.disk.refresh().affords_checkpoint(size, asked)
    }

    /// Notes that the segments `removed` are no longer part of the store.
    fn note_released(&mut self, removed: &[u64], left_over: Option<String>) {
        if !removed.is_empty() {
            self.compactor.forget_retired();
            self.failed_seals.retain(|number| !removed.contains(number));
            self.unhinted.retain(|number| !removed.contains(number));
            self.shared.retired_bytes.store(0, Ordering::Relaxed);
        }
        if let Some(error) = left_over {
            self.shared.note_failure(error);
        }
    }

    fn checkpoint(&mut self) -> Result<(), String> {
        self.disk.provide(self.checkpoint_size() + self.disk.budget().margin());
        let removed = self.compactor.retired().to_vec();
        // Writes made while the checkpoint is taken may not be in it.
        let (covered, records) = (self.shared.core.log.writes(), self.shared.core.log.records());
        let taken = self.checkpointer.publish(&removed);
        let taken = taken.inspect_err(|error| self.note_failure(error.clone()))?;
        self.note_released(&removed, taken.left_over.clone());
        self.reclaim.without_checkpoint = None;
        Counters::add(&self.shared.checkpoints, 1);
        Counters::add(&self.shared.checkpoint_bytes, taken.bytes);
        let now_s = self.shared.core.time.now_ms() / 1000;
        self.shared.last_checkpoint_s.store(now_s, Ordering::Relaxed);
        self.shared.covered.store(covered, Ordering::Relaxed);
        self.covered_records = records;
        (self.last, self.taken_at, self.urgent) = (taken, time::now(), false);
        if self.failed_seals.is_empty() {
            (self.failed, self.retry_at) = (0, None);
        }
        Ok(())
    }

    fn note_failure(&mut self, error: String) {
        self.shared.note_failure(error);
        self.retry_at = Some(time::now() + BACKOFF.delay(self.failed));
        self.failed += 1;
    }

    /// Whether opening the store would take noticeably longer than necessary, or space waits to be
    /// released.
    fn is_due(&self) -> bool {
        let core = &*self.shared.core;
        let logged = core.log.written().saturating_sub(self.last.begin);
        let records = core.log.records() - self.covered_records;
        let replay = logged.max(records * RECORD_REPLAY_BYTES);
        let ratio = if self.idle_ms() >= PAUSE_MS { 1 } else { BUSY_REPLAY_RATIO };
        let waiting = self.compactor.retired_bytes();
        let idle_delay = Duration::from_millis(core.tuning.checkpoint_idle_delay_ms);
        self.urgent
            || self.is_release_due()
            || logged > self.checkpoint_bytes && replay > ratio * self.checkpoint_size()
            || self.reclaim.without_checkpoint.is_some_and(|at| time::since(at) > idle_delay)
            || waiting > self.checkpoint_bytes / 4
                && waiting > 4 * core.log.segments.size()
                && waiting > 2 * self.checkpoint_size()
            || time::since(self.taken_at) > self.checkpoint_interval
                && core.log.sequence() != self.last.sequence
    }

    /// Whether a store that is closed now would open quicker with another checkpoint.
    fn has_changed(&self) -> bool {
        let log = &self.shared.core.log;
        let logged = log.written().saturating_sub(self.last.begin);
        log.sequence() != self.last.sequence
            || self.last.sequence > 0 && logged > self.shared.core.tuning.max_empty_frame_bytes
            || !self.compactor.retired().is_empty()
            || self.reclaim.without_checkpoint.is_some()
    }
}
