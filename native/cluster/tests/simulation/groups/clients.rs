//! Clients, the entry nodes that route their commands, and the checks of the replies.
//!
//! The order of commits is the linearization. A write is committed between its start and its reply,
//! so it remains to check that a read is no older than any reply that preceded it.

use std::collections::BTreeMap;

use ferric_sharding::{Map, ScanCursor, ScanVisit, SlotSet};

use super::broken::Broken;
use super::keys::{ABSENT, KEYS, list, slot_of};
use super::leader::{Operation, Reply, Request};
use super::maps::entry;
use super::messages::Message;
use super::{Due, Run};
use crate::checks::{Outcome, Write};
use crate::world::index_of;

/// How long an entry node waits for a reply.
pub const TIMEOUT_MS: u64 = 1200;
/// While there are faults, a read or a write is given up after this many attempts.
const MAX_ATTEMPTS: u32 = 6;

#[derive(Debug)]
pub enum Task {
    Put(Write),
    /// With the last write to the key that any client knew of when it began.
    Get {
        key: u64,
        at_least: u64,
    },
    /// With the keys that existed when it began and that it has not returned. Clients delete none.
    Scan {
        cursor: u64,
        missing: u64,
    },
}

pub struct Client {
    task: Task,
    failures: u32,
    /// The unanswered visits of a scan's step, which are made one after the other, from the end.
    visits: Vec<ScanVisit>,
}

pub struct Clients {
    /// The commands that entry nodes have sent.
    attempts: BTreeMap<u64, Client>,
    /// Numbers the writes and the attempts.
    counter: u64,
    /// For each key, the last write that a client knows of.
    known: [u64; KEYS as usize],
    pub running: usize,
    pub is_scanning: bool,
}

impl Clients {
    pub fn new() -> Clients {
        let (attempts, known) = (BTreeMap::new(), [ABSENT; KEYS as usize]);
        Clients { attempts, counter: 0, known, running: 0, is_scanning: false }
    }
}

impl Run {
    pub fn put(&mut self, key: u64) {
        self.clients.counter += 1;
        self.begin(Task::Put(Write { id: self.clients.counter, key }));
    }

    pub fn get(&mut self, key: u64) {
        self.begin(Task::Get { key, at_least: self.clients.known[key as usize] });
    }

    pub fn scan(&mut self) {
        let exists = |key: u64| u64::from(self.clients.known[key as usize] != ABSENT) << key;
        let missing = (0..KEYS).map(exists).sum();
        self.clients.is_scanning = true;
        self.begin(Task::Scan { cursor: 0, missing });
    }

    /// Reads or writes one of these keys.
    pub fn use_any(&mut self, keys: u64) {
        let Some(key) = self.world.rng.choice(list(keys)) else { return };
        if self.world.rng.bool() { self.put(key) } else { self.get(key) }
    }

    fn begin(&mut self, task: Task) {
        self.clients.running += 1;
        self.plan(0, Due::Client(Client { task, failures: 0, visits: Vec::new() }));
    }

    /// Sends a client's command to any node. New nodes and those of aborted splits count too.
    pub fn enter(&mut self, client: Client) {
        let at = self.world.rng.usize(..self.world.nodes.len());
        if self.is_running(at) && self.world.nodes[at].record.history.is_some() {
            self.route(at, client);
        } else {
            self.plan(5, Due::Client(client));
        }
    }

