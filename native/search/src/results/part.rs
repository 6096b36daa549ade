//! One index's share of a result, as bytes that another node merges with the other shares.
//!
//! A part holds the definition, the number of matches, and the hits that can appear in the reply
//! with their loaded rows. For an aggregation, those are the rows before the first step. If many
//! rows are grouped, it has none of them, and ends with a list of partial groups instead. A
//! cursor's part comes in several pages.

use std::io::{self, Write};
use std::sync::Arc;

use super::{Reply, hits};
use crate::aggregate::{Pipeline, Route};
use crate::blocks::{BlockReader, BlockWriter, corrupt};
use crate::context::{Context, WorkMeter};
use crate::envelope::{self, decode_parts, encode_part, not_altered_everywhere};
use crate::error::{Error, Result, invalid};
use crate::rank::{Hit, SortKey};
use crate::request::{Origin, Output, Plan, Request};
use crate::row::{Cell, Row};
use crate::schema::Definition;

/// The kinds of part.
const SEARCH: u32 = 0;
const ROWS: u32 = 1;
const GROUPS: u32 = 2;

/// A page takes no further row beyond this size.
pub(super) const MAX_PAGE_BYTES: usize = 512 << 10;

/// Lists in the state of a reducer, which may hold the list that a function has returned.
const MAX_LIST_DEPTH: usize = 2;

/// The kinds of cell. Only partial groups have the last two.
const MISSING: u8 = 0;
const NULL: u8 = 1;
const STORED: u8 = 2;
const COMPUTED: u8 = 3;
const TEXT: u8 = 4;
const PRINTED: u8 = 5;
const LIST: u8 = 6;

pub(super) fn encode(
    request: &Request,
    total: usize,
    results: &[(Hit, Row)],
    groups: Option<&[Row]>,
) -> Result<Vec<u8>> {
    // The list of groups keeps release 0.2.0 from merging rows that it would misread.
    let groups = groups.or(request.plan.differs_in_0_2.then_some(&[]));
    encode_part(request.plan.successor.as_ref().unwrap_or(&request.plan.definition), |out| {
        out.u32(match (&request.plan.output, groups) {
            (Output::Documents { .. }, _) => SEARCH,
            (Output::Rows { .. }, None) => ROWS,
            (Output::Rows { .. }, Some(_)) => GROUPS,
        })?;
        out.u64(total as u64)?;
        out.list(results, write_result)?;
        groups.map_or(Ok(()), |all| out.list(all, write_group))
    })
}

/// The next rows, or partial groups, of a cursor's part.
pub(super) struct Page {
    /// Counts the pages, so that a lost one is noticed.
    pub number: u64,
    pub total: usize,
    pub has_more: bool,
    /// The key of a document that has been left out after these rows.
    pub skipped: Option<Arc<[u8]>>,
    pub rows: Vec<(Hit, Row)>,
    pub groups: Vec<Row>,
}

impl Page {
    pub fn encode(&self, definition: &Definition) -> Result<Vec<u8>> {
        encode_part(definition, |out| {
            let numbers = [self.number, self.total as u64, self.has_more.into()];
            numbers.into_iter().try_for_each(|number| out.u64(number))?;
            out.list(self.skipped.as_slice(), |out, key| out.string(key))?;
            out.list(&self.rows, write_result)?;
            out.list(&self.groups, write_group)
        })
    }

    pub fn decode(bytes: &[u8], expected: &Definition) -> Result<Page> {
        let (definition, mut pages) = decode_parts(&[bytes], |input| {
            Ok(Page {
                number: input.u64()?,
                total: input.u64()? as usize,
                has_more: input.u64()? != 0,
                skipped: input.list(BlockReader::string)?.pop().map(Arc::from),
                rows: input.list(read_result)?,
                groups: input.list(read_group)?,
            })
        })?;
        let is_altered = definition.extends(expected) || expected.extends(&definition);
        match pages.pop() {
            Some(page) if definition.arguments() == expected.arguments() => Ok(page),
            _ if is_altered => Err(not_altered_everywhere()),
            _ => Err(envelope::defined_differently()),
        }
    }
}

