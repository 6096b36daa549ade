//! Reading the name of a cold record, which is its key, type and expiry, without its value.
//!
//! The name comes from a block of the segment's hint. Hints are dense and are read through the page
//! cache, so a scan costs the disk about as much as the names are long.
//!
//! Without a usable hint the whole record is read, because its checksum covers the value too.

use std::io;
use std::sync::Arc;

use ferric_io::lacks_descriptors;

use super::completion::find;
use crate::format::record::hint::{Hint, HintBlocks, HintHeader};
use crate::format::record::{Header, Kind, View};
use crate::keyspace::fetch::{ColdRef, Extent, ReadHandler};
use crate::keyspace::index::Slot;
use crate::keyspace::shard::{Name, NameLimit};
use crate::log::FileLocation;
use crate::log::remote_file::RemoteFile;
use crate::store::core::{Core, HintState};

/// A hint up to this long is loaded by the fetching thread, which takes it about a millisecond.
const SHORT_HINT_BYTES: u64 = 256 << 10;
/// A longer hint is loaded after one name has been requested per this many of its bytes. A long
/// record counts as one more name per this many of its own bytes.
const HINT_BYTES_PER_NAME: u64 = 32 << 10;
/// The background thread stops loading hints for the round after this many bytes.
const HINT_BYTES_PER_ROUND: u64 = 32 << 20;
/// Names get the memory budget divided by `BUDGET_DIVISOR`, but at most `MAX_BYTES`.
const BUDGET_DIVISOR: u64 = 64;
const MAX_BYTES: u64 = 16 << 20;

impl Core {
    /// The extent to read for the name of a record.
    pub(super) fn name_extent(&self, cold: &ColdRef) -> Option<Extent> {
        let cached = self.uses_page_cache(cold);
        let whole = || Some(Extent { place: self.locate(cold.address)?, len: cold.len, cached });
        self.extent_in_hint(cold.address, cold.len).or_else(whole)
    }

    fn extent_in_hint(&self, address: u64, record_len: u32) -> Option<Extent> {
        let FileLocation { file, offset, end: hint_at } = self.log.segments.on_disk(address)?;
        let (number, remote) = (self.log.segments.number_of(address)?, RemoteFile::of(&*file));
        let blocks = match remote {
            Some(remote) => self.blocks_of_stub(number, remote),
            None => self.blocks_for_lookup(number, record_len),
        };
        let range = blocks?.range_of(offset)?;
        let len = u32::try_from(range.end - range.start).ok()?;
        let place = match remote {
            Some(remote) => remote.place_in_hint(range),
            None => FileLocation { file, offset: hint_at + range.start, end: hint_at + range.end },
        };
        Some(Extent { place, len, cached: true })
    }

    /// The blocks of a remote segment's hint. Even a long hint is cheaper than downloading the
    /// record.
    fn blocks_of_stub(&self, number: u64, remote: &RemoteFile) -> Option<Arc<HintBlocks>> {
        let Some(blocks) = remote.hint_blocks() else {
            self.storage.remote().offload().inspect(|cloud| cloud.repair(number));
            return None;
        };
        self.residency.naming().hints.lock().insert(number, HintState::Loaded(Arc::clone(&blocks)));
        Some(blocks)
    }

    /// The blocks of a segment's hint, if they are loaded or quick to load.
    fn blocks_for_lookup(&self, number: u64, record_len: u32) -> Option<Arc<HintBlocks>> {
        match self.residency.naming().hints.lock().get_mut(&number) {
            Some(HintState::Loaded(blocks)) => return Some(Arc::clone(blocks)),
            Some(HintState::Unusable) => return None,
            Some(HintState::Deferred(left)) => {
                *left = left.saturating_sub(1 + u64::from(record_len) / HINT_BYTES_PER_NAME);
                return None;
            }
            None => {}
        }
        // A segment gets its summary after its hint.
        self.log.segments.state(number)?.summary?;
        let state = match self.hint_header(number) {
            None => HintState::Unusable,
            Some((_, header)) if header.body_len <= SHORT_HINT_BYTES => self.load_hint(number).0,
            Some((_, header)) => HintState::Deferred(header.body_len / HINT_BYTES_PER_NAME),
        };
        self.residency.naming().hints.lock().insert(number, state);
        self.loaded_blocks(number)
    }

    fn loaded_blocks(&self, number: u64) -> Option<Arc<HintBlocks>> {
        match self.residency.naming().hints.lock().get(&number)? {
            HintState::Loaded(blocks) => Some(Arc::clone(blocks)),
            HintState::Deferred(_) | HintState::Unusable => None,
        }
    }

    /// The segment's file and the header of its hint, if that describes the segment as it is.
    fn hint_header(&self, number: u64) -> Option<(FileLocation, HintHeader)> {
        let segments = &self.log.segments;
        let place = segments.on_disk(segments.start(number))?;
        let header = HintHeader::read(&place.file, place.end)?;
        (Some(header.summary) == segments.state(number)?.summary).then_some((place, header))
    }

