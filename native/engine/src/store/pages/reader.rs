//! Reading pages. They never change, so this needs no lock, whichever shard they belong to.

use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;

use crossbeam_epoch as epoch;
use crossbeam_epoch::Guard;
use ferric_runtime::channel::recv;
use ferric_runtime::time;

use super::Urgency;
use super::keys::{self, PageKey};
use crate::base::interrupt::is_cancelled;
use crate::format::address::{Region, region};
use crate::format::record::compressed::decompress;
use crate::format::record::in_memory::RecordRef;
use crate::format::record::{HEADER, Header, Kind, MAX_VALUE, View};
use crate::format::spaces::PAGES;
use crate::keyspace::fetch::{ColdRef, ReadHandler};
use crate::keyspace::index::Slot;
use crate::keyspace::missing::Part;
use crate::keyspace::object::Object;
use crate::keyspace::paged::{PageError, PageId, PageSource};
use crate::log::remote_file::{RemoteFile, is_unavailable};
use crate::store::core::Core;

/// Maximum pages for a non-blocking reader. They must be in memory at the same time.
const MAX_PAGES: u32 = 8;
/// The same for the short pages of a value that is searched by element, and their total length.
const MAX_SEARCHED_PAGES: u32 = 256;
const MAX_SEARCHED_BYTES: usize = 2 << 20;
/// A blocking reader prefetches at most the memory budget divided by this, so that the pages are
/// still cached when it reads them.
const PREFETCH_PART: u64 = 32;
/// Maximum pages read ahead, and the divisor of a shard's memory that limits their size.
const MAX_AHEAD: usize = 8;
const AHEAD_PART: u64 = 32;
/// Maximum lookups of a page that compaction or the cache keeps moving.
const MAX_MOVES: u32 = 16;

/// A page that was read from disk, bypassing the cache.
pub(crate) struct LoadedPage {
    id: PageId,
    bytes: Vec<u8>,
}

/// Reads the pages of a root that does not change meanwhile.
pub struct PageReader<'e> {
    core: &'e Core,
    /// Keeps the memory of `current`. Taken at the first use: most values have no pages.
    guard: Option<Guard>,
    current: Option<(PageId, RecordRef)>,
    /// Whether it reads from disk itself.
    blocks: bool,
    /// How many more pages and bytes it may read, if it does not block.
    pages_left: u32,
    bytes_left: usize,
    /// For a reader that blocks, and so holds no lock: [`super::Pages::entered`] when it was made.
    entered: Option<u64>,
    pub(crate) loaded: Option<LoadedPage>,
    /// The entries, with their shards, that a cold page may have.
    pub(crate) missing: Vec<(u16, Slot)>,
}

enum PageLocation {
    Memory(RecordRef),
    /// The entries with the page's hash whose records are on disk only.
    Disk(u16, Vec<Slot>),
}

