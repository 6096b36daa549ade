//! What a group's own log says about its slots. Every other account of them is a cache.

use ferric_fields::{Reader, Writer};

use crate::map::{Group, GroupId, Map, Retired};
use crate::moves::{Incoming, Move, MoveChange};
use crate::slots::SlotSet;
use crate::split::NewGroup;

/// The first field of the encoding. Release 0.2.0 reads only the first, which is therefore written
/// until the group takes part in a move.
const FORMAT: u64 = 1;
const FORMAT_WITH_MOVES: u64 = 2;

/// The state of one group. A store without a record has the default: all slots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Shared by all groups of a cluster, and drawn at its first split. Before that it is 0.
    pub family: u64,
    /// The group's ID.
    pub id: GroupId,
    /// Grows whenever the group loses or gains slots.
    pub epoch: u64,
    /// The slots that the group owns. Group 0 always has slot 0.
    pub slots: SlotSet,
    /// Commands that span slots are refused, although there may be only one group.
    pub is_strict: bool,
    /// The split that release 0.2.0 or 0.3.0 has left unfinished.
    pub split: Option<Split>,
    /// Set while the keys of other groups are being deleted.
    pub trim: Option<Trim>,
    /// The ID of the split that has made this group, or 0. After a restore to a time before a
    /// split, another one may make a group with the same ID.
    pub origin: u64,
    /// The groups that were split off this one or added by it, each with its `origin`.
    pub children: Vec<(GroupId, u64)>,
    /// The move of which this group is the source.
    pub outgoing: Option<Move>,
    /// The move of which it is the target.
    pub incoming: Option<Incoming>,
    /// See [`Group::handovers`].
    pub handovers: u64,
    /// It is being removed, and accepts no slots.
    pub is_closed: bool,
    /// Whether the incoming move has had all of its data at some moment.
    pub is_sealed: bool,
    /// In group 0: the groups that have been removed.
    pub retired: Vec<Retired>,
    /// For each source, the number of the last move that this group has given up without it.
    pub abandoned: Vec<(GroupId, u64)>,
    /// On a split's new group: it takes over its archive with its slots.
    pub inherits_archive: bool,
}

/// A node of a new group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Where it listens for its peers, `host:port`.
    pub address: String,
}

impl Node {
    pub(crate) fn write(&self, out: &mut Writer) {
        out.bytes(&self.name).bytes(&self.address);
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Option<Node> {
        Some(Node { name: input.text()?, address: input.text()? })
    }
}

/// A split of release 0.2.0 or 0.3.0, whose new nodes copied the parent's log as learners and left
/// with it. It is finished if it has handed over its slots, and otherwise undone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split {
    /// Random, and never 0.
    pub id: u64,
    /// The slots of the new group.
    pub slots: SlotSet,
    /// Its members.
    pub nodes: Vec<Node>,
    /// See [`Trim::keys_per_second`].
    pub trim_rate: u64,
    /// How far it has come.
    pub phase: Phase,
}

/// The phases of a [`Split`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The new nodes are learners of the parent, which serves all its slots.
    Copying,
    /// No group serves the slots. The new nodes leave the parent and elect a leader.
    Frozen,
    /// The slots belong to the new group, whose cluster has this tag. There is no way back.
    HandedOver(u64),
    /// The parent serves all its slots again, and removes the new nodes.
    Aborting,
}

/// How far a group has come in deleting the keys of other groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trim {
    /// The database that is being scanned.
    pub database: u16,
    /// The scan's cursor.
    pub cursor: u64,
    /// The number of keys deleted so far.
    pub deleted: u64,
    /// The most keys to delete per second, or 0 for no limit.
    pub keys_per_second: u64,
}

/// A change of a record. Those of a [`Split`] name its ID, so that a late one changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Turns strict mode on or off.
    Strict(bool),
    /// On the new group, once the handover is committed: takes the slots.
    Activate(u64),
    /// Gives up a split that has not handed over its slots.
    Abort,
    /// Forgets a split that has been handed over or aborted.
    Finish(u64),
    /// Stores the progress of the trim, but not its rate. `None` ends it.
    Trimmed(Option<Trim>),
    /// Sets [`Trim::keys_per_second`] of the running trim, and of the one that a split will begin.
    TrimRate(u64),
    /// A step of a move, or of adding or removing a group.
    Move(MoveChange),
}

