//! A split is a move to a group that is added for it. No map has that group until it has all data,
//! so clients do not depend on its nodes during the copy, and an aborted split leaves its ID free.

use ferric_fields::{Reader, Writer};

use crate::map::{GroupId, Map};
use crate::moves::{Move, MoveId};
use crate::record::{Node, Record};
use crate::slots::SlotSet;

/// The target of a split, which the source's leader adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewGroup {
    /// Its members.
    pub nodes: Vec<Node>,
    /// See [`crate::Trim::keys_per_second`].
    pub trim_rate: u64,
    /// The tag of the cluster that has planned the split. A restored copy has another one, and
    /// must leave those nodes alone.
    pub source_cluster: u64,
}

impl NewGroup {
    pub(crate) fn write(&self, out: &mut Writer) {
        out.list(&self.nodes, |out, node| node.write(out));
        out.number(self.trim_rate).number(self.source_cluster);
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Option<NewGroup> {
        let nodes = input.list(Node::read)?;
        Some(NewGroup { nodes, trim_rate: input.number()?, source_cluster: input.number()? })
    }
}

impl Move {
    /// The move of a split with this random number. The lowest slot is the new group's ID.
    pub fn of_split(number: u64, slots: SlotSet, new_group: NewGroup) -> Move {
        Move {
            id: MoveId { number, attempt: 0 },
            target: slots.first().unwrap_or(0),
            slots,
            new_group: Some(new_group),
            ..Move::default()
        }
    }
}

impl Record {
    /// Whether this is the new group of a split, and has never had all of its data.
    pub fn is_provisional(&self) -> bool {
        self.epoch == 0 && self.id != 0
    }

    /// The first record of the group that this one's split needs, until the handover.
    pub fn of_new_group(&self) -> Option<Record> {
        let outgoing = self.outgoing.as_ref().filter(|it| it.new_group.is_some())?;
        let added = Record::of_added_group(self.family, outgoing.target, outgoing.id.number);
        (!outgoing.is_handed_over()).then_some(Record { epoch: 0, ..added })
    }

    /// Whether a group has this ID, has had it, or is about to get it.
    pub fn is_id_used(&self, id: GroupId, map: &Map) -> bool {
        id == self.id
            || map.has_id(id)
            || self.children.iter().any(|(child, _)| *child == id)
            || self.outgoing.as_ref().is_some_and(|outgoing| outgoing.target == id)
    }

    pub(crate) fn check_split(&self, planned: &Move, new_group: &NewGroup) -> Result<(), String> {
        let id = self.id;
        let mut names: Vec<&str> = new_group.nodes.iter().map(|node| node.name.as_str()).collect();
        names.sort_unstable();
        Err(if planned.slots.contains(id) {
            format!(
                "a split leaves a group its own number, so slot {id} cannot move; move the others"
            )
        } else if planned.slots.is_empty() || names.is_empty() || planned.id.number == 0 {
            "a new group needs slots and nodes".into()
        } else if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            format!("{} is named twice", pair[0])
        } else {
            return Ok(());
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moves::{Incoming, MoveChange, Seal};
    use crate::record::Change;

    const ID: MoveId = MoveId { number: 7, attempt: 0 };

    fn after(record: &Record, change: MoveChange) -> Record {
        record.apply(Change::Move(change), "old").expect("allowed")
    }

    fn plan(slots: &str) -> MoveChange {
        let nodes = vec![Node { name: "new".into(), address: "host:1".into() }];
        let new_group = NewGroup { nodes, trim_rate: 5, source_cluster: 9 };
        MoveChange::Plan(Move::of_split(ID.number, slots.parse().expect("slots"), new_group))
    }

    #[test]
    fn a_split_takes_its_id_for_good_only_at_the_handover() {
        let planned = after(&Record::default(), plan("1-99"));
        assert_eq!(Record::decode(&planned.encode()).as_ref(), Some(&planned));
        assert_eq!(planned.unused_id(&Map::default()), Some(2));
        let aborted = after(&planned, MoveChange::Abort);
        assert_eq!(aborted, Record { family: 7, ..Record::default() });

        let seal = Seal { epoch: 1, handovers: 0, slots: SlotSet::default(), feed_cursor: vec![] };
        let given = after(&planned, MoveChange::HandOver(ID, seal));
        assert_eq!(given.of_new_group(), None);
        let faster = given.apply(Change::TrimRate(8), "old").expect("allowed");
        let finished = after(&faster, MoveChange::Finish(ID));
        assert_eq!(finished.children, [(1, 7)]);
        assert_eq!(finished.trim.map(|trim| trim.keys_per_second), Some(8));
    }

    #[test]
    fn a_new_group_takes_only_the_slots_of_its_own_split() {
        let new = after(&Record::default(), plan("100")).of_new_group().expect("a split");
        let slots: SlotSet = "100".parse().expect("slots");
        let accept = |id| MoveChange::Accept(Incoming { id, slots: slots.clone(), source: 0 });
        assert!(new.apply(Change::Move(accept(MoveId::default())), "new").is_err());
        let receiving = after(&new, accept(ID));
        assert!(receiving.is_provisional());
        assert!(!after(&receiving, MoveChange::Seal(ID)).is_provisional());
    }

    #[test]
    fn a_group_keeps_the_slot_of_its_id() {
        let refusal = Record::default().apply(Change::Move(plan("0-5")), "old");
        assert!(refusal.is_err_and(|why| why.contains("slot 0 cannot move")));
    }
}
