//! Drives a split on the parent's leader. Its host only asks the new nodes for their state, and
//! carries out the step that it is given.

use crate::map::GroupId;
use crate::record::{Change, Phase, Record, Split};
use crate::split::{NodeReport, NodeState, Observed, Step, next_step};

/// The time between two rounds, and the same while clients wait.
const PAUSE_MS: u64 = 100;
const SHORT_PAUSE_MS: u64 = 5;

/// The bounds of a split.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long the moving slots may wait for a new group that does not start.
    pub max_frozen_ms: u64,
    /// A learner with more frames to apply would prolong the pause.
    pub max_lag: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { max_frozen_ms: 60_000, max_lag: 200 }
    }
}

/// What has come back from a new node in one round.
#[derive(Clone, Debug)]
pub enum Response {
    /// Nothing yet.
    Pending,
    /// It cannot be reached.
    Failed,
    /// Its state.
    Answer(Answer),
}

/// What a new node says about itself.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Its Raft ID.
    pub id: u64,
    /// The tag of its cluster, or `None` while it is blank.
    pub cluster: Option<u64>,
    /// The name of its leader.
    pub leader: Option<String>,
    /// The last frame of its log, or 0 while its store is not open.
    pub last_frame: u64,
    /// It may vote, and its disk works.
    pub is_healthy: bool,
    /// Its committed record, if it leads.
    pub record: Option<RecordSummary>,
}

/// The part of a new node's record that its parent asks for.
#[derive(Clone, Copy, Debug)]
pub struct RecordSummary {
    /// See [`Record::id`].
    pub group: GroupId,
    /// See [`Record::is_inherited_by`].
    pub is_inherited: bool,
    /// The ID of its split, if that is frozen.
    pub frozen_split: Option<u64>,
}

impl RecordSummary {
    /// That of the node with this name.
    pub fn of(record: &Record, name: &str) -> RecordSummary {
        let frozen_split = record.frozen().and(record.split.as_ref()).map(|split| split.id);
        let is_inherited = record.is_inherited_by(name);
        RecordSummary { group: record.id(), is_inherited, frozen_split }
    }
}

/// The leader's own status. It must be read after the answers, because another leader may have
/// changed the members while the nodes were asked.
#[derive(Clone, Debug, Default)]
pub struct Parent {
    /// The tag of its cluster.
    pub tag: u64,
    /// Its term.
    pub term: u64,
    /// A membership change is in progress.
    pub is_changing: bool,
    /// The tag of the new group's cluster, once the fork is committed.
    pub fork: Option<u64>,
    /// The IDs and names of its members.
    pub members: Vec<(u64, String)>,
    /// Its peers.
    pub followers: Vec<Follower>,
}

/// A peer, as the leader sees it.
#[derive(Clone, Debug, Default)]
pub struct Follower {
    /// Its name.
    pub name: String,
    /// Its Raft ID, if it has been in contact.
    pub id: Option<u64>,
    /// The bytes sent and the total bytes of a snapshot that it is receiving.
    pub snapshot: Option<(u64, u64)>,
    /// How many frames it lacks. `None` if it is silent.
    pub lag: Option<u64>,
    /// It has no vote until it has caught up.
    pub is_recovering: bool,
}

/// The outcome of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// What to do.
    pub step: Step,
    /// Changes from round to round while any new node gets on with its copy.
    pub work: u64,
    /// The time until the next round, unless the step succeeds.
    pub pause_ms: u64,
}

/// The state of a leader between two rounds.
#[derive(Debug, Default)]
pub struct Driver {
    limits: Limits,
    frozen: Option<Freeze>,
}

/// Each leadership waits for the whole timeout.
#[derive(Clone, Copy, Debug)]
struct Freeze {
    split: u64,
    term: u64,
    since_ms: u64,
}

impl Response {
    fn answer(&self) -> Option<&Answer> {
        if let Response::Answer(answer) = self { Some(answer) } else { None }
    }
}

/// Whether a round can end with these responses, which are in the order of [`Split::nodes`]. While
/// clients wait, a node that hangs must not delay it: the fork needs no answers, and afterwards a
/// majority is enough, together with the leader that it names.
pub fn has_enough_responses(split: &Split, parent: &Parent, responses: &[Response]) -> bool {
    let is_pending = |response: &Response| matches!(response, Response::Pending);
    if !responses.iter().any(is_pending) || split.phase == Phase::Frozen && parent.fork.is_none() {
        return true;
    }
    let answers: Vec<&Answer> = responses.iter().filter_map(Response::answer).collect();
    let is_active = answers.iter().any(|it| it.record.is_some_and(|record| !record.is_inherited));
    let misses_leader = split.nodes.iter().zip(responses).any(|(node, response)| {
        is_pending(response) && answers.iter().any(|it| it.leader.as_ref() == Some(&node.name))
    });
    matches!(split.phase, Phase::Frozen | Phase::HandedOver(_))
        && !is_active
        && 2 * answers.len() > split.nodes.len()
        && !misses_leader
}

