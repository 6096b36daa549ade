//! Inserting fetched records into the read cache of their shard.

use std::borrow::Cow;
use std::io::Error;
use std::sync::Arc;
use std::time::Duration;
use std::vec;

use crossbeam_epoch as epoch;
use ferric_runtime::thread;

use crate::format::record::compressed::decompress;
use crate::format::record::{Header, Kind, MAX_VALUE, View};
use crate::format::spaces::RESERVED;
use crate::keyspace::cache::{Candidate, Moved};
use crate::keyspace::chains::{BaseHold, ColdValue, RewriteOutcome};
use crate::keyspace::fetch::{ColdRef, Destination, Extent, Job, ReadHandler, Waiter, after_all};
use crate::keyspace::missing::Missing;
use crate::keyspace::shard::{CorruptValue, Shard, Space};
use crate::log::FileLocation;
use crate::log::remote_file::{RemoteFile, is_unavailable};
use crate::store::core::Core;

/// Attempts to insert a record into a cache that must evict a lot for it, or whose old memory is
/// still being read. After that, the record is fetched again on the next request.
const MAX_TRIES: u32 = 64;
/// The first attempts run without a pause: they only make space.
const YIELD_TRIES: u32 = 8;
/// The next attempts each wait `PAUSE` for readers. On a busy machine a reader may be descheduled,
/// and without the wait other commands would repeat their fetches uselessly. The last attempts
/// allocate more memory.
const SLEEP_TRIES: u32 = 40;
const PAUSE: Duration = Duration::from_millis(1);
/// Beyond this bound on its length, a remote record's exact length is looked up before it is read.
const LONG_REMOTE_RECORD: u32 = 64 << 10;

impl ReadHandler for Core {
    fn locate(&self, address: u64) -> Option<FileLocation> {
        let mut place = self.log.segments.on_disk(address)?;
        // A merged segment's file ends with its last frame, and a backup's where the log ended.
        // That may be before the size bound of the last record.
        place.end = place.end.min(place.file.len().ok()?);
        Some(place)
    }

    fn extent(&self, cold: &ColdRef) -> Option<Extent> {
        if cold.to == Destination::Name {
            return self.name_extent(cold);
        }
        let place = self.locate(cold.address)?;
        self.count_read_of(cold);
        self.prefetch_entry(cold);
        let Some(remote) = RemoteFile::of(&*place.file) else {
            return Some(Extent { place, len: cold.len, cached: self.uses_page_cache(cold) });
        };
        let is_kept = cold.space == RESERVED;
        let head = (is_kept || cold.len > LONG_REMOTE_RECORD).then(|| remote.head(place.offset));
        let len = head.flatten().map_or(cold.len, |(header, _)| header.total_len() as u32);
        let kept = is_kept.then(|| remote.place_of_kept(place.offset)).flatten();
        let end = place.end.min(remote.object_len());
        Some(Extent::of_record(kept.unwrap_or(FileLocation { end, ..place }), len))
    }

    fn divert(&self, job: Job) -> Option<Job> {
        match self.storage.remote().offload() {
            Some(cloud) if RemoteFile::of(&*job.file).is_some() => cloud.fetch(self, job),
            _ => return Some(job),
        }
        None
    }

    fn deliver(&self, cold: &ColdRef, bytes: &[u8]) {
        if cold.to == Destination::Name {
            return self.complete_name(cold, bytes);
        }
        if let Destination::Object(number) = cold.to {
            let load = self.collections.objects().reading(number);
            return load.into_iter().for_each(|load| load.deliver(cold.address, bytes));
        }
        let view = match View::read(bytes, cold.address) {
            Ok(view) => view,
            Err(what) => return self.note_corrupt_record(cold, what, false),
        };
        match in_memory_form(&view, bytes) {
            Ok(record) => self.cache(cold, &record),
            Err(what) => self.note_corrupt_record(cold, what, true),
        }
    }