struct Part {
    kind: u32,
    total: usize,
    results: Vec<(Hit, Row)>,
    groups: Vec<Row>,
}

impl Part {
    fn read(input: &mut BlockReader<'_>) -> io::Result<Part> {
        let (kind, total) = (input.u32()?, input.u64()? as usize);
        let results = input.list(read_result)?;
        let groups = if kind == GROUPS { input.list(read_group)? } else { Vec::new() };
        Ok(Part { kind, total, results, groups })
    }
}

impl Reply {
    /// Merges the results of [`Run::into_part`](super::Run::into_part) from indexes with different keys. `arguments`
    /// are those of their `FT.SEARCH` or `FT.AGGREGATE` after the index's name. The parts contain
    /// the definition, so the caller needs no index.
    ///
    /// # Errors
    /// A part is corrupt or of another version, the definitions differ, or a step fails.
    pub fn from_parts(
        arguments: &[&[u8]],
        parts: &[&[u8]],
        context: &Context<'_>,
    ) -> std::result::Result<Reply, Error> {
        let (definition, oldest, parts) = envelope::decode_altered_parts(parts, Part::read)?;
        let is_search = parts.iter().all(|part| part.kind == SEARCH);
        let parse = if is_search { Request::search } else { Request::aggregate };
        let request = parse(&Arc::new(definition), arguments)?;
        if oldest.is_some_and(|it| request.for_predecessor(&Arc::new(it), arguments).is_none()) {
            return Err(not_altered_everywhere());
        }
        let (plan, meter) = (&*request.plan, WorkMeter::new(context));
        if plan.differs_in_0_2 && parts.iter().any(|part| part.kind == ROWS) {
            return Err(invalid!(
                "TRYAGAIN a group runs release 0.2.0, which reads these steps differently; finish \
                 the upgrade, or write LOAD first and LIMIT directly after SORTBY"
            ));
        }
        let (mut total, mut results, mut groups) = (0_usize, Vec::new(), Vec::new());
        for part in parts {
            total = total.saturating_add(part.total);
            results.extend(part.results);
            groups.extend(part.groups);
        }
        hits::merge(plan, &mut results, &mut total);
        if is_search {
            let (hits, rows) = results.into_iter().unzip();
            return Ok(Reply::new(request, total, hits, rows));
        }
        let steps = plan.steps();
        let mut pipeline = Pipeline::new(steps, Route::whole(steps), true);
        for (place, (_, mut row)) in results.into_iter().enumerate() {
            restore(plan, &mut row)?;
            pipeline.push(steps, place, &mut row, &meter)?;
        }
        groups.iter().try_for_each(|group| pipeline.push_group(steps, group, &meter))?;
        pipeline.finish(steps, &meter)?;
        let (total, rows) = (pipeline.total().unwrap_or(total), pipeline.take_rows(usize::MAX));
        Ok(Reply::new(request, total, Vec::new(), rows))
    }
}

/// The search that `parse` makes for the parts' definition, and its hits in order.
pub(crate) fn merged_hits(
    parts: &[&[u8]],
    parse: impl FnOnce(&Arc<Definition>) -> Result<Request>,
) -> Result<(Request, Vec<(Hit, Row)>)> {
    let (definition, parts) = decode_parts(parts, Part::read)?;
    let request = parse(&Arc::new(definition))?;
    let mut results: Vec<_> = parts.into_iter().flat_map(|part| part.results).collect();
    hits::merge(&request.plan, &mut results, &mut 0);
    results.iter_mut().try_for_each(|(_, row)| restore(&request.plan, row))?;
    Ok((request, results))
}

/// Gives the cells that were sent as text their values again.
pub(super) fn restore(plan: &Plan, row: &mut Row) -> Result<()> {
    for (cell, column) in row.cells.iter_mut().zip(&plan.columns) {
        if let (Cell::Text(text), Origin::Document(loader)) = (&*cell, &column.origin) {
            *cell = loader.restore(text, plan.wraps_json)?;
        }
    }
    Ok(())
}