impl Default for Record {
    fn default() -> Record {
        let slots = SlotSet::all();
        Record {
            family: 0,
            id: 0,
            epoch: 0,
            slots,
            is_strict: false,
            split: None,
            trim: None,
            origin: 0,
            children: Vec::new(),
            outgoing: None,
            incoming: None,
            handovers: 0,
            is_closed: false,
            is_sealed: false,
            retired: Vec::new(),
            abandoned: Vec::new(),
            inherits_archive: false,
        }
    }
}

impl Record {
    /// Why strict mode cannot be turned off.
    pub const NEEDS_STRICT_MODE: &str =
        "strict mode cannot be turned off with several groups, or during a split or a move";

    /// The group's ID.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// Whether other groups have some of the slots.
    pub fn is_sharded(&self) -> bool {
        self.slots.len() < usize::from(crate::SLOTS)
    }

    /// Whether commands that span slots are refused.
    pub fn refuses_several_slots(&self) -> bool {
        self.is_strict || self.is_sharded() || self.frozen().is_some()
    }

    /// The slots that no group serves at the moment.
    pub fn frozen(&self) -> Option<&SlotSet> {
        self.split.as_ref().filter(|split| split.phase == Phase::Frozen).map(|split| &split.slots)
    }

    /// Whether this is the parent's record, as the new node `name` has copied it.
    pub fn is_inherited_by(&self, name: &str) -> bool {
        self.split.iter().flat_map(|split| &split.nodes).any(|node| node.name == name)
    }

    /// Whether the node `name` belongs to a new group that is not part of the cluster yet.
    pub fn is_unannounced(&self, name: &str) -> bool {
        self.is_provisional() || self.is_inherited_by(name)
    }

    /// The slots for which the node `name` may answer from a store with this record.
    pub fn served_by(&self, name: &str) -> SlotSet {
        match self.frozen() {
            _ if self.is_inherited_by(name) => SlotSet::default(),
            Some(frozen) => self.slots.without(frozen),
            None => self.slots.clone(),
        }
    }

    /// The record after a change on the leader `name`. A change that has been made already returns
    /// an equal record.
    ///
    /// # Errors
    /// Why the change is not allowed.
    pub fn apply(&self, change: Change, name: &str) -> Result<Record, String> {
        let mut next = self.clone();
        if let Change::Activate(id) = change {
            return self.activate(id, name);
        } else if self.is_inherited_by(name) {
            return Err("this group has not received its slots yet".into());
        }
        match (change, &mut next.split) {
            (Change::Strict(false), split)
                if self.is_sharded() || split.is_some() || self.outgoing.is_some() =>
            {
                return Err(Record::NEEDS_STRICT_MODE.into());
            }
            (Change::Move(change), _) => next.apply_move(change)?,
            (Change::Strict(is_strict), _) => next.is_strict = is_strict,
            (Change::Trimmed(trim), _) => {
                next.trim = self.trim.zip(trim).map(|(before, after)| Trim {
                    keys_per_second: before.keys_per_second,
                    ..after
                });
            }
            (Change::TrimRate(rate), split) => {
                split.iter_mut().for_each(|split| split.trim_rate = rate);
                next.trim.iter_mut().for_each(|trim| trim.keys_per_second = rate);
                let new_groups = next.outgoing.iter_mut().flat_map(|it| &mut it.new_group);
                new_groups.for_each(|new_group| new_group.trim_rate = rate);
            }
            (Change::Abort, Some(Split { phase: Phase::HandedOver(_), .. })) => {
                return Err("the new group already owns its slots".into());
            }
            (Change::Abort, Some(split)) => split.phase = Phase::Aborting,
            (Change::Abort, None) if self.new_group().is_some() => {
                next.apply_move(MoveChange::Abort)?;
            }
            (Change::Finish(id), Some(split))
                if id == split.id
                    && matches!(split.phase, Phase::HandedOver(_) | Phase::Aborting) =>
            {
                next.split = None;
            }
            (_, None) => return Err("no split is in progress".into()),
            (_, Some(_)) => return Err("the split has moved on".into()),
        }
        Ok(next)
    }

