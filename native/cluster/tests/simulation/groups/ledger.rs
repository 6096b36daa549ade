//! The committed state of all groups, which no node has, and the invariants that concern it.

use std::collections::BTreeMap;
use std::rc::Rc;

use ferric_cluster::configuration::tag_of;
use ferric_sharding::{Move, Record, SLOTS, SlotSet};

use super::keys::{ABSENT, CHECKPOINT, COPIED, KEYS, RECORD, keys_in, list};
use crate::checks::{Outcome, Write};
use crate::world::{World, index_of};

/// One cluster, with the same index as its history. After an aborted split it owns nothing.
pub struct Group {
    pub tag: u64,
    /// The nodes that are meant to be its voters.
    pub nodes: Vec<usize>,
    pub record: Rc<Record>,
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
    /// The nodes and the first record of each group that has been given its store.
    pub seeds: Vec<(Vec<usize>, Rc<Record>)>,
    /// The numbers of moves that have handed over their slots, and that were aborted.
    pub handovers: u64,
    pub aborts: u64,
}

impl Ledger {
    pub fn new() -> Ledger {
        Ledger {
            groups: Vec::new(),
            records: vec![Rc::default()],
            owners: [0; KEYS as usize],
            values: [ABSENT; KEYS as usize],
            order: BTreeMap::from([(ABSENT, 0)]),
            seeds: Vec::new(),
            handovers: 0,
            aborts: 0,
        }
    }

    pub fn active(&self) -> impl Iterator<Item = (usize, &Group)> {
        self.groups.iter().enumerate().filter(|(_, group)| !group.record.is_provisional())
    }

    /// The newest group with that ID: the one before may be left from an aborted split.
    fn target_of(&self, outgoing: &Move) -> Option<usize> {
        self.groups.iter().rposition(|group| group.record.id == outgoing.target)
    }

    pub fn nodes_of_target(&self, outgoing: &Move) -> Vec<usize> {
        match (&outgoing.new_group, self.target_of(outgoing)) {
            (Some(new_group), _) => new_group.nodes.iter().map(|it| index_of(&it.name)).collect(),
            (None, target) => target.map(|it| self.groups[it].nodes.clone()).unwrap_or_default(),
        }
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
        self.add_groups(world);
        for (at, _, writes) in world.journal.replace(Vec::new()).unwrap_or_default() {
            writes.into_iter().try_for_each(|write| self.commit(at, write))?;
        }
        Ok(())
    }

    fn add_groups(&mut self, world: &World) {
        for history in &world.histories[self.groups.len()..] {
            let voter = history.voters().next().map_or(0, index_of);
            let seed = self.seeds.iter().rfind(|(nodes, _)| nodes.contains(&voter)).cloned();
            let first = || ((0..world.scenario.initial_nodes).collect(), Rc::default());
            let (nodes, record) = seed.unwrap_or_else(first);
            let values = [ABSENT; KEYS as usize];
            self.groups.push(Group { tag: tag_of(history.cluster), nodes, record, values });
        }
    }

    fn commit(&mut self, at: usize, write: Write) -> Outcome {
        let key = match write.key {
            RECORD => return self.change_record(at, Rc::clone(&self.records[write.id as usize])),
            CHECKPOINT => return Ok(()),
            key => key as usize,
        };
        let is_owner = self.owners[key] == at;
        if write.id == ABSENT && is_owner {
            return Err(format!("early trim: group {at} deletes its own key {key}"));
        } else if write.id & COPIED != 0 && is_owner {
            return Err(format!("lost write: a copy overwrites the key {key} of group {at}"));
        } else if write.id != ABSENT && write.id & COPIED == 0 {
            if !is_owner || self.groups[at].values[key] != self.values[key] {
                return Err(format!(
                    "lost write: group {at} commits {write:?}, but is not current"
                ));
            } else if self.order.insert(write.id, self.order.len()).is_some() {
                return Err(format!("repeated write: {write:?}"));
            }
            self.values[key] = write.id;
        }
        self.groups[at].values[key] = write.id & !COPIED;
        Ok(())
    }

    fn change_record(&mut self, at: usize, record: Rc<Record>) -> Outcome {
        log::debug!("group {at} commits {record:?}");
        let before = std::mem::replace(&mut self.groups[at].record, Rc::clone(&record));
        if before.outgoing.as_ref().is_some_and(|outgoing| !outgoing.is_handed_over()) {
            match &record.outgoing {
                Some(outgoing) if outgoing.is_handed_over() => self.hand_over(outgoing)?,
                Some(_) => {}
                None => self.aborts += 1,
            }
        }
        self.check_cover()
    }

    /// A majority of the target must have every key by now.
    fn hand_over(&mut self, outgoing: &Move) -> Outcome {
        let target = self.target_of(outgoing).ok_or("slots without owner: no such group")?;
        for key in list(keys_in(&outgoing.slots)).into_iter().map(|key| key as usize) {
            if self.groups[target].values[key] != self.values[key] {
                return Err(format!("lost write: group {target} lacks the last one to key {key}"));
            }
            self.owners[key] = target;
        }
        self.handovers += 1;
        Ok(())
    }

    /// Every slot is in one committed record: as a group's own, or as handed over to a group that
    /// has yet to take it.
    fn check_cover(&self) -> Outcome {
        let (mut uncovered, mut count) = (SlotSet::all(), 0);
        for (_, Group { record, .. }) in self.active() {
            let in_transit = record.outgoing.as_ref().filter(|outgoing| {
                let target = self.target_of(outgoing).map(|at| &self.groups[at].record);
                let incoming = target.and_then(|target| target.incoming.as_ref());
                outgoing.is_handed_over() && incoming.is_some_and(|it| it.id == outgoing.id)
            });
            for slots in in_transit.map(|it| &it.slots).into_iter().chain([&record.slots]) {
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