    fn failed(&self, cold: &ColdRef, error: &Error) {
        if self.note_if_unavailable(cold, error) {
            return;
        }
        if cold.to == Destination::Name {
            // A hint that cannot be read says nothing about the record.
            return self.complete_name(cold, &[]);
        }
        if let Destination::Object(number) = cold.to {
            return self.collections.objects().reading(number).into_iter().for_each(|load| {
                load.fail(cold.address, &error.to_string());
            });
        }
        // The address may be gone because the record was moved. Its slot then points elsewhere.
        self.note_corrupt_record(cold, &error.to_string(), false);
    }
}

impl Core {
    /// Requests that records be loaded into memory, and starts on them at once.
    pub(crate) fn fetch(&self, mut missing: Missing, waiter: Waiter) {
        let Some(waiter) = self.wait_for_rewrite(&mut missing, waiter) else { return };
        let waiter = self.join_working_set(&mut missing, waiter);
        self.start_fetch(missing, waiter);
    }

    /// Adds what is missing to its working set, without waiting for a turn.
    pub(super) fn join_working_set(&self, missing: &mut Missing, waiter: Waiter) -> Waiter {
        match missing.take_holder() {
            Some((holder, wanted)) => holder.add_at_once(&wanted, waiter),
            None => waiter,
        }
    }

    /// Prefetches the index entry that the completion of a read will change.
    fn prefetch_entry(&self, cold: &ColdRef) {
        if let Some(shard) = self.keyspace.shards()[usize::from(cold.shard)].try_read()
            && let Some(space) = shard.spaces.iter().find(|space| space.id == cold.space)
        {
            space.index.prefetch(cold.hash);
        }
    }

    /// Tells the cloud tier which segments are in use.
    pub(super) fn count_read_of(&self, cold: &ColdRef) {
        if self.storage.remote().offload().is_some() {
            self.log.segments.count_read(cold.address);
        }
    }

    /// [`Core::fetch`] for a caller that holds nothing while it waits; see [`crate::Engine::fetch`].
    pub(crate) fn fetch_in_turn(self: &Arc<Self>, mut missing: Missing, waiter: Waiter) {
        let values = if missing.journal.is_none() { missing.take_rewrites() } else { Vec::new() };
        if !values.is_empty() {
            let hold = self.collections.objects().hold_bases(self.log.submitted());
            return self.rewrite_in_turn(values.into_iter(), hold, waiter);
        }
        let Some(waiter) = self.wait_for_rewrite(&mut missing, waiter) else { return };
        let Some((holder, wanted)) = missing.take_holder() else {
            return self.start_fetch(missing, waiter);
        };
        // Closing the store empties the line, and so releases this reference.
        let core = Arc::clone(self);
        holder.add_in_turn(&wanted, waiter, move |waiter| core.start_fetch(missing, waiter));
    }

    /// Writes all bases that a command waits for. If it ran again after each, it would take
    /// quadratic time, and the cloud tier would take away its first bases meanwhile.
    fn rewrite_in_turn(
        self: &Arc<Self>,
        mut values: vec::IntoIter<ColdValue>,
        hold: BaseHold,
        waiter: Waiter,
    ) {
        let Some(value) = values.next() else {
            drop(hold);
            return waiter();
        };
        let core = Arc::clone(self);
        let done = move |outcome: RewriteOutcome| {
            // After a failure, the next attempt finds out why.
            let rest = if outcome == RewriteOutcome::Done { values } else { Default::default() };
            core.rewrite_in_turn(rest, hold, waiter);
        };
        self.collections.objects().request_rewrite(value, Box::new(done));
    }

    /// Hands `waiter` to the conversion or base rewrite that its command waits for. Returns it if
    /// there is none.
    fn wait_for_rewrite(&self, missing: &mut Missing, waiter: Waiter) -> Option<Waiter> {
        if let Some(journal) = missing.journal.take() {
            journal.wait(waiter);
            return None;
        }
        // The caller has waited for the others, or asks for them when it is run again.
        let Some(&value) = missing.take_rewrites().first() else { return Some(waiter) };
        self.collections.objects().request_rewrite(value, Box::new(move |_| waiter()));
        None
    }

