//! The form in which a graph holds vectors: as *points*, which are smaller and approximate.
//!
//! A search of a graph mostly waits for memory, so a point has one byte per dimension. It encodes
//! the vector's difference from a center, because embeddings often share a large component that
//! would use up the precision. The results of a search are compared again with the full vectors.
//!
//! Short vectors are not quantized: they are cheap anyway, and many of them would share a point.

use std::borrow::Cow;
use std::io::{self, Read, Write};

use bytemuck::{cast_slice, cast_slice_mut};
use ferric_vectors::{BytePoint, Metric, PointFormat, Precision, Word, quantize};

use crate::blocks::{BlockReader, BlockWriter};

const MIN_QUANTIZED_DIMENSIONS: usize = 96;

pub(super) fn point_format(metric: Metric, dimensions: usize) -> PointFormat {
    let is_quantized = dimensions >= MIN_QUANTIZED_DIMENSIONS;
    let precision = if is_quantized { Precision::Byte } else { Precision::Float };
    PointFormat { metric, dimensions, precision }
}

/// Turns vectors into points.
pub(super) struct Codec {
    pub format: PointFormat,
    center: Vec<f32>,
}

impl Codec {
    /// Takes the mean of a sample as the center.
    pub fn new(metric: Metric, dimensions: usize, sample: &[Cow<'_, [f32]>]) -> Codec {
        let mut center = vec![0.0; dimensions];
        for vector in sample {
            center.iter_mut().zip(&**vector).for_each(|(mean, x)| *mean += x / sample.len() as f32);
        }
        Codec { format: point_format(metric, dimensions), center }
    }

    pub fn encode(&self, vector: &[f32]) -> Vec<Word> {
        if self.format.precision == Precision::Float {
            return cast_slice(vector).to_vec();
        }
        let differences = vector.iter().zip(&self.center).map(|(x, mean)| x - mean);
        let mut point = vec![0; self.format.words()];
        let range = quantize(differences, BytePoint::bytes_mut(&mut point));
        let step = range.max(f32::MIN_POSITIVE) / f32::from(i8::MAX);
        let (scale, bias) = if self.format.metric == Metric::InnerProduct {
            // With a = c + x and b = c + y, a·b = x·y + (c·a - c·c/2) + (c·b - c·c/2).
            let negated_product = |other| Metric::InnerProduct.raw_distance(&self.center, other);
            (step, negated_product(vector) - negated_product(&self.center) / 2.0)
        } else {
            BytePoint::euclidean_header(&point, step)
        };
        BytePoint::set_header(&mut point, scale, bias);
        point
    }

    pub fn save(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        out.write_all(cast_slice(&self.center))
    }

    /// Replaces the center by a saved one.
    pub fn load(&mut self, input: &mut BlockReader<'_>) -> io::Result<()> {
        input.read_exact(cast_slice_mut(&mut self.center))
    }
}
