//! What must hold between a group's record and the next one. A leader checks that before each write
//! of the record, whichever code has made it.

use std::fmt;

use crate::moves::Move;
use crate::record::Record;
use crate::slots::SlotSet;

/// Why a record is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A [`crate::Change`], or [taking the slots](Record::taking_slots) of a move.
    Step,
    /// The log has lost handovers, so the record follows the map without them.
    Correction,
}

/// The rule that a record would break. Only a bug can cause that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Violation(&'static str);

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "an invariant is violated: {}", self.0)
    }
}

fn require(holds: bool, rule: &'static str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation(rule)) }
}

impl Record {
    /// Checks that `next` may replace this record.
    ///
    /// # Errors
    /// It must not be stored.
    pub fn check_successor(&self, next: &Record, cause: Cause) -> Result<(), Violation> {
        let gained = next.slots.without(&self.slots);
        let lost = self.slots.without(&next.slots);
        let has_new_epoch = next.epoch > self.epoch;
        require(next.epoch >= self.epoch, "a group's epoch never decreases")?;
        require([0, next.family].contains(&self.family), "a group stays in its cluster")?;
        require(has_new_epoch || next.id == self.id, "a new group has a new epoch")?;
        require(has_new_epoch || gained.is_empty(), "a group gains slots only in a new epoch")?;
        if cause == Cause::Step {
            require(has_new_epoch || lost.is_empty(), "a group loses slots only in a new epoch")?;
            let received = self.incoming.as_ref().filter(|_| self.is_sealed);
            require(
                gained.is_empty() || received.is_some_and(|it| it.slots == gained),
                "a group gains only slots whose keys it has received",
            )?;
            require(
                lost.without(&self.handed_over_by(next)).is_empty(),
                "a group loses only slots that it hands over",
            )?;
        }
        // A record that is already stored must not keep the operator from aborting its move.
        if self.check_moves().is_ok() { next.check_moves() } else { Ok(()) }
    }

    /// The slots that have another owner once `next` is committed.
    fn handed_over_by(&self, next: &Record) -> SlotSet {
        match (self.frozen(), &next.outgoing) {
            // The new group of a split leaves the rest to its parent.
            (Some(frozen), _) if next.id != self.id => self.slots.without(frozen),
            (None, Some(outgoing)) if outgoing.is_handed_over() => outgoing.slots.clone(),
            _ => SlotSet::default(),
        }
    }

    fn check_moves(&self) -> Result<(), Violation> {
        if let Some(incoming) = &self.incoming {
            let owned = incoming.slots.intersection(&self.slots);
            require(owned.is_empty(), "a group receives no slots that it owns")?;
        }
        if let Some(outgoing) = &self.outgoing {
            let owned = outgoing.slots.intersection(&self.slots);
            require(
                if outgoing.is_handed_over() { owned.is_empty() } else { owned == outgoing.slots },
                "a move's source owns its slots exactly until the handover",
            )?;
        }
        let needs_foreign_keys =
            self.incoming.is_some() || self.outgoing.as_ref().is_some_and(Move::is_handed_over);
        require(self.trim.is_none() || !needs_foreign_keys, "no trim deletes keys that are moving")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::moves::{Incoming, MoveChange, MoveId, new_trim};
    use crate::record::Change;

    fn slots(text: &str) -> SlotSet {
        text.parse().expect("slots")
    }

    fn group(epoch: u64, owned: &str) -> Record {
        Record { family: 7, epoch, slots: slots(owned), ..Record::default() }
    }

    fn receiving(moving: &str) -> Record {
        let incoming = Incoming { id: MoveId::default(), slots: slots(moving), source: 1 };
        Record { incoming: Some(incoming), ..group(5, "0-9") }
    }

    fn sending(moving: &str, is_handed_over: bool, record: Record) -> Record {
        let target_slots = is_handed_over.then(|| slots(moving));
        let outgoing = Move { slots: slots(moving), target: 1, target_slots, ..Move::default() };
        Record { outgoing: Some(outgoing), ..record }
    }

    #[test]
    fn each_broken_rule_is_named() {
        let idle = || group(5, "0-9");
        let trimming = |record| Record { trim: new_trim(), ..record };
        for (next, rule) in [
            (group(4, "0-9"), "never decreases"),
            (Record { family: 8, ..idle() }, "stays in its cluster"),
            (Record { id: 3, ..idle() }, "a new group"),
            (group(5, "0-10"), "gains slots only in a new epoch"),
            (group(5, "0-8"), "loses slots only in a new epoch"),
            (group(6, "0-10"), "has received"),
            (group(6, "0-8"), "hands over"),
            (sending("9", true, group(6, "0-7")), "hands over"),
            (receiving("9-10"), "receives no slots"),
            (sending("9-10", false, idle()), "until the handover"),
            (sending("9", true, idle()), "until the handover"),
            (trimming(receiving("10")), "no trim"),
            (trimming(sending("9", true, group(6, "0-8"))), "no trim"),
        ] {
            let violation = idle().check_successor(&next, Cause::Step).expect_err(rule);
            assert!(violation.0.contains(rule), "{violation}, instead of: {rule}");
        }
    }

    #[test]
    fn a_target_takes_slots_only_after_their_last_batch() {
        for is_sealed in [false, true] {
            let target = Record { is_sealed, ..receiving("10") };
            assert_eq!(target.check_successor(&group(6, "0-10"), Cause::Step).is_ok(), is_sealed);
        }
    }

    #[test]
    fn a_correction_needs_no_handover_but_keeps_epochs_in_order() {
        let is_allowed = |next| group(5, "0-9").check_successor(&next, Cause::Correction).is_ok();
        assert!(is_allowed(group(6, "0-3,20")) && is_allowed(group(5, "0-3")));
        assert!(!is_allowed(group(4, "0-9")) && !is_allowed(group(5, "0-10")));
    }

    #[test]
    fn a_stored_record_that_breaks_a_rule_can_still_be_changed() {
        let stored = sending("9-10", false, group(5, "0-9"));
        for change in [MoveChange::Rate(1), MoveChange::Abort] {
            let next = stored.apply(Change::Move(change), "node").expect("allowed");
            assert_eq!(stored.check_successor(&next, Cause::Step), Ok(()));
        }
    }
}
