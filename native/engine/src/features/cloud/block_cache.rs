//! The disk cache: blocks of remote segments in one unlinked file, which disappears with the
//! process. Each block's checksum is kept in memory, so a failed write, a bad disk or a slot that
//! is reused during a read all count as a miss.

use std::io::Result;
use std::sync::Arc;

use ferric_io::File;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::format::names::NEW_CACHE;
use crate::format::stub::create_afresh;
use crate::log::Files;

/// Neighboring records are unrelated, so longer blocks would mostly waste the cache.
const MAX_BLOCK: u64 = 64 << 10;
const BLOCKS_PER_SEGMENT: u64 = 16;

/// A segment's cache key, and the number of a block in it.
pub(super) type BlockId = (u64, u64);

#[derive(Clone, Copy)]
struct Slot {
    block: BlockId,
    crc: u32,
    /// Read since the clock's hand last passed.
    is_recent: bool,
}

#[derive(Default)]
struct State {
    file: Option<Arc<dyn File>>,
    slots: Vec<Slot>,
    by_block: HashMap<BlockId, usize>,
    hand: usize,
    capacity: usize,
}

impl State {
    /// Gives a slot to a block, by the clock algorithm once all are taken.
    fn assign(&mut self, slot: Slot) -> usize {
        let at = if self.slots.len() < self.capacity {
            self.slots.push(slot);
            self.slots.len() - 1
        } else {
            loop {
                self.hand = (self.hand + 1) % self.slots.len();
                if !std::mem::take(&mut self.slots[self.hand].is_recent) {
                    break;
                }
            }
            let old = std::mem::replace(&mut self.slots[self.hand], slot);
            self.by_block.remove(&old.block);
            self.hand
        };
        self.by_block.insert(slot.block, at);
        at
    }
}

pub(super) struct BlockCache {
    pub block_len: u64,
    state: Mutex<State>,
    /// Held while the file has its temporary name.
    creating: Mutex<()>,
}

impl BlockCache {
    pub(super) fn new(segment_size: u64) -> BlockCache {
        let block_len = MAX_BLOCK.min(segment_size / BLOCKS_PER_SEGMENT);
        BlockCache { block_len, state: Mutex::default(), creating: Mutex::default() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.state.lock().slots.len() as u64 * self.block_len
    }

    pub(super) fn capacity(&self) -> u64 {
        self.state.lock().capacity as u64 * self.block_len
    }

    /// A file cannot shrink, so a cache that is too large is emptied.
    pub(super) fn set_capacity(&self, bytes: u64) {
        let (capacity, mut state) = ((bytes / self.block_len) as usize, self.state.lock());
        state.capacity = capacity;
        if state.slots.len() > capacity {
            let old = std::mem::replace(&mut *state, State { capacity, ..State::default() });
            drop(state);
            drop(old);
        }
    }

    /// Fills `buf`, which must have the block's length, if the cache has the block.
    pub(super) fn read(&self, block: BlockId, buf: &mut [u8]) -> bool {
        let mut state = self.state.lock();
        let (Some(&at), Some(file)) = (state.by_block.get(&block), state.file.clone()) else {
            return false;
        };
        state.slots[at].is_recent = true;
        let crc = state.slots[at].crc;
        drop(state);
        file.read_exact_at(buf, at as u64 * self.block_len).is_ok() && crc32c::crc32c(buf) == crc
    }

    /// Adds a block, or writes it again.
    pub(super) fn insert(&self, files: &Files, block: BlockId, bytes: &[u8]) -> Result<()> {
        let slot = Slot { block, crc: crc32c::crc32c(bytes), is_recent: false };
        self.create_file(files)?;
        let mut state = self.state.lock();
        let Some(file) = state.file.clone().filter(|_| state.capacity > 0) else { return Ok(()) };
        let at = match state.by_block.get(&block) {
            Some(&at) => at,
            None => state.assign(slot),
        };
        state.slots[at].crc = slot.crc;
        drop(state);
        file.write_all_at(bytes, at as u64 * self.block_len)
    }

    fn create_file(&self, files: &Files) -> Result<()> {
        let _creating = self.creating.lock();
        let is_needed = |state: &State| state.file.is_none() && state.capacity > 0;
        if is_needed(&self.state.lock()) {
            let path = files.dir.join(NEW_CACHE);
            let file = create_afresh(&*files.io, &path)?;
            files.io.remove(&path)?;
            self.state.lock().file = Some(file);
        }
        Ok(())
    }
}
