//! Nodes, their network and their clients, in one order of events that follows from a seed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use ferric_cluster::Event;
use ferric_cluster::configuration::{FIRST_VERSION, SECOND_VERSION};
use ferric_runtime::{sim, thread};

use crate::broken::Broken;
use crate::checks::{History, Outcome, Reply, Write};
use crate::links::Envelope;
use crate::model::STRIDE;
use crate::network::Network;
use crate::node::{Input, Node};
use crate::operator::Operator;
use crate::readers::Readers;
use crate::real::{EngineCounts, Flip, WallClock};
use crate::rollbacks::Ledger;
use crate::seeds::{SEED_WRITES, write_seed};

pub const MAX_NODES: usize = 5;
/// Runs with several groups have up to this many nodes: one for each bit of a word.
pub const NODE_CAPACITY: usize = 64;
pub const MAX_KEYS: u64 = 20;
pub const ELECTION_MS: [u64; 4] = [400, 600, 1000, 1000];
/// In thousandths of the true speed.
pub const CLOCK_SPEEDS: RangeInclusive<u64> = 960..=1040;
/// The duration of the fault phase, and the time that the cluster and its operator have to recover.
pub const FAULT_PHASE_MS: u64 = 15_000;
const RECOVERY_MS: u64 = 45_000;
/// From this seed on, runs have [`Scenario::has_readers`]. Lower seeds that once showed a bug keep
/// their runs.
pub const READER_SEEDS: u64 = 1_000_000_000;
/// These runs upgrade a cluster of version 2. Some of the others upgrade one of version 1.
pub const SECOND_VERSION_SEEDS: Range<u64> = 2_000_000_000..3_000_000_000;

thread_local! {
    /// The time, and the node that ran last, for the log.
    pub static POSITION: Cell<(u64, usize)> = const { Cell::new((0, 0)) };
}

/// Which stores the nodes have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Model,
    Real,
}

/// Something that is scheduled for a node.
pub enum Due {
    Tick,
    Dial,
    Host,
    Work,
    Transfer,
    Reader,
    /// A pause or a hang ends.
    Resume,
    Arrival(Box<Envelope>),
}

/// The random parameters of one run. Each run omits some kinds of faults, so that the others are
/// explored more deeply.
pub struct Scenario {
    /// The nodes that bootstrap the cluster. The others can be added.
    pub initial_nodes: usize,
    /// The share of commands that are writes.
    writes: f64,
    keys: u64,
    /// A higher value makes faults rarer.
    pub fault_rarity: u32,
    /// One bit for each kind of fault that happens.
    pub faults: u64,
    /// The share of leaders that are cut off as soon as they are elected.
    pub isolated_leaders: f64,
    pub slow_writes: f64,
    pub read_index: bool,
    pub retained_bytes: u64,
    pub mixes_timeouts: bool,
    /// How many stores or data directories may still be destroyed.
    pub losses: u32,
    /// Clients read on followers too, and nodes notice when a connection ends.
    pub has_readers: bool,
}

impl Scenario {
    fn new(rng: &mut Rng, nodes: usize, kind: Kind, has_readers: bool) -> Scenario {
        let retained_bytes = match kind {
            Kind::Model => [0, 4 * STRIDE, 30 * STRIDE, 1 << 30],
            Kind::Real => [0, 70_000, 300_000, 1 << 30],
        };
        Scenario {
            initial_nodes: [1, 2, 3, 3, 3, 3, nodes, nodes][rng.usize(..8)],
            writes: rng.f64(),
            keys: rng.u64(1..=MAX_KEYS),
            fault_rarity: [300, 600, 1500][rng.usize(..3)],
            faults: rng.u64(..) | rng.u64(..),
            isolated_leaders: [0.0, 0.0, 0.3, 0.7][rng.usize(..4)],
            slow_writes: [0.0, 0.05, 0.5][rng.usize(..3)],
            read_index: rng.u8(..3) == 0,
            retained_bytes: retained_bytes[rng.usize(..4)],
            mixes_timeouts: rng.bool(),
            losses: [0, 1, 2, 5][rng.usize(..4)],
            has_readers,
        }
    }
}

