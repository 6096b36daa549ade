//! A model of the server on a group's leader: it loads and changes the record, executes or declines
//! commands, and trims.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use ferric_sharding::{Cause, Change, Map, Record, Trim};

use super::Run;
use super::broken::Broken;
use super::clients::TIMEOUT_MS;
use super::coverage::Hit;
use super::keys::{ABSENT, CHECKPOINT, COPIED, KEYS, RECORD, has, keys_in, list, slot_of};
use super::messages::Message;
use super::transfer::Sessions;
use crate::checks::{Outcome, Write};
use crate::store::Store;
use crate::world::name_of;

/// How many keys one page of a scan visits.
const PAGE_KEYS: u64 = 24;
/// The time between two steps of the trim.
const TRIM_MS: u64 = 60;
/// The time between two descriptions of an unchanged record.
const DESCRIBE_MS: u64 = 300;

#[derive(Clone, Copy, Debug)]
pub enum Operation {
    Put(Write),
    Get(u64),
    /// Without a cursor, it only confirms the epoch, so that the entry node can skip the group.
    Scan {
        epoch: u64,
        cursor: Option<u64>,
    },
}

#[derive(Debug)]
pub struct Request {
    pub attempt: u64,
    pub entry: usize,
    /// The cluster whose leader it is meant for.
    pub tag: u64,
    pub sent_at: u64,
    pub operation: Operation,
}

#[derive(Debug)]
pub enum Reply {
    /// The ID of the write that has been made or read.
    Value(u64),
    /// Keys, and the next cursor.
    Page(u64, u64),
    /// The command has not been executed.
    Declined(Rc<Map>),
}

/// Lives until the store is closed, which follows every loss of leadership.
pub struct Leader {
    pub group: usize,
    pub store: Rc<RefCell<Store>>,
    /// For each key, its last write and the position of that.
    pub values: Vec<(u64, u64)>,
    /// The record that was written last.
    pub record: Rc<Record>,
    pub committed: Rc<Record>,
    /// The records that are not committed yet, with their positions.
    uncommitted: VecDeque<(u64, Rc<Record>)>,
    /// The keys that `committed` lets it serve, and those of them that wait for a handover.
    served: u64,
    pub paused: u64,
    pub sessions: Sessions,
    held: Vec<Request>,
    /// Each waits until its position is committed.
    replies: Vec<(u64, Request, Reply)>,
    trim_at: u64,
    describe_at: u64,
}

impl Leader {
    /// The position of the last record, or 0 if that is committed.
    pub fn record_position(&self) -> u64 {
        self.uncommitted.back().map_or(0, |(position, _)| *position)
    }
}

impl Run {
    pub fn leader(&mut self, at: usize) -> &mut Leader {
        self.servers[at].leader.as_mut().expect("it leads")
    }

    pub fn serves(&self, at: usize) -> bool {
        self.servers[at].leader.is_some() && self.world.serves(at)
    }

    fn has_read_lease(&self, at: usize) -> bool {
        let node = &self.world.nodes[at];
        let now = || node.now_ms(self.world.now);
        node.process.as_ref().is_some_and(|it| it.published.has_read_lease(now))
    }

    /// Drops the leader of a store that has been closed, and loads one on a node that now serves.
    pub fn follow_role(&mut self, at: usize) {
        let node = &self.world.nodes[at];
        let store = node.process.as_ref().and_then(|process| process.store.as_ref());
        let is_open = |it: &Rc<RefCell<Store>>| {
            store.is_some_and(|store| Rc::ptr_eq(store, it))
                && it.borrow().engine.failure().is_none()
        };
        if let Some(leader) = &self.servers[at].leader {
            if !is_open(&leader.store) {
                self.servers[at].leader = None;
                self.count(Hit::LeaderChange, at);
            }
            return;
        }
        let store = store.filter(|store| self.world.serves(at) && is_open(store));
        let Some((store, group)) = store.cloned().zip(node.record.history) else { return };
        let read = |key| store.borrow().engine.read(key).expect("a model store answers");
        let values = (0..=CHECKPOINT).map(read).map(|(id, at)| (id & !COPIED, at)).collect();
        let record = Rc::clone(&self.ledger.records[read(RECORD).0 as usize]);
        self.servers[at].leader = Some(Leader {
            group,
            store,
            values,
            served: self.keys_served(&record),
            paused: 0,
            sessions: Sessions::default(),
            committed: Rc::clone(&record),
            record,
            uncommitted: VecDeque::new(),
            held: Vec::new(),
            replies: Vec::new(),
            trim_at: 0,
            describe_at: 0,
        });
    }

