//! State shared by the workers and the server, and the status that is derived from it.

use std::collections::HashSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_engine::history::{LogPosition, Timeline};
use ferric_engine::origin::Marker;
use ferric_engine::{Engine, Format};
use parking_lot::{Condvar, Mutex};

use super::Settings;
use super::ownership::LEASE_MS;
use super::requests::{Done, Requests};
use crate::objects::{End, Epoch, Folder, PartId, Report, SnapshotId};
use crate::{Archive, Error, Result};

/// A server's phase of archiving.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The server has not yet read the archive's state.
    #[default]
    Starting,
    /// The server uploads.
    Archiving,
    /// Another node of its cluster uploads.
    Passive,
    /// Its cluster is not finalized.
    Waiting,
    /// The archive belongs to another store, so an operator has to act.
    Stopped,
}

impl Phase {
    /// The name in INFO and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Starting => "starting",
            Phase::Archiving => "archiving",
            Phase::Passive => "standby",
            Phase::Waiting => "waiting",
            Phase::Stopped => "stopped",
        }
    }
}

/// Whether this server owns the archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// Not determined yet.
    #[default]
    Unknown,
    /// This server or its cluster owns the archive. A plain restore returns its timeline.
    Owner,
    /// Another server owns the archive. This one writes a timeline of its own, and deletes no
    /// other.
    Copy,
}

impl Role {
    /// The name in INFO.
    pub fn name(self) -> &'static str {
        match self {
            Role::Unknown => "unknown",
            Role::Owner => "owner",
            Role::Copy => "copy",
        }
    }
}

/// The state of a server's archive.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// This server's phase of archiving.
    pub phase: Phase,
    /// Whether this server owns the archive.
    pub role: Role,
    /// The error of a worker's last attempt, if that failed.
    pub error: Option<String>,
    /// The timeline that this server writes.
    pub timeline: Timeline,
    /// The last archived frame.
    pub frame: u64,
    /// For how long committed writes have been waiting to be archived.
    pub lag_ms: u64,
    /// Their length in the log, padding included.
    pub lag_bytes: u64,
    /// Whether a snapshot leads up to the last archived frame, and no corruption is known.
    pub is_restorable: bool,
    /// The last verification that found no corruption.
    pub verified: Option<Report>,
    /// Objects that this server has found corrupt or missing since it started.
    pub damaged_objects: u64,
    /// When the newest snapshot was taken, in Unix milliseconds; 0 without one.
    pub snapshot_ms: u64,
    /// Gaps that this server has had to leave since it started.
    pub gaps: u64,
    /// Whether writes are refused because the backlog is full.
    pub is_refusing_writes: bool,
    /// Counters of this server's requests to the bucket.
    pub requests: ferric_bucket::Stats,
}

/// The right to write a timeline.
#[derive(Clone)]
pub(super) struct Claim {
    pub folder: Folder,
    pub epoch: Epoch,
    /// When it was made, by the monotonic clock.
    pub steady_ms: u64,
}

/// A worker's index in [`State::errors`].
#[derive(Clone, Copy)]
pub(super) enum Worker {
    Coordinator,
    Uploader,
    Snapshotter,
    Verifier,
}

#[derive(Default)]
pub(super) struct State {
    pub engine: Weak<Engine>,
    /// How many engines have been attached, and the last one's timeline, which a forced recovery
    /// changes.
    pub openings: u64,
    pub history: Timeline,
    /// The archive's timeline that the coordinator has assigned. The fields below refer to it.
    pub timeline: Option<Timeline>,
    /// How often the workers have had to start over on a timeline.
    pub assignments: u64,
    pub role: Role,
    /// The uploader's finding: whether the log continues the timeline, or contradicts it.
    pub is_recognized: bool,
    pub is_diverged: bool,
    /// The start time of the last check that confirmed this server as the owner.
    pub confirmed_ms: Option<u64>,
    /// Make the coordinator run at once, and reread all owner records, respectively.
    pub needs_coordinator: bool,
    pub must_reread_owners: bool,
    pub takeovers: Vec<Done>,
    pub phase: Phase,
    /// The uploader sets it. Either worker clears it when it has been superseded.
    pub claim: Option<Claim>,
    /// The archive's end, once it is known to be part of this store's log.
    pub end: Option<End>,
    pub snapshot: Option<SnapshotId>,
    pub snapshots: Requests,
    /// A requested snapshot waits until the log is durable up to here.
    pub snapshot_lsn: u64,
    pub verifications: Requests,
    pub verified: Option<Report>,
    /// Whether corruption has been found since the last clean verification.
    pub has_corruption: bool,
    pub corrupt_parts: HashSet<PartId>,
    pub damaged_objects: u64,
    pub is_deleting_refused: bool,
    /// Since when committed frames have been waiting, in Unix milliseconds.
    pub behind_since_ms: Option<u64>,
    pub gaps: u64,
    /// When saving the lineage last failed, if it is still unsaved.
    pub lineage_failed_ms: Option<u64>,
    /// The last error of each [`Worker`].
    pub errors: [Option<String>; 4],
    /// Callers that wait in [`super::Archiver::flush`].
    pub flushes: usize,
    pub is_releasing: bool,
    pub is_stopping: bool,
}

