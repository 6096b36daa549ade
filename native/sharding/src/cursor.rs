//! The cursor of a SCAN over several groups.
//!
//! The groups are scanned in the order of their IDs. While only splits have happened, the cursor
//! names a slot, and is routed like a key of that slot. A group is scanned when the cursor reaches
//! its lowest slot, and skipped at its other slots. That misses no key, whatever is split meanwhile:
//! a new group whose lowest slot the cursor has passed was still part of an earlier one then.
//!
//! A move can take a slot to a group that the scan has passed. So once the map
//! [has moves](Map::has_moves), the cursor names a group's place in the map, and a count of
//! moves and of added and removed groups. If the count has changed, the scan begins again. The
//! source of a move that matters is yet to be asked, and answers only a node that knows of the move.
//!
//! A client may send each step to another node, and two nodes have the same count if each has
//! missed a different move. So in the last step, all groups confirm one node's map. No earlier map
//! can have known more than that one, so those with its count have known the same moves.

use crate::Retired;
use crate::map::{Group, GroupId, MAX_GROUPS, Map};
use crate::slots::SLOTS;

/// The count of changes is kept modulo this. With the places, it leaves room for 3,584 IDs.
const COUNTS: u64 = 100;
/// Stands for the local cursor 0 in a cursor with a count, to tell that from one with a slot.
const START: u64 = u64::MAX;
/// Stands for the last step. Release 0.3.0 takes it for an outdated cursor, and begins again.
const END: u64 = u64::MAX - 1;
/// Widths that are longer than the number needs, which no other cursor has.
const PACKED_START: u64 = 1;
const PACKED_END: u64 = 2;

/// A store's cursor has a step in its low bits, then a range whose low bits are usually 0, and then
/// the number of a part. These widths only decide how small the packed cursor is.
const STEP_BITS: u32 = 12;
const RANGE_BITS: u32 = 18;
/// The widths in which the part's number is stored. The last fits every cursor of a store.
const PART_BITS: [u32; 4] = [3, 6, 10, 17];
/// Every cursor of a store is below this. The first group's cursors are those of its store, so that
/// a scan which began before the first split continues, and all others are above.
const FIRST_PACKED: u64 = 80_200 << (STEP_BITS + RANGE_BITS);

/// A position in the scan of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanCursor {
    /// Names the group that is asked next.
    field: u16,
    /// The cursor in that group's store.
    local: u64,
}

/// A group's part in a step of a scan. It counts only if the group answers in the epoch of its entry.
#[derive(Clone, Debug)]
pub struct ScanVisit {
    /// The group to ask.
    pub group: GroupId,
    /// Its epoch in the map.
    pub epoch: u64,
    /// The cursor for its store.
    pub local: u64,
    /// The group only confirms its slots, and its keys are ignored.
    pub is_skipped: bool,
    /// The field while this group's scan goes on, and the cursor afterwards.
    field: u16,
    next: ScanCursor,
}

impl ScanVisit {
    /// The cursor after the group has returned `local`. The default cursor ends the scan.
    pub fn after(&self, local: u64) -> ScanCursor {
        if local == 0 || self.is_skipped {
            self.next
        } else {
            ScanCursor { field: self.field, local }
        }
    }
}

/// The groups that have or have had slots. The others have no keys, and a node can learn of them at
/// any time, so they must not change what a cursor means.
fn groups_of(map: &Map) -> impl Iterator<Item = &Group> {
    map.groups().iter().filter(|group| !group.slots.is_empty() || group.handovers > 0)
}

fn retired_of(map: &Map) -> impl Iterator<Item = &Retired> {
    map.retired().iter().filter(|group| group.handovers > 0)
}

/// The IDs of all groups that have ever had slots, in ascending order.
fn ids_of(map: &Map) -> Vec<GroupId> {
    let retired = retired_of(map).map(|group| group.id);
    let mut ids: Vec<GroupId> = groups_of(map).map(Group::id).chain(retired).collect();
    ids.sort_unstable();
    ids
}

