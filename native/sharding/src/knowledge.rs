//! Decides which slots a node may serve, from its group's record and what it has heard.
//!
//! The record alone proves nothing after a cold start: the directories of a whole group may have
//! been emptied, or put back to a time before a split. So a node listens to the other groups first,
//! and keeps a [`Reminder`] of its group outside its data directory.

use ferric_fields::{Reader, Writer};

use crate::map::{Group, GroupId, Map};
use crate::record::Record;
use crate::slots::SlotSet;

/// How often a node that is opening its store sends its saved map to the other groups' nodes.
pub const ANNOUNCEMENT_INTERVAL_MS: u64 = 200;
/// How long a cluster that knows of no split listens. It covers several announcements.
const SINGLE_GROUP_WAIT_MS: u64 = 700;
/// How long any other listens. It is bounded, because a group has to serve without the others too.
const SEVERAL_GROUPS_WAIT_MS: u64 = 2000;
/// The first field of a reminder's encoding.
const FORMAT: u64 = 1;

/// The group that a node has last belonged to. It may be left from a cluster that was given up on
/// purpose, so it only ever makes a node refuse, and never changes a map or a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reminder {
    group: GroupId,
    epoch: u64,
    cluster: u64,
    /// A group without slots has nothing to lose, and is often about to be removed. So its machine
    /// may join any other cluster.
    has_slots: bool,
}

impl Reminder {
    /// The contents of its file, for the node with this data directory.
    pub fn encode(&self, directory: &str) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(FORMAT).bytes(directory);
        out.number(self.group).number(self.epoch).number(self.cluster).number(self.has_slots);
        out.finish()
    }

    /// `None` if the bytes are not a reminder for this data directory.
    pub fn decode(bytes: &[u8], directory: &str) -> Option<Reminder> {
        let mut input = Reader(bytes);
        input.number().filter(|format: &u64| *format == FORMAT)?;
        input.text().filter(|text| text == directory)?;
        Some(Reminder {
            group: input.number()?,
            epoch: input.number()?,
            cluster: input.number()?,
            // Release 0.3.0 does not write it.
            has_slots: input.flag().unwrap_or(true),
        })
    }
}

/// Why a node serves nothing: it belongs to this group, and its store is empty or too old for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Another group has said so.
    Announced(GroupId),
    /// Its reminder says so.
    Remembered(GroupId),
    /// The map gives it slots whose keys its store has never received.
    Incomplete(GroupId),
}

/// The effect of another node's map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// It is a map of this node's cluster.
    pub is_related: bool,
    /// It had news.
    pub has_changed: bool,
}

/// All that a node knows about who owns which slots.
#[derive(Clone, Debug)]
pub struct Knowledge {
    /// Its map.
    pub map: Map,
    /// The tag of its cluster.
    pub tag: u64,
    /// Its reminder.
    pub reminder: Option<Reminder>,
    /// Its cluster was started on existing data, as in a restore.
    pub is_seeded: bool,
    /// The slots that it does not serve while their move hands them over.
    pub paused: Option<SlotSet>,
    /// Its group's entry, if this node has led and found that it lacks keys of the entry's slots. It
    /// counts until the entry changes.
    pub incomplete: Option<Group>,
    record: Option<Record>,
    /// A map that names this node, and came while it knew of no split.
    unconfirmed: Option<Map>,
}

impl Default for Knowledge {
    fn default() -> Knowledge {
        Knowledge {
            map: Map::default(),
            tag: 0,
            reminder: None,
            is_seeded: false,
            paused: None,
            incomplete: None,
            record: Some(Record::default()),
            unconfirmed: None,
        }
    }
}

impl Knowledge {
    /// The record as of this node's last leadership: the default before its first one, and `None` if
    /// it could not be read.
    pub fn record(&self) -> Option<&Record> {
        self.record.as_ref()
    }

    /// Replaces the record. A map that came too early to be recognized counts from now on.
    pub fn set_record(&mut self, record: Option<Record>) {
        self.record = record;
        let family = self.logged_family();
        if let Some(map) = self.unconfirmed.take_if(|map| map.family == family) {
            self.map.merge(&map);
        }
    }

    fn logged_family(&self) -> u64 {
        self.record().map_or(0, |record| record.family)
    }

    fn knows_of_split(&self) -> bool {
        self.logged_family() != 0 || !self.map.groups().is_empty()
    }