impl State {
    /// Whether a snapshot leads up to the last archived frame.
    pub(super) fn has_snapshot(&self) -> bool {
        self.end.zip(self.snapshot).is_some_and(|(end, snapshot)| snapshot.frame >= end.run)
    }

    pub(super) fn take_report(&mut self, report: Report) {
        self.has_corruption = report.damaged > 0;
        self.verified = if self.has_corruption { self.verified } else { Some(report) };
    }

    /// Whether no other server can have become the owner by this monotonic time.
    pub(super) fn is_unfenced_at(&self, time_ms: u64) -> bool {
        match self.role {
            Role::Owner => self.confirmed_ms.is_some_and(|at| time_ms <= at + LEASE_MS),
            role => role == Role::Copy,
        }
    }

    /// Cancels the requests that need this server to be the writer. Returns their callers.
    pub(super) fn cancel_requests(&mut self) -> Vec<Done> {
        let mut callers = self.snapshots.complete(self.snapshots.ticket());
        callers.extend(self.verifications.complete(self.verifications.ticket()));
        callers
    }

    pub(super) fn holds(&self, claim: &Claim) -> bool {
        self.claim.as_ref().is_some_and(|own| own.epoch == claim.epoch)
    }
}

pub(super) struct Shared {
    pub archive: Archive,
    pub settings: Settings,
    pub marker: Marker,
    /// Identifies this process in owner records. It is not 0.
    pub holder: u64,
    pub state: Mutex<State>,
    pub changed: Condvar,
}

impl Shared {
    pub(super) fn new(archive: Archive, settings: Settings, marker: Marker) -> Shared {
        let (holder, state) = (fastrand::u64(1..), Mutex::default());
        Shared { archive, settings, marker, holder, state, changed: Condvar::new() }
    }

    /// Restarts the workers on another timeline, or with `None` makes them wait for one.
    pub(super) fn assign(&self, timeline: Option<Timeline>) {
        self.update(|state| {
            (state.timeline, state.role, state.confirmed_ms) = (timeline, Role::Unknown, None);
            (state.assignments, state.needs_coordinator) = (state.assignments + 1, true);
            (state.is_recognized, state.is_diverged) = (false, false);
            (state.claim, state.end, state.snapshot) = (None, None, None);
            (state.verified, state.has_corruption, state.corrupt_parts) = Default::default();
            state.phase = if state.is_stopping { state.phase } else { Phase::Starting };
        });
    }

    pub(super) fn forbid_deleting(&self) {
        if !std::mem::replace(&mut self.state.lock().is_deleting_refused, true) {
            log::info!("archive: deleting is refused, so retention is left to the bucket's rules");
        }
    }

