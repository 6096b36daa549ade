//! Clients that read, write and scan through nodes with stale maps. A command is atomic here, so a
//! history is linearizable if each read sees the last acknowledged write.

use std::collections::BTreeSet;

use ferric_sharding::{GroupId, ScanCursor};

use crate::group::{KEYS, NAME, slot_of};
use crate::world::{Broken, Checked, World};

const MAX_SCANS: usize = 2;

pub struct Scan {
    /// The node that it uses.
    entry: usize,
    cursor: u64,
    /// The keys that have existed since it began, and that it has yet to return.
    missing: BTreeSet<u16>,
    handovers: u64,
}

impl World {
    pub fn serve_client(&mut self) -> Checked {
        let (entry, key) = (self.random.usize(..self.entries.len()), self.random.u16(..KEYS));
        if self.random.u8(..4) == 0 {
            return self.scan(entry);
        }
        let group = self.entries[entry].owner_of(slot_of(key)).map_or(0, |owner| owner.id);
        let Some(knowledge) = self.leader_of(group).map(|it| &it.memory.knowledge) else {
            return Ok(());
        };
        let is_trusted = self.breaks(Broken::ServesByEntryMap) && knowledge.paused.is_none();
        if !knowledge.served(NAME).contains(slot_of(key)) && !is_trusted {
            self.decline(entry, group);
            return Ok(());
        }
        let store = &mut self.groups.get_mut(&group).expect("it leads").store;
        let (stored, expected) = (store.keys.get(&key).copied(), self.expected.get(&key).copied());
        if stored != expected {
            return Err(format!(
                "stale read: group {group} has {stored:?} for key {key}, not {expected:?}"
            ));
        }
        match self.random.u8(..10) {
            0..3 => {}
            3 => {
                store.set(key, None);
                self.forget(key);
            }
            _ => {
                self.counter += 1;
                store.set(key, Some(self.counter));
                self.expected.insert(key, self.counter);
            }
        }
        Ok(())
    }

    fn forget(&mut self, key: u16) {
        self.expected.remove(&key);
        self.scans.iter_mut().for_each(|scan| _ = scan.missing.remove(&key));
    }

    /// A leader sends its map with a refusal.
    fn decline(&mut self, entry: usize, group: GroupId) {
        if let Some(map) = self.leader_of(group).map(|it| it.memory.knowledge.map.clone()) {
            self.entries[entry].merge(&map);
        }
    }

    /// Whether a group answers a command for all of its slots in this epoch.
    fn serves_whole(&self, group: GroupId, epoch: u64) -> bool {
        self.leader_of(group).map(|it| &it.memory.knowledge).is_some_and(|knowledge| {
            let record = knowledge.record().expect("a leader has one");
            let known = knowledge.map.group(group).map_or(0, |own| own.epoch);
            let is_whole = knowledge.paused.is_none() && knowledge.served(NAME) == record.slots;
            is_whole && epoch == record.epoch && epoch >= known
        })
    }

    /// A flush of one group, which also removes the keys that it is receiving.
    pub fn flush(&mut self, group: GroupId) {
        let record = self.groups[&group].store.record.clone();
        // A flush between a seal and the news of its handover counts as one after the move, which
        // the expected values cannot express.
        let source = record.incoming.as_ref().and_then(|it| self.leader_of(it.source));
        let may_be_sealed = record.incoming.is_some()
            && source.is_none_or(|it| {
                it.memory.knowledge.paused.is_some()
                    || it.memory.knowledge.record().is_some_and(|it| it.has_foreign_keys())
            });
        if may_be_sealed || !self.serves_whole(group, record.epoch) {
            return;
        }
        let store = &mut self.groups.get_mut(&group).expect("it leads").store;
        store.keys.clear();
        store.log.push(None);
        store.flushes += 1;
        (0..KEYS)
            .filter(|key| record.slots.contains(slot_of(*key)))
            .for_each(|key| self.forget(key));
    }

    fn scan(&mut self, entry: usize) -> Checked {
        let handovers = self.totals.get("handover").copied().unwrap_or(0);
        if self.scans.len() < MAX_SCANS {
            let missing = self.expected.keys().copied().collect();
            self.scans.push(Scan { entry, cursor: 0, missing, handovers });
        }
        let at = self.random.usize(..self.scans.len());
        // The first scan goes through a load balancer.
        self.scans[0].entry = entry;
        let Scan { entry, cursor, .. } = self.scans[at];
        let (map, cursor) = (&self.entries[entry], ScanCursor::unpack(cursor));
        let visits = cursor.visits(map);
        let declined = visits.iter().find(|visit| !self.serves_whole(visit.group, visit.epoch));
        let Some(mut visit) = declined.or(visits.last()).cloned() else {
            let group = self.any_group();
            self.decline(entry, group);
            return Ok(());
        };
        let has_begun_again =
            visit.local == 0 && visit.group == 0 && cursor != ScanCursor::default();
        if declined.is_some() {
            let group = if self.groups.contains_key(&visit.group) { visit.group } else { 0 };
            self.decline(entry, group);
            return Ok(());
        }
        let store = &self.groups[&visit.group].store;
        if has_begun_again && self.breaks(Broken::ScanIgnoresMoves) {
            // It goes on after the first group.
            visit.is_skipped = true;
        }
        let end = (visit.local as u16 + self.random.u16(8..32)).min(KEYS);
        let is_shown = |key: &u16| {
            let hides = store.record.has_foreign_keys() && !self.breaks(Broken::ShowsForeignKeys);
            store.keys.contains_key(key) && (!hides || store.record.slots.contains(slot_of(*key)))
        };
        let keys: Vec<u16> =
            (visit.local as u16..end).filter(is_shown).filter(|_| !visit.is_skipped).collect();
        if let Some(key) = keys.iter().find(|key| !store.record.slots.contains(slot_of(**key))) {
            return Err(format!("foreign key: group {} has shown key {key}", visit.group));
        }
        let scan = &mut self.scans[at];
        keys.iter().for_each(|key| _ = scan.missing.remove(key));
        scan.cursor = visit.after(u64::from(end % KEYS)).pack();
        assert!(scan.cursor < 100_000_000_000_000);
        if scan.cursor == 0 {
            let Scan { missing, handovers: before, .. } = self.scans.swap_remove(at);
            if !missing.is_empty() {
                return Err(format!("incomplete scan: it has skipped {missing:?}"));
            }
            self.count(if before < handovers { "scan across a move" } else { "scan" });
        }
        Ok(())
    }
}
