//! The nodes and their links. Replication is one simulated disk, which the leader opens. A group
//! that is split off is one further node, which always leads.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, mpsc};

use fastrand::Rng;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Durability, Options};
use ferric_sharding::Member;
use ferric_test_support::{Receive, TIMEOUT};

use super::client::Client;
use crate::base::options::ServerOptions;
use crate::node::gate::Gate;
use crate::node::server::Server;
use crate::services::forward::Endpoint;
use crate::services::forward::inbound::{Greeting, Inbound, Spawn};
use crate::services::forward::outbound::Outbound;
use crate::state::forward::Wake;
use crate::testing::tuning::LOW_LIMITS;

pub(super) const NODES: usize = 3;
pub(super) const TIMEOUT_MS: u64 = 5000;
pub(super) const CLUSTER_PORT: u16 = 7379;
const NO_LEADER: usize = usize::MAX;

struct Lease(usize, Arc<AtomicUsize>, Arc<AtomicBool>, Arc<AtomicUsize>);

/// The tag of a node's cluster.
pub(super) fn tag_of(node: usize) -> u64 {
    node.max(NODES - 1) as u64
}

impl Gate for Lease {
    fn serves(&self) -> bool {
        self.1.load(SeqCst) == self.0
    }

    fn has_read_lease(&self) -> bool {
        self.serves() && self.2.load(SeqCst)
    }

    fn awaits_second_voter(&self) -> bool {
        self.3.load(SeqCst) == self.0
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn is_finalized(&self) -> bool {
        true
    }

    fn tag(&self) -> u64 {
        tag_of(self.0)
    }

    fn group_members(&self) -> Vec<Member> {
        let nodes = if self.0 < NODES { 0..NODES } else { self.0..self.0 + 1 };
        let member = |node: usize| Member {
            name: node.to_string(),
            announced: format!("host 0 {} 0 0", 7000 + node),
            id: format!("{node:040}"),
            is_reachable: true,
            ..Member::default()
        };
        nodes.map(member).collect()
    }
}

/// The number of lanes that a link may have.
pub(super) const LANES: usize = 4;

pub(super) trait AnyEndpoint: Endpoint + Any + Send {}

impl<E: Endpoint + Any + Send> AnyEndpoint for E {}

/// One end of a connection, and the bytes on their way to it.
type End = (Option<Box<dyn AnyEndpoint>>, VecDeque<u8>);

/// A connection. Each end may be gone while the other one has not noticed.
pub(super) struct Pipe {
    pub nodes: (usize, usize),
    /// The outbound end and the inbound one.
    pub ends: [End; 2],
    /// Nothing arrives.
    pub is_stalled: bool,
    pub is_trunk: bool,
}

impl Pipe {
    fn new(nodes: (usize, usize), outbound: Outbound, inbound: Inbound, is_trunk: bool) -> Pipe {
        let ends: [Box<dyn AnyEndpoint>; 2] = [Box::new(outbound), Box::new(inbound)];
        Pipe {
            nodes,
            ends: ends.map(|end| (Some(end), VecDeque::new())),
            is_stalled: false,
            is_trunk,
        }
    }

    fn end<E: Any>(&mut self) -> Option<&mut E> {
        self.ends
            .iter_mut()
            .find_map(|(end, _)| (end.as_deref_mut()? as &mut dyn Any).downcast_mut())
    }

    /// Gives an end up to `limit` bytes.
    pub(super) fn deliver(&mut self, side: usize, limit: usize, now_ms: u64) {
        let is_closed = self.ends[1 - side].0.is_none();
        let (end, queue) = &mut self.ends[side];
        if self.is_stalled {
            return;
        }
        let bytes: Vec<u8> = queue.drain(..limit.min(queue.len())).collect();
        end.take_if(
            |it| if bytes.is_empty() { is_closed } else { it.receive(&bytes, now_ms).is_err() },
        );
    }

    pub(super) fn poll(&mut self, side: usize, now_ms: u64) {
        let (end, mut bytes) = (&mut self.ends[side].0, Vec::new());
        end.take_if(|it| it.poll(now_ms).is_err());
        end.iter_mut().for_each(|it| it.take_output(&mut bytes));
        self.ends[1 - side].1.extend(bytes);
    }
}

/// What goes wrong in a seeded run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Faults {
    None,
    /// Links and leaders fail, but no node gives up waiting.
    Brief,
    Any,
}

/// Whether an error says that its command has not run.
pub(super) fn is_refusal(reply: &str) -> bool {
    ["CLUSTERDOWN", "NOREPLICAS", "EXECABORT"].iter().any(|code| reply.contains(code))
}

pub(super) struct World {
    pub pipes: Vec<Pipe>,
    pub servers: Vec<Arc<Server>>,
    /// The node whose store is open, whether or not it still has its lease.
    pub leader: Option<usize>,
    pub now_ms: u64,
    /// Over how many lanes each event loop spreads its clients, from the next [`World::connect`] on.
    pub width: usize,
    pub has_read_lease: Arc<AtomicBool>,
    only_voter: Arc<AtomicUsize>,
    lease: Arc<AtomicUsize>,
    pub disk: SimIo,
    /// The disks of the further groups.
    pub group_disks: Vec<SimIo>,
    group_leases: Vec<Arc<AtomicUsize>>,
    durability: Durability,
    data_dir: String,
    timeout_ms: u64,
}