/// Event counts, summed over runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub frames: u64,
    pub replies: u64,
    pub follower_reads: u64,
    pub scans: u64,
    pub elections: u64,
    pub starts: u64,
    pub snapshots: u64,
    pub configurations: u64,
    pub recoveries: u64,
    pub engines: EngineCounts,
    /// With real stores, a hash of all steps, thread switches, I/O calls and committed frames.
    pub digest: u64,
}

pub struct World {
    pub now: u64,
    pub rng: Rng,
    pub kind: Kind,
    pub broken: Option<Broken>,
    pub scenario: Scenario,
    pub injects_faults: bool,
    /// The highest cluster version that a node of the previous release supports.
    pub old_version: u32,
    pub nodes: Vec<Node>,
    pub network: Network,
    pub operator: Operator,
    pub histories: Vec<History>,
    pub readers: Readers,
    pub summary: Summary,
    pub engine_counts: Rc<RefCell<EngineCounts>>,
    pub flips: Vec<Flip>,
    /// Newly committed frames: the history, the number and the writes. Only runs with several
    /// groups have it, and they bring their own clients.
    pub journal: Option<Vec<(usize, u64, Vec<Write>)>>,
    /// Only in runs in which whole nodes are rolled back.
    pub ledger: Option<Ledger>,
    /// Ordered by time and then by scheduling order: the node, its start count, and the event.
    queue: BTreeMap<(u64, u64), (usize, u32, Due)>,
    scheduled: u64,
    writes: u64,
}

pub fn name_of(at: usize) -> String {
    format!("n{at}")
}

pub fn address_of(at: usize) -> String {
    format!("n{at}:7379")
}

pub fn index_of(name: &str) -> usize {
    name.bytes().skip(1).fold(0, |at, digit| 10 * at + usize::from(digit - b'0'))
}

impl World {
    /// The world that follows from `seed`, before any node has started. It takes over `summary`.
    pub fn new(seed: u64, kind: Kind, broken: Option<Broken>, summary: &mut Summary) -> World {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(3..=MAX_NODES);
        let has_readers = seed >= READER_SEEDS || broken.is_some_and(Broken::needs_readers);
        let scenario = Scenario::new(&mut rng, count, kind, has_readers);
        let (default_ms, is_upgrade) = (ELECTION_MS[rng.usize(..4)], rng.u8(..4) == 0);
        let is_second = SECOND_VERSION_SEEDS.contains(&seed);
        let latest_ms = Arc::default();
        let nodes = (0..count).map(|at| {
            let node = Node::new(rng.u64(CLOCK_SPEEDS), WallClock::new(&latest_ms), default_ms);
            // A single node creates its cluster before the simulation can lower its version.
            let is_old = (is_upgrade || is_second)
                && scenario.initial_nodes > 1
                && at < scenario.initial_nodes
                && rng.u8(..4) > 0;
            Node { is_old, ..node }
        });
        World {
            now: 0,
            kind,
            broken,
            injects_faults: true,
            old_version: if is_second { SECOND_VERSION } else { FIRST_VERSION },
            nodes: nodes.collect(),
            network: Network::new(&mut rng),
            operator: Operator::default(),
            histories: Vec::new(),
            readers: Readers::default(),
            engine_counts: Rc::new(RefCell::new(summary.engines)),
            flips: Vec::new(),
            journal: None,
            ledger: None,
            summary: std::mem::take(summary),
            queue: BTreeMap::new(),
            scheduled: 0,
            writes: SEED_WRITES,
            scenario,
            rng,
        }
    }

    /// Runs the simulation that follows from `seed`, and adds to `summary`.
    pub fn run(seed: u64, kind: Kind, broken: Option<Broken>, summary: &mut Summary) -> Outcome {
        let mut world = World::new(seed, kind, broken, summary);
        let outcome = world.play().map_err(|error| format!("{error}, at {} ms", world.now));
        let ended: Vec<Outcome> = (0..world.nodes.len()).map(|at| world.kill(at)).collect();
        *summary = Summary { engines: world.engine_counts.take(), ..world.summary };
        for history in &world.histories {
            summary.frames += history.commit_index();
            summary.configurations += history.configurations().count() as u64;
        }
        outcome.and(ended.into_iter().collect())
    }

    /// Whether a node runs a release that knows only cluster version 1.
    pub fn has_first_version(&self, at: usize) -> bool {
        self.nodes[at].is_old && self.old_version == FIRST_VERSION
    }

