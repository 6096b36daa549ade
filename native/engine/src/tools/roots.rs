//! Salvages values that have pages. The new store gets exactly the pages that these values name.

use ferric_runtime::random::HashSet;

use super::inspect::Inspection;
use crate::format::segment_reader::key_hash;
use crate::format::spaces::PAGES;
use crate::keyspace::object::Object;
use crate::keyspace::paged::PageId;
use crate::store::pages::keys;

/// A value as it is written to the new store.
pub(super) struct Root {
    pub image: Vec<u8>,
    /// The family of its pages; 0 if it has none.
    pub family: u64,
    /// It has lost the elements of pages that are gone.
    pub is_shortened: bool,
}

/// Removes the contents of lost pages from a value, and adds the hashes of its other pages to
/// `needed`. `None` if nothing is left of the value.
pub(super) fn repair(
    object: &mut dyn Object,
    inspection: &Inspection,
    needed: &mut HashSet<u128>,
) -> Option<Root> {
    let paged = object.paged()?;
    let (family, mut numbers) = (paged.footprint().family, Vec::new());
    paged.page_numbers(&mut numbers);
    let hash_of =
        |number| key_hash(inspection.seed, PAGES, &keys::of_page(PageId { family, number }));
    let is_lost = |number| !inspection.pages.contains(&hash_of(number));
    let is_shortened = numbers.iter().any(|&number| is_lost(number));
    if is_shortened {
        let delta = paged.without_pages(&is_lost)?;
        object.apply(&delta).ok()?;
    }
    needed.extend(numbers.into_iter().filter(|&number| !is_lost(number)).map(hash_of));
    let (mut image, mut frozen) = (Vec::new(), object.freeze());
    while frozen.write(&mut image, usize::MAX) {}
    Some(Root { image, family: object.paged()?.footprint().family, is_shortened })
}