impl World {
    /// Node 0 leads.
    pub(super) fn new() -> World {
        World::with(Durability::Quorum)
    }

    pub(super) fn with(durability: Durability) -> World {
        World::in_directory(durability, String::new())
    }

    /// Chooses the node that still waits for a second voter, as a new group's first one does.
    pub(super) fn set_only_voter(&self, node: Option<usize>) {
        self.only_voter.store(node.unwrap_or(NO_LEADER), SeqCst);
    }

    pub(super) fn in_directory(durability: Durability, data_dir: String) -> World {
        let (pipes, servers, lease) = (Vec::new(), Vec::new(), Arc::new(NO_LEADER.into()));
        let mut world = World {
            pipes,
            servers,
            leader: None,
            now_ms: 0,
            width: 1,
            has_read_lease: Arc::new(true.into()),
            only_voter: Arc::new(NO_LEADER.into()),
            lease,
            disk: SimIo::new(),
            group_disks: Vec::new(),
            group_leases: Vec::new(),
            durability,
            data_dir,
            timeout_ms: TIMEOUT_MS,
        };
        (0..NODES).for_each(|_| world.add_node(Arc::clone(&world.lease)));
        world.elect(0);
        world.connect();
        world.exchange();
        world
    }

    /// Keeps nodes from giving up on a leader or a link.
    pub(super) fn wait_for_ever(&mut self) {
        self.timeout_ms = 1 << 50;
        self.servers.iter().for_each(|server| server.enable_forwarding(self.timeout_ms));
    }

    fn add_node(&mut self, lease: Arc<AtomicUsize>) {
        let node = self.servers.len();
        let options = ServerOptions {
            node: Some(node.to_string()),
            data_dir: self.data_dir.clone(),
            parameters: vec![("redis-cluster-port".into(), CLUSTER_PORT.to_string())],
            tuning: LOW_LIMITS,
            ..ServerOptions::default()
        };
        let mut server = crate::open(self.options(&SimIo::new()), options).expect("it opens");
        // Where a call ends must not depend on the speed of the machine.
        server.long_slice = std::time::Duration::MAX;
        let gate =
            Lease(node, lease, Arc::clone(&self.has_read_lease), Arc::clone(&self.only_voter));
        server.set_gate(Arc::new(gate));
        server.enable_forwarding(self.timeout_ms);
        server.engine().close().expect("it closes");
        self.servers.push(server.retire().expect("a placeholder"));
    }

    /// Adds a node that leads a group of its own, with this copy of another group's disk.
    pub(super) fn add_group(&mut self, disk: SimIo) {
        let (node, lease) = (self.servers.len(), Arc::new(AtomicUsize::new(NO_LEADER)));
        self.add_node(Arc::clone(&lease));
        self.servers[node] = self.servers[node].reopen(self.options(&disk)).expect("it opens");
        crate::begin_leading(&self.servers[node]).expect("it can lead");
        self.group_disks.push(disk);
        lease.store(node, SeqCst);
        self.group_leases.push(lease);
    }

    /// Gives the only node of a further group its lease, or takes that away.
    pub(super) fn set_group_lease(&self, node: usize, has_lease: bool) {
        self.group_leases[node - NODES].store(if has_lease { node } else { NO_LEADER }, SeqCst);
    }

    fn options(&self, disk: &SimIo) -> Options {
        let mut options = Options::new("store", Arc::new(disk.clone()));
        (options.shards, options.segment_size, options.durability) = (2, 1 << 20, self.durability);
        options
    }

