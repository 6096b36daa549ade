//! The image of a vector set. It has the graph, so loading it computes no distance.
//!
//! ```text
//! image = dimensions precision M input-dimensions matrix node-count entry node*
//! node  = 0                                                      it has no element
//!       | height name vector attributes (link-count link*)*      for each layer, from the lowest
//! ```

use bytemuck::cast_slice;
use ferric_engine::{Decoder, Image, Malformed, Object};
use ferric_vectors::Node;

use super::delta::{RawVector, read_node, read_precision};
use super::element::Links;
use super::{Projection, Shape, VectorSet, precision_number};
use crate::wire::{Reader, put_bytes, put_number, take_elements};

pub(super) struct ImageWriter {
    pub set: VectorSet,
    /// `None` before the header.
    pub next: Option<Node>,
}

impl ImageWriter {
    fn write_header(&self, out: &mut Vec<u8>) {
        let shape = self.set.shape();
        put_number(out, shape.dimensions as u64);
        out.push(precision_number(shape.precision));
        put_number(out, shape.degree as u64);
        put_number(out, shape.input_dimensions() as u64);
        put_bytes(out, cast_slice(self.set.matrix()));
        put_number(out, self.set.node_count() as u64);
        put_number(out, self.set.entry.into());
    }

    fn write_node(&self, node: Node, out: &mut Vec<u8>) {
        let Some(element) = self.set.element(node) else { return out.push(0) };
        out.push(self.set.height(node) as u8);
        put_bytes(out, element.name());
        RawVector::of(self.set.shape(), element.vector()).write(out);
        put_bytes(out, element.attributes());
        for links in self.set.stored_links(node) {
            put_number(out, links.len() as u64);
            links.iter().for_each(|link| put_number(out, (*link).into()));
        }
    }
}

impl Image for ImageWriter {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let start = out.len();
        if self.next.is_none() {
            self.write_header(out);
        }
        let mut next = self.next.unwrap_or(0);
        while (next as usize) < self.set.node_count() && out.len() - start < budget.max(1) {
            self.write_node(next, out);
            next += 1;
        }
        self.next = Some(next);
        (next as usize) < self.set.node_count()
    }
}

/// Builds a set from an image that arrives in parts.
#[derive(Default)]
pub struct VectorSetDecoder {
    /// `None` before the header.
    set: Option<VectorSet>,
    node_count: usize,
    entry: Node,
}

struct StoredNode<'i> {
    name: &'i [u8],
    vector: RawVector<'i>,
    attributes: &'i [u8],
    links: Links,
}

fn read_stored_node<'i>(reader: &mut Reader<'i>) -> Result<Option<StoredNode<'i>>, Malformed> {
    let height = reader.byte()?;
    if height == 0 {
        return Ok(None);
    }
    let (name, vector, attributes) = (reader.bytes()?, RawVector::read(reader)?, reader.bytes()?);
    let mut words = Vec::with_capacity(64);
    for _ in 0..height {
        let count = read_node(reader)?;
        words.push(count);
        for _ in 0..count {
            words.push(read_node(reader)?);
        }
    }
    Ok(Some(StoredNode { name, vector, attributes, links: Links::of_words(&words) }))
}

impl VectorSetDecoder {
    fn read_header(&mut self, reader: &mut Reader<'_>) -> Result<Shape, Malformed> {
        let (dimensions, precision) = (reader.size()?, read_precision(reader)?);
        let (degree, input_dimensions) = (reader.size()?, reader.size()?);
        let cells = reader.bytes()?.as_chunks().0;
        self.node_count = read_node(reader)? as usize;
        self.entry = read_node(reader)?;
        let matrix = (!cells.is_empty()).then(|| cells.iter().copied().map(f32::from_le_bytes));
        let projection = (input_dimensions > 0)
            .then(|| Projection { input_dimensions, matrix: matrix.map(Iterator::collect) });
        Ok(Shape { dimensions, precision, degree, projection })
    }

    pub(super) fn into_set(self) -> Result<VectorSet, Malformed> {
        let set = self.set.filter(|set| set.node_count() == self.node_count).ok_or(Malformed)?;
        Ok(VectorSet { entry: self.entry, ..set })
    }
}

impl Decoder for VectorSetDecoder {
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Malformed> {
        let mut reader = Reader::new(bytes);
        if self.set.is_none() {
            let Ok(shape) = self.read_header(&mut reader) else { return Ok(0) };
            self.set = Some(VectorSet::new(shape)?);
        }
        let set = self.set.as_mut().ok_or(Malformed)?;
        let taken = take_elements(reader.rest(), read_stored_node, |stored| {
            let node = set.push_node();
            let Some(StoredNode { name, vector, attributes, links }) = stored else {
                return Ok(());
            };
            let vector = set.shape().of_raw(vector.raw, vector.norm, vector.range)?;
            let element = super::Element::new(name, node, vector.view());
            set.occupy(element.with_attributes(attributes), links)
        })?;
        Ok(bytes.len() - reader.rest().len() + taken)
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn Object>, Malformed> {
        Ok(Box::new(self.into_set()?))
    }
}
