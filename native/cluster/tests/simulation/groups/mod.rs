//! Groups that are added and split, and move slots, under faults. The nodes are those of the
//! simulation of a single group, with model stores; this module adds a model of the server around
//! each. See "Simulation on Raft" in the README of `ferric-sharding`.

mod broken;
mod clients;
mod cold_start;
mod coverage;
mod faults;
mod keys;
mod leader;
mod ledger;
mod maps;
mod messages;
mod moves;
mod operator;
mod tests;
mod transfer;

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;

use crate::checks::Outcome;
use crate::node::Node;
use crate::real::WallClock;
use crate::world::{CLOCK_SPEEDS, Kind, Summary, World};
use broken::Broken;
use clients::{Client, Clients};
use cold_start::{Backup, ColdStarts};
use coverage::{Coverage, Stages};
use keys::{ABSENT, COPIED, KEYS, has};
use leader::Leader;
use ledger::Ledger;
use maps::MapCache;
use messages::Envelope;
use moves::Drivers;
use operator::Operator;

const MAX_GROUPS: usize = 16;
/// The seeds that are multiples of this go on until they have [`MAX_GROUPS`].
const LARGE_RUN_INTERVAL: u64 = 100;
/// The time that the groups have to finish their moves and serve once faults have stopped.
const RECOVERY_MS: u64 = 60_000;
/// The longest time for which a server overlooks a commit or a change of its role.
const POLL_MS: u64 = 12;

/// The random parameters of one run.
struct Scenario {
    /// The operator adds groups until there are this many.
    groups: usize,
    /// It continues after the faults have stopped.
    insists: bool,
    /// The moves that it plans besides the splits.
    moves: usize,
    /// The possible numbers of nodes in a group.
    sizes: &'static [usize],
    election_ms: u64,
    fault_phase_ms: u64,
    /// One bit for each kind of fault that happens.
    faults: u32,
    /// A higher value makes the faults at random times rarer.
    fault_rarity: u32,
    /// The share of stages that begin with a fault.
    aimed_faults: f64,
    /// How long a mover waits for a reply while there are faults.
    answer_timeout_ms: u64,
    /// Multiplies the time between two exchanges of maps.
    map_delay: u64,
    /// How many keys one step of the trim visits.
    trim_keys: u64,
    /// The longest pause between two pages of a scan.
    page_ms: u64,
}

impl Scenario {
    fn new(seed: u64, rng: &mut Rng) -> Scenario {
        let is_large = seed.is_multiple_of(LARGE_RUN_INTERVAL);
        let sizes: [&[usize]; 4] = [&[3], &[3], &[1, 3], &[1, 2, 3]];
        Scenario {
            groups: if is_large { MAX_GROUPS } else { [2, 2, 3, 3, 4][rng.usize(..5)] },
            insists: is_large,
            moves: rng.usize(1..5) * if is_large { 5 } else { 1 },
            sizes: sizes[rng.usize(..4)],
            election_ms: [400, 1000, 1000][rng.usize(..3)],
            fault_phase_ms: if is_large { 40_000 } else { rng.u64(4000..20_000) },
            faults: rng.u32(..) | rng.u32(..),
            fault_rarity: [20, 60, 200][rng.usize(..3)],
            aimed_faults: [0.15, 0.3, 0.6][rng.usize(..3)],
            answer_timeout_ms: [250, 500, 1500][rng.usize(..3)],
            map_delay: [1, 1, 5][rng.usize(..3)],
            trim_keys: [6, 16, 32][rng.usize(..3)],
            page_ms: [20, 200][rng.usize(..2)],
        }
    }
}

/// Event counts, summed over runs.
#[derive(Debug, Default, PartialEq, Eq)]
struct Totals {
    handovers: u64,
    splits: u64,
    aborts: u64,
    /// Moves that a target has given up alone.
    abandoned: u64,
    /// Sessions that have begun at a checkpoint.
    resumed: u64,
    /// Runs that have ended with [`MAX_GROUPS`].
    large_runs: u64,
    writes: u64,
    unknown_writes: u64,
    reads: u64,
    scans: u64,
    declined: u64,
    elections: u64,
    snapshots: u64,
    cold_starts: ColdStarts,
    simulated_ms: u64,
}

/// Something that is scheduled.
enum Due {
    /// The operator, the faults and the clients take their turn.
    Turn,
    /// A fault for the move of this group.
    Fault(usize),
    Client(Client),
    /// With the number of an attempt.
    Timeout(u64),
    Arrival(Envelope),
    /// A step of a mover, if it still awaits that number.
    Step {
        at: usize,
        number: u64,
        reply: Option<ferric_sharding::Reply>,
    },
}