    fn route(&mut self, at: usize, mut client: Client) {
        let own_tag = self.tag(at);
        let mut alone = Map::default();
        let mut map = &*self.servers[at].maps.map;
        if map.groups().is_empty() {
            let members = self.world.nodes[at].status().into_iter().flat_map(|it| it.members);
            alone.offer(&entry(0, &SlotSet::all(), own_tag, members.map(|it| it.name).collect()));
            map = &alone;
        }
        let (owner, operation) = match client.task {
            Task::Put(write) => (map.owner_of(slot_of(write.key)), Operation::Put(write)),
            Task::Get { key, .. } => (map.owner_of(slot_of(key)), Operation::Get(key)),
            Task::Scan { cursor, .. } => {
                if client.visits.is_empty() {
                    client.visits = ScanCursor::unpack(cursor).visits(map);
                }
                let Some(visit) = client.visits.last() else {
                    return self.retry(client);
                };
                let cursor = (!visit.is_skipped).then_some(visit.local);
                (map.group(visit.group), Operation::Scan { epoch: visit.epoch, cursor })
            }
        };
        let Some(owner) = owner else { return self.retry(client) };
        let tag = owner.cluster;
        let mut leaders: Vec<usize> = owner.members.iter().map(|it| index_of(&it.name)).collect();
        leaders.retain(|it| self.servers[*it].leader.is_some() && self.tag(*it) == tag);
        let Some(leader) = self.world.rng.choice(leaders) else { return self.retry(client) };
        self.clients.counter += 1;
        let (attempt, sent_at) = (self.clients.counter, self.world.now);
        self.clients.attempts.insert(attempt, client);
        self.plan(TIMEOUT_MS, Due::Timeout(attempt));
        let request = Request { attempt, entry: at, tag, sent_at, operation };
        self.send(at, leader, Message::Request(request));
    }

    /// Tries a command again that has not been executed, or only reads.
    fn retry(&mut self, mut client: Client) {
        log::trace!("{:?} has failed", client.task);
        client.failures += 1;
        client.visits.clear();
        let is_scan = matches!(client.task, Task::Scan { .. });
        if client.failures >= MAX_ATTEMPTS && self.world.injects_faults && !is_scan {
            self.clients.running -= 1;
            return;
        }
        let delay = self.world.rng.u64(1..10 << client.failures.min(5));
        self.plan(delay, Due::Client(client));
    }

    pub fn time_out(&mut self, attempt: u64) {
        let Some(client) = self.clients.attempts.remove(&attempt) else { return };
        if matches!(client.task, Task::Put(_)) && !self.breaks(Broken::LostWritesAreRetried) {
            self.totals.unknown_writes += 1;
            self.clients.running -= 1;
        } else {
            self.retry(client);
        }
    }

    pub fn receive_reply(&mut self, at: usize, attempt: u64, reply: Reply) -> Outcome {
        let Some(mut client) = self.clients.attempts.remove(&attempt) else {
            return Ok(());
        };
        match (reply, &mut client.task) {
            (Reply::Declined(map), _) => {
                self.totals.declined += 1;
                self.servers[at].maps.merge(&map);
                self.retry(client);
                return Ok(());
            }
            (Reply::Value(id), Task::Put(write)) => {
                self.totals.writes += 1;
                self.observe(write.key, id, ABSENT)?;
            }
            (Reply::Value(id), Task::Get { key, at_least }) => {
                self.totals.reads += 1;
                self.observe(*key, id, *at_least)?;
            }
            (Reply::Page(keys, local), Task::Scan { cursor, missing }) => {
                let visit = client.visits.pop().expect("a scan has its step");
                if !client.visits.is_empty() {
                    self.route(at, client);
                    return Ok(());
                }
                *cursor = visit.after(local).pack();
                *missing &= !keys;
                if *cursor != 0 {
                    let delay = self.world.rng.u64(..self.scenario.page_ms);
                    self.plan(delay, Due::Client(Client { failures: 0, ..client }));
                    return Ok(());
                } else if *missing != 0 {
                    return Err(format!("incomplete scan: it has skipped {:?}", list(*missing)));
                }
                self.totals.scans += 1;
                self.clients.is_scanning = false;
            }
            _ => unreachable!("a reply fits its command"),
        }
        self.clients.running -= 1;
        Ok(())
    }

    /// Checks a reply that acknowledges or shows the write `id`.
    fn observe(&mut self, key: u64, id: u64, at_least: u64) -> Outcome {
        let order = self.ledger.order_of(id);
        if order.is_none() {
            return Err(format!("lost write: a client knows of {id}, which is not committed"));
        } else if order < self.ledger.order_of(at_least) {
            return Err(format!("stale read: key {key} shows {id} after {at_least}"));
        }
        let known = &mut self.clients.known[key as usize];
        if order > self.ledger.order_of(*known) {
            *known = id;
        }
        Ok(())
    }
}