impl<'e> PageReader<'e> {
    #[inline]
    pub(crate) fn new(core: &'e Core, blocks: bool) -> PageReader<'e> {
        let missing = Vec::new();
        PageReader {
            core,
            guard: None,
            current: None,
            blocks,
            pages_left: MAX_PAGES,
            bytes_left: usize::MAX,
            entered: blocks.then(|| core.collections.pages().entered.load(Ordering::Acquire)),
            loaded: None,
            missing,
        }
    }

    /// The store's memory budget in bytes, for callers that would copy a whole value.
    pub fn memory_budget(&self) -> u64 {
        self.core.residency.memory().max()
    }

    /// Whether the changes in a root are written back so slowly that the next one must be made on
    /// a thread that may block, which then helps.
    pub fn is_write_back_overdue(&self, root: &dyn Object) -> bool {
        root.paged().is_some_and(|root| self.core.write_back_urgency(root) == Urgency::Overdue)
    }

    /// Sets the limits for a value that is searched by element. Call it before the first read.
    pub fn allow_search(&mut self) {
        (self.pages_left, self.bytes_left) = (MAX_SEARCHED_PAGES, MAX_SEARCHED_BYTES);
    }

    /// For a caller that bounds its work itself.
    pub(crate) fn lift_limits(&mut self) {
        (self.pages_left, self.bytes_left) = (u32::MAX, usize::MAX);
    }

    /// Lets memory be freed while the caller does something else.
    pub fn unpin(&mut self) {
        (self.current, self.guard) = (None, None);
    }

    /// Requests the pages that were found cold, without waiting for them.
    pub fn fetch_in_background(self) {
        let wanted: Vec<_> =
            self.missing.iter().map(|&(shard, slot)| to_cache(shard, slot)).collect();
        if !wanted.is_empty() {
            self.core.residency.fetcher().fetch(wanted, Box::new(|| {}));
        }
    }

    /// Fetches the missing pages into the cache. One that fails is diagnosed when it is read.
    fn fetch_missing(&mut self) {
        self.unpin();
        let mut left = self.memory_budget() / PREFETCH_PART;
        let fitting = self.missing.drain(..).take_while(|(_, slot)| {
            left = left.saturating_sub(slot.weight());
            left > 0
        });
        let wanted: Vec<_> = fitting.map(|(shard, slot)| to_cache(shard, slot)).collect();
        // A single page is read directly.
        if wanted.len() > 1 {
            let (sender, receiver) = sync_channel(1);
            self.core.residency.fetcher().fetch(wanted, Box::new(move || _ = sender.send(())));
            let _ = recv(&receiver);
        }
    }

    fn find(&mut self, key: &PageKey, counts: bool) -> PageLocation {
        let (core, guard) = (self.core, &*self.guard.get_or_insert_with(epoch::pin));
        let (shard, mut cold, mut record) = (core.shard_of(key), Vec::new(), None);
        let space = core.keyspace.views()[usize::from(shard)].space(core.page_space(), guard);
        let found = space.and_then(|space| {
            space.index.find(core.hash(key), guard, |slot| {
                record = core.record(slot.address(), guard);
                cold.extend(record.is_none().then_some(slot));
                record.is_some_and(|record| record.has_key(key))
            })
        });
        let (Some(slot), Some(record)) = (found, record) else {
            return PageLocation::Disk(shard, cold);
        };
        if counts && region(slot.address()) == Region::Cache {
            core.residency.chunks().touch(slot.address(), guard);
        }
        PageLocation::Memory(record)
    }

    /// Records the page as missing if it is on disk only.
    pub(crate) fn look_for(&mut self, id: PageId) {
        if let PageLocation::Disk(shard, cold) = self.find(&keys::of_page(id), true) {
            self.miss(shard, cold);
        }
    }

    /// Makes the page the current or the loaded one.
    fn open(&mut self, id: PageId) -> Result<(), PageError> {
        if !self.blocks {
            self.pages_left = self.pages_left.checked_sub(1).ok_or(PageError::Long)?;
        } else if is_cancelled() {
            return Err(PageError::Closed);
        }
        let (key, mut tried) = (keys::of_page(id), Vec::new());
        for _ in 0..MAX_MOVES {
            // A long scan must not keep memory from being freed.
            self.unpin();
            let (shard, cold) = match self.find(&key, true) {
                PageLocation::Memory(record) => {
                    if !self.blocks {
                        let left = self.bytes_left.checked_sub(record.header().value_len as usize);
                        self.bytes_left = left.ok_or(PageError::Long)?;
                    }
                    self.current = Some((id, record));
                    return Ok(());
                }
                PageLocation::Disk(shard, cold) => (shard, cold),
            };
            self.guard = None;
            let entered = self.core.collections.pages().entered.load(Ordering::Acquire);
            if cold.is_empty() && self.entered.is_some_and(|before| before != entered) {
                return Err(PageError::Deleted);
            }
            if cold.iter().all(|slot| tried.contains(&slot.address())) {
                break;
            }
            if self.core.is_closed() {
                return Err(PageError::Closed);
            }
            if !self.blocks {
                return Err(self.miss(shard, cold));
            }
            for address in cold.into_iter().map(Slot::address) {
                if let Some(bytes) = self.load(address, &key)? {
                    self.core.collections.pages().suspects.lock().remove(&address);
                    self.loaded = Some(LoadedPage { id, bytes });
                    return Ok(());
                }
                tried.push(address);
            }
        }
        tried.into_iter().for_each(|address| self.core.suspect(address));
        Err(PageError::Damaged)
    }

    fn miss(&mut self, shard: u16, cold: Vec<Slot>) -> PageError {
        if cold
            .iter()
            .any(|slot| self.core.storage.remote().is_unavailable(slot.address(), Part::Value))
        {
            return PageError::Unavailable;
        }
        let suspects = self.core.collections.pages().suspects.lock();
        if cold.iter().any(|slot| suspects.contains(&slot.address())) {
            // Fetching it again might never end. A blocking reader diagnoses the problem.
            return PageError::Long;
        }
        self.missing.extend(cold.into_iter().map(|slot| (shard, slot)));
        PageError::Cold
    }

    /// The value of the record at `address`, if that is intact and has this key.
    fn load(&self, address: u64, key: &PageKey) -> Result<Option<Vec<u8>>, PageError> {
        Ok(Self::read_record(self.core, address)?.and_then(|bytes| value_of(bytes, address, key)))
    }

    /// The unverified bytes of the record at `address`, from the disk or the cloud tier.
    pub(crate) fn read_record(core: &Core, address: u64) -> Result<Option<Vec<u8>>, PageError> {
        let Some(place) = core.locate(address) else { return Ok(None) };
        let remote = core.storage.remote().offload().zip(RemoteFile::of(&*place.file));
        let read = |len: usize| {
            let mut bytes = vec![0; len];
            let outcome = match remote {
                Some((cloud, file)) => {
                    cloud.read(core, file, &mut bytes, (place.offset, time::now()))
                }
                None => place.file.read_exact_at(&mut bytes, place.offset),
            };
            match outcome {
                Err(error) if remote.is_some() && is_unavailable(&error) => {
                    Err(PageError::Unavailable)
                }
                outcome => Ok(outcome.ok().map(|()| bytes)),
            }
        };
        let header = match remote.and_then(|(_, file)| file.head(place.offset)) {
            Some((header, _)) => Some(header),
            None => read(HEADER)?.and_then(|head| Header::decode(head.first_chunk()?)),
        };
        let len = header.map(|it| HEADER + it.key_len as usize + it.value_len as usize);
        let Some(len) = len.filter(|len| place.offset + *len as u64 <= place.end) else {
            return Ok(None);
        };
        read(len)
    }
}

fn to_cache(shard: u16, slot: Slot) -> ColdRef {
    // Size classes end at 2^31.
    ColdRef::to_cache(slot.address(), slot.size_bound() as u32, (shard, PAGES, slot.hash()))
}

/// The value of the record in `bytes`, if that is intact and has this key.
fn value_of(mut bytes: Vec<u8>, address: u64, key: &PageKey) -> Option<Vec<u8>> {
    let view = View::read(&bytes, address).ok().filter(|view| view.key == key)?;
    if view.header.kind == Kind::PutCompressed {
        return decompress(view.value, MAX_VALUE).ok();
    }
    bytes.drain(..HEADER + view.key.len());
    Some(bytes)
}

impl PageSource for PageReader<'_> {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        let is_loaded = |reader: &Self| reader.loaded.as_ref().is_some_and(|page| page.id == id);
        if !is_loaded(self) && self.current.is_none_or(|(current, _)| current != id) {
            self.open(id)?;
        }
        match (self.current, &self.loaded) {
            (Some((current, record)), _) if current == id => {
                // SAFETY: a page is written once, before its entry is published, and never updated
                // in place. `guard` keeps the memory, and is only replaced through `&mut self`.
                Ok(unsafe { record.content(&record.header()) }.1)
            }
            (_, loaded) => loaded.as_ref().map(|page| &page.bytes[..]).ok_or(PageError::Damaged),
        }
    }

    fn prefetch(&mut self, ids: &mut dyn Iterator<Item = PageId>) -> Result<(), PageError> {
        let mut outcome = Ok(());
        for (id, count) in ids.zip(0..) {
            if !self.blocks && count == self.pages_left {
                return Err(PageError::Long);
            }
            match self.find(&keys::of_page(id), false) {
                PageLocation::Disk(shard, cold) if !cold.is_empty() => {
                    match self.miss(shard, cold) {
                        _ if self.core.is_closed() => return Err(PageError::Closed),
                        _ if self.blocks => {}
                        PageError::Cold => outcome = Err(PageError::Cold),
                        error => return Err(error),
                    }
                }
                _ => {}
            }
        }
        if self.blocks {
            self.fetch_missing();
        }
        outcome
    }

    fn read_ahead(&mut self, ids: &mut dyn Iterator<Item = PageId>) {
        let of_shard = self.memory_budget() / self.core.keyspace.shards().len() as u64;
        let spare = self.core.residency.working_sets().read_ahead_bytes();
        let mut left = spare.min(of_shard / AHEAD_PART);
        let mut wanted = Vec::new();
        for id in ids.take(MAX_AHEAD) {
            let len = match self.find(&keys::of_page(id), false) {
                PageLocation::Memory(record) => record.header().total_len(),
                PageLocation::Disk(shard, cold) => {
                    wanted.extend(cold.iter().map(|&slot| to_cache(shard, slot)));
                    cold.iter().map(|slot| slot.weight()).sum()
                }
            };
            left = left.saturating_sub(len);
            if left == 0 {
                break;
            }
        }
        if !wanted.is_empty() {
            self.core.residency.fetcher().fetch(wanted, Box::new(|| {}));
        }
    }
}

/// Reads pages without keeping the epoch pinned.
pub(crate) struct CopiedPages<'e> {
    core: &'e Core,
    page: Option<(PageId, Vec<u8>)>,
}

impl CopiedPages<'_> {
    pub(crate) fn new(core: &Core) -> CopiedPages<'_> {
        CopiedPages { core, page: None }
    }
}

impl PageSource for CopiedPages<'_> {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        let page = match self.page.take() {
            Some(page) if page.0 == id => page,
            _ => (id, PageReader::new(self.core, true).read(id)?.to_vec()),
        };
        Ok(&self.page.insert(page).1)
    }

    fn read_ahead(&mut self, _: &mut dyn Iterator<Item = PageId>) {}
}
