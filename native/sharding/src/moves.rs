//! The changes of a [`Record`] that move slots between groups, and that add and retire groups.

use ferric_fields::{Reader, Writer};

use crate::map::{GroupId, Map, Retired};
use crate::record::{Record, Trim};
use crate::slots::SlotSet;
use crate::split::NewGroup;

/// How many keys a group deletes per second after a move, unless the operator changes that.
const TRIM_KEYS_PER_SECOND: u64 = 50_000;

/// One attempt of one move. A move that has to begin again gets the next attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveId {
    /// Random.
    pub number: u64,
    /// Counted from 0.
    pub attempt: u64,
}

/// A move, as its source has logged it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Move {
    /// Its ID.
    pub id: MoveId,
    /// The slots that move.
    pub slots: SlotSet,
    /// The group that gets them.
    pub target: GroupId,
    /// The limit of the copy, or 0 for none.
    pub bytes_per_second: u64,
    /// The plan's estimate of their data, which progress reports show.
    pub planned_bytes: u64,
    /// The address from which compaction has to keep the source's log.
    pub held_log: Option<u64>,
    /// Set by the handover: all slots that the target owns from then on.
    pub target_slots: Option<SlotSet>,
    /// Set with them: [`Seal::handovers`]. A later leader's map may have an older count.
    pub target_handovers: u64,
    /// Set if the move is a split.
    pub new_group: Option<NewGroup>,
}

/// A move, as its target has logged it. Its keys are stored, but no command shows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incoming {
    /// Its ID.
    pub id: MoveId,
    /// The slots that move.
    pub slots: SlotSet,
    /// The group that has them.
    pub source: GroupId,
}

/// What a target reports when it has committed all data of a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// Its epoch.
    pub epoch: u64,
    /// See [`crate::Group::handovers`].
    pub handovers: u64,
    /// The slots that it has so far.
    pub slots: SlotSet,
    /// A cursor of its change feed from before any write to the moving slots.
    pub feed_cursor: Vec<u8>,
}

/// See [`crate::Change::Move`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveChange {
    /// On the source: begins a move.
    Plan(Move),
    /// Sets [`Move::bytes_per_second`].
    Rate(u64),
    /// Sets [`Move::held_log`].
    Hold(MoveId, u64),
    /// Gives up this attempt for the next one.
    Restart(MoveId),
    /// Gives the slots to the target. This change alone decides who owns them.
    HandOver(MoveId, Seal),
    /// Begins to delete the keys, once the target has committed that it owns them.
    Finish(MoveId),
    /// Gives up a move that has not handed over its slots. The target finds out by asking.
    Abort,
    /// On the target: begins to store the keys of a move.
    Accept(Incoming),
    /// Sets [`Record::is_sealed`].
    Seal(MoveId),
    /// Begins to delete them, because the source has given up that attempt.
    Cancel(MoveId),
    /// The same for the move from this source, which does not answer. It is declined if it returns.
    Abandon(GroupId),
    /// On the first group: reserves the ID of an empty group, which has this [`Record::origin`].
    AddGroup(GroupId, u64),
    /// On a group without slots: refuses all further ones.
    Close,
    /// On the first group: removes a closed group from all maps.
    Retire(Retired),
}

impl Move {
    /// Whether the slots belong to the target.
    pub fn is_handed_over(&self) -> bool {
        self.target_slots.is_some()
    }

    pub(crate) fn write(&self, out: &mut Writer) {
        self.id.write(out);
        self.slots.write(out);
        out.number(self.target).number(self.bytes_per_second).number(self.planned_bytes);
        out.list(self.held_log.as_slice(), |out, address| _ = out.number(*address));
        out.list(self.target_slots.as_slice(), |out, slots| slots.write(out));
        out.number(self.target_handovers);
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Option<Move> {
        Some(Move {
            id: MoveId::read(input)?,
            slots: SlotSet::read(input)?,
            target: input.number()?,
            bytes_per_second: input.number()?,
            planned_bytes: input.number()?,
            held_log: input.list(Reader::number)?.pop(),
            target_slots: input.list(SlotSet::read)?.pop(),
            target_handovers: input.number()?,
            new_group: None,
        })
    }
}

impl MoveId {
    /// Appends it.
    pub fn write(self, out: &mut Writer) {
        out.number(self.number).number(self.attempt);
    }

