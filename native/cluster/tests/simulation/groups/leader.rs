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
use super::keys::{ABSENT, KEYS, RECORD, has, keys_in, list, slot_of};
use super::messages::Message;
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
    name: String,
    pub group: usize,
    store: Rc<RefCell<Store>>,
    /// For each key, its last write and the position of that.
    values: Vec<(u64, u64)>,
    /// The record that was written last.
    pub record: Rc<Record>,
    pub committed: Rc<Record>,
    /// The records that are not committed yet, with their positions.
    uncommitted: VecDeque<(u64, Rc<Record>)>,
    /// The keys that `record` lets it serve.
    served: u64,
    held: Vec<Request>,
    /// Each waits until its position is committed.
    replies: Vec<(u64, Request, Reply)>,
    trim_at: u64,
    describe_at: u64,
}

impl Leader {
    /// The position of the last record, behind which its slots may be served.
    pub fn record_position(&self) -> u64 {
        self.uncommitted.back().map_or(0, |(position, _)| *position)
    }

    pub fn is_inherited(&self) -> bool {
        self.committed.is_inherited_by(&self.name)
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
        let values: Vec<(u64, u64)> = (0..KEYS).map(read).collect();
        let record = Rc::clone(&self.ledger.records[read(RECORD).0 as usize]);
        self.servers[at].leader = Some(Leader {
            name: name_of(at),
            group,
            store,
            values,
            served: self.keys_served(at, &record),
            committed: Rc::clone(&record),
            record,
            uncommitted: VecDeque::new(),
            held: Vec::new(),
            replies: Vec::new(),
            trim_at: 0,
            describe_at: 0,
        });
    }

    fn keys_served(&self, at: usize, record: &Record) -> u64 {
        let name = if self.breaks(Broken::InheritedSlotsAreServed) { "" } else { &name_of(at) };
        keys_in(&record.served_by(name))
    }

    /// Leaders without a read lease do not count: they answer nothing before a majority has.
    pub fn check_leaders(&self) -> Outcome {
        let mut served = 0;
        for (at, server) in self.servers.iter().enumerate() {
            if let Some(leader) = server.leader.as_ref().filter(|_| self.has_read_lease(at)) {
                if served & leader.served != 0 {
                    let keys = list(served & leader.served);
                    return Err(format!("two owners: n{at} and another leader serve {keys:?}"));
                }
                served |= leader.served;
            }
        }
        Ok(())
    }

    /// Does what commits and the passing time allow.
    pub fn lead(&mut self, at: usize) -> Outcome {
        let now = self.world.now;
        let leader = self.leader(at);
        let commit = leader.store.borrow().commit;
        while leader.uncommitted.front().is_some_and(|(position, _)| *position <= commit) {
            leader.committed = leader.uncommitted.pop_front().expect("it has a front").1;
            leader.describe_at = 0;
        }
        let due: Vec<_> = leader.replies.extract_if(.., |it| it.0 <= commit).collect();
        for (_, request, reply) in due {
            self.send(at, request.entry, Message::Reply(request.attempt, reply));
        }
        if self.serves(at) && !self.leader(at).is_inherited() {
            let leader = self.leader(at);
            let committed = Rc::clone(&leader.committed);
            if now >= leader.describe_at && committed.family != 0 {
                leader.describe_at = now + DESCRIBE_MS;
                self.describe(at, &committed);
                if let Some(record) = committed.corrected_by(&self.servers[at].maps.map) {
                    assert_eq!(committed.check_successor(&record, Cause::Correction), Ok(()));
                    self.write_record(at, record);
                }
            }
            self.trim(at);
            self.split(at)?;
        }
        let held = self.servers[at].leader.as_mut().map(|it| std::mem::take(&mut it.held));
        held.into_iter().flatten().try_for_each(|request| self.execute(at, request))
    }

    /// Returns the position of the write.
    fn write(&mut self, at: usize, write: Write) -> u64 {
        let leader = self.leader(at);
        let position = leader.store.borrow_mut().engine.write(write).expect("the store is open");
        if let Some(value) = leader.values.get_mut(write.key as usize) {
            *value = (write.id, position);
        }
        self.world.plan_work(at);
        position
    }

    /// Applies a change to the current record of a serving leader. Returns whether it was allowed.
    pub fn change(&mut self, at: usize, change: Change) -> bool {
        let leader = self.leader(at);
        let Ok(record) = leader.record.apply(change, &leader.name) else { return false };
        assert_eq!(leader.record.check_successor(&record, Cause::Step), Ok(()));
        if record != *leader.record {
            self.write_record(at, record);
        }
        true
    }

    fn write_record(&mut self, at: usize, record: Record) {
        log::debug!("n{at} writes {record:?}");
        let record = Rc::new(record);
        self.ledger.records.push(Rc::clone(&record));
        let id = self.ledger.records.len() as u64 - 1;
        let position = self.write(at, Write { id, key: RECORD });
        let served = self.keys_served(at, &record);
        let leader = self.leader(at);
        (leader.record, leader.served) = (Rc::clone(&record), served);
        leader.uncommitted.push_back((position, Rc::clone(&record)));
        let group = leader.group;
        self.stages.note_written(group, position, record);
    }

    fn trim(&mut self, at: usize) {
        let (now, step) = (self.world.now, self.scenario.trim_keys);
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
        leader.replies.push((position.max(leader.record_position()), request, reply));
        Ok(())
    }

    fn decline(&mut self, at: usize, request: &Request) -> Outcome {
        let reply = Reply::Declined(Rc::clone(&self.servers[at].maps.map));
        self.send(at, request.entry, Message::Reply(request.attempt, reply));
        Ok(())
    }

    fn must_hold(&mut self, at: usize, operation: Operation) -> bool {
        let ignores_freeze = self.breaks(Broken::FrozenSlotsAreServed);
        let Leader { record, name, .. } = self.leader(at);
        let is_frozen = record.frozen().is_some_and(|slots| match operation {
            Operation::Put(_) if ignores_freeze => false,
            Operation::Put(Write { key, .. }) | Operation::Get(key) => slots.contains(slot_of(key)),
            Operation::Scan { .. } => true,
        });
        is_frozen || record.is_inherited_by(name)
    }

    fn owns(&mut self, at: usize, operation: Operation) -> bool {
        let leader = self.leader(at);
        let (record, served) = (Rc::clone(&leader.record), leader.served);
        let key = match operation {
            Operation::Scan { epoch, .. } => {
                return epoch == record.epoch || self.breaks(Broken::EpochIsNotChecked);
            }
            Operation::Get(_) if self.breaks(Broken::ReadsIgnoreTheRecord) => return true,
            Operation::Put(Write { key, .. }) if self.breaks(Broken::FrozenSlotsAreServed) => {
                return record.slots.contains(slot_of(key));
            }
            Operation::Put(Write { key, .. }) | Operation::Get(key) => key,
        };
        has(served, key)
            && self.servers[at].maps.owner(slot_of(key)).is_none_or(|it| it.id() == record.id())
    }

    /// A store's order of keys has nothing to do with their slots.
    fn read_page(&mut self, at: usize, cursor: u64) -> Outcome<(u64, Reply)> {
        let shows_all = self.breaks(Broken::ForeignKeysAreShown);
        let leader = self.leader(at);
        let (end, mut keys, mut newest) = (KEYS.min(cursor + PAGE_KEYS), 0, 0);
        for key in (cursor..end).map(|place| place * 27 % KEYS) {
            let (id, position) = leader.values[key as usize];
            if id != ABSENT && (shows_all || leader.record.slots.contains(slot_of(key))) {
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
