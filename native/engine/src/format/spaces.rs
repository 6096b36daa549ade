//! The table of key spaces, which holds the generation of each.

use ferric_runtime::random::HashSet;

use crate::format::record::u32_at;

/// Upper bound of generations. It leaves headroom, because each key space of a store that has never
/// logged its table takes one more.
const MAX_SPACE_ID: u32 = u32::MAX - (u16::MAX as u32);

/// The generation of the reserved key space, which follows those of the caller. It holds data of
/// the server itself, outside all databases. It cannot be emptied or exchanged, so no table names
/// it, and its generation does not depend on the number of other spaces.
pub(crate) const RESERVED: u32 = u32::MAX;

/// The generation of the key space of [pages](crate::store::pages), which follows the reserved one
/// and is as permanent.
pub(crate) const PAGES: u32 = u32::MAX - 1;

/// The key spaces that every store has after those of its caller, in this order.
pub(crate) const HIDDEN: [u32; 2] = [RESERVED, PAGES];

/// Whether a generation is that of a hidden key space.
pub(crate) fn is_hidden(id: u32) -> bool {
    HIDDEN.contains(&id)
}

/// The generation of each key space. The value of a `Spaces` record is `next`, then the ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SpaceTable {
    pub next: u32,
    pub ids: Vec<u32>,
}

impl SpaceTable {
    /// The table of a new store.
    pub(crate) fn first(spaces: u16) -> SpaceTable {
        SpaceTable { next: u32::from(spaces), ids: (0..u32::from(spaces)).collect() }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut numbers = Vec::with_capacity(1 + self.ids.len());
        numbers.push(self.next.to_le_bytes());
        numbers.extend(self.ids.iter().map(|id| id.to_le_bytes()));
        numbers.into_flattened()
    }

    /// Decodes a table; `None` if it is invalid.
    pub(crate) fn decode(value: &[u8]) -> Option<SpaceTable> {
        if value.len() < 4 || !value.len().is_multiple_of(4) {
            return None;
        }
        let mut numbers = value.as_chunks::<4>().0.iter().map(|bytes| u32_at(bytes, 0));
        let table = SpaceTable { next: numbers.next()?, ids: numbers.collect() };
        let distinct: HashSet<u32> = table.ids.iter().copied().collect();
        let valid = table.next <= MAX_SPACE_ID
            && distinct.len() == table.ids.len()
            && table.ids.iter().all(|&id| id < table.next);
        valid.then_some(table)
    }
}

/// Which keyspaces a SPACES record has emptied of keys. It is that record's tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Flush {
    /// Some of them.
    Some = 1,
    /// All of them.
    All = 2,
}
