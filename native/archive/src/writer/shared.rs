//! What the uploader, the snapshotter and the server share, and the status that follows from it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_engine::history::{LogPosition, Timeline};
use ferric_engine::{Engine, Format};
use parking_lot::{Condvar, Mutex};

use super::Settings;
use crate::objects::{End, Epoch, Folder, SnapshotId};
use crate::{Archive, Error, Result};

/// What a server does for its archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// It has not yet read the archive's state.
    #[default]
    Starting,
    /// It uploads.
    Archiving,
    /// Another node of its cluster uploads.
    Standby,
    /// Its cluster is not finalized.
    Waiting,
    /// The archive holds another history, so an operator has to act.
    Stopped,
}

impl Phase {
    /// As INFO and metrics show it.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Starting => "starting",
            Phase::Archiving => "archiving",
            Phase::Standby => "standby",
            Phase::Waiting => "waiting",
            Phase::Stopped => "stopped",
        }
    }
}

/// The state of a server's archive.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// What this server does.
    pub phase: Phase,
    /// Why its last attempt at something failed, if it did.
    pub error: Option<String>,
    /// The store's timeline.
    pub timeline: Timeline,
    /// The last archived frame.
    pub frame: u64,
    /// For how long committed writes have been waiting to be archived.
    pub lag_ms: u64,
    /// Their length in the log, padding included.
    pub lag_bytes: u64,
    /// Whether a snapshot leads up to the last archived frame.
    pub is_restorable: bool,
    /// When the newest snapshot was taken, in Unix milliseconds; 0 without one.
    pub snapshot_ms: u64,
    /// Gaps that this server has had to leave since it started.
    pub gaps: u64,
    /// Whether it refuses writes because the backlog is full.
    pub is_refusing_writes: bool,
    /// Its requests to the bucket.
    pub requests: ferric_bucket::Stats,
}

/// The right to write a timeline.
#[derive(Clone)]
pub(super) struct Claim {
    pub folder: Folder,
    pub epoch: Epoch,
}

#[derive(Default)]
pub(super) struct State {
    pub engine: Weak<Engine>,
    /// How many engines have been attached, and the last one's timeline. A forced recovery
    /// changes it, and the fields below are about no other.
    pub openings: u64,
    pub timeline: Timeline,
    pub phase: Phase,
    /// The uploader sets it. Either worker clears it when it has been superseded.
    pub claim: Option<Claim>,
    /// The archive's end, once it is known to be part of this store's log.
    pub end: Option<End>,
    pub snapshot: Option<SnapshotId>,
    /// Since when committed frames have been waiting, in Unix milliseconds.
    pub behind_since_ms: Option<u64>,
    pub gaps: u64,
    /// When saving the lineage last failed, if it is still unsaved.
    pub lineage_failed_ms: Option<u64>,
    /// The last errors of the uploader and of the snapshotter.
    pub errors: [Option<String>; 2],
    /// Callers that wait in [`super::Archiver::flush`].
    pub flushes: usize,
    pub is_stopping: bool,
}

impl State {
    pub(super) fn is_restorable(&self) -> bool {
        self.end.zip(self.snapshot).is_some_and(|(end, snapshot)| snapshot.frame >= end.run)
    }

    pub(super) fn holds(&self, claim: &Claim) -> bool {
        self.claim.as_ref().is_some_and(|own| own.epoch == claim.epoch)
    }
}

pub(super) struct Shared {
    pub archive: Archive,
    pub settings: Settings,
    pub state: Mutex<State>,
    pub changed: Condvar,
}

impl Shared {
    pub(super) fn new(archive: Archive, settings: Settings) -> Shared {
        Shared { archive, settings, state: Mutex::default(), changed: Condvar::new() }
    }

    /// Not to be kept during a request: a node that reopens its store needs the old one's memory.
    pub(super) fn engine(&self) -> Result<Arc<Engine>> {
        let engine = self.state.lock().engine.upgrade();
        engine.ok_or_else(|| std::io::Error::other("the store is closed").into())
    }

    /// The engine, if it is open and continues this folder's timeline.
    pub(super) fn engine_of(&self, folder: &Folder) -> Result<Arc<Engine>> {
        match self.engine()? {
            engine if !engine.is_closed() && engine.timeline() == folder.timeline => Ok(engine),
            _ => Err(std::io::Error::other("the store is closed").into()),
        }
    }

