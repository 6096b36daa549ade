//! Makes the two sections of a root agree again after it has lost pages, and builds a new root from
//! the pages of a lost one.
//!
//! Every entry that is left is current. An index entry is therefore derived again from its element,
//! and a sorted set's member from its index entry. A hash's index has no values, so its entries for
//! lost fields are removed.

use std::ops::ControlFlow;

use ferric_engine::PageSource;

use super::translate::set_all;
use super::{
    ELEMENT_NAME, ELEMENTS, ElementReader, Elements, INDEX, INDEX_NAME, Root, element_key,
    index_key, layout,
};
use crate::map::{Delta, Map};
use crate::page::NoPages;
use crate::{Kind, sorted};

/// Whether an entry was lost. Its leaf has no page then, so a lookup that needs one finds it.
fn is_missing(map: &Map, key: &[u8]) -> bool {
    map.get(key, &mut NoPages, |_| ()) == Ok(None)
}

/// See [`ferric_engine::Paged::rebuilt`].
pub(super) fn rebuild(
    root: &Root,
    kind: u8,
    is_lost: &dyn Fn(u64) -> bool,
    pages: &mut dyn PageSource,
) -> Option<Root> {
    let (seed, layout) = (root.seed, layout(kind)?);
    let (mut map, mut delta) = (root.map.without_pages(is_lost, pages).ok()?, Delta::default());
    let mut reconcile = |key: &[u8], value: &[u8]| {
        if key[0] == ELEMENTS {
            let (order, indexed) = (layout.index)(value)?;
            let index_key = index_key(order, key.get(ELEMENT_NAME..)?);
            return is_missing(&map, &index_key).then(|| delta.add(&index_key, indexed));
        }
        let element_key = element_key(seed, key.get(INDEX_NAME..)?);
        let order = u64::from_be_bytes(*key[1..].first_chunk()?);
        is_missing(&map, &element_key).then(|| match kind == Kind::SortedSet as u8 {
            true => delta.add(&element_key, &sorted::paged::score_of(order, value).to_le_bytes()),
            false => delta.remove(key),
        })
    };
    if root.map.len(INDEX) > 0 {
        let mut visit = |key: &[u8], value: &[u8]| {
            reconcile(key, value);
            ControlFlow::Continue(())
        };
        map.visit(0..usize::MAX, false, pages, &mut visit).ok()?;
    }
    map.apply(delta.as_slice()).ok()?;
    (map.len(ELEMENTS) > 0).then_some(Root { seed, map, whole: None })
}

/// See [`ferric_engine::Paged::replay_page`]. The index is derived from the elements again.
pub(super) fn replay_page(
    root: &Root,
    kind: u8,
    page: &[u8],
    pages: &mut dyn PageSource,
) -> Option<Vec<u8>> {
    let items = Map::items_of(page).ok()?.into_iter();
    let elements = items.filter(|(key, _)| key.first() == Some(&ELEMENTS));
    let changes = elements.filter_map(|(key, value)| Some((key.get(ELEMENT_NAME..)?, value)));
    let reader = ElementReader::new(pages, usize::MAX);
    let delta = set_all((Elements::new(root, &reader), layout(kind)?), changes);
    reader.finish().ok().map(|()| delta)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ferric_engine::Paged;

    use super::*;
    use crate::hash::{self, Field};
    use crate::map::tests::TestPages;

    type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

    /// The entries of one element, in the version `round`.
    fn element(kind: Kind, seed: u64, number: u64, round: u64) -> Entries {
        let (name, order) = (number.to_string().into_bytes(), number + 1000 * round);
        let value = match kind {
            Kind::Hash => hash::paged::encode(Field { value: b"v", expiry_ms: order }),
            _ => (order as f64).to_le_bytes().to_vec(),
        };
        let (order, indexed) = (layout(kind as u8).unwrap().index)(&value).unwrap();
        let index = (index_key(order, &name).to_vec(), indexed.to_vec());
        Entries::from([(element_key(seed, &name).to_vec(), value), index])
    }

    fn entries(map: &Map, pages: &mut TestPages) -> Entries {
        let mut all = Entries::new();
        let mut add = |key: &[u8], value: &[u8]| {
            all.insert(key.to_vec(), value.to_vec());
            ControlFlow::Continue(())
        };
        map.visit(0..usize::MAX, false, pages, &mut add).unwrap();
        all
    }

    /// A root whose updates and removals are in patches.
    fn changed(kind: Kind, pages: &mut TestPages) -> Root {
        let mut root = Root::default();
        for (round, step) in [(1, 1), (2, 29), (3, 31), (4, 37)] {
            let (mut delta, old) = (Delta::default(), entries(&root.map, pages));
            for number in (round..500).step_by(step) {
                let versions = (1..round).map(|it| element(kind, root.seed, number, it));
                let current = versions.rev().find(|it| it.keys().all(|key| old.contains_key(key)));
                current.iter().flat_map(Entries::keys).for_each(|key| delta.remove(key));
                if round != 3 {
                    let new = element(kind, root.seed, number, round);
                    new.iter().for_each(|(key, value)| delta.add(key, value));
                }
            }
            root.map.apply(delta.as_slice()).unwrap();
            while let Some(delta) = pages.write_back(&root.map, 800) {
                root.map.apply(&delta).unwrap();
            }
        }
        root
    }

    #[test]
    fn whichever_page_is_lost_the_rest_is_current_and_consistent() {
        for kind in [Kind::Hash, Kind::SortedSet] {
            let (mut pages, mut numbers) = (TestPages::default(), Vec::new());
            let root = changed(kind, &mut pages);
            let all = entries(&root.map, &mut pages);
            root.page_numbers(&mut numbers);
            for lost in numbers {
                let page = pages.pages.remove(&lost).unwrap();
                let left = rebuild(&root, kind as u8, &|it| it == lost, &mut pages).unwrap();
                let left = Root::decode(&crate::collection::encode_by_parts(&left)).unwrap();
                let found = entries(&left.map, &mut pages);
                assert!(found.iter().all(|(key, value)| all.get(key) == Some(value)));
                assert_eq!(left.map.len(ELEMENTS), left.map.len(INDEX));
                assert_eq!(left.map.len(ELEMENTS), found.keys().filter(|it| it[0] == 0).count());
                // A sorted set loses only members whose two entries share the page.
                let max_lost = if kind == Kind::Hash { 150 } else { 40 };
                assert!(all.len() - found.len() <= max_lost, "{}", all.len() - found.len());
                pages.pages.insert(lost, page);
            }
        }
    }
}
