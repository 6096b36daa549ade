//! Gives each slot to exactly one of the groups that were restored to about the same time. Their
//! logs may end on different sides of a handover.

use crate::moves::new_trim;
use crate::record::Record;
use crate::slots::SlotSet;

/// Ends all moves in these records, in favor of the group that has the slots' newest data.
///
/// # Errors
/// Some slots are in no group, or in two whose order is unknown.
pub fn reconcile(records: &mut [Record]) -> Result<(), String> {
    let before = records.to_vec();
    for record in records.iter_mut() {
        if let Some(outgoing) = record.outgoing.take().filter(|it| it.is_handed_over()) {
            // The source deletes no key before the target has confirmed.
            match before.iter().any(|it| it.id == outgoing.target && it.epoch >= record.epoch) {
                true => record.trim = new_trim(),
                false => record.slots = record.slots.union(&outgoing.slots),
            }
        }
        if record.incoming.take().is_some() {
            (record.trim, record.is_sealed) = (new_trim(), false);
        }
    }
    let claims = records.to_vec();
    let mut missing = SlotSet::all();
    for record in records {
        let later = claims.iter().filter(|other| other.epoch > record.epoch);
        let kept = later.fold(record.slots.clone(), |kept, other| kept.without(&other.slots));
        if kept != record.slots {
            (record.slots, record.trim) = (kept, new_trim());
        }
        let repeated = record.slots.without(&missing);
        if !repeated.is_empty() {
            return Err(format!("two groups have the slots {repeated}"));
        }
        missing = missing.without(&record.slots);
    }
    if missing.is_empty() { Ok(()) } else { Err(format!("no group has the slots {missing}")) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moves::{Incoming, Move, MoveChange, MoveId, Seal};
    use crate::record::Change;

    #[test]
    fn every_pair_of_moments_in_a_move_has_each_slot_once_or_is_refused() {
        let (id, slots): (_, SlotSet) = (MoveId::default(), "100-199".parse().expect("slots"));
        let after = |it: &Record, change| it.apply(Change::Move(change), "").expect("allowed");
        let planned = Move { slots: slots.clone(), target: 1, ..Move::default() };
        let seal =
            Seal { epoch: 1, handovers: 0, slots: SlotSet::default(), feed_cursor: Vec::new() };
        let copying = after(&Record::default(), MoveChange::Plan(planned));
        let given = after(&copying, MoveChange::HandOver(id, seal));
        let finished = after(&given, MoveChange::Finish(id));
        let empty = Record::of_added_group(0, 1, 0);
        let incoming = Incoming { id, slots: slots.clone(), source: 0 };
        let receiving = after(&empty, MoveChange::Accept(incoming));
        let owning = Record { epoch: 2, slots, ..empty.clone() };

        let owner = |source: &Record, target: &Record| {
            let mut records = [source.clone(), target.clone()];
            reconcile(&mut records).ok()?;
            assert!(records.iter().all(|it| it.outgoing.is_none() && it.incoming.is_none()));
            let owner = records.iter().position(|it| it.slots.contains(100))?;
            assert_eq!(records[1 - owner].trim.is_some(), *target != empty);
            Some(owner)
        };
        let owners = |source| [&empty, &receiving, &owning].map(|target| owner(source, target));
        assert_eq!(owners(&copying), [Some(0), Some(0), Some(1)]);
        assert_eq!(owners(&given), [Some(0), Some(0), Some(1)]);
        assert_eq!(owners(&finished), [None, None, Some(1)]);
    }
}
