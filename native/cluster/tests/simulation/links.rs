//! Handshakes and messages, by the rules of `links.rs` and `listener.rs` in production.

use ferric_cluster::configuration::FIRST_VERSION;
use ferric_cluster::{Event, Hello, Received};
use ferric_consensus::wire::{self, Packet};
use ferric_consensus::{History, Message, TermStart};

use crate::broken::Broken;
use crate::checks::Outcome;
use crate::world::{Due, World};

/// Time between two attempts to connect.
const DIAL_MS: u64 = 200;
/// Where a packet has its flags, and some of them.
const FLAGS_AT: usize = wire::HEADER - 1;
const FLAGS_OF_OLD_RELEASES: u8 = 0x0f;
const TRUST_FLAGS: u8 = 0xc0;

/// An established connection: the start count and the cluster of the node that accepted it.
pub type Connection = Option<(u32, u128)>;

/// A message in flight.
#[derive(Clone)]
pub struct Envelope {
    from: usize,
    start_count: u32,
    cluster: u128,
    message: Vec<u8>,
    history: Option<History>,
    frames: Vec<u8>,
}

impl World {
    pub fn dial(&mut self, at: usize) -> Outcome {
        self.plan(at, DIAL_MS, Due::Dial);
        self.connect(at)
    }

    /// Closes the connections that a node no longer has or wants, and opens those that it lacks.
    fn connect(&mut self, at: usize) -> Outcome {
        for to in 0..self.nodes.len() {
            let start_count = self.nodes[to].process.as_ref().map(|_| self.nodes[to].start_count);
            let has_timed_out = !self.network.connects(at, to) && self.rng.u8(..5) == 0;
            let Some(process) = &mut self.nodes[at].process else { break };
            let is_wanted = process.machine.environment().is_peer(to);
            let connection = &mut process.connections[to];
            connection.take_if(|it| !is_wanted || has_timed_out || Some(it.0) != start_count);
            if is_wanted
                && connection.is_none()
                && let Some((own, other)) = self.handshake(at, to)?
                && (own == other || self.breaks(Broken::OldClusterIsHeard))
                && own.min(other) != 0
                && let Some(process) = &mut self.nodes[at].process
            {
                process.connections[to] = start_count.map(|start_count| (start_count, other));
            }
        }
        Ok(())
    }

    /// Exchanges hello messages if two nodes can reach each other, and returns their clusters.
    pub fn handshake(&mut self, from: usize, to: usize) -> Outcome<Option<(u128, u128)>> {
        if !self.network.connects(from, to) {
            return Ok(None);
        }
        let Some((own, other)) = self.hello(from).zip(self.hello(to)) else {
            return Ok(None);
        };
        let clusters = (own.cluster, other.cluster);
        self.notify(to, Event::HandshakeDone(Box::new(own)))?;
        self.notify(from, Event::HandshakeDone(Box::new(other)))?;
        Ok(Some(clusters))
    }

    fn hello(&self, at: usize) -> Option<Hello> {
        let process = self.nodes[at].process.as_ref().filter(|it| it.paused_until <= self.now)?;
        let own = process.published.own.read().clone();
        if own.version > FIRST_VERSION {
            return Some(own);
        }
        let Hello { name, node, cluster, members, nodes, clients, version, .. } = own;
        Some(Hello { name, node, cluster, members, nodes, clients, version, ..Hello::default() })
    }

    pub fn disconnect_except(&mut self, at: usize, ids: &[u64]) {
        for process in self.nodes.iter_mut().filter_map(|node| node.process.as_mut()) {
            if !ids.contains(&process.published.own.read().node) {
                process.connections[at] = None;
            }
        }
    }

    pub fn send(&mut self, from: usize, to: usize, message: &Message) -> Outcome {
        let Some(process) = &mut self.nodes[from].process else { return Ok(()) };
        let is_wanted = process.machine.environment().is_peer(to);
        process.connections[to].take_if(|_| !is_wanted);
        let Some((start_count, cluster)) = process.connections[to] else { return Ok(()) };
        let mut frames = Vec::new();
        for frame in message.frames() {
            match process.store.as_ref().and_then(|it| it.borrow().engine.read_frame(&frame)) {
                Some(bytes) => frames.extend(bytes),
                None => return Ok(()),
            }
        }
        if self.has_first_version(to)
            && start_count == self.nodes[to].start_count
            && message.changes().count() > 0
        {
            return Err(format!("cluster version exceeded: n{to} is sent a membership change"));
        }
        if self.has_first_version(to)
            && start_count == self.nodes[to].start_count
            && message.is_read_index()
        {
            return Err(format!("cluster version exceeded: n{to} is asked for a read index"));
        }
        let count = message.frames().len() as u64;
        let (message, history) =
            self.encode(message, self.nodes[from].is_old || self.nodes[to].is_old);
        let envelope = Envelope { from, start_count, cluster, message, history, frames };
        let [first, second] = self.network.delays((from, to), count, self.now, &mut self.rng);
        if let Some(delay) = second {
            self.plan(to, delay, Due::Arrival(Box::new(envelope.clone())));
        }
        if let Some(delay) = first {
            self.plan(to, delay, Due::Arrival(Box::new(envelope)));
        }
        Ok(())
    }

    /// A message and its history, as far as they reach the receiver.
    fn encode(&self, message: &Message, has_old_node: bool) -> (Vec<u8>, Option<History>) {
        let mut packet = wire::encode(message);
        if has_old_node || self.breaks(Broken::StartIsNotAwaited) {
            packet[FLAGS_AT] &= if has_old_node { FLAGS_OF_OLD_RELEASES } else { !TRUST_FLAGS };
            let checksum = crc32c::crc32c(&packet[8..]);
            packet[4..8].copy_from_slice(&checksum.to_le_bytes());
        }
        let changed = |change: fn(TermStart) -> TermStart| {
            message.history.as_ref().map(|it| it.terms().iter().copied().map(change).collect())
        };
        let history = match self.broken {
            _ if has_old_node => None,
            Some(Broken::HistoriesAreNotSent) => None,
            Some(Broken::TermsHaveNoIds) => changed(|term| TermStart { id: 0, ..term }),
            Some(Broken::DoubtsAreNotSent) => changed(|it| TermStart { is_doubtful: false, ..it }),
            _ => message.history.clone(),
        };
        (packet, history)
    }

    pub fn arrive(&mut self, at: usize, envelope: Envelope) -> Outcome {
        let Envelope { from, start_count, cluster, message, history, frames } = envelope;
        let mut message = match wire::decode(&message) {
            Ok(Packet::Message(message)) => *message,
            _ => return Err(format!("malformed message: from n{from}")),
        };
        message.history = history;
        let current = self.nodes[from].process.as_ref().and_then(|it| it.connections[at]);
        // A vote or a response may be sent again on the next connection.
        let is_repeated =
            !message.is_from_leader() && current == Some((self.nodes[at].start_count, cluster));
        if start_count != self.nodes[at].start_count && !is_repeated {
            return Ok(());
        }
        log::trace!("n{at} receives from n{from}: {message:?}");
        let received = Received { cluster, message, frames, charge: Default::default() };
        self.notify(at, Event::Message(Box::new(received)))
    }
}
