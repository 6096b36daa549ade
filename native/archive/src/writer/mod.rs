//! Writes the archive of an open store.
//!
//! A [`Coordinator`] decides which timeline it is written to, and whether this server owns the
//! archive. An [`Uploader`] sends the log, and decides which node of a cluster writes. A
//! [`Snapshotter`] sends snapshots and deletes what has expired. A [`Verifier`] reads objects back.
//! Each is a step function, which a thread or a simulation drives. A commit waits for none of them.

mod expiry;
mod lineage;
mod membership;
mod memory;
mod ownership;
mod passive;
mod pending;
mod requests;
mod retention;
mod shared;
mod snapshotter;
mod uploader;
mod verifier;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ferric_engine::history::{LogPosition, PinOptions, TIMELINE_FILE};
use ferric_engine::io::OpenMode;
use ferric_engine::origin::Marker;
use ferric_engine::{Clock, Engine, Format, Options, SystemClock};
use ferric_runtime::watchdog;

pub use ownership::Coordinator;
pub use requests::Done;
pub use shared::{Phase, Role, Status};
use shared::{Shared, State};
pub use snapshotter::Snapshotter;
pub use uploader::Uploader;
pub use verifier::Verifier;

use crate::Archive;
use crate::marker::ArchiveMarker;

/// The name of the archive's pin on the log.
const PIN: &str = "archive";
/// Time between two polls of the log.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How a store is archived.
#[derive(Clone)]
pub struct Settings {
    /// The name of this cluster node; `None` on a single server.
    pub node: Option<String>,
    /// The group of a sharded cluster that the store belongs to, or 0. The marker records it.
    pub group: u16,
    /// The number of databases.
    pub spaces: u16,
    /// Minimum time between two chunks, unless one is full.
    pub interval_ms: u64,
    /// Bytes of frames at which a chunk is full, unless the memory budget allows fewer.
    pub chunk_bytes: usize,
    /// Time between two snapshots of a store that changes.
    pub snapshot_interval_ms: u64,
    /// A snapshot is due early when the log since the last one exceeds both that snapshot's size
    /// and this.
    pub snapshot_log_bytes: u64,
    /// For how long a state can be restored.
    pub retention_ms: u64,
    /// Bytes of log that are kept on disk while they cannot be uploaded.
    pub max_backlog: u64,
    /// Whether writes are refused beyond `max_backlog`. Otherwise the archive gets a gap.
    pub refuses_writes: bool,
    /// Bytes per second that are read back to verify them. 0 turns that off.
    pub verify_rate: u64,
    /// Equal for two processes only if they run on one machine, and it has not rebooted.
    pub boot_id: u64,
    /// The source of wall-clock and monotonic time.
    pub clock: Arc<dyn Clock>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            node: None,
            group: 0,
            spaces: 16,
            interval_ms: 1000,
            chunk_bytes: 16 << 20,
            snapshot_interval_ms: 86_400_000,
            snapshot_log_bytes: 1 << 30,
            retention_ms: 7 * 86_400_000,
            max_backlog: 8 << 30,
            refuses_writes: false,
            verify_rate: 16 << 20,
            boot_id: fastrand::u64(..),
            clock: Arc::new(SystemClock),
        }
    }
}

/// The archiver's workers, for a caller that drives them itself.
#[expect(missing_docs, reason = "their types describe them")]
pub struct Workers {
    pub coordinator: Coordinator,
    pub uploader: Uploader,
    pub snapshotter: Snapshotter,
    pub verifier: Verifier,
}

/// Archives one store, also across reopenings. Dropping it stops the archiving.
pub struct Archiver {
    shared: Arc<Shared>,
    /// Where the archived log ends, if the store has not been opened since it was restored.
    restored: parking_lot::Mutex<Option<LogPosition>>,
    is_started: AtomicBool,
}

impl Archiver {
    /// Sends no request, and starts no thread. The marker is in the data directory.
    pub fn new(archive: Archive, settings: Settings, marker: Marker) -> Archiver {
        let shared = Arc::new(Shared::new(archive, settings, marker));
        Archiver { shared, restored: Default::default(), is_started: AtomicBool::new(false) }
    }

