//! The committed state of all groups, which no node has, and the invariants that concern it.

use std::collections::BTreeMap;
use std::rc::Rc;

use ferric_cluster::configuration::tag_of;
use ferric_sharding::{Phase, Record, SLOTS, SlotSet};

use super::keys::{ABSENT, KEYS, RECORD, keys_in, list};
use crate::checks::{Outcome, Write};
use crate::world::{World, index_of};

/// One cluster, with the same index as its history. After an aborted split it owns nothing.
pub struct Group {
    pub tag: u64,
    /// The nodes that are meant to be its voters.
    pub nodes: Vec<usize>,
    /// Its log up to this frame is that of its parent.
    fork_frame: u64,
    pub record: Rc<Record>,
    /// Its record is its own, and not a copy of its parent's.
    pub is_active: bool,
    /// Its committed writes, each with the number of its frame.
    log: Vec<(u64, Write)>,
    values: [u64; KEYS as usize],
}

pub struct Ledger {
    pub groups: Vec<Group>,
    /// Every record that a leader has written, by the ID of that write. The first is the default.
    pub records: Vec<Rc<Record>>,
    /// The group that each key has last been handed to.
    owners: [usize; KEYS as usize],
    /// The last committed write to each key, in whichever group.
    pub values: [u64; KEYS as usize],
    /// The position of each client's write in the order of all commits, from 1.
    order: BTreeMap<u64, usize>,
    /// Whether each committed split has been handed over, by its ID.
    pub splits: BTreeMap<u64, bool>,
}

impl Ledger {
    pub fn new() -> Ledger {
        Ledger {
            groups: Vec::new(),
            records: vec![Rc::default()],
            owners: [0; KEYS as usize],
            values: [ABSENT; KEYS as usize],
            order: BTreeMap::from([(ABSENT, 0)]),
            splits: BTreeMap::new(),
        }
    }

    pub fn active(&self) -> impl Iterator<Item = (usize, &Group)> {
        self.groups.iter().enumerate().filter(|(_, group)| group.is_active)
    }

    pub fn tagged(&self, tag: u64) -> Option<usize> {
        self.groups.iter().position(|group| group.tag == tag)
    }

    pub fn keys_of(&self, group: usize) -> u64 {
        (0..KEYS).map(|key| u64::from(self.owners[key as usize] == group) << key).sum()
    }

    /// `None` if the write is not committed.
    pub fn order_of(&self, write: u64) -> Option<usize> {
        self.order.get(&write).copied()
    }

    /// Records and checks the frames that have been committed since the last call.
    pub fn update(&mut self, world: &mut World) -> Outcome {
        let journal = world.journal.replace(Vec::new()).unwrap_or_default();
        for (at, frame, writes) in journal {
            self.add_groups(world, at + 1);
            if frame > self.groups[at].fork_frame {
                self.check_voters(world, at)?;
                writes.into_iter().try_for_each(|write| self.commit(world, at, frame, write))?;
            }
        }
        self.add_groups(world, world.histories.len());
        Ok(())
    }

    fn add_groups(&mut self, world: &World, count: usize) {
        for history in world.histories.iter().take(count).skip(self.groups.len()) {
            let mut group = Group {
                tag: tag_of(history.cluster),
                nodes: (0..world.scenario.initial_nodes).collect(),
                fork_frame: history.configurations().next().map_or(0, |(frame, _)| frame),
                record: Rc::clone(&self.records[0]),
                is_active: history.parent.is_none(),
                log: Vec::new(),
                values: [ABSENT; KEYS as usize],
            };
            if let Some(parent) = history.parent {
                let end = group.fork_frame;
                for (frame, write) in self.groups[parent].log.iter().filter(|it| it.0 <= end) {
                    group.apply(*frame, *write, &self.records);
                }
                let nodes = group.record.split.iter().flat_map(|split| &split.nodes);
                group.nodes = nodes.map(|node| index_of(&node.name)).collect();
            }
            self.groups.push(group);
        }
    }

