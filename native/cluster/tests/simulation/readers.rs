//! Clients that read behind a barrier, on any node, and the checks of their replies.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ferric_cluster::Event;
use ferric_consensus::FrameId;

use crate::broken::Broken;
use crate::checks::{Outcome, Reply, Write};
use crate::world::{Kind, MAX_KEYS, World};

/// A read that waits for a barrier.
pub enum Read {
    /// A read of all keys at once, with the newest write to each that any client knew of.
    Keys(Vec<u64>),
    /// The next page of the scan, if the scan is still at this page.
    Page(u64),
}

/// A scan whose pages come from any node.
#[derive(Default)]
struct Scan {
    history: usize,
    cursor: u64,
    /// Counts the pages of all scans.
    page: u64,
    /// Keys that existed when the scan began, and that it has not returned. No key is ever deleted.
    missing: BTreeSet<u64>,
}

#[derive(Default)]
pub struct Readers {
    /// By the ID of a write: its frame, and all writes in that frame.
    frames: BTreeMap<u64, (FrameId, Rc<[Write]>)>,
    /// The number and the term of every frame that some store has committed.
    pub committed: BTreeSet<(u64, u64)>,
    scan: Scan,
    reads: u64,
}

impl Readers {
    pub fn note_frame(&mut self, frame: FrameId, writes: Rc<[Write]>) {
        self.frames.extend(writes.iter().map(|write| (write.id, (frame, Rc::clone(&writes)))));
    }

    /// Checks the IDs that one read has found for all keys.
    fn check_frames(&self, ids: &[u64]) -> Outcome {
        for (frame, writes) in ids.iter().filter_map(|id| self.frames.get(id)) {
            if let Some(write) = writes.iter().find(|write| ids[write.key as usize] < write.id) {
                return Err(format!("partial frame: {frame:?} is shown without {write:?}"));
            }
            if !self.committed.contains(&(frame.number, frame.term)) {
                return Err(format!("uncommitted read: {frame:?} is shown"));
            }
        }
        Ok(())
    }
}

impl World {
    /// A client asks any node, whatever its role, for all keys or for a page of the scan.
    pub fn run_reader(&mut self, at: usize) -> Outcome {
        let node = &self.nodes[at];
        let is_running = node.process.as_ref().is_some_and(|it| it.paused_until <= self.now);
        let open = node.store().zip(node.record.history).filter(|_| is_running);
        let Some((store, history)) = open else { return Ok(()) };
        let newest: Vec<u64> = (0..MAX_KEYS).map(|it| self.histories[history].newest(it)).collect();
        let scan = &mut self.readers.scan;
        let read = if self.kind == Kind::Model || self.rng.bool() {
            Read::Keys(newest)
        } else {
            if scan.cursor == 0 || scan.history != history {
                let missing = (0..MAX_KEYS).filter(|key| newest[*key as usize] > 0).collect();
                *scan = Scan { history, cursor: 0, page: scan.page + 1, missing };
            }
            Read::Page(scan.page)
        };
        self.readers.reads += 1;
        let (id, mut store) = (self.readers.reads, store.borrow_mut());
        if self.breaks(Broken::ReadsSkipTheBarrier) && !store.is_prepared {
            drop(store);
            return self.finish_read(at, read);
        }
        if store.engine.request_barrier(id) {
            store.readers.insert(id, (history, read));
        }
        drop(store);
        self.run_node(at)
    }

    /// Executes the reads whose barriers have been released.
    pub fn finish_reads(&mut self, at: usize) -> Outcome {
        let Some(store) = self.nodes[at].store() else { return Ok(()) };
        let ended = store.borrow_mut().engine.take_ended_barriers();
        for (id, is_passed) in ended {
            let read = store.borrow_mut().readers.remove(&id);
            if let Some((history, read)) = read.filter(|_| is_passed)
                && self.nodes[at].record.history == Some(history)
            {
                self.finish_read(at, read)?;
            }
        }
        Ok(())
    }

    fn finish_read(&mut self, at: usize, read: Read) -> Outcome {
        let node = &self.nodes[at];
        let Some((store, history)) = node.store().zip(node.record.history) else { return Ok(()) };
        let store = store.borrow();
        match read {
            Read::Keys(at_least) => {
                let Some((ids, is_valid)) = store.engine.read_all() else { return Ok(()) };
                if !is_valid && !self.breaks(Broken::ReadsAreNotValidated) {
                    return Ok(());
                }
                self.readers.check_frames(&ids)?;
                self.summary.follower_reads += u64::from(!store.is_prepared);
                for ((key, id), at_least) in (0..).zip(ids).zip(at_least) {
                    let reply = Reply { write: Write { id, key }, at_least };
                    self.histories[history].reply(reply, store.commit)?;
                }
            }
            Read::Page(page) if page == self.readers.scan.page => {
                let scan = &mut self.readers.scan;
                let Some((keys, cursor)) = store.engine.scan(scan.cursor) else { return Ok(()) };
                scan.missing.retain(|key| !keys.contains(key));
                (scan.cursor, scan.page) = (cursor, page + 1);
                self.summary.scans += u64::from(cursor == 0);
                if cursor == 0 && !scan.missing.is_empty() {
                    return Err(format!("incomplete scan: it has skipped {:?}", scan.missing));
                }
            }
            Read::Page(_) => {}
        }
        Ok(())
    }

    /// Notifies the node `at` that its connection from the node with this ID has ended.
    pub fn report_disconnect(&mut self, at: usize, id: u64) -> Outcome {
        if self.scenario.has_readers { self.notify(at, Event::Disconnected(id)) } else { Ok(()) }
    }

    /// Notifies all other nodes that their connections from a node have ended, even if it still
    /// runs.
    pub fn reset_connections_from(&mut self, from: usize) -> Outcome {
        let Some(id) = self.nodes[from].status().map(|status| status.id) else { return Ok(()) };
        let others = (0..self.nodes.len()).filter(|at| *at != from);
        others.into_iter().try_for_each(|at| self.report_disconnect(at, id))
    }
}
