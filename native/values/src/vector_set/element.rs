//! An element and its links. Both are immutable, so that snapshots share them.

use std::borrow::Borrow;

use bytemuck::{cast_slice, cast_slice_mut};
use ferric_engine::prefetch;
use ferric_vectors::{Node, Word};
use triomphe::ThinArc;

use super::Vector;
use crate::stream::Ordered;

#[derive(Clone)]
struct Header {
    norm: f32,
    range: f32,
    point_words: u32,
    name_len: u32,
    attributes: Option<ThinArc<(), u8>>,
}

/// A name with its vector and attributes. The words are the point, the node, and the name.
#[derive(Clone)]
pub struct Element(ThinArc<Header, Word>);

impl Element {
    /// Bytes that an element takes beyond its point, name and attributes, with its entry in the
    /// index of names.
    pub(super) const OVERHEAD_BYTES: usize = 80;

    pub(super) fn new(name: &[u8], node: Node, vector: Vector<'_>) -> Element {
        let Vector { norm, range, point } = vector;
        let mut words = [point, &[node]].concat();
        words.resize(point.len() + 1 + name.len().div_ceil(size_of::<Word>()), 0);
        cast_slice_mut(&mut words[point.len() + 1..])[..name.len()].copy_from_slice(name);
        let (point_words, name_len) = (point.len() as u32, name.len() as u32);
        let header = Header { norm, range, point_words, name_len, attributes: None };
        Element(ThinArc::from_header_and_slice(header, &words))
    }

    fn header(&self) -> &Header {
        &self.0.header.header
    }

    fn with_shared_attributes(&self, attributes: Option<ThinArc<(), u8>>) -> Element {
        let header = Header { attributes, ..self.header().clone() };
        Element(ThinArc::from_header_and_slice(header, &self.0.slice))
    }

    pub(super) fn with_attributes(self, text: &[u8]) -> Element {
        match text {
            [] if self.header().attributes.is_none() => self,
            [] => self.with_shared_attributes(None),
            _ => self.with_shared_attributes(Some(ThinArc::from_header_and_slice((), text))),
        }
    }

    pub(super) fn with_attributes_of(self, other: &Element) -> Element {
        self.with_shared_attributes(other.header().attributes.clone())
    }

    /// Its name.
    pub fn name(&self) -> &[u8] {
        let words = &self.0.slice[self.header().point_words as usize + 1..];
        &cast_slice(words)[..self.header().name_len as usize]
    }

    /// Its vector.
    #[inline]
    pub fn vector(&self) -> Vector<'_> {
        let Header { norm, range, point_words, .. } = *self.header();
        Vector { norm, range, point: &self.0.slice[..point_words as usize] }
    }

    /// Its attributes, which are meant to be a JSON object. Empty if it has none.
    pub fn attributes(&self) -> &[u8] {
        self.header().attributes.as_ref().map_or(&[], |text| &text.slice)
    }

    /// Its number in the graph.
    pub fn node(&self) -> Node {
        self.0.slice[self.header().point_words as usize]
    }

    /// Requests the beginning of a point of this length from memory, without waiting for it.
    #[inline]
    pub(super) fn prefetch(&self, point_words: usize) {
        /// The processor fetches the rest by itself.
        const MAX_BYTES: usize = 512;
        /// What one call of `prefetch` covers.
        const STEP_BYTES: usize = 128;
        let bytes = 2 * size_of::<usize>() + size_of::<Header>() + point_words * size_of::<Word>();
        for offset in (0..bytes.min(MAX_BYTES)).step_by(STEP_BYTES) {
            prefetch(self.0.heap_ptr().wrapping_byte_add(offset));
        }
    }

    /// Its point, with its node as the ordinal.
    #[inline]
    pub(super) fn numbered_point(&self) -> &[Word] {
        &self.0.slice[..=self.header().point_words as usize]
    }
}

impl Borrow<[u8]> for Element {
    fn borrow(&self) -> &[u8] {
        self.name()
    }
}

impl Ordered for Element {
    type Key = [u8];
    type OwnedKey = Element;
    /// Copying a shared run updates each element's reference count.
    const MAX_RUN: usize = 32;

    fn key(&self) -> &Element {
        self
    }
}

/// A node's links: for each of its layers, from the lowest, their number and the nodes.
#[derive(Clone)]
pub(super) struct Links(ThinArc<(), Node>);

impl Links {
    /// Bytes that they take beyond their words.
    pub(super) const OVERHEAD_BYTES: usize = 32;

    pub(super) fn new<'l>(layers: impl IntoIterator<Item = &'l [Node]>) -> Links {
        let mut words = Vec::with_capacity(64);
        for links in layers {
            words.push(links.len() as Node);
            words.extend_from_slice(links);
        }
        Links::of_words(&words)
    }

    /// Each count must be followed by that many links.
    pub(super) fn of_words(words: &[Node]) -> Links {
        Links(ThinArc::from_header_and_slice((), words))
    }

    #[inline]
    pub(super) fn layers(&self) -> impl Iterator<Item = &[Node]> {
        let mut rest = &self.0.slice;
        std::iter::from_fn(move || {
            let (count, after) = rest.split_first()?;
            let links;
            (links, rest) = after.split_at(*count as usize);
            Some(links)
        })
    }

    /// Requests their beginning from memory, without waiting for it.
    #[inline]
    pub(super) fn prefetch(&self) {
        prefetch(self.0.heap_ptr());
    }

    pub(super) fn words(&self) -> usize {
        self.0.slice.len()
    }
}
