//! Arguments that `VADD` and `VSIM` share.

use std::ops::RangeInclusive;

use ferric_values::numbers::{parse_f64, parse_i64};
use ferric_values::pattern::is_option;
use ferric_values::vector_set::{MAX_DIMENSIONS, OwnedVector, Projection, Shape};

use super::Meter;
use crate::context::Args;
use crate::fault::Fault;

pub(super) const INVALID_VECTOR: Fault = Fault::error("ERR invalid vector specification");

/// The values that `EF` may have.
const WIDTHS: RangeInclusive<usize> = 1..=1_000_000;

/// The work of a cell of a projection, and of parsing or printing a number.
const CELL_WORK: usize = 16;
pub(super) const NUMBER_WORK: usize = 512;

pub(super) fn parse_within(arg: &[u8], range: RangeInclusive<usize>) -> Option<usize> {
    parse_i64(arg)?.try_into().ok().filter(|number| range.contains(number))
}

pub(super) fn parse_width(arg: &[u8]) -> Result<usize, Fault> {
    parse_within(arg, WIDTHS).ok_or(Fault::error("ERR invalid EF"))
}

/// Parses `FP32 blob` or `VALUES count number...`, and returns the arguments after it too.
pub(super) fn parse_vector<'a>(
    args: Args<'a>,
    meter: &mut Meter<'_>,
) -> Result<(Vec<f32>, Args<'a>), Fault> {
    match args {
        [form, blob, rest @ ..] if is_option(form, "FP32") => match blob.as_chunks() {
            (floats, []) if (1..=MAX_DIMENSIONS).contains(&floats.len()) => {
                Ok((floats.iter().copied().map(f32::from_le_bytes).collect(), rest))
            }
            _ => Err(INVALID_VECTOR),
        },
        [form, count, rest @ ..] if is_option(form, "VALUES") => {
            let count = parse_within(count, 1..=MAX_DIMENSIONS).ok_or(INVALID_VECTOR)?;
            let (numbers, rest) = rest.split_at_checked(count).ok_or(INVALID_VECTOR)?;
            meter.spend(count * NUMBER_WORK)?;
            let floats = numbers.iter().map(|text| parse_f64(text).map(|number| number as f32));
            Ok((floats.collect::<Option<_>>().ok_or(INVALID_VECTOR)?, rest))
        }
        _ => Err(INVALID_VECTOR),
    }
}

pub(super) fn wrong_dimensions(given: usize, shape: &Shape) -> Fault {
    format!("ERR Vector dimension mismatch - got {given} but set has {}", shape.dimensions).into()
}

/// Reduces a client's vector, and gives it the set's form.
pub(super) fn project(
    shape: &Shape,
    projection: &Projection,
    input: &[f32],
    meter: &mut Meter<'_>,
) -> Result<OwnedVector, Fault> {
    let (given, expected) = (input.len(), projection.input_dimensions);
    if given != expected {
        return Err(Fault::from(format!(
            "ERR Input dimension mismatch for projection - got {given} but projection expects \
             {expected}"
        )));
    }
    meter.spend(given * shape.dimensions * CELL_WORK)?;
    Ok(shape.encode(&projection.apply(input, shape.dimensions)))
}
