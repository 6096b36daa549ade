//! What one pass over the matches reads, and how it makes a row of each.

use crate::aggregate::{Route, Step};
use crate::context::WorkMeter;
use crate::document::Source;
use crate::error::Result;
use crate::execute::distance;
use crate::index::Index;
use crate::layout::DocId;
use crate::rank::Hit;
use crate::request::{Origin, Plan, json_text};
use crate::row::{Cell, Row};

pub(super) struct Pass {
    /// The columns that it fills. The others stay missing.
    columns: Vec<usize>,
    /// Whether it copies the rest of each document.
    loads_all: bool,
    /// Whether no row can be made from the index.
    pub needs_documents: bool,
}

impl Pass {
    /// A pass that fills the columns which these steps read, or else all.
    pub fn new(plan: &Plan, read: Option<Vec<usize>>) -> Pass {
        let loads_all = plan.loads_all && read.is_none();
        let mut columns = read.unwrap_or_else(|| (0..plan.columns.len()).collect());
        columns.retain(|column| !matches!(plan.columns[*column].origin, Origin::Computed));
        let is_unindexed = |column: &usize| {
            plan.columns[*column].origin.loader().is_some_and(|it| !it.reads_index(plan.wraps_json))
        };
        let needs_documents = loads_all
            || plan.highlighter.is_active()
            || plan.sort_loader().is_some()
            || columns.iter().any(is_unindexed);
        Pass { columns, loads_all, needs_documents }
    }

    /// A pass for the steps of `route`.
    pub fn of_route(plan: &Plan, steps: &[Step], route: &mut Route) -> Pass {
        Pass::new(plan, route.remove_unused_steps(steps))
    }

    /// The hash fields that it reads. `None` for all.
    pub fn hash_fields<'p>(&self, plan: &'p Plan) -> Option<Vec<&'p [u8]>> {
        let loaders = self.columns.iter().filter_map(|at| plan.columns[*at].origin.loader());
        let names = loaders.chain(plan.sort_loader()).map(|loader| loader.hash_field());
        (!self.loads_all).then(|| names.collect())
    }

    /// Fills `row` from the index. Returns `false` if that lacks one of the document's values.
    #[inline]
    pub fn fill(&self, plan: &Plan, index: &Index, id: DocId, score: f64, row: &mut Row) -> bool {
        if self.needs_documents {
            return false;
        }
        // A step may have set any column of the previous row.
        if row.cells.len() != plan.columns.len() || self.columns.len() != plan.columns.len() {
            row.cells.clear();
            row.cells.resize(plan.columns.len(), Cell::Missing);
        }
        for column in &self.columns {
            row.cells[*column] = match &plan.columns[*column].origin {
                Origin::Key => Cell::Text(index.table.entry(id).key.clone()),
                Origin::Score => Cell::Computed(score),
                Origin::Distance(clause) => distance_cell(distance(index, plan, *clause, id)),
                Origin::Document(loader) => match loader.look_up(index, id) {
                    Some(cell) => cell,
                    None => return false,
                },
                Origin::Computed => Cell::Missing,
            };
        }
        true
    }

    /// The row of a document. All its fields come from `source`, so they are of one version.
    pub fn load(
        &self,
        plan: &Plan,
        hit: &Hit,
        source: Source<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<Row> {
        let mut row = Row { cells: vec![Cell::Missing; plan.columns.len()], rest: Vec::new() };
        match source {
            _ if !self.loads_all => (),
            Source::Json(root) => {
                row.rest.push((Box::from(*b"$"), json_text(&[root], plan.wraps_json)?.into()));
            }
            Source::Hash(pairs) => {
                let is_column = |name: &[u8]| plan.columns.iter().any(|it| it.name == name);
                let rest = pairs.iter().filter(|(name, _)| !is_column(name));
                row.rest.extend(rest.map(|(name, value)| (Box::from(*name), Box::from(*value))));
            }
        }
        let mut bytes = row.memory_bytes();
        meter.check_room(bytes)?;
        for column in &self.columns {
            let cell = match &plan.columns[*column].origin {
                Origin::Key => Cell::Text(hit.key.clone()),
                Origin::Score => Cell::Computed(hit.score),
                Origin::Distance(clause) => {
                    distance_cell(hit.distances.get(*clause).copied().flatten())
                }
                Origin::Document(loader) => loader.load(source, plan.wraps_json)?,
                Origin::Computed => Cell::Missing,
            };
            bytes += cell.memory_bytes();
            meter.check_room(bytes)?;
            row.cells[*column] = cell;
        }
        meter.spend_on_bytes(bytes)?;
        if plan.highlighter.is_active() {
            highlight(plan, &mut row, meter)?;
        }
        Ok(row)
    }
}

fn highlight(plan: &Plan, row: &mut Row, meter: &WorkMeter<'_>) -> Result<()> {
    let apply = |name: &[u8], text: &[u8]| {
        plan.highlighter.apply((&plan.definition, &plan.query), name, text, meter)
    };
    for (cell, column) in row.cells.iter_mut().zip(&plan.columns) {
        if let Cell::Text(text) = cell
            && let Some(marked) = apply(&column.name, text)?
        {
            *text = marked.into();
        }
    }
    for (name, value) in &mut row.rest {
        if let Some(marked) = apply(name, value)? {
            *value = marked.into();
        }
    }
    Ok(())
}

fn distance_cell(distance: Option<f32>) -> Cell {
    distance.map_or(Cell::Missing, |distance| Cell::Computed(distance.into()))
}
