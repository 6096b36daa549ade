//! Deletes the pages that no root references: mark and sweep, one family at a time.
//!
//! A page is only ever referenced by the batch that writes it, and by copies of a root that
//! references it. So a page that existed before the roots were examined, and that none of them
//! references, is permanently garbage, unless a root got another name meanwhile, which changes the
//! family's version. Deletions follow in the log the changes that made them possible, so no crash
//! leaves a root without a page.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferric_runtime::time;

use super::keys;
use super::registry::Family;
use super::worker::{Retry, with_retries};
use crate::base::probe::broken;
use crate::format::error::WriteError;
use crate::keyspace::missing::Part;
use crate::keyspace::object::Object;
use crate::keyspace::paged::PageId;
use crate::store::core::Core;

/// Names that are read, and pages that are deleted, at a time.
const BATCH: usize = 256;

/// Reads the names of all pages and holders into the registry, unless it has them.
pub(super) fn complete_registry(core: &Core) -> Result<(), Retry> {
    // Set first, so that what a follower enters meanwhile resets it.
    if core.collections.pages().is_complete.swap(true, Ordering::AcqRel) {
        return Ok(());
    }
    let mut cursor = 0;
    loop {
        let mut found: Vec<Box<[u8]>> = Vec::new();
        let next = with_retries(core, |access| {
            let note = &mut |key: &[u8], _| found.push(key.into());
            Ok(access.scan_names(core.page_space(), cursor, BATCH, note)?)
        });
        cursor = next.inspect_err(|_| {
            core.collections.pages().is_complete.store(false, Ordering::Release)
        })?;
        let mut registry = core.collections.pages().registry.lock();
        found.iter().for_each(|key| registry.add_key(key));
        if cursor == 0 {
            return Ok(());
        }
    }
}

/// Deletes the garbage of a family. Adds the time that marking took to `marking`. `released` is the
/// bytes that roots had released when the pass through the families began. False if a draft or
/// a reader has kept a part of that work from being done.
pub(super) fn collect(
    core: &Core,
    id: u64,
    released: u64,
    marking: &mut Duration,
) -> Result<bool, Retry> {
    let known = core
        .collections
        .pages()
        .registry
        .lock()
        .get(id)
        .map(|it| (it.holders.clone(), it.clean_at, it.drafts));
    // Holders are deleted last. Pages without any have lost them to corruption, and may still be
    // needed.
    let Some((holders, clean_at, drafts)) = known.filter(|it| !it.0.is_empty()) else {
        return Ok(true);
    };
    if drafts > 0 {
        return Ok(false);
    }
    let state = state_of(core, &holders)?;
    if state.is_some() && state == clean_at || broken!("pages are never dropped") {
        return Ok(true);
    }
    let family = core.collections.pages().registry.lock().get(id).cloned();
    let Some(Family { pages: mut garbage, holders, version, drafts: 0, .. }) = family else {
        return Ok(false);
    };
    let (mut roots, mut unused) = (Vec::new(), Vec::new());
    for holder in &holders {
        let found = with_retries(core, |access| Ok(access.roots(keys::name_in(holder), id)?))?;
        if found.is_empty() {
            unused.push(holder);
        }
        if broken!("pages of copies are dropped early") && !roots.is_empty() {
            continue;
        }
        roots.extend(found);
    }
    let began = time::now();
    let mut readers = core.collections.pages().readers.lock().clone();
    readers.retain(|root| root.paged().is_some_and(|paged| paged.footprint().family == id));
    let is_read = !readers.is_empty();
    let all = roots.iter().map(|root| &**root).chain(readers.iter().map(|root| &**root));
    keep_unreferenced(&mut garbage, all);
    drop((roots, readers));
    *marking += time::since(began);

    if !unused.is_empty() {
        // A root that has expired must not come back without its pages when the clock is set back.
        core.expiry.marks().force_deferred(&core.log).map_err(|_| Retry)?;
    }
    let mut deleted = 0;
    let count = |_: &[u8], freed: u64| {
        let collected = &core.collections.pages().collected_bytes;
        let sum = collected.load(Ordering::Acquire) + freed;
        collected.fetch_max(sum.min(released), Ordering::AcqRel);
    };
    let outcome = garbage.chunks(BATCH).try_for_each(|numbers| {
        let keys: Vec<_> =
            numbers.iter().map(|&number| keys::of_page(PageId { family: id, number })).collect();
        delete(core, (id, version), &keys, count).map(|()| deleted += numbers.len())
    });
    core.collections.pages().registry.lock().remove_pages(id, &garbage[..deleted]);
    outcome?;
    if is_read {
        return Ok(unused.is_empty());
    }
    let forget = |key: &[u8], _| core.collections.pages().registry.lock().remove_holder(id, key);
    delete(core, (id, version), &unused, forget)?;
    if let Some(family) =
        core.collections.pages().registry.lock().get(id).filter(|it| it.version == version)
    {
        family.clean_at = state;
    }
    Ok(true)
}

/// A hash that changes whenever a key with one of these names does; `None` if that cannot be
/// guaranteed.
fn state_of(core: &Core, holders: &[Box<[u8]>]) -> Result<Option<u64>, Retry> {
    let mut hasher = DefaultHasher::new();
    for holder in holders {
        let name = keys::name_in(holder);
        let Some(records) = with_retries(core, |access| Ok(access.newest_records(name)?))? else {
            return Ok(None);
        };
        records.hash(&mut hasher);
    }
    Ok(Some(hasher.finish()))
}

/// Sorts the page numbers, and removes those that a root references.
fn keep_unreferenced<'r>(numbers: &mut Vec<u64>, roots: impl Iterator<Item = &'r dyn Object>) {
    let mut named = Vec::new();
    roots.filter_map(Object::paged).for_each(|root| root.page_numbers(&mut named));
    named.sort_unstable();
    numbers.sort_unstable();
    numbers.dedup();
    numbers.retain(|number| named.binary_search(number).is_err());
}

/// Deletes keys of the page key space, as long as the family still has this version. `deleted` is
/// called for each under its shard's lock, with the bytes that it took.
fn delete(
    core: &Core,
    (family, version): (u64, u64),
    keys: &[impl AsRef<[u8]>],
    deleted: impl Fn(&[u8], u64),
) -> Result<(), Retry> {
    let mut left = keys.iter().map(AsRef::as_ref).peekable();
    let is_current = with_retries(core, |access| {
        while let Some(&bytes) = left.peek() {
            let key = access.key(core.page_space(), core.shard_of(bytes), bytes);
            let mut locked = access.acquire(&key).map_err(|_| WriteError::Busy)?;
            let now = core.collections.pages().registry.lock().get(family).map(|it| it.version);
            if now != Some(version) || !core.collections.pages().is_complete.load(Ordering::Acquire)
            {
                return Ok(false);
            }
            let size = &core.keyspace.sizes()[usize::from(key.shard)];
            let before = size.bytes();
            if let Err(error) = locked.delete(&key) {
                drop(locked);
                // Requests the remaining keys' names, so that they are read together.
                for bytes in left.clone() {
                    let key = access.key(core.page_space(), core.shard_of(bytes), bytes);
                    access.look_for(&key, Part::Name);
                }
                return Err(error);
            }
            deleted(bytes, before.saturating_sub(size.bytes()));
            left.next();
        }
        Ok(true)
    });
    if is_current? { Ok(()) } else { Err(Retry) }
}
