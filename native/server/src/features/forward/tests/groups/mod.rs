//! Clusters of several groups. Node 0 leads the first group at first, and node 3 is the second one.

mod behaviour;
mod functions;
mod listeners;
mod moves;
mod order;
mod search;
mod seeded;

use ferric_sharding::{Change, Node, Phase, Split};

use super::client::Client;
use super::world::{NODES, World, tag_of};
use crate::features::groups::map::merge_group_map;
use crate::features::groups::record::{change_group, group_record};
use crate::features::groups::trim::trim_group;

/// The slots that the first split moves. The keys `b` and `c` stay, and `a` and `d` move.
const UPPER: &str = "8192-16383";

/// A split that the test advances, as the splitter would.
struct Splitting {
    /// A node of the parent.
    parent: usize,
    child: usize,
    slots: &'static str,
    steps: usize,
}

impl Splitting {
    const FROZEN: usize = 2;
    const ACTIVE: usize = 5;
    const STEPS: usize = 7;

    fn new(world: &World, parent: usize, slots: &'static str) -> Splitting {
        Splitting { parent, child: world.servers.len(), slots, steps: 0 }
    }

    /// Takes the next step, if the parent has a leader.
    fn step(&mut self, world: &mut World) {
        let node = if self.parent < NODES { world.leader } else { Some(self.parent) };
        let Some(parent) = node.map(|it| world.servers[it].clone()).filter(|it| it.serves()) else {
            return;
        };
        let id = self.child as u64;
        let change = |change| drop(change_group(&parent, change).expect("committed"));
        match self.steps {
            0 => {
                let nodes = vec![Node { name: id.to_string(), address: String::new() }];
                let slots = self.slots.parse().expect("slots");
                change(Change::Plan(Split {
                    id,
                    slots,
                    nodes,
                    trim_rate: 0,
                    phase: Phase::Copying,
                }));
            }
            1 => change(Change::Freeze(id)),
            2 => {
                world.commit();
                let disk =
                    self.parent.checked_sub(NODES).map_or(&world.disk, |it| &world.group_disks[it]);
                world.add_group(disk.snapshot());
            }
            3 => change(Change::HandOver(id, tag_of(self.child))),
            4 => {
                // A new leader describes its group at its first review.
                parent.review_leader(world.now_ms);
                let child = &world.servers[self.child];
                merge_group_map(child, &parent.groups().group_map()).expect("the same cluster");
                change_group(child, Change::Activate(id)).expect("committed");
            }
            5 => change(Change::Finish(id)),
            _ => {
                for server in [&parent, &world.servers[self.child]] {
                    while group_record(server).expect("a leader").trim.is_some() {
                        trim_group(server).expect("trimmed");
                    }
                }
            }
        }
        self.steps += 1;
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
