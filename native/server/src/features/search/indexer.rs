//! The thread `ferric-search`, which builds the indexes, works off their backlogs and saves them.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::{Engine, Lsn};
use ferric_runtime::sync::RwLockWriteGuard;
use ferric_runtime::time;
use ferric_runtime::watchdog;
use ferric_search::Index;

use super::build::Build;
use super::index::LiveIndex;
use super::memory::Cause;
use super::saved;
use super::saved::Written;
use super::{SaveIndexes, Search, WAKE_KEYS, documents};

/// The longest pause between two rounds.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Vectors that are linked into a graph under one hold of the lock.
const LINK_STEPS: usize = 2;
/// How long a new or loaded index is not saved. Many are dropped again at once.
const FIRST_SAVE_DELAY: Duration = Duration::from_secs(5);
/// The pause between two saves of an index: at least this long, and `SAVE_PAUSE_FACTOR` times as
/// long as the last one took.
const MIN_SAVE_INTERVAL: Duration = Duration::from_secs(30);
const SAVE_PAUSE_FACTOR: u32 = 50;
/// Growth of the log for which an unchanged index gets a new position.
const MIN_SAVE_LOG_BYTES: u64 = 1 << 20;

/// The indexer's state for one index.
struct Task {
    live: Arc<LiveIndex>,
    build: Build,
    written: Option<Written>,
    /// The revision of the contents, and the end of the log, at the last save.
    saved_at: Option<(u64, Lsn)>,
    next_save: Instant,
    has_save_failed: bool,
    /// The last of [`Search::erasures`] that the index has carried out, and the one that it awaits.
    erased: u64,
    erasure: Option<Erasure>,
}

/// An erasure waits until the index has read the keys that changed or expired before it.
#[derive(Clone, Copy)]
struct Erasure {
    number: u64,
    taken: u64,
    time_ms: u64,
}

/// The state of the thread.
#[derive(Default)]
struct Indexer {
    tasks: Vec<Task>,
    /// That of the registry which the tasks are for.
    generation: Option<u64>,
}

/// Runs until the store is closed or dropped.
pub(crate) fn run(search: &Search) -> SaveIndexes {
    let mut indexer = Indexer::default();
    while let Some(engine) = search.engine().filter(|engine| !engine.is_closed()) {
        watchdog::progress();
        // A panic leaves its index marked as torn, so that it is rebuilt.
        let round = catch_unwind(AssertUnwindSafe(|| indexer.round(search, &engine)));
        drop(engine);
        if !round.unwrap_or(false) {
            search.sleep(POLL_INTERVAL);
        }
    }
    search.waiters.release_all();
    Box::new(move |search, engine| {
        indexer.follow_definitions(search);
        for task in &mut indexer.tasks {
            task.follow_erasures(search, engine);
            task.save(search, engine);
        }
    })
}

impl Indexer {
    /// Does a bounded amount of work on each index. Returns whether there was any.
    fn round(&mut self, search: &Search, engine: &Engine) -> bool {
        #[cfg(test)]
        let _turn = search.indexer_turn.lock();
        search.waiters.begin_round();
        search.reload_if_outdated(engine);
        self.follow_definitions(search);
        let mut is_busy = false;
        for task in &mut self.tasks {
            // After a fault the next round tries again, and a query reports what persists.
            is_busy |= task.build.advance(search, engine, &task.live).unwrap_or(false);
            is_busy |= task.update(engine);
            task.follow_erasures(search, engine);
            if task.should_save(engine) {
                task.save(search, engine);
            }
        }
        search.cursors().remove_unused(|index| search.with_id(index).is_some());
        search.memory().publish(engine);
        search.set_throttled(self.tasks.iter().any(|task| task.live.backlog.lock().is_long()));
        search.waiters.end_round(&search.registry.load());
        is_busy
    }

    fn follow_definitions(&mut self, search: &Search) {
        let registry = search.registry.load_full();
        if self.generation.replace(registry.generation) == Some(registry.generation) {
            return;
        }
        self.tasks.retain(|task| registry.contains(&task.live));
        for live in registry.live() {
            if !self.tasks.iter().any(|task| Arc::ptr_eq(&task.live, live)) {
                self.tasks.push(Task::new(live));
            }
        }
        search.remove_unused_files(&registry);
    }
}