impl Driver {
    /// A driver with other limits than the default ones.
    pub fn new(limits: Limits) -> Driver {
        Driver { limits, frozen: None }
    }

    /// Ends a round. `split` must come from a committed record.
    pub fn decide(
        &mut self,
        split: &Split,
        parent: &Parent,
        responses: &[Response],
        now_ms: u64,
    ) -> Decision {
        let nodes = split.nodes.iter().zip(responses).map(|(node, response)| NodeReport {
            is_member: parent.members.iter().any(|(_, name)| *name == node.name),
            state: (response.answer())
                .map_or(NodeState::Unreachable, |answer| self.state_of(answer, split, parent)),
        });
        let nodes: Vec<NodeReport> = nodes.collect();
        let is_active =
            nodes.iter().any(|it| matches!(it.state, NodeState::Elsewhere { is_active: true, .. }));
        // Once the new group serves, only a node that has missed the fork is waited for.
        let clients_wait =
            matches!(split.phase, Phase::Frozen | Phase::HandedOver(_)) && !is_active;
        let copies = self.copies(split, parent, responses, now_ms);
        let is_overdue = self.is_overdue(split, parent.term, now_ms);
        let observed = Observed { is_changing: parent.is_changing, fork: parent.fork, nodes };
        let step = match (next_step(split, &observed), copies.first()) {
            (Step::Wait(_) | Step::Fork, _) if is_overdue => Step::Commit(Change::Abort),
            (Step::Wait(_), Some((activity, _))) => Step::Wait(activity.clone()),
            (step, _) => step,
        };
        Decision {
            step,
            work: copies.iter().fold(0, |sum, (_, work)| u64::wrapping_add(sum, *work)),
            pause_ms: if clients_wait { SHORT_PAUSE_MS } else { PAUSE_MS },
        }
    }

    fn is_overdue(&mut self, split: &Split, term: u64, now_ms: u64) -> bool {
        let earlier = self.frozen.filter(|it| (it.split, it.term) == (split.id, term));
        let freeze = earlier.unwrap_or(Freeze { split: split.id, term, since_ms: now_ms });
        self.frozen = (split.phase == Phase::Frozen).then_some(freeze);
        self.frozen.is_some() && now_ms.saturating_sub(freeze.since_ms) >= self.limits.max_frozen_ms
    }

    fn state_of(&self, answer: &Answer, split: &Split, parent: &Parent) -> NodeState {
        let is_member = parent.members.iter().any(|(id, _)| *id == answer.id);
        match answer.cluster {
            None if !is_member => NodeState::Blank,
            Some(cluster) if cluster != parent.tag => {
                // Not being inherited is no proof: a node that has lost its store has the default
                // record. And only a log with the freeze of this very split has all writes.
                let (record, group) = (answer.record, split.slots.first());
                let is_active =
                    record.is_some_and(|it| !it.is_inherited && Some(it.group) == group);
                let has_freeze = record.is_some_and(|it| it.frozen_split == Some(split.id));
                NodeState::Elsewhere { cluster, leads: is_active || has_freeze, is_active }
            }
            Some(_) if is_member && self.is_caught_up(answer, parent) => NodeState::CaughtUp,
            _ => NodeState::Copying,
        }
    }

    fn is_caught_up(&self, answer: &Answer, parent: &Parent) -> bool {
        let is_current = |it: &Follower| {
            it.id == Some(answer.id)
                && !it.is_recovering
                && it.lag.is_some_and(|lag| lag <= self.limits.max_lag)
        };
        answer.is_healthy && answer.last_frame > 0 && parent.followers.iter().any(is_current)
    }

