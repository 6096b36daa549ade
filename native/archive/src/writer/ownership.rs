//! Decides which timeline this server writes, and whether it owns the archive.
//!
//! The owner's timeline is the one that a plain restore returns, and only the owner deletes other
//! timelines. Any other server is a *copy*, and writes a timeline of its own. In doubt a server is
//! a copy: that loses nothing, and one command ends it. FORMAT.md has the protocol.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use ferric_engine::Format;
use ferric_engine::history::Timeline;
use ferric_engine::origin::{ARCHIVE_MARKER, TAKE_OVER_COMMAND};

use super::membership::TimelineSearch;
use super::shared::{Backoff, Phase, Role, Shared, Worker};
use super::{PIN, lineage};
use crate::marker::ArchiveMarker;
use crate::objects::{Liveness, Owner, Owners, Skew, Tenure};
use crate::restore::{histories, latest_timeline};
use crate::{Error, Result};

/// Time between two checks for a new owner record, and between two readings of all of them.
const POLL_INTERVAL_MS: u64 = 2000;
const LIST_INTERVAL_MS: u64 = 600_000;
/// An owner that has not answered a challenge after this long is assumed to be gone.
const CHALLENGE_TIMEOUT_MS: u64 = 10_000;
/// After a check that found no challenge, no other server becomes the owner for this long, unless
/// an operator makes it. The rest of the timeout allows for clocks that run at different rates.
pub(super) const LEASE_MS: u64 = CHALLENGE_TIMEOUT_MS / 2;
/// A waiting replacement challenges a running owner this often.
const CHALLENGE_INTERVAL_MS: u64 = 15_000;
/// How often a server that has stopped checks whether the archive has been emptied.
const STOPPED_INTERVAL_MS: u64 = 60_000;
const MAX_RETRY_DELAY_MS: u64 = 1000;

/// The state of an attempt to succeed the owner.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contest {
    Undecided,
    Won,
    /// The owner has answered.
    Lost,
}

/// Reads and creates the owner records, and assigns the other workers their timeline.
pub struct Coordinator {
    shared: Arc<Shared>,
    retries: Backoff,
    owners: Owners,
    polled_ms: Option<u64>,
    listed_ms: Option<u64>,
    /// The number of the record of this server's challenge, and when it was first seen.
    challenge: Option<(u64, u64)>,
    /// When a challenge was last answered.
    answered_ms: Option<u64>,
    /// The marker's contents, and whether they still have to be written.
    saved: ArchiveMarker,
    is_unsaved: bool,
    is_probed: bool,
    /// The skew of the server's clock at startup, if any.
    skew: Option<Skew>,
    /// A cluster node's search for the timeline that its cluster writes.
    search: Option<TimelineSearch>,
}

impl Coordinator {
    pub(super) fn new(shared: Arc<Shared>) -> Coordinator {
        Coordinator {
            shared,
            retries: Backoff::new(Worker::Coordinator, "checking its owner", MAX_RETRY_DELAY_MS),
            owners: Owners::default(),
            polled_ms: None,
            listed_ms: None,
            challenge: None,
            answered_ms: None,
            saved: ArchiveMarker::default(),
            is_unsaved: false,
            is_probed: false,
            skew: None,
            search: None,
        }
    }

    /// Does the work that is due, which may block. Returns whether more can be done at once.
    pub fn step(&mut self) -> bool {
        let shared = Arc::clone(&self.shared);
        let state = shared.state.lock();
        let interval_ms =
            if state.phase == Phase::Stopped { STOPPED_INTERVAL_MS } else { POLL_INTERVAL_MS };
        let is_urgent = state.needs_coordinator;
        drop(state);
        let is_due = self.polled_ms.is_none_or(|at| shared.steady_ms() >= at + interval_ms);
        if !(is_due || is_urgent) || !self.retries.is_due(&shared) {
            return false;
        }
        shared.state.lock().needs_coordinator = false;
        let outcome = self.advance();
        match &outcome {
            Err(Error::Foreign(_)) => {
                shared.engine().iter().for_each(|engine| engine.pin(PIN, None));
                shared.assign(None);
                shared.update(|state| {
                    (state.phase, state.needs_coordinator) = (Phase::Stopped, false)
                });
            }
            // A request that has failed may have created a record.
            Err(_) => (self.polled_ms, self.listed_ms) = (None, None),
            Ok(true) => self.polled_ms = None,
            Ok(false) => {}
        }
        self.retries.note(&shared, outcome)
    }

