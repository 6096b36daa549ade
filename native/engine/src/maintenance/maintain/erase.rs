//! The compaction of an erasure. Its rounds alternate with those of background compaction, which
//! writers may be waiting for.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_runtime::random::HashSet;
use ferric_runtime::time;

use super::{Maintainer, Worker};
use crate::maintenance::compaction::{Boundary, Effort, Pass};
use crate::maintenance::sweep::{has_expired_keys, remove_marked};

/// How long the log is kept for a node that lacks it. After that, the node needs a snapshot.
const NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// The state of an erasure's compaction. It continues by itself from each but the last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It is at work.
    Compacting {
        /// The pass, from 1 to [`Progress::PASSES`].
        pass: u8,
        /// The segments that this pass has left.
        segments: usize,
    },
    /// It needs something that usually happens by itself.
    Waiting(Awaited),
    /// Its last attempt has failed with this error.
    Failed(String),
    /// No file or object of the store has a record that was dead at the boundary.
    Done,
}

impl Progress {
    /// The number of passes.
    pub const PASSES: u8 = Pass::Tombstones as u8 + 1;
}

/// What an erasure waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Other background work, such as sealing a segment or removing expired keys.
    Maintenance,
    /// Compaction is paused.
    Resumption,
    /// The leader compacts the log first.
    Leader,
    /// Other nodes lack a part of the log.
    Nodes,
    /// A [pin](crate::Engine::pin) holds a part of the log.
    Pin,
    /// A reader holds a part of the log.
    Reader,
    /// The cloud tier is unavailable, or has yet to delete objects.
    CloudTier,
}

enum Stage {
    Begin,
    /// A pass, with the inputs that it has left.
    Compact(Pass, HashSet<u64>),
    Release,
    DeleteObjects,
    Done,
}

pub(super) struct Erasure {
    boundary: Boundary,
    stage: Stage,
    began: Instant,
    retry_at: Instant,
    has_work: bool,
}

impl Erasure {
    fn new(boundary: Boundary) -> Erasure {
        let began = time::now();
        Erasure { boundary, stage: Stage::Begin, began, retry_at: began, has_work: false }
    }

    /// Whether its next step is possible at once.
    pub(super) fn has_work(&self) -> bool {
        self.has_work
    }
}

pub(super) struct Requested {
    boundary: Boundary,
    progress: Progress,
}

impl Maintainer {
    /// See [`crate::Engine::erase_before`].
    pub(crate) fn erase_before(&self, boundary: Boundary) -> Progress {
        let mut state = self.state.lock();
        state.erasure.take_if(|it| it.boundary != boundary);
        let is_stopped = state.ended || self.core.log.failure().is_some();
        self.wake.notify_one();
        let progress = Progress::Waiting(Awaited::Maintenance);
        match &state.erasure.get_or_insert(Requested { boundary, progress }).progress {
            Progress::Done => Progress::Done,
            _ if is_stopped => Progress::Failed("the store has failed or is closed".into()),
            progress => progress.clone(),
        }
    }
}

impl Worker {
    /// Takes a step of the latest erasure, if there is one.
    pub(super) fn continue_erasure(&mut self) {
        let Some(boundary) = self.shared.state.lock().erasure.as_ref().map(|it| it.boundary) else {
            return;
        };
        let known = self.erasure.take().filter(|it| it.boundary == boundary);
        let mut erasure = known.unwrap_or_else(|| Erasure::new(boundary));
        if time::now() >= erasure.retry_at {
            let progress = self.erasure_step(&mut erasure).unwrap_or_else(|error| {
                erasure.retry_at = time::now() + RETRY_PAUSE;
                Progress::Failed(error)
            });
            erasure.has_work = matches!(progress, Progress::Compacting { .. });
            let mut state = self.shared.state.lock();
            if let Some(latest) = state.erasure.as_mut().filter(|it| it.boundary == boundary) {
                latest.progress = progress;
            }
        }
        self.erasure = Some(erasure);
    }