    /// Takes what [`MoveId::write`] has appended.
    pub fn read(input: &mut Reader<'_>) -> Option<MoveId> {
        Some(MoveId { number: input.number()?, attempt: input.number()? })
    }
}

impl Incoming {
    pub(crate) fn write(&self, out: &mut Writer) {
        self.id.write(out);
        self.slots.write(out);
        out.number(self.source);
    }

    pub(crate) fn read(input: &mut Reader<'_>) -> Option<Incoming> {
        let (id, slots) = (MoveId::read(input)?, SlotSet::read(input)?);
        Some(Incoming { id, slots, source: input.number()? })
    }
}

pub(crate) fn new_trim() -> Option<Trim> {
    Some(Trim { keys_per_second: TRIM_KEYS_PER_SECOND, ..Trim::default() })
}

impl Record {
    /// The first record of a group that the first one has added with this ID and origin.
    pub fn of_added_group(family: u64, id: GroupId, origin: u64) -> Record {
        let slots = SlotSet::default();
        Record { family, id, epoch: 1, slots, is_strict: true, origin, ..Record::default() }
    }

    /// On the first group: an ID for an empty group. It is one of this group's slots if possible.
    /// A split names its group after a slot too, but only after one that its parent owns.
    pub fn unused_id(&self, map: &Map) -> Option<GroupId> {
        self.slots.iter().chain(crate::SLOTS..GroupId::MAX).find(|id| !self.is_id_used(*id, map))
    }

    /// Whether the store may have keys of slots that the group does not own.
    pub fn has_foreign_keys(&self) -> bool {
        self.trim.is_some()
            || self.incoming.is_some()
            || self.outgoing.as_ref().is_some_and(Move::is_handed_over)
    }

    /// Checks that the group can take part in a move or a split.
    ///
    /// # Errors
    /// What it is busy with.
    pub fn check_is_idle(&self) -> Result<(), String> {
        let id = self.id;
        Err(if self.split.is_some() || self.new_group().is_some() {
            format!("group {id} is already being split")
        } else if let Some(Move { slots, target, .. }) = &self.outgoing {
            format!("group {id} is moving the slots {slots} to group {target}")
        } else if let Some(Incoming { slots, source, .. }) = &self.incoming {
            format!("group {id} is receiving the slots {slots} from group {source}")
        } else if self.trim.is_some() {
            format!("group {id} is still deleting the keys of its last move or split")
        } else if self.is_closed {
            format!("group {id} is being removed")
        } else {
            return Ok(());
        })
    }

    /// Checks that this group can begin to move these slots to `target`.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_move(&self, slots: &SlotSet, target: GroupId) -> Result<(), String> {
        self.check_is_idle()?;
        let (id, foreign) = (self.id, slots.without(&self.slots));
        Err(if !foreign.is_empty() {
            format!("group {id} does not have the slots {foreign}")
        } else if slots.contains(0) {
            "slot 0 stays in group 0, which holds the users; move the others".into()
        } else if slots.is_empty() || target == id {
            "a move needs slots and another group".into()
        } else {
            return Ok(());
        })
    }

    /// The record of a target that `map` tells of the handover. `None` if it tells of none, or if
    /// this record is from before the data had arrived, as in a backup.
    pub fn taking_slots(&self, map: &Map) -> Option<Record> {
        let slots = self.slots.union(&self.incoming.as_ref()?.slots);
        let known = map.group(self.id).filter(|_| map.family == self.family)?;
        let is_handed_over = self.is_sealed && known.epoch > self.epoch && known.slots == slots;
        is_handed_over.then(|| Record {
            epoch: known.epoch,
            slots,
            incoming: None,
            is_sealed: false,
            inherits_archive: false,
            ..self.clone()
        })
    }

    /// The move of this attempt, unless it has handed over its slots.
    fn copying(&mut self, id: MoveId) -> Result<&mut Move, String> {
        let current = self.outgoing.as_mut().filter(|it| it.id == id && !it.is_handed_over());
        current.ok_or_else(|| "the move has ended".into())
    }

