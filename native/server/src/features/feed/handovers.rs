//! Where in its log a group has given or taken the slots of a move.
//!
//! The source's position follows its last write to those slots, and the target's precedes its first
//! one, but follows the writes that have copied the keys.

use ferric_commands::Fault;
use ferric_engine::Access;
use ferric_engine::feed::Position;
use ferric_engine::history::Timeline;
use ferric_fields::{Reader, Writer};
use ferric_sharding::{GroupId, SlotSet};

use super::consumers::{self, Consumer};

/// The reserved key. Its value is a list, the newest first, and then the frame of the newest
/// handover that has been dropped.
pub const KEY: &[u8] = b"feed handovers";

const UNREADABLE: Fault = Fault::error("ERR the change feed's list of moves is corrupt");

pub struct Handover {
    pub timeline: Timeline,
    /// The group's epoch afterwards.
    pub epoch: u64,
    pub position: Position,
    /// The number of the move.
    pub id: u64,
    pub source: GroupId,
    pub target: GroupId,
    pub slots: SlotSet,
    /// In the source's feed: a cursor of the target's.
    pub first_cursor: Vec<u8>,
}

impl Handover {
    /// Begins with the frame, so that readers need not decode the handovers that they have passed.
    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.number(self.position.next_frame()).number(self.timeline.0).number(self.epoch);
        out.number(self.id).number(self.source).number(self.target).bytes(&self.first_cursor);
        self.slots.write(&mut out);
        self.position.encode(&mut out.0);
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Option<Handover> {
        let mut input = Reader(bytes.get(size_of::<u64>()..)?);
        Some(Handover {
            timeline: Timeline(input.number()?),
            epoch: input.number()?,
            id: input.number()?,
            source: input.number()?,
            target: input.number()?,
            first_cursor: input.bytes()?.to_vec(),
            slots: SlotSet::read(&mut input)?,
            position: Position::decode(input.0)?,
        })
    }
}

fn frame_of(encoded: &[u8]) -> u64 {
    Reader(encoded).number().unwrap_or(0)
}

fn with_list<T>(
    access: &mut Access<'_>,
    read: impl FnOnce(Vec<&[u8]>, u64) -> Option<T>,
) -> Result<T, Fault> {
    let key = access.reserved_key(KEY);
    let mut locked = access.acquire(&key)?;
    let outcome = match locked.get(&key)? {
        None => read(Vec::new(), 0),
        Some(entry) => {
            let image = entry.image();
            let mut input = Reader(&image);
            input
                .list(Reader::bytes)
                .zip(input.number())
                .and_then(|(all, dropped)| read(all, dropped))
        }
    };
    outcome.ok_or(UNREADABLE)
}

/// The handovers from `frame` on, the newest first. `None` if some of them have been dropped.
pub fn read(access: &mut Access<'_>, frame: u64) -> Result<Option<Vec<Handover>>, Fault> {
    with_list(access, |all, dropped| {
        let later = all.into_iter().take_while(|encoded| frame_of(encoded) >= frame);
        Some(Some(later.map(Handover::decode).collect::<Option<_>>()?).filter(|_| frame > dropped))
    })
}

/// The name of a consumer that has not saved a cursor from after the last handover.
pub fn late_consumer(
    access: &mut Access<'_>,
    timeline: Timeline,
) -> Result<Option<Vec<u8>>, Fault> {
    let last = with_list(access, |all, _| Some(all.first().map_or(0, |it| frame_of(it))))?;
    let is_late = |consumer: &Consumer| {
        consumer.cursor_in(timeline).is_some_and(|it| it.position.next_frame() <= last)
    };
    Ok(consumers::read_as(access, true)?.into_iter().find(is_late).map(|it| it.name))
}

/// The value of [`KEY`] after a further handover.
pub fn list_with(
    access: &mut Access<'_>,
    handover: &Handover,
    max_handovers: usize,
) -> Result<Vec<u8>, Fault> {
    let newest = handover.encode();
    let encode = |earlier: Vec<&[u8]>, dropped: u64| {
        let (all, mut out) = ([&[&newest[..]], &earlier[..]].concat(), Writer::default());
        out.list(&all[..all.len().min(max_handovers)], |out, encoded| _ = out.bytes(encoded));
        out.number(all.get(max_handovers).map_or(dropped, |encoded| frame_of(encoded)));
        out.finish()
    };
    match with_list(access, |earlier, dropped| Some(encode(earlier, dropped))) {
        // The move goes on, and readers of the earlier log get an error.
        Err(Fault::Error(_)) => Ok(encode(Vec::new(), frame_of(&newest) - 1)),
        outcome => outcome,
    }
}