    fn erasure_step(&mut self, erasure: &mut Erasure) -> Result<Progress, String> {
        let begin = |worker: &mut Worker, it| Stage::Compact(it, worker.compactor.begin_pass(it));
        erasure.stage = match &mut erasure.stage {
            Stage::Begin if self.begin_erasure(erasure.boundary)? => begin(self, Pass::Log),
            Stage::Begin => return Ok(Progress::Waiting(Awaited::Maintenance)),
            Stage::Compact(pass, inputs) => {
                let segments = &self.shared.core.log.segments;
                let retired = self.compactor.all_retired();
                inputs.retain(|it| segments.state(*it).is_some() && !retired.contains(it));
                match *pass {
                    pass if !inputs.is_empty() => {
                        let progress = self.erasure_round(erasure.boundary, pass, inputs)?;
                        if pass == Pass::Log && time::since(erasure.began) > NODE_TIMEOUT {
                            let address = erasure.boundary.address;
                            self.shared.unkept_before.store(address, Ordering::Relaxed);
                        }
                        return Ok(progress);
                    }
                    Pass::Log => begin(self, Pass::Dead),
                    Pass::Dead => begin(self, Pass::Tombstones),
                    Pass::Tombstones => Stage::Release,
                }
            }
            Stage::Release if self.compactor.retired() != self.compactor.all_retired() => {
                return Ok(Progress::Waiting(Awaited::Maintenance));
            }
            Stage::Release => {
                self.release_erased(erasure.boundary)?;
                Stage::DeleteObjects
            }
            Stage::DeleteObjects => {
                let core = &*self.shared.core;
                if core.storage.remote().offload().is_some_and(|cloud| !cloud.is_erased(core)) {
                    return Ok(Progress::Waiting(Awaited::CloudTier));
                }
                Stage::Done
            }
            Stage::Done => return Ok(Progress::Done),
        };
        // At most once for each stage.
        self.erasure_step(erasure)
    }

    /// False while a record that is dead at the boundary may still count as live.
    fn begin_erasure(&mut self, boundary: Boundary) -> Result<bool, String> {
        self.unsealed.append(&mut self.failed_seals);
        self.seal_all();
        self.prepare_manual();
        if !self.failed_seals.is_empty() {
            return Err(self.shared.error.lock().clone().unwrap_or_default());
        }
        let core = &*self.shared.core;
        let has_removed_expired = || match core.log.follows() {
            true => remove_marked(core).is_some(),
            false => !has_expired_keys(core, boundary.time_ms),
        };
        Ok(core.log.durable() > boundary.address
            && core.keyspace.spaces().uncounted.load(Ordering::Relaxed) == 0
            && has_removed_expired()
            && self.compactor.begin_erasure(boundary))
    }

    fn erasure_round(
        &mut self,
        boundary: Boundary,
        pass: Pass,
        inputs: &HashSet<u64>,
    ) -> Result<Progress, String> {
        const CORRUPT: &str = "a file is corrupt; delete the keys that FERRICSTORE.DAMAGED lists";
        if self.shared.compaction.is_paused() {
            return Ok(Progress::Waiting(Awaited::Resumption));
        }
        if self.shared.core.awaits_records() {
            return Err(CORRUPT.into());
        }
        // A corrupt input is reported once the others have been compacted.
        if self.manual_round(Effort::Erasure, inputs, &mut Ok(()))? {
            return Ok(Progress::Compacting { pass: pass as u8 + 1, segments: inputs.len() });
        }
        if !self.compactor.excluded().is_disjoint(inputs) {
            return Err(CORRUPT.into());
        }
        let core = &*self.shared.core;
        let holds = core.log_holds();
        let is_unavailable = core.storage.remote().offload().is_some_and(|it| !it.is_available());
        Ok(Progress::Waiting(match pass {
            Pass::Log if core.log.follows() => Awaited::Leader,
            Pass::Log if holds.pinned < boundary.address => Awaited::Pin,
            Pass::Log if holds.preferred < boundary.address => Awaited::Reader,
            Pass::Log if holds.required < boundary.address => Awaited::Nodes,
            _ if is_unavailable => Awaited::CloudTier,
            _ => Awaited::Maintenance,
        }))
    }

    /// Removes the inputs, and the checkpoints that have hashes of their keys.
    fn release_erased(&mut self, boundary: Boundary) -> Result<(), String> {
        self.release_manual()?;
        self.drop_older_checkpoint()?;
        if !self.compactor.all_retired().is_empty() {
            return Err("compacted segments are still in use".into());
        }
        let core = &*self.shared.core;
        let segments = &core.log.segments;
        let listing = self.files.listing().map_err(|error| error.to_string())?;
        let log = listing.log.into_iter().filter(|&id| segments.start(id) < boundary.address);
        let merged = listing.merged.into_iter().map(|id| self.files.merged_number(id));
        if let Some(number) = log.chain(merged).find(|&number| segments.state(number).is_none()) {
            let path = self.files.path_of(number);
            return Err(format!("{} could not be removed; restart this node", path.display()));
        }
        core.storage.remote().offload().inspect(|cloud| cloud.erase());
        Ok(())
    }
}
