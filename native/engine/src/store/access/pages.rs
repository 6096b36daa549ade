//! Values with pages: spilling, giving them another name, and reading many of their pages.

use std::sync::Arc;

use ferric_runtime::thread;
use smallvec::SmallVec;

use super::find::Location;
use super::locks::Keeping;
use super::{Access, Entry, Key, Locked};
use crate::format::address::is_in_log;
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::Meta;
use crate::format::spaces::PAGES;
use crate::keyspace::missing::Part;
use crate::keyspace::object::Object;
use crate::keyspace::paged::{NewPage, PageId, PageRequest, Paged};
use crate::keyspace::shard::{Reserved, Scope};
use crate::keyspace::working_set::WorkingSet;
use crate::log::Tier;
use crate::store::pages::{Due, PageReader, Pages, help_write_back};

/// Maximum bytes spilled after one command, on a non-blocking and on a blocking thread. Both exceed
/// what such a command usually adds. The rest is left to the background.
const MAX_SPILL_BYTES: usize = 1 << 20;
const MAX_BLOCKING_SPILL_BYTES: usize = 32 << 20;
/// Maximum values spilled after one command or transaction.
const MAX_DUE: usize = 64;

/// The data that must stay unchanged during a long read of pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// Only the pages, except on a follower, where reading one that has been deleted meanwhile is
    /// an error. Where possible, the locks are released and not taken again.
    Pages,
    /// All keys that the command has locked, because it uses them afterwards.
    Keys,
}

/// Keeps the pages of a snapshot from being collected.
struct Pinned<'p>(&'p Pages, Arc<dyn Object>);

impl Drop for Pinned<'_> {
    fn drop(&mut self) {
        let mut readers = self.0.readers.lock();
        if let Some(at) = readers.iter().position(|root| Arc::ptr_eq(root, &self.1)) {
            readers.swap_remove(at);
        }
    }
}

impl<'e> Access<'e> {
    /// A reader for a few pages that are in memory, to be used while their root is locked.
    #[inline]
    pub fn page_reader(&self) -> PageReader<'e> {
        PageReader::new(self.core, false)
    }

    /// Notes as missing the pages that a reader has found [cold](crate::PageError::Cold).
    #[inline]
    pub fn note_pages(&mut self, reader: &PageReader<'_>) {
        for &(shard, slot) in &reader.missing {
            self.missing.add(shard, PAGES, slot, Part::Value);
        }
    }

    /// Notes as missing the page at one end of a value, if its root is in memory. Only a hint.
    pub fn look_for_end_page(&mut self, key: &Key<'_>, is_last: bool) {
        self.look_for_pages(key, |root, pages| pages.extend(root.end_page(is_last)));
    }

    /// Like [`Access::look_for_end_page`], for the pages that may hold an element.
    pub fn look_for_element_pages(&mut self, key: &Key<'_>, element: &[u8]) {
        self.look_for_pages(key, |root, pages| root.element_pages(element, pages));
    }

    fn look_for_pages(&mut self, key: &Key<'_>, choose: impl Fn(&dyn Paged, &mut Vec<PageId>)) {
        if self.is_in_transaction() {
            return;
        }
        let Ok(shard) = self.lock_for_lookahead(key.shard) else { return };
        let space = &shard.spaces[usize::from(key.space)];
        let mut pages = Vec::new();
        space.index.find(key.hash, |slot| {
            let chain = space.chains.of_slot(slot).filter(|(_, chain)| *chain.key == *key.bytes);
            if let Some(root) = chain.and_then(|(_, chain)| chain.object.as_ref()?.paged()) {
                choose(root, &mut pages);
            }
            chain.is_some()
        });
        let mut reader = self.page_reader();
        pages.into_iter().for_each(|page| reader.look_for(page));
        self.note_pages(&reader);
    }

    /// Schedules a value to be spilled when the running command or transaction is done with its
    /// locks.
    pub(super) fn note_spill(&mut self, key: &Key<'_>, space: u32) {
        let is_noted = |due: &Due| due.space == space && *due.name == *key.bytes;
        if self.spills.len() < MAX_DUE && !self.spills.iter().any(is_noted) {
            self.spills.push(Due { space, shard: key.shard, name: key.bytes.into() });
        }
    }

    /// Snapshots of the roots with pages of `family` that have this name in any key space. Those
    /// that have expired count until they are removed.
    pub(crate) fn roots(
        &mut self,
        name: &[u8],
        family: u64,
    ) -> Result<Vec<Box<dyn Object>>, ReadError> {
        let core = self.core;
        let any = self.key(0, core.shard_of(name), name);
        let (mut locked, mut roots) = (self.acquire(&any)?, Vec::new());
        for key in (0..core.reserved_space()).map(|space| any.in_space(space)) {
            let Some(found) = locked.locate(&key)? else { continue };
            if matches!(found.value, Location::Lost(false)) {
                return Err(ReadError::Damaged);
            }
            if !core.is_root(found.meta) {
                continue;
            }
            let found = locked.with_object(&key, found)?;
            let object = locked.entry(&key, &found).object.ok_or(ReadError::Damaged)?;
            if object.paged().is_some_and(|paged| paged.footprint().family == family) {
                roots.push(object.snapshot().ok_or(ReadError::Damaged)?);
            }
        }
        Ok(roots)
    }

    /// The newest records of all keys that may have this name, found without reading from disk.
    /// `None` if one of them can still change in place.
    pub(crate) fn newest_records(&mut self, name: &[u8]) -> Result<Option<Vec<u64>>, ReadError> {
        let (core, hash) = (self.core, self.core.hash(name));
        let shard = self.wait_to_read(core.shard_of(name))?;
        let mut records = Vec::new();
        for space in &shard.spaces[..usize::from(core.reserved_space())] {
            space.index.find(hash, |slot| {
                records.push(self.newest_record(space, slot));
                false
            });
        }
        let is_final = |&address: &u64| !is_in_log(address) || address < core.log.submitted();
        Ok(records.iter().all(is_final).then_some(records))
    }
}

