//! One node's part of an erasure.

use std::path::Path;
use std::time::{Duration, Instant};

use ferric_archive::time::show;
use ferric_engine::erasure::{Awaited, Boundary, Progress};
use ferric_runtime::time;

use super::copies::{MAX_COPIES, find_copies, is_kept};
use super::prepare::Preparation;
use super::record::{Erasure, Report, State};
use crate::features::archive::Archiving;
use crate::features::search::Search;
use crate::node::server::Server;

/// After this long, a wait counts as blocked. The leases of the change feed and the cloud tier's
/// default delete delay both last a minute.
const MAX_WAIT: Duration = Duration::from_secs(90);
/// How long the preparation runs between two pauses.
const WORK_SLICE: Duration = Duration::from_millis(10);

pub(super) const PAUSED: &str = "compaction is paused; run FERRICSTORE.MERGE RESUME";
const FOR_LEADER: &str = "for the leader";
const FOR_DELETE_DELAY: &str = "for the cloud tier to delete old objects after its delete delay; \
     if that has passed, see cloud_tier_state and cloud_tier_holds in INFO";

pub(super) enum Activity {
    Running(String),
    /// The text continues "waiting".
    Waiting(&'static str),
    Failed(String),
    Done,
}

pub(super) struct LocalErasure {
    /// The opening of the store and the erasure that this is for.
    generation: u64,
    number: u64,
    began: Instant,
    preparation: Option<Preparation>,
    has_erased_indexes: bool,
    waiting: Option<(&'static str, Instant)>,
    /// The last report, once the node's own files are erased.
    finished: Option<Report>,
}

impl LocalErasure {
    pub(super) fn new(server: &Server, erasure: &Erasure) -> LocalErasure {
        // A store that was restored from an earlier snapshot has the report, but not its effect.
        let has_no_old_log = erasure.boundary.is_some_and(|it| !server.engine().has_log_before(it));
        let stored = erasure.report_of(server.node_name());
        LocalErasure {
            generation: server.generation(),
            number: erasure.number,
            began: time::now(),
            preparation: None,
            has_erased_indexes: false,
            waiting: None,
            finished: stored.filter(|it| it.state == State::Erased && has_no_old_log).cloned(),
        }
    }

    pub(super) fn is_for(&self, server: &Server, erasure: &Erasure) -> bool {
        (self.generation, self.number) == (server.generation(), erasure.number)
    }

    pub(super) fn age(&self) -> Duration {
        time::since(self.began)
    }

    /// Continues, and returns the node's report.
    pub(super) fn step(&mut self, server: &Server, erasure: &Erasure) -> Report {
        if let Some(report) = &mut self.finished {
            // One that is gone may have been renamed, or may make room for one that did not fit.
            if !report
                .copies
                .iter()
                .take(MAX_COPIES)
                .all(|path| is_kept(server, Path::new(path), erasure))
                && let Ok(copies) = find_copies(server, erasure)
            {
                report.copies = copies;
            }
            return report.clone();
        }
        let activity = match erasure.boundary {
            Some(boundary) => self.erase_files(server, boundary),
            None if server.leads() => self.prepare(server),
            None => Activity::Waiting(FOR_LEADER),
        };
        let earlier_wait = self.waiting.take();
        let (state, detail) = match activity {
            Activity::Running(detail) => (State::Running, detail),
            Activity::Waiting(what) => {
                let since =
                    earlier_wait.filter(|it| it.0 == what).map_or_else(time::now, |it| it.1);
                self.waiting = Some((what, since));
                // The leader reports it if it is blocked itself.
                let is_long = time::since(since) > MAX_WAIT && what != FOR_LEADER;
                (if is_long { State::Blocked } else { State::Waiting }, format!("waiting {what}"))
            }
            Activity::Failed(why) => (State::Blocked, why),
            Activity::Done => match find_copies(server, erasure) {
                Ok(copies) => return self.finished.insert(finish(server, erasure, copies)).clone(),
                Err(error) => (State::Blocked, format!("cannot list the data directory: {error}")),
            },
        };
        Report {
            node: server.node_name().into(),
            state,
            detail,
            finished_ms: 0,
            copies: Vec::new(),
        }
    }

    fn prepare(&mut self, server: &Server) -> Activity {
        let preparation = self.preparation.get_or_insert_with(|| Preparation::new(server));
        let deadline = time::now() + WORK_SLICE;
        loop {
            match preparation.step(server, self.number) {
                Ok(true) if time::now() < deadline => self.waiting = None,
                Ok(_) => return preparation.progress(),
                Err(obstacle) => return obstacle,
            }
        }
    }

    fn erase_files(&mut self, server: &Server, boundary: Boundary) -> Activity {
        if !self.has_erased_indexes {
            if let Err(error) = Search::of(server).erase_files() {
                return Activity::Failed(format!(
                    "cannot remove the saved search indexes: {error}"
                ));
            }
            self.has_erased_indexes = true;
        }
        match server.engine().erase_before(boundary) {
            Progress::Compacting { pass, segments } => Activity::Running(format!(
                "compacting: {segments} segments left in pass {pass} of {}",
                Progress::PASSES
            )),
            Progress::Waiting(awaited) => Activity::Waiting(match awaited {
                Awaited::Resumption => return Activity::Failed(PAUSED.into()),
                Awaited::Maintenance => "for other background work",
                Awaited::Leader => FOR_LEADER,
                Awaited::Nodes => "for other nodes to receive the older log",
                Awaited::Pin => "for the archive to upload the older log",
                Awaited::Reader => "for consumers, replicas or a move to read the older log",
                Awaited::CloudTier => FOR_DELETE_DELAY,
            }),
            Progress::Failed(why) => Activity::Failed(why),
            Progress::Done => Activity::Done,
        }
    }
}

/// Whether a node waits only for a delete delay that is longer than any wait.
pub(super) fn awaits_long_delete_delay(server: &Server, report: &Report) -> bool {
    report.detail.ends_with(FOR_DELETE_DELAY)
        && server.engine().cloud().is_some_and(|tier| tier.delete_delay() > MAX_WAIT * 2 / 3)
}

fn finish(server: &Server, erasure: &Erasure, copies: Vec<String>) -> Report {
    let started = show(erasure.started_ms);
    let kinds = match erasure.has_kept_expired {
        true => "deleted or overwritten here",
        false => "deleted, overwritten or expired",
    };
    let detail = format!("all that was {kinds} before {started}");
    log::info!("erased from this node's store {detail}");
    // The older snapshots cannot expire before there is a newer one.
    Archiving::of(server).filter(|_| server.leads()).inspect(|it| it.archiver().snapshot(None));
    Report {
        node: server.node_name().into(),
        state: State::Erased,
        detail,
        finished_ms: server.engine().clock_ms(),
        copies,
    }
}
