//! Which steps one pass over the matches runs, and which columns those read.

use super::Step;

/// The form of a [`Run`](crate::Run)'s result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// [`Run::take_reply`](crate::Run::take_reply).
    Reply,
    /// [`Run::into_part`](crate::Run::into_part).
    Part,
    /// [`Run::take_page`](crate::Run::take_page).
    Pages,
}

/// What a pipeline yields.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Yield {
    Rows,
    /// The positions of the matches that the last step keeps, in its order.
    Places,
    /// The same, including those before the step's offset.
    PlacesFromFirst,
    /// The last step's groups with the states of their reducers, which another node merges.
    PartialGroups,
}

pub(crate) struct Route {
    /// Positions in the request's steps.
    pub(super) steps: Vec<usize>,
    /// Earlier steps have already been counted for the total.
    pub(super) counted_from: usize,
    pub(super) yields: Yield,
}

impl Route {
    pub fn whole(steps: &[Step]) -> Route {
        Route::starting_at(steps, 0)
    }

    pub fn starting_at(steps: &[Step], first: usize) -> Route {
        Route { steps: (first..steps.len()).collect(), counted_from: 0, yields: Yield::Rows }
    }

    /// The position of its last step.
    pub fn last_step(&self) -> usize {
        self.steps.last().copied().unwrap_or(0)
    }

    /// The steps up to the first that sorts or limits documents, if there is one. In a part it must
    /// not follow a filter, because the node that merges the parts counts the rows which pass that.
    pub fn selection(steps: &[Step], delivery: Delivery) -> Option<Route> {
        let precedes = |step: &Step| match step {
            Step::Filter(_) => delivery != Delivery::Part,
            _ => step.is_per_row(),
        };
        let last = steps.iter().position(|step| !precedes(step))?;
        let yields =
            if delivery == Delivery::Reply { Yield::Places } else { Yield::PlacesFromFirst };
        matches!(steps[last], Step::Arrange { .. })
            .then(|| Route { yields, ..Route::whole(&steps[..=last]) })
    }

    /// All steps but the one that has made the selection. Those before it run again, because a row
    /// is made again and its document may have changed.
    pub fn after_selection(steps: &[Step]) -> Route {
        let selecting = steps.iter().take_while(|step| step.is_per_row()).count();
        let others = (0..steps.len()).filter(|at| *at != selecting).collect();
        Route { steps: others, counted_from: selecting, yields: Yield::Rows }
    }

    /// The steps up to the first grouping, if each group of a cluster can run them by itself.
    pub fn partial_groups(steps: &[Step]) -> Option<Route> {
        let last = steps.iter().position(|step| !step.is_per_row())?;
        matches!(steps[last], Step::Group { .. })
            .then(|| Route { yields: Yield::PartialGroups, ..Route::whole(&steps[..=last]) })
    }

    /// Removes each `APPLY` whose value nothing uses, and returns the columns that must be read
    /// from the matches. `None` if their rows are returned whole.
    pub fn remove_unused_steps(&mut self, steps: &[Step]) -> Option<Vec<usize>> {
        let group = self.steps.iter().position(|at| matches!(steps[*at], Step::Group { .. }));
        let last = match self.yields {
            Yield::Rows => group?,
            _ => self.steps.len().checked_sub(1)?,
        };
        let mut read = Vec::new();
        for position in (0..=last).rev() {
            match &steps[self.steps[position]] {
                Step::Apply(column, _) if !read.contains(column) => _ = self.steps.remove(position),
                Step::Apply(column, expression) => {
                    read.retain(|other| other != column);
                    expression.add_columns(&mut read);
                }
                Step::Filter(expression) => expression.add_columns(&mut read),
                Step::Arrange { keys, .. } => read.extend(keys.iter().map(|key| key.column)),
                Step::Group { keys, reducers } => {
                    read.extend(keys);
                    read.extend(reducers.iter().flat_map(|reducer| reducer.columns()));
                }
            }
            read.sort_unstable();
            read.dedup();
        }
        Some(read)
    }
}
