//! The index of one field, of any type.

use std::io;

use roaring::RoaringBitmap;

use super::shapes::ShapeIndex;
use super::{OrderedIndex, TermIndex};
use crate::blocks::{BlockReader, BlockWriter, ensure};
use crate::document::Value;
use crate::geo::Point;
use crate::layout::DocId;
use crate::schema::{FieldType, Stemming};
use crate::vector::VectorIndex;

pub(crate) struct FieldIndex {
    /// The documents that have the field.
    pub present: RoaringBitmap,
    /// Those whose JSON value differs from the first that the index has, such as an array.
    pub converted: RoaringBitmap,
    pub data: FieldData,
}

pub(crate) enum FieldData {
    Terms(TermIndex),
    Numbers(OrderedIndex<f64>),
    Points(OrderedIndex<Point>),
    Shapes(ShapeIndex),
    Vectors(VectorIndex),
}

impl FieldIndex {
    pub fn new(kind: &FieldType, stemming: Stemming) -> FieldIndex {
        let data = match kind {
            FieldType::Tag { .. } | FieldType::Text { .. } => {
                FieldData::Terms(TermIndex::new(stemming))
            }
            FieldType::Shape(_) => FieldData::Shapes(ShapeIndex::default()),
            FieldType::Numeric => FieldData::Numbers(OrderedIndex::new()),
            FieldType::Geo => FieldData::Points(OrderedIndex::new()),
            FieldType::Vector(options) => FieldData::Vectors(VectorIndex::new(*options)),
        };
        FieldIndex { present: RoaringBitmap::new(), converted: RoaringBitmap::new(), data }
    }

    pub fn terms(&self) -> Option<&TermIndex> {
        if let FieldData::Terms(index) = &self.data { Some(index) } else { None }
    }

    pub fn vectors(&self) -> Option<&VectorIndex> {
        if let FieldData::Vectors(index) = &self.data { Some(index) } else { None }
    }

    /// Replaces or removes a document's value.
    pub fn set(&mut self, id: DocId, value: Option<Value>) {
        self.converted.remove(id);
        match (&mut self.data, value) {
            (FieldData::Terms(index), Some(Value::Terms { terms, sort_key })) => {
                index.set(id, &terms, sort_key);
            }
            (FieldData::Numbers(index), Some(Value::Numbers(numbers))) => index.set(id, &numbers),
            (FieldData::Points(index), Some(Value::Points(points))) => index.set(id, &points),
            (FieldData::Vectors(index), Some(Value::Vector(vector))) => index.set(id, &vector),
            (FieldData::Shapes(index), Some(Value::Shape(shape))) => index.set(id, shape),
            _ => return self.remove(id),
        }
        self.present.insert(id);
    }

    fn remove(&mut self, id: DocId) {
        if self.present.remove(id) {
            match &mut self.data {
                FieldData::Terms(index) => index.set(id, &[], None),
                FieldData::Numbers(index) => index.set(id, &[]),
                FieldData::Points(index) => index.set(id, &[]),
                FieldData::Shapes(index) => index.set(id, None),
                FieldData::Vectors(index) => index.remove(id),
            }
        }
    }

    /// Estimated bytes in an index with `slots` keys.
    pub fn memory_bytes(&self, slots: usize) -> usize {
        match &self.data {
            FieldData::Terms(index) => index.memory_bytes(slots),
            FieldData::Numbers(index) => index.memory_bytes(slots),
            FieldData::Points(index) => index.memory_bytes(slots),
            FieldData::Shapes(index) => index.memory_bytes(slots),
            FieldData::Vectors(index) => index.memory_bytes(slots),
        }
    }

    pub fn save(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        self.present.serialize_into(&mut *out)?;
        self.converted.serialize_into(&mut *out)?;
        match &self.data {
            FieldData::Terms(index) => index.save(&self.present, out),
            FieldData::Numbers(index) => index.save(&self.present, out),
            FieldData::Points(index) => index.save(&self.present, out),
            FieldData::Shapes(index) => index.save(&self.present, out),
            FieldData::Vectors(index) => index.save(&self.present, out),
        }
    }

    /// Fills an empty index.
    pub fn load(&mut self, indexed: &RoaringBitmap, input: &mut BlockReader<'_>) -> io::Result<()> {
        self.present = RoaringBitmap::deserialize_from(&mut *input)?;
        self.converted = RoaringBitmap::deserialize_from(&mut *input)?;
        ensure(self.present.is_subset(indexed), "a value has no document")?;
        match &mut self.data {
            FieldData::Terms(index) => index.load(&self.present, input),
            FieldData::Numbers(index) => index.load(&self.present, input),
            FieldData::Points(index) => index.load(&self.present, input),
            FieldData::Shapes(index) => index.load(&self.present, input),
            FieldData::Vectors(index) => index.load(&self.present, input),
        }
    }
}
