//! Finds and erases what a map keeps of removed entries: stale entries, removals among its changes
//! and patches, and first keys of leaves that no entry begins with any more.

use ferric_engine::{ErasureStep, PageError, PageSource, Remains, WriteBack, WriteBackRequest};

use super::block::{Block, LeafSpec, PageRef};
use super::changes::{Item, State};
use super::write_back::{changes_per_leaf, runs_of};
use super::{Delta, Map, delta};
use crate::page::PageWriter;

/// Whether the beginning of a key is long enough to have a part of an element's name.
pub(crate) type HasName = fn(&[u8]) -> bool;

fn may_have_removed_entries(block: &Block, leaf: usize) -> bool {
    block.leaves[leaf].stale > 0
        || !block.marks_of(leaf).is_empty()
        || block.changes_of(leaf).any(|change| Item::of(change).state != State::Added)
}

impl Map {
    /// See [`ferric_engine::Paged::find_remains`]. Each part is the range of keys of one block.
    pub(crate) fn find_remains(
        &self,
        has_name: HasName,
        pages: &mut dyn PageSource,
    ) -> Result<Vec<Remains>, PageError> {
        let mut found = Vec::new();
        for (at, block) in self.blocks.iter().map(|slot| &*slot.block).enumerate() {
            if (0..block.leaves.len()).any(|leaf| may_have_removed_entries(block, leaf))
                || self.orphaned_first_keys(block, has_name, pages)?.contains(&true)
            {
                let to = self.end_of_block(at).map(<[u8]>::to_vec);
                found.push(Remains { from: block.first_key(0).to_vec(), to });
            }
        }
        Ok(found)
    }

    fn end_of_block(&self, at: usize) -> Option<&[u8]> {
        self.blocks.get(at + 1).map(|next| next.block.first_key(0))
    }

    /// For each leaf, whether its first key has a part of a name that none of its entries has.
    fn orphaned_first_keys(
        &self,
        block: &Block,
        has_name: HasName,
        pages: &mut dyn PageSource,
    ) -> Result<Vec<bool>, PageError> {
        let named = (0..block.leaves.len()).filter(|&leaf| has_name(block.first_key(leaf)));
        self.prefetch_leaves(block, &mut named.clone(), pages)?;
        let mut is_orphaned = vec![false; block.leaves.len()];
        let mut entries = PageWriter::new(0);
        for leaf in named {
            entries.clear();
            self.merge_leaf(block, leaf, pages, &mut entries)?;
            let first = entries.items().next().map(Item::of);
            is_orphaned[leaf] = !first.is_some_and(|it| it.key.starts_with(block.first_key(leaf)));
        }
        Ok(is_orphaned)
    }

    /// See [`ferric_engine::Paged::erase`]. A block is finished only by a step that leaves it no
    /// patch, because a later patch could take a removal along to a leaf that is finished.
    pub(crate) fn erase(
        &self,
        (remains, has_name): (&Remains, HasName),
        mut request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<ErasureStep, PageError> {
        if self.family == 0 {
            return Ok(ErasureStep::default());
        }
        let at = self.block_of(&remains.from);
        let block = &*self.blocks[at].block;
        let is_orphaned = self.orphaned_first_keys(block, has_name, pages)?;
        if is_orphaned[0] && block.first_key(0) == remains.from {
            let change = Some(self.dissolve(at, pages)?);
            return Ok(ErasureStep { change, rest: Some(remains.clone()) });
        }
        // A leaf gets a new first key only if it is rewritten together with the previous one.
        let is_wanted = |leaf: usize| {
            may_have_removed_entries(block, leaf)
                || leaf > 0 && is_orphaned[leaf]
                || is_orphaned.get(leaf + 1) == Some(&true)
        };
        let wanted: Vec<bool> = (0..block.leaves.len()).map(is_wanted).collect();
        let max_bytes = std::mem::replace(&mut request.max_bytes, usize::MAX);
        let runs = runs_of((block, &changes_per_leaf(block)), &wanted, request.len, max_bytes);
        let mut change = None;
        if let Some(last) = runs.last() {
            let built = change.insert(WriteBack::default());
            self.rewrite((at, block), &runs, &mut request, pages, built)?;
            if wanted[last.end..].contains(&true) {
                return Ok(ErasureStep { change, rest: Some(remains.clone()) });
            }
        }
        let next =
            self.end_of_block(at).filter(|it| remains.to.as_deref().is_none_or(|to| *it < to));
        let rest = next.map(|from| Remains { from: from.to_vec(), to: remains.to.clone() });
        Ok(ErasureStep { change, rest })
    }

    /// Gives a block's entries to the previous block. No delta changes the first key of a block, but
    /// an empty one is dropped.
    fn dissolve(&self, at: usize, pages: &mut dyn PageSource) -> Result<WriteBack, PageError> {
        let block = &*self.blocks[at].block;
        let leaves = 0..block.leaves.len();
        self.prefetch_leaves(block, &mut leaves.clone(), pages)?;
        let mut entries = PageWriter::new(0);
        leaves.clone().try_for_each(|leaf| self.merge_leaf(block, leaf, pages, &mut entries))?;
        let mut removals = Delta::default();
        let mut additions = Delta::default();
        for entry in entries.items().map(Item::of) {
            removals.remove(entry.key);
            additions.add(entry.key, entry.value);
        }
        let empty = LeafSpec { first_key: block.first_key(0), page: PageRef::default(), len: 0 };
        let rewrite = delta::rewrite(self.family, at, &[(leaves, vec![empty])]);
        let delta = [removals.as_slice(), &rewrite, additions.as_slice()].concat();
        Ok(WriteBack { delta, ..WriteBack::default() })
    }
}
