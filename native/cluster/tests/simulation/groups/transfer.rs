//! A model of the server's part in a move, whose writes go through the group's Raft log.

use std::rc::Rc;

use ferric_fields::{Reader, Writer};
use ferric_sharding::{
    Batch, Change, CopyError, GroupId, Incoming, Move, MoveChange, MoveId, Record, SlotSet, Stage,
};

use super::Run;
use super::broken::Broken;
use super::keys::{ABSENT, CHECKPOINT, COPIED, KEYS, keys_in, list};
use super::leader::Leader;
use crate::checks::{Outcome, Write};

/// After this long, the outcome of a write counts as unknown.
const COMMIT_TIMEOUT_MS: u64 = 700;
const NOT_LEADER: &str = "this node is not the leader";

/// They end with the leadership.
#[derive(Default)]
pub struct Sessions {
    /// The moving keys, and how far the batches have come.
    export: Option<(u64, Checkpoint)>,
    import: Option<MoveId>,
}

/// The target has the keys before `next_key`, as of this frame of the source or later.
#[derive(Clone, Copy)]
struct Checkpoint {
    frame: u64,
    next_key: u64,
}

impl Checkpoint {
    fn pack(self) -> u64 {
        self.frame << 8 | self.next_key
    }

    fn unpack(packed: u64) -> Checkpoint {
        Checkpoint { frame: packed >> 8, next_key: packed & 0xff }
    }
}

/// A node during one call of its mover or its receiver.
pub struct Host<'a> {
    run: &'a mut Run,
    at: usize,
    start_count: u32,
    /// Of the checks that have run while it has waited.
    outcome: Outcome,
}

impl Host<'_> {
    /// Returns `None` if the node's process has ended meanwhile.
    pub fn call<T>(
        run: &mut Run,
        at: usize,
        work: impl FnOnce(&mut Host<'_>) -> T,
    ) -> Outcome<Option<T>> {
        run.waiting_calls += 1;
        let start_count = run.world.nodes[at].start_count;
        let mut host = Host { run, at, start_count, outcome: Ok(()) };
        let result = Some(work(&mut host)).filter(|_| host.is_alive());
        host.run.waiting_calls -= 1;
        host.outcome.map(|()| result)
    }

    fn is_alive(&self) -> bool {
        let node = &self.run.world.nodes[self.at];
        self.outcome.is_ok() && node.process.is_some() && node.start_count == self.start_count
    }

    fn leader(&mut self) -> Result<&mut Leader, String> {
        match self.is_alive() && self.run.serves(self.at) {
            true => Ok(self.run.leader(self.at)),
            false => Err(NOT_LEADER.into()),
        }
    }

    /// Lets the simulation go on until that holds, within the same leadership.
    fn wait_until(&mut self, holds: impl Fn(&Leader) -> bool) -> Result<&mut Leader, String> {
        let store = Rc::clone(&self.leader()?.store);
        let deadline = self.run.world.now + COMMIT_TIMEOUT_MS;
        while self.is_alive() && self.run.world.now < deadline {
            let leader = self.run.servers[self.at].leader.as_ref();
            let leader = leader.filter(|it| Rc::ptr_eq(&it.store, &store)).ok_or(NOT_LEADER)?;
            if holds(leader) && self.run.is_running(self.at) {
                return self.leader();
            }
            self.outcome = self.run.step();
            self.run.follow_role(self.at);
        }
        Err("the outcome is unknown".into())
    }

    fn await_writes(&mut self) -> Result<u64, String> {
        let frame = self.leader()?.store.borrow().engine.written_position();
        self.wait_until(|leader| leader.store.borrow().commit >= frame).map(|_| frame)
    }

    fn committed_record(&mut self) -> Result<Rc<Record>, String> {
        Ok(Rc::clone(&self.wait_until(|leader| leader.record_position() == 0)?.committed))
    }

    fn commit_record(&mut self, record: Record) -> Result<Record, String> {
        self.run.write_record(self.at, record.clone());
        self.committed_record().map(|_| record)
    }

    fn check_import(&mut self) -> Result<(), String> {
        let record = self.committed_record()?;
        let id = self.leader()?.sessions.import.ok_or(NOT_LEADER)?;
        let incoming = record.incoming.as_ref().filter(|incoming| incoming.id == id);
        incoming.map(drop).ok_or_else(|| "the move has ended".into())
    }
}

