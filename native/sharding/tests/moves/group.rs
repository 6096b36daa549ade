//! A model of a group: its committed state, and leaders that may have been deposed without knowing.

use std::collections::{BTreeMap, BTreeSet};

use ferric_fields::{Reader, Writer};
use ferric_sharding::{
    Batch, Cause, Change, CopyError, Group, GroupId, Incoming, Knowledge, Leader, Map, Move,
    MoveChange, MoveId, Mover, Receiver, Record, SlotSet, Stage,
};

use crate::world::Broken;

pub const KEYS: u16 = 48;
pub const NAME: &str = "leader";

/// A key is its number. Two share a slot.
pub fn slot_of(key: u16) -> u16 {
    key / 2 * 680
}

/// What a majority of a group has stored.
#[derive(Clone, Default)]
pub struct Store {
    pub record: Record,
    pub keys: BTreeMap<u16, u64>,
    /// The keys that have changed. `None` is a flush.
    pub log: Vec<Option<u16>>,
    /// Compaction has removed the log before this position.
    pub log_start: usize,
    pub flushes: u64,
    /// Of an incoming move: the number of flushes at its start, and its checkpoint.
    progress: Option<(MoveId, u64, Vec<u8>)>,
}

impl Store {
    pub fn set(&mut self, key: u16, value: Option<u64>) {
        match value {
            Some(value) => self.keys.insert(key, value),
            None => self.keys.remove(&key),
        };
        self.log.push(Some(key));
    }
}

/// The memory of one leadership, apart from the drivers.
pub struct Memory {
    pub knowledge: Knowledge,
    /// What a leader still sees after it has been deposed.
    pub stale: Option<Store>,
    /// The moving slots, the position in the log, and the next key of the scan.
    export: Option<(SlotSet, usize, u16)>,
    import: Option<MoveId>,
}

pub struct Leadership {
    pub id: u64,
    pub group: GroupId,
    pub memory: Memory,
    pub mover: Mover,
    pub receiver: Receiver,
    /// The number of the request or the wait that its mover is in.
    pub awaited: u64,
}

impl Leadership {
    pub fn new(id: u64, store: &Store, map: Map) -> Leadership {
        let (group, mut knowledge) = (store.record.id, Knowledge::default());
        (knowledge.map, knowledge.tag) = (map, u64::from(group) + 1);
        knowledge.set_record(Some(store.record.clone()));
        let mut memory = Memory { knowledge, stale: None, export: None, import: None };
        memory.describe(&store.record);
        Leadership {
            id,
            group,
            memory,
            mover: Mover::default(),
            receiver: Receiver::default(),
            awaited: 0,
        }
    }
}

impl Memory {
    pub fn install(&mut self, record: &Record) {
        if self.knowledge.record() != Some(record) {
            self.knowledge.set_record(Some(record.clone()));
            self.describe(record);
        }
    }

    fn describe(&mut self, record: &Record) {
        let Knowledge { map, tag, .. } = &mut self.knowledge;
        if record.family != 0 {
            map.describe(record.family, Group::of(record, *tag));
            map.announce(record);
        }
    }

    pub fn merge(&mut self, map: &Map) {
        self.knowledge.receive(map, false, NAME);
        // As a leader's review does: the map may have lacked the target of its handover.
        if let Some(record) = self.knowledge.record().cloned() {
            self.describe(&record);
        }
    }
}

/// A leader during one call.
pub struct Host<'a> {
    pub store: &'a mut Store,
    pub memory: &'a mut Memory,
    pub random: &'a mut fastrand::Rng,
    pub now_ms: u64,
    /// One in so many commits fails. 0 for none.
    pub failure_odds: u32,
    pub broken: Option<Broken>,
    /// What has happened, for the statistics.
    pub events: Vec<&'static str>,
}