    /// Takes one step towards replacing the owner, for a server with an empty directory. Returns
    /// true once the owner has stopped or is fenced, so that the archive has everything that the
    /// owner has reported as archived.
    ///
    /// # Errors
    /// The bucket has failed, or the archive has nothing to restore.
    pub fn replace(&mut self) -> Result<bool> {
        let (shared, now_ms) = (Arc::clone(&self.shared), self.shared.steady_ms());
        self.owners = shared.archive.owners()?;
        let is_running = self.owner().is_some_and(|it| it.liveness == Liveness::Running);
        if is_running && self.answered_ms.is_some_and(|at| now_ms < at + CHALLENGE_INTERVAL_MS) {
            return Ok(false);
        }
        match self.contest()? {
            Contest::Undecided => {}
            Contest::Lost => self.answered_ms = Some(now_ms),
            Contest::Won => {
                let (timeline, since_ms) = latest_timeline(&shared.archive)?;
                self.claim(Tenure { timeline, since_ms, frame: 0 }, None)?;
            }
        }
        Ok(self.holds_record())
    }

    fn owner(&self) -> Option<&Owner> {
        self.owners.owner.as_ref()
    }

    fn holds_record(&self) -> bool {
        self.owner().is_some_and(|owner| owner.holder == self.shared.holder)
    }

    fn is_node(&self) -> bool {
        self.shared.settings.node.is_some()
    }

    /// Whether this is a follower that no leader has confirmed lately. Asks for a confirmation,
    /// which the next poll sees.
    fn is_leaderless(&self) -> Result<bool> {
        let engine = self.shared.engine()?;
        if !engine.follows() {
            return Ok(false);
        }
        engine.read_barrier(None);
        Ok(engine.staleness_ms().is_none_or(|ms| ms > 2 * POLL_INTERVAL_MS))
    }

    /// Whether the last record makes this server the owner, with this timeline.
    fn is_named(&self, timeline: Timeline, history: Timeline) -> bool {
        let Some(owner) = self.owner().filter(|it| it.current.timeline == timeline) else {
            return false;
        };
        if self.is_node() { owner.cluster == Some(history) } else { self.holds_record() }
    }