impl ferric_sharding::Leader for Host<'_> {
    fn record(&mut self) -> Result<Record, String> {
        let record = self.committed_record()?;
        match record.taking_slots(&self.run.servers[self.at].maps.map) {
            Some(taken) => self.commit_record(taken),
            None => Ok(Record::clone(&record)),
        }
    }

    fn commit(&mut self, change: MoveChange) -> Result<Record, String> {
        let before = self.committed_record()?;
        let after = before.apply(Change::Move(change.clone()), "")?;
        match change {
            _ if after == *before => return Ok(after),
            MoveChange::HandOver(..) if self.leader()?.paused == 0 => return Err(NOT_LEADER.into()),
            MoveChange::HandOver(..) if self.run.breaks(Broken::ResumesBeforeCommit) => {
                self.resume();
            }
            MoveChange::Seal(_) if self.run.breaks(Broken::BatchesAreNotCommitted) => {
                self.run.write_record(self.at, after.clone());
                return Ok(after);
            }
            MoveChange::Accept(_) => {
                self.run.write(self.at, Write { id: ABSENT, key: CHECKPOINT });
            }
            _ => {}
        }
        self.commit_record(after)
    }

    fn confirm(&mut self) -> Result<(), String> {
        let record = self.committed_record()?;
        self.commit_record(Record::clone(&record)).map(drop)
    }

    fn is_retired(&self, group: GroupId) -> bool {
        self.run.servers[self.at].maps.map.is_retired(group)
    }

    fn clock_ms(&self) -> u64 {
        self.run.world.now
    }

    fn random(&mut self) -> u64 {
        self.run.world.rng.u64(..)
    }

    fn has_clients(&mut self) -> bool {
        self.run.world.rng.bool()
    }

    fn open_source(&mut self, outgoing: &Move, stored: &[u8], _: bool) -> Result<u64, CopyError> {
        let checkpoint = Checkpoint::unpack(Reader(stored).number().expect("a checkpoint"));
        self.run.totals.resumed += u64::from(checkpoint.next_key > 0);
        self.leader()?.sessions.export = Some((keys_in(&outgoing.slots), checkpoint));
        Ok(0)
    }

    fn next_batch(&mut self, _: usize, _: &[u8]) -> Result<Batch, CopyError> {
        let frame = self.await_writes()?;
        let step = self.run.world.rng.u64(KEYS / 4..=KEYS);
        let Leader { sessions, values, .. } = self.leader()?;
        let (moving, checkpoint) = sessions.export.as_mut().ok_or(NOT_LEADER.to_owned())?;
        let next_key = KEYS.min(checkpoint.next_key + step);
        let before = std::mem::replace(checkpoint, Checkpoint { frame, next_key });
        let mut keys = list(*moving);
        keys.retain(|key| {
            *key < next_key && (*key >= before.next_key || values[*key as usize].1 > before.frame)
        });
        let mut out = Writer::default();
        out.list(&keys, |out, key| _ = out.number(*key).number(values[*key as usize].0));
        out.number(checkpoint.pack());
        self.await_writes()?;
        let stage = if next_key < KEYS { Stage::Copying } else { Stage::CaughtUp };
        Ok(Batch { data: out.finish(), stage, held_log: 0, keys: 0, bytes: 0 })
    }

    fn pause(&mut self, slots: &SlotSet) -> bool {
        self.leader().map(|leader| leader.paused = keys_in(slots)).is_ok()
    }

    fn resume(&mut self) {
        if let Some(leader) = &mut self.run.servers[self.at].leader {
            leader.paused = 0;
        }
    }

    fn open_target(&mut self, incoming: &Incoming) -> Result<Vec<u8>, CopyError> {
        let leader = self.leader()?;
        leader.sessions.import = Some(incoming.id);
        Ok(leader.values[CHECKPOINT as usize].0.to_le_bytes().into())
    }

    fn apply(&mut self, data: &[u8]) -> Result<Vec<u8>, CopyError> {
        let mut input = Reader(data);
        let copy = |it: &mut Reader<'_>| {
            Some(Write { key: it.number()?, id: it.number::<u64>()? | COPIED })
        };
        let mut writes = input.list(copy).expect("the keys");
        writes.push(Write { key: CHECKPOINT, id: input.number().expect("a checkpoint") });
        // A batch may take several frames.
        for part in writes.chunks(self.run.world.rng.usize(8..40)) {
            self.check_import()?;
            part.iter().for_each(|write| _ = self.run.write(self.at, *write));
            if !self.run.breaks(Broken::BatchesAreNotCommitted) {
                self.await_writes()?;
            }
        }
        Ok(Vec::new())
    }

    fn seal(&mut self) -> Result<Vec<u8>, CopyError> {
        self.check_import()?;
        Ok(Vec::new())
    }
}