    fn keys_served(&self, record: &Record) -> u64 {
        let is_early = record.is_sealed && self.breaks(Broken::SealedSlotsAreServed);
        let incoming = record.incoming.as_ref().filter(|_| is_early);
        keys_in(&record.slots) | incoming.map_or(0, |incoming| keys_in(&incoming.slots))
    }

    /// Leaders without a read lease do not count: they answer nothing before a majority has.
    pub fn check_leaders(&self) -> Outcome {
        let mut served = 0;
        for (at, server) in self.servers.iter().enumerate() {
            if let Some(leader) = server.leader.as_ref().filter(|_| self.has_read_lease(at)) {
                let own = leader.served & !leader.paused;
                if served & own != 0 {
                    let keys = list(served & own);
                    return Err(format!("two owners: n{at} and another leader serve {keys:?}"));
                }
                served |= own;
            }
        }
        Ok(())
    }

    /// Does what commits and the passing time allow.
    pub fn lead(&mut self, at: usize) -> Outcome {
        let now = self.world.now;
        let commit = self.leader(at).store.borrow().commit;
        while self.leader(at).uncommitted.front().is_some_and(|(position, _)| *position <= commit) {
            let (_, record) = self.leader(at).uncommitted.pop_front().expect("it has a front");
            let served = self.keys_served(&record);
            let leader = self.leader(at);
            leader.committed = record;
            leader.served = served;
            leader.describe_at = 0;
        }
        let leader = self.leader(at);
        let due: Vec<_> = leader.replies.extract_if(.., |it| it.0 <= commit).collect();
        for (_, request, reply) in due {
            self.send(at, request.entry, Message::Reply(request.attempt, reply));
        }
        if self.serves(at) {
            let leader = self.leader(at);
            let committed = Rc::clone(&leader.committed);
            if now >= leader.describe_at {
                leader.describe_at = now + DESCRIBE_MS;
                self.describe(at, &committed);
            }
            self.trim(at);
            self.wake_mover(at);
        }
        let held = self.servers[at].leader.as_mut().map(|it| std::mem::take(&mut it.held));
        held.into_iter().flatten().try_for_each(|request| self.execute(at, request))
    }

    /// Returns the position of the write.
    pub fn write(&mut self, at: usize, write: Write) -> u64 {
        let leader = self.leader(at);
        let position = leader.store.borrow_mut().engine.write(write).expect("the store is open");
        if let Some(value) = leader.values.get_mut(write.key as usize) {
            *value = (write.id & !COPIED, position);
        }
        self.world.plan_work(at);
        position
    }

    /// Changes the record of a serving leader, unless an earlier change has yet to be committed.
    /// Returns whether it was allowed.
    pub fn change(&mut self, at: usize, change: Change) -> bool {
        let leader = self.leader(at);
        let record = leader.record.apply(change, &name_of(at)).ok();
        let Some(record) = record.filter(|_| leader.uncommitted.is_empty()) else { return false };
        if record != *leader.record {
            self.write_record(at, record);
        }
        true
    }

    pub fn write_record(&mut self, at: usize, record: Record) {
        assert_eq!(self.leader(at).record.check_successor(&record, Cause::Step), Ok(()));
        log::debug!("n{at} writes {record:?}");
        let record = Rc::new(record);
        self.ledger.records.push(Rc::clone(&record));
        let id = self.ledger.records.len() as u64 - 1;
        let position = self.write(at, Write { id, key: RECORD });
        let leader = self.leader(at);
        leader.record = Rc::clone(&record);
        leader.uncommitted.push_back((position, Rc::clone(&record)));
        let group = leader.group;
        self.stages.note_written(group, position, record);
    }