    pub fn play(&mut self) -> Outcome {
        if self.rng.u8(..6) == 0 && self.nodes.iter().all(|node| !node.is_old) {
            let copies = if self.kind == Kind::Model { self.rng.usize(1..3) } else { 1 };
            for node in self.nodes[..self.scenario.initial_nodes].iter_mut().rev().take(copies) {
                write_seed(&mut node.disk, self.kind);
            }
        }
        (0..self.nodes.len()).try_for_each(|at| self.start(at))?;
        while self.now < FAULT_PHASE_MS {
            let step = self.rng.u64(1..100);
            self.pass(step)?;
            self.inject_fault()?;
            self.promote_learners()?;
            self.run_clients()?;
        }
        self.end_faults()?;
        self.converge(FAULT_PHASE_MS + RECOVERY_MS)?;
        self.check_stores()
    }

    /// Follows the runbook until all nodes are healthy and have the same frames.
    pub fn converge(&mut self, deadline: u64) -> Outcome {
        let mut stable_since = self.now;
        // Delayed messages may still disturb the cluster, and a write has to get through.
        while self.now < stable_since + 300 || !self.has_converged() || !self.is_verified() {
            if self.now > deadline {
                return Err(format!("no progress: {}", self.describe()));
            }
            self.pass(100)?;
            self.promote_learners()?;
            if !self.restore_cluster()? {
                stable_since = self.now;
            }
            if self.now < stable_since + 200 {
                self.run_clients()?;
            }
        }
        Ok(())
    }

    /// Whether all nodes have committed every frame that any of them has.
    fn has_converged(&self) -> bool {
        let first = self.nodes[0].store().map_or(0, |store| store.borrow().commit);
        self.nodes.iter().all(|node| {
            node.store().zip(node.record.history).is_some_and(|(store, history)| {
                let (store, history) = (store.borrow(), &self.histories[history]);
                let commit = if history.may_branch { first } else { history.commit_index() };
                store.commit == commit && store.last().number == commit && store.replies.is_empty()
            })
        })
    }

    /// Whether no store has corruption that it has yet to find.
    fn is_verified(&self) -> bool {
        let stores = self.nodes.iter().filter_map(Node::store);
        stores.filter(|store| !store.borrow_mut().engine.is_verified()).count() == 0
    }

    fn check_stores(&self) -> Outcome {
        let mut first = None;
        for (at, node) in self.nodes.iter().enumerate() {
            let (store, history) = node.store().zip(node.record.history).expect("it has converged");
            let writes = store.borrow().engine.writes()?;
            self.histories[history].check_writes(&writes).map_err(|it| format!("{it} (n{at})"))?;
            if *first.get_or_insert_with(|| writes.clone()) != writes {
                return Err(format!("lost write: n0 and n{at} show different writes"));
            }
        }
        Ok(())
    }

    pub fn describe(&self) -> String {
        let describe = |(at, node): (usize, &Node)| {
            let Some(it) = node.status() else { return format!("\nn{at} is down") };
            let member =
                |it: &ferric_cluster::MemberStatus| (it.name.clone(), it.id % 1000, it.is_voter);
            let members: Vec<_> = it.members.iter().map(member).collect();
            format!(
                "\nn{at} ({}) of {:?}: {:?}, {:?}, term {}, frames {}/{}, changing: {}, \
                 {members:?}",
                it.id % 1000,
                node.record.history,
                it.role,
                it.problem.or(it.corruption),
                it.term,
                it.committed,
                it.last,
                it.is_changing,
            )
        };
        self.nodes.iter().enumerate().map(describe).collect()
    }

    pub fn breaks(&self, rule: Broken) -> bool {
        self.broken == Some(rule)
    }

    pub fn trace(&self, at: usize) {
        POSITION.set((self.now, at));
    }

    pub fn plan(&mut self, at: usize, delay: u64, due: Due) {
        self.scheduled += 1;
        self.queue
            .insert((self.now + delay, self.scheduled), (at, self.nodes[at].start_count, due));
    }

