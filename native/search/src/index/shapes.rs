//! The index of a GEOSHAPE field. A query compares the bounding box of every candidate.

use std::io;

use geo::Coord;
use roaring::RoaringBitmap;

use crate::blocks::{BlockReader, BlockWriter, corrupt};
use crate::context::WorkMeter;
use crate::error::Result;
use crate::layout::{ALLOCATION_BYTES, Column, DocId};
use crate::shape::{Relation, Shape};

#[derive(Default)]
pub(crate) struct ShapeIndex {
    shapes: Column<Option<Box<Shape>>>,
    shape_bytes: usize,
}

impl ShapeIndex {
    pub fn memory_bytes(&self, slots: usize) -> usize {
        slots * Column::<Option<Box<Shape>>>::SLOT_BYTES + self.shape_bytes
    }

    pub fn set(&mut self, id: DocId, shape: Option<Box<Shape>>) {
        let bytes = |shape: &Shape| {
            size_of::<Shape>() + 2 * ALLOCATION_BYTES + shape.point_count() * size_of::<Coord>()
        };
        self.shape_bytes -= self.shapes.get(id).as_deref().map_or(0, bytes);
        self.shape_bytes += shape.as_deref().map_or(0, bytes);
        self.shapes.set(id, shape);
    }

    /// The documents of `within` whose shape has the relation to the one with these placements.
    pub fn select(
        &self,
        relation: Relation,
        placements: &[Shape],
        within: &RoaringBitmap,
        meter: &WorkMeter<'_>,
    ) -> Result<RoaringBitmap> {
        // A shape is disjoint unless it intersects any placement.
        let is_negated = relation == Relation::Disjoint;
        let relation = if is_negated { Relation::Intersects } else { relation };
        let mut ids = Vec::new();
        for id in within {
            meter.spend(1)?;
            let Some(shape) = self.shapes.get(id) else { continue };
            let mut holds = false;
            for other in placements.iter().filter(|other| shape.may_touch(other)) {
                meter.spend(shape.point_count() + other.point_count())?;
                holds |= shape.has(relation, other);
            }
            ids.extend((holds != is_negated).then_some(id));
        }
        Ok(ids.into_iter().collect())
    }

    pub fn save(&self, present: &RoaringBitmap, out: &mut BlockWriter<'_>) -> io::Result<()> {
        present.iter().try_for_each(|id| {
            let rings = self.shapes.get(id).as_deref().map_or_else(Vec::new, Shape::rings);
            out.list(&rings, |out, ring| {
                out.list(ring, |out, it| out.u64(it.x.to_bits()).and(out.u64(it.y.to_bits())))
            })
        })
    }

    pub fn load(&mut self, present: &RoaringBitmap, input: &mut BlockReader<'_>) -> io::Result<()> {
        let point = |input: &mut BlockReader<'_>| {
            Ok(Coord { x: f64::from_bits(input.u64()?), y: f64::from_bits(input.u64()?) })
        };
        for id in present {
            let rings = input.list(|input| input.list(point))?;
            if !rings.is_empty() {
                let shape = Shape::from_rings(rings).ok_or_else(|| corrupt("an empty shape"))?;
                self.set(id, Some(Box::new(shape)));
            }
        }
        Ok(())
    }
}
