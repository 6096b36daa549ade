//! Rebuilds a map that has lost pages.

use std::collections::BTreeMap;

use ferric_engine::{PageError, PageSource};

use super::block::{Block, LeafSpec, PageRef, Run};
use super::changes::Item;
use super::{Delta, Map, SECTIONS};
use crate::page::Page;

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

fn record(entries: &mut Entries, bytes: &[u8]) -> Result<(), PageError> {
    let item = Item::parse(bytes).map_err(|_| PageError::Damaged)?;
    match item.live_value() {
        Some(value) => entries.insert(item.key.to_vec(), value.to_vec()),
        None => entries.remove(item.key),
    };
    Ok(())
}

/// A key, and its value unless it has been removed.
type PageItem<'p> = (&'p [u8], Option<&'p [u8]>);

impl Map {
    /// The items of a leaf or a patch.
    ///
    /// # Errors
    /// The page is malformed.
    pub(crate) fn items_of(page: &[u8]) -> Result<Vec<PageItem<'_>>, PageError> {
        let page = Page::parse(page)?;
        let item = |at| {
            let item = Item::parse(page.item(at)?).map_err(|_| PageError::Damaged)?;
            Ok((item.key, item.live_value()))
        };
        (0..page.count()).map(item).collect()
    }

    /// A map with those entries that are known to be current. What is left of a leaf that needs a
    /// lost page becomes changes in the root.
    ///
    /// # Errors
    /// A page that is not lost cannot be read.
    pub(crate) fn without_pages(
        &self,
        is_lost: &dyn Fn(u64) -> bool,
        pages: &mut dyn PageSource,
    ) -> Result<Map, PageError> {
        let (mut blocks, mut survivors) = (Vec::new(), Delta::default());
        for old in self.blocks.iter().map(|slot| &*slot.block) {
            let (mut block, mut runs) = (old.clone(), Vec::<Run<'_>>::new());
            for at in (0..old.leaves.len()).filter(|&at| old.pages_of(at).any(is_lost)) {
                let entries = self.survivors(old, at, is_lost, pages)?;
                entries.iter().for_each(|(key, value)| survivors.add(key, value));
                block.leaves[at].len = 0;
                let empty = LeafSpec { page: PageRef::default(), len: 0, ..old.spec(at) };
                runs.push((at..at + 1, vec![empty]));
            }
            blocks.extend(block.rewritten(&runs).map_err(|_| PageError::Damaged)?);
        }
        let len: usize = blocks.iter().map(Block::len).sum();
        let mut map = Map::of_blocks(self.family, [0; SECTIONS], blocks);
        let first_section = map.rank(&[1], pages)?;
        map.lens = [first_section, len - first_section];
        map.apply(survivors.as_slice()).map_err(|_| PageError::Damaged)?;
        Ok(map)
    }

    /// The entries of a leaf that no lost page may have replaced or removed.
    fn survivors(
        &self,
        block: &Block,
        at: usize,
        is_lost: &dyn Fn(u64) -> bool,
        pages: &mut dyn PageSource,
    ) -> Result<Entries, PageError> {
        let (own, mut entries) = (block.leaves[at].page, Entries::new());
        if own.bytes > 0 && !is_lost(own.number) {
            let page = Page::parse(pages.read(self.page_id(own.number))?)?;
            (0..page.count()).try_for_each(|item| record(&mut entries, page.item(item)?))?;
        }
        for patch in block.patches_of(at) {
            let number = block.patches[patch].number;
            if is_lost(number) {
                // The marks still say which keys it may have changed.
                entries.retain(|key, _| block.marks_for(at, key).all(|it| it.patch() != patch));
                continue;
            }
            let page = Page::parse(pages.read(self.page_id(number))?)?;
            let mut marks = block.marks_of(at).iter().filter(|mark| mark.patch() == patch);
            marks.try_for_each(|mark| record(&mut entries, page.item(mark.item())?))?;
        }
        block.changes_of(at).try_for_each(|change| record(&mut entries, change))?;
        Ok(entries)
    }
}
