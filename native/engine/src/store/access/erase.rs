//! Finding and erasing the [`Remains`] within one value.

use super::write_back::{Purpose, reclaim_step_bytes, tier_of_pages};
use super::{Entry, Keep, Key, Locked};
use crate::format::error::WriteError;
use crate::keyspace::object::Object;
use crate::keyspace::paged::{
    ErasureStep, PageError, PageId, PageSource, Remains, WriteBack, WriteBackRequest,
};
use crate::store::core::Core;
use crate::store::pages::PageReader;

/// Waits as long as the transfer of so many bytes should take. False if the work has to end.
pub(crate) type Pace<'p> = dyn FnMut(usize) -> bool + 'p;

struct PacedPages<'a, 'e> {
    pages: &'a mut PageReader<'e>,
    pace: &'a mut Pace<'a>,
    last_len: usize,
}

impl PageSource for PacedPages<'_, '_> {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        self.pages.unpin();
        if !(self.pace)(self.last_len) {
            return Err(PageError::Closed);
        }
        self.pages.read(id).inspect(|page| self.last_len = page.len())
    }

    /// Each page is read once, and would only displace others from the cache.
    fn read_ahead(&mut self, _ids: &mut dyn Iterator<Item = PageId>) {}
}

/// The object of a value that is too small to be kept as one.
fn decode_small(core: &Core, entry: &Entry<'_>) -> Result<Option<Box<dyn Object>>, WriteError> {
    let decode = || core.collections.codec().decode(entry.meta, entry.value);
    entry.object.is_none().then(decode).transpose().map_err(|_| WriteError::Damaged)
}

impl Locked<'_, '_> {
    /// The type and the remains of a value that has pages of `family`, or could have pages but has
    /// none. The lock is released meanwhile.
    pub(crate) fn find_remains(
        &mut self,
        key: &Key<'_>,
        family: u64,
        pace: &mut Pace<'_>,
    ) -> Result<Option<(u8, Vec<Remains>)>, WriteError> {
        let core = self.access.core;
        let mut no_pages = self.page_reader();
        let Some(entry) = self.peek(key)? else { return Ok(None) };
        let kind = entry.meta.kind;
        if core.collections.codec().paged_flag(kind) == 0 {
            return Ok(None);
        }
        let small = decode_small(core, &entry)?;
        let value = entry.object.or(small.as_deref()).and_then(Object::paged);
        let Some(value) = value.filter(|it| [0, family].contains(&it.footprint().family)) else {
            return Ok(None);
        };
        if small.is_some() {
            return Ok(Some((kind, value.find_remains(&mut no_pages)?)));
        }
        let found = self.read_pages(key, Keep::Pages, |entry, pages| {
            Some(entry.object?.paged()?.find_remains(&mut PacedPages { pages, pace, last_len: 0 }))
        })?;
        Ok(found.transpose()?.map(|remains| (kind, remains)))
    }

    /// Takes a step of `scale` times the usual length, if the value is still of this type. Returns
    /// the bytes that it has logged, and what is left.
    pub(crate) fn erase_remains(
        &mut self,
        key: &Key<'_>,
        (kind, remains): (u8, &Remains),
        scale: usize,
    ) -> Result<(usize, Option<Remains>), WriteError> {
        let core = self.access.core;
        let mut reader = self.page_reader();
        reader.lift_limits();
        let Some(entry) = self.peek(key)?.filter(|entry| entry.meta.kind == kind) else {
            return Ok((0, None));
        };
        let meta = entry.meta;
        let small = decode_small(core, &entry)?;
        let Some(value) = entry.object.or(small.as_deref()).and_then(Object::paged) else {
            return Ok((0, None));
        };
        let footprint = value.footprint();
        let request = WriteBackRequest {
            family: footprint.family,
            len: core.leaf_len(footprint.paged),
            max_patch_len: core.max_patch_len(),
            max_bytes: reclaim_step_bytes(core).saturating_mul(scale),
            choice: None,
            new_number: &mut || core.random_page(footprint.family, key.shard).map(|id| id.number),
        };
        let step = value.erase(remains, request, &mut reader);
        self.note_pages(&reader);
        drop(reader);
        let ErasureStep { change, rest } = step?;
        let Some(WriteBack { pages, delta, replaced_bytes, .. }) = change else {
            return Ok((0, rest));
        };
        let bytes: usize = pages.iter().map(|(_, page)| page.len()).sum();
        if let Some(mut small) = small {
            small.apply(&delta).map_err(|_| WriteError::Damaged)?;
            let mut frozen = small.freeze();
            let mut image = Vec::new();
            while frozen.write(&mut image, usize::MAX) {}
            // Not marked as unchanged, because a client's write may replace this record in place.
            self.put(key, meta, &image)?;
        } else {
            let tier = tier_of_pages(core, Purpose::Reclaim, bytes as u64);
            self.write_pages((key, meta), footprint.family, &pages, &delta, tier)?;
            self.access.spills.clear();
            core.keyspace.sizes()[usize::from(key.shard)].release(replaced_bytes.min(bytes as u64));
        }
        Ok((bytes + delta.len(), rest))
    }
}