    fn start_fetch(&self, missing: Missing, waiter: Waiter) {
        self.log.device.note_cold_read();
        let (mut records, mut names, values) = missing.into_parts();
        records.append(&mut names);
        if values.is_empty() {
            return self.residency.fetcher().fetch(records, waiter);
        }
        let mut waiters = after_all(2, waiter);
        if let (Some(one), Some(other)) = (waiters.pop(), waiters.pop()) {
            self.residency.fetcher().fetch(records, one);
            self.collections.objects().load(values, other);
        }
    }

    /// True if the error comes from the cloud tier, and so says nothing about the record.
    pub(super) fn note_if_unavailable(&self, cold: &ColdRef, error: &Error) -> bool {
        if self.storage.remote().offload().is_none() || !is_unavailable(error) {
            return false;
        }
        self.storage.remote().note_unavailable(cold.address, cold.to == Destination::Name);
        if let Destination::Object(number) = cold.to {
            self.collections.objects().reading(number).inspect(|load| load.abandon());
        }
        true
    }

    /// Marks the record as corrupt, if an entry still points to it.
    pub(super) fn note_corrupt_record(&self, cold: &ColdRef, what: &str, is_permanent: bool) {
        let mut shard = self.keyspace.shards()[usize::from(cold.shard)].write();
        if find(&mut shard.spaces, cold.space, cold.hash, cold.address).is_some() {
            let of = (cold.space, cold.hash);
            let damage = CorruptValue::new(of, cold.address, what, self.time.now_ms());
            self.note_corrupt_value(&mut shard, cold.address, damage.permanent(is_permanent));
            drop(shard);
            // At once, so that the command that gets the error can also list the key.
            if !self.is_remote(cold.address) {
                self.name_from_record((usize::from(cold.shard), cold.address));
            }
        }
    }

    fn cache(&self, cold: &ColdRef, record: &[u8]) {
        for tries in 0..MAX_TRIES {
            self.await_memory(tries);
            if self.try_cache(cold, record, true) {
                return;
            }
        }
    }

    /// [`ReadHandler::deliver`] of a record for the cache, if it is intact and needs no wait. A
    /// large record would take too long, however short it is when compressed.
    pub(super) fn try_deliver(&self, cold: &ColdRef, bytes: &[u8]) -> bool {
        let Ok(view) = View::read(bytes, cold.address) else { return false };
        !Candidate::is_large(view.raw_len() as usize, self.residency.chunks())
            && in_memory_form(&view, bytes).is_ok_and(|it| self.try_cache(cold, &it, false))
    }

    /// False if the cache has no memory for the record now, or if its shard is locked and the
    /// caller may not wait.
    fn try_cache(&self, cold: &ColdRef, record: &[u8], may_wait: bool) -> bool {
        let ColdRef { address, shard, space, hash, .. } = *cold;
        let Some(candidate) = Candidate::new(address, space, hash, record, self.residency.chunks())
        else {
            return false;
        };
        let (guard, shard) = (epoch::pin(), &self.keyspace.shards()[usize::from(shard)]);
        let shard = if may_wait { Some(shard.write()) } else { shard.try_write() };
        let Some(mut shard) = shard else { return false };
        let Shard { spaces, cache, .. } = &mut *shard;
        // Overwritten, deleted, moved by compaction, or already cached.
        if find(spaces, space, hash, address).is_none() {
            return true;
        }
        let follow = &mut |moved| self.follow_cache(spaces, moved);
        let inserted = cache.insert(candidate, self.residency.pins(), follow, &guard);
        inserted.map(|to| repoint(spaces, Moved { space, hash, from: address, to })).is_ok()
    }

    /// Points the entry of a record that the cache moves or evicts to its new address; false if
    /// there is no entry. Flushed keyspaces are included: their entries are followed once more,
    /// when they are subtracted from the live bytes, and must not point to memory that the cache
    /// has reused.
    pub(super) fn follow_cache(&self, spaces: &mut [Space], moved: Moved) -> bool {
        if spaces.iter().any(|space| space.id == moved.space) {
            return repoint(spaces, moved);
        }
        let mut emptied = self.keyspace.spaces().emptied.lock();
        emptied.iter_mut().any(|(_, space)| repoint(std::slice::from_mut(space), moved))
    }