    fn check_voters(&self, world: &World, at: usize) -> Outcome {
        let is_foreign = |name: &&str| !self.groups[at].nodes.contains(&index_of(name));
        match world.histories[at].voters().find(is_foreign) {
            Some(name) => Err(format!("foreign voter: {name} votes in group {at}")),
            None => Ok(()),
        }
    }

    fn commit(&mut self, world: &World, at: usize, frame: u64, write: Write) -> Outcome {
        let (Write { id, key }, before) = (write, Rc::clone(&self.groups[at].record));
        if key != RECORD && id != ABSENT {
            let (own, latest) = (self.groups[at].values[key as usize], self.values[key as usize]);
            if self.owners[key as usize] != at || own != latest {
                return Err(format!(
                    "lost write: group {at} commits {write:?}, but is not current"
                ));
            }
            if self.order.insert(id, self.order.len()).is_some() {
                return Err(format!("repeated write: {write:?}"));
            }
            self.values[key as usize] = id;
        } else if key != RECORD {
            self.check_trim(world, at, key)?;
        }
        self.groups[at].apply(frame, write, &self.records);
        if key == RECORD { self.change_record(world, at, &before) } else { Ok(()) }
    }

    fn check_trim(&self, world: &World, at: usize, key: u64) -> Outcome {
        let owner = self.owners[key as usize];
        let Group { nodes, fork_frame, .. } = &self.groups[owner];
        let holds_key = |node: &&usize| {
            let node = &world.nodes[**node];
            node.record.history == Some(owner)
                && node.disk.logs.values().any(|log| log.borrow().last_frame() >= *fork_frame)
        };
        if owner == at || 2 * nodes.iter().filter(holds_key).count() <= nodes.len() {
            return Err(format!("early trim: group {at} deletes key {key} of group {owner}"));
        }
        Ok(())
    }

    fn change_record(&mut self, world: &World, at: usize, before: &Record) -> Outcome {
        let record = Rc::clone(&self.groups[at].record);
        log::debug!("group {at} commits {record:?}");
        self.groups[at].is_active |= record.id() != before.id();
        if let Some(split) = record.split.as_ref().filter(|_| self.groups[at].is_active) {
            let was_handed_over = *self.splits.entry(split.id).or_default();
            if let (Phase::HandedOver(tag), false) = (split.phase, was_handed_over) {
                self.splits.insert(split.id, true);
                self.add_groups(world, world.histories.len());
                self.hand_over(keys_in(&split.slots), tag)?;
            }
        }
        self.check_cover()
    }

    fn hand_over(&mut self, keys: u64, tag: u64) -> Outcome {
        let child =
            self.tagged(tag).ok_or("slots without owner: no node has joined their group")?;
        for key in list(keys).into_iter().map(|key| key as usize) {
            if self.groups[child].values[key] != self.values[key] {
                return Err(format!("lost write: group {child} lacks the last one to key {key}"));
            }
            self.owners[key] = child;
        }
        Ok(())
    }

    /// Every slot is in one committed record: as a group's own, or as handed over to a group that
    /// has yet to take it.
    fn check_cover(&self) -> Outcome {
        let (mut uncovered, mut count) = (SlotSet::all(), 0);
        for (_, Group { record, .. }) in self.active() {
            let in_transit = record.split.as_ref().filter(|split| match split.phase {
                Phase::HandedOver(tag) => {
                    self.tagged(tag).is_none_or(|it| !self.groups[it].is_active)
                }
                _ => false,
            });
            for slots in in_transit.map(|split| &split.slots).into_iter().chain([&record.slots]) {
                (uncovered, count) = (uncovered.without(slots), count + slots.len());
            }
        }
        if !uncovered.is_empty() {
            return Err(format!("slots without owner: {uncovered}"));
        }
        if count > usize::from(SLOTS) {
            return Err(format!("two owners: the committed records have {count} slots"));
        }
        Ok(())
    }
}

impl Group {
    fn apply(&mut self, frame: u64, write: Write, records: &[Rc<Record>]) {
        self.log.push((frame, write));
        match write.key {
            RECORD => self.record = Rc::clone(&records[write.id as usize]),
            key => self.values[key as usize] = write.id,
        }
    }
}