    pub fn pass(&mut self, duration: u64) -> Outcome {
        let until = self.now + duration;
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 < until) {
            let ((time, _), (at, start_count, due)) = next.remove_entry();
            self.advance_to(time);
            sim::record((time, at, std::mem::discriminant(&due)));
            self.trace(at);
            let node = &self.nodes[at];
            let is_current = start_count == node.start_count || matches!(due, Due::Arrival(_));
            let Some(process) = node.process.as_ref().filter(|_| is_current) else { continue };
            if process.paused_until > self.now {
                // A pause without a set end is polled.
                let rest = process.paused_until - self.now;
                self.plan(at, if process.paused_until == u64::MAX { 500 } else { rest }, due);
                continue;
            }
            match due {
                Due::Tick => self.enqueue(at, Input::Tick)?,
                Due::Dial => self.dial(at)?,
                Due::Host => self.run_host(at)?,
                Due::Work => self.work(at)?,
                Due::Transfer => self.continue_transfer(at)?,
                Due::Reader => self.run_reader(at)?,
                Due::Arrival(envelope) => self.arrive(at, *envelope)?,
                Due::Resume => {
                    // Client commands arrive before the node learns what it has missed.
                    (0..5).try_for_each(|_| self.run_client(at))?;
                    self.run_node(at)?;
                }
            }
        }
        self.advance_to(until);
        self.compare_ready_nodes()
    }

    /// The threads of real stores run meanwhile. Their clock also advances while a step waits for
    /// one of them, which the other nodes do not notice.
    fn advance_to(&mut self, time: u64) {
        if self.kind == Kind::Real && time > self.now {
            thread::sleep(Duration::from_millis(time - self.now));
        }
        self.now = time;
    }

    pub fn serves(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        let now_ms =
            if self.breaks(Broken::ReadsIgnoreTheLease) { 0 } else { node.now_ms(self.now) };
        let process = node.process.as_ref();
        process.is_some_and(|it| it.paused_until <= self.now && it.published.serves(|| now_ms))
    }

    /// Sends commands to every node that serves, and more of them when several do.
    pub fn run_clients(&mut self) -> Outcome {
        let serving: Vec<usize> = (0..self.nodes.len()).filter(|at| self.serves(*at)).collect();
        for _ in 0..if serving.len() > 1 { 10 } else { 2 } {
            serving.iter().try_for_each(|at| self.run_client(*at))?;
        }
        if self.scenario.has_readers {
            // Some arrive while those writes are being replicated.
            for delay in [self.rng.u64(1..30), self.rng.u64(1..30)] {
                let at = self.rng.usize(..self.nodes.len());
                self.plan(at, delay, Due::Reader);
            }
        }
        Ok(())
    }

    /// Whether a node that serves may read without a barrier.
    fn may_read(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        // In the last two cases, replies are confirmed or nodes never vote early.
        node.process
            .as_ref()
            .is_some_and(|it| it.published.has_read_lease(|| node.now_ms(self.now)))
            || self.breaks(Broken::ReadsIgnoreTheReadLease)
            || self.scenario.read_index
            || !self.scenario.has_readers
    }

    fn run_client(&mut self, at: usize) -> Outcome {
        let node = &self.nodes[at];
        let open = node.store().zip(node.record.history).filter(|_| self.serves(at));
        let open = open.filter(|_| self.journal.is_none());
        let Some((shared, history)) = open else { return Ok(()) };
        let (mut store, key) = (shared.borrow_mut(), self.rng.u64(..self.scenario.keys));
        if !self.injects_faults || self.rng.f64() < self.scenario.writes {
            self.writes += 1;
            let write = Write { id: self.writes, key };
            store.is_full = node.disk.is_full && self.kind == Kind::Model;
            if !store.is_full
                && let Some(position) = store.engine.write(write)
            {
                store.unsealed.push((position, write));
                store.replies.push((position, 0, Reply { write, at_least: 0 }));
                self.plan_work(at);
            }
            return Ok(());
        }
        if !self.may_read(at) {
            drop(store);
            return self.run_reader(at);
        }
        let Some((id, position)) = store.engine.read(key) else { return Ok(()) };
        let reply =
            Reply { write: Write { id, key }, at_least: self.histories[history].newest(key) };
        let is_confirmed = self.scenario.read_index && !self.breaks(Broken::ReadsAreNotConfirmed);
        store.tickets[0] += u64::from(is_confirmed);
        let ticket = store.tickets[0];
        store.replies.push((position, ticket, reply));
        drop(store);
        if is_confirmed { self.notify(at, Event::ConfirmationWanted) } else { self.check_node(at) }
    }
}
