//! The form in which a graph holds vectors: as *points*, which are smaller and approximate.
//!
//! A search of a graph mostly waits for memory, so a point has one byte per dimension. It encodes
//! the vector's difference from a center, because embeddings often share a large component that
//! would use up the precision. The results of a search are compared again with the full vectors.
//!
//! A quantized point is a scale, a bias and the bytes. The distance of two points is the sum of
//! their biases minus the product of their scaled bytes. Short vectors are not quantized: they are
//! cheap anyway, and many of them would share a point.

use std::io::{self, Read, Write};

use bytemuck::{cast_slice, cast_slice_mut};
use diskann_vector::distance::InnerProduct;
use diskann_wide::arch::dispatch2;

use crate::blocks::{BlockReader, BlockWriter};
use crate::schema::Metric;

const MIN_QUANTIZED_DIMENSIONS: usize = 96;

/// The words of a quantized point before its bytes.
const HEADER_WORDS: usize = 2;

/// A point's contents are words, so that they are aligned for either form.
pub(super) type Word = u32;

/// Compares points.
#[derive(Clone, Copy)]
pub(super) struct PointFormat {
    pub metric: Metric,
    pub dimensions: usize,
}

impl PointFormat {
    fn is_quantized(self) -> bool {
        self.dimensions >= MIN_QUANTIZED_DIMENSIONS
    }

    pub fn words(self) -> usize {
        match self.is_quantized() {
            true => HEADER_WORDS + self.dimensions.div_ceil(size_of::<Word>()),
            false => self.dimensions,
        }
    }

    /// The distance as the graph's pruning needs it: the negated inner product, or else a positive
    /// number. At a distance of zero, it would drop the links between equal vectors.
    #[inline]
    pub fn distance(self, a: &[Word], b: &[Word]) -> f32 {
        let distance = match (a, b) {
            ([a_scale, a_bias, a @ ..], [b_scale, b_bias, b @ ..]) if self.is_quantized() => {
                let (a, b): (&[i8], &[i8]) = (cast_slice(a), cast_slice(b));
                let negated_product: f32 = dispatch2(InnerProduct {}, a, b);
                let number = |word: &Word| f32::from_bits(*word);
                number(a_bias)
                    + number(b_bias)
                    + number(a_scale) * number(b_scale) * negated_product
            }
            _ => self.metric.raw_distance(cast_slice(a), cast_slice(b)),
        };
        match self.metric {
            _ if distance.is_nan() => f32::INFINITY,
            Metric::InnerProduct => distance,
            Metric::Cosine | Metric::Euclidean => distance.max(f32::MIN_POSITIVE),
        }
    }

    /// Whether two points are equal, as far as rounding lets a graph tell.
    pub fn coincide(self, a: &[Word], b: &[Word]) -> bool {
        match (a, b) {
            ([a_scale, _, a @ ..], [b_scale, _, b @ ..]) if self.is_quantized() => {
                let (a, b): (&[i8], &[i8]) = (cast_slice(a), cast_slice(b));
                let ratio = f32::from_bits(*a_scale) / f32::from_bits(*b_scale);
                (ratio - 1.0).abs() < 1.0 / f32::from(i8::MAX)
                    && a.iter().zip(b).all(|(a, b)| a.abs_diff(*b) <= 1)
            }
            _ => a == b,
        }
    }
}

/// Turns vectors into points.
pub(super) struct Codec {
    pub format: PointFormat,
    center: Vec<f32>,
}

impl Codec {
    /// Takes the mean of a sample as the center.
    pub fn new(metric: Metric, dimensions: usize, sample: &[&[f32]]) -> Codec {
        let mut center = vec![0.0; dimensions];
        for vector in sample {
            center.iter_mut().zip(*vector).for_each(|(mean, x)| *mean += x / sample.len() as f32);
        }
        Codec { format: PointFormat { metric, dimensions }, center }
    }

    pub fn encode(&self, vector: &[f32]) -> Vec<Word> {
        if !self.format.is_quantized() {
            return cast_slice(vector).to_vec();
        }
        let differences = || vector.iter().zip(&self.center).map(|(x, mean)| x - mean);
        let largest = differences().fold(f32::MIN_POSITIVE, |max, x| x.abs().max(max));
        let step = largest / f32::from(i8::MAX);
        let mut point = vec![0; self.format.words()];
        let bytes: &mut [i8] = cast_slice_mut(&mut point[HEADER_WORDS..]);
        for (byte, difference) in bytes.iter_mut().zip(differences()) {
            *byte = (difference / step + 0.5_f32.copysign(difference)) as i8;
        }
        let (scale, bias) = if self.format.metric == Metric::InnerProduct {
            // With a = c + x and b = c + y, a·b = x·y + (c·a - c·c/2) + (c·b - c·c/2).
            let negated_product = |other| Metric::InnerProduct.raw_distance(&self.center, other);
            (step, negated_product(vector) - negated_product(&self.center) / 2.0)
        } else {
            // |x - y|² = |x|² + |y|² - 2 x·y, which orders normalized vectors by angle.
            let square: i32 = bytes.iter().map(|byte| i32::from(*byte).pow(2)).sum();
            (step * std::f32::consts::SQRT_2, square as f32 * step * step)
        };
        point[..HEADER_WORDS].copy_from_slice(&[scale.to_bits(), bias.to_bits()]);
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
