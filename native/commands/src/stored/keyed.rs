//! Reading and changing hashes, sets and sorted sets, which may be roots with pages.
//!
//! The view of a root cannot report a failure itself, so it exists only inside the closures here,
//! which discard their result if a page could not be read.

use ferric_engine::{Access, Draft, Entry, Keep, Key, Locked, Malformed, Meta, PageReader, Paged};
use ferric_values::keyed::{self, ElementReader, Root};
use ferric_values::page::PAGED;
use ferric_values::{Collection, StoredValue, ValueChange};

use super::{Lookup, MAX_COPY};
use crate::fault::{Fault, Outcome, Rerun};
use crate::field_expiry::has_field_expiry;

/// Applying a delta takes about as long as writing this many times its bytes of a root's image.
const IMAGE_PER_DELTA: usize = 8;

/// Calls `read` with a reader for the elements of `entry`, if that is a root.
///
/// # Errors
/// A page cannot be read, or the elements that were read exceed the memory budget. Otherwise the
/// error of `read`.
#[inline]
pub fn with_reader<R>(
    entry: Option<&Entry<'_>>,
    pages: &mut PageReader<'_>,
    read: impl FnOnce(Option<&ElementReader<'_>>) -> Result<R, Fault>,
) -> Result<R, Fault> {
    let reader = entry.is_some_and(|entry| keyed::is_root(entry.meta)).then(|| {
        pages.allow_search();
        let max_bytes = usize::try_from(pages.memory_budget()).unwrap_or(usize::MAX);
        ElementReader::new(pages, max_bytes)
    });
    let result = read(reader.as_ref());
    reader.map_or(Ok(()), ElementReader::finish)?;
    result
}

/// Calls `read` with the collection in `entry`.
///
/// # Errors
/// WRONGTYPE, or as for [`with_reader`].
#[inline]
pub fn with_elements<T: Collection, R>(
    entry: Option<Entry<'_>>,
    pages: &mut PageReader<'_>,
    read: impl FnOnce(Option<StoredValue<'_, T>>) -> Result<R, Fault>,
) -> Result<R, Fault> {
    with_reader(entry.as_ref(), pages, |reader| {
        read(entry.map(|entry| StoredValue::with_reader(entry, reader)).transpose()?)
    })
}

impl Lookup<'_> {
    /// [`Lookup::view_as`] of a type that may be a root.
    #[inline]
    pub(super) fn view_keyed<T: Collection, R>(
        &self,
        access: &mut Access<'_>,
        key: &Key<'_>,
        use_value: impl FnOnce(Option<StoredValue<'_, T>>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        let mut has_expiring_fields = false;
        let result = self.view_paged(access, key, |entry, pages| {
            has_expiring_fields = entry.as_ref().is_some_and(|it| has_field_expiry(it.meta));
            with_elements(entry, pages, use_value)
        });
        if has_expiring_fields {
            access.depend_on_clock();
        }
        result
    }

    /// [`Lookup::modify_as`] of a hash, set or sorted set. `plan` returns what the command then
    /// writes.
    ///
    /// # Errors
    /// As for `Lookup::modify_as` and [`with_reader`].
    #[inline]
    pub fn edit_as<T: Collection, R>(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
        plan: impl FnOnce(Option<StoredValue<'_, T>>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        // A thread that may block helps after the write. It needs no snapshot of the root for that.
        let helps = self.is_long() || locked.is_blocking();
        self.with_pages(locked, key, Keep::Keys, |entry, pages| {
            let root = entry.filter(|it| keyed::is_root(it.meta)).and_then(|it| it.object);
            if !helps && root.is_some_and(|root| pages.is_write_back_overdue(root)) {
                return Err(Fault::Rerun(Rerun::Long));
            }
            with_elements(entry, pages, plan)
        })
    }
}

/// Prepares a command's `change` that removes elements of the type `T`. Applying a long delta to a
/// root would keep the shard locked, so it is applied to a draft, whose root then replaces the
/// key's. That draft must outlive the write of the change. On a tight disk the delta stays, because
/// it needs less space.
///
/// # Errors
/// A page cannot be read or written.
pub(crate) fn prepare_removal<'e, T: Collection>(
    lookup: &Lookup<'_>,
    locked: &mut Locked<'_, 'e>,
    key: &Key<'_>,
    change: &mut ValueChange,
    is_disk_tight: bool,
) -> Result<Option<Draft<'e>>, Fault> {
    let ValueChange::Patch { meta, delta } = &*change else { return Ok(None) };
    if delta.len() <= MAX_COPY || is_disk_tight || !lookup.is_long() || !keyed::is_root(*meta) {
        return Ok(None);
    }
    let root = locked.peek(key)?.and_then(|entry| entry.object?.snapshot()).ok_or(Malformed)?;
    if delta.len() < root.image_len() / IMAGE_PER_DELTA {
        return Ok(None);
    }
    let mut draft = locked.removal_draft(key, root, delta.len() as u64)?;
    locked.suspend(&[*key], Keep::Keys, || draft.apply(delta).and_then(|()| draft.finish()))??;
    *change = put_draft::<T>(&draft, meta.expiry_ms)?.1;
    Ok(Some(draft))
}

/// The type and flags of a root, without an expiry.
fn root_meta<T: Collection>() -> Meta {
    Meta { kind: T::KIND as u8, flags: PAGED, ..Meta::default() }
}

/// Changes a draft with the delta that `plan` derives from it. That is a delta of the type `T`.
///
/// # Errors
/// A page cannot be read or written.
pub(crate) fn edit_draft<T: Collection>(
    draft: &mut Draft<'_>,
    plan: impl FnOnce(&StoredValue<'_, T>) -> Vec<u8>,
) -> Outcome {
    let entry = Entry::of_object(root_meta::<T>(), draft.root(), 0);
    let delta = with_elements::<T, _>(Some(entry), &mut draft.reader(), |held| {
        let held = held.ok_or(Malformed)?;
        Ok(held.root_delta(&plan(&held))?.ok_or(Malformed)?)
    })?;
    Ok(draft.apply(&delta)?)
}

/// The number of elements of a finished draft of the type `T`, and the change that makes it a key's
/// value. The draft must outlive the write of that change.
///
/// # Errors
/// The draft is not a root.
pub(crate) fn put_draft<T: Collection>(
    draft: &Draft<'_>,
    expiry_ms: u64,
) -> Result<(usize, ValueChange), Fault> {
    let root = Root::of(draft.root()).ok_or(Malformed)?;
    Ok((root.element_count() as usize, root.put(Meta { expiry_ms, ..root_meta::<T>() })))
}
