//! Clusters of several groups. Node 0 leads the first group at first, and node 3 is the second one.

mod behaviour;
mod functions;
mod listeners;
mod moves;
mod order;
mod search;
mod seeded;

use ferric_test_support::Deadline;

use super::client::Client;
use super::world::{NODES, World};
use crate::features::groups::moving::{MoveStep, Moves};
use crate::features::groups::record::group_record;
use crate::features::groups::trim::trim_group;
use crate::node::server::Server;
use crate::testing::splits::{new_group_disk, plan_split};

/// The slots that the first split moves. The keys `b` and `c` stay, and `a` and `d` move.
const UPPER: &str = "8192-16383";

/// A split that the test advances, as the hosts of its leaders would.
struct Splitting {
    /// A node of the parent.
    parent: usize,
    child: usize,
    slots: &'static str,
    steps: usize,
    moves: [Moves; 2],
    reply: Vec<u8>,
}

impl Splitting {
    const PAUSED: usize = 3;
    const ACTIVE: usize = 5;
    const STEPS: usize = 7;

    fn new(world: &World, parent: usize, slots: &'static str) -> Splitting {
        Splitting {
            parent,
            child: world.servers.len(),
            slots,
            steps: 0,
            moves: Default::default(),
            reply: Vec::new(),
        }
    }

    /// Takes the next step, if the parent has a leader.
    fn step(&mut self, world: &mut World) {
        let node = if self.parent < NODES { world.leader } else { Some(self.parent) };
        let Some(parent) = node.map(|it| world.servers[it].clone()).filter(|it| it.serves()) else {
            return;
        };
        let id = self.child as u64;
        let record = |server: &Server| group_record(server).expect("a leader");
        let has_given = || record(&parent).outgoing.is_none_or(|it| it.is_handed_over());
        match self.steps {
            0 => plan_split(&parent, id, self.slots),
            1 => world.add_group(new_group_disk(&parent, id, "store")),
            2 => self.move_until(world, &parent, || parent.groups().routes.load().is_paused),
            3 => self.move_until(world, &parent, has_given),
            4 => {
                let child = &world.servers[self.child];
                self.move_until(world, &parent, || !record(child).slots.is_empty());
            }
            5 => self.move_until(world, &parent, || record(&parent).outgoing.is_none()),
            _ => {
                while record(&parent).trim.is_some() {
                    trim_group(&parent).expect("trimmed");
                }
            }
        }
        self.steps += 1;
    }

    fn move_until(&mut self, world: &World, parent: &Server, is_done: impl Fn() -> bool) {
        let deadline = Deadline::start();
        // A new leader describes its group at its first review.
        parent.review_leader(world.now_ms);
        while !is_done() {
            deadline.check(&format!("the split goes on: {:?}", self.moves[0].progress()));
            if let MoveStep::Send { request, .. } = self.moves[0].step(parent, Ok(&self.reply)) {
                self.reply = self.moves[1].answer(&world.servers[self.child], &request);
            }
        }
    }

    fn run_until(&mut self, world: &mut World, steps: usize) {
        while self.steps < steps {
            self.step(world);
        }
    }
}

/// Splits the first group, and lets all nodes learn of it.
fn split(world: &mut World) {
    Splitting::new(world, 0, UPPER).run_until(world, Splitting::STEPS);
    world.pass(300);
}

/// Two groups, with a client on each of these nodes.
pub(super) fn two_groups<const N: usize>(nodes: [usize; N]) -> (World, [Client; N]) {
    let mut world = World::new();
    split(&mut world);
    let clients = nodes.map(|node| Client::socket(&world, node));
    (world, clients)
}
