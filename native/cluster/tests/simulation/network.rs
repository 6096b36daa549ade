//! A network that delays, drops, duplicates and reorders messages, and partitions.

use fastrand::Rng;

use crate::world::{MAX_NODES, NODE_CAPACITY};

/// Which links work, and how well. The default has no faults.
#[derive(Default)]
pub struct Network {
    /// For each sender, one bit for each receiver. Empty while no link is cut.
    cut: Vec<u64>,
    /// The number of nodes, if there are more than [`MAX_NODES`].
    pub size: usize,
    lost: f64,
    duplicated: f64,
    /// Messages that take seconds. Only those to nodes with a lower index do, because leases are
    /// most at risk where requests are quick and responses are not.
    late: f64,
    /// A node that receives frames slowly, and until when its link is busy.
    slow: Option<(usize, u64)>,
}

impl Network {
    pub fn new(rng: &mut Rng) -> Network {
        let mut rate = |max: f64| if rng.u8(..3) == 0 { rng.f64() * max } else { 0.0 };
        Network { lost: rate(0.2), duplicated: rate(0.2), late: rate(0.3), ..Network::default() }
    }

    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.get(from).is_some_and(|receivers| receivers >> to & 1 == 1)
    }

    /// Whether a handshake can complete.
    pub fn connects(&self, one: usize, other: usize) -> bool {
        !self.is_cut(one, other) && !self.is_cut(other, one)
    }

    /// The delay in milliseconds of each copy of a message with this many frames.
    pub fn delays(
        &mut self,
        (from, to): (usize, usize),
        frames: u64,
        now: u64,
        rng: &mut Rng,
    ) -> [Option<u64>; 2] {
        if self.is_cut(from, to) || rng.f64() < self.lost {
            return [None; 2];
        }
        if let Some((_, busy_until)) = self.slow.as_mut().filter(|it| it.0 == to && frames > 0) {
            *busy_until = (now.max(*busy_until) + 40 * frames).min(now + 3000);
            return [Some(*busy_until - now), None];
        }
        [true, rng.f64() < self.duplicated].map(|is_sent| {
            let is_late = from > to && rng.f64() < self.late;
            is_sent.then(|| rng.u64(if is_late { 100..3000 } else { 1..10 }))
        })
    }

    pub fn heal(&mut self) {
        (self.cut, self.slow) = Default::default();
    }

    pub fn slow_down(&mut self, node: usize) {
        self.slow = Some((node, 0));
    }

    /// Cuts most or all of the links of `node`.
    pub fn isolate(&mut self, node: usize, rng: &mut Rng) {
        self.cut.resize(NODE_CAPACITY, 0);
        for other in (0..self.size.max(MAX_NODES)).filter(|_| rng.f64() < 0.8) {
            self.cut[node] |= 1 << other;
            self.cut[other] |= 1 << node;
        }
    }

    /// Partitions the network, most likely next to `node`.
    pub fn partition(&mut self, node: usize, rng: &mut Rng) {
        let (kind, sides) = (rng.u8(..5), rng.u64(..));
        let is_cut = |from: usize, to: usize| {
            let is_across = (sides >> from ^ sides >> to) & 1 == 1;
            match kind {
                0 => from == node || to == node,
                1 => to == node,
                2 => from == node,
                3 => is_across,
                // One node reaches both sides.
                _ => is_across && from != node && to != node,
            }
        };
        let nodes = 0..self.size.max(MAX_NODES);
        let row = |from| nodes.clone().map(|to| u64::from(is_cut(from, to)) << to).sum();
        self.cut = nodes.clone().map(row).collect();
    }
}
