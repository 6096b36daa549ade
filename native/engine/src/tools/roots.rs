//! Salvages values that have pages. The new store gets the intact pages that these values name.

use super::inspect::Inspection;
use crate::format::segment_reader::key_hash;
use crate::format::spaces::PAGES;
use crate::keyspace::object::Object;
use crate::keyspace::paged::{PageId, PageSource, Paged};
use crate::store::pages::keys;

fn hash_of(inspection: &Inspection, family: u64, number: u64) -> u128 {
    key_hash(inspection.seed, PAGES, &keys::of_page(PageId { family, number }))
}

/// The hashes of a value's intact pages, and whether it has lost any.
pub(super) fn intact_pages(root: &dyn Paged, inspection: &Inspection) -> (Vec<u128>, bool) {
    let (family, mut numbers) = (root.footprint().family, Vec::new());
    root.page_numbers(&mut numbers);
    let hashes = numbers.iter().map(|&number| hash_of(inspection, family, number));
    let intact: Vec<u128> = hashes.filter(|hash| inspection.pages.contains(hash)).collect();
    let has_lost = intact.len() < numbers.len();
    (intact, has_lost)
}

/// Removes the contents of lost pages from a value of the type `kind`. `None` if nothing is left.
pub(super) fn shorten(
    (kind, mut object): (u8, Box<dyn Object>),
    inspection: &Inspection,
    pages: &mut dyn PageSource,
) -> Option<Box<dyn Object>> {
    let root = object.paged()?;
    let family = root.footprint().family;
    let is_lost = |number| !inspection.pages.contains(&hash_of(inspection, family, number));
    let Some(delta) = root.without_pages(&is_lost) else {
        return root.rebuilt(kind, &is_lost, pages);
    };
    object.apply(&delta).ok()?;
    Some(object)
}
