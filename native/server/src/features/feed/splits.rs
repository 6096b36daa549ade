//! Where in its log a group has lost slots in a split of release 0.2.0 or 0.3.0.
//!
//! A split's position is the end of the log when its slots were frozen. Both groups have that
//! frame, and no reader runs while slots are frozen. So the parent's feed has the moved keys
//! exactly up to there, and the new group's feed from there on.

use ferric_commands::{Fault, Outcome};
use ferric_engine::Access;
use ferric_engine::feed::Position;
use ferric_engine::history::Timeline;
use ferric_sharding::SlotSet;
use ferric_values::string;

const KEY: &[u8] = b"feed splits";
const UNREADABLE: Fault = Fault::error("ERR the change feed's list of splits is corrupt");

pub struct Split {
    /// The timelines of the parent and, from the handover on, of the new group.
    pub parent: Timeline,
    pub child: Timeline,
    pub slots: SlotSet,
    pub position: Position,
}

impl Split {
    /// False if the split is in progress or was aborted, given the group's slots just after it.
    pub(crate) fn has_left(&self, own: &SlotSet) -> bool {
        self.slots.intersection(own).is_empty()
    }

    fn decode(bytes: &mut &[u8]) -> Option<Split> {
        let mut number = || Some(u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?));
        let (parent, child) = (Timeline(number()?), Timeline(number()?));
        let mut field = || {
            let len = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
            bytes.split_off(..len as usize)
        };
        let slots = str::from_utf8(field()?).ok()?.parse().ok()?;
        Some(Split { parent, child, slots, position: Position::decode(field()?)? })
    }
}

/// From the oldest to the newest. Each but the last has made a group, which bounds their number.
pub fn read(access: &mut Access<'_>) -> Result<Vec<Split>, Fault> {
    let key = access.reserved_key(KEY);
    let value = access.acquire(&key)?.get(&key)?.map(|entry| entry.image().into_owned());
    let (mut bytes, mut splits) = (value.as_deref().unwrap_or_default(), Vec::new());
    while !bytes.is_empty() {
        splits.push(Split::decode(&mut bytes).ok_or(UNREADABLE)?);
    }
    Ok(splits)
}

pub fn clear(access: &mut Access<'_>) -> Outcome {
    let key = access.reserved_key(KEY);
    Ok(access.acquire(&key)?.put(&key, string::meta(0), &[])?)
}
