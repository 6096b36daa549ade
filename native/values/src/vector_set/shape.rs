//! What all vectors of a set have in common, and the arithmetic that follows from it.
//!
//! `VEMB` reveals the stored numbers, so each operation here rounds as Redis's does, which fixes
//! the order of additions too.

use std::sync::Arc;

use bytemuck::{cast_slice, cast_slice_mut};
use ferric_engine::Malformed;
use ferric_vectors::{BytePoint, Metric, PointFormat, Precision, Word, byte_product, quantize};

/// The most dimensions of a vector, as in Redis.
pub const MAX_DIMENSIONS: usize = 65_536;
/// The values that `M` may have, as in Redis.
pub const DEGREES: std::ops::RangeInclusive<usize> = 4..=4096;
/// The most cells of a projection's matrix. A payload for Redis has them all, in 256 MiB.
pub const MAX_PROJECTION_CELLS: usize = 1 << 26;

/// The precisions by their numbers, in images and in Redis's payloads.
pub const PRECISIONS: [Precision; 3] = [Precision::Float, Precision::Byte, Precision::Bit];

/// The number of a precision in [`PRECISIONS`].
pub fn precision_number(precision: Precision) -> u8 {
    PRECISIONS.iter().position(|it| *it == precision).unwrap_or_default() as u8
}

const MAX_BYTE: f32 = i8::MAX as f32;

/// The options with which a set was created.
#[derive(Clone, Debug, PartialEq)]
pub struct Shape {
    /// Of the stored vectors.
    pub dimensions: usize,
    /// The quantization.
    pub precision: Precision,
    /// `M`: links per node on the upper layers. The lowest layer has twice as many.
    pub degree: usize,
    /// `REDUCE`.
    pub projection: Option<Projection>,
}

/// Reduces the dimensions of the vectors that clients send.
#[derive(Clone, Debug, PartialEq)]
pub struct Projection {
    /// The dimensions that they have.
    pub input_dimensions: usize,
    /// A row for each stored dimension. `None` stands for the first rows of a Hadamard matrix,
    /// which Redis 8.8 uses. Only a set from an earlier Redis has another.
    pub matrix: Option<Arc<[f32]>>,
}

impl Projection {
    /// Appends a row of the matrix.
    pub fn append_row(&self, row: usize, out: &mut Vec<f32>) {
        let width = self.input_dimensions;
        if let Some(matrix) = &self.matrix {
            return out.extend_from_slice(&matrix[row * width..][..width]);
        }
        let scale = (width as f64).sqrt().recip() as f32;
        let is_positive = |column: usize| (row & column).count_ones().is_multiple_of(2);
        out.extend((0..width).map(|column| if is_positive(column) { scale } else { -scale }));
    }

    /// Reduces a vector to this many dimensions.
    pub fn apply(&self, input: &[f32], dimensions: usize) -> Vec<f32> {
        let mut cells = Vec::with_capacity(self.input_dimensions);
        let element = |row| {
            cells.clear();
            self.append_row(row, &mut cells);
            input.iter().zip(&cells).fold(0.0, |sum, (element, cell)| sum + element * cell)
        };
        (0..dimensions).map(element).collect()
    }
}

/// A vector as it is stored: normalized and quantized.
#[derive(Clone, Copy, Debug)]
pub struct Vector<'v> {
    /// Its length before it was normalized; 1 if that was 0.
    pub norm: f32,
    /// For bytes: the magnitude that 127 stands for.
    pub range: f32,
    pub(super) point: &'v [Word],
}

/// A [`Vector`] that is in no set.
#[derive(Clone, Debug)]
pub struct OwnedVector {
    norm: f32,
    range: f32,
    point: Vec<Word>,
}

impl OwnedVector {
    /// Borrows it.
    pub fn view(&self) -> Vector<'_> {
        Vector { norm: self.norm, range: self.range, point: &self.point }
    }
}

fn norm_of(elements: &[f32]) -> f32 {
    let (fours, rest) = elements.as_chunks::<4>();
    let sum = fours.iter().fold(0.0, |sum, [a, b, c, d]| sum + (a * a + b * b + c * c + d * d));
    match rest.iter().fold(sum, |sum: f32, element| sum + element * element) {
        0.0 => 1.0,
        sum => sum.sqrt(),
    }
}

impl Shape {
    /// Whether all its numbers are within their limits.
    pub fn is_valid(&self) -> bool {
        let is_valid = |projection: &Projection| {
            let cells = projection.input_dimensions.saturating_mul(self.dimensions);
            (1..=MAX_DIMENSIONS).contains(&projection.input_dimensions)
                && cells <= MAX_PROJECTION_CELLS
                && projection.matrix.as_ref().is_none_or(|matrix| matrix.len() == cells)
        };
        (1..=MAX_DIMENSIONS).contains(&self.dimensions)
            && DEGREES.contains(&self.degree)
            && self.projection.as_ref().is_none_or(is_valid)
    }

