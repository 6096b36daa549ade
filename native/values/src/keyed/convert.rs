//! Copies a hash, set or sorted set into a root.

use std::any::Any;

use ferric_engine::{Conversion, Object, PageError, PageSource};

use super::translate::{Layout, translate};
use super::{ElementReader, Elements, ReadFault, Root, element_key, index_key};
use crate::hash::{self, Hash};
use crate::map::Delta;
use crate::set::Set;
use crate::sorted::{self, SortedSet};
use crate::{Collection, seed};

/// Elements that are visited at a time.
const BATCH: usize = 64;

/// What is being copied. Each part is in the map's order, so that every page is written once.
enum Part {
    /// The elements from this cursor on.
    Elements(u64),
    /// A sorted set's index from this rank on.
    Index(usize),
}

/// A conversion of one of the three types.
pub(crate) struct Copier {
    layout: Layout,
    /// The snapshot and the next part, until all is copied.
    source: Option<(Box<dyn Object>, Part)>,
}

impl Copier {
    pub(crate) fn new(kind: u8, snapshot: Box<dyn Object>) -> Option<Copier> {
        let layout = super::layout(kind)?;
        Some(Copier { layout, source: Some((snapshot, Part::Elements(0))) })
    }
}

/// Adds a batch of a value to `delta`, and returns what follows it.
fn copy_batch(value: &dyn Any, part: &Part, delta: &mut Delta) -> Option<Part> {
    let (seed, sorted_set) = (seed::get(), value.downcast_ref::<SortedSet>().map(SortedSet::view));
    let cursor = match *part {
        Part::Elements(cursor) => cursor,
        Part::Index(start) => {
            let view = sorted_set?;
            let end = view.len().min(start + BATCH);
            view.each(start..end, false, |score, member| {
                let (order, value) = sorted::paged::indexed(score);
                delta.add(&index_key(order, member), value);
            });
            return (end < view.len()).then_some(Part::Index(end));
        }
    };
    let next = if let Some(view) = sorted_set {
        let add = |score: f64, member| delta.add(&element_key(seed, member), &score.to_le_bytes());
        match view.scan(cursor as u32, BATCH, add) {
            0 => return Some(Part::Index(0)),
            next => next.into(),
        }
    } else if let Some(hash) = value.downcast_ref::<Hash>() {
        // No field has expired at time 0.
        hash.view().live(0).scan(cursor, BATCH, &mut |name, field| {
            delta.add(&element_key(seed, name), &hash::paged::encode(field));
            if field.expiry_ms != 0 {
                delta.add(&index_key(field.expiry_ms, name), &[]);
            }
        })
    } else {
        let set = value.downcast_ref::<Set>().expect("the object of a set");
        set.view().scan(cursor, BATCH, &mut |member| {
            member.with(|member| delta.add(&element_key(seed, member), &[]));
        })
    };
    (next != 0).then_some(Part::Elements(next))
}

impl Conversion for Copier {
    fn empty_root(&self) -> Box<dyn Object> {
        Box::<Root>::default()
    }

    fn copy(&mut self, len: usize) -> Option<Vec<u8>> {
        let ((snapshot, mut part), mut delta) = (self.source.take()?, Delta::default());
        while let Some(next) = copy_batch(&*snapshot, &part, &mut delta) {
            part = next;
            if delta.as_slice().len() >= len {
                self.source = Some((snapshot, part));
                break;
            }
        }
        Some(delta.into_bytes())
    }

    fn translate(
        &self,
        root: &dyn Object,
        deltas: &mut &[u8],
        pages: &mut dyn PageSource,
    ) -> Result<Vec<u8>, PageError> {
        let root = Root::of(root).ok_or(PageError::Damaged)?;
        let reader = ElementReader::new(pages, usize::MAX);
        let delta = translate((Elements::new(root, &reader), self.layout), deltas, 1);
        match reader.finish() {
            Ok(()) => delta.map_err(|_| PageError::Damaged),
            Err(ReadFault::Page(error)) => Err(error),
            Err(ReadFault::TooMuch) => Err(PageError::Long),
        }
    }
}