    /// The target of the outgoing move, if that is a split.
    pub fn new_group(&self) -> Option<&NewGroup> {
        self.outgoing.as_ref()?.new_group.as_ref()
    }

    fn activate(&self, id: u64, name: &str) -> Result<Record, String> {
        match &self.split {
            Some(split) if self.is_inherited_by(name) => {
                if split.id != id || split.phase != Phase::Frozen {
                    return Err("this group comes from another split".into());
                }
                let trim = Some(Trim { keys_per_second: split.trim_rate, ..Trim::default() });
                let (epoch, slots) = (self.epoch + 1, split.slots.clone());
                let (family, is_strict, origin) = (self.family, self.is_strict, id);
                let id = slots.first().unwrap_or(0);
                Ok(Record {
                    family,
                    id,
                    epoch,
                    slots,
                    is_strict,
                    trim,
                    origin,
                    ..Record::default()
                })
            }
            _ => Ok(self.clone()),
        }
    }

    /// The record that accounts for a handover which this log has lost, in a forced recovery or a
    /// restore, but which the other groups know of. `None` if there is none.
    pub fn corrected_by(&self, map: &Map) -> Option<Record> {
        let known = map.group(self.id()).filter(|_| map.family == self.family)?;
        // A new group that has never described itself may still be waiting for its slots.
        let phase_of = |split: &Split| match split.slots.first().and_then(|id| map.group(id)) {
            Some(child) if child.version == 0 => Phase::HandedOver(child.cluster),
            _ => Phase::Aborting,
        };
        (known.epoch > self.epoch).then(|| Record {
            epoch: known.epoch,
            slots: known.slots.clone(),
            split: self.split.clone().map(|split| Split { phase: phase_of(&split), ..split }),
            trim: Some(Trim::default()),
            outgoing: None,
            incoming: None,
            is_sealed: false,
            handovers: known.handovers,
            ..self.clone()
        })
    }

    /// The record without the slots of groups with a higher epoch, as after restoring backups of
    /// different days. It keeps its epoch, so that a later entry of this group still corrects it.
    pub fn without_later_claims(&self, map: &Map) -> Option<Record> {
        let later = map.groups().iter().filter(|it| it.epoch > self.epoch && it.id != self.id);
        let slots = later.fold(self.slots.clone(), |slots, group| slots.without(&group.slots));
        // Without moves, the entry of this group comes with theirs.
        let may_have_moved = self.outgoing.is_some() || map.has_moves();
        (may_have_moved && map.family == self.family && self.split.is_none() && slots != self.slots)
            .then(|| {
                let trim = Some(Trim::default());
                Record { slots, trim, outgoing: None, incoming: None, ..self.clone() }
            })
    }

