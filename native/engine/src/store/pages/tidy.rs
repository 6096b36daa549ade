//! Spills pages and merges slices for values that are not being changed: those of an earlier
//! format, those that were restored whole, and those that fitted while there was more memory.

use std::time::Duration;

use ferric_runtime::time;

use super::worker::{Retry, with_retries};
use crate::keyspace::chains::Chain;
use crate::store::core::Core;

/// Chains examined per round, and per hold of a shard's lock.
const MAX_SCANNED_CHAINS: usize = 2048;
const CHAINS_PER_LOCK: usize = 256;
/// Time that a round spends on writing pages, so that collecting is not held up.
const MAX_WRITE_TIME: Duration = Duration::from_millis(200);
/// Bytes spilled per hold of a shard's lock, and the unsynced bytes above which a step waits for
/// the disk.
const STEP_BYTES: usize = 256 << 10;
const MAX_UNDURABLE: u64 = 2 << 20;

/// Walks through all chains of the store.
#[derive(Default)]
pub(super) struct Cursor {
    /// A key space's part of a shard, counted through all shards.
    part: usize,
    handle: usize,
}

impl Cursor {
    /// Continues for one round, or with `all` through every chain. True if work is left.
    pub(super) fn advance(&mut self, core: &Core, all: bool) -> bool {
        let (spaces, began) = (usize::from(core.reserved_space()), time::now());
        if all {
            *self = Cursor::default();
        }
        let (mut scanned, mut parts) = (0, 0);
        while parts < core.keyspace.shards().len() * spaces && (all || scanned < MAX_SCANNED_CHAINS)
        {
            let (number, space) = (self.part / spaces, self.part % spaces);
            let shard = core.keyspace.shards()[number].read();
            let chains = &shard.spaces[space].chains;
            let handles = self.handle..chains.handles().min(self.handle + CHAINS_PER_LOCK);
            let is_last = handles.end == chains.handles();
            // A table has fewer than 2^32 chains.
            let found = handles.clone().filter_map(|handle| chains.get(handle as u32));
            let due: Vec<_> =
                found.filter(|it| is_due(core, it)).map(|it| it.key.clone()).collect();
            drop(shard);
            for name in due {
                // A value that cannot be written now has another turn later.
                while step(core, space as u16, &name).unwrap_or(false) {
                    if !all && time::since(began) > MAX_WRITE_TIME {
                        return true;
                    }
                }
            }
            scanned += handles.len() + 1;
            self.handle = handles.end;
            if is_last {
                (self.part, self.handle) =
                    ((self.part + 1) % (core.keyspace.shards().len() * spaces), 0);
                parts += 1;
            }
        }
        false
    }
}

fn is_due(core: &Core, chain: &Chain) -> bool {
    let Some(object) = chain.object.as_deref() else { return false };
    let is_fragmented = object.paged().is_some_and(|it| core.is_fragmented(&it.footprint()));
    is_fragmented || core.is_spill_due(object)
}

/// Writes some pages of a value; false if it needs none.
fn step(core: &Core, space: u16, name: &[u8]) -> Result<bool, Retry> {
    if core.log.undurable() > MAX_UNDURABLE {
        core.log.await_durable(core.log.written()).map_err(|_| Retry)?;
    }
    with_retries(core, |access| {
        let key = access.key(space, core.shard_of(name), name);
        let mut locked = access.acquire(&key).map_err(crate::ReadError::from)?;
        Ok(locked.spill(&key, STEP_BYTES)? || locked.merge_slices(&key)?)
    })
}
