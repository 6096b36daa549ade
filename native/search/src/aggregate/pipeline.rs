//! The state of an aggregation's steps while rows pass through them.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::Step;
use super::group::Groups;
use super::route::{Route, Yield};
use super::sort::Sorter;
use crate::context::WorkMeter;
use crate::error::{Result, invalid};
use crate::row::Row;

enum State {
    /// Of `APPLY` and `FILTER`.
    None,
    /// Of a `LIMIT` without sorting: the rows that it lets pass.
    Limit(Range<usize>),
    Sort(Sorter),
    Group(Groups),
}

struct Stage {
    /// Its position in the request's steps.
    step: usize,
    state: State,
    /// The rows that a limit has seen, or that a filter or grouping has passed on.
    count: usize,
}

pub(crate) struct Pipeline {
    stages: Vec<Stage>,
    yields: Yield,
    /// The stage whose count is the total.
    counted: Option<usize>,
    /// The limit after whose last row no more matches are needed.
    deciding: Option<usize>,
    rows: VecDeque<Row>,
    places: Vec<u32>,
}

impl Pipeline {
    /// With `counts_all`, a filter sees all matches even if a limit follows it.
    pub fn new(steps: &[Step], route: Route, counts_all: bool) -> Pipeline {
        let stage = |at: &usize| {
            let state = match &steps[*at] {
                Step::Apply(..) | Step::Filter(_) => State::None,
                Step::Group { .. } => State::Group(Groups::default()),
                Step::Arrange { keys, offset, count } => {
                    let first = if route.yields == Yield::PlacesFromFirst { 0 } else { *offset };
                    let kept = first..offset.saturating_add(*count);
                    match keys.is_empty() {
                        true => State::Limit(kept),
                        false => State::Sort(Sorter::new(kept, route.yields == Yield::Rows)),
                    }
                }
            };
            Stage { step: *at, state, count: 0 }
        };
        let stages: Vec<Stage> = route.steps.iter().map(stage).collect();
        let counted = stages.iter().rposition(|stage| {
            stage.step >= route.counted_from
                && matches!(steps[stage.step], Step::Filter(_) | Step::Group { .. })
        });
        let deciding = stages.iter().position(|stage| !matches!(stage.state, State::None));
        let deciding = deciding.filter(|at| !counts_all || counted.is_none_or(|it| it > *at));
        let (rows, places) = Default::default();
        Pipeline { stages, yields: route.yields, counted, deciding, rows, places }
    }

    /// Whether each row comes out before the next goes in.
    pub fn is_streaming(&self) -> bool {
        self.stages.iter().all(|stage| matches!(stage.state, State::None | State::Limit(_)))
    }

    /// Whether further matches would make no difference.
    pub fn is_satisfied(&self) -> bool {
        let stage = self.deciding.map(|at| &self.stages[at]);
        stage.is_some_and(|it| matches!(&it.state, State::Limit(kept) if it.count >= kept.end))
    }

    /// The number of rows that have passed the last filter or grouping, if there is one.
    pub fn total(&self) -> Option<usize> {
        self.counted.map(|at| self.stages[at].count)
    }

    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    pub fn take_rows(&mut self, count: usize) -> Vec<Row> {
        self.rows.drain(..count.min(self.rows.len())).collect()
    }

    /// The places that a selection has yielded.
    pub fn selected(&self) -> &[u32] {
        &self.places
    }

    /// Takes the row of the match at `place`. The row's contents may be taken or changed.
    #[inline]
    pub fn push(
        &mut self,
        steps: &[Step],
        place: usize,
        row: &mut Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        self.push_from(0, steps, place as u32, row, meter)
    }

    /// The column that the first stage groups by, if it reads no other.
    pub fn facet_column(&self, steps: &[Step]) -> Option<usize> {
        let Step::Group { keys, reducers } = &steps[self.stages.first()?.step] else { return None };
        let [key] = keys[..] else { return None };
        reducers.iter().all(|reducer| reducer.columns().next().is_none()).then_some(key)
    }