impl<'e> Locked<'_, 'e> {
    /// See [`Access::page_reader`].
    #[inline]
    pub fn page_reader(&self) -> PageReader<'e> {
        self.access.page_reader()
    }

    /// See [`Access::set_blocking`].
    #[inline]
    pub fn is_blocking(&self) -> bool {
        self.access.blocking
    }

    /// See [`Access::note_pages`].
    #[inline]
    pub fn note_pages(&mut self, reader: &PageReader<'_>) {
        self.access.note_pages(reader);
    }

    /// Calls `read` with a snapshot of the key's object and a reader for any number of its pages,
    /// which waits for the disk. No lock is held meanwhile. Only for a thread that may block.
    ///
    /// # Errors
    /// The key has no object in memory: the command has not looked it up first.
    pub fn read_pages<R>(
        &mut self,
        key: &Key<'_>,
        keep: Keep,
        read: impl FnOnce(Entry<'_>, &mut PageReader<'e>) -> R,
    ) -> Result<R, ReadError> {
        let mut read = Some(read);
        let mut result = None;
        self.show_pages(key, keep, &mut |entry, pages| {
            result = read.take().map(|read| read(entry, pages));
        })?;
        Ok(result.expect("the pages have been shown once"))
    }

    /// Calls `read` once, unless it fails. Not generic: a hundred commands share this code.
    fn show_pages(
        &mut self,
        key: &Key<'_>,
        keep: Keep,
        read: &mut dyn FnMut(Entry<'_>, &mut PageReader<'e>),
    ) -> Result<(), ReadError> {
        let core = self.access.core;
        let entry = self.peek(key)?.ok_or(ReadError::Damaged)?;
        let (meta, idle_seconds) = (entry.meta, entry.idle_seconds);
        let root = entry.object.and_then(Object::snapshot).ok_or(ReadError::Damaged)?;
        let root: Arc<dyn Object> = root.into();
        let mut reader = PageReader::new(core, true);
        // A script that pops one element after another reads each page once.
        reader.loaded = self.access.loaded_page.take();
        self.access.loaded_page = self.suspend_with(&[*key], vec![Arc::clone(&root)], keep, || {
            read(Entry::of_object(meta, &*root, idle_seconds), &mut reader);
            { reader }.loaded
        });
        Ok(())
    }

    /// A reader for any number of pages, which waits for the disk. Only for use within
    /// [`Locked::suspend`].
    pub fn blocking_page_reader(&self) -> PageReader<'e> {
        PageReader::new(self.access.core, true)
    }

    /// Runs `work` without the locks. It may read the pages that the values of `keys` have now, and
    /// use a [`Draft`](crate::Draft). Only for a thread that may block.
    ///
    /// # Errors
    /// A key is not in memory: the command has not looked it up first.
    pub fn suspend<R>(
        &mut self,
        keys: &[Key<'_>],
        keep: Keep,
        work: impl FnOnce() -> R,
    ) -> Result<R, ReadError> {
        let roots = if keep == Keep::Pages { self.snapshot_roots(keys)? } else { Vec::new() };
        Ok(self.suspend_with(keys, roots, keep, work))
    }

    fn snapshot_roots(&mut self, keys: &[Key<'_>]) -> Result<Vec<Arc<dyn Object>>, ReadError> {
        let mut roots = Vec::new();
        for key in keys {
            let root = self.peek(key)?.and_then(|entry| entry.object);
            let root = root.filter(|root| root.paged().is_some()).and_then(Object::snapshot);
            roots.extend(root.map(Arc::from));
        }
        Ok(roots)
    }

    /// [`Locked::suspend`], given snapshots of the keys' roots.
    fn suspend_with<R>(
        &mut self,
        keys: &[Key<'_>],
        roots: Vec<Arc<dyn Object>>,
        keep: Keep,
        work: impl FnOnce() -> R,
    ) -> R {
        let mut work = Some(work);
        let mut result = None;
        self.run_suspended(keys, roots, keep, &mut || result = work.take().map(|work| work()));
        result.expect("the work has run once")
    }

    /// Calls `work` once. Not generic, so that its callers share this code.
    fn run_suspended(
        &mut self,
        keys: &[Key<'_>],
        roots: Vec<Arc<dyn Object>>,
        keep: Keep,
        work: &mut dyn FnMut(),
    ) {
        // A follower must not block replication, so it deletes pages even while they are being
        // read. The read then fails, and the leader answers it.
        if keep == Keep::Pages && !self.access.is_in_transaction() {
            let pages = self.access.core.collections.pages();
            pages.readers.lock().extend(roots.iter().cloned());
            let _pinned: Vec<_> = roots.into_iter().map(|root| Pinned(pages, root)).collect();
            self.release();
            return self.access.guard.repin_after(work);
        }
        let _reserved = self.reserve();
        self.unlocked(|access| access.guard.repin_after(work));
        // A root may have been evicted meanwhile. Restarting the command for that would repeat its
        // work.
        let mut fetched = WorkingSet::default();
        while keys.iter().any(|key| self.peek(key).err() == Some(ReadError::Cold)) {
            self.unlocked(|access| access.wait_unlocked(&mut fetched));
        }
    }

    /// Reserves the keys for which the shards were locked, or all that a transaction has used. If
    /// those are unknown, it reserves the whole shards, unless that has happened.
    pub(super) fn reserve(&mut self) -> Vec<Reserved> {
        let keys = match &mut self.access.transaction {
            Some(transaction) if transaction.held.is_some() => return Vec::new(),
            Some(transaction) => transaction.narrow_reservation(),
            None => self.access.locked_keys.hashes(),
        };
        let shards = self.shards.iter_mut().map(|(_, shard)| shard);
        let unreserved = shards.filter(|shard| !shard.has_reserved(Scope::NO_KEYS));
        unreserved.map(|shard| shard.reserve(keys.clone())).collect()
    }

    /// Runs `act` without the locks of the shards, in which something is reserved.
    pub(super) fn unlocked(&mut self, act: impl FnOnce(&mut Access<'e>)) {
        self.revert_tentative();
        self.access.report_expired();
        let has_whole_shards = self.shards.iter().all(|(_, it)| it.has_reserved(Scope::NO_KEYS));
        let numbers: SmallVec<u16, 8> = self.shards.drain(..).map(|(number, _)| number).collect();
        let core = self.access.core;
        act(self.access);
        self.access.keeps = Keeping::Nothing;
        if has_whole_shards {
            let lock =
                |&number: &u16| (number, core.keyspace.shards()[usize::from(number)].write());
            self.shards.extend(numbers.iter().map(lock));
        } else {
            // A transaction may have reserved a whole shard meanwhile. It does not wait for these
            // keys while it has that reservation.
            let shards =
                self.access.without_timeout(|it| it.take_unreserved(&numbers, Scope::NO_KEYS));
            self.shards = shards.expect("locked without a timeout");
        }
    }

    /// Lets `target` refer to the pages of `source`, if it has any. Must be called before the value
    /// is renamed or copied, under the same locks. Has no effect that clients can see.
    ///
    /// # Errors
    /// See [`WriteError`].
    pub fn share_pages(&mut self, source: &Key<'_>, target: &Key<'_>) -> Result<(), WriteError> {
        let core = self.access.core;
        if !self.value_info(source)?.is_some_and(|value_info| core.is_root(value_info.meta)) {
            return Ok(());
        }
        let paged = self.peek(source)?.and_then(|entry| entry.object?.paged());
        let family = paged.map_or(0, |paged| paged.footprint().family);
        if family == 0 || source.bytes == target.bytes {
            return Ok(());
        }
        let holder = core.holder_key(family, target.bytes).ok_or(WriteError::NoObject)?;
        core.collections.pages().registry.lock().add_holder(family, &holder);
        self.put(&self.key(core.page_space(), target.shard, &holder), Meta::default(), &[])
    }

    /// Spills the scheduled values. A failure is not reported to the client: the value is intact
    /// either way, and the next change or the background retries.
    #[cold]
    pub(super) fn spill_due(&mut self) {
        if self.shards.is_empty() || self.access.is_in_transaction() || thread::panicking() {
            return self.access.spills.clear();
        }
        let max_bytes =
            if self.access.blocking { MAX_BLOCKING_SPILL_BYTES } else { MAX_SPILL_BYTES };
        for due in std::mem::take(&mut self.access.spills) {
            if self.shards.iter().any(|(locked, _)| *locked == due.shard)
                && let Some(space) = self.space_with(due.space)
            {
                let key = self.key(space, due.shard, &due.name);
                let _ = self.spill(&key, max_bytes);
                if self.tend_pages(&key, &due) && self.access.blocking {
                    self.access.order.overdue.push(due);
                }
            }
        }
        self.access.spills.clear();
        if !self.access.order.overdue.is_empty() && self.access.keeps != Keeping::UntilReported {
            self.release();
            self.access.help_with_overdue();
        }
    }

    /// Moves up to about `max_bytes` bytes from a root to pages. False if there was nothing to
    /// move.
    pub(crate) fn spill(&mut self, key: &Key<'_>, max_bytes: usize) -> Result<bool, WriteError> {
        let core = self.access.core;
        let mut written = 0;
        while written < max_bytes {
            let len = self.add_page(key, |object, paged, request| {
                Ok(core.is_spill_due(object).then(|| paged.spill(request)).flatten())
            })?;
            let Some(len) = len else { break };
            written += len;
        }
        self.access.spills.clear();
        Ok(written > 0)
    }

    /// Replaces some short slices of a fragmented root by one page. False if there are none.
    pub(crate) fn merge_slices(&mut self, key: &Key<'_>) -> Result<bool, WriteError> {
        let (core, mut reader) = (self.access.core, self.page_reader());
        let len = self.add_page(key, |_, paged, request| {
            if !core.is_fragmented(&paged.footprint()) {
                return Ok(None);
            }
            Ok(paged.merge(request, &mut reader)?)
        });
        self.note_pages(&reader);
        self.access.spills.clear();
        let Some(len) = len? else { return Ok(false) };
        // The value holds as much as before, so its root does not show what was replaced.
        core.keyspace.sizes()[usize::from(key.shard)].release(len as u64);
        Ok(true)
    }

    /// Writes the page, if any, that `make` builds from the key's object, and returns its length.
    fn add_page(
        &mut self,
        key: &Key<'_>,
        make: impl FnOnce(&dyn Object, &dyn Paged, PageRequest) -> Result<Option<NewPage>, WriteError>,
    ) -> Result<Option<usize>, WriteError> {
        let core = self.access.core;
        let found = self.locate(key)?.filter(|it| !it.meta.end().is_over(self.access.now_ms));
        let Some(found) = found else { return Ok(None) };
        let Some(object) = self.entry(key, &found).object else { return Ok(None) };
        let Some(paged) = object.paged() else { return Ok(None) };
        let footprint = paged.footprint();
        let family = if footprint.family == 0 { fastrand::u64(1..) } else { footprint.family };
        let id = core.random_page(family, key.shard).ok_or(WriteError::NoObject)?;
        let len = core.page_len(&footprint);
        // A refusal would stop the writes of clients that still fit.
        let free = core.log.admission.spill_limit().saturating_sub(core.log.position());
        let max_len = if self.access.blocking { usize::MAX } else { MAX_SPILL_BYTES.max(2 * len) };
        let max_len = max_len.min(usize::try_from(free / 2).unwrap_or(usize::MAX));
        let Some(page) = make(object, paged, PageRequest { id, len, max_len })? else {
            return Ok(None);
        };
        let flags = found.meta.flags | core.collections.codec().paged_flag(found.meta.kind);
        let (root, len) = ((key, Meta { flags, ..found.meta }), page.bytes.len());
        self.write_pages(root, family, &[(id.number, page.bytes)], &page.delta, Tier::Write)?;
        Ok(Some(len))
    }
}

impl Access<'_> {
    /// Helps to write back the values that have too many changes. Nothing may be locked.
    pub(super) fn help_with_overdue(&mut self) {
        let core = self.core;
        for due in std::mem::take(&mut self.order.overdue) {
            self.guard.repin_after(|| help_write_back(core, &due));
        }
    }
}
