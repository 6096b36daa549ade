//! *Points*: vectors in the forms in which a graph holds them.

use bytemuck::{cast_slice, cast_slice_mut};
use diskann_vector::distance::InnerProduct;
use diskann_wide::arch::dispatch2;

use crate::Metric;

/// A point's contents are words, so that they are aligned for every form.
pub type Word = u32;

/// The words of a point of bytes before those: a scale and a bias. The distance of two such points
/// is the sum of their biases minus the product of their scaled bytes.
const HEADER_WORDS: usize = 2;

/// Rounding can leave this much between points of unit vectors that are equal.
const ROUNDING_DISTANCE: f32 = 2e-6;
/// The distance between equal points with consecutive ordinals. Even the greatest multiple is below
/// [`ROUNDING_DISTANCE`].
const ORDINAL_DISTANCE: f32 = 1e-16;

/// What a point has for each dimension.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precision {
    /// A 32-bit float.
    Float,
    /// A signed byte, from [`quantize`].
    Byte,
    /// Whether the element is positive. The bits are padded to a multiple of 64.
    Bit,
}

/// Scales elements so that the largest has the magnitude 127, and rounds them into `bytes`. Returns
/// the magnitude that it had. The arithmetic is Redis's, whose vector sets reveal the bytes.
pub fn quantize(elements: impl Iterator<Item = f32> + Clone, bytes: &mut [i8]) -> f32 {
    let range = elements.clone().fold(0.0_f32, |max, element| max.max(element.abs()));
    let factor = f32::from(i8::MAX) / range;
    bytes.iter_mut().zip(elements).for_each(|(byte, it)| *byte = (it * factor).round() as i8);
    range
}

/// The inner product of quantized vectors of equal length.
pub fn byte_product(a: &[i8], b: &[i8]) -> f32 {
    let negated: f32 = dispatch2(InnerProduct {}, a, b);
    -negated
}

/// Access to the parts of a point of bytes.
pub struct BytePoint;

impl BytePoint {
    /// Its bytes, with the zeros that fill the last word.
    pub fn bytes(point: &[Word]) -> &[i8] {
        cast_slice(&point[HEADER_WORDS..])
    }

    /// Mutable [`BytePoint::bytes`].
    pub fn bytes_mut(point: &mut [Word]) -> &mut [i8] {
        cast_slice_mut(&mut point[HEADER_WORDS..])
    }

    /// Completes a point whose bytes have been set.
    pub fn set_header(point: &mut [Word], scale: f32, bias: f32) {
        point[..HEADER_WORDS].copy_from_slice(&[scale.to_bits(), bias.to_bits()]);
    }

    /// The scale and bias for Euclidean distances, if one unit of a byte stands for `step`:
    /// |x - y|² = |x|² + |y|² - 2 x·y. That also orders normalized vectors by angle.
    pub fn euclidean_header(point: &[Word], step: f32) -> (f32, f32) {
        let bytes = BytePoint::bytes(point);
        (step * std::f32::consts::SQRT_2, byte_product(bytes, bytes) * step * step)
    }
}

/// Compares points.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PointFormat {
    /// For points of bytes, it must agree with their headers.
    pub metric: Metric,
    /// The elements of a vector.
    pub dimensions: usize,
    /// Their form.
    pub precision: Precision,
}

impl PointFormat {
    /// The length of a point.
    #[inline]
    pub fn words(self) -> usize {
        match self.precision {
            Precision::Float => self.dimensions,
            Precision::Byte => HEADER_WORDS + self.dimensions.div_ceil(size_of::<Word>()),
            Precision::Bit => 2 * self.dimensions.div_ceil(u64::BITS as usize),
        }
    }

    /// The distance as the graph's pruning needs it: the negated inner product, or else a positive
    /// number. At a distance of zero, it would drop the links between equal vectors.
    ///
    /// The point of a unit vector may be followed by a word with its *ordinal*. Equal points then
    /// lie on a line in that order, where each needs only a few links. Otherwise they would fill
    /// each other's links, and a search that reached them could not leave.
    #[inline]
    pub fn distance(self, a: &[Word], b: &[Word]) -> f32 {
        let ((a, a_rest), (b, b_rest)) = (a.split_at(self.words()), b.split_at(self.words()));
        let distance = match (self.precision, a, b) {
            (Precision::Byte, [a_scale, a_bias, a @ ..], [b_scale, b_bias, b @ ..]) => {
                let number = |word: &Word| f32::from_bits(*word);
                let product = byte_product(cast_slice(a), cast_slice(b));
                number(a_bias) + number(b_bias) - number(a_scale) * number(b_scale) * product
            }
            (Precision::Bit, ..) => {
                a.iter().zip(b).map(|(a, b)| (a ^ b).count_ones()).sum::<u32>() as f32
            }
            _ => self.metric.raw_distance(cast_slice(a), cast_slice(b)),
        };
        if let ([a_ordinal], [b_ordinal]) = (a_rest, b_rest)
            && (distance < ROUNDING_DISTANCE || a.first() == b.first() && a == b)
        {
            return (1.0 + a_ordinal.abs_diff(*b_ordinal) as f32) * ORDINAL_DISTANCE;
        }
        match self.metric {
            _ if distance.is_nan() => f32::INFINITY,
            Metric::InnerProduct => distance,
            Metric::Cosine | Metric::Euclidean => distance.max(f32::MIN_POSITIVE),
        }
    }

    /// Whether two points are equal, as far as rounding lets a graph tell.
    pub fn coincide(self, a: &[Word], b: &[Word]) -> bool {
        if self.precision != Precision::Byte {
            return a == b;
        }
        let ratio = f32::from_bits(a[0]) / f32::from_bits(b[0]);
        (ratio - 1.0).abs() < 1.0 / f32::from(i8::MAX)
            && BytePoint::bytes(a).iter().zip(BytePoint::bytes(b)).all(|(a, b)| a.abs_diff(*b) <= 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_element_becomes_127_and_zeros_stay() {
        let mut bytes = [1; 3];
        assert_eq!(quantize([0.1, -1.2, 0.5].into_iter(), &mut bytes), 1.2);
        assert_eq!(bytes, [11, -127, 53]);
        assert_eq!(quantize([0.0; 3].into_iter(), &mut bytes), 0.0);
        assert_eq!(bytes, [0; 3]);
    }

    #[test]
    fn equal_points_are_as_far_apart_as_their_ordinals() {
        let format =
            PointFormat { metric: Metric::Cosine, dimensions: 64, precision: Precision::Bit };
        let from_first = |other: &[Word]| format.distance(&[5, 0, 0], other);
        assert!(from_first(&[5, 0, 1]) < from_first(&[5, 0, 9]));
        assert!(from_first(&[5, 0, Word::MAX]) < from_first(&[4, 0, 1]));
    }
}
