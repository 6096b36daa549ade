//! The keys of a run. Sets of keys are words with one bit for each.

use ferric_sharding::{SLOTS, SlotSet};

pub const KEYS: u64 = 64;
/// The key of a group's record. The ID of a write to it is an index into the ledger's records.
pub const RECORD: u64 = KEYS;
/// The key of a target's checkpoint, which is the ID of a write to it.
pub const CHECKPOINT: u64 = KEYS + 1;
/// Set in the ID of a write that copies a value for a move.
pub const COPIED: u64 = 1 << 62;
/// The ID of a write that deletes its key, and the value of a key that does not exist.
pub const ABSENT: u64 = 0;
/// Moves take whole blocks of slots. A block has one key in its first slot, and one in its last.
pub const BLOCKS: u16 = KEYS as u16 / 2;
const BLOCK_SLOTS: u16 = SLOTS / BLOCKS;

pub fn slot_of(key: u64) -> u16 {
    let key = key as u16;
    key / 2 * BLOCK_SLOTS + key % 2 * (BLOCK_SLOTS - 1)
}

pub fn keys_in(slots: &SlotSet) -> u64 {
    (0..KEYS).map(|key| u64::from(slots.contains(slot_of(key))) << key).sum()
}

pub fn has(keys: u64, key: u64) -> bool {
    keys >> key & 1 == 1
}

pub fn list(keys: u64) -> Vec<u64> {
    (0..KEYS).filter(|key| has(keys, *key)).collect()
}

pub fn blocks_in(slots: &SlotSet) -> Vec<u16> {
    (0..BLOCKS).filter(|block| slots.contains(block * BLOCK_SLOTS)).collect()
}

pub fn slots_of(blocks: &[u16]) -> SlotSet {
    blocks.iter().flat_map(|block| block * BLOCK_SLOTS..(block + 1) * BLOCK_SLOTS).collect()
}