    /// Gives readers time to finish, so that memory which they may be using is freed. The last
    /// attempts get memory however long the readers take.
    fn await_memory(&self, tries: u32) {
        if tries == 0 {
            return;
        }
        match tries {
            0..YIELD_TRIES => thread::yield_now(),
            _ if !self.residency.chunks().is_backlogged() => {}
            YIELD_TRIES..SLEEP_TRIES => thread::sleep(PAUSE),
            _ => self.residency.chunks().raise_waiting_limit(),
        }
        epoch::pin().flush();
    }
}

/// The record that `view` has found at the start of `bytes`, as the cache holds it.
fn in_memory_form<'b>(view: &View<'_>, bytes: &'b [u8]) -> Result<Cow<'b, [u8]>, &'static str> {
    if view.header.kind == Kind::PutCompressed {
        return decompressed(view).map(Cow::Owned);
    }
    let len = view.header.total_len() as usize;
    Ok(bytes.get(..len).map_or_else(
        // The file ends before the padding of its last record.
        || Cow::Owned(bytes.iter().copied().chain(std::iter::repeat(0)).take(len).collect()),
        Cow::Borrowed,
    ))
}

/// The uncompressed record. It has no checksum, since checksums are not verified in memory.
fn decompressed(view: &View<'_>) -> Result<Vec<u8>, &'static str> {
    let value = decompress(view.value, MAX_VALUE)?;
    let value_len = u32::try_from(value.len()).map_err(|_| "value too long")?;
    let header = Header { kind: Kind::Put, value_len, ..view.header };
    let mut record = header.encode().to_vec();
    record.extend_from_slice(view.key);
    record.extend_from_slice(&value);
    record.resize(header.total_len() as usize, 0);
    Ok(record)
}

/// The entry with the address `from` in the keyspace of generation `id`.
pub(super) fn find(
    spaces: &mut [Space],
    id: u32,
    hash: u32,
    from: u64,
) -> Option<(&mut Space, crate::keyspace::index::SlotPosition)> {
    let space = spaces.iter_mut().find(|space| space.id == id)?;
    let place = space.index.find(hash, |slot| slot.address() == from)?;
    Some((space, place))
}

/// Points an entry to another address of the same record; false if the entry has changed.
fn repoint(spaces: &mut [Space], moved: Moved) -> bool {
    let Some((space, place)) = find(spaces, moved.space, moved.hash, moved.from) else {
        return false;
    };
    let slot = space.index.slot(place).moved_to(moved.to);
    space.index.set(place, slot);
    true
}

#[cfg(test)]
mod tests {
    use ferric_io::sim::SimIo;

    use super::*;
    use crate::engine::Engine;
    use crate::format::record::checksum;
    use crate::format::record::compressed::{Compression, Compressor};
    use crate::store::options::Options;

    #[test]
    fn a_short_record_that_expands_to_a_large_one_is_left_to_a_fetch_thread() {
        const ADDRESS: u64 = 4096;
        let engine = Engine::open(Options::new("/store", Arc::new(SimIo::new()))).expect("open");
        // A shard that a background thread has locked would leave both to a fetch thread.
        engine.close().expect("close");
        let is_delivered = |raw_len| {
            let mut compressor = Compressor::new(Compression::Lz4).expect("a compressor");
            let value = compressor.compress(&vec![b'x'; raw_len]).expect("compressible");
            let header = Header {
                key_len: 0,
                value_len: value.len() as u32,
                space: 0,
                sequence: 1,
                kind: Kind::PutCompressed,
                tag: 0,
                expiry_ms: 0,
            };
            let mut record = [&header.encode(), value].concat();
            let sum = checksum(ADDRESS, &record);
            record[..4].copy_from_slice(&sum.to_le_bytes());
            let (len, to) = (record.len() as u32, Destination::Cache);
            let cold = ColdRef { address: ADDRESS, len, shard: 0, space: 0, hash: 0, to };
            engine.core().try_deliver(&cold, &record)
        };
        assert!(is_delivered(15 << 10));
        assert!(!is_delivered(1 << 20));
    }
}
