//! The stage of each group's move, and how often each kind of fault has hit each stage.

use std::fmt;
use std::rc::Rc;

use ferric_sharding::{Move, Record};

use super::Run;

/// The phases of a move, divided at each step that can be interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// This and the other stages that are named after a change last until it is committed.
    Plan,
    /// Until the target has accepted the move. For a split, its group has to start first.
    Starting,
    Copying,
    Paused,
    HandOver,
    /// Until the source knows that the target has committed its slots.
    Taking,
    Finish,
    Trimming,
    /// On a target whose source has given up.
    Aborted,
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

const STAGES: [Stage; 9] = {
    use Stage::*;
    [Plan, Starting, Copying, Paused, HandOver, Taking, Finish, Trimming, Aborted]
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
    /// The group's nodes and those of its target.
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
            let Some((position, written)) = &progress.written else {
                continue;
            };
            let is_pending = *position > self.world.histories[at].commit_index();
            let latest = if is_pending { written } else { &group.record };
            let is_paused = |node: &usize| {
                self.servers[*node].leader.as_ref().is_some_and(|leader| leader.paused != 0)
            };
            let is_sent =
                |id| ledger.groups.iter().any(|it| it.record.outgoing.iter().any(|it| it.id == id));
            let stage = match (&group.record.outgoing, &latest.outgoing) {
                // Its nodes may have been emptied.
                _ if group.record.is_provisional() => None,
                (None, None) => match &group.record.incoming {
                    Some(incoming) => (!is_sent(incoming.id)).then_some(Stage::Aborted),
                    None => group.record.trim.map(|_| Stage::Trimming),
                },
                (None, Some(_)) => Some(Stage::Plan),
                (Some(_), None) => Some(Stage::Finish),
                (Some(outgoing), _) if outgoing.is_handed_over() => Some(Stage::Taking),
                (_, Some(outgoing)) if outgoing.is_handed_over() => Some(Stage::HandOver),
                _ if group.nodes.iter().any(is_paused) => Some(Stage::Paused),
                (Some(Move { held_log: None, .. }), _) => Some(Stage::Starting),
                _ => Some(Stage::Copying),
            };
            if std::mem::replace(&mut progress.stage, stage) != stage && stage.is_some() {
                log::debug!("group {at} enters {stage:?}");
                let outgoing = latest.outgoing.as_ref().or(group.record.outgoing.as_ref());
                let new =
                    outgoing.into_iter().flat_map(|outgoing| ledger.nodes_of_target(outgoing));
                progress.nodes = group.nodes.iter().copied().chain(new).collect();
                entered.push(at);
            }
        }
        entered
    }

    /// Counts a fault for the moves that the node is part of.
    pub fn count(&mut self, hit: Hit, node: usize) {
        for Progress { stage, nodes, .. } in &self.stages.0 {
            if let Some(stage) = stage.filter(|_| nodes.contains(&node)) {
                self.coverage.0[stage as usize][hit as usize] += 1;
            }
        }
    }
}
