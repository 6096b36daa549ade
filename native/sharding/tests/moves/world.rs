//! The groups, the network between their leaders, the faults, and the checks of ownership.

use std::collections::BTreeMap;

use ferric_sharding::{Action, Change, GroupId, Leader, Map, Question, Reply, Request, SlotSet};

use crate::clients::Scan;
use crate::group::{Host, KEYS, Leadership, NAME, Store, slot_of};

const FAULTY_MS: u64 = 12_000;
/// After the faults, everything has to come to an end within this time.
const SETTLING_MS: u64 = 150_000;
const ENTRY_NODES: usize = 3;

/// What some seed of a run has to reach.
pub const EXPECTED: &[&str] = &[
    "handover",
    "slot came back",
    "abort",
    "restart",
    "resumed",
    "abandoned",
    "retired",
    "retired group returned",
    "16 groups",
    "back to one group",
    "scan across a move",
    "deposed leader sent",
    "deposed while paused",
    "failed: accept",
    "failed: batch",
    "failed: confirmation",
    "failed: handover",
    "failed: taking slots",
    "failed: finish",
    "failed: cancel",
];

pub type Totals = BTreeMap<&'static str, u64>;
pub type Checked = Result<(), String>;

/// A rule that is broken on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    ServesAfterUnknownHandover,
    SkipsLastChanges,
    SkipsConfirmation,
    TrimsAtHandover,
    ServesByEntryMap,
    ScanIgnoresMoves,
    ShowsForeignKeys,
    ForgetsRetiredGroups,
    TargetNeverAsks,
}

pub struct Cluster {
    pub store: Store,
    /// Its current leadership, unless it is between two.
    pub leader: Option<u64>,
    /// A map that one of its followers has.
    pub follower_map: Map,
    /// Until when no message reaches it or leaves it.
    cut_off_until_ms: u64,
    /// A copy of its volumes from when it had slots.
    pub backup: Option<(Store, Map)>,
}

impl Cluster {
    pub fn new(store: Store, follower_map: Map) -> Cluster {
        Cluster { store, leader: None, follower_map, cut_off_until_ms: 0, backup: None }
    }
}

enum Event {
    /// The mover of a leadership goes on, if it still awaits this number.
    Step {
        leader: u64,
        awaited: u64,
        reply: Result<(Map, Reply), String>,
    },
    Deliver {
        leader: u64,
        awaited: u64,
        map: Map,
        request: Request,
    },
    Elect(GroupId),
    /// A deposed leader notices.
    Stop(u64),
    Tick,
}

pub struct World {
    pub random: fastrand::Rng,
    pub now_ms: u64,
    pub broken: Option<Broken>,
    pub groups: BTreeMap<GroupId, Cluster>,
    pub leaders: BTreeMap<u64, Leadership>,
    /// The maps of nodes to which clients are connected.
    pub entries: Vec<Map>,
    /// The value that each key has by the acknowledged writes.
    pub expected: BTreeMap<u16, u64>,
    pub scans: Vec<Scan>,
    /// The number of groups that the operator aims at.
    pub wanted_groups: usize,
    pub totals: Totals,
    pub counter: u64,
    events: BTreeMap<(u64, u64), Event>,
    failure_odds: u32,
    /// Half of the longest time for which a deposed leader goes on.
    max_linger_ms: u64,
    /// The groups that have owned each key.
    owners: BTreeMap<u16, Vec<GroupId>>,
    traces: bool,
}

