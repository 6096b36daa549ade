//! A node's map: how it is kept, lost and exchanged.

use std::rc::Rc;

use ferric_sharding::{Group, Map, Member, Record, SlotSet};

use super::Run;
use super::broken::Broken;
use super::messages::Message;
use crate::world::{index_of, name_of};

/// The range of the time between two exchanges that a node begins.
const EXCHANGE_MS: std::ops::Range<u64> = 100..900;

#[derive(Default)]
pub struct MapCache {
    /// Shared between nodes that have the same one, which makes most exchanges cheap.
    pub map: Rc<Map>,
    /// The map on disk.
    pub saved: Rc<Map>,
    exchange_at: u64,
}

impl MapCache {
    pub fn merge(&mut self, other: &Rc<Map>) {
        if !Rc::ptr_eq(&self.map, other) {
            self.change(|map| map.merge(other).expect("a run has one family"));
            if self.map == *other {
                self.map = Rc::clone(other);
            }
        }
    }

    /// `change` returns whether it has changed the map.
    fn change(&mut self, change: impl FnOnce(&mut Map) -> bool) {
        let mut map = Map::clone(&self.map);
        if change(&mut map) {
            self.map = Rc::new(map);
        }
    }

    pub fn restart(&mut self) {
        self.map = Rc::clone(&self.saved);
    }
}

pub fn entry(epoch: u64, slots: &SlotSet, cluster: u64, names: Vec<String>) -> Group {
    let members = names.into_iter().map(|name| Member { name, ..Member::default() }).collect();
    Group { members, ..Group::of_split(epoch, slots.clone(), cluster) }
}

impl Run {
    /// Enters the leader's own group into its map, and the group that it has handed slots to.
    pub fn describe(&mut self, at: usize, record: &Record) {
        if record.family == 0 || record.is_provisional() {
            return;
        }
        let Some(status) = self.world.nodes[at].status() else { return };
        let members =
            status.members.into_iter().map(|it| Member { name: it.name, ..Member::default() });
        let own = Group::of(record, self.tag(at));
        let own = Group { leader: name_of(at), members: members.collect(), ..own };
        self.servers[at].maps.change(|map| map.describe(record.family, own) | map.announce(record));
    }

    /// Whether every member of every group can route every slot.
    pub fn has_current_maps(&self) -> bool {
        let mut nodes = self.ledger.active().flat_map(|(_, group)| &group.nodes);
        nodes.all(|node| {
            self.ledger.active().filter(|(_, it)| it.record.family != 0).all(|(_, group)| {
                let known = self.servers[*node].maps.map.group(group.record.id());
                known.is_some_and(|it| (it.epoch, it.cluster) == (group.record.epoch, group.tag))
            })
        })
    }

    /// Sends the node's map to one of the nodes that it knows, if that is due.
    pub fn exchange_maps(&mut self, at: usize) {
        let (maps, world) = (&mut self.servers[at].maps, &mut self.world);
        if world.now < maps.exchange_at {
            return;
        }
        maps.exchange_at = world.now + world.rng.u64(EXCHANGE_MS) * self.scenario.map_delay;
        if world.rng.u8(..4) == 0 {
            maps.saved = Rc::clone(&maps.map);
        }
        let others: Vec<usize> = match world.rng.u8(..4) {
            0 if self.broken != Some(Broken::ListedNodesAreNotAsked) => world.listed(at),
            0 | 1 => {
                let members = world.nodes[at].status().into_iter().flat_map(|it| it.members);
                members.map(|member| index_of(&member.name)).collect()
            }
            _ => {
                let members = maps.map.groups().iter().flat_map(|group| &group.members);
                members.map(|member| index_of(&member.name)).collect()
            }
        };
        if let Some(to) = world.rng.choice(others) {
            let map = Rc::clone(&maps.map);
            self.send(at, to, Message::Map { map, wants_reply: true });
        }
    }
}
