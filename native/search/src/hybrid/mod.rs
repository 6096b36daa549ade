//! `FT.HYBRID`: a text search and a vector search, whose hits are fused and then aggregated.
//!
//! Both searches always end as parts, so one index and several groups take the same path.

mod parse;

use std::collections::HashMap;
use std::sync::Arc;

use ferric_resp::Encoder;

use crate::aggregate::{Pipeline, Route, Step};
use crate::arguments::keyword;
use crate::context::{Context, WorkMeter};
use crate::error::{Error, Result, excerpt, invalid};
use crate::rank::Hit;
use crate::request::{Column, Origin, Output, Plan, Request, aggregate, search};
use crate::results::{merged_hits, write_fields};
use crate::row::{Cell, Row};
use crate::schema::{Definition, FieldType, Metric};
use parse::{DISTANCE, Fusion, Written};

/// The columns that every row begins with. The named scores follow.
const KEY: &[u8] = b"__key";
const SCORE: &[u8] = b"__score";

/// Rows of a reply without `LIMIT`.
const DEFAULT_COUNT: usize = 10;

/// The result of `FT.HYBRID`.
pub struct HybridReply {
    total: usize,
    names: Vec<Vec<u8>>,
    rows: Vec<Row>,
}

/// The text search and the vector search of the arguments after the index's name.
///
/// # Errors
/// An argument is invalid or unsupported, or a limit is exceeded.
pub fn hybrid_searches(
    definition: &Arc<Definition>,
    arguments: &[&[u8]],
) -> std::result::Result<[Request; 2], Error> {
    let written = Written::parse(arguments)?;
    Ok([search_of(definition, &written, false)?, search_of(definition, &written, true)?])
}

/// Parses a command of these arguments and the shared options.
fn plan_of(
    written: &Written<'_>,
    own: &[&[u8]],
    parse: impl FnOnce(&[&[u8]]) -> Result<Plan>,
) -> Result<Plan> {
    let count = written.parameters.len().to_string();
    let head: [&[u8]; 4] = [b"DIALECT", b"2", b"PARAMS", count.as_bytes()];
    parse(&[own, &written.shared, &head, &written.parameters].concat())
}

fn aggregation(definition: &Arc<Definition>, written: &Written<'_>) -> Result<Plan> {
    let mut columns = vec![Column { name: KEY.into(), origin: Origin::Key }];
    for name in std::iter::once(SCORE).chain(written.score_names.into_iter().flatten()) {
        if columns.iter().any(|column| column.name == name) {
            return Err(invalid!("Property `{}` specified more than once", excerpt(name)));
        }
        columns.push(Column { name: name.into(), origin: Origin::Computed });
    }
    let own = [&[&b"*"[..]], &written.steps[..]].concat();
    plan_of(written, &own, |arguments| aggregate::parse(definition, arguments, columns))
}

/// A search whose rows are those that the aggregation begins with.
fn search_of(
    definition: &Arc<Definition>,
    written: &Written<'_>,
    is_vector: bool,
) -> Result<Request> {
    let own: &[&[u8]] = match (is_vector, written.scorer) {
        (true, _) => &[&written.vector_query, b"SORTBY", DISTANCE.as_bytes()],
        (false, Some(scorer)) => &[written.text_query, b"SCORER", scorer],
        (false, None) => &[written.text_query],
    };
    let plan = plan_of(written, own, |arguments| search::parse(definition, arguments))?;
    if plan.query.vectors.len() != usize::from(is_vector) {
        return Err(invalid!("Vector expressions are not allowed in FT.HYBRID SEARCH or FILTER"));
    }
    let Plan { columns, loads_all, .. } = aggregation(definition, written)?;
    let output = Output::Documents { offset: 0, count: written.window, with_content: true };
    Ok(Request { plan: Arc::new(Plan { columns, loads_all, output, ..plan }) })
}

/// Redis's similarity, from 0 for the farthest vectors to 1 for equal ones.
fn similarity(plan: &Plan, hit: &Hit) -> f64 {
    let distance = hit.distances.first().copied().flatten().map_or(f64::INFINITY, f64::from);
    let field = plan.query.vectors.first().map(|clause| &plan.definition.fields[clause.field].kind);
    match field {
        Some(FieldType::Vector(options)) if options.metric == Metric::Euclidean => {
            1.0 / (1.0 + distance)
        }
        _ => 1.0 - distance / 2.0,
    }
}

/// A document with its scores: those of the text and the vector, and their combination.
struct Fused {
    hit: Hit,
    row: Row,
    scores: [Option<f64>; 2],
    combined: f64,
}

