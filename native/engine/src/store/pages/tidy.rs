//! Writes the pages that commands have not: those that need the disk first, and those of values
//! that are not being changed, such as values that fitted while there was more memory.

use std::time::Duration;

use ferric_runtime::time;

use super::worker::{Retry, limit_undurable, with_retries};
use super::{Due, Urgency};
use crate::keyspace::chains::Chain;
use crate::store::core::Core;

/// Chains examined per round, and per hold of a shard's lock.
const MAX_SCANNED_CHAINS: usize = 2048;
const CHAINS_PER_LOCK: usize = 256;
/// Time that a round spends on writing pages, so that collecting is not held up.
const MAX_WRITE_TIME: Duration = Duration::from_millis(200);
/// Bytes of pages written per hold of a shard's lock.
const STEP_BYTES: usize = 256 << 10;

/// Walks through all chains of the store.
#[derive(Default)]
pub(super) struct Cursor {
    /// A key space's part of a shard, counted through all shards.
    part: usize,
    handle: usize,
}

impl Cursor {
    /// Continues for one round, or with `all` through every chain. Values that need a conversion
    /// are passed to `convert`. True if work is left.
    pub(super) fn advance(&mut self, core: &Core, all: bool, convert: &mut dyn FnMut(Due)) -> bool {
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
            let (id, mut due) = (shard.spaces[space].id, Vec::new());
            for chain in found.filter(|it| is_due(core, it)) {
                let value = Due { space: id, shard: number as u16, name: chain.key.clone() };
                due.push((core.is_conversion_due(chain), value));
            }
            drop(shard);
            for (converts, value) in due {
                if converts {
                    convert(value);
                    continue;
                }
                // A value that cannot be written now has another turn later.
                while step(core, &value, Urgency::Due).unwrap_or(false) {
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
    is_fragmented || core.needs_pages(chain)
}

/// Writes some pages of a value; false if it needs none. Changes are written back only if that is
/// at least as urgent as `urgency`.
pub(super) fn step(core: &Core, value: &Due, urgency: Urgency) -> Result<bool, Retry> {
    limit_undurable(core).map_err(|_| Retry)?;
    with_retries(core, |access| {
        let Some((mut locked, key)) = access.acquire_due(value)? else { return Ok(false) };
        Ok(locked.spill(&key, STEP_BYTES)?
            || locked.urgency(&key)? >= urgency && locked.write_back(&key, STEP_BYTES, true)?
            || locked.merge_slices(&key)?)
    })
}

/// Writes a value's changes back on a writer's thread, until the background can do the rest.
pub(crate) fn help_write_back(core: &Core, value: &Due) {
    while step(core, value, Urgency::Overdue).unwrap_or(false) {}
}
