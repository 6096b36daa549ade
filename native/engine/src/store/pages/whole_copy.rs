//! Gives a root a [whole copy](crate::Object::whole_copy) while commands keep using it, and takes
//! that away when memory is short.
//!
//! The copy is read from a snapshot of the root. The deltas that arrive meanwhile are kept in a
//! [`Journal`] and applied to it afterwards, the last few under the shard's lock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::worker::{MAX_ATTEMPTS, retrying};
use super::{Due, PageReader};
use crate::format::error::WriteError;
use crate::keyspace::chains::Journal;
use crate::keyspace::object::Object;
use crate::keyspace::paged::{PageError, PageId, PageSource};
use crate::store::access::Keep;
use crate::store::core::Core;

/// A shorter journal is applied under the lock.
const FINAL_BYTES: usize = 16 << 10;
/// The work is given up when the journal has taken the memory budget divided by this.
const BUDGET_PER_JOURNAL: u64 = 32;

/// Reads pages until the copy is no longer wanted.
struct Source<'a, 'e> {
    pages: &'a mut PageReader<'e>,
    is_wanted: &'a dyn Fn() -> bool,
}

impl PageSource for Source<'_, '_> {
    fn read(&mut self, id: PageId) -> Result<&[u8], PageError> {
        self.pages.read(id)
    }

    fn read_ahead(&mut self, ids: &mut dyn Iterator<Item = PageId>) {
        self.pages.read_ahead(ids);
    }

    fn prefetch(&mut self, ids: &mut dyn Iterator<Item = PageId>) -> Result<(), PageError> {
        if (self.is_wanted)() { self.pages.prefetch(ids) } else { Err(PageError::Closed) }
    }
}

/// Gives a root its copy if that is still due. False if the work had to be given up.
///
/// # Errors
/// The root or one of its pages cannot be read.
pub(super) fn add(core: &Core, value: &Due) -> Result<bool, WriteError> {
    let max_bytes = core.residency.memory().max() / BUDGET_PER_JOURNAL;
    let journal = Arc::new(Journal::new(usize::MAX));
    // Only the chain refers to the journal weakly.
    let is_wanted = || {
        Arc::weak_count(&journal) > 0
            && journal.recorded() as u64 <= max_bytes
            && core.collections.pages().conversions.is_empty()
            && !core.collections.pages().is_closing.load(Ordering::Acquire)
            && !core.is_closed()
    };
    let read = retrying(core, MAX_ATTEMPTS, |access| {
        let Some((mut locked, key)) = access.acquire_due(value)? else { return Ok(None) };
        let Some(chain) = locked.chain_mut(&key)?.filter(|it| core.is_whole_copy_due(it)) else {
            return Ok(None);
        };
        chain.set_journal(&journal);
        Ok(locked.read_pages(&key, Keep::Pages, |entry, pages| {
            let source = &mut Source { pages, is_wanted: &is_wanted };
            entry.object?.paged()?.with_whole_copy(entry.meta.kind, source)
        })?)
    })?;
    let mut root = match read {
        None => return Ok(true),
        Some(Err(PageError::Closed)) => return Ok(false),
        Some(root) => root?,
    };
    let catch_up = |root: &mut dyn Object| {
        let deltas = journal.take();
        root.apply(&deltas).map(|()| deltas.len()).map_err(|_| WriteError::Damaged)
    };
    while catch_up(&mut *root)? > FINAL_BYTES {
        if !is_wanted() {
            return Ok(false);
        }
    }
    let mut root = Some(root);
    let replaced = retrying(core, MAX_ATTEMPTS, |access| {
        let Some((mut locked, key)) = access.acquire_due(value)? else { return Ok(None) };
        let known = locked.chain_mut(&key)?.and_then(|chain| chain.journal());
        let is_current = known.is_some_and(|known| Arc::ptr_eq(&known, &journal));
        let Some(mut root) = root.take_if(|_| is_current) else { return Ok(None) };
        catch_up(&mut *root)?;
        Ok(locked.replace_object(&key, root)?)
    })?;
    Ok(replaced.is_some())
}

/// Frees a root's copy, if it has one.
///
/// # Errors
/// The shard stayed locked.
pub(super) fn remove(core: &Core, value: &Due) -> Result<(), WriteError> {
    let replaced = retrying(core, MAX_ATTEMPTS, |access| {
        let Some((mut locked, key)) = access.acquire_due(value)? else { return Ok(None) };
        let root = locked.chain_mut(&key)?.and_then(|chain| chain.object.as_ref()?.snapshot());
        let Some(mut root) = root else { return Ok(None) };
        root.set_whole_copy(None);
        Ok(locked.replace_object(&key, root)?)
    });
    replaced.map(drop)
}