    fn advance(&mut self) -> Result<bool> {
        let (shared, began_ms) = (Arc::clone(&self.shared), self.shared.steady_ms());
        self.polled_ms = Some(began_ms);
        if shared.state.lock().is_releasing {
            return self.release().map(|()| false);
        }
        let format = shared.engine().ok().filter(|it| !it.is_closed()).map(|it| it.format());
        if format.is_some_and(|format| format < Format::V5) {
            shared.update(|state| state.phase = Phase::Waiting);
            let text = "the cluster is not finalized; run `ferricstore cluster finalize`";
            return Err(std::io::Error::other(text).into());
        }
        self.read_owners(began_ms)?;
        if format.is_none() {
            // A replacement that is restoring, or a node that is reopening its store.
            return if self.holds_record() { self.answer().map(|()| false) } else { Ok(false) };
        }
        self.retry_saving();
        let state = shared.state.lock();
        let (history, timeline, role) = (state.history, state.timeline, state.role);
        let (is_recognized, is_diverged) = (state.is_recognized, state.is_diverged);
        let wants_takeover = !state.takeovers.is_empty();
        drop(state);
        let Some(timeline) = timeline else {
            return match self.search.as_ref().is_some_and(|it| it.history == history) {
                true => self.search(history, wants_takeover),
                false => self.begin(history).map(|()| true),
            };
        };
        if is_diverged {
            log::warn!("archive: timeline {timeline} has writes that this store lacks");
            return self.leave(history, timeline).map(|()| true);
        }
        if self.is_named(timeline, history) && (role != Role::Unknown || is_recognized) {
            // A node that a forced recovery has left behind must not keep the archive from the
            // recovered cluster. Silence is safe, because this node's lease runs out.
            let is_challenged = self.owner().is_some_and(|it| it.liveness == Liveness::Challenged);
            if is_challenged && !wants_takeover && self.is_leaderless()? {
                return Ok(false);
            }
            self.answer()?;
            if !self.is_named(timeline, history) {
                return Ok(true);
            }
            let is_answered = self.owner().is_some_and(|it| it.liveness == Liveness::Running);
            self.become_owner(timeline, is_answered.then_some(began_ms));
            return Ok(!is_answered || role != Role::Owner);
        }
        let is_record_lost = self.owners.has_corruption || self.owner().is_none();
        match role {
            // The uploader has yet to compare the timeline with the log.
            Role::Unknown | Role::Copy if wants_takeover && !is_recognized => Ok(false),
            Role::Unknown if !is_recognized => Ok(false),
            Role::Unknown | Role::Copy if wants_takeover => self.claim_for(timeline, history),
            Role::Unknown => self.decide_role(history, timeline),
            Role::Copy if self.is_node() => self.search(history, false),
            Role::Copy => Ok(false),
            Role::Owner if is_record_lost => self.claim_for(timeline, history),
            Role::Owner => {
                log::error!("archive: another server has taken over");
                self.leave(history, timeline).map(|()| true)
            }
        }
    }

    fn read_owners(&mut self, now_ms: u64) -> Result<()> {
        let archive = &self.shared.archive;
        // The records may also have been deleted, with the whole archive or by a lifecycle rule.
        let must_reread = std::mem::take(&mut self.shared.state.lock().must_reread_owners);
        let is_due = self.listed_ms.is_none_or(|at| now_ms >= at + LIST_INTERVAL_MS);
        if must_reread || is_due || archive.has_later_owner(&self.owners)? {
            (self.owners, self.listed_ms) = (archive.owners()?, Some(now_ms));
        }
        Ok(())
    }

    fn probe(&mut self) -> Result<()> {
        let (shared, before_ms) = (&self.shared, self.shared.now_ms());
        let probe = ferric_bucket::probe(shared.archive.bucket())?;
        if !probe.may_delete {
            shared.forbid_deleting();
        }
        self.skew = Skew::between(before_ms, probe.time_ms, shared.now_ms());
        if let Some(skew) = self.skew {
            log::warn!("archive: the server's clock is {skew}, so `restore --to` may be in doubt");
        }
        self.is_probed = true;
        Ok(())
    }

