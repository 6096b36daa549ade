//! The invariants. The simulation sees all nodes and clients at once.

use std::collections::{BTreeMap, BTreeSet};

use ferric_cluster::configuration::Roster;
use ferric_consensus::{FrameId, Members};

/// A violated invariant: its name, a colon, and the details.
pub type Outcome<T = ()> = Result<T, String>;

/// A client's write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// Increases with every write, starting at 1.
    pub id: u64,
    pub key: u64,
}

/// A reply that has not been sent yet.
#[derive(Clone, Copy, Debug)]
pub struct Reply {
    /// The write that it acknowledges or shows. Its ID is 0 if the key has no value.
    pub write: Write,
    /// For a read, the newest write to the key that any client knew of when it began.
    pub at_least: u64,
}

/// The history of one cluster. A forced recovery starts a new one.
#[derive(Default)]
pub struct History {
    pub cluster: u128,
    /// Nodes have been rolled back so that frames may be lost. Nothing is checked here any more.
    pub may_branch: bool,
    /// The IDs of the nodes that have been rolled back as a whole.
    pub rolled_back: BTreeSet<u64>,
    /// Committed frames with a digest of their records, by number.
    committed: BTreeMap<u64, (FrameId, u64)>,
    leaders: BTreeMap<u64, u64>,
    /// By the number of the frame that set them.
    configurations: BTreeMap<u64, (Members, Roster)>,
    /// For each node ID and term, the last frame that the node has synced.
    synced: BTreeMap<(u64, u64), u64>,
    /// Writes that clients know of, each with the commit index at that time.
    acknowledged: Vec<(Write, u64)>,
    /// The newest of them, by key.
    newest: BTreeMap<u64, u64>,
}

impl History {
    pub fn new(cluster: u128) -> History {
        History { cluster, ..History::default() }
    }

    /// The history after a forced recovery on a node that had committed the frames up to `kept`.
    pub fn fork(&self, cluster: u128, kept: u64) -> History {
        let committed = self.committed.range(..=kept).map(|(number, frame)| (*number, *frame));
        let synced = self.synced.clone();
        let mut fork = History { committed: committed.collect(), synced, ..History::new(cluster) };
        fork.may_branch = self.may_branch;
        for (write, commit) in self.acknowledged.iter().filter(|(_, commit)| *commit <= kept) {
            fork.acknowledge(*write, *commit);
        }
        fork
    }

    pub fn commit_index(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// The term of the last committed frame.
    pub fn commit_term(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(_, (id, _))| id.term)
    }

    pub fn configurations(&self) -> impl DoubleEndedIterator<Item = (u64, &Members)> {
        self.configurations.iter().map(|(frame, (members, _))| (*frame, members))
    }

    /// The names of the voters in the latest configuration.
    pub fn voters(&self) -> impl Iterator<Item = &str> {
        self.configurations.last_key_value().into_iter().flat_map(|(_, (members, roster))| {
            roster.nodes.iter().filter(|node| members.votes(node.id)).map(|node| &*node.name)
        })
    }

    /// Records and checks that a node has applied the membership changes up to `frame`.
    pub fn configure(&mut self, frame: u64, mut members: Members, roster: Roster) -> Outcome {
        let Members { voters, learners, leaving, demoted } = &mut members;
        [voters, learners, leaving, demoted].into_iter().for_each(|ids| ids.sort_unstable());
        let is_new = self.configurations.is_empty() || frame > self.commit_index();
        let own = (members, roster);
        match self.configurations.get(&frame) {
            Some(others) if *others == own => Ok(()),
            others if self.may_branch || others.is_none() && is_new => {
                self.configurations.insert(frame, own);
                Ok(())
            }
            others => Err(format!("different configuration: {own:?} at {frame}, not {others:?}")),
        }
    }

    pub fn sync(&mut self, node: u64, last: FrameId) {
        let number = self.synced.entry((node, last.term)).or_default();
        *number = last.number.max(*number);
    }

    /// Records and checks a frame that a store has committed.
    pub fn commit(&mut self, id: FrameId, digest: u64) -> Outcome {
        match self.committed.get(&id.number) {
            _ if self.may_branch => Ok(()),
            Some(frame) if *frame == (id, digest) => Ok(()),
            Some(frame) => Err(format!("lost frame: {id:?} is committed in place of {frame:?}")),
            None => {
                self.committed.insert(id.number, (id, digest));
                self.check_majority(id)
            }
        }
    }