impl Host<'_> {
    fn view(&self) -> &Store {
        self.memory.stale.as_ref().unwrap_or(self.store)
    }

    /// A commit may take effect although it fails, and its leader may or may not lose its place.
    fn write(
        &mut self,
        event: &'static str,
        change: impl FnOnce(&mut Store),
    ) -> Result<(), String> {
        if self.memory.stale.is_some() {
            return Err("no majority".into());
        } else if self.failure_odds == 0 || self.random.u32(..self.failure_odds) > 0 {
            change(self.store);
            return Ok(());
        }
        self.events.push(event);
        let (before, is_applied) = (self.store.clone(), self.random.bool());
        if is_applied {
            change(self.store);
        }
        if !is_applied || self.random.bool() {
            // A leader waits for the commit before it trusts a record that it has written.
            self.memory.stale = Some(before);
        }
        Err("the outcome is unknown".into())
    }

    fn write_record(&mut self, event: &'static str, record: Record) -> Result<Record, String> {
        if self.broken.is_none() {
            assert_eq!(self.view().record.check_successor(&record, Cause::Step), Ok(()));
        }
        self.write(event, |store| store.record = record.clone())?;
        self.memory.install(&record);
        Ok(record)
    }
}

fn checkpoint(position: usize, next_key: u16) -> Vec<u8> {
    let mut out = Writer::default();
    out.number(position as u64).number(next_key);
    out.finish()
}