    /// Chooses the timeline for a store that has just been opened, or whose history has changed.
    fn begin(&mut self, history: Timeline) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let identity = shared.engine()?.identity().to_bytes();
        if !self.is_probed {
            self.probe()?;
        }
        shared.archive.adopt(&identity, shared.settings.group)?;
        (self.search, self.challenge) = (None, None);
        let marked = ArchiveMarker::read(&shared.marker)?;
        let (saved, is_copy) = marked.unwrap_or_default();
        let own = saved.timelines.filter(|it| it.0 == history).map(|it| it.1);
        let (timeline, owner) = (own.unwrap_or(history), self.owner());
        let is_corrupt = is_copy && saved == ArchiveMarker::default();
        let must_leave = is_copy && own.is_some()
            || is_corrupt
            || owner.is_some_and(|owner| match self.is_node() {
                true if self.is_named(timeline, history) => false,
                true => {
                    owner.has_owned(timeline) || own.is_none() && owner.cluster == Some(history)
                }
                false if owner.current.timeline == timeline => marked.is_none(),
                false => owner.has_owned(timeline),
            });
        if must_leave {
            return self.leave(history, timeline);
        }
        // A cluster that was formed in the owner's directory, by conversion or a forced recovery.
        let was_owner =
            |it: &&Owner| saved.timelines.is_some_and(|own| own.1 == it.current.timeline);
        let succeeds = match owner.filter(was_owner) {
            _ if is_copy => 0,
            Some(owner) if own.is_none() && self.is_node() => owner.holder,
            _ if own.is_none() && saved.timelines.is_some() => 0,
            _ => saved.succeeds,
        };
        let parent = saved.parent.filter(|_| own.is_some() || saved.timelines.is_none());
        self.enter(history, timeline, ArchiveMarker { succeeds, parent, ..Default::default() })
    }

    /// Assigns `timeline` to the other workers, which continue it once the role is known.
    fn enter(&mut self, history: Timeline, timeline: Timeline, saved: ArchiveMarker) -> Result<()> {
        let shared = Arc::clone(&self.shared);
        let (timelines, group) = (Some((history, timeline)), shared.settings.group);
        let saved = ArchiveMarker { timelines, group, ..saved };
        self.save(saved);
        let folder = shared.archive.folder(timeline);
        self.skew.into_iter().try_for_each(|skew| folder.add_skew(skew))?;
        if let Some(parent) = saved.parent.filter(|_| !self.is_node())
            && folder.newest_epoch()? == 0
            && folder.snapshots()?.is_empty()
        {
            if saved.succeeds == 0 {
                folder.mark_as_copy()?;
            }
            match folder.publish_link(&parent, shared.now_ms()) {
                // The parent has expired, or this is another archive. A snapshot will do.
                Err(error) if error.is_loss() => {}
                published => published?,
            }
        }
        self.save(ArchiveMarker { parent: None, ..saved });
        if shared.state.lock().history == history {
            shared.assign(Some(timeline));
        }
        Ok(())
    }

    /// Stops writing a timeline that is another server's.
    fn leave(&mut self, history: Timeline, timeline: Timeline) -> Result<()> {
        self.challenge = None;
        if self.is_node() {
            self.search = Some(TimelineSearch::new(history, self.shared.steady_ms()));
            self.shared.assign(None);
            self.shared.update(|state| state.phase = Phase::Passive);
            return Ok(());
        }
        self.shared.assign(None);
        let parent = lineage::parent_in(&self.shared, &self.shared.archive.folder(timeline))?;
        self.enter(
            history,
            Timeline(fastrand::u64(..)),
            ArchiveMarker { parent, ..ArchiveMarker::default() },
        )
    }

    /// Joins the owner's timeline if it belongs to this node's cluster, or else begins a new one.
    fn search(&mut self, history: Timeline, wants_takeover: bool) -> Result<bool> {
        let shared = Arc::clone(&self.shared);
        let owner = self.owner().filter(|it| it.cluster == Some(history));
        let owned = owner.map(|it| it.current.timeline);
        let search =
            self.search.get_or_insert_with(|| TimelineSearch::new(history, shared.steady_ms()));
        let is_member = search.is_member(&shared, owned)?;
        let has_timeline = shared.state.lock().timeline.is_some();
        let timeline = match owned.filter(|_| is_member) {
            Some(timeline) => timeline,
            None if !has_timeline && (wants_takeover || search.is_overdue(&shared)?) => {
                Timeline(fastrand::u64(..))
            }
            None => return Ok(false),
        };
        self.search = None;
        self.enter(history, timeline, ArchiveMarker::default()).map(|()| true)
    }

    /// Decides the role of a server whose log continues its timeline.
    fn decide_role(&mut self, history: Timeline, timeline: Timeline) -> Result<bool> {
        let is_own = self.owner().is_some_and(|owner| owner.current.timeline == timeline);
        let outcome = match self.owner() {
            // Any answer, even that the owner is stopping, shows that it ran at the same time as
            // this server.
            _ if self.challenge.is_some_and(|it| it.0 != self.owners.number) => Contest::Lost,
            None if self.may_be_first_owner(timeline)? => Contest::Won,
            Some(_) if is_own && !self.is_node() => self.contest()?,
            Some(owner) if owner.holder == self.saved.succeeds => self.contest()?,
            _ => Contest::Lost,
        };
        match outcome {
            Contest::Undecided => Ok(false),
            Contest::Won => self.claim_for(timeline, history),
            Contest::Lost if self.owner().is_some_and(|it| it.has_owned(timeline)) => {
                self.leave(history, timeline).map(|()| true)
            }
            Contest::Lost => self.become_copy(timeline).map(|()| true),
        }
    }

    /// Without owner records, the archive is new or from release 8adf7f8a. It then belongs to the
    /// timeline that was written to last.
    fn may_be_first_owner(&self, timeline: Timeline) -> Result<bool> {
        let all = histories(&self.shared.archive)?;
        let own = all.iter().find(|it| it.timeline == timeline).filter(|it| !it.is_copy());
        let mut others = all.iter().filter(|it| it.timeline != timeline && !it.is_copy());
        Ok(others.all(|other| own.is_some_and(|own| own.changed_ms >= other.changed_ms)))
    }

    /// Finds out whether the owner is still running.
    fn contest(&mut self) -> Result<Contest> {
        let Some(owner) = self.owner().cloned() else { return Ok(Contest::Won) };
        // The lock on a directory proves that the process which had it has ended.
        if self.holds_record() || owner.cluster.is_none() && Some(owner.location) == self.location()
        {
            return Ok(Contest::Won);
        }
        let now_ms = self.shared.steady_ms();
        match (owner.liveness, self.challenge) {
            (Liveness::Stopped, _) => Ok(Contest::Won),
            // Only an answer follows a challenge, although another challenge may follow that.
            (_, Some((number, _))) if number != self.owners.number => {
                self.challenge = None;
                Ok(Contest::Lost)
            }
            (_, Some((_, at))) if now_ms >= at + CHALLENGE_TIMEOUT_MS => Ok(Contest::Won),
            (_, Some(_)) => Ok(Contest::Undecided),
            (liveness, None) => {
                if liveness == Liveness::Running {
                    self.add(Owner { liveness: Liveness::Challenged, ..owner })?;
                }
                if self.owner().is_some_and(|it| it.liveness == Liveness::Challenged) {
                    self.challenge = Some((self.owners.number, self.shared.steady_ms()));
                }
                Ok(Contest::Undecided)
            }
        }
    }

    fn location(&self) -> Option<u64> {
        let mut hasher = DefaultHasher::new();
        (self.shared.settings.boot_id, self.shared.marker.identity().ok()?).hash(&mut hasher);
        Some(hasher.finish())
    }

    fn add(&mut self, owner: Owner) -> Result<()> {
        self.shared.archive.add_owner(&mut self.owners, owner)
    }

    /// Tries to create a record that names this process.
    fn claim(&mut self, tenure: Tenure, cluster: Option<Timeline>) -> Result<()> {
        let (holder, location) = (self.shared.holder, self.location().unwrap_or(0));
        let (current, earlier) =
            self.owner().map_or((tenure, Vec::new()), |it| (it.current, it.earlier.clone()));
        let mut owner =
            Owner { liveness: Liveness::Running, holder, location, cluster, current, earlier };
        owner.pass_to(tenure);
        self.add(owner)
    }

    fn claim_for(&mut self, timeline: Timeline, history: Timeline) -> Result<bool> {
        let first_epoch = match self.owner() {
            None => self.shared.archive.folder(timeline).intact_epoch(1)?,
            Some(_) => None,
        };
        let since_ms = first_epoch.map_or_else(|| self.shared.now_ms(), |epoch| epoch.claimed_ms);
        let tenure = Tenure { timeline, since_ms, frame: 0 };
        self.claim(tenure, self.is_node().then_some(history)).map(|()| true)
    }

    /// Answers a challenge, and replaces a corrupt record.
    fn answer(&mut self) -> Result<()> {
        let is_due = |it: &&Owner| it.liveness != Liveness::Running || self.owners.has_corruption;
        match self.owner().filter(is_due).map(|owner| (owner.current, owner.cluster)) {
            Some((tenure, cluster)) => self.claim(tenure, cluster),
            None => Ok(()),
        }
    }

    fn become_owner(&mut self, timeline: Timeline, confirmed_ms: Option<u64>) {
        self.challenge = None;
        if self.saved.succeeds != 0 {
            self.save(ArchiveMarker { succeeds: 0, ..self.saved });
        }
        let waiting = self.shared.update(|state| {
            if state.timeline != Some(timeline) {
                return Vec::new();
            }
            if std::mem::replace(&mut state.role, Role::Owner) == Role::Copy {
                log::info!("archive: this store is now the owner, with timeline {timeline}");
            }
            state.confirmed_ms = confirmed_ms.or(state.confirmed_ms);
            std::mem::take(&mut state.takeovers)
        });
        waiting.into_iter().for_each(|done| done(Ok(())));
    }

    fn become_copy(&mut self, timeline: Timeline) -> Result<()> {
        self.shared.archive.folder(timeline).mark_as_copy()?;
        self.save(ArchiveMarker { succeeds: 0, ..self.saved });
        log::warn!(
            "archive: this store is not the archive's owner, because it is a copy, a backup or a \
             restore, or was replaced. It uploads to timeline {timeline}, which `restore` returns \
             only with --timeline. If it replaces the original, run {TAKE_OVER_COMMAND}"
        );
        self.shared.update(|state| {
            if state.timeline == Some(timeline) {
                state.role = Role::Copy;
            }
        });
        Ok(())
    }

    /// Records that a single server has stopped, so that its successor need not wait.
    fn release(&mut self) -> Result<()> {
        let (timeline, end) = self.shared.update(|state| {
            state.confirmed_ms = None;
            (state.timeline, state.end)
        });
        while self.holds_record()
            && let Some(owner) = self.owner().filter(|it| it.liveness != Liveness::Stopped).cloned()
        {
            // An end without a chunk may be one that still awaits its snapshot.
            let chunk = end.and_then(|end| end.chunk).filter(|chunk| !chunk.is_gap());
            let chunk = chunk.filter(|_| timeline == Some(owner.current.timeline));
            let frame = chunk.map_or(owner.current.frame, |chunk| chunk.to.frame - 1);
            let current = Tenure { frame, ..owner.current };
            self.add(Owner { liveness: Liveness::Stopped, current, ..owner })?;
        }
        self.shared.update(|state| state.is_stopping = true);
        Ok(())
    }

    /// Only logs a failure, because after a disk failure the archive may soon be the only copy.
    fn save(&mut self, saved: ArchiveMarker) {
        // After a failed sync, also an earlier process's, the file reads as if it were saved.
        let is_current = !self.is_unsaved
            && self.saved == saved
            && ArchiveMarker::read(&self.shared.marker).is_ok_and(|it| it == Some((saved, false)))
            && !self.shared.marker.lacks_stamp();
        let failure = if is_current { None } else { saved.write(&self.shared.marker).err() };
        if let Some(error) = failure.as_ref().filter(|_| !self.is_unsaved) {
            log::warn!("archive: cannot write the file {ARCHIVE_MARKER}: {error}");
        }
        (self.saved, self.is_unsaved) = (saved, failure.is_some());
    }

    /// Also rewrites a marker that was deleted while the server runs.
    fn retry_saving(&mut self) {
        let has_timeline = self.shared.state.lock().timeline.is_some();
        if has_timeline && (self.is_unsaved || self.shared.marker.identity().is_err()) {
            self.save(self.saved);
        }
    }
}