    /// Lets writes go on until the log is a backlog ahead of `archived`, if they are limited.
    pub(super) fn limit_backlog(&self, engine: &Engine, archived: LogPosition) {
        // A cluster that is not finalized archives nothing, so it would wait forever.
        if self.settings.refuses_writes && engine.format() >= Format::V5 {
            engine.set_write_ceiling(archived.address.saturating_add(self.settings.max_backlog));
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.settings.clock.now_ms()
    }

    pub(super) fn steady_ms(&self) -> u64 {
        self.settings.clock.steady_ms()
    }

    pub(super) fn is_flushing(&self) -> bool {
        self.state.lock().flushes > 0
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.changed.notify_all();
        result
    }

    /// Notes what was learned about a folder, unless the store has left its timeline meanwhile.
    pub(super) fn update_for(&self, folder: &Folder, change: impl FnOnce(&mut State)) {
        self.update(|state| (state.timeline == folder.timeline).then(|| change(state)));
    }

    pub(super) fn pause(&self, time: Duration) {
        let mut state = self.state.lock();
        if !state.is_stopping {
            self.changed.wait_for(&mut state, time);
        }
    }

    pub(super) fn give_up(&self, reason: &str) {
        log::error!("archive: {reason}");
        self.update(|state| {
            (state.phase, state.is_stopping) = (Phase::Stopped, true);
            state.errors[0] = Some(reason.to_owned());
        });
    }

    pub(super) fn status(&self) -> Status {
        let (engine, now_ms) = (self.engine().ok(), self.now_ms());
        let committed = engine.as_ref().map(|engine| engine.committed()).unwrap_or_default();
        let is_refusing_writes = engine.as_ref().is_some_and(|it| it.is_at_write_ceiling());
        let mut state = self.state.lock();
        let archived = state.end.map(|end| end.position);
        let is_behind = archived.is_none_or(|archived| archived.frame < committed.frame);
        // Noted here too, since the uploader may be stuck in a request.
        let since_ms =
            if is_behind { *state.behind_since_ms.get_or_insert(now_ms) } else { now_ms };
        let lacking = archived.filter(|_| is_behind).map(|archived| archived.address);
        Status {
            phase: state.phase,
            error: state.errors.iter().flatten().next().cloned(),
            timeline: engine.map(|engine| engine.timeline()).unwrap_or_default(),
            frame: archived.map_or(0, |archived| archived.frame - 1),
            lag_ms: now_ms.saturating_sub(since_ms),
            lag_bytes: lacking.map_or(0, |address| committed.address.saturating_sub(address)),
            is_restorable: state.is_restorable(),
            snapshot_ms: state.snapshot.map_or(0, |snapshot| snapshot.taken_ms),
            gaps: state.gaps,
            is_refusing_writes,
            requests: self.archive.bucket().stats(),
        }
    }
}

/// Spaces out a worker's attempts after failures, and logs when they begin and end.
pub(super) struct Retries {
    /// Its place in [`State::errors`], and what it does.
    slot: usize,
    task: &'static str,
    max_delay_ms: u64,
    failures: u32,
    failed_at_ms: u64,
}

/// The delay after the first failure. Each further one doubles it.
const FIRST_DELAY_MS: u64 = 100;
/// The longest delay while somebody waits.
const FLUSH_DELAY_MS: u64 = 400;

impl Retries {
    pub(super) fn new(slot: usize, task: &'static str, max_delay_ms: u64) -> Retries {
        Retries { slot, task, max_delay_ms, failures: 0, failed_at_ms: 0 }
    }

    pub(super) fn is_due(&self, shared: &Shared) -> bool {
        let max_ms = if shared.is_flushing() { FLUSH_DELAY_MS } else { self.max_delay_ms };
        let delay_ms = (FIRST_DELAY_MS << self.failures.saturating_sub(1).min(20)).min(max_ms);
        self.failures == 0 || shared.steady_ms() >= self.failed_at_ms + delay_ms
    }

    /// Takes the outcome of an attempt, and returns whether more can be done at once.
    pub(super) fn note(&mut self, shared: &Shared, outcome: Result<bool>) -> bool {
        let task = self.task;
        let error = match outcome {
            Ok(has_more) => {
                if std::mem::take(&mut self.failures) > 0
                    && shared.state.lock().errors[self.slot].take().is_some()
                {
                    log::info!("archive: {task} works again");
                }
                return has_more;
            }
            Err(error) => error,
        };
        (self.failures, self.failed_at_ms) = (self.failures.saturating_add(1), shared.steady_ms());
        // A node that reopens its store, or loses an election among archivers, has not failed.
        let is_closed = shared.engine().map_or(true, |engine| engine.is_closed());
        if matches!(error, Error::Superseded) || is_closed {
            return false;
        }
        let (text, mut state) = (error.to_string(), shared.state.lock());
        let earlier = state.errors[self.slot].replace(text.clone());
        // Messages of an outage differ in their objects, and would fill the log.
        let is_new = earlier.is_none_or(|it| it != text && matches!(error, Error::Foreign(_)));
        if is_new && !state.is_stopping {
            log::error!("archive: {task} has failed: {text}");
        }
        false
    }
}
