//! What a node knows of all groups. Nodes exchange whole maps and keep the newer entry of each
//! group, so a stale map costs a redirect and never a wrong answer.

use ferric_fields::{Reader, Writer};

use crate::record::Record;
use crate::slots::{SLOTS, SlotSet};

/// The first field of the encoding. Release 0.2.0 reads only the first, which is therefore written
/// unless the map [has moves](Map::has_moves).
const FORMAT: u64 = 1;
const FORMAT_WITH_MOVES: u64 = 2;
const NO_OWNER: u16 = u16::MAX;

/// The maximum number of groups. A scan's cursor has seven bits for them.
pub const MAX_GROUPS: usize = 128;

/// The name of a group, which is never used again. A split names its group after the lowest slot
/// that it takes, so IDs need no coordinator.
pub type GroupId = u16;

/// What remains of a group that has been removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Retired {
    /// Its ID.
    pub id: GroupId,
    /// See [`Group::handovers`].
    pub handovers: u64,
}

impl Retired {
    pub(crate) fn write(self, out: &mut Writer) {
        out.number(self.id).number(self.handovers);
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Option<Retired> {
        Some(Retired { id: input.number()?, handovers: input.number()? })
    }
}

/// A node of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Member {
    /// Its name.
    pub name: String,
    /// Where it listens for its peers, `host:port`.
    pub address: String,
    /// Its addresses for clients.
    pub announced: String,
    /// Its ID for Redis Cluster clients. Empty for a node that they are not told of.
    pub id: String,
    /// Whether its leader is in contact with it.
    pub is_reachable: bool,
}

/// One group, as its leader has last described it. Of two entries, the greater one is kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Group {
    /// See [`crate::Record::epoch`].
    pub epoch: u64,
    /// Orders the Raft clusters that have claimed to be this group. It is 0 for one that has not
    /// met another group yet, as after a restore, so that a copy never displaces the original.
    pub generation: u64,
    /// Orders the descriptions of one epoch and generation.
    pub version: u64,
    /// Its slots in that epoch.
    pub slots: SlotSet,
    /// The tag of its Raft cluster, by which its leader is recognized on a link.
    pub cluster: u64,
    /// The name of its leader, or empty.
    pub leader: String,
    /// Its voters and learners.
    pub members: Vec<Member>,
    /// Its ID.
    pub id: GroupId,
    /// How many moves have taken slots from it. A scan has to notice each.
    pub handovers: u64,
}

impl Group {
    /// The entry of the cluster with this tag and record, without its nodes.
    pub fn of(record: &Record, cluster: u64) -> Group {
        let Record { id, epoch, handovers, .. } = *record;
        Group { id, epoch, handovers, slots: record.slots.clone(), cluster, ..Group::default() }
    }

    /// The same for a group that a split has just made.
    pub fn of_split(epoch: u64, slots: SlotSet, cluster: u64) -> Group {
        Group { id: slots.first().unwrap_or(0), epoch, slots, cluster, ..Group::default() }
    }

    /// Its ID.
    pub fn id(&self) -> GroupId {
        self.id
    }
}

/// The groups of a cluster. Empty until its first split is planned, or a group is added.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map {
    /// See [`crate::Record::family`].
    pub family: u64,
    /// Sorted by ID.
    groups: Vec<Group>,
    /// Sorted by ID. They have no entry.
    retired: Vec<Retired>,
}

/// For each slot, the position of its owner in [`Map::groups`].
#[derive(Clone, Debug)]
pub struct Owners(Box<[u16]>);

impl Owners {
    /// `None` if the map has no group with this slot.
    #[inline]
    pub fn of(&self, slot: u16) -> Option<usize> {
        self.0.get(usize::from(slot)).filter(|at| **at != NO_OWNER).map(|at| usize::from(*at))
    }

    /// The slots of the group at this position. They are fewer than its entry says if a later group
    /// has taken some.
    pub fn slots_of(&self, position: usize) -> SlotSet {
        (0..SLOTS).filter(|slot| self.of(*slot) == Some(position)).collect()
    }
}