    pub(crate) fn apply_move(&mut self, change: MoveChange) -> Result<(), String> {
        let no_move = || "no move is in progress".to_owned();
        let number = self.outgoing.as_ref().map(|it| it.id.number);
        match change {
            MoveChange::Plan(planned) if number == Some(planned.id.number) => {}
            MoveChange::Plan(planned) => self.plan(planned)?,
            MoveChange::Rate(rate) => {
                self.outgoing.as_mut().ok_or_else(no_move)?.bytes_per_second = rate;
            }
            MoveChange::Hold(id, address) => self.copying(id)?.held_log = Some(address),
            MoveChange::Restart(id) => {
                let outgoing = self.copying(id)?;
                (outgoing.id.attempt, outgoing.held_log) = (id.attempt + 1, None);
            }
            MoveChange::HandOver(id, seal) => self.hand_over(id, &seal)?,
            MoveChange::Finish(id) => {
                let finished = self.outgoing.take_if(|it| it.id == id && it.is_handed_over());
                let new_group = finished.ok_or_else(no_move)?.new_group;
                let keys_per_second = new_group.map_or(TRIM_KEYS_PER_SECOND, |it| it.trim_rate);
                self.trim = Some(Trim { keys_per_second, ..Trim::default() });
            }
            MoveChange::Abort => {
                let aborted = self.outgoing.take().ok_or_else(no_move)?;
                if aborted.is_handed_over() {
                    return Err(format!("group {} already owns the slots", aborted.target));
                }
            }
            MoveChange::Accept(incoming) if self.incoming.as_ref() == Some(&incoming) => {}
            MoveChange::Accept(incoming) => self.accept(incoming)?,
            MoveChange::Seal(id) => {
                self.incoming.as_ref().filter(|it| it.id == id).ok_or_else(no_move)?;
                self.is_sealed = true;
                self.epoch += u64::from(self.is_provisional());
            }
            MoveChange::Cancel(id) => {
                if self.incoming.take_if(|it| it.id == id).is_some() {
                    (self.trim, self.is_sealed) = (new_trim(), false);
                }
            }
            MoveChange::Abandon(source) => self.abandon(source)?,
            MoveChange::AddGroup(id, origin) => self.add_group(id, origin)?,
            MoveChange::Close if self.is_closed => {}
            MoveChange::Close => {
                // The keys of a group that is removed need no trim.
                Record { trim: None, ..self.clone() }.check_is_idle()?;
                if !self.slots.is_empty() {
                    return Err(format!("group {} still has the slots {}", self.id, self.slots));
                }
                self.is_closed = true;
            }
            MoveChange::Retire(Retired { id: 0, .. }) => return Err("group 0 stays".into()),
            MoveChange::Retire(group) => {
                if self.retired.iter().all(|it| it.id != group.id) {
                    self.retired.push(group);
                }
            }
        }
        Ok(())
    }

    fn plan(&mut self, planned: Move) -> Result<(), String> {
        match &planned.new_group {
            Some(new_group) => self.check_split(&planned, new_group)?,
            None => self.is_strict = true,
        }
        self.check_move(&planned.slots, planned.target)?;
        if self.family == 0 && planned.new_group.is_some() {
            self.family = planned.id.number;
        }
        self.outgoing = Some(planned);
        Ok(())
    }

    /// Whether this group has given up that move while its source did not answer.
    pub(crate) fn has_abandoned(&self, incoming: &Incoming) -> bool {
        self.abandoned.contains(&(incoming.source, incoming.id.number))
    }

    fn accept(&mut self, incoming: Incoming) -> Result<(), String> {
        self.check_is_idle()?;
        let own = incoming.slots.intersection(&self.slots);
        if !own.is_empty() {
            return Err(format!("group {} already has the slots {own}", self.id));
        } else if self.is_provisional() && self.origin != incoming.id.number {
            return Err("its nodes are left from another split; empty their directories".into());
        }
        self.incoming = Some(incoming);
        self.is_strict = true;
        self.is_sealed = false;
        Ok(())
    }

    /// No handover precedes the seal, so until then the source still owns the slots.
    fn abandon(&mut self, source: GroupId) -> Result<(), String> {
        let Some(incoming) = self.incoming.take_if(|it| it.source == source) else {
            let is_repeated = self.abandoned.iter().any(|(id, _)| *id == source);
            return if is_repeated { Ok(()) } else { Err("no move is in progress".into()) };
        };
        if self.is_sealed {
            return Err(format!(
                "group {} has received all keys of the slots {}, and only group {source} knows \
                 whether it has handed them over. The move ends when that group is back: start its \
                 nodes, run `cluster recover` on one that is left, restore its backup, or replace \
                 it with `cluster meet --force`",
                self.id, incoming.slots
            ));
        }
        self.abandoned.retain(|(id, _)| *id != source);
        self.abandoned.push((source, incoming.id.number));
        self.trim = new_trim();
        Ok(())
    }

