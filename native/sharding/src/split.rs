//! Derives the next step of a split from the parent's committed record and what its leader sees.
//! It needs no other state, so any later leader continues where an earlier one has stopped.

use crate::record::{Change, Node, Phase, Split};

/// What a node of the new group has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    /// Nothing.
    Unreachable,
    /// It has no data, and the parent has no member with its ID.
    Blank,
    /// It is a learner of the parent, and lacks data.
    Copying,
    /// It is a learner that has nearly all frames.
    CaughtUp,
    /// It has left the parent for the cluster with this tag.
    Elsewhere {
        /// That tag.
        cluster: u64,
        /// It leads that cluster, and has committed a frame of its own.
        leads: bool,
        /// Its group has committed that it owns the slots.
        is_active: bool,
    },
}

/// One node of the new group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeReport {
    /// The parent has a member with its name.
    pub is_member: bool,
    /// Its answer.
    pub state: NodeState,
}

/// What the parent's leader sees.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Observed {
    /// A membership change is in progress.
    pub is_changing: bool,
    /// The tag of the new group's cluster, once the fork is committed.
    pub fork: Option<u64>,
    /// In the order of [`Split::nodes`].
    pub nodes: Vec<NodeReport>,
}

/// What the parent's leader does next. A step may fail, and be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Add this node as a learner.
    Add(Node),
    /// Add this node in place of the learner that had its name.
    Replace(Node),
    /// Commit a change of the record.
    Commit(Change),
    /// Append the frame at which the new nodes leave.
    Fork,
    /// Have this node, the new group's leader, commit [`Change::Activate`].
    Activate(Node),
    /// Remove this learner.
    Remove(Node),
    /// Wait, for this reason.
    Wait(String),
}

/// The next step of a split, which must come from a committed record.
pub(crate) fn next_step(split: &Split, observed: &Observed) -> Step {
    let find = |wanted: &dyn Fn(&NodeReport) -> bool| {
        let mut nodes = split.nodes.iter().zip(&observed.nodes);
        nodes.find(|(_, report)| wanted(report)).map(|(node, report)| (node.clone(), *report))
    };
    let leader_of = |tag: u64| {
        find(
            &|it| matches!(it.state, NodeState::Elsewhere { cluster, leads: true, .. } if cluster == tag),
        )
    };
    let changing = || Step::Wait("waiting for a membership change to commit".into());
    let electing = || Step::Wait("waiting for the new group to elect a leader".into());
    match split.phase {
        Phase::Copying if observed.is_changing => changing(),
        Phase::Copying => {
            let lagging = find(&|it| it.state == NodeState::Blank)
                .or_else(|| find(&|it| it.state != NodeState::CaughtUp));
            lagging.map_or(Step::Commit(Change::Freeze(split.id)), copy_to)
        }
        Phase::Frozen => match observed.fork {
            None => Step::Fork,
            Some(tag) if leader_of(tag).is_some() => Step::Commit(Change::HandOver(split.id, tag)),
            Some(_) => electing(),
        },
        Phase::HandedOver(tag) => {
            // A forced recovery gives the new group another tag, and it still needs its slots.
            let is_active =
                |it: &NodeReport| matches!(it.state, NodeState::Elsewhere { is_active: true, .. });
            let leads =
                |it: &NodeReport| matches!(it.state, NodeState::Elsewhere { leads: true, .. });
            if find(&is_active).is_none() {
                let leader = leader_of(tag).or_else(|| find(&leads));
                return leader.map_or_else(electing, |(node, _)| Step::Activate(node));
            }
            let needs_fork = |it: &NodeReport| {
                !matches!(it.state, NodeState::Elsewhere { .. } | NodeState::Blank)
            };
            match (find(&|it| it.is_member && !needs_fork(it)), find(&|it| it.is_member)) {
                _ if observed.is_changing => changing(),
                (Some((node, _)), _) => Step::Remove(node),
                (None, Some((Node { name, .. }, _))) => Step::Wait(format!(
                    "waiting for {name} to join the new group; if it is lost, run `cluster remove \
                     {name}` in the old group and `cluster replace {name}` in the new one"
                )),
                (None, None) => Step::Commit(Change::Finish(split.id)),
            }
        }
        Phase::Aborting if observed.is_changing => changing(),
        Phase::Aborting => find(&|it| it.is_member)
            .map_or(Step::Commit(Change::Finish(split.id)), |(node, _)| Step::Remove(node)),
    }
}

fn copy_to((node, report): (Node, NodeReport)) -> Step {
    let name = &node.name;
    match report.state {
        NodeState::Blank if report.is_member => Step::Replace(node),
        NodeState::Blank => Step::Add(node),
        NodeState::Unreachable => Step::Wait(format!("cannot reach {name} at {}", node.address)),
        NodeState::Elsewhere { .. } => Step::Wait(format!(
            "{name} belongs to another cluster or group; abort the split, unless that data is not \
             needed and {name} can start with an empty data directory"
        )),
        NodeState::Copying | NodeState::CaughtUp => Step::Wait(format!("copying to {name}")),
    }
}