    /// The group that has a member named `name`, if this record is from before that group's split
    /// or from no split at all. A store with it then has an earlier state of the group, or none.
    pub fn predates<'m>(&self, map: &'m Map, name: &str) -> Option<&'m Group> {
        let is_ancestor = |group: &Group| {
            self.family == map.family
                && self.epoch < group.epoch
                && self.id() != group.id()
                && group.slots.without(&self.slots).is_empty()
        };
        let is_candidate = map.is_sharded() && !self.is_inherited_by(name);
        map.group_of(name).filter(|group| is_candidate && (self.family == 0 || is_ancestor(group)))
    }

    /// The record with which a store replaces a group that it [predates](Record::predates).
    pub fn replacing(family: u64, group: &Group) -> Record {
        let (epoch, slots, trim) = (group.epoch, group.slots.clone(), Some(Trim::default()));
        let Group { id, handovers, .. } = *group;
        Record { family, id, epoch, slots, is_strict: true, trim, handovers, ..Record::default() }
    }

    fn needs_format_with_moves(&self) -> bool {
        self.slots.first() != Some(self.id)
            || self.outgoing.is_some()
            || self.incoming.is_some()
            || self.handovers > 0
            || !self.retired.is_empty()
            || self.needs_extension()
    }

    /// Whether it has any of the last fields, which release 0.3.0 ignores.
    fn needs_extension(&self) -> bool {
        self.new_group().is_some() || !self.abandoned.is_empty() || self.inherits_archive
    }

    /// The value of the record's key.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        let format = if self.needs_format_with_moves() { FORMAT_WITH_MOVES } else { FORMAT };
        out.number(format).number(self.family).number(self.epoch).number(self.is_strict);
        self.slots.write(&mut out);
        out.list(self.split.as_slice(), |out, split| {
            let (phase, cluster): (u64, u64) = match split.phase {
                Phase::Copying => (0, 0),
                Phase::Frozen => (1, 0),
                Phase::HandedOver(cluster) => (2, cluster),
                Phase::Aborting => (3, 0),
            };
            out.number(split.id).number(phase).number(cluster).number(split.trim_rate);
            split.slots.write(out);
            out.list(&split.nodes, |out, node| node.write(out));
        });
        out.list(self.trim.as_slice(), |out, trim| {
            out.number(trim.database).number(trim.cursor);
            out.number(trim.deleted).number(trim.keys_per_second);
        });
        out.number(self.origin);
        out.list(&self.children, |out, (id, origin)| _ = out.number(*id).number(*origin));
        if format == FORMAT_WITH_MOVES {
            out.number(self.id)
                .number(self.handovers)
                .number(self.is_closed)
                .number(self.is_sealed);
            out.list(self.outgoing.as_slice(), |out, outgoing| outgoing.write(out));
            out.list(self.incoming.as_slice(), |out, incoming| incoming.write(out));
            out.list(&self.retired, |out, group| group.write(out));
        }
        if self.needs_extension() {
            out.list(self.new_group().as_slice(), |out, new_group| new_group.write(out));
            out.list(&self.abandoned, |out, (id, number)| _ = out.number(*id).number(*number));
            out.number(self.inherits_archive);
        }
        out.finish()
    }

    /// `None` if the bytes are not a record of this version.
    pub fn decode(bytes: &[u8]) -> Option<Record> {
        let mut input = Reader(bytes);
        let format = input.number().filter(|it| [FORMAT, FORMAT_WITH_MOVES].contains(it))?;
        let (family, epoch, is_strict) = (input.number()?, input.number()?, input.flag()?);
        let slots = SlotSet::read(&mut input)?;
        let split = input.list(|input| {
            let id = input.number()?;
            let phase = match (input.number::<u64>()?, input.number()?) {
                (0, _) => Phase::Copying,
                (1, _) => Phase::Frozen,
                (2, cluster) => Phase::HandedOver(cluster),
                (3, _) => Phase::Aborting,
                _ => return None,
            };
            let (trim_rate, slots) = (input.number()?, SlotSet::read(input)?);
            let nodes = input.list(Node::read)?;
            Some(Split { id, slots, nodes, trim_rate, phase })
        });
        let split = split?.pop();
        let trim = input.list(|input| {
            let (database, cursor) = (input.number()?, input.number()?);
            Some(Trim {
                database,
                cursor,
                deleted: input.number()?,
                keys_per_second: input.number()?,
            })
        });
        let (trim, origin) = (trim?.pop(), input.number()?);
        let children = input.list(|input| Some((input.number()?, input.number()?)))?;
        let (id, rest) = (slots.first().unwrap_or(0), Record::default());
        let record =
            Record { family, id, epoch, slots, is_strict, split, trim, origin, children, ..rest };
        if format == FORMAT {
            return Some(record);
        }
        let mut record = Record {
            id: input.number()?,
            handovers: input.number()?,
            is_closed: input.flag()?,
            is_sealed: input.flag()?,
            outgoing: input.list(Move::read)?.pop(),
            incoming: input.list(Incoming::read)?.pop(),
            retired: input.list(Retired::read)?,
            ..record
        };
        if !input.0.is_empty() {
            if let Some(new_group) = input.list(NewGroup::read)?.pop() {
                record.outgoing.as_mut()?.new_group = Some(new_group);
            }
            record.abandoned = input.list(|input| Some((input.number()?, input.number()?)))?;
            record.inherits_archive = input.flag()?;
        }
        Some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::Member;

    const MOVED: &str = "100-16383";

    /// The parent's record, as release 0.3.0 writes it in this phase.
    fn in_phase(phase: Phase) -> Record {
        let nodes = vec![Node { name: "new".into(), address: "host:1".into() }];
        let slots: SlotSet = MOVED.parse().expect("slots");
        let mut record = Record { family: 7, ..Record::default() };
        if let Phase::HandedOver(_) = phase {
            record.epoch = 1;
            record.slots = record.slots.without(&slots);
            record.children.push((100, 7));
            record.trim = Some(Trim::default());
        }
        Record { split: Some(Split { id: 7, slots, nodes, trim_rate: 5, phase }), ..record }
    }

    #[test]
    fn no_slot_is_served_twice_during_a_split_of_an_earlier_release() {
        assert_eq!(in_phase(Phase::Copying).served_by("old"), SlotSet::all());
        assert!(in_phase(Phase::Copying).apply(Change::Activate(7), "new").is_err());
        let frozen = in_phase(Phase::Frozen);
        assert_eq!(frozen.served_by("old").to_string(), "0-99");
        assert!(frozen.served_by("new").is_empty());
        let parent = in_phase(Phase::HandedOver(9));
        let child = frozen.apply(Change::Activate(7), "new").expect("allowed");
        assert_eq!((parent.id(), parent.epoch, child.id(), child.epoch), (0, 1, 100, 1));
        assert_eq!(child.served_by("new"), SlotSet::all().without(&parent.served_by("old")));
        assert!(parent.apply(Change::Abort, "old").is_err());
        for record in [frozen, parent, child] {
            let bytes = record.encode();
            assert!((0..bytes.len()).all(|len| Record::decode(&bytes[..len]).is_none()));
            assert_eq!(Record::decode(&bytes), Some(record));
        }
    }

    #[test]
    fn a_frozen_split_is_undone_by_an_abort() {
        let frozen = in_phase(Phase::Frozen);
        assert!(frozen.apply(Change::Finish(7), "old").is_err());
        let aborted = frozen.apply(Change::Abort, "old").expect("allowed");
        assert_eq!(aborted.served_by("old"), SlotSet::all());
        let undone = Record { family: 7, ..Record::default() };
        assert_eq!(aborted.apply(Change::Finish(7), "old"), Ok(undone));
    }

    #[test]
    fn a_step_of_the_trim_keeps_a_rate_that_has_changed_meanwhile() {
        let trimming = in_phase(Phase::HandedOver(9));
        let slower = trimming.apply(Change::TrimRate(8), "old").expect("allowed");
        let later = slower.apply(Change::Trimmed(trimming.trim), "old").expect("allowed");
        assert_eq!(later.trim.map(|trim| trim.keys_per_second), Some(8));
    }

    #[test]
    fn a_lost_handover_is_resumed_if_the_new_group_may_not_have_its_slots_yet() {
        let frozen = in_phase(Phase::Frozen);
        let entry =
            |slots: &str, cluster| Group::of_split(1, slots.parse().expect("slots"), cluster);
        let phase = |map: &Map| Some(frozen.corrected_by(map)?.split?.phase);
        let mut map = Map::default();
        map.describe(7, entry("0-99", 8));
        map.offer(&entry("100-16383", 9));
        assert_eq!(phase(&map), Some(Phase::HandedOver(9)));
        map.describe(7, Group { leader: "new".into(), ..entry("100-16383", 9) });
        assert_eq!(phase(&map), Some(Phase::Aborting));
    }

    #[test]
    fn only_an_earlier_store_with_a_group_s_slots_can_replace_it() {
        let earlier = Record { family: 7, ..Record::default() };
        let (parent, mut map) = (in_phase(Phase::HandedOver(9)), Map::default());
        let members = vec![Member { name: "b".into(), ..Member::default() }];
        let (slots, leader) = (MOVED.parse().expect("slots"), "b".into());
        let child =
            Group { generation: 1, version: 1, leader, members, ..Group::of_split(1, slots, 9) };
        map.take_over(7, child.clone());

        let replaced = |record: &Record, name| record.predates(&map, name).map(Group::id);
        assert_eq!([&earlier, &Record::default()].map(|it| replaced(it, "b")), [Some(100); 2]);
        assert_eq!(replaced(&earlier, "a"), None);
        let unrelated = Record { family: 8, ..earlier };
        for record in [parent.clone(), unrelated, Record::replacing(7, &child)] {
            assert_eq!(replaced(&record, "b"), None);
        }
        assert_eq!(Record::decode(&parent.encode()), Some(parent));
    }
}
