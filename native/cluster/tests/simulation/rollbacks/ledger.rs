//! The invariants that remain when a cluster has had two histories: ready nodes have the same
//! data, and no node discards the cluster's last copy of an acknowledged write silently.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

use crate::checks::Outcome;
use crate::disk::{DIR, read_files};
use crate::model::Log;
use crate::node::Node;
use crate::world::{MAX_NODES, World};

/// Time between two comparisons of the nodes.
const COMPARISON_MS: u64 = 500;
/// A follower is ready for up to two election timeouts after its leader's last message, which may
/// itself be seconds late.
const MAX_DIFFERENT_MS: u64 = 6000;
/// A node that has known of a commit for this long must know of it after a crash too.
const SETTLED_MS: u64 = 2000;

/// What a node has done with a write that it no longer has, from the worst on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Discarded,
    /// It has reported that the write's frame may have been committed.
    Doubted,
    Kept,
}

/// What is known about one data directory.
#[derive(Default)]
struct Directory {
    /// The log that was opened last.
    log: Option<Rc<RefCell<Log>>>,
    kept_stores: usize,
    /// The node's start count and its count of doubtful discards, and the writes that it had then.
    doubts: (u32, u64),
    doubted: BTreeSet<u64>,
    /// A time, the node's start count, and its commit index then.
    sample: (u64, u32, u64),
    /// The frames up to this one must be kept.
    settled: u64,
}

#[derive(Default)]
pub struct Ledger {
    directories: [Directory; MAX_NODES],
    /// By write: the best that a node has done with it.
    fates: BTreeMap<u64, Fate>,
    /// Writes that a node gave up although it had long known them to be committed.
    settled: BTreeSet<u64>,
    compared_at: u64,
    /// Pairs of ready nodes with different data, and since when.
    different: BTreeMap<(usize, usize), u64>,
}

/// Counts of runs.
#[derive(Debug, Default)]
pub struct Counts {
    pub without_loss: u64,
    /// Lost writes are in a kept store.
    pub kept: u64,
    /// Lost writes were only reported.
    pub doubted: u64,
    /// No disk had them any more.
    pub destroyed: u64,
    pub recoveries: u64,
}

fn kept_stores(node: &Node) -> usize {
    let io = node.disk.io.snapshot();
    let is_kept = |number: &u8| {
        !read_files(&io, &Path::new(DIR).join(format!("diverged-{number}"))).is_empty()
    };
    (1..=8).filter(is_kept).count()
}

impl World {
    /// The operator replaces a node's directory, so the node is not to blame for what that held.
    pub fn forget_directory(&mut self, at: usize) {
        if let Some(ledger) = &mut self.ledger {
            ledger.directories[at] = Directory::default();
        }
    }

    /// The writes of the store that a node has opened last, with their frames.
    pub fn last_writes(&self, at: usize) -> Vec<(u64, u64)> {
        let log = self.ledger.as_ref().and_then(|ledger| ledger.directories[at].log.as_ref());
        log.map(|log| log.borrow().writes().collect()).unwrap_or_default()
    }

    /// A node has opened the store in `dir`. Its previous one had the writes `before`.
    pub fn note_opened(&mut self, at: usize, dir: &Path, before: Vec<(u64, u64)>) {
        let (Some(ledger), node) = (&mut self.ledger, &self.nodes[at]) else { return };
        let directory = &mut ledger.directories[at];
        directory.log = node.disk.logs.get(dir).cloned();
        let Some(log) = directory.log.as_ref().map(|log| log.borrow()) else { return };
        let remaining: BTreeSet<u64> = log.writes().map(|(_, id)| id).collect();
        let count = kept_stores(node);
        let is_kept = std::mem::replace(&mut directory.kept_stores, count) < count;
        for (frame, id) in before.into_iter().filter(|(_, id)| !remaining.contains(id)) {
            let fate = match (is_kept, directory.doubted.contains(&id)) {
                (true, _) => Fate::Kept,
                (false, true) => Fate::Doubted,
                (false, false) => Fate::Discarded,
            };
            ledger.fates.entry(id).and_modify(|best| *best = fate.max(*best)).or_insert(fate);
            ledger.settled.extend((frame <= directory.settled).then_some(id));
        }
        directory.settled = directory.settled.min(log.last_frame());
        directory.sample.2 = 0;
    }