impl HybridReply {
    /// Fuses the parts of [`hybrid_searches`] from one or more indexes, and runs the steps.
    ///
    /// # Errors
    /// A part is corrupt or of another version, the definitions differ, or a step fails.
    pub fn from_parts(
        arguments: &[&[u8]],
        parts: [&[&[u8]]; 2],
        context: &Context<'_>,
    ) -> std::result::Result<HybridReply, Error> {
        let written = Written::parse(arguments)?;
        let (definition, documents) = fuse(&written, parts)?;
        let (plan, meter) = (aggregation(&definition, &written)?, WorkMeter::new(context));
        let (steps, total) = (plan.steps(), documents.len());
        let mut pipeline = Pipeline::new(steps, Route::whole(steps), true);
        for (place, Fused { mut row, scores, combined, .. }) in documents.into_iter().enumerate() {
            let named = written.score_names.iter().zip([scores[0], scores[1], Some(combined)]);
            let values = named.filter(|(name, _)| name.is_some()).map(|(_, score)| score);
            let values = std::iter::once(Some(combined)).chain(values);
            for (cell, score) in row.cells.iter_mut().skip(1).zip(values) {
                *cell = score.map_or(Cell::Missing, Cell::Computed);
            }
            pipeline.push(steps, place, &mut row, &meter)?;
        }
        pipeline.finish(steps, &meter)?;
        let is_limited = steps.iter().any(|step| matches!(step, Step::Arrange { .. }));
        let total = pipeline.total().unwrap_or(total);
        let mut rows = pipeline.take_rows(if is_limited { usize::MAX } else { DEFAULT_COUNT });
        if !steps.iter().any(|step| matches!(step, Step::Group { .. })) {
            for column in hidden_columns(&written) {
                let cells = rows.iter_mut().filter_map(|row| row.cells.get_mut(column));
                cells.for_each(|cell| *cell = Cell::Missing);
            }
        }
        let names = if let Output::Rows { names, .. } = plan.output { names } else { Vec::new() };
        Ok(HybridReply { total, names, rows })
    }

    /// Writes the reply in the encoder's protocol.
    pub fn write(&self, elapsed_ms: f64, out: &mut Encoder) {
        let names: Vec<&[u8]> = self.names.iter().map(Vec::as_slice).collect();
        out.map(4);
        out.simple("total_results");
        out.integer(self.total as i64);
        out.simple("results");
        out.array(self.rows.len());
        self.rows.iter().for_each(|row| write_fields(&names, row, out));
        out.simple("warnings");
        out.array(0);
        out.simple("execution_time");
        out.double(elapsed_ms);
    }
}

/// As in Redis, `LOAD` replaces the key and the score unless it names them, and so does another
/// name for the score.
fn hidden_columns(written: &Written<'_>) -> Vec<usize> {
    let is_loaded = |name: &[u8]| {
        let is_renamed =
            |at: usize| written.loaded.get(at + 1).is_some_and(|it| keyword(it) == "AS");
        let mut sources =
            written.loaded.iter().map(|it| it.strip_prefix(b"@").unwrap_or(it)).enumerate();
        sources.any(|(at, source)| source == name && !is_renamed(at))
    };
    let has_load = !written.loaded.is_empty();
    let is_replaced = [has_load, has_load || written.score_names[2].is_some()];
    (0..2).filter(|at| is_replaced[*at] && !is_loaded([KEY, SCORE][*at])).collect()
}

/// The documents of both searches, the best first.
fn fuse(written: &Written<'_>, parts: [&[&[u8]]; 2]) -> Result<(Arc<Definition>, Vec<Fused>)> {
    let text = merged_hits(parts[0], |definition| search_of(definition, written, false))?;
    let vector = merged_hits(parts[1], |definition| search_of(definition, written, true))?;
    let definition = text.0.plan.definition.clone();
    let (mut documents, mut places) = (Vec::<Fused>::new(), HashMap::new());
    for (side, (request, hits)) in [text, vector].into_iter().enumerate() {
        for (rank, (hit, row)) in hits.into_iter().enumerate() {
            let score = match side {
                0 if request.plan.query.has_words => hit.score,
                0 => 0.0,
                _ => similarity(&request.plan, &hit),
            };
            let place = *places.entry(hit.key.clone()).or_insert(documents.len());
            if place == documents.len() {
                documents.push(Fused { hit, row, scores: [None; 2], combined: 0.0 });
            }
            documents[place].scores[side] = Some(score);
            documents[place].combined += match written.fusion {
                Fusion::Ranks { constant } => 1.0 / (constant + (rank + 1) as f64),
                Fusion::Scores { weights } => weights[side] * score,
            };
        }
    }
    documents.sort_by(|a, b| {
        let by_age = || (a.hit.sequence, &a.hit.key).cmp(&(b.hit.sequence, &b.hit.key));
        b.combined.total_cmp(&a.combined).then_with(by_age)
    });
    Ok((definition, documents))
}
