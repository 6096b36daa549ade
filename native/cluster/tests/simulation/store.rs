//! An open store as the node sees it, with the follower's thread and the waiting clients. It does
//! for both kinds of [`Engine`] what `follower.rs` does in production.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

use fastrand::Rng;
use ferric_cluster::{BacklogCharge, Event, machine};
use ferric_consensus::{Frame, FrameId};
use ferric_engine::replica::{FrameInfo, LogEnd};
use ferric_runtime::sync::Mutex;

use crate::checks::{Outcome, Reply, Write};
use crate::disk::{FaultPlan, Image};
use crate::readers::Read;

/// Bytes at the start of a frame in which replicas may differ.
pub const HEADER: usize = 64;

/// The storage engine interface that the simulation needs. Positions are the engine's own.
pub trait Engine {
    fn log_end(&self) -> LogEnd;
    /// The next [`Event::Sealed`], [`Event::Written`] or [`Event::BarrierWanted`].
    fn next_event(&mut self) -> Option<Event>;
    /// Returns the number of bytes that the disk had space for.
    fn receive(&mut self, frames: &[u8]) -> Outcome<usize>;
    fn lead(&mut self, term: u32) -> Outcome;
    fn force_frame(&mut self);
    /// Continues sealing and syncing. Returns whether more work remains.
    fn flush(&mut self) -> bool;
    fn commit(&mut self, number: u64);
    fn abandon(&mut self, reason: &str);
    fn failure(&self) -> Option<String>;
    fn corruption(&self) -> Option<String>;
    /// Whether it refuses writes for lack of space. Models leave that to [`Store::is_full`].
    fn is_full(&self) -> bool {
        false
    }
    /// Whether it has been free of corruption in a check that began with the first call.
    fn is_verified(&mut self) -> bool {
        true
    }
    fn keepable_log(&self) -> u64 {
        u64::MAX
    }
    fn read_from(&self) -> u64 {
        0
    }
    fn keep_from(&mut self, address: u64);
    /// `None` if compaction has removed the frame, or it is corrupt.
    fn read_frame(&self, frame: &Frame) -> Option<Vec<u8>>;
    /// Returns the position that the reply waits for, or `None` if the write is refused.
    fn write(&mut self, write: Write) -> Option<u64>;
    /// The ID of the last write to a key, or 0, and the position that the reply waits for.
    fn read(&self, key: u64) -> Option<(u64, u64)>;
    /// The ID of the last write to each key, and whether a follower may show them.
    fn read_all(&self) -> Option<(Vec<u64>, bool)>;
    /// A few keys from a cursor on, and the next cursor. Only real stores have cursors.
    fn scan(&self, cursor: u64) -> Option<(Vec<u64>, u64)>;
    /// Returns false if the barrier is refused at once.
    fn request_barrier(&mut self, id: u64) -> bool;
    fn take_barrier(&mut self) -> Option<u64>;
    fn grant_barrier(&mut self, number: u64);
    fn refuse_barrier(&mut self, round: u64);
    /// The IDs of the barriers that have ended, each with whether it was released.
    fn take_ended_barriers(&mut self) -> Vec<(u64, bool)>;
    /// The highest position of a write in this frame.
    fn end_of(&self, frame: &FrameInfo) -> u64;
    fn written_position(&self) -> u64;
    fn is_committed(&self, position: u64) -> bool;
    /// Does some of its background work: compaction, checkpoints or a scrub.
    fn compact(&mut self, rng: &mut Rng) -> Outcome;
    /// Takes a backup of the committed frames.
    fn backup(&mut self) -> Outcome<Image>;
    /// The IDs of all writes that the store shows.
    fn writes(&self) -> Outcome<Vec<u64>>;
    fn close(&mut self, rng: &mut Rng);
}

pub enum Job {
    Receive(Vec<u8>),
    Lead(u32),
    ForceFrame,
}

pub struct Store {
    pub engine: Box<dyn Engine>,
    fault_plan: Arc<Mutex<FaultPlan>>,
    pub jobs: VecDeque<Job>,
    /// The frames of the log after `before`, including those in `jobs`.
    pub frames: Vec<Frame>,
    pub before: FrameId,
    /// The frames of the message that the node is handling.
    pub arriving: Vec<Frame>,
    pub commit: u64,
    /// The address from which the node has last asked it to keep the log.
    pub kept_from: u64,
    /// The commit index up to which the frames have been checked.
    pub checked: u64,
    /// A term in which the node has begun to lead, until that has been checked.
    pub elected: Option<u64>,
    pub is_prepared: bool,
    /// The disk of a model is full. A real store finds that out by itself.
    pub is_full: bool,
    /// Each waits for a position, and for the confirmation of a ticket.
    pub replies: Vec<(u64, u64, Reply)>,
    /// The last tickets that were issued, taken by the node, and confirmed by it.
    pub tickets: [u64; 3],
    /// Writes that are in no frame yet, with their positions.
    pub unsealed: Vec<(u64, Write)>,
    /// The reads that wait, by the IDs of their barriers, each with the history that it began in.
    pub readers: BTreeMap<u64, (usize, Read)>,
}