    /// Both groups get an epoch above their earlier ones. So of all entries that have ever had a
    /// slot, that of its last owner has the highest epoch.
    fn hand_over(&mut self, id: MoveId, seal: &Seal) -> Result<(), String> {
        let outgoing = self.copying(id)?;
        outgoing.target_slots = Some(seal.slots.union(&outgoing.slots));
        (outgoing.target_handovers, outgoing.held_log) = (seal.handovers, None);
        let slots = outgoing.slots.clone();
        let child = outgoing.new_group.is_some().then_some((outgoing.target, id.number));
        self.children.extend(child);
        self.slots = self.slots.without(&slots);
        self.epoch = self.epoch.max(seal.epoch) + 1;
        self.handovers += 1;
        Ok(())
    }

    fn add_group(&mut self, id: GroupId, origin: u64) -> Result<(), String> {
        match self.children.iter().find(|(child, _)| *child == id) {
            Some((_, known)) if *known == origin => return Ok(()),
            Some(_) => return Err(format!("group {id} has just been added; try again")),
            // A new group of that split would inherit the ID.
            None if self.split.is_some() => return self.check_is_idle(),
            None if self.outgoing.as_ref().is_some_and(|it| it.target == id) => {
                return self.check_is_idle();
            }
            None => {}
        }
        self.children.push((id, origin));
        self.family = if self.family == 0 { origin } else { self.family };
        self.is_strict = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Change;

    const ID: MoveId = MoveId { number: 7, attempt: 0 };

    fn slots(text: &str) -> SlotSet {
        text.parse().expect("slots")
    }

    fn after(record: &Record, change: MoveChange) -> Result<Record, String> {
        record.apply(Change::Move(change), "node")
    }

    fn planned(text: &str) -> Result<Record, String> {
        let planned = Move { id: ID, slots: slots(text), target: 1, ..Move::default() };
        after(&Record { family: 9, ..Record::default() }, MoveChange::Plan(planned))
    }

    fn hand_over() -> MoveChange {
        MoveChange::HandOver(
            ID,
            Seal { epoch: 5, handovers: 0, slots: slots("200"), feed_cursor: Vec::new() },
        )
    }

    #[test]
    fn a_handover_cannot_be_aborted_and_keeps_the_keys_until_it_is_finished() {
        let given = after(&planned("100").expect("allowed"), hand_over()).expect("allowed");
        assert_eq!((given.epoch, given.slots.contains(100), given.trim), (6, false, None));
        assert!(given.has_foreign_keys());
        assert_eq!(Record::decode(&given.encode()).as_ref(), Some(&given));
        assert!(after(&given, MoveChange::Abort).is_err());
        assert!(after(&given, MoveChange::Finish(ID)).is_ok_and(|it| it.trim.is_some()));
    }

    #[test]
    fn an_earlier_attempt_hands_nothing_over() {
        for change in [MoveChange::Restart(ID), MoveChange::Abort] {
            let later = after(&planned("100").expect("allowed"), change).expect("allowed");
            assert!(after(&later, hand_over()).is_err());
        }
    }

    #[test]
    fn the_first_slot_stays() {
        assert!(planned("0-5").is_err_and(|why| why.contains("slot 0 stays")));
    }

    #[test]
    fn a_closed_group_accepts_no_slots() {
        let empty = Record::of_added_group(9, 1, 3);
        let accept = || MoveChange::Accept(Incoming { id: ID, slots: slots("100"), source: 0 });
        let receiving = after(&empty, accept()).expect("allowed");
        assert!(after(&receiving, MoveChange::Close).is_err());
        let closed = after(&empty, MoveChange::Close).expect("allowed");
        assert!(after(&closed, accept()).is_err_and(|why| why.contains("being removed")));
        for record in [receiving, closed] {
            assert_eq!(Record::decode(&record.encode()), Some(record));
        }
    }

    #[test]
    fn a_target_gives_up_a_move_alone_only_before_it_has_all_keys() {
        let incoming = Incoming { id: ID, slots: slots("100"), source: 0 };
        let accept = MoveChange::Accept(incoming.clone());
        let receiving = after(&Record::of_added_group(9, 1, 3), accept).expect("allowed");
        let sealed = after(&receiving, MoveChange::Seal(ID)).expect("allowed");
        assert!(after(&sealed, MoveChange::Abandon(0)).is_err_and(|why| why.contains("recover")));
        let alone = after(&receiving, MoveChange::Abandon(0)).expect("allowed");
        assert!(alone.has_abandoned(&incoming) && alone.trim.is_some());
        assert!(after(&alone, MoveChange::Seal(ID)).is_err());
        assert_eq!(Record::decode(&alone.encode()), Some(alone));
    }
}