    /// Called after each step of a node.
    pub fn note_doubts(&mut self, at: usize) {
        let (Some(ledger), node) = (&mut self.ledger, &self.nodes[at]) else { return };
        let Some(process) = &node.process else { return };
        let doubts = (node.start_count, process.published.status.lock().doubtful_discards);
        let directory = &mut ledger.directories[at];
        if std::mem::replace(&mut directory.doubts, doubts) != doubts
            && doubts.1 > 0
            && let Some(log) = &directory.log
        {
            directory.doubted.extend(log.borrow().writes().map(|(_, id)| id));
        }
    }

    /// Compares the committed frames of the ready nodes that have the same members.
    pub fn compare_ready_nodes(&mut self) -> Outcome {
        let now = self.now;
        let Some(ledger) = self.ledger.as_mut().filter(|it| now >= it.compared_at + COMPARISON_MS)
        else {
            return Ok(());
        };
        ledger.compared_at = now;
        let mut ready = Vec::new();
        for (at, (node, directory)) in self.nodes.iter().zip(&mut ledger.directories).enumerate() {
            let runs = node.process.as_ref().is_some_and(|it| {
                it.paused_until.max(it.blocked_until).saturating_add(COMPARISON_MS) <= now
            });
            let status = node.status().filter(|it| runs && it.problem.is_none());
            let (since, start_count, commit) = directory.sample;
            let is_steady = start_count == node.start_count && !node.disk.has_failed();
            if status.is_some() && is_steady && now >= since + SETTLED_MS {
                directory.settled = directory.settled.max(commit);
            }
            if status.is_none() || !is_steady || now >= since + SETTLED_MS {
                let commit = status.as_ref().map_or(0, |status| status.committed);
                directory.sample = (now, node.start_count, commit);
            }
            ready.extend(status.zip(directory.log.clone()).map(|(status, log)| (at, status, log)));
        }
        let mut different = BTreeMap::new();
        for (index, (one, status, log)) in ready.iter().enumerate() {
            for (other, other_status, other_log) in &ready[index + 1..] {
                let frames = status.committed.min(other_status.committed);
                if (status.cluster, &status.members)
                    == (other_status.cluster, &other_status.members)
                    && !log.borrow().begins_like(&other_log.borrow(), frames)
                {
                    let since = ledger.different.get(&(*one, *other)).copied().unwrap_or(now);
                    if now > since + MAX_DIFFERENT_MS {
                        return Err(format!("different data: n{one} and n{other} are both ready"));
                    }
                    different.insert((*one, *other), since);
                }
            }
        }
        ledger.different = different;
        Ok(())
    }

    /// Checks, when the nodes have converged, what has become of each acknowledged write.
    pub fn check_losses(&self, counts: &mut Counts) -> Outcome {
        let ledger = self.ledger.as_ref().expect("this run has one");
        let writes = self.last_writes(0);
        for (at, node) in self.nodes.iter().enumerate() {
            if self.last_writes(at) != writes {
                return Err(format!("different data: n0 and n{at} have converged"));
            }
            if node.status().is_none_or(|it| it.diverged_stores.len() != kept_stores(node)) {
                return Err(format!("unreported loss: n{at} does not report its kept stores"));
            }
        }
        let present: BTreeSet<u64> = writes.iter().map(|(_, id)| *id).collect();
        let acknowledged = self.histories.iter().flat_map(|history| history.acknowledged());
        let mut fates = BTreeSet::new();
        for id in acknowledged.filter(|id| !present.contains(id)) {
            let fate = ledger.fates.get(&id).copied();
            if self.histories.iter().all(|history| !history.may_branch) {
                return Err(format!("lost write: {id} was acknowledged"));
            } else if fate == Some(Fate::Discarded) {
                return Err(format!("unreported loss: the write {id} was discarded"));
            } else if fate != Some(Fate::Kept) && ledger.settled.contains(&id) {
                return Err(format!("unkept loss: the write {id} was known to be committed"));
            }
            fates.insert(fate);
        }
        counts.without_loss += u64::from(fates.is_empty());
        counts.kept += u64::from(fates.contains(&Some(Fate::Kept)));
        counts.doubted += u64::from(fates.contains(&Some(Fate::Doubted)));
        counts.destroyed += u64::from(fates.contains(&None));
        counts.recoveries += u64::from(self.histories.len() > 1);
        Ok(())
    }
}
