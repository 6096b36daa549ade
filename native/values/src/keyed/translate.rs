//! Turns the deltas of a type into those of its map, which say whether each key existed.

use std::collections::HashMap;

use ferric_engine::Malformed;

use super::{Elements, element_key, index_key};
use crate::map::Delta;
use crate::table::Keyed;
use crate::wire::Reader;

type Bytes = Box<[u8]>;

/// An element's entry in the index: its order and its value.
pub(crate) type Indexed = (u64, &'static [u8]);

/// How a type's elements are stored.
#[derive(Clone, Copy)]
pub(crate) struct Layout {
    /// The index entry of an element with this value, if it has one.
    pub index: fn(&[u8]) -> Option<Indexed>,
    /// Translates the next step of a delta.
    pub step: fn(&mut Reader<'_>, &mut Translation<'_>) -> Result<(), Malformed>,
}

/// A map's delta under construction.
pub(crate) struct Translation<'a> {
    pub elements: Elements<'a>,
    layout: Layout,
    delta: Delta,
    /// The elements that earlier steps have changed, with their values.
    changed: HashMap<Bytes, Option<Bytes>, Keyed>,
    /// Whether further steps may follow.
    has_more: bool,
}

impl Translation<'_> {
    /// Passes the value that an element has after the steps so far to `use_value`.
    pub(crate) fn find<R>(&self, name: &[u8], use_value: impl FnOnce(&[u8]) -> R) -> Option<R> {
        match (!self.changed.is_empty()).then(|| self.changed.get(name)).flatten() {
            Some(value) => value.as_deref().map(use_value),
            None => self.elements.find(name, use_value),
        }
    }

    /// Whether no step has had an effect yet, so that the root's ranks still hold.
    pub(crate) fn is_unchanged(&self) -> bool {
        self.delta.as_slice().is_empty()
    }

    /// Gives an element a value, or removes it.
    pub(crate) fn set(&mut self, name: &[u8], value: Option<&[u8]>) {
        let old = self.find(name, self.layout.index);
        self.replace(name, old, value);
    }

    /// [`Translation::set`], given whether the element exists and what its index entry is.
    pub(crate) fn replace(
        &mut self,
        name: &[u8],
        old: Option<Option<Indexed>>,
        new: Option<&[u8]>,
    ) {
        let key = element_key(self.elements.root.seed, name);
        match (old, new) {
            (None, None) => return,
            (None, Some(value)) => self.delta.add(&key, value),
            (Some(_), Some(value)) => self.delta.update(&key, value),
            (Some(_), None) => self.delta.remove(&key),
        }
        let (before, after) = (old.flatten(), new.and_then(self.layout.index));
        if before != after {
            if let Some((order, _)) = before {
                self.delta.remove(&index_key(order, name));
            }
            if let Some((order, value)) = after {
                self.delta.add(&index_key(order, name), value);
            }
        }
        if self.has_more {
            self.changed.insert(name.into(), new.map(Box::from));
        }
    }

    /// To be called when a step has been read, before it has an effect.
    pub(crate) fn note_rest(&mut self, rest: &Reader<'_>) {
        self.has_more &= !rest.is_empty();
    }
}

/// The delta that gives distinct elements these values, or removes those without one.
pub(super) fn set_all<'c>(
    (elements, layout): (Elements<'_>, Layout),
    changes: impl Iterator<Item = (&'c [u8], Option<&'c [u8]>)>,
) -> Vec<u8> {
    let (delta, changed) = Default::default();
    let mut translation = Translation { elements, layout, delta, changed, has_more: false };
    changes.for_each(|(name, value)| translation.set(name, value));
    translation.delta.into_bytes()
}

/// Translates up to `max_steps` steps from the front of `deltas`.
pub(crate) fn translate(
    (elements, layout): (Elements<'_>, Layout),
    deltas: &mut &[u8],
    max_steps: usize,
) -> Result<Vec<u8>, Malformed> {
    let (delta, changed, has_more) = (Delta::default(), HashMap::default(), max_steps > 1);
    let mut translation = Translation { elements, layout, delta, changed, has_more };
    let mut reader = Reader::new(deltas);
    for _ in 0..max_steps {
        if reader.is_empty() {
            break;
        }
        (layout.step)(&mut reader, &mut translation)?;
    }
    *deltas = reader.rest();
    Ok(translation.delta.into_bytes())
}