    /// The dimensions before the projection; 0 if there is none.
    pub fn input_dimensions(&self) -> usize {
        self.projection.as_ref().map_or(0, |projection| projection.input_dimensions)
    }

    pub(super) fn format(&self) -> PointFormat {
        let Shape { dimensions, precision, .. } = *self;
        PointFormat { metric: Metric::Cosine, dimensions, precision }
    }

    /// The links that pruning leaves a node on a layer.
    pub fn degree_at(&self, level: usize) -> usize {
        if level == 0 { 2 * self.degree } else { self.degree }
    }

    /// The work of one comparison, as the bytes that it reads. Finding a short vector costs more
    /// than reading it.
    pub fn comparison_work(&self) -> usize {
        const MIN_WORK: usize = 256;
        (self.format().words() * size_of::<Word>()).max(MIN_WORK)
    }

    /// The length of [`Shape::raw`].
    pub fn raw_len(&self) -> usize {
        match self.precision {
            Precision::Byte => self.dimensions,
            Precision::Float | Precision::Bit => self.format().words() * size_of::<Word>(),
        }
    }

    /// The elements as Redis stores them.
    pub fn raw<'v>(&self, vector: Vector<'v>) -> &'v [u8] {
        match self.precision {
            Precision::Byte => &cast_slice(BytePoint::bytes(vector.point))[..self.dimensions],
            Precision::Float | Precision::Bit => cast_slice(vector.point),
        }
    }

    /// The inverse of [`Shape::raw`].
    ///
    /// # Errors
    /// The bytes have another length.
    pub fn of_raw(&self, raw: &[u8], norm: f32, range: f32) -> Result<OwnedVector, Malformed> {
        if raw.len() != self.raw_len() {
            return Err(Malformed);
        }
        let mut point = vec![0; self.format().words()];
        if self.precision == Precision::Byte {
            BytePoint::bytes_mut(&mut point)[..raw.len()].copy_from_slice(cast_slice(raw));
            complete_byte_point(&mut point, range);
        } else {
            cast_slice_mut(&mut point).copy_from_slice(raw);
        }
        Ok(OwnedVector { norm, range, point })
    }

    /// Normalizes and quantizes a vector that has the stored dimensions.
    pub fn encode(&self, elements: &[f32]) -> OwnedVector {
        let norm = norm_of(elements);
        let normalized = elements.iter().map(|element| element / norm);
        let mut point = vec![0; self.format().words()];
        let mut range = 0.0;
        match self.precision {
            Precision::Float => {
                point.iter_mut().zip(normalized).for_each(|(word, it)| *word = it.to_bits());
            }
            Precision::Byte => {
                range = quantize(normalized, BytePoint::bytes_mut(&mut point));
                complete_byte_point(&mut point, range);
            }
            Precision::Bit => {
                for (at, _) in normalized.enumerate().filter(|(_, element)| *element > 0.0) {
                    point[at / Word::BITS as usize] |= 1 << (at % Word::BITS as usize);
                }
            }
        }
        OwnedVector { norm, range, point }
    }

    /// About the elements that were encoded. Bits give only their signs.
    pub fn decode(&self, Vector { norm, range, point }: Vector<'_>) -> Vec<f32> {
        let element = |at: usize| match self.precision {
            Precision::Float => f32::from_bits(point[at]) * norm,
            Precision::Byte => f32::from(BytePoint::bytes(point)[at]) * range / MAX_BYTE * norm,
            Precision::Bit => {
                let bit = point[at / Word::BITS as usize] >> (at % Word::BITS as usize) & 1;
                if bit == 1 { 1.0 } else { -1.0 }
            }
        };
        (0..self.dimensions).map(element).collect()
    }

    /// The distance that replies report: from 0 for the same direction to 2 for the opposite one.
    /// A vector with an element that is not a number is opposite to all.
    #[inline]
    pub fn distance(&self, a: Vector<'_>, b: Vector<'_>) -> f32 {
        let distance = match self.precision {
            Precision::Float => {
                Metric::Cosine.raw_distance(cast_slice(a.point), cast_slice(b.point))
            }
            Precision::Byte => {
                let product = byte_product(BytePoint::bytes(a.point), BytePoint::bytes(b.point));
                1.0 - product * ((a.range / MAX_BYTE) * (b.range / MAX_BYTE))
            }
            Precision::Bit => {
                let differing = self.format().distance(a.point, b.point).floor();
                differing * 2.0 / self.dimensions as f32
            }
        };
        if distance.is_nan() { 2.0 } else { distance.clamp(0.0, 2.0) }
    }
}

fn complete_byte_point(point: &mut [Word], range: f32) {
    let (scale, bias) = BytePoint::euclidean_header(point, range / MAX_BYTE);
    // A vector of zeros counts as orthogonal to all. At the origin, it would be nearer to every
    // node than its real neighbors are, and displace their links.
    BytePoint::set_header(point, scale, if bias > 0.0 { bias } else { 1.0 });
}