    /// Takes the news of another node's map. A node that has none yet trusts only its own group.
    pub fn receive(&mut self, map: &Map, is_from_own_group: bool, name: &str) -> Receipt {
        let is_known = is_from_own_group
            || [self.logged_family(), self.map.family].contains(&map.family)
            || map.groups().iter().any(|group| group.cluster == self.tag);
        if !is_known && !self.knows_of_split() {
            let has_changed = Record::default().predates(map, name).is_some()
                && self.unconfirmed.as_ref() != Some(map);
            if has_changed {
                self.unconfirmed = Some(map.clone());
            }
            return Receipt { is_related: false, has_changed };
        }
        let merged = is_known.then(|| self.map.merge(map)).flatten();
        Receipt { is_related: merged.is_some(), has_changed: merged == Some(true) }
    }

    /// For how long a node must have listened before it becomes the first leader that it knows of.
    pub fn wait_ms(&self, name: &str) -> u64 {
        // A new group gets its slots from its parent, and no other group knows it.
        let is_new = self.record().is_some_and(|record| record.is_unannounced(name));
        if is_new || self.loss(name).is_some() {
            0
        } else if self.knows_of_split() {
            SEVERAL_GROUPS_WAIT_MS
        } else {
            SINGLE_GROUP_WAIT_MS
        }
    }

    /// Why this node serves nothing, if it lacks the data of its group.
    pub fn loss(&self, name: &str) -> Option<Loss> {
        let announced = match (self.record(), &self.unconfirmed) {
            (Some(record), _) if record.family != 0 => {
                record.predates(&self.map, name).filter(|it| it.cluster != self.tag).map(Group::id)
            }
            // A node that has not led has the default record, which says nothing about its store.
            (_, Some(map)) if !self.knows_of_split() => map.group_of(name).map(Group::id),
            _ => None,
        };
        let remembered = self.reminder.filter(|reminder| self.falls_short_of(reminder));
        let incomplete = self.incomplete.as_ref().filter(|it| self.map.group(it.id) == Some(it));
        let loss =
            announced.map(Loss::Announced).or(remembered.map(|it| Loss::Remembered(it.group)));
        loss.or(incomplete.map(|it| Loss::Incomplete(it.id)))
    }

    fn falls_short_of(&self, reminder: &Reminder) -> bool {
        if reminder.cluster != self.tag {
            // An operator who restores a backup has chosen that state.
            return reminder.has_slots && !self.is_seeded && !self.knows_of_split();
        }
        let logged = self.record().map_or(0, |record| record.epoch);
        let mapped = self.map.group(reminder.group).map_or(0, |group| group.epoch);
        logged.max(mapped) < reminder.epoch && !self.map.is_retired(reminder.group)
    }

    /// The reminder that this node is to keep from now on.
    pub fn next_reminder(&self, name: &str) -> Option<Reminder> {
        if self.loss(name).is_some() {
            return self.reminder;
        }
        let own = self.map.groups().iter().find(|it| it.cluster == self.tag && it.epoch > 0);
        let mapped = own.map(|it| Reminder {
            group: it.id(),
            epoch: it.epoch,
            cluster: self.tag,
            has_slots: !it.slots.is_empty(),
        });
        let kept = self.reminder.filter(|reminder| reminder.cluster == self.tag);
        let kept = kept
            .map(|it| Reminder { has_slots: it.has_slots && !self.map.is_retired(it.group), ..it });
        [kept, mapped].into_iter().flatten().max_by_key(|reminder| reminder.epoch)
    }

    /// Whether another Raft cluster has taken the place of this leader's group.
    pub fn is_displaced(&self, name: &str) -> bool {
        self.record().is_some_and(|record| {
            self.map.family == record.family
                && !record.is_inherited_by(name)
                && self.map.group(record.id()).is_some_and(|group| group.cluster != self.tag)
        })
    }

    /// The slots that this node serves while it leads.
    pub fn served(&self, name: &str) -> SlotSet {
        let is_refused = self.is_displaced(name) || self.loss(name).is_some();
        let Some(record) = self.record().filter(|it| !is_refused && !self.map.is_retired(it.id))
        else {
            return SlotSet::default();
        };
        let own = record.served_by(name).without(&self.paused.clone().unwrap_or_default());
        // A log that has lost a handover must not serve those slots until it is corrected.
        let later = self.map.groups().iter().filter(|group| group.epoch > record.epoch);
        later.fold(own, |served, group| match group.id() == record.id() {
            true => served.intersection(&group.slots),
            false => served.without(&group.slots),
        })
    }