/// The field for the group at this place. It skips the IDs, which cursors with a slot have.
fn field_of(map: &Map, ids: &[GroupId], place: usize) -> u16 {
    let current = groups_of(map).map(|group| group.handovers + 1);
    let count: u64 = current.chain(retired_of(map).map(|it| it.handovers + 2)).sum();
    let number = ((count % COUNTS) as usize * MAX_GROUPS + place) as u16;
    ids.iter().fold(number, |field, id| field + u16::from(*id <= field))
}

fn low(number: u64, bits: u32) -> u64 {
    number & ((1 << bits) - 1)
}

fn reverse(range: u64) -> u64 {
    range.reverse_bits() >> (u64::BITS - RANGE_BITS)
}

impl ScanCursor {
    /// The next step by this map: one visit, or several skipped ones that must all be answered.
    /// Empty if the map lacks a group to ask.
    pub fn visits(self, map: &Map) -> Vec<ScanVisit> {
        match map.has_moves() {
            true => self.visits_by_place(map),
            false => self.visit_by_slot(map).into_iter().collect(),
        }
    }

    fn visit_by_slot(self, map: &Map) -> Option<ScanVisit> {
        let ScanCursor { field, local } = self;
        let Group { id, epoch, slots, .. } = map.owner_of(field)?;
        let is_skipped = *id != field;
        if local >= END || is_skipped && local != 0 {
            // The cursor comes from a node with a newer map.
            return ScanCursor::default().visit_by_slot(map);
        }
        let next = ScanCursor { field: slots.first_missing_after(field).unwrap_or(0), local: 0 };
        Some(ScanVisit { group: *id, epoch: *epoch, local, is_skipped, field, next })
    }

    fn visits_by_place(self, map: &Map) -> Vec<ScanVisit> {
        let ids = ids_of(map);
        let groups: Vec<&Group> = groups_of(map).collect();
        // A map with a gap lacks a group.
        let known = groups.iter().fold(crate::SlotSet::default(), |all, it| all.union(&it.slots));
        if known.len() < usize::from(SLOTS) {
            return Vec::new();
        }
        let is_current =
            |place: &usize| self.local != 0 && field_of(map, &ids, *place) == self.field;
        let (place, local) =
            (0..groups.len()).find(is_current).map_or((0, START), |it| (it, self.local));
        let field = field_of(map, &ids, place);
        let is_skipped = local == END;
        let next = if is_skipped || groups.len() == 1 {
            ScanCursor::default()
        } else if place + 1 < groups.len() {
            ScanCursor { field: field_of(map, &ids, place + 1), local: START }
        } else {
            ScanCursor { field, local: END }
        };
        let local = if local >= END { 0 } else { local };
        let asked = if is_skipped { &groups[..] } else { &groups[place..=place] };
        let visit = |it: &&Group| ScanVisit {
            group: it.id,
            epoch: it.epoch,
            local,
            is_skipped,
            field,
            next,
        };
        asked.iter().map(visit).collect()
    }

    /// Whether a number that a client has sent comes from the scan of several groups.
    pub fn spans_groups(number: u64) -> bool {
        number >= FIRST_PACKED
    }

    /// The number that clients see.
    pub fn pack(self) -> u64 {
        if self.field == 0 {
            return self.local;
        } else if self.local >= END {
            let marker = if self.local == START { PACKED_START } else { PACKED_END };
            return FIRST_PACKED + marker * u64::from(SLOTS) + u64::from(self.field);
        }
        let part = self.local >> (STEP_BITS + RANGE_BITS);
        let width = PART_BITS.iter().position(|bits| part >> bits == 0).unwrap_or(3);
        let range = reverse(low(self.local >> STEP_BITS, RANGE_BITS));
        let position = range << STEP_BITS | low(self.local, STEP_BITS);
        let local = (position << PART_BITS[width] | low(part, PART_BITS[width])) << 2;
        FIRST_PACKED + (local | width as u64) * u64::from(SLOTS) + u64::from(self.field)
    }