/// What a node has besides its state machine and its store.
#[derive(Default)]
struct Server {
    start_count: u32,
    maps: MapCache,
    leader: Option<Leader>,
    drivers: Drivers,
}

struct Run {
    world: World,
    broken: Option<Broken>,
    scenario: Scenario,
    /// One for each node of the world.
    servers: Vec<Server>,
    clients: Clients,
    operator: Operator,
    ledger: Ledger,
    backups: Vec<Backup>,
    stages: Stages,
    coverage: Coverage,
    totals: Totals,
    /// Ordered by time and then by scheduling order.
    queue: BTreeMap<(u64, u64), Due>,
    scheduled: u64,
    /// The calls of movers and receivers that have not returned.
    waiting_calls: usize,
}

impl Run {
    fn new(seed: u64, broken: Option<Broken>, totals: Totals, coverage: Coverage) -> Run {
        let mut world = World::new(seed, Kind::Model, None, &mut Summary::default());
        let scenario = Scenario::new(seed, &mut world.rng);
        world.nodes.clear();
        world.journal = Some(Vec::new());
        world.scenario.initial_nodes = world.rng.choice(scenario.sizes).copied().expect("a size");
        world.scenario.isolated_leaders /= 3.0;
        // Leaders read only under their lease, which they may never get with mixed timeouts.
        world.scenario.mixes_timeouts = false;
        (world.scenario.read_index, world.scenario.has_readers) = (false, true);
        Run {
            world,
            broken,
            scenario,
            servers: Vec::new(),
            clients: Clients::new(),
            operator: Operator::default(),
            ledger: Ledger::new(),
            backups: Vec::new(),
            stages: Stages::default(),
            coverage,
            totals,
            queue: BTreeMap::new(),
            scheduled: 0,
            waiting_calls: 0,
        }
    }

    fn play(&mut self) -> Outcome {
        for _ in 0..self.world.scenario.initial_nodes {
            self.add_node();
        }
        (0..self.servers.len()).try_for_each(|at| self.world.start(at))?;
        self.plan(0, Due::Turn);
        self.pass_until(RECOVERY_MS, "a leader", |run| {
            (0..run.servers.len()).any(|at| run.serves(at))
        })?;
        (0..KEYS).for_each(|key| self.put(key));
        let end = self.world.now + self.scenario.fault_phase_ms;
        while self.world.now < end && (self.has_plans() || !self.stages.busy().is_empty()) {
            self.step()?;
        }
        self.world.end_faults()?;
        // A move cannot end while its groups have lost their maps.
        self.scenario.map_delay = 1;
        let end = self.world.now + RECOVERY_MS;
        self.pass_until(end, "the end of all moves", Run::is_restored)?;
        if self.breaks(Broken::ListedNodesAreNotAsked) {
            // The fault that exposes this rule is too rare otherwise.
            (0..self.servers.len()).try_for_each(|at| self.lose_map(at))?;
        }
        self.pass_until(end, "current maps", Run::has_current_maps)?;
        let writes = self.totals.writes;
        (0..KEYS).for_each(|key| self.put(key));
        self.pass_until(end, "the last writes", |run| run.clients.running == 0)?;
        if self.totals.writes == writes {
            return Err("no progress: no write is acknowledged".into());
        }
        (0..KEYS).for_each(|key| self.get(key));
        self.scan();
        self.pass_until(end, "the last reads", Run::is_restored)?;
        self.check_stores()?;
        self.start_cold()
    }

