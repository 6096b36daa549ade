//! Counting and listing the keys as they are on disk, while the log holds writes that found no
//! space. The index already shows those writes, so their effects are undone for the reader.

use std::sync::Arc;

use ferric_runtime::random::HashMap;

use super::{Access, Key, Locked};
use crate::Lsn;
use crate::format::error::Contended;
use crate::format::meta::Meta;
use crate::keyspace::index::Slot;
use crate::keyspace::shard::{Listed, ListingChange, Space};

/// More changes than this are undone only on a thread that may block.
const MAX_QUICK_CHANGES: usize = 1000;

/// A key whose newest record is not durable.
#[derive(Clone, Copy)]
pub(super) struct UnstoredKey {
    /// The key as it is on disk; `None` if it does not exist there.
    pub stored: Option<Listed>,
    pub is_in_index: bool,
}

/// Such keys of one key space of a shard.
pub(super) type UnstoredKeys = HashMap<Box<[u8]>, UnstoredKey>;

/// The state of a command that lists durable keys.
#[derive(Default)]
pub(super) struct DurableKeys {
    /// The keys of the part that was used last, which a scan needs for each of its chunks.
    last: Option<(PartVersion, Arc<UnstoredKeys>)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct PartVersion {
    shard: u16,
    /// The generation of the key space.
    space: u32,
    changes: u64,
    durable: Lsn,
}

impl Access<'_> {
    /// While the log holds a write that found no space, lets the running command count, scan and
    /// draw the keys as they are on disk, until [`Access::end_command`]. Its reply then need not
    /// wait for that write. Does nothing unless `seen`, the position that the client's earlier
    /// replies depend on, is durable. The command must not write, or open a transaction.
    pub fn list_durable_keys(&mut self, seen: Lsn) {
        let log = &self.core.log;
        if log.admission.is_stuck() && seen <= log.durable() {
            self.durable_keys = Some(Box::default());
        }
    }

    /// Makes the replies depend on all writes that a count or scan may have seen.
    pub(super) fn depend_on_listing(&mut self) {
        if self.durable_keys.is_none() {
            self.depend_on_tail();
        }
    }

    /// The keys of a locked shard's key space that the running command must see as they are on
    /// disk; `None` if it sees all as they are in the index.
    #[inline]
    pub(super) fn unstored_keys(
        &mut self,
        shard: u16,
        space: &Space,
    ) -> Result<Option<Arc<UnstoredKeys>>, Contended> {
        let Some(state) = &self.durable_keys else { return Ok(None) };
        // The keys of a flushed key space are gone from memory, so a flush cannot be undone.
        self.depends = self.depends.max(space.lsn);
        let (changes, durable) = (space.listing.version(), self.core.log.durable());
        let version = PartVersion { shard, space: space.id, changes, durable };
        if let Some((_, keys)) = state.last.as_ref().filter(|(known, _)| *known == version) {
            return Ok(Some(Arc::clone(keys)));
        }
        if !self.blocking && space.listing.since(durable).nth(MAX_QUICK_CHANGES).is_some() {
            return Err(Contended);
        }
        let keys = Arc::new(self.undo(space, durable));
        self.durable_keys =
            Some(Box::new(DurableKeys { last: Some((version, Arc::clone(&keys))) }));
        Ok(Some(keys))
    }

    fn undo(&self, space: &Space, durable: Lsn) -> UnstoredKeys {
        let mut keys = UnstoredKeys::default();
        for change in space.listing.since(durable) {
            // A record that has left memory has become durable meanwhile.
            let Some(record) = self.core.record(change.address, &self.guard) else { continue };
            // SAFETY: the caller holds the lock of the record's shard, and the key is copied.
            let (key, _) = unsafe { record.content(&record.header()) };
            let is_key = |slot: Slot| match self.core.record(slot.address(), &self.guard) {
                Some(record) => record.has_key(key),
                None => space.chains.of_slot(slot).is_some_and(|(_, chain)| *chain.key == *key),
            };
            keys.entry(key.into()).or_insert_with(|| UnstoredKey {
                stored: change.before,
                is_in_index: space.index.find(self.core.hash(key), is_key).is_some(),
            });
        }
        keys
    }

    /// Notes that the record at `address` has changed a key's metadata, or created or deleted it.
    // Every `SET` calls it, and the call would cost 3 % of its instructions.
    #[inline(always)]
    pub(super) fn note_listing(
        &self,
        space: &mut Space,
        key: &Key<'_>,
        address: u64,
        before: Option<Meta>,
        after: Option<Meta>,
    ) {
        let before = before.map(Listed::of);
        if before != after.map(Listed::of) {
            space.listing.push(ListingChange { address, before }, || self.core.log.durable());
            if space.listers.are_any() {
                space.listers.note(key.bytes, after.map(Meta::end));
            }
        }
    }
}

impl Locked<'_, '_> {
    /// [`Access::note_listing`] in the key's shard.
    pub(super) fn note_listing(
        &mut self,
        key: &Key<'_>,
        address: u64,
        before: Option<Meta>,
        after: Option<Meta>,
    ) {
        let (access, shard) = self.parts(key);
        access.note_listing(&mut shard.spaces[usize::from(key.space)], key, address, before, after);
    }
}
