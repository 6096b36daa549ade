//! The slots that a group's feed covers over time, derived backward from those that it has now.

use std::cmp::Reverse;

use ferric_commands::Fault;
use ferric_commands::slot::slot_of;
use ferric_engine::Access;
use ferric_engine::feed::FeedError;
use ferric_engine::sort::sort_by_key;
use ferric_sharding::{Record, SlotSet};

use super::cursor::fault_of;
use super::handovers::{self, Handover};
use super::splits::{self, Split};

/// A change of the group's slots.
pub enum Turn {
    /// Of release 0.2.0 or 0.3.0.
    Split(Split),
    Move(Handover),
    /// The move of a split, in its source.
    SplitOff(Handover),
    /// The same in its new group, whose feed begins there without an event.
    Origin(Handover),
}

pub struct Coverage {
    own: SlotSet,
    /// The newest first, each with the slots that the group had before it.
    turns: Vec<(Turn, SlotSet)>,
}

impl Turn {
    fn of(handover: Handover, record: &Record) -> Turn {
        if record.children.contains(&(handover.target, handover.id)) {
            Turn::SplitOff(handover)
        } else if record.origin != 0 && record.origin == handover.id {
            Turn::Origin(handover)
        } else {
            Turn::Move(handover)
        }
    }

    /// The first frame after it.
    fn frame(&self) -> u64 {
        match self {
            Turn::Split(split) => split.position.next_frame(),
            Turn::Move(it) | Turn::SplitOff(it) | Turn::Origin(it) => it.position.next_frame(),
        }
    }
}

impl Coverage {
    /// That from `frame` on. `None` if the feed has always covered all slots.
    pub fn read(
        access: &mut Access<'_>,
        record: &Record,
        frame: u64,
    ) -> Result<Option<Coverage>, Fault> {
        if record.epoch == 0 {
            return Ok(None);
        }
        let timeline = access.timeline();
        let moves = handovers::read(access, frame)?.ok_or_else(|| fault_of(FeedError::Missing))?;
        let moves =
            moves.into_iter().filter(|it| it.timeline == timeline && it.epoch <= record.epoch);
        let splits = splits::read(access)?.into_iter().filter(|it| it.parent == timeline);
        let moves = moves.map(|handover| Turn::of(handover, record));
        let mut all: Vec<Turn> = moves.chain(splits.map(Turn::Split)).collect();
        all.retain(|turn| turn.frame() >= frame);
        sort_by_key(&mut all, |turn| Reverse(turn.frame()));
        let (mut slots, mut turns) = (record.slots.clone(), Vec::new());
        for turn in all {
            slots = match &turn {
                Turn::Split(split) if !split.has_left(&slots) => continue,
                Turn::Split(split) => slots.union(&split.slots),
                Turn::Move(moved) if moved.source == record.id => slots.union(&moved.slots),
                Turn::SplitOff(moved) => slots.union(&moved.slots),
                Turn::Move(moved) | Turn::Origin(moved) => slots.without(&moved.slots),
            };
            turns.push((turn, slots.clone()));
        }
        Ok(Some(Coverage { own: record.slots.clone(), turns }))
    }

    /// The slots that belonged to this group when the frame was written.
    pub fn slots_at(&self, frame: u64) -> &SlotSet {
        let later = self.turns.partition_point(|(turn, _)| frame < turn.frame());
        self.turns[..later].last().map_or(&self.own, |(_, before)| before)
    }

    pub fn has(&self, key: &[u8], frame: u64) -> bool {
        self.slots_at(frame).contains(slot_of(key))
    }

    /// The change that lies just before this frame, if it has an event.
    pub fn turn_before(&self, frame: u64) -> Option<&Turn> {
        let mut turns = self.turns.iter().map(|(turn, _)| turn);
        turns.rfind(|turn| turn.frame() == frame && !matches!(turn, Turn::Origin(_)))
    }
}
