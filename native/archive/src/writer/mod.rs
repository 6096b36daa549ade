//! Writes the archive of an open store.
//!
//! An [`Uploader`] sends the log, and decides which server writes. A [`Snapshotter`] sends
//! snapshots and deletes what has expired. Each is a step function, which a thread or a simulation
//! drives. A commit never waits for either.

mod lineage;
mod pending;
mod retention;
mod shared;
mod snapshotter;
mod standby;
mod uploader;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::history::PinOptions;
use ferric_engine::{Clock, Engine, Options, SystemClock};

use shared::Shared;
pub use shared::{Phase, Status};
pub use snapshotter::Snapshotter;
pub use uploader::Uploader;

use crate::Archive;

/// The name of the archive's pin on the log.
const PIN: &str = "archive";
/// Time between two looks at the log.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How a store is archived.
#[derive(Clone)]
pub struct Settings {
    /// The name of this cluster node; `None` on a single server.
    pub node: Option<String>,
    /// The number of databases.
    pub spaces: u16,
    /// Least time between two chunks, unless one is full.
    pub interval_ms: u64,
    /// A chunk is full with so many bytes of frames.
    pub chunk_bytes: usize,
    /// Time between two snapshots of a store that changes.
    pub snapshot_interval_ms: u64,
    /// A snapshot is due earlier when the log since the last one is longer than it, and than this.
    pub snapshot_log_bytes: u64,
    /// For how long a state can be restored.
    pub retention_ms: u64,
    /// Bytes of log that are kept on disk while they cannot be uploaded.
    pub max_backlog: u64,
    /// Whether writes are refused beyond that. Otherwise the archive gets a gap.
    pub refuses_writes: bool,
    /// What time it is.
    pub clock: Arc<dyn Clock>,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            node: None,
            spaces: 16,
            interval_ms: 1000,
            chunk_bytes: 16 << 20,
            snapshot_interval_ms: 86_400_000,
            snapshot_log_bytes: 1 << 30,
            retention_ms: 7 * 86_400_000,
            max_backlog: 8 << 30,
            refuses_writes: false,
            clock: Arc::new(SystemClock),
        }
    }
}

/// The archiving of one store, over all its openings. It stops when this is dropped.
pub struct Archiver {
    shared: Arc<Shared>,
}

impl Archiver {
    /// Sends no request, and starts no thread.
    pub fn new(archive: Archive, settings: Settings) -> Archiver {
        Archiver { shared: Arc::new(Shared::new(archive, settings)) }
    }

    /// Sets what a store must be opened with to be archived.
    pub fn prepare(&self, options: &mut Options) {
        let max_bytes = self.shared.settings.max_backlog;
        options.replayable = true;
        let is_archived = options.agreement.as_ref().is_none_or(|it| it.is_finalized());
        options.has_write_ceiling = self.shared.settings.refuses_writes && is_archived;
        // A node that has received a snapshot does not know yet what the archive lacks.
        options.pins.push(PinOptions { name: PIN, max_bytes, initial: Some(0) });
    }

    /// Archives this engine from now on. Call it after each opening, before any write.
    pub fn attach(&self, engine: &Arc<Engine>) {
        if engine.saved_pin(PIN).is_some() {
            // Else a restart without the archive's mount would begin a second archive under it.
            self.shared.archive.bucket().expect_existing();
        }
        // Earlier frames were written without `Options::replayable`, so they must not be uploaded.
        if self.shared.settings.node.is_none()
            && engine.saved_pin(PIN).is_none()
            && let Err(error) = engine.save_pin(PIN, engine.committed())
        {
            log::warn!("archive: cannot record where archiving begins: {error}");
        }
        let mut state = self.shared.state.lock();
        (state.engine, state.openings) = (Arc::downgrade(engine), state.openings + 1);
        let timeline = engine.timeline();
        if std::mem::replace(&mut state.timeline, timeline) != timeline && !state.is_stopping {
            (state.phase, state.claim) = (Phase::Starting, None);
            (state.end, state.snapshot) = (None, None);
        }
        let archived = state.end.map_or_else(|| engine.committed(), |end| end.position);
        self.shared.limit_backlog(engine, archived);
    }

    /// The two halves of the work, for a caller that drives them itself.
    pub fn workers(&self) -> (Uploader, Snapshotter) {
        (Uploader::new(Arc::clone(&self.shared)), Snapshotter::new(Arc::clone(&self.shared)))
    }

    /// Has threads drive them.
    ///
    /// # Errors
    /// The system refuses a thread.
    pub fn start(&self) -> std::io::Result<()> {
        let (mut uploader, mut snapshotter) = self.workers();
        self.spawn("ferric-archive", move || uploader.step())?;
        self.spawn("ferric-retain", move || snapshotter.step())
    }

    fn spawn(
        &self,
        name: &str,
        mut step: impl FnMut() -> bool + Send + 'static,
    ) -> std::io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let work = move || {
            while !shared.state.lock().is_stopping {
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

    /// How far it is. Does no I/O.
    pub fn status(&self) -> Status {
        self.shared.status()
    }

    /// Has everything that was written so far uploaded at once, and waits until it can be
    /// restored. False if that is not so within `timeout`.
    pub fn flush(&self, timeout: Duration) -> bool {
        let (shared, deadline) = (&self.shared, Instant::now() + timeout);
        let Ok(engine) = shared.engine() else { return false };
        // What a cluster has not committed may never be.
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
                state.is_restorable() && state.end.is_some_and(|it| it.position.frame >= frame);
            let is_hopeless = matches!(state.phase, Phase::Stopped | Phase::Waiting);
            if is_done || is_hopeless || Instant::now() >= deadline {
                break is_done;
            }
            shared.changed.wait_until(&mut state, deadline);
        };
        state.flushes -= 1;
        is_done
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
