//! The background work on pages, which only a leader does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use ferric_runtime::watchdog;

use super::convert::{Converter, Reason};
use super::{Due, collect, tidy, whole_copy};
use crate::format::error::WriteError;
use crate::keyspace::working_set::WorkingSet;
use crate::log::counters::Counters;
use crate::store::access::Access;
use crate::store::core::Core;

/// The minimum and maximum pause between two collections.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The pause is this many times as long as marking took, which bounds its share of a processor.
const PAUSE_FACTOR: u32 = 30;
/// Families examined in an ordinary round.
const FAMILIES_PER_ROUND: usize = 1024;
/// How long a shard's lock is waited for.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);
/// How often a step waits for the disk or a lock.
pub(super) const MAX_ATTEMPTS: u32 = 32;
/// The unsynced bytes above which a step waits for the disk. A client's write waits behind them.
const MAX_UNDURABLE: u64 = 1 << 20;
/// Steps of writing back between two steps of other work.
const WRITE_BACK_STEPS: usize = 16;
/// The pause after a failed conversion, which has only made garbage.
const CONVERSION_BACKOFF: Duration = Duration::from_secs(5);
/// The pause after an early conversion or a whole copy has been given up.
const PREPARATION_BACKOFF: Duration = Duration::from_secs(30);
/// Bytes of a key that a warning shows.
const MAX_SHOWN_KEY_BYTES: usize = 128;
/// Passes in a row that may fail before their garbage counts as data, so that a corrupt root does
/// not suspend the limit on the size of the data.
const MAX_FAILED_PASSES: u32 = 8;

/// The work could not be done now. Nothing depends on it, and a later round tries again.
pub(super) struct Retry;