impl World {
    pub fn new(seed: u64, broken: Option<Broken>, traces: bool) -> World {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = World {
            wanted_groups: if seed % 20 == 7 { 16 } else { random.usize(2..=4) },
            failure_odds: random.u32(6..60),
            max_linger_ms: if seed.is_multiple_of(2) { 1500 } else { 10_000 },
            random,
            now_ms: 0,
            broken,
            groups: [(0, Cluster::new(Store::default(), Map::default()))].into(),
            leaders: BTreeMap::new(),
            entries: vec![Map::default(); ENTRY_NODES],
            expected: BTreeMap::new(),
            scans: Vec::new(),
            totals: Totals::default(),
            counter: 0,
            events: BTreeMap::new(),
            owners: BTreeMap::new(),
            traces,
        };
        world.elect(0);
        world.plan(0, Event::Tick);
        world
    }

    pub fn has_faults(&self) -> bool {
        self.now_ms < FAULTY_MS
    }

    pub fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }

    pub fn count(&mut self, what: &'static str) {
        self.trace(format_args!("{what}"));
        *self.totals.entry(what).or_default() += 1;
    }

    pub fn trace(&self, line: std::fmt::Arguments<'_>) {
        if self.traces {
            println!("{:>6} {line}", self.now_ms);
        }
    }

    pub fn next_number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn plan(&mut self, delay_ms: u64, event: Event) {
        let key = (self.now_ms + delay_ms, self.next_number());
        self.events.insert(key, event);
    }

    pub fn leader_of(&self, group: GroupId) -> Option<&Leadership> {
        self.leaders.get(&self.groups.get(&group)?.leader?)
    }

    pub fn any_group(&mut self) -> GroupId {
        *self.random.choice(self.groups.keys()).expect("group 0 stays")
    }

    pub fn run(&mut self) -> Checked {
        while let Some(((at_ms, _), event)) = self.events.pop_first() {
            self.now_ms = at_ms;
            match event {
                Event::Step { leader, awaited, reply } => self.step(leader, awaited, reply)?,
                Event::Deliver { leader, awaited, map, request } => {
                    self.deliver(leader, awaited, &map, request)?;
                }
                Event::Elect(group) => self.elect(group),
                Event::Stop(leader) => _ = self.leaders.remove(&leader),
                Event::Tick if self.is_settled() => return self.check_end(),
                Event::Tick if at_ms > FAULTY_MS + SETTLING_MS => {
                    let records: Vec<_> = self.groups.values().map(|it| &it.store.record).collect();
                    return Err(format!("no progress: {records:#?}"));
                }
                Event::Tick => self.tick()?,
            }
        }
        unreachable!("each tick plans the next")
    }

    fn is_settled(&self) -> bool {
        let is_idle = |it: &Cluster| {
            let record = &it.store.record;
            it.leader.is_some() && (record.is_closed || record.check_is_idle().is_ok())
        };
        !self.has_faults() && self.groups.values().all(is_idle)
    }

    fn tick(&mut self) -> Checked {
        let delay_ms = if self.has_faults() { self.random.u64(1..10) } else { 50 };
        self.plan(delay_ms, Event::Tick);
        self.serve_client()?;
        let group = self.any_group();
        match self.random.u8(..40) {
            0..8 => self.gossip(group),
            8..14 => self.trim(group)?,
            14..18 if self.has_faults() => self.operate()?,
            18 if self.has_faults() => self.strike(group),
            _ if self.has_faults() => {}
            _ => {
                self.gossip(group);
                self.trim(group)?;
            }
        }
        Ok(())
    }

    fn strike(&mut self, group: GroupId) {
        let (kind, duration_ms) = (self.random.u8(..12), self.random.u64(..1500));
        let cluster = self.groups.get_mut(&group).expect("it was chosen");
        match kind {
            0..4 => self.depose(group),
            4 | 5 => cluster.cut_off_until_ms = self.now_ms + duration_ms,
            // Compaction keeps the log for a move, unless the disk is full.
            6 => cluster.store.log_start = cluster.store.log.len(),
            7 => self.flush(group),
            _ => {}
        }
    }

    /// The leader goes on for a while as if it still led.
    fn depose(&mut self, group: GroupId) {
        let Some(cluster) = self.groups.get_mut(&group) else { return };
        let Some(id) = cluster.leader.take() else { return };
        let memory = &mut self.leaders.get_mut(&id).expect("it leads").memory;
        memory.stale.get_or_insert_with(|| cluster.store.clone());
        if memory.knowledge.paused.is_some() {
            self.count("deposed while paused");
        }
        let (stop_ms, elect_ms) =
            (self.random.u64(..3) * self.random.u64(..self.max_linger_ms), self.random.u64(..200));
        self.plan(stop_ms, Event::Stop(id));
        self.plan(elect_ms, Event::Elect(group));
    }

    pub fn elect(&mut self, group: GroupId) {
        let id = self.next_number();
        let Some(cluster) = self.groups.get_mut(&group) else { return };
        cluster.leader = Some(id);
        self.leaders.insert(id, Leadership::new(id, &cluster.store, cluster.follower_map.clone()));
        self.plan(0, Event::Step { leader: id, awaited: 0, reply: Err(String::new()) });
    }

    fn is_cut_off(&self, group: GroupId) -> bool {
        self.groups
            .get(&group)
            .is_none_or(|it| self.has_faults() && self.now_ms < it.cut_off_until_ms)
    }

    /// A leader tells one other node what it knows.
    fn gossip(&mut self, group: GroupId) {
        let Some(leader) = self.leader_of(group).filter(|_| !self.is_cut_off(group)) else {
            return;
        };
        let (map, other) = (leader.memory.knowledge.map.clone(), self.any_group());
        let (entry, is_reachable) = (self.random.usize(..ENTRY_NODES), !self.is_cut_off(other));
        self.entries[entry].merge(&map);
        let cluster = self.groups.get_mut(&other).expect("it was chosen");
        match cluster.leader.and_then(|id| self.leaders.get_mut(&id)) {
            Some(leader) if is_reachable && self.random.bool() => leader.memory.merge(&map),
            _ if is_reachable => _ = cluster.follower_map.merge(&map),
            _ => {}
        }
    }

    /// Calls `act` on a leadership, and then checks what it has committed.
    pub fn with_host<T>(
        &mut self,
        id: u64,
        act: impl FnOnce(
            &mut Host<'_>,
            &mut ferric_sharding::Mover,
            &mut ferric_sharding::Receiver,
        ) -> T,
    ) -> Result<Option<T>, String> {
        let (now_ms, broken) = (self.now_ms, self.broken);
        let failure_odds = if self.has_faults() { self.failure_odds } else { 0 };
        let Some(Leadership { group, memory, mover, receiver, .. }) = self.leaders.get_mut(&id)
        else {
            return Ok(None);
        };
        let (group, random) = (*group, &mut self.random);
        let Some(Cluster { store, leader, .. }) = self.groups.get_mut(&group) else {
            return Ok(None);
        };
        let before = store.record.clone();
        let known =
            (broken == Some(Broken::ServesAfterUnknownHandover)).then(|| memory.knowledge.clone());
        let mut host =
            Host { store, memory, random, now_ms, failure_odds, broken, events: Vec::new() };
        let outcome = act(&mut host, mover, receiver);
        let Host { events, store, memory, .. } = host;
        let (is_deposed, after) =
            (memory.stale.is_some() && *leader == Some(id), store.record.clone());
        if let Some(known) = known.filter(|_| events.contains(&"failed: handover")) {
            memory.knowledge = known;
            memory.knowledge.paused = None;
        }
        events.into_iter().for_each(|event| self.count(event));
        if is_deposed {
            self.depose(group);
        }
        if before != after {
            self.trace(format_args!("{after:?}"));
            let attempt =
                |it: &ferric_sharding::Record| it.outgoing.as_ref().map(|it| it.id.attempt);
            if attempt(&before).is_some() && attempt(&after) > attempt(&before) {
                self.count("restart");
            }
        }
        if before.slots != after.slots {
            self.check_owners()?;
            self.totals.entry("handover").and_modify(|count| *count += 1).or_insert(1);
        }
        Ok(Some(outcome))
    }

    /// The time that a message takes. `None` if it is lost.
    fn latency(&mut self, from: GroupId, to: GroupId) -> Option<u64> {
        match self.random.u8(..if self.has_faults() { 40 } else { 1 }) {
            _ if self.is_cut_off(from) || self.is_cut_off(to) => None,
            39 => None,
            38 => Some(self.random.u64(..2000)),
            _ => Some(self.random.u64(1..8)),
        }
    }

    fn step(&mut self, id: u64, awaited: u64, reply: Result<(Map, Reply), String>) -> Checked {
        let (next, now_ms) = (self.next_number(), self.now_ms);
        let Some(leader) = self.leaders.get_mut(&id).filter(|it| it.awaited == awaited) else {
            return Ok(());
        };
        leader.awaited = next;
        let (group, is_deposed) = (leader.group, leader.memory.stale.is_some());
        let reply = reply.map(|(map, reply)| (leader.memory.merge(&map), reply).1);
        let step = |host: &mut Host<'_>, mover: &mut ferric_sharding::Mover, _: &mut _| {
            (mover.step(host, reply, now_ms), host.memory.knowledge.map.clone())
        };
        let Some((action, map)) = self.with_host(id, step)? else { return Ok(()) };
        let wait_ms = match action {
            Action::Wait(ms) => ms,
            Action::Send(request, timeout_ms) => {
                if is_deposed {
                    self.count("deposed leader sent");
                }
                let is_dropped = self.breaks(Broken::TargetNeverAsks)
                    && matches!(request.question, Question::Inquire(_));
                if let Some(delay_ms) = self.latency(group, request.to).filter(|_| !is_dropped) {
                    self.plan(delay_ms, Event::Deliver { leader: id, awaited: next, map, request });
                }
                // A connection usually breaks long before its timeout.
                timeout_ms.min(self.random.u64(20..600))
            }
        };
        self.plan(
            wait_ms,
            Event::Step { leader: id, awaited: next, reply: Err("no reply".into()) },
        );
        Ok(())
    }

    fn deliver(&mut self, asker: u64, awaited: u64, map: &Map, request: Request) -> Checked {
        let to = request.to;
        let candidates: Vec<u64> =
            self.leaders.values().filter(|it| it.group == to).map(|it| it.id).collect();
        let Some(id) = self.random.choice(candidates) else { return Ok(()) };
        let answer = |host: &mut Host<'_>, _: &mut _, receiver: &mut ferric_sharding::Receiver| {
            host.memory.merge(map);
            let reply = receiver.answer(host, request);
            (host.memory.knowledge.map.clone(), reply)
        };
        let reply = self.with_host(id, answer)?;
        if let Some((reply, delay_ms)) = reply.zip(self.latency(to, to)) {
            self.plan(delay_ms, Event::Step { leader: asker, awaited, reply: Ok(reply) });
        }
        Ok(())
    }

    /// Deletes some keys of other groups, or ends the trim.
    fn trim(&mut self, group: GroupId) -> Checked {
        let Some(id) = self.groups[&group].leader else { return Ok(()) };
        // The upkeep also notices a handover of which only the map tells.
        let Some(Ok(record)) = self.with_host(id, |host, _, _| host.record())? else {
            return Ok(());
        };
        let is_early = self.breaks(Broken::TrimsAtHandover)
            && record.outgoing.as_ref().is_some_and(|it| it.is_handed_over());
        if record.trim.is_none() && !is_early {
            return Ok(());
        }
        let store = &mut self.groups.get_mut(&group).expect("it leads").store;
        let foreign =
            store.keys.keys().copied().filter(|key| !record.slots.contains(slot_of(*key)));
        let foreign: Vec<u16> = foreign.take(12).collect();
        foreign.iter().for_each(|key| store.set(*key, None));
        if foreign.is_empty() && !is_early {
            store.record = record.apply(Change::Trimmed(None), NAME)?;
        }
        for key in foreign {
            let owner =
                self.groups.values().find(|it| it.store.record.slots.contains(slot_of(key)));
            // Otherwise the source of a further move has it.
            let is_kept = owner.is_some()
                || self.groups.iter().any(|(id, it)| {
                    let outgoing = it.store.record.outgoing.as_ref();
                    *id != group && outgoing.is_some_and(|it| it.slots.contains(slot_of(key)))
                });
            if !is_kept {
                return Err(format!("early trim: group {group} has deleted key {key}"));
            }
        }
        Ok(())
    }

    /// The slots of a group, with those that have been handed to it.
    fn owned_by(&self, id: GroupId) -> SlotSet {
        let own = &self.groups[&id].store.record;
        let records =
            self.groups.values().map(|it| &it.store.record).filter(|it| it.epoch > own.epoch);
        let handed = records
            .filter_map(|it| it.outgoing.as_ref())
            .filter(|it| it.target == id && it.is_handed_over());
        handed.fold(own.slots.clone(), |all, it| all.union(&it.slots))
    }

    /// The committed records give each slot one owner, which has its keys, and no other serves it.
    pub fn check_owners(&mut self) -> Checked {
        let mut missing = SlotSet::all();
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            let owned = self.owned_by(id);
            let served =
                self.leader_of(id).map(|it| it.memory.knowledge.served(NAME)).unwrap_or_default();
            let repeated = owned.without(&missing).union(&served.without(&owned));
            if !repeated.is_empty() {
                return Err(format!(
                    "two owners: group {id} and another have the slots {repeated}"
                ));
            }
            missing = missing.without(&owned);
            for key in (0..KEYS).filter(|key| owned.contains(slot_of(*key))) {
                let (stored, expected) =
                    (self.groups[&id].store.keys.get(&key), self.expected.get(&key));
                if stored != expected {
                    return Err(format!(
                        "lost write: group {id} has {stored:?} for key {key}, not {expected:?}"
                    ));
                }
                let owners = self.owners.entry(key).or_default();
                let has_returned = owners.last() != Some(&id) && owners.contains(&id);
                owners.extend((owners.last() != Some(&id)).then_some(id));
                if has_returned {
                    self.count("slot came back");
                }
            }
        }
        if missing.is_empty() { Ok(()) } else { Err(format!("slots without owner: {missing}")) }
    }

    /// Every slot is served, no key is left over, and a map that has heard all groups is right.
    fn check_end(&mut self) -> Checked {
        self.check_owners()?;
        let mut map = Map::default();
        for id in self.groups.keys().copied().collect::<Vec<_>>() {
            let leader = self.groups[&id].leader.expect("it has settled");
            self.with_host(leader, |host, mover, _| {
                mover.step(host, Err(String::new()), u64::MAX / 2)
            })?;
            let (store, knowledge) =
                (&self.groups[&id].store, &self.leaders[&leader].memory.knowledge);
            let is_own = |key: &u16| store.record.slots.contains(slot_of(*key));
            if knowledge.served(NAME) != store.record.slots {
                return Err(format!("no progress: group {id} does not serve all of its slots"));
            } else if !store.record.is_closed && !store.keys.keys().all(is_own) {
                return Err(format!("foreign key: group {id} has kept one"));
            }
            map.merge(&knowledge.map);
        }
        for slot in (0..KEYS).map(slot_of).filter(|_| !map.groups().is_empty()) {
            let owner = map.owner_of(slot).and_then(|owner| self.groups.get(&owner.id));
            if !owner.is_some_and(|it| it.store.record.slots.contains(slot)) {
                return Err(format!("no progress: the map is wrong about slot {slot}"));
            }
        }
        Ok(())
    }
}