    /// What the new nodes are doing to get the data, each with a number that grows meanwhile. The
    /// leader sends one snapshot at a time, so nodes that wait for theirs come last.
    fn copies(
        &self,
        split: &Split,
        parent: &Parent,
        responses: &[Response],
        now_ms: u64,
    ) -> Vec<(String, u64)> {
        let nodes = split.nodes.iter().zip(responses).filter(|_| split.phase == Phase::Copying);
        let copies = nodes.filter_map(|(node, response)| {
            let (name, answer) = (&node.name, response.answer()?);
            let follower = parent.followers.iter().find(|it| it.name == *name)?;
            Some(match (follower.snapshot, answer.cluster) {
                // Verifying and opening a large store take long, and have no measure.
                (Some((sent, total)), _) if total > 0 && sent >= total => {
                    (format!("{name} is verifying its copy"), now_ms)
                }
                (Some((sent, total)), _) => {
                    (format!("copying to {name}: {} of {} MiB", sent >> 20, total >> 20), sent)
                }
                (None, None) => {
                    let advice = "if that lasts, see its log and disk space";
                    (format!("{name} is waiting for a snapshot; {advice}"), 0)
                }
                (None, Some(cluster)) if cluster != parent.tag => return None,
                (None, Some(_)) if answer.last_frame == 0 => {
                    (format!("{name} is opening its copy"), now_ms)
                }
                (None, Some(_)) => {
                    let lag = follower.lag.filter(|lag| *lag > self.limits.max_lag)?;
                    (format!("{name} is catching up: {lag} frames behind"), answer.last_frame)
                }
            })
        });
        let mut copies: Vec<(String, u64)> = copies.collect();
        copies.sort_by_key(|(_, work)| *work == 0);
        copies
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Node;
    use Response::{Failed, Pending};

    const NAMES: [&str; 3] = ["d", "e", "f"];

    fn split(phase: Phase) -> Split {
        let nodes = NAMES.map(|name| Node { name: name.into(), address: "host".into() }).into();
        Split { id: 7, slots: "100".parse().expect("slots"), nodes, trim_rate: 0, phase }
    }

    /// The new nodes are its learners, with the IDs 0 to 2.
    fn parent(fork: Option<u64>) -> Parent {
        let members: Vec<(u64, String)> = (0..).zip(NAMES.map(String::from)).collect();
        let followers = members.iter().map(|(id, name)| Follower {
            name: name.clone(),
            id: Some(*id),
            ..Follower::default()
        });
        Parent { tag: 1, fork, followers: followers.collect(), members, ..Parent::default() }
    }

    fn forked(leader: Option<&str>, record: Option<RecordSummary>) -> Response {
        let leader = leader.map(str::to_owned);
        Response::Answer(Answer { cluster: Some(2), leader, record, ..Answer::default() })
    }

    #[test]
    fn a_new_node_that_hangs_does_not_prolong_the_pause_unless_it_leads() {
        let is_enough = |phase, second, third| {
            let responses = [forked(None, None), second, third];
            has_enough_responses(&split(phase), &parent(Some(2)), &responses)
        };
        assert!(is_enough(Phase::Frozen, forked(None, None), Pending));
        assert!(!is_enough(Phase::Copying, forked(None, None), Pending));
        assert!(!is_enough(Phase::Frozen, Failed, Pending));
        assert!(!is_enough(Phase::Frozen, forked(Some("f"), None), Pending));

        // Once the new group serves, each node has to be seen before it is released.
        let active = RecordSummary { group: 100, is_inherited: false, frozen_split: None };
        assert!(!is_enough(Phase::HandedOver(2), forked(Some("e"), Some(active)), Pending));
        assert!(is_enough(Phase::HandedOver(2), forked(Some("e"), Some(active)), Failed));
    }

    #[test]
    fn a_new_node_without_a_record_gets_no_slots() {
        let empty = RecordSummary::of(&Record::default(), "d");
        let responses = [forked(Some("d"), Some(empty)), Failed, Failed];
        for phase in [Phase::Frozen, Phase::HandedOver(2)] {
            let decision = Driver::default().decide(&split(phase), &parent(Some(2)), &responses, 0);
            assert!(matches!(decision.step, Step::Wait(reason) if reason.contains("elect")));
        }
    }

    #[test]
    fn each_leadership_aborts_a_freeze_after_a_minute() {
        let (mut driver, split) = (Driver::default(), split(Phase::Frozen));
        let mut aborts = |term, now_ms| {
            let parent = Parent { term, ..parent(Some(2)) };
            let decision = driver.decide(&split, &parent, &[Failed, Failed, Failed], now_ms);
            decision.step == Step::Commit(Change::Abort)
        };
        assert!(!aborts(1, 5) && !aborts(1, 60_004) && aborts(1, 60_005));
        assert!(!aborts(2, 70_000) && aborts(2, 130_000));
    }

    #[test]
    fn a_snapshot_counts_as_progress_while_an_earlier_node_waits_for_its_own() {
        let decide = |sent: u64, now_ms| {
            let mut parent = parent(None);
            parent.followers[2].snapshot = Some((sent << 20, 9 << 20));
            let blank = [0, 1, 2].map(|id| Response::Answer(Answer { id, ..Answer::default() }));
            Driver::default().decide(&split(Phase::Copying), &parent, &blank, now_ms)
        };
        assert_eq!(decide(1, 1).step, Step::Wait("copying to f: 1 of 9 MiB".into()));
        assert_ne!(decide(1, 1).work, decide(2, 1).work);
        assert_eq!(decide(1, 1).work, decide(1, 2).work);
        assert_ne!(decide(9, 1).work, decide(9, 2).work);
    }
}