    /// Takes rows of which only the texts in the [facet column](Pipeline::facet_column) are known.
    pub fn push_facets<'t>(
        &mut self,
        steps: &[Step],
        mut texts: impl Iterator<Item = &'t Arc<[u8]>>,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        let stage = self.stages.first_mut().map(|stage| (&mut stage.state, &steps[stage.step]));
        let Some((State::Group(groups), Step::Group { reducers, .. })) = stage else {
            return Err(invalid!("The first step is no grouping"));
        };
        let row = Row::default();
        texts.try_for_each(|text| groups.push_by_text(text, reducers, &row, meter))
    }

    /// Takes a group that another pipeline has yielded for the first grouping.
    pub fn push_group(&mut self, steps: &[Step], group: &Row, meter: &WorkMeter<'_>) -> Result<()> {
        let stage = self.stages.iter_mut().find(|stage| !matches!(stage.state, State::None));
        match stage.map(|stage| (&mut stage.state, &steps[stage.step])) {
            Some((State::Group(groups), Step::Group { keys, reducers })) => {
                groups.merge(keys.len(), reducers, group, meter)
            }
            _ => Err(invalid!("A group's result belongs to another query")),
        }
    }

    #[inline]
    fn push_from(
        &mut self,
        first_stage: usize,
        steps: &[Step],
        place: u32,
        row: &mut Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        let mut applied_bytes = 0;
        for stage in &mut self.stages[first_stage..] {
            match (&steps[stage.step], &mut stage.state) {
                (Step::Apply(column, expression), _) => {
                    let cell = expression.evaluate(row, meter)?.into_owned();
                    applied_bytes += cell.memory_bytes();
                    meter.check_room(applied_bytes)?;
                    row.set(*column, cell);
                }
                (Step::Filter(expression), _) if !expression.holds(row, meter)? => return Ok(()),
                (_, State::Limit(kept)) => {
                    stage.count += 1;
                    if !kept.contains(&(stage.count - 1)) {
                        return Ok(());
                    }
                }
                (Step::Arrange { keys, .. }, State::Sort(sorter)) => {
                    return sorter.push(keys, place, row, meter);
                }
                (Step::Group { keys, reducers }, State::Group(groups)) => {
                    return groups.push(keys, reducers, row, meter);
                }
                _ => stage.count += 1,
            }
        }
        if let Yield::Places | Yield::PlacesFromFirst = self.yields {
            self.places.push(place);
            return Ok(());
        }
        meter.allocate(row.memory_bytes())?;
        self.rows.push_back(std::mem::take(row));
        Ok(())
    }

    /// Passes on what sorting and grouping have held back.
    pub fn finish(&mut self, steps: &[Step], meter: &WorkMeter<'_>) -> Result<()> {
        for at in 0..self.stages.len() {
            let (yields, step) = (self.yields, &steps[self.stages[at].step]);
            match (std::mem::replace(&mut self.stages[at].state, State::None), step) {
                (State::Sort(sorter), Step::Arrange { keys, .. }) => {
                    for (number, entry) in (0..).zip(sorter.finish(keys, meter)?) {
                        let (place, mut row) = entry.release(meter);
                        let place = if yields == Yield::Rows { number } else { place };
                        self.push_from(at + 1, steps, place, &mut row, meter)?;
                    }
                }
                (State::Group(groups), Step::Group { reducers, .. }) => {
                    let is_partial = yields == Yield::PartialGroups;
                    for (number, mut row) in (0..).zip(groups.finish(reducers, is_partial, meter)) {
                        meter.spend(1 + row.cells.len())?;
                        self.stages[at].count += 1;
                        self.push_from(at + 1, steps, number, &mut row, meter)?;
                    }
                }
                _ => (),
            }
        }
        Ok(())
    }
}
