//! The result of recovery: the indexes and the keyspace table.

use std::sync::Arc;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;

use crate::base::deferred_free::DeferredFree;
use crate::format::address::{Region, region};
use crate::format::spaces::{HIDDEN, SpaceTable, is_hidden};
use crate::keyspace::cache::Cache;
use crate::keyspace::cache::chunks::Chunks;
use crate::keyspace::chains::HeapGauge;
use crate::keyspace::index::Index;
use crate::keyspace::shard::{Shard, Space};
use crate::log::expiry_mark::Marks;
use crate::store::options::Options;

/// The number of index entries that justifies a thread.
const ENTRIES_PER_THREAD: u64 = 1024;

/// The indexes of one shard, by keyspace generation.
pub(crate) type Parts = HashMap<u32, Index>;

/// The state at the end of the log, as far as it has been read.
pub(crate) struct State {
    /// One for each shard.
    pub parts: Vec<Parts>,
    /// The table of key spaces that was logged last.
    pub table: SpaceTable,
    /// Highest sequence number.
    pub sequence: u64,
    /// Records read from the log, or from hints.
    pub replayed: u64,
    /// An intact keyspace table had a format that this version cannot read.
    pub unreadable: bool,
    /// Which keys had expired.
    pub expiry_marks: Marks,
    pub deferred_free: DeferredFree,
}

/// The recovered state in the form that an open store uses.
pub(crate) struct Finished {
    pub shards: Vec<Shard>,
    pub next_space: u32,
    pub logged_spaces: SpaceTable,
}

impl State {
    pub(crate) fn new(parts: Vec<Parts>, deferred_free: DeferredFree) -> State {
        let table = SpaceTable::first(0);
        let expiry_marks = Marks::default();
        State {
            parts,
            table,
            sequence: 0,
            replayed: 0,
            unreadable: false,
            expiry_marks,
            deferred_free,
        }
    }

    /// Applies a logged keyspace table, which must be the newest so far.
    pub(crate) fn set_table(&mut self, value: &[u8]) {
        match SpaceTable::decode(value) {
            Some(table) => self.table = table,
            None => self.unreadable = true,
        }
    }

    /// The keyspaces that exist at the end of the log.
    ///
    /// # Errors
    /// The store has more keyspaces than configured, which would be unreachable, or its keyspace
    /// table is invalid.
    pub(crate) fn verify_spaces(&self, options: &Options) -> Result<SpaceTable, String> {
        if self.unreadable {
            return Err("this version cannot read the store's database table".into());
        }
        let wanted = usize::from(options.spaces);
        if self.table.ids.len() > wanted {
            return Err(format!(
                "the store has {} databases; it cannot be opened with {wanted}",
                self.table.ids.len()
            ));
        }
        let mut table = self.table.clone();
        // These ids are the same at each start, until a flush or swap logs them.
        while table.ids.len() < wanted {
            table.ids.push(table.next);
            table.next += 1;
        }
        // Ids that were never logged may be assigned to other keyspaces, so they must have no keys.
        let is_beyond = |id: u32| id >= table.next && !is_hidden(id);
        let beyond = |parts: &Parts| parts.iter().any(|(&id, it)| is_beyond(id) && it.len() > 0);
        if self.parts.iter().any(beyond) {
            return Err(format!("the store has keys in more than {wanted} databases"));
        }
        Ok(table)
    }

    /// Builds the shards.
    ///
    /// # Errors
    /// As for [`State::verify_spaces`].
    pub(crate) fn finish(
        self,
        options: &Options,
        shift: u32,
        chunks: &Arc<Chunks>,
        heap: &HeapGauge,
    ) -> Result<Finished, String> {
        let table = self.verify_spaces(options)?;
        let ids: Vec<u32> = table.ids.iter().copied().chain(HIDDEN).collect();
        let deferred_free = &self.deferred_free;
        let entries = self.parts.iter().flat_map(Parts::values).map(Index::len).sum();
        let shards = in_parallel(self.parts, entries, |parts| {
            let shard = Shard::new(shift, Cache::new(Arc::clone(chunks), 0));
            with_spaces(shard, parts, &ids, deferred_free, heap)
        });
        Ok(Finished { shards, next_space: table.next, logged_spaces: self.table })
    }
}

/// Adds the keyspaces `ids` to a shard and counts their entries. Flushed keyspaces are dropped.
fn with_spaces(
    mut shard: Shard,
    mut parts: Parts,
    ids: &[u32],
    deferred_free: &DeferredFree,
    heap: &HeapGauge,
) -> Shard {
    for &id in ids {
        let mut space = Space::new(id, deferred_free, heap);
        if let Some(index) = parts.remove(&id) {
            shard.used_spaces.set(shard.spaces.len(), index.bytes() > 0);
            space.index = index;
        }
        for slot in (0..space.index.tables()).flat_map(|table| space.index.entries(table)) {
            match region(slot.address()) {
                Region::Chain => space.chains.add_unresolved(),
                _ => shard.live.add(slot.address(), slot, slot.weight()),
            }
            space.ends.add(slot);
        }
        shard.spaces.push(space);
    }
    shard
}

/// Number of threads that recovery uses for work on shards.
pub(crate) fn threads(shards: usize) -> usize {
    shards.min(thread::parallelism())
}

/// Does `work` for each item, on as many threads as their `entries` of the index justify. The
/// results are in the order of the items.
pub(crate) fn in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    entries: u64,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = entries.div_ceil(ENTRIES_PER_THREAD).min(threads(items.len()) as u64);
    let mut results: Vec<Option<R>> = items.iter().map(|_| None).collect();
    let places = Mutex::new(items.into_iter().zip(results.iter_mut()));
    let work_on_all = || {
        loop {
            let next = places.lock().next();
            let Some((item, place)) = next else { return };
            *place = Some(work(item));
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads {
            scope.spawn(work_on_all);
        }
        work_on_all();
    });
    drop(places);
    results.into_iter().map(|result| result.expect("each item was worked on")).collect()
}
