//! Reads vectors in the element types in which clients send them. All are held as `f32`.

use half::{bf16, f16};

use super::Vector;
use crate::error::{Result, invalid};
use crate::schema::{ElementType, Metric, VectorOptions};

/// Reads a vector of little-endian elements.
pub(crate) fn decode(options: &VectorOptions, blob: &[u8]) -> Result<Vector> {
    let count = options.dimensions;
    let elements = match options.element {
        ElementType::Float32 => convert(blob, count, f32::from_le_bytes),
        ElementType::Float64 => convert(blob, count, |bytes| f64::from_le_bytes(bytes) as f32),
        ElementType::Float16 => convert(blob, count, |bytes| f16::from_le_bytes(bytes).to_f32()),
        ElementType::BFloat16 => convert(blob, count, |bytes| bf16::from_le_bytes(bytes).to_f32()),
        ElementType::Int8 => convert(blob, count, |bytes| i8::from_le_bytes(bytes).into()),
        ElementType::Uint8 => convert(blob, count, |[byte]| byte.into()),
    };
    prepare(options, elements?)
}

fn convert<const N: usize>(
    blob: &[u8],
    count: usize,
    element: impl Fn([u8; N]) -> f32,
) -> Result<Vec<f32>> {
    let (size, expected) = (blob.len(), count * N);
    if size != expected {
        return Err(invalid!(
            "vector blob size ({size}) does not match index's expected size ({expected})."
        ));
    }
    Ok(blob.as_chunks().0.iter().map(|bytes| element(*bytes)).collect())
}

/// Checks the elements, and normalizes them for the cosine distance. A vector of zeros stays as it
/// is, at distance 1 from every vector.
pub(crate) fn prepare(options: &VectorOptions, mut elements: Vec<f32>) -> Result<Vector> {
    let norm = elements.iter().map(|element| f64::from(*element).powi(2)).sum::<f64>().sqrt();
    if !norm.is_finite() {
        return Err(invalid!("vector has an element that is not a finite 32-bit number"));
    }
    if options.metric == Metric::Cosine && norm > 0.0 {
        let factor = norm.recip();
        elements.iter_mut().for_each(|element| *element = (f64::from(*element) * factor) as f32);
    }
    Ok(elements.into())
}