    /// Opens the links and lanes that the nodes know to be missing.
    pub(super) fn connect(&mut self) {
        self.pipes.retain(|pipe| pipe.ends.iter().any(|(end, _)| end.is_some()));
        let (wake, spawn): (Wake, Spawn) = (Arc::new(|| {}), Arc::new(|job| job()));
        let nodes = self.servers.len();
        for (from, to) in (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to))) {
            let exists =
                |pipe: &Pipe| pipe.nodes == (from, to) && pipe.is_trunk && pipe.ends[0].0.is_some();
            let server = &self.servers[from];
            let is_wanted = match from == to {
                true => server.needs_own_link(),
                false if tag_of(from) == tag_of(to) => true,
                false => server.group_peers().iter().any(|(name, _)| *name == to.to_string()),
            };
            if !is_wanted || self.pipes.iter().any(exists) {
                continue;
            }
            let (name, now) = (from.to_string(), self.now_ms);
            let outbound =
                Outbound::new(&self.servers[from], &to.to_string(), LANES, Arc::clone(&wake), now);
            let inbound = Inbound::new(&self.servers[to], &name, wake.clone(), spawn.clone(), now);
            self.pipes.push(Pipe::new((from, to), outbound, inbound, true));
        }
        let mut lanes = Vec::new();
        for pipe in &mut self.pipes {
            let Some(trunk) = pipe.end::<Inbound>().map(|it| Arc::clone(it.trunk())) else {
                continue;
            };
            trunk.set_spread(LANES, self.width);
            let [from, to] = [pipe.nodes.0, pipe.nodes.1].map(|node| &self.servers[node]);
            while let Some(lane) = pipe.end().and_then(Outbound::next_lane) {
                let mut outbound = Outbound::lane(from, &lane, wake.clone(), self.now_ms);
                let mut first = Vec::new();
                outbound.take_output(&mut first);
                assert_eq!(Greeting::of(&first), Ok(Some(Greeting::Lane(trunk.token()))));
                let inbound =
                    Inbound::lane(to, trunk.clone(), wake.clone(), spawn.clone(), self.now_ms);
                lanes.push(Pipe::new(pipe.nodes, outbound, inbound, false));
            }
        }
        self.pipes.extend(lanes);
    }

    /// Sometimes moves a client to another event loop, or changes the width of all links.
    pub(super) fn shuffle(&mut self, client: &mut Client, random: &mut Rng) {
        match random.u8(..100) {
            0 => self.width = random.usize(1..=LANES),
            1..10 => client.session.set_event_loop(random.usize(..LANES)),
            _ => {}
        }
    }

    /// Sometimes makes a leader refuse writes for lack of replicas, or accept them again.
    pub(super) fn vary_limits(&self, random: &mut Rng) {
        if random.u8(..100) == 0 {
            self.set_only_voter(Some(random.usize(..3 * self.servers.len())));
        }
    }

    /// Whether some node has run commands from more connections than there are nodes.
    pub(super) fn is_spread(&self) -> bool {
        self.servers.iter().any(|it| it.stats().threads().lanes() > self.servers.len() as u64)
    }

    pub(super) fn pipe(&mut self, from: usize, to: usize) -> &mut Pipe {
        self.pipes
            .iter_mut()
            .rfind(|pipe| pipe.nodes == (from, to) && pipe.is_trunk)
            .expect("connected")
    }

    /// Makes everything durable that the leaders have written.
    pub(super) fn commit(&self) {
        for node in self.leader.into_iter().chain(NODES..self.servers.len()) {
            let (engine, (sender, done)) = (self.servers[node].engine(), mpsc::channel());
            let waiter = Box::new(move |_| _ = sender.send(()));
            if engine.wait_durable(engine.written(), waiter).is_none() {
                done.receive("the sync");
            }
        }
    }

    /// Delivers all pending bytes on all links, in both directions.
    pub(super) fn exchange(&mut self) {
        // Links to other groups are opened on demand.
        if self.servers.len() > NODES || self.servers.iter().any(|it| it.needs_own_link()) {
            self.review();
            self.connect();
        }
        for side in [0, 1, 1, 0] {
            for pipe in &mut self.pipes {
                pipe.deliver(side, usize::MAX, self.now_ms);
                pipe.poll(side, self.now_ms);
            }
            if self.durability == Durability::Quorum {
                self.commit();
            }
        }
    }

    pub(super) fn review(&self) {
        self.servers.iter().for_each(|server| server.review_leader(self.now_ms));
    }

    pub(super) fn pass(&mut self, ms: u64) {
        for _ in 0..ms / 100 {
            self.now_ms += 100;
            self.exchange();
            self.review();
        }
    }

    /// Gives the leader its lease, or takes that away.
    pub(super) fn set_lease(&self, has_lease: bool) {
        self.lease.store(self.leader.filter(|_| has_lease).unwrap_or(NO_LEADER), SeqCst);
    }

    /// The leader steps down. Unless that `is_planned`, it loses what is not committed.
    pub(super) fn depose(&mut self, is_planned: bool) {
        let Some(node) = self.leader else { return };
        let server = Arc::clone(&self.servers[node]);
        let drain = is_planned.then(|| server.drain(TIMEOUT).expect("no command is running"));
        for pipe in self.pipes.iter_mut().filter(|pipe| is_planned && pipe.nodes.1 == node) {
            pipe.poll(1, self.now_ms);
        }
        self.set_lease(false);
        server.engine().abandon("this node is no longer the leader");
        assert!(server.engine().close().is_err());
        self.servers[node] = server.retire().expect("a placeholder");
        drop(drain);
        self.leader = None;
        self.review();
    }

    pub(super) fn elect(&mut self, node: usize) {
        assert_eq!(self.leader.replace(node), None);
        self.servers[node] = self.servers[node].reopen(self.options(&self.disk)).expect("it opens");
        crate::begin_leading(&self.servers[node]).expect("it can lead");
        self.commit();
        self.set_lease(true);
        self.review();
    }

    /// Makes `node` the leader, and lets all nodes learn of it.
    pub(super) fn change_leader(&mut self, node: usize, is_planned: bool) {
        self.depose(is_planned);
        self.elect(node);
        self.exchange();
    }
}