fn write_group(out: &mut BlockWriter<'_>, group: &Row) -> io::Result<()> {
    out.list(&group.cells, write_cell)
}

fn read_group(input: &mut BlockReader<'_>) -> io::Result<Row> {
    Ok(Row { cells: input.list(|input| read_cell(input, MAX_LIST_DEPTH + 1))?, rest: Vec::new() })
}

fn write_hit(hit: &Hit, out: &mut BlockWriter<'_>) -> io::Result<()> {
    out.string(&hit.key)?;
    // The first number is not used.
    [0, hit.score.to_bits(), hit.sequence].into_iter().try_for_each(|number| out.u64(number))?;
    // A distance is never NaN.
    out.list(&hit.distances, |out, distance| out.u32(distance.unwrap_or(f32::NAN).to_bits()))?;
    let sort_key = match &hit.sort_key {
        None => Cell::Missing,
        Some(SortKey::Null) => Cell::Null,
        Some(SortKey::Number(number)) => Cell::Stored(*number),
        Some(SortKey::Text(text)) => Cell::Text(Arc::from(&**text)),
    };
    write_cell(out, &sort_key)
}

fn read_hit(input: &mut BlockReader<'_>) -> io::Result<Hit> {
    let (key, _) = (input.string()?.into(), input.u64()?);
    Ok(Hit {
        key,
        score: f64::from_bits(input.u64()?),
        sequence: input.u64()?,
        distances: input
            .list(|input| Ok(Some(f32::from_bits(input.u32()?)).filter(|it| !it.is_nan())))?,
        sort_key: read_cell(input, 0)?.sort_value().map(SortKey::from),
    })
}

fn write_result(out: &mut BlockWriter<'_>, (hit, row): &(Hit, Row)) -> io::Result<()> {
    write_hit(hit, out)?;
    out.list(&row.cells, |out, cell| match cell {
        Cell::Printed(both) => write_cell(out, &Cell::Text(both.1.clone())),
        _ => write_cell(out, cell),
    })?;
    out.list(&row.rest, |out, (name, value)| out.string(name).and_then(|()| out.string(value)))
}

fn read_result(input: &mut BlockReader<'_>) -> io::Result<(Hit, Row)> {
    let (hit, cells) = (read_hit(input)?, input.list(|input| read_cell(input, 0))?);
    let rest = input.list(|input| Ok((input.string()?.into(), input.string()?.into())))?;
    Ok((hit, Row { cells, rest }))
}

fn write_cell(out: &mut BlockWriter<'_>, cell: &Cell) -> io::Result<()> {
    match cell {
        Cell::Missing | Cell::Undefined => out.write_all(&[MISSING]),
        Cell::Null => out.write_all(&[NULL]),
        Cell::Stored(number) => out.write_all(&[STORED]).and_then(|()| out.u64(number.to_bits())),
        Cell::Computed(number) => {
            out.write_all(&[COMPUTED]).and_then(|()| out.u64(number.to_bits()))
        }
        Cell::Text(text) => out.write_all(&[TEXT]).and_then(|()| out.string(text)),
        Cell::Printed(both) => {
            out.write_all(&[PRINTED])?;
            write_cell(out, &both.0).and_then(|()| out.string(&both.1))
        }
        Cell::List(cells) => out.write_all(&[LIST]).and_then(|()| out.list(cells, write_cell)),
    }
}

/// `depth` bounds the nesting of cells.
fn read_cell(input: &mut BlockReader<'_>, depth: usize) -> io::Result<Cell> {
    Ok(match input.array()? {
        [MISSING] => Cell::Missing,
        [NULL] => Cell::Null,
        [STORED] => Cell::Stored(f64::from_bits(input.u64()?)),
        [COMPUTED] => Cell::Computed(f64::from_bits(input.u64()?)),
        [TEXT] => Cell::Text(input.string()?.into()),
        [PRINTED] if depth > 0 => Cell::printed(read_cell(input, 0)?, input.string()?),
        [LIST] if depth > 0 => Cell::List(input.list(|input| read_cell(input, depth - 1))?.into()),
        _ => return Err(corrupt("unknown kind of value")),
    })
}