impl Task {
    fn new(live: &Arc<LiveIndex>) -> Task {
        Task {
            live: Arc::clone(live),
            build: Build::new(),
            written: None,
            saved_at: None,
            next_save: time::now() + FIRST_SAVE_DELAY,
            has_save_failed: false,
            erased: 0,
            erasure: None,
        }
    }

    /// Reads a batch of changed keys, or else links vectors. Returns whether it has made progress.
    fn update(&self, engine: &Engine) -> bool {
        let live = &*self.live;
        let Some(contents) = live.contents.try_read() else { return false };
        let has_work = live.backlog.lock().len() > 0
            || contents.has_due(engine.clock_ms())
            || contents.needs_scan(engine)
            || contents.index.needs_maintenance();
        drop(contents);
        if !has_work {
            return false;
        }
        let Some(mut contents) = live.try_write() else {
            live.backlog.lock().note_held();
            return false;
        };
        live.scan_if_needed(&mut contents, engine);
        let (mut access, before) = (documents::enter(engine, 0), live.backlog.lock().len());
        let mut is_busy = match live.update(&mut contents, engine, &mut access) {
            Ok(count) => count > 0,
            Err(_) => live.backlog.lock().len() < before,
        };
        drop(access);
        if live.backlog.lock().len() < WAKE_KEYS && contents.index.needs_maintenance() {
            is_busy = contents.modify(|index| index.maintain(LINK_STEPS));
            live.note_memory(&contents, engine, Cause::Upkeep);
        } else if live.backlog.lock().len() == 0 {
            // Waiting for more keys costs less than following each write.
            is_busy &= contents.has_due(engine.clock_ms());
        }
        RwLockWriteGuard::unlock_fair(contents);
        is_busy
    }

    fn follow_erasures(&mut self, search: &Search, engine: &Engine) {
        let number = *search.erasures.lock();
        if number == self.erased {
            return;
        }
        let Some(mut contents) = self.live.try_write() else { return };
        let backlog = self.live.backlog.lock();
        if backlog.building().is_some() {
            self.erasure = None;
            return;
        }
        let taken = backlog.taken() + backlog.len() as u64;
        let erasure =
            *self.erasure.get_or_insert(Erasure { number, taken, time_ms: engine.clock_ms() });
        if backlog.len() > 0 && backlog.taken() < erasure.taken
            || contents.has_due(erasure.time_ms.min(engine.clock_ms()))
        {
            return;
        }
        contents.modify(Index::erase_removed);
        self.erased = erasure.number;
        self.erasure = None;
        // Its file is gone.
        if self.saved_at.is_some() {
            self.next_save = time::now();
        }
    }

    fn should_save(&self, engine: &Engine) -> bool {
        let has_changed = |(revision, end): (u64, Lsn)| {
            engine.durable() >= end + MIN_SAVE_LOG_BYTES
                || self.live.contents.try_read().is_some_and(|it| it.revision != revision)
        };
        time::now() >= self.next_save
            && self.live.building().is_none()
            && self.saved_at.is_none_or(has_changed)
    }

    fn save(&mut self, search: &Search, engine: &Engine) {
        let erasures = search.erasures.lock();
        if *erasures != self.erased {
            return;
        }
        let (began, end) = (time::now(), engine.durable());
        self.written = self.build.take_loaded().or(self.written.take());
        match saved::save(search.directory(), engine, &self.live, self.written.as_ref()) {
            Ok(None) => return,
            Ok(Some(written)) => {
                self.saved_at = Some((written.revision, end));
                (self.written, self.has_save_failed) = (Some(written), false);
            }
            Err(error) => {
                (self.written, self.saved_at) = (None, None);
                if !std::mem::replace(&mut self.has_save_failed, true) {
                    let name = self.live.display_name();
                    log::warn!("cannot save search index {name}, which slows a restart: {error}");
                }
            }
        }
        let pause = MIN_SAVE_INTERVAL.max(time::since(began) * SAVE_PAUSE_FACTOR);
        self.next_save = time::now() + pause;
    }
}