/// Retries a step until the data that it needs is in memory and the log accepts its writes.
pub(super) fn with_retries<R>(
    core: &Core,
    step: impl FnMut(&mut Access<'_>) -> Result<R, WriteError>,
) -> Result<R, Retry> {
    retrying(core, MAX_ATTEMPTS, step).map_err(|_| Retry)
}

/// [`with_retries`] that returns the error, which is `Busy` after the last attempt.
pub(super) fn retrying<R>(
    core: &Core,
    max_attempts: u32,
    mut step: impl FnMut(&mut Access<'_>) -> Result<R, WriteError>,
) -> Result<R, WriteError> {
    let mut fetched = WorkingSet::default();
    for _ in 0..max_attempts {
        if core.is_closed() {
            return Err(WriteError::Closed);
        }
        let mut access = Access::new(core, core.time.now_ms());
        access.set_lock_timeout(LOCK_TIMEOUT);
        access.set_blocking(true);
        match step(&mut access) {
            Err(WriteError::Cold) => access.wait_keeping(&mut fetched),
            // Nothing would make it wait, nor let it succeed.
            Err(WriteError::Busy) if core.log.failure().is_some() => {
                return Err(WriteError::Failed);
            }
            Err(WriteError::Busy) => {
                drop(access);
                let (sender, receiver) = channel();
                if core.log.wait_for_space(Box::new(move |_| _ = sender.send(()))).is_none() {
                    let _ = recv_timeout(&receiver, MIN_PAUSE);
                }
            }
            outcome => return outcome,
        }
    }
    Err(WriteError::Busy)
}

/// Waits for the disk if much is unsynced, so that pages leave space in the log for commands.
pub(super) fn limit_undurable(core: &Core) -> Result<(), WriteError> {
    if core.log.undurable() <= MAX_UNDURABLE {
        return Ok(());
    }
    core.log.await_durable(core.log.written()).map_err(|_| match core.log.admission.is_stuck() {
        true => WriteError::Full,
        false => WriteError::Failed,
    })
}

pub(crate) struct Worker {
    core: Arc<Core>,
    /// Locked during a round.
    progress: Mutex<Progress>,
    /// Locked during a conversion. Each can double its value's memory, so there is one at a time.
    converting: Mutex<()>,
}

/// When the pauses of [`PREPARATION_BACKOFF`] end. They are separate, so that a value that changes
/// too fast for a whole copy does not keep others from their pages.
#[derive(Default)]
struct Backoff {
    conversion: Option<Instant>,
    whole_copy: Option<Instant>,
}

#[derive(Default)]
struct Progress {
    /// The last family examined.
    family: u64,
    /// The counts of unknown and of known garbage when this pass through the families began.
    dropped: u64,
    released: u64,
    /// Whether this pass has left a family out, and how many in a row did so before it.
    has_failed: bool,
    failed_passes: u32,
    /// An ordinary round collects nothing before this time.
    next_collection: Option<Instant>,
    chains: tidy::Cursor,
}

impl Worker {
    pub(crate) fn new(core: Arc<Core>) -> Worker {
        let space = usize::from(core.page_space());
        if core.keyspace.shards().iter().any(|shard| shard.read().spaces[space].index.len() > 0) {
            core.collections.pages().note_dropped();
        }
        Worker { core, progress: Mutex::default(), converting: Mutex::default() }
    }

    /// Writes changes back and collects pages until the store is closed.
    pub(crate) fn run(&self) {
        let (core, pages) = (&*self.core, self.core.collections.pages());
        let mut next_round = time::now() + MIN_PAUSE;
        while !core.is_closed() {
            watchdog::progress();
            self.write_back();
            if pages.is_collection_requested() || time::now() >= next_round {
                pages.is_collecting.store(pages.is_collection_requested(), Ordering::Release);
                let pause = self.round(false);
                pages.is_collecting.store(false, Ordering::Release);
                next_round = time::now() + pause;
            }
            let mut sleep = pages.sleep.lock();
            let has_work = pages.is_reclaiming() || !pages.write_backs.is_empty();
            if !core.is_closed() && !pages.is_collection_requested() && !has_work {
                pages.wake.wait_until(&mut sleep, next_round);
            }
        }
    }

    /// Converts the queued values until the store is closed. That needs a thread of its own: a
    /// transaction can wait for a conversion with shards reserved, and [`Worker::run`] waits for
    /// reserved shards.
    pub(crate) fn run_conversions(&self) {
        let (core, pages) = (&*self.core, self.core.collections.pages());
        let mut next_conversion = time::now();
        let mut backoff = Backoff::default();
        pages.has_converter.store(true, Ordering::Release);
        loop {
            let mut sleep = pages.sleep.lock();
            pages.conversion_ended.notify_all();
            match pages.conversions.first() {
                _ if core.is_closed() => return,
                None => {
                    let Some(value) = pages.preparations.first() else {
                        pages.conversion_wanted.wait(&mut sleep);
                        continue;
                    };
                    drop(sleep);
                    // The walk through the chains queues it again while it is due.
                    self.prepare(&value, &mut backoff);
                    pages.preparations.remove(&value);
                }
                Some(_) if time::now() < next_conversion => {
                    pages.conversion_wanted.wait_until(&mut sleep, next_conversion);
                }
                Some(value) => {
                    drop(sleep);
                    let outcome = self.convert(&value, Reason::Memory);
                    pages.conversions.remove(&value);
                    match outcome {
                        // Eviction may have stopped at this value.
                        Ok(true) => core.trim_objects(0),
                        Ok(false) => {}
                        Err(_) => next_conversion = time::now() + CONVERSION_BACKOFF,
                    }
                }
            }
        }
    }

    /// Takes some steps for the values that commands have queued, in turn.
    fn write_back(&self) {
        let pages = self.core.collections.pages();
        let queue = &pages.write_backs;
        for _ in 0..WRITE_BACK_STEPS {
            if let Some(value) = pages.reclaims.first() {
                tidy::reclaim(&self.core, &value, false);
            } else {
                let Some(value) = queue.first() else { return };
                // After a failure, the next change queues the value again.
                let has_more = tidy::step(&self.core, &value, false);
                queue.remove(&value);
                if has_more {
                    queue.push(value);
                }
            }
            if pages.is_collection_requested() {
                return;
            }
        }
    }

    /// Converts a value if that is still due, and returns whether it was.
    ///
    /// # Errors
    /// The conversion has failed, or with `Busy` has given way.
    fn convert(&self, value: &Due, reason: Reason) -> Result<bool, WriteError> {
        let _alone = self.converting.lock();
        let _job = watchdog::job("converting a value to pages");
        let report = |error: &WriteError| self.report_failed_conversion(value, *error);
        let Some(mut converter) =
            Converter::begin(&self.core, value, reason).inspect_err(report)?
        else {
            return Ok(false);
        };
        while converter.step().inspect_err(report)? {
            watchdog::progress();
            if converter.must_give_way() {
                return Err(WriteError::Busy);
            }
        }
        Ok(true)
    }

    /// Converts a value early, or gives it a whole copy, if that is due.
    fn prepare(&self, value: &Due, backoff: &mut Backoff) {
        let is_closing = self.core.collections.pages().is_closing.load(Ordering::Acquire);
        let is_over = |pause: Option<Instant>| pause.is_none_or(|end| time::now() >= end);
        if (is_closing || is_over(backoff.conversion))
            && self.convert(value, Reason::Early).is_err()
        {
            backoff.conversion = Some(time::now() + PREPARATION_BACKOFF);
            return;
        }
        let _alone = self.converting.lock();
        // A page that cannot be read is reported as corruption, and the value works without a copy.
        if is_over(backoff.whole_copy) && whole_copy::add(&self.core, value) != Ok(true) {
            backoff.whole_copy = Some(time::now() + PREPARATION_BACKOFF);
        }
    }

    /// [`CONVERSION_BACKOFF`] limits the rate of these lines.
    fn report_failed_conversion(&self, value: &Due, error: WriteError) {
        // The next start, or the new leader, converts the value.
        if self.core.is_closed() || self.core.log.follows() {
            return;
        }
        Counters::add(&self.core.log.counters.failed_conversions, 1);
        let key = value.name[..value.name.len().min(MAX_SHOWN_KEY_BYTES)].escape_ascii();
        ::log::warn!(
            "the value of the key \"{key}\" could not be converted to pages: {error}. It is \
             intact, but is loaded whole when it is used, until a later attempt succeeds"
        );
    }

    /// Runs `work` while no round of the collector does.
    pub(super) fn between_rounds<R>(&self, work: impl FnOnce() -> R) -> R {
        let _alone = self.progress.lock();
        work()
    }

    /// Does all the work that is due.
    pub(crate) fn catch_up(&self) {
        let mut values = Vec::new();
        if self.core.knows_pages() && !self.core.log.follows() {
            // The walk does not find those that have been evicted.
            let queued = self.core.collections.pages().conversions.all();
            values.extend(queued.into_iter().map(|value| (value, Reason::Memory)));
            // Waits for a conversion that is under way.
            drop(self.converting.lock());
            tidy::Cursor::default().advance(&self.core, true, &mut |value, reason| {
                values.push((value, reason));
            });
        }
        for (value, reason) in values {
            // The value is intact, and a later round tries again.
            match reason {
                Reason::Memory => _ = self.convert(&value, reason),
                Reason::Early => self.prepare(&value, &mut Backoff::default()),
            }
        }
        drop(self.converting.lock());
        self.round(true);
    }

    /// Does a bounded amount of work, or with `all` everything but conversions. Returns how long to
    /// pause after it.
    fn round(&self, all: bool) -> Duration {
        let (core, pages) = (&*self.core, self.core.collections.pages());
        let progress = &mut *self.progress.lock();
        let is_urgent = pages.is_urgent.swap(false, Ordering::AcqRel);
        pages.families.store(pages.registry.lock().len() as u64, Ordering::Relaxed);
        let follows = core.log.follows();
        let works = core.knows_pages() && !follows;
        let convert = &mut |value, reason| match reason {
            Reason::Memory => pages.queue_conversion(value),
            Reason::Early => pages.queue_preparation(value),
        };
        let has_more = works && (all || !is_urgent) && progress.chains.advance(core, all, convert);
        let pause_until = |at: Instant| match has_more {
            true => Duration::ZERO,
            false => at.saturating_duration_since(time::now()),
        };
        // Rounds follow each other at once while changes are written back.
        let is_paused = |at: &Instant| !all && !is_urgent && time::now() < *at;
        if let Some(at) = progress.next_collection.filter(is_paused) {
            return pause_until(at);
        }
        let max = if all || is_urgent { usize::MAX } else { FAMILIES_PER_ROUND };
        if progress.family == 0 || max == usize::MAX {
            (progress.family, progress.dropped) = (0, pages.dropped.load(Ordering::Acquire));
            (progress.released, progress.has_failed) = (core.released_bytes(), false);
        }
        let mut marking = Duration::ZERO;
        if works && collect::complete_registry(core).is_ok() {
            for _ in 0..max {
                progress.family = pages.registry.lock().after(progress.family).unwrap_or(0);
                if progress.family == 0 || core.is_closed() {
                    break;
                }
                let outcome =
                    collect::collect(core, progress.family, progress.released, &mut marking);
                progress.has_failed |= outcome.is_err();
            }
        } else {
            (progress.family, progress.has_failed) = (0, works);
        }
        if follows && !pages.registry.lock().is_empty() {
            // This node may become the leader before the current one has collected.
            pages.note_dropped();
        }
        if progress.family == 0 {
            progress.failed_passes =
                if progress.has_failed { progress.failed_passes.saturating_add(1) } else { 0 };
            if !(1..=MAX_FAILED_PASSES).contains(&progress.failed_passes) {
                pages.collected_bytes.fetch_max(progress.released, Ordering::AcqRel);
                if !follows {
                    pages.collected.store(progress.dropped, Ordering::Release);
                }
            }
        }
        let pause = (marking * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
        pause_until(*progress.next_collection.insert(time::now() + pause))
    }
}
