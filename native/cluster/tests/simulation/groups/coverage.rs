//! The stage of each group's split, and how often each kind of fault has hit each stage.

use std::fmt;
use std::rc::Rc;

use ferric_sharding::{Phase, Record};

use super::Run;
use crate::world::index_of;

/// The phases of a split, divided at each step that can be interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// This and the other stages that are named after a change last until it is committed.
    Plan,
    Copying,
    Freeze,
    /// Until a new node has left.
    Forking,
    Electing,
    HandOver,
    /// Until the new group has committed its own record.
    Activating,
    Removing,
    Finish,
    Trimming,
    Aborting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hit {
    PowerCut,
    Kill,
    Pause,
    Partition,
    LostMessage,
    LateMessage,
    LeaderChange,
    StaleMap,
    Abort,
    DiskError,
    LostDisk,
}

const STAGES: [Stage; 11] = {
    use Stage::*;
    [
        Plan, Copying, Freeze, Forking, Electing, HandOver, Activating, Removing, Finish, Trimming,
        Aborting,
    ]
};
const HITS: [Hit; 11] = {
    use Hit::*;
    [
        PowerCut,
        Kill,
        Pause,
        Partition,
        LostMessage,
        LateMessage,
        LeaderChange,
        StaleMap,
        Abort,
        DiskError,
        LostDisk,
    ]
};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Coverage([[u64; HITS.len()]; STAGES.len()]);

impl Coverage {
    pub fn missing(&self) -> Vec<(Stage, Hit)> {
        let pairs = STAGES.into_iter().flat_map(|stage| HITS.map(|hit| (stage, hit)));
        pairs.filter(|(stage, hit)| self.0[*stage as usize][*hit as usize] == 0).collect()
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:12}", "")?;
        STAGES.iter().try_for_each(|stage| write!(f, "{:>11}", format!("{stage:?}")))?;
        for hit in HITS {
            write!(f, "\n{:12}", format!("{hit:?}"))?;
            self.0.iter().try_for_each(|counts| write!(f, "{:11}", counts[hit as usize]))?;
        }
        Ok(())
    }
}

#[derive(Default)]
struct Progress {
    stage: Option<Stage>,
    /// The last record that a leader has written, with its position.
    written: Option<(u64, Rc<Record>)>,
    /// The group's nodes and those of its split.
    nodes: Vec<usize>,
}

/// By group.
#[derive(Default)]
pub struct Stages(Vec<Progress>);

impl Stages {
    pub fn note_written(&mut self, group: usize, position: u64, record: Rc<Record>) {
        self.0.resize_with(self.0.len().max(group + 1), Progress::default);
        self.0[group].written = Some((position, record));
    }

    /// The groups that are in some stage.
    pub fn busy(&self) -> Vec<usize> {
        (0..self.0.len()).filter(|group| self.0[*group].stage.is_some()).collect()
    }

    pub fn nodes_of(&self, group: usize) -> &[usize] {
        &self.0[group].nodes
    }
}

impl Run {
    /// Returns the groups that have entered a stage.
    pub fn update_stages(&mut self) -> Vec<usize> {
        let (ledger, mut entered) = (&self.ledger, Vec::new());
        for (at, progress) in self.stages.0.iter_mut().enumerate() {
            let group = &ledger.groups[at];
            let Some((position, written)) = progress.written.as_ref().filter(|_| group.is_active)
            else {
                continue;
            };
            let is_pending = *position > self.world.histories[at].commit_index();
            let latest = if is_pending { written } else { &group.record };
            let phase = |record: &Record| record.split.as_ref().map(|split| split.phase);
            let has_forked = || {
                let id = |record: &Record| record.split.as_ref().map(|split| split.id);
                ledger.groups.iter().any(|it| !it.is_active && id(&it.record) == id(&group.record))
            };
            let stage = match (phase(&group.record), phase(latest)) {
                (None, None) => group.record.trim.map(|_| Stage::Trimming),
                (_, Some(Phase::Aborting)) => Some(Stage::Aborting),
                (None, Some(_)) => Some(Stage::Plan),
                (Some(_), None) => Some(Stage::Finish),
                (_, Some(Phase::Copying)) => Some(Stage::Copying),
                (Some(Phase::Copying), _) => Some(Stage::Freeze),
                (_, Some(Phase::Frozen)) if has_forked() => Some(Stage::Electing),
                (_, Some(Phase::Frozen)) => Some(Stage::Forking),
                (Some(Phase::Frozen), _) => Some(Stage::HandOver),
                _ if has_forked() => Some(Stage::Activating),
                _ => Some(Stage::Removing),
            };
            if std::mem::replace(&mut progress.stage, stage) != stage && stage.is_some() {
                log::debug!("group {at} enters {stage:?}");
                let split = latest.split.as_ref().or(group.record.split.as_ref());
                let new = split.iter().flat_map(|it| &it.nodes).map(|it| index_of(&it.name));
                progress.nodes = group.nodes.iter().copied().chain(new).collect();
                entered.push(at);
            }
        }
        entered
    }

    /// Counts a fault for the splits that the node is part of.
    pub fn count(&mut self, hit: Hit, node: usize) {
        for Progress { stage, nodes, .. } in &self.stages.0 {
            if let Some(stage) = stage.filter(|_| nodes.contains(&node)) {
                self.coverage.0[stage as usize][hit as usize] += 1;
            }
        }
    }
}
