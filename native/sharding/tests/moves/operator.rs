//! Several operators at once, who add and remove groups, and begin and abort moves.

use ferric_sharding::{GroupId, Leader, Move, MoveChange, MoveId, Record, Retired, SlotSet};

use crate::group::{Leadership, NAME, Store};
use crate::world::{Broken, Checked, Cluster, World};

/// From this time on, half of the runs shrink to one group.
const SHRINKING_MS: u64 = 5000;

impl World {
    pub fn operate(&mut self) -> Checked {
        let shrinks = self.now_ms > SHRINKING_MS && self.wanted_groups % 2 == 1;
        let grows = !shrinks && self.groups.len() < self.wanted_groups;
        let (group, other) = (self.any_group(), self.any_group());
        match self.random.u8(..20) {
            0..11 if grows => self.add_group(),
            11 => self.abandon(group),
            12 => self
                .change(group, MoveChange::Abort)
                .map(|it| it.iter().for_each(|_| self.count("abort"))),
            13 | 14 if shrinks || !grows && self.wanted_groups < 16 => self.remove(group),
            15 if shrinks => self.plan_move(group, other, true),
            _ if shrinks => self.plan_move(group, 0, true),
            _ => self.plan_move(group, other, false),
        }
    }

    /// Returns the record if the change is known to be committed.
    fn change(&mut self, group: GroupId, change: MoveChange) -> Result<Option<Record>, String> {
        let Some(leader) = self.groups[&group].leader else { return Ok(None) };
        let changed =
            self.with_host(leader, |host, _, _| host.record().and_then(|_| host.commit(change)))?;
        Ok(changed.and_then(Result::ok))
    }

    fn some_slots(&mut self, group: GroupId, takes_all: bool) -> SlotSet {
        let own: Vec<u16> =
            self.groups[&group].store.record.slots.iter().filter(|it| *it > 0).collect();
        let mut ends = [self.random.usize(..=own.len()), self.random.usize(..=own.len())];
        ends.sort_unstable();
        own[if takes_all { 0..own.len() } else { ends[0]..ends[1] }].iter().copied().collect()
    }

    fn plan_move(&mut self, source: GroupId, target: GroupId, takes_all: bool) -> Checked {
        let knows_target = self
            .leader_of(source)
            .is_some_and(|it| it.memory.knowledge.map.group(target).is_some());
        // The command waits for both groups, but another one may get there first.
        let is_idle = self.groups[&target].store.record.check_is_idle().is_ok();
        if knows_target && (is_idle || self.random.u8(..8) == 0) {
            let cluster = self.groups.get_mut(&source).expect("it was chosen");
            if !cluster.store.record.slots.is_empty() {
                cluster.backup = Some((cluster.store.clone(), cluster.follower_map.clone()));
            }
            let (id, slots) = (
                MoveId { number: self.next_number(), attempt: 0 },
                self.some_slots(source, takes_all),
            );
            let bytes_per_second = (id.number % 2) << 20;
            let planned = Move { id, slots, target, bytes_per_second, ..Move::default() };
            self.change(source, MoveChange::Plan(planned))?;
        }
        Ok(())
    }

    fn start_group(&mut self, store: Store, parent: GroupId) {
        let (id, map) = (
            store.record.id,
            self.leader_of(parent).expect("it leads").memory.knowledge.map.clone(),
        );
        assert!(
            self.groups.insert(id, Cluster::new(store, map)).is_none(),
            "ID {id} is used twice"
        );
        self.elect(id);
        if self.groups.len() == 16 {
            self.count("16 groups");
        }
    }

    fn add_group(&mut self) -> Checked {
        let Some(first) = self.leader_of(0) else { return Ok(()) };
        let id =
            self.groups[&0].store.record.unused_id(&first.memory.knowledge.map).expect("an ID");
        let origin = self.next_number();
        if let Some(first) = self.change(0, MoveChange::AddGroup(id, origin))? {
            let mut store = Store::default();
            store.record = Record::of_added_group(first.family, id, origin);
            self.start_group(store, 0);
        }
        Ok(())
    }

    /// Its source may be running after all.
    fn abandon(&mut self, target: GroupId) -> Checked {
        let source = self.groups[&target].store.record.incoming.as_ref().map(|it| it.source);
        if let Some(source) = source
            && self.change(target, MoveChange::Abandon(source))?.is_some()
        {
            self.count("abandoned");
        }
        Ok(())
    }

    fn remove(&mut self, id: GroupId) -> Checked {
        let Some(closed) = self.change(id, MoveChange::Close)? else { return Ok(()) };
        if self
            .change(0, MoveChange::Retire(Retired { id, handovers: closed.handovers }))?
            .is_none()
        {
            return Ok(());
        }
        let cluster = self.groups.remove(&id).expect("it was closed");
        self.leaders.retain(|_, leader| leader.group != id);
        self.count(if self.groups.len() == 1 { "back to one group" } else { "retired" });
        cluster.backup.map_or(Ok(()), |(store, map)| self.check_return(&store, map))
    }

    /// Its nodes start on old volumes, and hear of group 0.
    fn check_return(&mut self, store: &Store, map: ferric_sharding::Map) -> Checked {
        let mut returned = Leadership::new(0, store, map).memory;
        let current = &self.leader_of(0).expect("it has just committed").memory.knowledge.map;
        if self.breaks(Broken::ForgetsRetiredGroups) {
            current.group(0).map(|first| returned.knowledge.map.offer(first));
        } else {
            returned.merge(current);
        }
        self.count("retired group returned");
        let served = returned.knowledge.served(NAME);
        if served.is_empty() { Ok(()) } else { Err(format!("retired group: it serves {served}")) }
    }
}
