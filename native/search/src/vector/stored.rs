//! The form in which an index holds a document's vectors, end to end.
//!
//! That is their floats, or with `COMPRESSION` for each a float and a byte per dimension, whose
//! product is about the element. A query keeps its floats, which halves the error.

use std::borrow::Cow;
use std::sync::Arc;

use bytemuck::{cast_slice, cast_slice_mut};
use ferric_vectors::{Metric, Word, byte_product, quantize};

use crate::schema::VectorOptions;

pub(super) type Stored = Arc<[Word]>;

/// The length of one stored vector.
pub(super) fn words(options: &VectorOptions) -> usize {
    match options.compression.is_some() {
        true => 1 + options.dimensions.div_ceil(size_of::<Word>()),
        false => options.dimensions,
    }
}

pub(super) fn encode(options: &VectorOptions, vectors: &[f32]) -> Stored {
    if options.compression.is_none() {
        return cast_slice(vectors).into();
    }
    let mut stored = vec![0; vectors.len() / options.dimensions * words(options)];
    let places = stored.chunks_exact_mut(words(options));
    for (vector, place) in vectors.chunks_exact(options.dimensions).zip(places) {
        let bytes: &mut [i8] = cast_slice_mut(&mut place[1..]);
        let range = quantize(vector.iter().copied(), bytes);
        let step = match options.metric {
            // The cosine distance relies on a length of 1.
            Metric::Cosine if range > 0.0 => byte_product(bytes, bytes).sqrt().recip(),
            _ => range / f32::from(i8::MAX),
        };
        place[0] = step.to_bits();
    }
    stored.into()
}

/// The elements of one stored vector.
pub(super) fn decode<'v>(options: &VectorOptions, vector: &'v [Word]) -> Cow<'v, [f32]> {
    match vector.split_first().filter(|_| options.compression.is_some()) {
        Some((step, bytes)) => {
            let bytes = &cast_slice::<_, i8>(bytes)[..options.dimensions];
            bytes.iter().map(|byte| f32::from(*byte) * f32::from_bits(*step)).collect()
        }
        None => Cow::Borrowed(cast_slice(vector)),
    }
}