    /// Sets the options that a store needs in order to be archived.
    pub fn prepare(&self, options: &mut Options) {
        let max_bytes = self.shared.settings.max_backlog;
        options.replayable = true;
        let is_archived = options.replication.as_ref().is_none_or(|it| it.format() >= Format::V5);
        options.has_write_ceiling = self.shared.settings.refuses_writes && is_archived;
        // A node that has received a snapshot does not know yet what the archive lacks.
        options.pins.push(PinOptions { name: PIN, max_bytes, initial: Some(0) });
        // Every opening creates this file, and a restore leaves none.
        let file = options.io.open(&options.dir.join(TIMELINE_FILE), OpenMode::Read);
        let is_unopened = file.is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound);
        // Without the marker, the timeline begins with a snapshot.
        let saved = ArchiveMarker::read(&self.shared.marker).ok().flatten().map(|it| it.0);
        let parent =
            saved.filter(|it| is_unopened && it.timelines.is_none()).and_then(|it| it.parent);
        *self.restored.lock() = parent.map(|parent| parent.position);
    }

    /// Archives this engine from now on. Call it after each opening, before any write.
    pub fn attach(&self, engine: &Arc<Engine>) {
        if engine.saved_pin(PIN).is_some() {
            // Otherwise a restart without the archive's mount would begin a second archive under
            // the mount point.
            self.shared.archive.bucket().expect_existing();
        }
        // Earlier frames were written without `Options::replayable`, so they must not be uploaded.
        if self.shared.settings.node.is_none()
            && engine.saved_pin(PIN).is_none()
            && let Err(error) =
                engine.save_pin(PIN, self.restored.lock().unwrap_or(engine.committed()))
        {
            log::warn!("archive: cannot record where archiving begins: {error}");
        }
        let mut state = self.shared.state.lock();
        (state.engine, state.openings) = (Arc::downgrade(engine), state.openings + 1);
        let history = engine.timeline();
        let is_other = std::mem::replace(&mut state.history, history) != history;
        state.needs_coordinator = true;
        let archived = state.end.filter(|_| !is_other).map(|end| end.position);
        if self.shared.settings.node.is_some() {
            // A node that had diverged now has its leader's store, which may contradict what the
            // node has archived. So the workers compare the two again before they continue.
            (state.assignments, state.claim, state.end) = (state.assignments + 1, None, None);
        }
        drop(state);
        if is_other {
            self.shared.assign(None);
        }
        self.shared.limit_backlog(engine, archived.unwrap_or_else(|| engine.committed()));
    }

    /// Lets an engine that cannot be attached yet accept writes as if its log were archived.
    pub fn defer(&self, engine: &Engine) {
        self.shared.limit_backlog(engine, engine.committed());
    }

    /// See [`Workers`].
    pub fn workers(&self) -> Workers {
        let shared = || Arc::clone(&self.shared);
        Workers {
            coordinator: Coordinator::new(shared()),
            uploader: Uploader::new(shared()),
            snapshotter: Snapshotter::new(shared()),
            verifier: Verifier::new(shared()),
        }
    }

    /// Starts a thread for each worker, unless they are running already.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(&self) -> std::io::Result<()> {
        if self.is_started.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let Workers { mut coordinator, mut uploader, mut snapshotter, mut verifier } =
            self.workers();
        self.spawn("ferric-owner", move || coordinator.step())?;
        self.spawn("ferric-archive", move || uploader.step())?;
        self.spawn("ferric-retain", move || snapshotter.step())?;
        self.spawn("ferric-verify", move || verifier.step())
    }

    /// Stops the store's earlier archiver, and continues in its place.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn succeed(&self, earlier: &Archiver) -> std::io::Result<()> {
        earlier.stop();
        *self.restored.lock() = *earlier.restored.lock();
        if earlier.is_started.load(Ordering::Relaxed) { self.start() } else { Ok(()) }
    }

    /// Identifies this process as the owner. A restore after [`Coordinator::replace`] needs it.
    pub fn holder(&self) -> u64 {
        self.shared.holder
    }

    /// Makes this store the owner, and fences the previous one.
    pub fn take_over(&self, done: Done) {
        self.request(Some(done), |state, done| {
            state.takeovers.extend(done);
            state.needs_coordinator = true;
        });
    }

    /// Requests a snapshot of everything that was written so far.
    pub fn snapshot(&self, done: Option<Done>) {
        let engine = self.shared.engine().ok().filter(|_| self.shared.settings.node.is_none());
        // In a cluster, uncommitted writes may never be committed.
        let written = engine.inspect(|it| it.sync_soon()).map_or(0, |engine| engine.written());
        self.request_of_writer(done, |state, done| {
            state.snapshots.add(done);
            state.snapshot_lsn = written;
        });
    }

    /// Requests an immediate verification of the newest snapshot and the log after it.
    pub fn verify(&self, done: Done) {
        if self.shared.settings.verify_rate == 0 {
            return done(Err("verification is off: FERRICSTORE_ARCHIVE_VERIFY_RATE is 0".into()));
        }
        self.request_of_writer(Some(done), |state, done| state.verifications.add(done));
    }

    fn request_of_writer(&self, done: Option<Done>, add: impl FnOnce(&mut State, Option<Done>)) {
        let state = self.shared.state.lock();
        let is_searching = state.timeline.is_none() && state.phase == Phase::Passive;
        drop(state);
        match done {
            _ if !is_searching => self.request(done, add),
            Some(done) => done(Err("this node has no timeline yet; ask the leader".into())),
            None => {}
        }
    }

    fn request(&self, done: Option<Done>, add: impl FnOnce(&mut State, Option<Done>)) {
        let mut state = self.shared.state.lock();
        if state.is_stopping || matches!(state.phase, Phase::Stopped | Phase::Waiting) {
            let why = state.errors.iter().flatten().next().cloned();
            drop(state);
            let why = why.unwrap_or_else(|| "the server is stopping".into());
            return done.into_iter().for_each(|done| done(Err(format!("archive: {why}"))));
        }
        add(&mut state, done);
        self.shared.changed.notify_all();
    }

    fn spawn(
        &self,
        name: &str,
        mut step: impl FnMut() -> bool + Send + 'static,
    ) -> std::io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let work = move || {
            watchdog::watch_thread();
            while !shared.state.lock().is_stopping {
                watchdog::progress();
                match catch_unwind(AssertUnwindSafe(&mut step)) {
                    Ok(true) => {}
                    Ok(false) => shared.pause(POLL_INTERVAL),
                    Err(_) => {
                        return shared.give_up("the archiver has panicked; restart the server");
                    }
                }
            }
        };
        std::thread::Builder::new().name(name.into()).spawn(work).map(drop)
    }

    /// The archive, for reading.
    pub fn archive(&self) -> &Archive {
        &self.shared.archive
    }

    /// The current status. Does no I/O.
    pub fn status(&self) -> Status {
        self.shared.status()
    }

    /// How long after a new snapshot this archiver deletes all that is older.
    ///
    /// # Errors
    /// It will not. The text says what has to happen instead, and continues "until".
    pub fn expiry_delay_ms(&self) -> std::result::Result<u64, &'static str> {
        let (status, settings) = (self.status(), &self.shared.settings);
        if self.shared.state.lock().is_deleting_refused {
            Err("the bucket's own rules expire its objects; this server may not delete them")
        } else if status.role == Role::Copy {
            Err("its owner's retention ends; this server is a copy, and has not taken it over")
        } else if status.phase != Phase::Archiving
            || status.role != Role::Owner
            || status.error.is_some()
        {
            Err("archiving works, and its retention has passed; see archive_state in INFO")
        } else {
            // It keeps the snapshot from before its retention period, and always its last two.
            Ok(settings.retention_ms.max(settings.snapshot_interval_ms))
        }
    }

    /// Uploads all writes so far without delay, and waits until they can be restored. Returns false
    /// if that is not the case within `timeout`.
    pub fn flush(&self, timeout: Duration) -> bool {
        let (shared, deadline) = (&self.shared, Instant::now() + timeout);
        let Ok(engine) = shared.engine() else { return false };
        // In a cluster, uncommitted writes may never be committed.
        let written = if shared.settings.node.is_some() { 0 } else { engine.written() };
        engine.sync_soon();
        while engine.durable() < written && engine.failure().is_none() && Instant::now() < deadline
        {
            std::thread::sleep(Duration::from_millis(1));
        }
        let frame = engine.committed().frame;
        let mut state = shared.state.lock();
        state.flushes += 1;
        shared.changed.notify_all();
        let is_done = loop {
            let is_done =
                state.has_snapshot() && state.end.is_some_and(|it| it.position.frame >= frame);
            let is_hopeless = matches!(state.phase, Phase::Stopped | Phase::Waiting);
            if is_done || is_hopeless || Instant::now() >= deadline {
                break is_done;
            }
            shared.changed.wait_until(&mut state, deadline);
        };
        state.flushes -= 1;
        is_done
    }

    /// Records that a single server is stopping, so that a replacement need not wait for its
    /// timeout. Blocks for at most `timeout`.
    pub fn release(&self, timeout: Duration) {
        let (shared, deadline) = (&self.shared, Instant::now() + timeout);
        let mut state = shared.state.lock();
        if shared.settings.node.is_none() && state.role == Role::Owner {
            (state.is_releasing, state.needs_coordinator) = (true, true);
            shared.changed.notify_all();
            shared.changed.wait_while_until(&mut state, |state| !state.is_stopping, deadline);
        }
    }

    /// Stops the threads, without waiting for requests that are in flight.
    pub fn stop(&self) {
        self.shared.state.lock().is_stopping = true;
        self.shared.changed.notify_all();
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.stop();
    }
}
