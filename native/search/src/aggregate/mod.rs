//! The steps of `FT.AGGREGATE`. Rows pass through them one at a time, and only sorting and grouping
//! hold any back.

mod group;
mod pipeline;
mod reducer;
mod route;
mod sort;

use crate::expression::{ColumnLookup, Expression};
pub(crate) use pipeline::Pipeline;
pub(crate) use reducer::Reducer;
pub use reducer::seed_samples;
pub use route::Delivery;
pub(crate) use route::Route;
pub(crate) use sort::{SortColumn, compare_rows};

/// Columns are given by their positions.
pub(crate) enum Step {
    Apply(usize, Expression),
    Filter(Expression),
    /// Its rows have the keys and then the reducers as their columns.
    Group {
        keys: Vec<usize>,
        reducers: Vec<Reducer>,
    },
    /// `SORTBY` and `LIMIT`. Without keys, the order stays as it is.
    Arrange {
        keys: Vec<SortColumn>,
        offset: usize,
        count: usize,
    },
}

impl Step {
    /// Whether it treats each row by itself.
    fn is_per_row(&self) -> bool {
        matches!(self, Step::Apply(..) | Step::Filter(_))
    }
}

/// How many of the first matches can affect the result. `None` if all can.
pub(crate) fn rows_wanted(steps: &[Step]) -> Option<usize> {
    match steps.iter().find(|step| !matches!(step, Step::Apply(..)))? {
        Step::Arrange { keys, offset, count } if keys.is_empty() => {
            Some(offset.saturating_add(*count))
        }
        _ => None,
    }
}

/// Whether the order of the matches affects more than the order of groups.
pub(crate) fn depends_on_order(steps: &[Step]) -> bool {
    match steps.iter().find(|step| !step.is_per_row()) {
        Some(Step::Group { reducers, .. }) => reducers.iter().any(Reducer::depends_on_order),
        _ => true,
    }
}
