//! Copies values to another store as they are stored, with their pages, and keeps such a copy equal
//! by the deltas that [the log](crate::feed::Stored) has for it.
//!
//! A delta fits only the very form of the value that it was made for. So the receiving store must
//! not write pages for such a key, which [`Observer::is_mirrored`](crate::Observer::is_mirrored)
//! arranges, and a delta is applied only to the version that its caller expects.

use std::sync::{Arc, Weak};

use ferric_runtime::random::HashSet;

use super::{Access, Key, Locked, Op, PinnedObject};
use crate::Lsn;
use crate::format::address::is_in_log;
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::Meta;
use crate::keyspace::object::Image;
use crate::keyspace::paged::{PageError, PageId, PageSource};
use crate::store::core::Core;
use crate::store::pages::{Due, keys};

/// A longer value gets pages first if it can, because the receiver needs an image whole.
const MAX_UNPAGED_BYTES: usize = 32 << 20;
/// Pages that are fetched together.
const PREFETCHED_PAGES: usize = 64;

/// A page's number and contents.
pub type NumberedPage<'a> = (u64, &'a [u8]);

/// The state of a key, for another store.
pub enum Exported {
    /// It does not exist.
    Absent,
    /// Its metadata and image.
    Small(Meta, Vec<u8>),
    /// A value that is read in parts.
    Large(Box<LargeValue>),
    /// The value is being given pages. The caller asks again later.
    Converting,
}

/// A snapshot of a value. It keeps its pages from being collected.
pub struct LargeValue {
    /// The metadata for the [`Op::Put`] of its image.
    pub meta: Meta,
    /// It has exactly those of its key's deltas that lie below this address.
    pub complete_below: Lsn,
    /// Whether it is a root.
    pub is_root: bool,
    /// The family of its pages, or 0.
    pub family: u64,
    /// Its image.
    pub image: Box<dyn Image>,
    root: Option<PinnedObject>,
    /// The pages that have yet to be read, the next one last. Listed at the first read.
    unread: Option<Vec<u64>>,
}

/// Keeps the pages of a family from being collected while they arrive before their root.
pub struct PageImport {
    core: Weak<Core>,
    family: u64,
    holder: Box<[u8]>,
}

impl PageImport {
    pub(crate) fn begin(core: &Arc<Core>, name: &[u8], family: u64) -> Option<PageImport> {
        let holder = core.holder_key(family, name)?;
        core.collections.pages().registry.lock().begin_draft(family, &holder);
        Some(PageImport { core: Arc::downgrade(core), family, holder })
    }
}

impl Drop for PageImport {
    fn drop(&mut self) {
        let Some(core) = self.core.upgrade() else { return };
        core.collections.pages().registry.lock().end_draft(self.family);
        // The root may not have been put.
        core.collections.pages().note_dropped();
    }
}

impl Core {
    /// See [`crate::Observer::postpones_expiry`].
    pub(crate) fn postpones_expiry(&self, space: usize, name: &[u8]) -> bool {
        space < usize::from(self.reserved_space())
            && !self.log.follows()
            && self.expiry.observer().postpones_expiry(name)
    }
}