    fn trim(&mut self, at: usize) {
        let (now, step) = (self.world.now, self.scenario.trim_keys);
        if self.breaks(Broken::TrimsWhileCopying) && self.leader(at).paused != 0 {
            let key = self.leader(at).paused.trailing_zeros().into();
            self.write(at, Write { id: ABSENT, key });
        }
        let leader = self.leader(at);
        let trim = leader.committed.trim.and(leader.record.trim);
        let Some(trim) = trim.filter(|_| now >= leader.trim_at) else { return };
        leader.trim_at = now + TRIM_MS;
        let (own, end) = (keys_in(&leader.committed.slots), KEYS.min(trim.cursor + step));
        for key in (trim.cursor..end).filter(|key| !has(own, *key)) {
            if self.leader(at).values[key as usize].0 != ABSENT {
                self.write(at, Write { id: ABSENT, key });
            }
        }
        self.change(at, Change::Trimmed((end < KEYS).then_some(Trim { cursor: end, ..trim })));
    }

    pub fn execute(&mut self, at: usize, request: Request) -> Outcome {
        let is_stale = self.world.now > request.sent_at + TIMEOUT_MS;
        if !self.serves(at) || self.tag(at) != request.tag {
            return self.decline(at, &request);
        }
        let is_write = matches!(request.operation, Operation::Put(_));
        if self.must_hold(at, request.operation) || !is_write && !self.has_read_lease(at) {
            if is_stale {
                return self.decline(at, &request);
            }
            self.leader(at).held.push(request);
            return Ok(());
        }
        if !self.owns(at, request.operation) {
            return self.decline(at, &request);
        }
        let (position, reply) = match request.operation {
            Operation::Put(write) => (self.write(at, write), Reply::Value(write.id)),
            Operation::Get(key) => {
                let (id, position) = self.leader(at).values[key as usize];
                (position, Reply::Value(id))
            }
            Operation::Scan { cursor: None, .. } => (0, Reply::Page(0, 0)),
            Operation::Scan { cursor: Some(cursor), .. } => self.read_page(at, cursor)?,
        };
        let leader = self.leader(at);
        leader.replies.push((position, request, reply));
        Ok(())
    }

    fn decline(&mut self, at: usize, request: &Request) -> Outcome {
        let reply = Reply::Declined(Rc::clone(&self.servers[at].maps.map));
        self.send(at, request.entry, Message::Reply(request.attempt, reply));
        Ok(())
    }

    fn must_hold(&mut self, at: usize, operation: Operation) -> bool {
        let paused = self.leader(at).paused;
        match operation {
            Operation::Put(_) if self.breaks(Broken::PausedSlotsAreServed) => false,
            Operation::Put(Write { key, .. }) | Operation::Get(key) => has(paused, key),
            Operation::Scan { .. } => paused != 0 || self.leader(at).committed.is_provisional(),
        }
    }

    fn owns(&mut self, at: usize, operation: Operation) -> bool {
        let leader = self.leader(at);
        let (record, served) = (Rc::clone(&leader.committed), leader.served);
        let key = match operation {
            Operation::Scan { epoch, .. } => {
                return epoch == record.epoch || self.breaks(Broken::EpochIsNotChecked);
            }
            Operation::Get(_) if self.breaks(Broken::ReadsIgnoreTheRecord) => return true,
            Operation::Put(Write { key, .. }) | Operation::Get(key) => key,
        };
        has(served, key)
            && self.servers[at]
                .maps
                .map
                .owner_of(slot_of(key))
                .is_none_or(|it| it.id() == record.id())
    }

    /// A store's order of keys has nothing to do with their slots.
    fn read_page(&mut self, at: usize, cursor: u64) -> Outcome<(u64, Reply)> {
        let shows_all = self.breaks(Broken::ForeignKeysAreShown);
        let leader = self.leader(at);
        let (end, mut keys, mut newest) = (KEYS.min(cursor + PAGE_KEYS), 0, 0);
        for key in (cursor..end).map(|place| place * 27 % KEYS) {
            let (id, position) = leader.values[key as usize];
            if id != ABSENT && (shows_all || leader.committed.slots.contains(slot_of(key))) {
                (keys, newest) = (keys | 1 << key, position.max(newest));
            }
        }
        let group = leader.group;
        match keys & !self.ledger.keys_of(group) {
            0 => Ok((newest, Reply::Page(keys, end % KEYS))),
            foreign => Err(format!("foreign key: group {group} shows {:?}", list(foreign))),
        }
    }
}