    /// Verifies a hint and divides it into blocks; also returns how many bytes were read.
    fn load_hint(&self, number: u64) -> (HintState, u64) {
        let Some((place, header)) = self.hint_header(number) else {
            return (HintState::Unusable, 0);
        };
        self.residency.fetcher().counters.count_read(header.body_len);
        let hint = Hint::load(
            &place.file,
            place.end,
            self.storage.log_id(),
            self.log.segments.start(number),
        );
        let blocks = hint.as_ref().and_then(HintBlocks::of).map(Arc::new);
        (blocks.map_or(HintState::Unusable, HintState::Loaded), header.body_len)
    }

    /// Handles the bytes read for [`Core::name_extent`], which are empty if the read failed.
    pub(super) fn complete_name(&self, cold: &ColdRef, bytes: &[u8]) {
        let found = self.entry_in_hint(cold.address, bytes).or_else(|| head_of(cold, bytes));
        if found.is_some_and(|(header, key)| self.keep_name(cold, &header, key, true)) {
            return;
        }
        // The segment may have become remote since the read began.
        let place = self.locate(cold.address);
        let head = place.and_then(|place| RemoteFile::of(&*place.file)?.head(place.offset));
        if head.is_some_and(|(header, key)| self.keep_name(cold, &header, &key, true)) {
            return;
        }
        // Corruption is rare enough to read the record separately.
        match self.read_record(cold).as_deref().map(|bytes| View::read(bytes, cold.address)) {
            Ok(Ok(view)) => _ = self.keep_name(cold, &view.header, view.key, false),
            Ok(Err(what)) => self.note_corrupt_record(cold, what, false),
            // Nothing is wrong with the record; its command retries.
            Err(error) if lacks_descriptors(error) || self.note_if_unavailable(cold, error) => {}
            Err(error) => self.note_corrupt_record(cold, &error.to_string(), false),
        }
    }

    fn entry_in_hint<'b>(&self, address: u64, bytes: &'b [u8]) -> Option<(Header, &'b [u8])> {
        let number = self.log.segments.number_of(address)?;
        let offset = address - self.log.segments.start(number);
        let entry = self.loaded_blocks(number)?.find(offset, bytes)?;
        Some((entry.header, entry.key))
    }

    fn read_record(&self, cold: &ColdRef) -> io::Result<Vec<u8>> {
        let place = self.locate(cold.address).ok_or(io::ErrorKind::NotFound)?;
        let len = place.end.saturating_sub(place.offset).min(cold.len.into());
        self.residency.fetcher().counters.count_read(len);
        let mut bytes = vec![0; len as usize];
        place.file.read_exact_at(&mut bytes, place.offset)?;
        Ok(bytes)
    }

    /// Keeps the name if an entry still needs it. False if the header does not match the entry; the
    /// name is then kept only without `check`.
    fn keep_name(&self, cold: &ColdRef, header: &Header, key: &[u8], check: bool) -> bool {
        let name = Name::of_record(key, header);
        let (number, hash) = (usize::from(cold.shard), self.hash(key));
        let limit = self.name_limit();
        let shard = &mut *self.keyspace.shards()[number].write();
        // Overwritten, deleted, moved by compaction, or in the read cache by now.
        let Some((space, place)) = find(&mut shard.spaces, cold.space, cold.hash, cold.address)
        else {
            return true;
        };
        let slot = space.index.slot(place);
        let fits = matches!(header.kind, Kind::Put | Kind::PutCompressed)
            && (header.space, hash) == (cold.space, cold.hash)
            && header.total_len() < slot.size_bound()
            && Slot::new(hash, cold.address, 0, header.end(), 0).end() == slot.end();
        if fits || !check {
            shard.names.insert((cold.address, (cold.space, cold.hash)), name, limit);
        }
        fits
    }

    fn name_limit(&self) -> NameLimit<'_> {
        let bytes = (self.residency.memory().max() / BUDGET_DIVISOR).min(MAX_BYTES)
            / self.keyspace.shards().len() as u64;
        NameLimit { bytes, pins: self.residency.pins() }
    }

    /// One round of background work: brings the shards' names back to their limit, forgets the
    /// hints of segments that are gone, and loads long ones that are in demand.
    pub(super) fn maintain_names(&self) {
        let limit = self.name_limit();
        for shard in self.keyspace.shards() {
            while shard.read().names.bytes() > 0 && !shard.write().names.trim(limit) {}
        }
        let mut due = Vec::new();
        self.residency.naming().hints.lock().retain(|&number, state| {
            due.extend(matches!(state, HintState::Deferred(0)).then_some(number));
            self.log.segments.state(number).is_some()
        });
        let mut loaded = 0;
        while loaded < HINT_BYTES_PER_ROUND
            && let Some(number) = due.pop()
        {
            let (state, len) = self.load_hint(number);
            self.residency.naming().hints.lock().insert(number, state);
            loaded += len;
        }
    }
}

/// Header and key of a whole record, if it is intact.
fn head_of<'b>(cold: &ColdRef, bytes: &'b [u8]) -> Option<(Header, &'b [u8])> {
    View::read(bytes, cold.address).ok().map(|view| (view.header, view.key))
}
