//! One index's share of a result, as bytes that another node merges with the other shares.
//!
//! A part holds the definition, the number of matches, and the hits that can appear in the reply
//! with their loaded rows. For an aggregation, those are the rows before the first step.

use std::io::{self, Write};
use std::sync::Arc;

use super::{Cell, Hit, Page, Reply, Row, SortKey};
use crate::blocks::{BlockReader, BlockWriter, corrupt, ensure};
use crate::context::Context;
use crate::error::{Error, Result, invalid};
use crate::request::{Output, Request};
use crate::schema::Definition;

/// Increment this when the contents of a part change.
const PART_VERSION: u32 = 1;

/// The kinds of cell. A list is the result of a step, so no part has one.
const MISSING: u8 = 0;
const NULL: u8 = 1;
const STORED: u8 = 2;
const COMPUTED: u8 = 3;
const TEXT: u8 = 4;

/// Writes a version and the definition, and then the contents.
pub(crate) fn encode_part(
    definition: &Definition,
    contents: impl FnOnce(&mut BlockWriter<'_>) -> io::Result<()>,
) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut out = BlockWriter::new(&mut bytes);
    let write = || {
        out.u32(PART_VERSION)?;
        out.list(definition.arguments(), |out, argument| out.string(argument))?;
        contents(&mut out)?;
        out.finish()
    };
    write().map_err(|error| invalid!("Cannot encode a partial result: {error}"))?;
    Ok(bytes)
}

/// Reads the contents of each part, and their common definition.
pub(crate) fn decode_parts<T>(
    parts: &[&[u8]],
    contents: impl Fn(&mut BlockReader<'_>) -> io::Result<T>,
) -> Result<(Definition, Vec<T>)> {
    let decode = |mut bytes: &[u8]| {
        let mut input = BlockReader::new(&mut bytes);
        ensure(input.u32()? == PART_VERSION, "another version")?;
        let part = (input.list(BlockReader::string)?, contents(&mut input)?);
        input.finish().map(|()| part)
    };
    let decoded = parts.iter().map(|bytes| decode(bytes)).collect::<io::Result<(Vec<_>, Vec<_>)>>();
    let (mut definitions, contents) =
        decoded.map_err(|error| invalid!("Cannot read a group's result: {error}"))?;
    definitions.dedup();
    let [arguments] = definitions.as_slice() else {
        return Err(invalid!("The groups have different definitions of the index"));
    };
    Ok((Definition::parse(&arguments.iter().map(Vec::as_slice).collect::<Vec<_>>())?, contents))
}

pub(super) fn encode(request: &Request, total: usize, results: &[(Hit, Row)]) -> Result<Vec<u8>> {
    encode_part(&request.plan.definition, |out| {
        out.u32(matches!(request.plan.output, Output::Rows { .. }).into())?;
        out.u64(total as u64)?;
        out.list(results, |out, (hit, row)| write_hit(hit, out).and_then(|()| write_row(row, out)))
    })
}

impl Reply {
    /// Merges the results of [`Page::finish_part`] from indexes with different keys. `arguments`
    /// are those of their `FT.SEARCH` or `FT.AGGREGATE` after the index's name. The parts contain
    /// the definition, so the caller needs no index.
    ///
    /// # Errors
    /// A part is corrupt or of another version, the definitions differ, or as [`Page::finish`].
    pub fn from_parts(
        arguments: &[&[u8]],
        parts: &[&[u8]],
        context: &Context<'_>,
    ) -> std::result::Result<Reply, Error> {
        let (definition, parts) = decode_parts(parts, |input| {
            let (is_aggregation, total) = (input.u32()? != 0, input.u64()? as usize);
            let results = input.list(|input| Ok((read_hit(input)?, read_row(input)?)))?;
            Ok((is_aggregation, total, results))
        })?;
        let parse =
            if parts.iter().any(|part| part.0) { Request::aggregate } else { Request::search };
        let request = parse(&Arc::new(definition), arguments)?;
        let total = parts.iter().map(|part| part.1).fold(0, usize::saturating_add);
        let results = parts.into_iter().flat_map(|part| part.2).collect();
        Page::merged(request, total, results)?.finish(context)
    }
}

fn write_hit(hit: &Hit, out: &mut BlockWriter<'_>) -> io::Result<()> {
    out.string(&hit.key)?;
    [hit.version, hit.score.to_bits(), hit.sequence].into_iter().try_for_each(|n| out.u64(n))?;
    // A distance is never NaN.
    out.list(&hit.distances, |out, distance| out.u32(distance.unwrap_or(f32::NAN).to_bits()))?;
    let sort_key = match &hit.sort_key {
        None => Cell::Missing,
        Some(SortKey::Number(number)) => Cell::Stored(*number),
        Some(SortKey::Text(text)) => Cell::Text(text.clone()),
    };
    write_cell(out, &sort_key)
}

fn read_hit(input: &mut BlockReader<'_>) -> io::Result<Hit> {
    Ok(Hit {
        key: input.string()?.into(),
        version: input.u64()?,
        score: f64::from_bits(input.u64()?),
        sequence: input.u64()?,
        distances: input
            .list(|input| Ok(Some(f32::from_bits(input.u32()?)).filter(|it| !it.is_nan())))?,
        sort_key: read_cell(input)?.sort_value().map(SortKey::from),
    })
}

fn write_row(row: &Row, out: &mut BlockWriter<'_>) -> io::Result<()> {
    out.list(&row.cells, write_cell)?;
    out.list(&row.rest, |out, (name, value)| out.string(name).and_then(|()| out.string(value)))
}

fn read_row(input: &mut BlockReader<'_>) -> io::Result<Row> {
    Ok(Row {
        cells: input.list(read_cell)?,
        rest: input.list(|input| Ok((input.string()?.into(), input.string()?.into())))?,
    })
}

fn write_cell(out: &mut BlockWriter<'_>, cell: &Cell) -> io::Result<()> {
    match cell {
        Cell::Missing => out.write_all(&[MISSING]),
        Cell::Null => out.write_all(&[NULL]),
        Cell::Stored(number) => out.write_all(&[STORED]).and_then(|()| out.u64(number.to_bits())),
        Cell::Computed(number) => {
            out.write_all(&[COMPUTED]).and_then(|()| out.u64(number.to_bits()))
        }
        Cell::Text(text) => out.write_all(&[TEXT]).and_then(|()| out.string(text)),
        Cell::List(_) => Err(io::Error::other("a loaded row has a list")),
    }
}

fn read_cell(input: &mut BlockReader<'_>) -> io::Result<Cell> {
    Ok(match input.array()? {
        [MISSING] => Cell::Missing,
        [NULL] => Cell::Null,
        [STORED] => Cell::Stored(f64::from_bits(input.u64()?)),
        [COMPUTED] => Cell::Computed(f64::from_bits(input.u64()?)),
        [TEXT] => Cell::Text(input.string()?.into()),
        _ => return Err(corrupt("unknown kind of value")),
    })
}