impl Map {
    /// The groups, sorted by ID.
    pub fn groups(&self) -> &[Group] {
        &self.groups
    }

    /// The group with this ID.
    pub fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.binary_search_by_key(&id, Group::id).ok().map(|at| &self.groups[at])
    }

    /// The group that has a member with this name.
    pub fn group_of(&self, name: &str) -> Option<&Group> {
        // A new group's nodes are also in entries of its parent from before the handover.
        let has_member = |group: &&Group| group.members.iter().any(|member| member.name == name);
        self.groups.iter().filter(has_member).max_by_key(|group| group.epoch)
    }

    /// The group that has this slot. [`Map::owners`] is faster for many slots.
    pub fn owner_of(&self, slot: u16) -> Option<&Group> {
        self.groups.iter().filter(|group| group.slots.contains(slot)).max_by_key(|it| it.epoch)
    }

    /// The groups that have been removed.
    pub fn retired(&self) -> &[Retired] {
        &self.retired
    }

    /// Whether this group has been removed.
    pub fn is_retired(&self, id: GroupId) -> bool {
        self.retired.binary_search_by_key(&id, |group| group.id).is_ok()
    }

    /// Whether a group has this ID, or has had it.
    pub fn has_id(&self, id: GroupId) -> bool {
        self.group(id).is_some() || self.is_retired(id)
    }

    /// Whether splits alone could not have led to these groups.
    pub fn has_moves(&self) -> bool {
        let is_moved = |it: &Group| it.slots.first() != Some(it.id) || it.handovers > 0;
        !self.retired.is_empty() || self.groups.iter().any(is_moved)
    }

    /// The members of all groups but that of the cluster with this tag.
    pub fn members_outside(&self, cluster: u64) -> impl Iterator<Item = &Member> {
        self.groups.iter().filter(move |it| it.cluster != cluster).flat_map(|it| &it.members)
    }

    /// Whether the cluster has several groups.
    pub fn is_sharded(&self) -> bool {
        self.groups.len() > 1 || self.groups.iter().any(|it| it.slots.len() < usize::from(SLOTS))
    }

    /// Resolves overlaps: an entry from before a handover has a lower epoch than the new owner's.
    pub fn owners(&self) -> Owners {
        let mut positions: Vec<usize> = (0..self.groups.len()).collect();
        positions.sort_by_key(|at| self.groups[*at].epoch);
        let mut owners = vec![NO_OWNER; usize::from(SLOTS)];
        for at in positions {
            self.groups[at].slots.iter().for_each(|slot| owners[usize::from(slot)] = at as u16);
        }
        Owners(owners.into())
    }

    /// Takes the newer entries of another map, and returns whether this one has changed. `None` if
    /// it is the map of another cluster.
    pub fn merge(&mut self, other: &Map) -> Option<bool> {
        if self.family != other.family && !self.groups.is_empty() {
            return other.groups.is_empty().then_some(false);
        }
        self.family = other.family;
        let has_retired = self.retire(&other.retired);
        Some(other.groups.iter().fold(has_retired, |has_changed, it| self.offer(it) | has_changed))
    }

    /// Returns whether any of these groups had yet to be removed.
    fn retire(&mut self, groups: &[Retired]) -> bool {
        let before = self.retired.len();
        for group in groups {
            if let Err(at) = self.retired.binary_search_by_key(&group.id, |it| it.id) {
                self.retired.insert(at, *group);
                self.groups.retain(|it| it.id != group.id);
            }
        }
        self.retired.len() > before
    }

    /// Takes what a leader's committed record says about other groups: those that are retired, and
    /// the slots of the target of its handover. Returns whether the map has changed.
    pub fn announce(&mut self, record: &Record) -> bool {
        if self.family != record.family {
            return false;
        }
        let target = record.outgoing.as_ref().and_then(|outgoing| {
            let (known, slots) = (self.group(outgoing.target)?, outgoing.target_slots.clone()?);
            let (epoch, handovers) = (record.epoch, outgoing.target_handovers);
            Some(Group { epoch, version: 0, slots, handovers, ..known.clone() })
                .filter(|_| known.epoch < record.epoch)
        });
        target.is_some_and(|target| self.offer(&target)) | self.retire(&record.retired)
    }

    /// Takes an entry if it is newer, and returns whether it was.
    pub fn offer(&mut self, group: &Group) -> bool {
        match self.groups.binary_search_by_key(&group.id(), Group::id) {
            _ if self.is_retired(group.id) => return false,
            Ok(at) if self.groups[at] >= *group => return false,
            Ok(at) => self.groups[at] = group.clone(),
            Err(at) => self.groups.insert(at, group.clone()),
        }
        true
    }

    /// Stores a serving leader's description of its own group, under a version that replaces any
    /// other of that epoch. Returns whether the map has changed.
    ///
    /// The entry of another Raft cluster stays, unless this leader is where one of its members was.
    pub fn describe(&mut self, family: u64, group: Group) -> bool {
        let leader = group.members.iter().find(|member| member.name == group.leader);
        let is_leader = |member: &Member| {
            leader.is_some_and(|it| (&it.name, &it.address) == (&member.name, &member.address))
        };
        let is_displaced = self.family == family
            && self.group(group.id()).is_some_and(|known| {
                known.cluster != group.cluster && !known.members.iter().any(is_leader)
            });
        !is_displaced && self.take_over(family, group)
    }

    /// Like [`Map::describe`], but also replaces the entry of any other Raft cluster.
    pub fn take_over(&mut self, family: u64, mut group: Group) -> bool {
        // The log is the authority: the map is left from another cluster in this directory.
        if self.family != family {
            *self = Map { family, ..Map::default() };
        }
        let known = self.group(group.id());
        let has_met =
            !self.retired.is_empty() || self.groups.iter().any(|other| other.id() != group.id());
        group.generation = match known {
            Some(known) if known.cluster != group.cluster => known.generation.max(1) + 1,
            _ => known.map_or(0, |known| known.generation).max(has_met.into()),
        };
        let known = known.filter(|known| known.epoch == group.epoch);
        group.version = known.map_or(0, |known| known.version);
        if known == Some(&group) {
            return false;
        }
        group.version += 1;
        self.offer(&group)
    }

    /// The map as nodes send and store it.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        let format = if self.has_moves() { FORMAT_WITH_MOVES } else { FORMAT };
        out.number(format).number(self.family).list(&self.groups, |out, group| {
            out.number(group.epoch).number(group.generation).number(group.version);
            out.number(group.cluster).bytes(&group.leader);
            group.slots.write(out);
            out.list(&group.members, |out, member| {
                out.bytes(&member.name).bytes(&member.address).bytes(&member.announced);
                out.bytes(&member.id).number(member.is_reachable);
            });
            if format == FORMAT_WITH_MOVES {
                out.number(group.id).number(group.handovers);
            }
        });
        if format == FORMAT_WITH_MOVES {
            out.list(&self.retired, |out, group| group.write(out));
        }
        out.finish()
    }

    /// `None` if the bytes are not a map of this version.
    pub fn decode(bytes: &[u8]) -> Option<Map> {
        let mut input = Reader(bytes);
        let format = input.number().filter(|it| [FORMAT, FORMAT_WITH_MOVES].contains(it))?;
        let family = input.number()?;
        let groups = input.list(|input| {
            let (epoch, generation, version) = (input.number()?, input.number()?, input.number()?);
            let (cluster, leader, slots) = (input.number()?, input.text()?, SlotSet::read(input)?);
            let members = input.list(|it| {
                let (name, address, announced) = (it.text()?, it.text()?, it.text()?);
                Some(Member { name, address, announced, id: it.text()?, is_reachable: it.flag()? })
            })?;
            let (id, handovers) = match format {
                FORMAT => (slots.first()?, 0),
                _ => (input.number()?, input.number()?),
            };
            Some(Group {
                epoch,
                generation,
                version,
                slots,
                cluster,
                leader,
                members,
                id,
                handovers,
            })
        })?;
        let retired = if format == FORMAT { Vec::new() } else { input.list(Retired::read)? };
        let is_sorted = groups.is_sorted_by(|a, b| a.id < b.id) && retired.is_sorted();
        is_sorted.then_some(Map { family, groups, retired })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(epoch: u64, slots: &str) -> Group {
        let slots = slots.parse().expect("slots");
        let members = vec![Member { name: "a".into(), ..Member::default() }];
        Group { leader: "a".into(), members, ..Group::of_split(epoch, slots, 1) }
    }

    fn map(family: u64, groups: &[Group]) -> Map {
        Map { family, groups: groups.to_vec(), retired: Vec::new() }
    }

    #[test]
    fn a_new_group_overrides_the_stale_entry_of_its_parent() {
        let mut stale = map(1, &[group(0, "0-16383")]);
        assert_eq!(stale.merge(&map(1, &[group(1, "100-199")])), Some(true));
        let owners = stale.owners();
        assert_eq!([99, 100, 200].map(|slot| owners.of(slot)), [Some(0), Some(1), Some(0)]);
        assert_eq!(stale.merge(&map(1, &[group(0, "0-16383")])), Some(false));
        assert_eq!(Map::decode(&stale.encode()), Some(stale));
    }

    #[test]
    fn a_retired_group_does_not_return_with_a_stale_map() {
        let stale = map(1, &[group(1, "0-99"), group(1, "100-16383")]);
        let (mut current, retired) = (stale.clone(), vec![Retired { id: 100, handovers: 1 }]);
        assert!(current.announce(&Record { family: 1, retired, ..Record::default() }));
        assert_eq!((current.merge(&stale), current.groups().len()), (Some(false), 1));
        assert_eq!(Map::decode(&current.encode()), Some(current));
    }

    #[test]
    fn a_map_without_moves_keeps_the_format_of_release_0_2() {
        let format = |group: Group| map(1, &[group]).encode()[0];
        assert_eq!(format(group(1, "5-99")), 1);
        assert_eq!(format(Group { id: 4, ..group(1, "5-99") }), 2);
    }

    #[test]
    fn the_map_of_another_cluster_is_refused() {
        let mut own = map(1, &[group(1, "0-99")]);
        assert_eq!(own.merge(&map(2, &[group(5, "0-9")])), None);
        assert_eq!(own.merge(&Map::default()), Some(false));
        assert_eq!(own.owners().of(100), None);
    }

    #[test]
    fn a_leader_replaces_any_description_of_its_epoch() {
        let mut own = map(1, &[Group { version: 70, ..group(1, "0-99") }]);
        let restored = Group { cluster: 0, ..group(1, "0-99") };
        assert!(own.describe(1, restored.clone()) && !own.describe(1, restored));
        assert_eq!(own.group(0).map(|it| (it.version, it.cluster)), Some((71, 0)));
    }

    #[test]
    fn a_copy_of_a_group_displaces_it_only_on_request_and_then_for_good() {
        let original = group(1, "0-99");
        let members = vec![Member { name: "a".into(), address: "b:1".into(), ..Member::default() }];
        let copy = Group { cluster: 2, members, ..original.clone() };
        let owner = |map: &Map| map.group(0).map(|it| it.cluster);

        let mut shared = map(1, &[group(1, "100-199")]);
        assert!(shared.describe(1, original.clone()));
        let mut own = map(1, &[Group { version: 70, ..copy.clone() }]);
        assert_eq!((shared.merge(&own), own.merge(&shared)), (Some(false), Some(true)));
        assert!(!own.describe(1, copy.clone()));
        assert_eq!(owner(&own), Some(1));

        assert!(own.take_over(1, copy));
        assert_eq!(shared.merge(&own), Some(true));
        assert!(!shared.describe(1, original));
        assert_eq!(owner(&shared), Some(2));
    }
}
