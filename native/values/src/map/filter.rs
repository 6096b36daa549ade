//! Bloom filters of leaves, which spare most additions the read of a page.
//!
//! They are only in memory. A leaf gets its filter when this node writes its page, so a root that
//! has been loaded has none at first.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::Map;
use super::read::item_of;
use crate::page::Page;

/// A filter of more keys would reject too few others to be worth building.
const MAX_KEYS: usize = 80;

/// A key sets one bit of each word. The size is fixed, because the memory budget limits the number
/// of leaves but not that of entries. It passes 1 % of other keys with 6 keys, and 15 % with 32.
#[derive(Clone, Copy)]
pub(super) struct Filter([u64; 2]);

impl Filter {
    /// For a page whose keys are not known.
    pub(super) const UNKNOWN: Filter = Filter([u64::MAX; 2]);

    /// The hash needs no secret: a key that passes costs one read.
    fn with(self, key: &[u8]) -> Filter {
        let hash = xxh3_64(key);
        Filter([self.0[0] | 1 << (hash >> 58), self.0[1] | 1 << (hash >> 52 & 63)])
    }

    pub(super) fn may_contain(self, key: &[u8]) -> bool {
        self.0 == Filter::UNKNOWN.0 || self.with(key).0 == self.0
    }
}

impl Map {
    /// Remembers the keys of a page, if it is one of the leaves.
    pub fn note_page(&mut self, number: u64, page: &[u8]) {
        let Some(page) = Page::parse(page).ok().filter(|it| it.count() <= MAX_KEYS) else { return };
        let Ok(first) = item_of(page, 0) else { return };
        let place = self.place_of(first.key);
        let block = &mut self.blocks[place.block].block;
        if block.leaves[place.leaf].page.number != number {
            return;
        }
        let add = |filter: Filter, at| item_of(page, at).map(|item| filter.with(item.key));
        let filter = (0..page.count()).try_fold(Filter([0; 2]), add);
        Arc::make_mut(block).leaves[place.leaf].filter = filter.unwrap_or(Filter::UNKNOWN);
    }
}
