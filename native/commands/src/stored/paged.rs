//! Looking up collections together with their pages.
//!
//! A command first runs with a reader for a few pages that are in memory, and is run again when one
//! is cold. If it needs more, it becomes a long command, which reads a snapshot of the root and
//! waits for each page in turn, without a lock and with one page in memory at a time.

use ferric_engine::{Access, Entry, Keep, Key, Locked, PageReader};
use ferric_values::{Collection, StoredValue, keyed, registry};

use super::Lookup;
use crate::fault::{Fault, Outcome};

/// Whether a value has pages.
#[inline]
pub(crate) fn has_pages(entry: &Entry<'_>) -> bool {
    registry::is_paged(entry.meta) && paged_bytes(entry).is_some()
}

/// About how many bytes of a value are in pages; `None` if it has none.
pub fn paged_bytes(entry: &Entry<'_>) -> Option<u64> {
    let footprint = entry.object?.paged()?.footprint();
    // The image of a root is never that of its type, even before its first page.
    (footprint.family != 0 || keyed::is_root(entry.meta)).then_some(footprint.paged)
}

impl Lookup<'_> {
    /// [`Lookup::view`] with a reader for the value's pages.
    ///
    /// # Errors
    /// As for `Lookup::view`.
    #[inline]
    pub fn view_paged<R>(
        &self,
        access: &mut Access<'_>,
        key: &Key<'_>,
        use_entry: impl FnOnce(Option<Entry<'_>>, &mut PageReader<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        let mut use_entry = Some(use_entry);
        let mut result = None;
        self.show_paged(access, key, &mut |entry, pages| {
            result = use_entry.take().map(|it| it(entry, pages));
        })?;
        result.expect("the entry has been shown once")
    }

    /// Calls `use_entry` once, unless the key cannot be read. Not generic: most reads of
    /// collections share this code.
    fn show_paged(
        &self,
        access: &mut Access<'_>,
        key: &Key<'_>,
        use_entry: &mut dyn FnMut(Option<Entry<'_>>, &mut PageReader<'_>),
    ) -> Outcome {
        if self.is_long()
            && access.value_info(key)?.is_some_and(|value_info| registry::is_paged(value_info.meta))
        {
            let mut locked = access.acquire(key)?;
            self.read(&mut locked, key)?;
            return self.again().with_pages(&mut locked, key, Keep::Pages, |entry, pages| {
                use_entry(entry, pages);
                Ok(())
            });
        }
        let mut pages = access.page_reader();
        let result = self.show(access, key, &mut |entry| use_entry(entry, &mut pages));
        access.note_pages(&pages);
        Ok(result?)
    }

    /// [`Lookup::view_paged`] of a collection.
    ///
    /// # Errors
    /// As for [`Lookup::view_as`].
    #[inline]
    pub fn view_paged_as<T: Collection, R>(
        &self,
        access: &mut Access<'_>,
        key: &Key<'_>,
        use_value: impl FnOnce(Option<StoredValue<'_, T>>, &mut PageReader<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        self.view_paged(access, key, |entry, pages| {
            use_value(entry.map(StoredValue::of).transpose()?, pages)
        })
    }

    /// [`Lookup::modify_as`] with a reader for the value's pages. The locked keys are unchanged
    /// when it returns, so the command can write afterwards.
    ///
    /// # Errors
    /// As for `Lookup::modify_as`, or the error of `use_value`.
    #[inline]
    pub fn modify_paged<T: Collection, R>(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
        use_value: impl FnOnce(Option<StoredValue<'_, T>>, &mut PageReader<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        self.with_pages(locked, key, Keep::Keys, |entry, pages| {
            use_value(entry.map(StoredValue::of).transpose()?, pages)
        })
    }

    /// [`Lookup::modify`] with a reader for the value's pages.
    ///
    /// # Errors
    /// As for `Lookup::modify`, or the error of `use_entry`.
    #[inline]
    pub fn with_pages<R>(
        &self,
        locked: &mut Locked<'_, '_>,
        key: &Key<'_>,
        keep: Keep,
        use_entry: impl FnOnce(Option<Entry<'_>>, &mut PageReader<'_>) -> Result<R, Fault>,
    ) -> Result<R, Fault> {
        let mut pages = locked.page_reader();
        let entry = self.modify(locked, key)?;
        if self.is_long() && entry.as_ref().is_some_and(has_pages) {
            return locked.read_pages(key, keep, |entry, pages| use_entry(Some(entry), pages))?;
        }
        let result = use_entry(entry, &mut pages);
        locked.note_pages(&pages);
        result
    }
}
