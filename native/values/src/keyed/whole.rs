//! The whole copy of a value with pages: the same elements in the structure that a value without
//! pages has. Lookups and ranges use it instead of the pages. It is never stored.

use std::any::Any;
use std::ops::ControlFlow;

use ferric_engine::{Malformed, Object, PageError, PageSource};

use super::{ELEMENT_NAME, ELEMENTS, INDEX_NAME};
use crate::hash::{self, Hash};
use crate::map::{Map, each_change};
use crate::set::Set;
use crate::sorted::{self, SortedSet};
use crate::{Collection, Kind};

/// A value of one of the three types.
#[derive(Clone)]
pub(crate) enum Whole {
    Hash(Hash),
    Set(Set),
    SortedSet(SortedSet),
}

impl Whole {
    /// The object, if it has one of the three types.
    pub(super) fn of(object: Box<dyn Object>) -> Option<Whole> {
        let object: Box<dyn Any> = object;
        let whole = object.downcast().map(|it| Whole::Hash(*it));
        let whole = whole.or_else(|object| object.downcast().map(|it| Whole::Set(*it)));
        whole.or_else(|object| object.downcast().map(|it| Whole::SortedSet(*it))).ok()
    }

    /// Reads all entries of a map that holds a value of the type `kind`.
    pub(super) fn read(
        map: &Map,
        kind: u8,
        pages: &mut dyn PageSource,
    ) -> Result<Whole, PageError> {
        let len = map.len(ELEMENTS);
        let mut whole = match Kind::of(kind) {
            Some(Kind::Hash) => Whole::Hash(Hash::default()),
            Some(Kind::Set) => Whole::Set(Set::default()),
            Some(Kind::SortedSet) => return read_sorted_set(map, pages).map(Whole::SortedSet),
            _ => return Err(PageError::Damaged),
        };
        let mut outcome = Ok(());
        map.visit(0..len, false, pages, &mut |key, value| {
            outcome = whole.change(key, Some(value));
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome.map(|()| whole).map_err(|Malformed| PageError::Damaged)
    }

    pub(super) fn object(&self) -> &dyn Object {
        match self {
            Whole::Hash(hash) => hash,
            Whole::Set(set) => set,
            Whole::SortedSet(set) => set,
        }
    }

    /// Makes the changes of a map's delta.
    pub(super) fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        each_change(delta, |key, value| self.change(key, value))
    }

    /// Sets or removes an entry of the map. Those of the index follow from the elements.
    fn change(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Malformed> {
        if key.first() != Some(&ELEMENTS) {
            return Ok(());
        }
        let name = key.get(ELEMENT_NAME..).ok_or(Malformed)?;
        match (self, value) {
            (Whole::Hash(hash), _) => hash::paged::change(hash, name, value),
            (Whole::Set(set), Some(_)) => _ = set.insert(name),
            (Whole::Set(set), None) => _ = set.remove(name),
            (Whole::SortedSet(set), _) => sorted::paged::change(set, name, value)?,
        }
        Ok(())
    }

    /// Passes an element's value, as the map has it, to `use_value`.
    #[inline]
    pub(super) fn find<R>(&self, name: &[u8], use_value: impl FnOnce(&[u8]) -> R) -> Option<R> {
        match self {
            // No field has expired at time 0.
            Whole::Hash(hash) => {
                hash.view().live(0).get(name).map(|field| use_value(&hash::paged::encode(field)))
            }
            Whole::Set(set) => set.view().contains(name).then(|| use_value(&[])),
            Whole::SortedSet(set) => set.view().score(name).map(|it| use_value(&it.to_le_bytes())),
        }
    }
}

/// The index has the members in the order in which a tree is built.
fn read_sorted_set(map: &Map, pages: &mut dyn PageSource) -> Result<SortedSet, PageError> {
    let len = map.len(ELEMENTS);
    sorted::paged::build(len, |add| {
        map.visit(len..2 * len, false, pages, &mut |key, value| {
            let order = key.get(1..INDEX_NAME).and_then(|order| order.try_into().ok());
            let Some(order) = order.map(u64::from_be_bytes) else { return ControlFlow::Break(()) };
            add((sorted::paged::score_of(order, value), &key[INDEX_NAME..]));
            ControlFlow::Continue(())
        })
    })
}

/// The number of elements of a value of one of the three types, with or without pages.
pub(crate) fn element_count(object: &dyn Object) -> u64 {
    let any: &dyn Any = object;
    let len = (any.downcast_ref::<Hash>().map(|hash| hash.view().live(0).stored()))
        .or_else(|| any.downcast_ref::<Set>().map(|set| set.view().len()))
        .or_else(|| any.downcast_ref::<SortedSet>().map(|set| set.view().len()))
        .or_else(|| super::Root::of(object).map(|root| root.map.len(ELEMENTS)));
    len.unwrap_or(0) as u64
}
