//! The contents of the page key space by family, so that the collector reads it only once.
//!
//! It takes 8 bytes for a page and about 200 for a family. It may list keys that do not exist, such
//! as the holder of a transaction that was rolled back: deleting those does nothing.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::keys;
use crate::keyspace::paged::PageId;

/// The pages of a value and its copies.
#[derive(Clone, Default)]
pub(crate) struct Family {
    /// Page numbers, in any order.
    pub pages: Vec<u64>,
    /// The keys of its holders.
    pub holders: Vec<Box<[u8]>>,
    /// Changes whenever a root is about to get a name, even one that is listed already.
    pub version: u64,
    /// The state of the roots when the family last had no garbage.
    pub clean_at: Option<u64>,
    /// Drafts that use its pages. No key has their roots, so nothing is collected meanwhile.
    pub drafts: u32,
}

#[derive(Default)]
pub(crate) struct Registry {
    families: BTreeMap<u64, Family>,
    versions: u64,
}

impl Registry {
    pub(crate) fn add_page(&mut self, id: PageId) {
        let family = self.families.entry(id.family).or_default();
        family.pages.push(id.number);
        family.clean_at = None;
    }

    pub(crate) fn add_holder(&mut self, family: u64, key: &[u8]) {
        self.versions += 1;
        let family = self.families.entry(family).or_default();
        if !family.holders.iter().any(|known| **known == *key) {
            family.holders.push(key.into());
        }
        (family.version, family.clean_at) = (self.versions, None);
    }

    /// Suspends the family's collection, and ends one that is under way.
    pub(crate) fn begin_draft(&mut self, family: u64, holder: &[u8]) {
        self.add_holder(family, holder);
        self.families.entry(family).or_default().drafts += 1;
    }

    pub(crate) fn end_draft(&mut self, family: u64) {
        if let Some(family) = self.get(family) {
            family.drafts -= 1;
        }
    }

    /// Adds a key that was found in the page key space.
    pub(super) fn add_key(&mut self, key: &[u8]) {
        match keys::parse(key) {
            Some(keys::Parsed::Page(id)) => self.add_page(id),
            Some(keys::Parsed::Holder(family)) => self.add_holder(family, key),
            None => {}
        }
    }

    pub(crate) fn has_holder(&self, family: u64, name: &[u8]) -> bool {
        let holders = self.families.get(&family).map_or(&[][..], |family| &family.holders);
        holders.iter().any(|key| keys::name_in(key) == name)
    }

    pub(super) fn len(&self) -> usize {
        self.families.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.families.is_empty()
    }

    pub(super) fn get(&mut self, family: u64) -> Option<&mut Family> {
        self.families.get_mut(&family)
    }

    /// The first family after `previous`; 0 comes before all.
    pub(super) fn after(&self, previous: u64) -> Option<u64> {
        let mut later = self.families.range((Bound::Excluded(previous), Bound::Unbounded));
        later.next().map(|(&family, _)| family)
    }

    /// Forgets pages, whose numbers are sorted.
    pub(super) fn remove_pages(&mut self, family: u64, numbers: &[u64]) {
        let Some(Family { pages, .. }) = self.get(family) else { return };
        pages.retain(|number| numbers.binary_search(number).is_err());
        if pages.len() < pages.capacity() / 4 {
            pages.shrink_to_fit();
        }
    }

    /// Forgets a holder, and the family with its last one.
    pub(super) fn remove_holder(&mut self, family: u64, key: &[u8]) {
        let Some(Family { pages, holders, drafts: 0, .. }) = self.get(family) else { return };
        holders.retain(|known| **known != *key);
        if holders.is_empty() && pages.is_empty() {
            self.families.remove(&family);
        }
    }
}
