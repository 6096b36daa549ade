//! The entries of a store that does not change, in the order of their records on disk.

use super::Access;
use crate::format::address::disk_record;
use crate::format::error::ReadError;
use crate::keyspace::index::Slot;
use crate::keyspace::missing::Part;
use crate::keyspace::shard::Space;

/// Identifies an entry, whether or not its value is in memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogOrderEntry {
    /// Address of the entry's newest record.
    address: u64,
    shard: u16,
    hash: u32,
}

impl Access<'_> {
    /// The address of an entry's newest record.
    pub(super) fn newest_record(&self, space: &Space, slot: Slot) -> u64 {
        match space.chains.of_slot(slot) {
            Some((_, chain)) => chain.records.newest().address(),
            None => disk_record(self.core.origin(slot, &self.guard)),
        }
    }

    /// The first `limit` entries of a key space after `after`, in order.
    pub(crate) fn next_in_log_order(
        &self,
        space: u16,
        after: Option<LogOrderEntry>,
        limit: usize,
    ) -> Vec<LogOrderEntry> {
        let (mut found, mut bound) = (Vec::new(), None);
        for shard in self.every_shard() {
            let locked = self.core.keyspace.shards()[usize::from(shard)].read();
            let space = &locked.spaces[usize::from(space)];
            for slot in (0..space.index.tables()).flat_map(|table| space.index.entries(table)) {
                let address = self.newest_record(space, slot);
                let entry = LogOrderEntry { address, shard, hash: slot.hash() };
                if Some(entry) <= after || bound.is_some_and(|bound| entry >= bound) {
                    continue;
                }
                found.push(entry);
                if found.len() >= 2 * limit {
                    bound = Some(*found.select_nth_unstable(limit).1);
                    found.truncate(limit);
                }
            }
        }
        found.sort_unstable();
        found.truncate(limit);
        found
    }

    /// The key of an entry, or `None` if it has expired. A cold record is noted as missing.
    pub(crate) fn name_at(
        &mut self,
        space: u16,
        at: LogOrderEntry,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let core = self.core;
        let shard = core.keyspace.shards()[usize::from(at.shard)].read();
        let (entries, mut found) = (&shard.spaces[usize::from(space)], None);
        entries.index.find(at.hash, |slot| {
            found = Some(slot).filter(|slot| self.newest_record(entries, *slot) == at.address);
            found.is_some()
        });
        let slot = found.ok_or(ReadError::Damaged)?;
        let (entry, mut name) = (self.entry_of(&shard, at.shard, space, slot, Part::Value)?, None);
        self.visit(slot, entry, &mut |key, _| name = Some(key.to_vec()));
        Ok(name)
    }
}