    /// Only the voters of a frame's configuration count. The last change before the frame may not
    /// have been applied yet, but the one before that has.
    fn check_majority(&self, id: FrameId) -> Outcome {
        let has_frame = |node: &&u64| {
            let mut terms = self.synced.range((**node, id.term)..=(**node, u64::MAX));
            terms.any(|(_, number)| *number >= id.number)
        };
        let agree = |ids: &[u64]| 2 * ids.iter().filter(has_frame).count() > ids.len();
        let mut candidates = self.configurations.range(..id.number).rev().take(2).peekable();
        // A forced recovery commits the log as it is.
        let is_inherited = candidates.peek().is_none();
        let decides =
            |it: &Members| agree(&it.voters) && (it.leaving.is_empty() || agree(&it.leaving));
        if !is_inherited && !self.leaders.contains_key(&id.term) {
            return Err(format!("no majority: {id:?} is from no leader that this cluster elected"));
        }
        if is_inherited || candidates.any(|(_, (members, _))| decides(members)) {
            return Ok(());
        }
        Err(format!("no majority: {id:?} is committed, but too few voters have synced it"))
    }

    /// Checks a node that has committed the frames up to `commit` and applied the change in
    /// `members_of`.
    pub fn check_applied(&self, commit: u64, members_of: u64) -> Outcome {
        match self.configurations.range(..=commit).next_back() {
            Some((frame, _)) if *frame > members_of && !self.may_branch => {
                Err(format!("different configuration: the change in frame {frame} was skipped"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a node may truncate its log at this frame.
    pub fn discard(&self, id: FrameId) -> Outcome {
        match self.committed.get(&id.number) {
            Some((committed, _)) if *committed == id && !self.may_branch => {
                Err(format!("lost frame: {id:?} is discarded, but it is committed"))
            }
            _ => Ok(()),
        }
    }

    /// Records and checks the election of a node whose log ends with `last`.
    pub fn lead(&mut self, node: u64, term: u64, last: FrameId) -> Outcome {
        if self.may_branch {
            return Ok(());
        }
        // The votes for a node stay valid when it forgets a term of which no other has a frame.
        let may_repeat = self.rolled_back.contains(&node) && self.commit_term() < term;
        if let Some(other) = self.leaders.insert(term, node).filter(|it| *it != node || !may_repeat)
        {
            return Err(format!("two leaders: {other} and {node} in term {term}"));
        }
        match self.committed.last_key_value() {
            // A later term may have been won already, and have committed older frames.
            Some((_, (id, _)))
                if id.is_after(last) && self.leaders.keys().all(|it| *it <= term) =>
            {
                Err(format!("lost frame: the leader of term {term} lacks {id:?}"))
            }
            _ => Ok(()),
        }
    }

    pub fn newest(&self, key: u64) -> u64 {
        self.newest.get(&key).copied().unwrap_or(0)
    }

    /// Checks a reply that a client gets from a node with this commit index.
    pub fn reply(&mut self, reply: Reply, commit: u64) -> Outcome {
        if reply.write.id < reply.at_least && !self.may_branch {
            return Err(format!("stale read: {reply:?}"));
        }
        if reply.write.id > self.newest(reply.write.key) {
            self.acknowledge(reply.write, commit);
        }
        Ok(())
    }

    /// Checks the writes that a member's store contains at the end of the run.
    pub fn check_writes(&self, found: &[u64]) -> Outcome {
        let mut distinct = BTreeSet::new();
        if let Some(twice) = found.iter().find(|id| !distinct.insert(**id)) {
            return Err(format!("repeated write: {twice}"));
        }
        match self.acknowledged.iter().find(|(write, _)| !distinct.contains(&write.id)) {
            Some((write, _)) => Err(format!("lost write: {write:?} was acknowledged")),
            None => Ok(()),
        }
    }

    /// The IDs of the writes that clients know of.
    pub fn acknowledged(&self) -> impl Iterator<Item = u64> {
        self.acknowledged.iter().map(|(write, _)| write.id)
    }

    pub fn acknowledge(&mut self, write: Write, commit: u64) {
        self.acknowledged.push((write, commit));
        self.newest.insert(write.key, write.id);
    }
}