    /// Any number is a cursor.
    pub fn unpack(number: u64) -> ScanCursor {
        let Some(number) = number.checked_sub(FIRST_PACKED) else {
            return ScanCursor { field: 0, local: number };
        };
        let (field, rest) = ((number % u64::from(SLOTS)) as u16, number / u64::from(SLOTS));
        if rest == PACKED_START {
            return ScanCursor { field, local: START };
        } else if rest == PACKED_END {
            return ScanCursor { field, local: END };
        }
        let bits = PART_BITS[low(rest, 2) as usize];
        let (part, position) = (low(rest >> 2, bits), rest >> 2 >> bits);
        let range = reverse(low(position >> STEP_BITS, RANGE_BITS));
        let local = (part << RANGE_BITS | range) << STEP_BITS | low(position, STEP_BITS);
        ScanCursor { field, local }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cursor_of_a_store_survives_packing() {
        assert_eq!(ScanCursor::default().pack(), 0);
        assert_eq!(ScanCursor::unpack(12345), ScanCursor { field: 0, local: 12345 });
        for local in (0..FIRST_PACKED).step_by(99_999_999_977) {
            let cursor = ScanCursor { field: (local % 16384) as u16, local };
            assert_eq!(ScanCursor::unpack(cursor.pack()), cursor);
        }
    }

    #[test]
    fn nodes_that_know_different_empty_groups_agree_on_a_cursor() {
        let [first, second] = [1, 8192].map(|id| {
            let mut map = Map::default();
            map.offer(&Group::of_split(1, crate::SlotSet::all(), 1));
            map.offer(&Group { id, cluster: 2, ..Group::default() });
            map
        });
        let cursor = ScanCursor::default().visits(&first)[0].after(7);
        let visit = &cursor.visits(&second)[0];
        assert_eq!((visit.group, visit.local), (0, 7));
    }

    #[test]
    fn a_scan_through_nodes_that_have_missed_different_moves_asks_every_group() {
        let map_of = |groups: &[(&str, u64)]| {
            let mut map = Map::default();
            for &(slots, handovers) in groups {
                let group = Group::of_split(handovers, slots.parse().expect("slots"), 1);
                map.offer(&Group { handovers, ..group });
            }
            map
        };
        let first = map_of(&[("0-999", 2), ("1000-1999", 0), ("2000-16383", 0)]);
        let second = map_of(&[("0-1999", 1), ("2000-2999", 1), ("3000-16383", 0)]);
        let mut current = first.clone();
        current.merge(&second);
        let is_answered =
            |it: &ScanVisit| current.group(it.group).is_some_and(|group| group.epoch == it.epoch);
        let mut cursor = ScanCursor::default();
        let mut scanned = std::collections::BTreeSet::new();
        for map in [&first, &second, &second, &second].into_iter().chain([&current; 5]) {
            let visits = cursor.visits(map);
            if visits.iter().all(is_answered) {
                scanned.extend(visits.iter().filter(|it| !it.is_skipped).map(|it| it.group));
                cursor = visits[0].after(0);
            }
            if cursor == ScanCursor::default() {
                break;
            }
        }
        assert_eq!(cursor, ScanCursor::default());
        assert_eq!(scanned, [0, 1000, 2000, 3000].into());
    }

    #[test]
    fn the_start_of_a_group_and_the_last_step_survive_packing() {
        for cursor in [START, END].map(|local| ScanCursor { field: 300, local }) {
            assert_eq!(ScanCursor::unpack(cursor.pack()), cursor);
        }
    }

    #[test]
    fn the_cursor_of_a_large_store_has_at_most_14_digits() {
        // The last of 8 shards, whose index has 256 tables.
        let local = (35 << RANGE_BITS | 0x1ff << 9) << STEP_BITS | 0xfff;
        assert!(ScanCursor { field: 16383, local }.pack() < 100_000_000_000_000);
    }
}