    fn pass_until(&mut self, end: u64, what: &str, is_done: impl Fn(&Run) -> bool) -> Outcome {
        while !is_done(self) {
            if self.world.now > end {
                let records: Vec<_> = self.ledger.active().map(|it| (it.0, &it.1.record)).collect();
                let (nodes, running) = (self.world.describe(), self.clients.running);
                let problem = format!("waiting for {what}, with {running} commands running");
                return Err(format!("no progress: {problem}\n{records:?}{nodes}"));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Advances to the next event, and handles it.
    fn step(&mut self) -> Outcome {
        let next = self.queue.first_key_value().map_or(u64::MAX, |((time, _), _)| *time);
        if next > self.world.now {
            let poll_ms = self.world.rng.u64(1..=POLL_MS);
            self.world.pass(poll_ms.min(next - self.world.now))?;
        }
        self.ledger.update(&mut self.world)?;
        for at in 0..self.servers.len() {
            let (server, node) = (&mut self.servers[at], &self.world.nodes[at]);
            if std::mem::replace(&mut server.start_count, node.start_count) != node.start_count {
                server.maps.restart();
                server.drivers = Drivers::default();
            }
            self.follow_role(at);
            if self.servers[at].leader.is_some() && self.is_running(at) {
                self.world.trace(at);
                self.lead(at)?;
                self.follow_role(at);
            }
        }
        self.ledger.update(&mut self.world)?;
        self.check_leaders()?;
        for group in self.update_stages() {
            if self.world.injects_faults {
                self.aim_at(group);
            }
        }
        let Some(due) = self.queue.first_entry().filter(|it| it.key().0 <= self.world.now) else {
            return Ok(());
        };
        match due.remove() {
            Due::Turn => self.take_turn()?,
            Due::Fault(group) => self.inject_into(group)?,
            Due::Client(client) => self.enter(client),
            Due::Timeout(attempt) => self.time_out(attempt),
            Due::Step { at, number, reply } => self.step_mover(at, number, reply)?,
            Due::Arrival(envelope) => self.arrive(envelope)?,
        }
        Ok(())
    }

    fn take_turn(&mut self) -> Outcome {
        let delay = self.world.rng.u64(1..100);
        self.plan(delay, Due::Turn);
        for at in 0..self.servers.len() {
            if self.is_running(at) {
                self.exchange_maps(at);
            }
        }
        self.back_up();
        self.operate()?;
        if self.world.rng.u8(..25) == 0 {
            self.world.network.heal();
        }
        // Faults begin with the first plan.
        if !self.world.injects_faults || self.ledger.records.len() == 1 {
            return Ok(());
        }
        if self.world.rng.bool() {
            self.use_any(u64::MAX);
        }
        if !self.clients.is_scanning {
            self.scan();
        }
        self.ledger.update(&mut self.world)?;
        (0..self.servers.len()).for_each(|at| self.follow_role(at));
        self.inject_faults()
    }

    /// Whether no command and no move is left, and each group has only its own nodes, which have
    /// all committed its whole log.
    fn is_restored(&self) -> bool {
        self.clients.running == 0
            && !self.has_plans()
            && self.ledger.active().all(|(at, group)| {
                let commit = self.world.histories[at].commit_index();
                let is_current = |node: &usize| {
                    self.world.nodes[*node].store().is_some_and(|store| {
                        let store = store.borrow();
                        // The request of a client that has given up may only just have arrived.
                        let is_idle = store.engine.written_position() == commit;
                        store.commit == commit && store.last().number == commit && is_idle
                    })
                };
                let is_alone = |node: &usize| {
                    let status = self.world.nodes[*node].status();
                    self.serves(*node)
                        && status.is_some_and(|it| it.members.len() == group.nodes.len())
                };
                group.record.check_is_idle().is_ok()
                    && group.nodes.iter().all(is_current)
                    && group.nodes.iter().any(is_alone)
                    && self.is_intact(at)
            })
    }

    /// Every node has the last write to each key of its group, and no other key.
    fn check_stores(&self) -> Outcome {
        for (at, group) in self.ledger.active() {
            let own = self.ledger.keys_of(at);
            for (node, key) in group.nodes.iter().flat_map(|it| (0..KEYS).map(move |key| (it, key)))
            {
                let store = self.world.nodes[*node].store().expect("it is restored");
                let found = store.borrow().engine.read(key).map(|(id, _)| id & !COPIED);
                if has(own, key) && found != Some(self.ledger.values[key as usize]) {
                    return Err(format!("lost write: n{node} has {found:?} for key {key}"));
                } else if !has(own, key) && found != Some(ABSENT) {
                    return Err(format!("foreign key: n{node} has not trimmed key {key}"));
                }
            }
        }
        Ok(())
    }

    fn add_node(&mut self) -> usize {
        let (speed, clock) = (self.world.rng.u64(CLOCK_SPEEDS), WallClock::new(&Arc::default()));
        self.world.nodes.push(Node::new(speed, clock, self.scenario.election_ms));
        self.servers.push(Server::default());
        self.world.network.size = self.servers.len();
        self.servers.len() - 1
    }

    fn plan(&mut self, delay: u64, due: Due) {
        self.scheduled += 1;
        self.queue.insert((self.world.now + delay, self.scheduled), due);
    }

    fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }

    fn is_running(&self, at: usize) -> bool {
        self.world.nodes[at].process.as_ref().is_some_and(|it| it.paused_until <= self.world.now)
    }

    /// The tag of a running node's cluster.
    fn tag(&self, at: usize) -> u64 {
        self.world.nodes[at].process.as_ref().map_or(0, |it| it.published.tag())
    }
}
