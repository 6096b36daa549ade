//! Distances between vectors, with the widest SIMD instructions that the processor has.

use diskann_vector::distance::{InnerProduct, SquaredL2};
use diskann_wide::arch::dispatch2;

/// What the distance between two vectors is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// One minus the inner product of vectors that were normalized when they were read.
    Cosine,
    /// One minus the inner product.
    InnerProduct,
    /// The square of the Euclidean distance, as in Redis.
    Euclidean,
}

impl Metric {
    /// Its name in Redis's commands.
    pub fn name(self) -> &'static str {
        match self {
            Metric::Cosine => "COSINE",
            Metric::InnerProduct => "IP",
            Metric::Euclidean => "L2",
        }
    }

    /// The distance between vectors of equal length. Never NaN.
    pub fn distance(self, a: &[f32], b: &[f32]) -> f32 {
        let raw = self.raw_distance(a, b);
        match self {
            // Rounding can leave the range by a few units in the last place.
            Metric::Cosine => raw.clamp(0.0, 2.0),
            Metric::InnerProduct => 1.0 + raw,
            Metric::Euclidean => raw,
        }
    }

    /// The distance before it is clamped, or the negated inner product.
    pub fn raw_distance(self, a: &[f32], b: &[f32]) -> f32 {
        let negated_product = || -> f32 { dispatch2(InnerProduct {}, a, b) };
        let distance = match self {
            Metric::Cosine => 1.0 + negated_product(),
            Metric::InnerProduct => negated_product(),
            Metric::Euclidean => dispatch2(SquaredL2 {}, a, b),
        };
        // Products can overflow in both directions.
        if distance.is_nan() { f32::INFINITY } else { distance }
    }
}