impl Leader for Host<'_> {
    fn record(&mut self) -> Result<Record, String> {
        // Its clock may have stood still, so a deposed leader can believe in its lease.
        if self.memory.stale.is_some() && self.random.u8(..8) == 0 {
            return Err("this node is not the leader".into());
        }
        let record = self.view().record.clone();
        self.memory.install(&record);
        let knowledge = &self.memory.knowledge;
        match record.taking_slots(&knowledge.map) {
            Some(taken) => self.write_record("failed: taking slots", taken),
            None if self.memory.stale.is_some() || self.broken.is_some() => Ok(record),
            None => {
                assert_eq!(knowledge.correction(NAME), None, "no group has gone back in time");
                Ok(record)
            }
        }
    }

    fn commit(&mut self, change: MoveChange) -> Result<Record, String> {
        let event = match change {
            MoveChange::HandOver(..) if self.memory.knowledge.paused.is_none() => {
                return Err("the slots are not paused".into());
            }
            MoveChange::HandOver(..) => "failed: handover",
            MoveChange::Finish(_) => "failed: finish",
            MoveChange::Accept(_) => "failed: accept",
            MoveChange::Cancel(_) => "failed: cancel",
            _ => "failed: other change",
        };
        let before = self.view().record.clone();
        let after = before.apply(Change::Move(change), NAME)?;
        if before.incoming.is_none() && after.incoming.is_some() {
            self.write(event, |store| store.progress = None)?;
        }
        self.write_record(event, after)
    }

    fn confirm(&mut self) -> Result<(), String> {
        if self.broken == Some(Broken::SkipsConfirmation) {
            return Ok(());
        }
        self.write("failed: confirmation", |_| {})
    }

    fn is_retired(&self, group: GroupId) -> bool {
        self.memory.knowledge.map.is_retired(group)
    }

    fn clock_ms(&self) -> u64 {
        self.now_ms
    }

    fn has_clients(&mut self) -> bool {
        self.random.bool()
    }

    fn random(&mut self) -> u64 {
        self.random.u64(..)
    }

    fn open_source(
        &mut self,
        outgoing: &Move,
        checkpoint: &[u8],
        _: bool,
    ) -> Result<u64, CopyError> {
        let mut input = Reader(checkpoint);
        let (position, next_key) =
            input.number().zip(input.number()).unwrap_or((self.view().log.len(), 0));
        self.events.extend((next_key > 0).then_some("resumed"));
        self.memory.export = Some((outgoing.slots.clone(), position, next_key));
        Ok(position as u64)
    }

    fn next_batch(&mut self, _: usize, _: &[u8]) -> Result<Batch, CopyError> {
        let (slots, position, next_key) =
            self.memory.export.take().ok_or("no session".to_owned())?;
        let (round, step) = (self.random.usize(1..40), self.random.u16(1..KEYS / 2));
        let is_paused = self.memory.knowledge.paused.is_some();
        let skips = is_paused && self.broken == Some(Broken::SkipsLastChanges);
        let store = self.view();
        let end = store.log.len().min(position + round);
        let unread = store.log.get(position..end).filter(|_| position >= store.log_start);
        let unread = unread.ok_or_else(|| CopyError::Outdated("the log is gone".into()))?;
        let changed: Option<BTreeSet<u16>> = unread.iter().copied().collect();
        let mut keys = changed.ok_or_else(|| CopyError::Outdated("a flush".into()))?;
        keys.retain(|_| !skips);
        let scanned = next_key..KEYS.min(next_key + step);
        keys.extend(scanned.clone().filter(|key| store.keys.contains_key(key)));
        let keys: Vec<u16> = keys.into_iter().filter(|key| slots.contains(slot_of(*key))).collect();
        let mut out = Writer::default();
        out.bytes(checkpoint(position, next_key)).bytes(checkpoint(end, scanned.end));
        out.list(&keys, |out, key| _ = out.number(*key).number(*store.keys.get(key).unwrap_or(&0)));
        let stage = match (store.log.len() - end) as u64 {
            _ if scanned.end < KEYS => Stage::Copying,
            0 => Stage::CaughtUp,
            backlog => Stage::CatchingUp(backlog),
        };
        self.memory.export = Some((slots, end, scanned.end));
        Ok(Batch { data: out.finish(), stage, held_log: end as u64 / 16 * 16, keys: 0, bytes: 0 })
    }

    fn pause(&mut self, slots: &SlotSet) -> bool {
        self.memory.knowledge.paused = Some(slots.clone());
        self.failure_odds == 0 || self.random.u8(..10) > 0
    }

    fn resume(&mut self) {
        self.memory.knowledge.paused = None;
    }

    fn open_target(&mut self, incoming: &Incoming) -> Result<Vec<u8>, CopyError> {
        let (id, flushes) = (incoming.id, self.view().flushes);
        if self.view().progress.as_ref().is_none_or(|(known, ..)| *known != id) {
            self.write("failed: batch", |store| store.progress = Some((id, flushes, Vec::new())))?;
        }
        self.memory.import = Some(id);
        self.seal()?;
        Ok(self.view().progress.clone().expect("it was written").2)
    }

    fn apply(&mut self, data: &[u8]) -> Result<Vec<u8>, CopyError> {
        self.seal()?;
        let mut input = Reader(data);
        let [first, last] =
            [input.bytes(), input.bytes()].map(|it| it.expect("a checkpoint").to_vec());
        let keys = input.list(|it| it.number::<u16>().zip(it.number::<u64>())).expect("keys");
        let note = |store: &mut Store, it| store.progress.as_mut().expect("a session").2 = it;
        // A batch is several writes.
        let (before, after) = keys.split_at(self.random.usize(..=keys.len()));
        for (part, checkpoint) in [(&[][..], Some(first)), (before, None), (after, Some(last))] {
            self.write("failed: batch", |store| {
                part.iter()
                    .for_each(|(key, value)| store.set(*key, Some(*value).filter(|it| *it > 0)));
                checkpoint.into_iter().for_each(|it| note(store, it));
            })?;
        }
        Ok(Vec::new())
    }

    fn seal(&mut self) -> Result<Vec<u8>, CopyError> {
        let store = self.view();
        if store.record.incoming.as_ref().map(|it| it.id) != self.memory.import {
            return Err("the move has ended".to_owned().into());
        }
        match &store.progress {
            Some((_, flushes, _)) if *flushes == store.flushes => Ok(Vec::new()),
            _ => Err(CopyError::Outdated("it was flushed".into())),
        }
    }
}
