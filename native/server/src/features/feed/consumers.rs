//! The stored list of named consumers.
//!
//! All of them are one value in the reserved key space, so they are replicated and recovered like
//! data, and compaction finds their pins with one lookup.

use ferric_commands::{Fault, Outcome, Rerun};
use ferric_engine::history::Timeline;
use ferric_engine::{Access, Key, Locked, Lsn, ReadError};
use ferric_values::string;

use super::cursor::Cursor;

pub const KEY: &[u8] = b"feed consumers";
/// The size of the value beyond which it is not handled on an event loop.
const MAX_QUICK_BYTES: usize = 64 << 10;

pub const UNREADABLE: Fault = Fault::error(
    "ERR the list of consumers is corrupt; FERRICSTORE.CONSUMER DEL with any name clears it",
);

pub struct Consumer {
    pub name: Vec<u8>,
    /// The user that created the consumer.
    pub user: Vec<u8>,
    pub cursor: Vec<u8>,
    pub updated_ms: u64,
}

impl Consumer {
    /// The address from which the consumer needs the log; `None` if it followed another timeline.
    pub fn address(&self, timeline: Timeline) -> Option<Lsn> {
        self.cursor_in(timeline).map(|cursor| cursor.position.address())
    }

    pub fn cursor_in(&self, timeline: Timeline) -> Option<Cursor> {
        Cursor::of_stored(&self.cursor).filter(|cursor| cursor.timeline == timeline)
    }

    fn encode(&self, out: &mut Vec<u8>) {
        for field in [&self.name, &self.user, &self.cursor] {
            out.extend_from_slice(&(field.len() as u32).to_le_bytes());
            out.extend_from_slice(field);
        }
        out.extend_from_slice(&self.updated_ms.to_le_bytes());
    }

    fn decode(bytes: &mut &[u8]) -> Option<Consumer> {
        let mut field = || {
            let len = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
            bytes.split_off(..len as usize).map(<[u8]>::to_vec)
        };
        let (name, user, cursor) = (field()?, field()?, field()?);
        let updated_ms = u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?);
        Some(Consumer { name, user, cursor, updated_ms })
    }
}

/// Reads all consumers, sorted by name. Only for threads that may block.
pub(super) fn read(access: &mut Access<'_>) -> Result<Vec<Consumer>, Fault> {
    read_as(access, true)
}

pub fn read_as(access: &mut Access<'_>, long: bool) -> Result<Vec<Consumer>, Fault> {
    let key = access.reserved_key(KEY);
    load(&mut access.acquire(&key)?, &key, long)
}

pub fn load(
    locked: &mut Locked<'_, '_>,
    key: &Key<'_>,
    long: bool,
) -> Result<Vec<Consumer>, Fault> {
    let mut bytes = match locked.get(key) {
        Err(ReadError::Damaged) => return Err(UNREADABLE),
        entry => entry?.map_or(&[][..], |entry| entry.value),
    };
    if bytes.len() > MAX_QUICK_BYTES && !long {
        return Err(Fault::Rerun(Rerun::Long));
    }
    let mut consumers = Vec::new();
    while !bytes.is_empty() {
        consumers.push(Consumer::decode(&mut bytes).ok_or(UNREADABLE)?);
    }
    Ok(consumers)
}

pub fn store(locked: &mut Locked<'_, '_>, key: &Key<'_>, consumers: &[Consumer]) -> Outcome {
    let mut bytes = Vec::new();
    consumers.iter().for_each(|consumer| consumer.encode(&mut bytes));
    Ok(if bytes.is_empty() {
        locked.delete(key)
    } else {
        locked.put(key, string::meta(0), &bytes)
    }?)
}