impl Access<'_> {
    /// See [`crate::Observer::postpones_expiry`].
    pub fn postpones_expiry(&self, key: &Key<'_>) -> bool {
        self.core.postpones_expiry(key.space.into(), key.bytes)
    }

    /// Whether another store maintains this key.
    pub fn is_mirrored(&self, name: &[u8]) -> bool {
        self.core.is_mirrored(name)
    }

    /// A number that changes with each flush.
    pub fn flush_count(&self) -> u32 {
        self.core.keyspace.spaces().logged.lock().next
    }

    /// The key spaces that were emptied since [`Access::flush_count`] returned `count`, and the
    /// current count.
    pub fn flushed_since(&self, count: u32) -> (Vec<u16>, u32) {
        let table = self.core.keyspace.spaces().logged.lock();
        let flushed = (0..).zip(&table.ids).filter(|(_, generation)| **generation >= count);
        (flushed.map(|(space, _)| space).collect(), table.next)
    }

    /// [`Access::read_ahead`] for at most `max_bytes`.
    pub fn read_ahead_up_to(&mut self, max_bytes: usize, note: impl FnOnce(&mut Self)) {
        self.read_ahead(|access| {
            let max_bytes = u32::try_from(max_bytes).unwrap_or(u32::MAX);
            access.missing.max_ahead_bytes = access.missing.max_ahead_bytes.min(Some(max_bytes));
            note(access);
        });
    }

    /// Passes further pages of a value to `visit`, until that returns false. Returns whether all
    /// have been read. Waits for the disk.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn export_pages(
        &mut self,
        value: &mut LargeValue,
        visit: &mut dyn FnMut(NumberedPage<'_>) -> bool,
    ) -> Result<bool, PageError> {
        let LargeValue { root: Some(root), family, unread, .. } = value else { return Ok(true) };
        let id = |number: &u64| PageId { family: *family, number: *number };
        self.read_pinned(root, |entry, reader| {
            let unread = unread.get_or_insert_with(|| {
                let (mut numbers, mut seen) = (Vec::new(), HashSet::default());
                entry.object.and_then(|it| it.paged()).inspect(|it| it.page_numbers(&mut numbers));
                numbers.into_iter().rev().filter(|number| seen.insert(*number)).collect()
            });
            let mut wants_more = true;
            while wants_more && !unread.is_empty() {
                let next = &unread[unread.len().saturating_sub(PREFETCHED_PAGES)..];
                reader.prefetch(&mut next.iter().rev().map(id))?;
                let mut read = 0;
                for number in next.iter().rev() {
                    wants_more = visit((*number, reader.read(id(number))?));
                    read += 1;
                    if !wants_more {
                        break;
                    }
                }
                unread.truncate(unread.len() - read);
                reader.unpin();
            }
            Ok(unread.is_empty())
        })
    }

    /// Stores pages of another store, before their root. Must be called once even without any.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn import_pages(
        &mut self,
        import: &PageImport,
        pages: &[NumberedPage<'_>],
    ) -> Result<(), WriteError> {
        self.write_imported(import.family, Some(&import.holder), pages, None).map(drop)
    }

    /// Applies another store's change of a key, together with the pages that it has added. Returns
    /// the new [version](Locked::stored_version), or `None` if the key does not have `version`.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn import_change(
        &mut self,
        change: Op<'_>,
        version: u64,
        family: u64,
        pages: &[NumberedPage<'_>],
    ) -> Result<Option<u64>, WriteError> {
        let (core, name) = (self.core, change.key().bytes);
        let is_held = || core.collections.pages().registry.lock().has_holder(family, name);
        let holder = match pages.is_empty() || is_held() {
            true => None,
            false => Some(core.holder_key(family, name).ok_or(WriteError::NoObject)?),
        };
        match self.write_imported(family, holder.as_deref(), pages, Some((change, version))) {
            // A value that has shrunk may have stayed an object only in the other store.
            Err(WriteError::NoObject | WriteError::Damaged) => Ok(None),
            outcome => outcome,
        }
    }

    fn write_imported(
        &mut self,
        family: u64,
        holder: Option<&[u8]>,
        pages: &[NumberedPage<'_>],
        change: Option<(Op<'_>, u64)>,
    ) -> Result<Option<u64>, WriteError> {
        let core = self.core;
        let ids = pages.iter().map(|&(number, _)| PageId { family, number });
        let names: Vec<_> = ids.clone().map(keys::of_page).collect();
        let contents = names.iter().zip(pages).map(|(name, (_, page))| (&name[..], *page));
        let put = |(name, value)| {
            let key = self.key(core.page_space(), core.shard_of(name), name);
            Op::Put { key, meta: Meta::default(), value }
        };
        let puts: Vec<Op<'_>> =
            holder.map(|it| (it, &[][..])).into_iter().chain(contents).map(put).collect();
        let mut locked = self
            .acquire_all(puts.iter().chain(change.iter().map(|it| &it.0)).map(Op::key))
            .map_err(ReadError::from)?;
        if let Some((change, version)) = &change
            && (locked.peek(change.key())?.is_none()
                || locked.stored_version(change.key())? != Some(*version))
        {
            return Ok(None);
        }
        // A store that was split off the other one may have the page, which is never overwritten.
        let (mut ops, mut is_cold) = (Vec::new(), false);
        for put in &puts {
            match locked.exists(put.key()) {
                Ok(exists) => ops.extend((!exists).then_some(*put)),
                Err(ReadError::Cold) if !locked.access.is_fetch_full() => is_cold = true,
                Err(error) => return Err(error.into()),
            }
        }
        if is_cold {
            return Err(WriteError::Cold);
        }
        ops.extend(change.map(|(change, _)| change));
        locked.write(&ops)?;
        let mut registry = core.collections.pages().registry.lock();
        ids.for_each(|id| registry.add_page(id));
        holder.into_iter().for_each(|holder| registry.add_holder(family, holder));
        drop(registry);
        // The write has happened, so a version that cannot be read is no error.
        Ok(change.and_then(|(change, _)| locked.stored_version(change.key()).ok().flatten()))
    }
}

impl Locked<'_, '_> {
    /// A number that differs after any further change of how the key's value is stored. It may also
    /// differ after compaction.
    ///
    /// # Errors
    /// The key is not in memory.
    pub fn stored_version(&mut self, key: &Key<'_>) -> Result<Option<u64>, ReadError> {
        let Some(found) = self.locate(key)? else { return Ok(None) };
        let chain = found.handle().and_then(|handle| self.space_mut(key).chains.get_mut(handle));
        let changed = chain.map(|chain| {
            // The next change gets a record of its own.
            chain.open = false;
            chain.changed
        });
        let address = changed.unwrap_or_else(|| self.core().origin(found.slot, &self.access.guard));
        Ok(Some(address))
    }

    /// See [`crate::Engine::export_value`].
    pub(crate) fn export_value(
        &mut self,
        core: &Arc<Core>,
        key: &Key<'_>,
        max_small_bytes: usize,
    ) -> Result<Exported, ReadError> {
        let Some(entry) = self.peek(key)? else { return Ok(Exported::Absent) };
        let (is_root, len) = (core.is_root(entry.meta), entry.image_len());
        if !is_root && len <= max_small_bytes {
            let (meta, image) = entry.record();
            return Ok(Exported::Small(meta, image.into_owned()));
        } else if !is_root && len > MAX_UNPAGED_BYTES && self.request_conversion(key)? {
            return Ok(Exported::Converting);
        }
        let Some(entry) = self.peek(key)? else { return Ok(Exported::Absent) };
        let family = entry.object.and_then(|it| it.paged()).map_or(0, |it| it.footprint().family);
        let (flags, image): (u8, Box<dyn Image>) = match entry.object {
            Some(object) => (object.image_flags(entry.meta.flags), object.freeze()),
            None => (entry.meta.flags, Box::new(entry.value.to_vec())),
        };
        let meta = Meta { flags, ..entry.meta };
        let root = if family == 0 { None } else { self.pin_object(core, key)? };
        let found = self.locate(key)?.ok_or(ReadError::Damaged)?;
        let chain = found.handle().and_then(|handle| self.space_mut(key).chains.get_mut(handle));
        let newest = chain.map(|chain| {
            chain.open = false;
            chain.records.newest().address()
        });
        let newest = newest.unwrap_or_else(|| core.origin(found.slot, &self.access.guard));
        let complete_below = if is_in_log(newest) { newest + 1 } else { 0 };
        let value = LargeValue { meta, complete_below, is_root, family, image, root, unread: None };
        Ok(Exported::Large(Box::new(value)))
    }

    /// Returns whether the value is going to get pages.
    fn request_conversion(&mut self, key: &Key<'_>) -> Result<bool, ReadError> {
        let (core, space) = (self.access.core, self.space(key).id);
        let Some(chain) = self.chain_mut(key)? else { return Ok(false) };
        if core.can_convert(chain) {
            // This makes the conversion due, whatever memory there is.
            chain.was_evicted = true;
            let due = Due { space, shard: key.shard, name: key.bytes.into() };
            core.collections.pages().queue_conversion(due);
            return Ok(true);
        }
        Ok(chain.journal().is_some())
    }
}