    /// Treats a refused deletion as the bucket's policy, not as an error, if a probe is refused
    /// too.
    pub(super) fn unless_deleting_refused(&self, outcome: Result<()>) -> Result<()> {
        match outcome {
            Err(Error::Bucket(ferric_bucket::Error::Refused(_)))
                if !ferric_bucket::probe(self.archive.bucket())?.may_delete =>
            {
                self.forbid_deleting();
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Do not hold the result during a request: a node that reopens its store needs the old
    /// engine's memory.
    pub(super) fn engine(&self) -> Result<Arc<Engine>> {
        let engine = self.state.lock().engine.upgrade();
        engine.ok_or_else(|| std::io::Error::other("the store is closed").into())
    }

    /// The engine, if it is open and continues this folder's timeline.
    pub(super) fn engine_of(&self, folder: &Folder) -> Result<Arc<Engine>> {
        let (engine, state) = (self.engine()?, self.state.lock());
        if engine.is_closed() {
            return Err(std::io::Error::other("the store is closed").into());
        }
        let is_current =
            state.timeline == Some(folder.timeline) && engine.timeline() == state.history;
        if is_current { Ok(engine) } else { Err(Error::Superseded) }
    }

    /// Allows writes until the log is `max_backlog` ahead of `archived`, if writes are limited.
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
        self.max_chunk_interval_ms() < u64::MAX
    }

    /// The longest pause between two chunks that the waiting callers allow.
    pub(super) fn max_chunk_interval_ms(&self) -> u64 {
        let state = self.state.lock();
        if state.flushes > 0 || !state.takeovers.is_empty() {
            0
        } else if state.snapshots.has_callers() || state.verifications.has_callers() {
            // These can take hours, during which each frame would become an object.
            1_000
        } else {
            u64::MAX
        }
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.changed.notify_all();
        result
    }

    /// Applies `change`, unless the store has left the folder's timeline meanwhile.
    pub(super) fn update_for(&self, folder: &Folder, change: impl FnOnce(&mut State)) {
        self.update(|state| (state.timeline == Some(folder.timeline)).then(|| change(state)));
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
        // Also set here, since the uploader may be stuck in a request.
        let since_ms =
            if is_behind { *state.behind_since_ms.get_or_insert(now_ms) } else { now_ms };
        let lacking = archived.filter(|_| is_behind).map(|archived| archived.address);
        Status {
            phase: state.phase,
            role: state.role,
            error: state.errors.iter().flatten().next().cloned(),
            timeline: state.timeline.unwrap_or(state.history),
            frame: archived.map_or(0, |archived| archived.frame - 1),
            lag_ms: now_ms.saturating_sub(since_ms),
            lag_bytes: lacking.map_or(0, |address| committed.address.saturating_sub(address)),
            is_restorable: state.has_snapshot()
                && !state.has_corruption
                && state.role != Role::Unknown,
            verified: state.verified,
            damaged_objects: state.damaged_objects,
            snapshot_ms: state.snapshot.map_or(0, |snapshot| snapshot.taken_ms),
            gaps: state.gaps,
            is_refusing_writes,
            requests: self.archive.bucket().stats(),
        }
    }
}

/// Backs off a worker's attempts after failures, and logs when the failures begin and end.
pub(super) struct Backoff {
    /// The worker's index in [`State::errors`], and its task for log messages.
    slot: usize,
    task: &'static str,
    max_delay_ms: u64,
    failures: u32,
    failed_at_ms: u64,
}

/// The delay after the first failure. Each further one doubles it.
const FIRST_DELAY: Duration = Duration::from_millis(100);
/// The maximum delay while a caller is waiting.
const FLUSH_DELAY_MS: u64 = 400;

impl Backoff {
    pub(super) fn new(worker: Worker, task: &'static str, max_delay_ms: u64) -> Backoff {
        Backoff { slot: worker as usize, task, max_delay_ms, failures: 0, failed_at_ms: 0 }
    }

    pub(super) fn is_due(&self, shared: &Shared) -> bool {
        let max_ms = if shared.is_flushing() { FLUSH_DELAY_MS } else { self.max_delay_ms };
        let delays =
            ferric_runtime::Backoff { min: FIRST_DELAY, max: Duration::from_millis(max_ms) };
        let delay_ms = delays.delay(self.failures.saturating_sub(1)).as_millis() as u64;
        self.failures == 0 || shared.steady_ms() >= self.failed_at_ms + delay_ms
    }

    /// Records the outcome of an attempt, and returns whether more can be done at once.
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
        if matches!(error, Error::Superseded | Error::Diverged) || is_closed {
            return false;
        }
        let (text, mut state) = (error.to_string(), shared.state.lock());
        let earlier = state.errors[self.slot].replace(text.clone());
        // The errors of one outage differ in their object names, and would flood the log.
        let is_new = earlier.is_none_or(|it| it != text && matches!(error, Error::Foreign(_)));
        if is_new && !state.is_stopping {
            log::error!("archive: {task} has failed: {text}");
        }
        let mut callers = std::mem::take(&mut state.takeovers);
        callers.extend(state.snapshots.dismiss().into_iter().chain(state.verifications.dismiss()));
        drop(state);
        callers.into_iter().for_each(|done| done(Err(format!("archive: {text}"))));
        false
    }
}