impl Store {
    pub fn new(engine: Box<dyn Engine>, fault_plan: &Arc<Mutex<FaultPlan>>) -> Store {
        let LogEnd { before: (number, term), frames, committed } = engine.log_end();
        Store {
            engine,
            fault_plan: Arc::clone(fault_plan),
            jobs: VecDeque::new(),
            frames: frames.iter().map(frame_of).collect(),
            before: FrameId { number, term: term.into() },
            arriving: Vec::new(),
            commit: committed,
            kept_from: 0,
            checked: number,
            elected: None,
            is_prepared: false,
            is_full: false,
            replies: Vec::new(),
            tickets: [0; 3],
            unsealed: Vec::new(),
            readers: BTreeMap::new(),
        }
    }

    pub fn last(&self) -> FrameId {
        self.frames.last().map_or(self.before, |frame| frame.id)
    }

    pub fn frame(&self, number: u64) -> Option<&Frame> {
        self.frames.get(number.checked_sub(self.before.number + 1)? as usize)
    }

    /// Does the jobs that the disk has space for.
    pub fn work(&mut self) -> Outcome<Option<Event>> {
        while let Some(job) = self.jobs.pop_front() {
            match job {
                Job::Receive(_) if self.is_full && self.engine.failure().is_none() => {
                    self.jobs.push_front(job);
                    break;
                }
                Job::Receive(frames) => {
                    let taken = self.engine.receive(&frames)?;
                    if taken < frames.len() {
                        self.jobs.push_front(Job::Receive(frames[taken..].to_vec()));
                        break;
                    }
                }
                Job::ForceFrame => self.engine.force_frame(),
                Job::Lead(term) => {
                    self.engine.lead(term)?;
                    self.is_prepared = true;
                    return Ok(Some(Event::Prepared(term)));
                }
            }
        }
        Ok(None)
    }

    /// Removes and returns the replies that may be sent.
    pub fn take_replies(&mut self) -> Vec<Reply> {
        let is_due = |(position, ticket, _): &mut (u64, u64, Reply)| {
            self.engine.is_committed(*position) && *ticket <= self.tickets[2]
        };
        self.replies.extract_if(.., is_due).map(|(.., reply)| reply).collect()
    }
}

/// The state machine's reference to a store.
pub struct Handle(pub Rc<RefCell<Store>>);

impl Handle {
    /// Changes the store, unless the power was cut earlier in this step.
    fn change(&self, change: impl FnOnce(&mut Store)) {
        let mut store = self.0.borrow_mut();
        if !store.fault_plan.lock().is_off() {
            change(&mut store);
        }
    }
}

impl machine::Store for Handle {
    fn log_end(&self) -> LogEnd {
        self.0.borrow().engine.log_end()
    }

    fn append(&mut self, frames: Vec<u8>, _: BacklogCharge) {
        self.change(|store| {
            let last = store.last().number;
            let new = store.arriving.iter().filter(|frame| frame.id.number > last);
            store.frames.extend(new);
            store.jobs.push_back(Job::Receive(frames));
        });
    }

    fn lead(&mut self, term: u32) {
        self.change(|store| {
            store.elected = Some(term.into());
            store.jobs.push_back(Job::Lead(term));
        });
    }

    fn force_frame(&mut self) {
        self.change(|store| store.jobs.push_back(Job::ForceFrame));
    }

    fn commit(&mut self, number: u64) {
        self.change(|store| {
            store.commit = number.max(store.commit);
            store.engine.commit(number);
        });
    }

    fn abandon(&mut self, reason: &str) {
        self.change(|store| {
            store.engine.abandon(reason);
            store.replies.clear();
        });
    }

    fn failure(&self) -> Option<String> {
        self.0.borrow().engine.failure()
    }

    fn corruption(&self) -> Option<String> {
        self.0.borrow().engine.corruption()
    }

    fn is_full(&self) -> bool {
        let store = self.0.borrow();
        store.is_full && (store.is_prepared || !store.jobs.is_empty()) || store.engine.is_full()
    }

    fn has_uncommitted_writes(&self) -> bool {
        let engine = &self.0.borrow().engine;
        !engine.is_committed(engine.written_position())
    }

    fn committed_position(&self) -> u64 {
        let store = self.0.borrow();
        store.frame(store.commit).map_or(0, |frame| frame.address + frame.len)
    }

    fn keepable_log(&self) -> u64 {
        self.0.borrow().engine.keepable_log()
    }

    fn read_from(&self) -> u64 {
        self.0.borrow().engine.read_from()
    }

    fn keep_from(&mut self, position: u64) {
        self.change(|store| {
            store.kept_from = position;
            store.engine.keep_from(position);
        });
    }

    fn take_unconfirmed(&mut self) -> Option<u64> {
        let [given, taken, _] = &mut self.0.borrow_mut().tickets;
        (std::mem::replace(taken, *given) < *given).then_some(*given)
    }

    fn confirm(&mut self, ticket: u64) {
        self.change(|store| store.tickets[2] = ticket);
    }

    fn take_barrier(&mut self) -> Option<u64> {
        self.0.borrow_mut().engine.take_barrier()
    }

    fn grant_barrier(&mut self, number: u64) {
        self.change(|store| store.engine.grant_barrier(number));
    }

    fn refuse_barrier(&mut self, round: u64) {
        self.change(|store| store.engine.refuse_barrier(round));
    }
}

pub fn frame_of(at: &FrameInfo) -> Frame {
    let id = FrameId { number: at.number, term: at.term.into() };
    Frame { id, address: at.address, len: at.len }
}