    /// The record that a leader has to commit, because its log lacks a handover that the map has.
    pub fn correction(&self, name: &str) -> Option<Record> {
        let record = self.record().filter(|record| !record.is_unannounced(name))?;
        let is_same_cluster = self.map.group(record.id())?.cluster == self.tag;
        if record.family == 0 && is_same_cluster {
            // Its directories have been put back to before the first split was planned.
            return Record { family: self.map.family, ..record.clone() }.corrected_by(&self.map);
        }
        record.corrected_by(&self.map).or_else(|| record.without_later_claims(&self.map))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::{Member, Retired};

    /// The cluster 1 of node `a` has split off the cluster 2 of node `b`.
    fn map() -> Map {
        let mut map = Map::default();
        for (cluster, name, slots) in [(1, "a", "0-99"), (2, "b", "100-16383")] {
            let members = vec![Member { name: name.into(), ..Member::default() }];
            let (slots, leader) = (slots.parse().expect("slots"), name.into());
            let group = Group { leader, members, ..Group::of_split(1, slots, cluster) };
            map.take_over(7, group);
        }
        map
    }

    fn node(tag: u64) -> Knowledge {
        Knowledge { tag, ..Knowledge::default() }
    }

    fn reminded(tag: u64) -> Knowledge {
        let reminder = Knowledge { map: map(), ..node(1) }.next_reminder("a");
        Knowledge { reminder, ..node(tag) }
    }

    #[test]
    fn an_emptied_node_serves_nothing_once_a_map_names_it() {
        let mut emptied = node(9);
        assert!(!emptied.receive(&map(), false, "other").has_changed);
        assert_eq!(emptied.served("other"), SlotSet::all());
        assert!(emptied.receive(&map(), false, "a").has_changed);
        assert_eq!(emptied.loss("a"), Some(Loss::Announced(0)));
        assert!(emptied.served("a").is_empty());
    }

    #[test]
    fn a_reminder_stops_an_emptied_or_rolled_back_node_and_stays() {
        for node in [reminded(9), reminded(1)] {
            assert_eq!(node.loss("a"), Some(Loss::Remembered(0)));
            assert!(node.served("a").is_empty() && node.correction("a").is_none());
            assert_eq!(node.next_reminder("a"), node.reminder);
        }
    }

    #[test]
    fn a_restore_ends_a_reminder() {
        let restored = Knowledge { is_seeded: true, ..reminded(9) };
        assert_eq!((restored.served("a"), restored.next_reminder("a")), (SlotSet::all(), None));
    }

    #[test]
    fn a_reminder_counts_only_for_its_directory() {
        let reminder = reminded(1).reminder.expect("it has a group");
        let decode = |directory| Reminder::decode(&reminder.encode("/data"), directory);
        assert_eq!([decode("/data"), decode("/other")], [Some(reminder), None]);
    }

    #[test]
    fn a_group_from_before_the_first_split_is_corrected_when_it_hears_of_it() {
        let mut node = reminded(1);
        node.receive(&map(), false, "a");
        assert_eq!(node.served("a").to_string(), "0-99");
        let corrected = node.correction("a").expect("it is behind");
        assert_eq!((corrected.family, corrected.epoch), (7, 1));
        node.set_record(Some(corrected));
        assert_eq!((node.correction("a"), node.loss("a")), (None, None));
    }

    #[test]
    fn a_restored_store_takes_a_map_that_came_before_it_led() {
        let mut restored = node(9);
        restored.receive(&map(), false, "a");
        restored.set_record(Some(Record { family: 7, ..Record::default() }));
        assert_eq!(restored.map, map());
        assert!(!restored.served("a").contains(100));
    }

    #[test]
    fn the_machine_of_a_group_that_is_removed_or_has_no_slots_can_start_a_new_cluster() {
        let mut removed = map();
        let retired = vec![Retired { id: 100, handovers: 1 }];
        removed.announce(&Record { family: 7, retired, ..Record::default() });
        let mut emptied = map();
        emptied.offer(&Group { id: 100, epoch: 2, cluster: 2, ..Group::default() });
        let reminder = Knowledge { map: map(), ..node(2) }.next_reminder("b");
        for map in [removed, emptied] {
            let follower = Knowledge { map, reminder, ..node(2) };
            assert_eq!(follower.loss("b"), None);
            let file = follower.next_reminder("b").expect("it is kept").encode("/data");
            let reminder = Reminder::decode(&file, "/data");
            assert_eq!(Knowledge { reminder, ..node(9) }.served("b"), SlotSet::all());
            // Its old volumes still serve nothing.
            assert!(Knowledge { reminder, ..node(2) }.served("b").is_empty());
        }
    }
}
