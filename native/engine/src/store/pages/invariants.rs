//! Checks of page references before they are logged. A root that names a missing page would be
//! acknowledged, and the loss noticed only when that part of the value is read.
//!
//! They trust the references that a root already has, so a value that has lost pages to corruption
//! raises no alarm, and can still be deleted.

use smallvec::SmallVec;

use super::keys;
use crate::format::error::WriteError;
use crate::keyspace::object::Object;
use crate::keyspace::paged::PageId;
use crate::store::core::Core;

/// Trying a delta on a copy of its root takes time in proportion to the root. So only builds with
/// debug assertions do that, and only up to this size.
const MAX_REHEARSED_ROOT_BYTES: usize = 32 << 10;

/// The numbers of the pages that a root references.
pub(super) fn references(root: &dyn Object) -> Vec<u64> {
    let mut numbers = Vec::new();
    root.paged().inspect(|paged| paged.page_numbers(&mut numbers));
    numbers
}

/// The checks for the pages of one value. A violation fails the log.
pub(crate) struct PageChecks<'a> {
    pub core: &'a Core,
    /// The value's key.
    pub name: &'a [u8],
    pub family: u64,
}

impl PageChecks<'_> {
    /// Checks pages that are about to be indexed in `shard`.
    pub(crate) fn new_pages(&self, shard: u16, pages: &[(u64, Vec<u8>)]) -> Result<(), WriteError> {
        let mut numbers: SmallVec<u64, 16> = pages.iter().map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        self.require(numbers.is_sorted_by(|a, b| a < b), "no page overwrites another")?;
        let is_in_shard = |&number: &u64| {
            self.core.shard_of(&keys::of_page(PageId { family: self.family, number })) == shard
        };
        self.require(numbers.iter().all(is_in_shard), "a page is indexed where readers look for it")
    }

    /// Checks a root that is about to be stored, given the pages that it may reference.
    pub(super) fn root(&self, root: &dyn Object, mut stored: Vec<u64>) -> Result<(), WriteError> {
        let named = references(root);
        let family = root.paged().map(|paged| paged.footprint().family);
        self.require(
            named.is_empty() || family == Some(self.family),
            "a root has the family of its pages",
        )?;
        stored.sort_unstable();
        let is_stored = |number| stored.binary_search(number).is_ok();
        self.require(named.iter().all(is_stored), "a root references only stored pages")
    }

    /// Checks the root that would result from new pages and their delta.
    pub(crate) fn rehearse(
        &self,
        root: &dyn Object,
        pages: &[(u64, Vec<u8>)],
        delta: &[u8],
    ) -> Result<(), WriteError> {
        let is_small = root.heap_bytes() <= MAX_REHEARSED_ROOT_BYTES;
        let Some(mut copy) = is_small.then(|| root.snapshot()).flatten() else { return Ok(()) };
        self.require(copy.apply(delta).is_ok(), "the delta of new pages fits its root")?;
        let mut stored = references(root);
        stored.extend(pages.iter().map(|(number, _)| *number));
        self.root(&*copy, stored)
    }

    fn require(&self, holds: bool, rule: &str) -> Result<(), WriteError> {
        if self.core.log.check_invariant(holds, || rule.to_owned()) {
            return Ok(());
        }
        // Not part of the failure's text, which clients without access to the key are sent.
        log::error!("the refused pages are those of the key \"{}\"", self.name.escape_ascii());
        Err(WriteError::Failed)
    }
}
