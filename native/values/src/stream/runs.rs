//! A sorted sequence, stored in copy-on-write runs.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Id;

/// An element with a unique sort key.
pub trait Ordered: Clone {
    /// Maximum elements per run. A shared run is copied as a whole before it changes.
    const MAX_RUN: usize = 128;

    /// The element's sort key.
    fn id(&self) -> Id;
}

impl Ordered for Id {
    fn id(&self) -> Id {
        *self
    }
}

/// A sorted sequence. A clone costs one reference per run.
#[derive(Clone)]
pub struct Runs<T> {
    /// None is empty.
    runs: VecDeque<Arc<Vec<T>>>,
    len: usize,
}

impl<T> Default for Runs<T> {
    fn default() -> Runs<T> {
        Runs { runs: VecDeque::new(), len: 0 }
    }
}

/// The position of an element: its run, and its index in the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunPosition {
    run: usize,
    at: usize,
}

impl<T: Ordered> Runs<T> {
    /// Number of elements.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The smallest element.
    pub fn first(&self) -> Option<&T> {
        self.runs.front()?.first()
    }

    /// The greatest element.
    pub fn last(&self) -> Option<&T> {
        self.runs.back()?.last()
    }

    /// Mutable access to the greatest element. Its ID must not change.
    pub fn last_mut(&mut self) -> Option<&mut T> {
        Arc::make_mut(self.runs.back_mut()?).last_mut()
    }

    /// The element with this ID.
    pub fn get(&self, id: Id) -> Option<&T> {
        let RunPosition { run, at } = self.find(id).ok()?;
        self.runs[run].get(at)
    }

    /// Mutable [`Runs::get`]. The element's ID must not change.
    pub fn get_mut(&mut self, id: Id) -> Option<&mut T> {
        let RunPosition { run, at } = self.find(id).ok()?;
        Arc::make_mut(&mut self.runs[run]).get_mut(at)
    }

    /// The last element that is not after `id`.
    pub fn floor(&self, id: Id) -> Option<&T> {
        let run = self.run_of(id)?;
        let end = self.runs[run].partition_point(|item| item.id() <= id);
        self.runs[run].get(end.checked_sub(1)?)
    }

    /// Inserts an element and returns the one that it replaces.
    pub fn insert(&mut self, item: T) -> Option<T> {
        match self.find(item.id()) {
            Ok(RunPosition { run, at }) => {
                let place = &mut Arc::make_mut(&mut self.runs[run])[at];
                Some(std::mem::replace(place, item))
            }
            Err(place) => {
                self.insert_at(place, item);
                None
            }
        }
    }

    fn insert_at(&mut self, RunPosition { run, at }: RunPosition, item: T) {
        self.len += 1;
        let Some(shared) = self.runs.get_mut(run) else {
            self.runs.push_back(Arc::new(vec![item]));
            return;
        };
        if shared.len() < T::MAX_RUN {
            Arc::make_mut(shared).insert(at, item);
            return;
        }
        let items = Arc::make_mut(shared);
        // Appending leaves full runs.
        let split = if at == items.len() { at } else { items.len() / 2 };
        let mut rest = items.split_off(split);
        items.shrink_to_fit();
        if at < split {
            items.insert(at, item);
        } else {
            rest.insert(at - split, item);
        }
        self.runs.insert(run + 1, Arc::new(rest));
    }

    /// Removes the element with this ID.
    pub fn remove(&mut self, id: Id) -> Option<T> {
        let RunPosition { run, at } = self.find(id).ok()?;
        let items = Arc::make_mut(&mut self.runs[run]);
        let item = items.remove(at);
        self.len -= 1;
        if items.is_empty() {
            self.runs.remove(run);
        } else {
            self.join(run);
        }
        Some(item)
    }

    /// Keeps the elements that `keep` accepts. Only runs that lose elements are rebuilt.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        for run in &mut self.runs {
            if !run.iter().all(&mut keep) {
                *run = Arc::new(run.iter().filter(|item| keep(item)).cloned().collect());
            }
        }
        self.runs.retain(|run| !run.is_empty());
        self.len = self.runs.iter().map(|run| run.len()).sum();
    }

    /// Joins a run with the previous one if the result is at most half full, so that small runs do
    /// not accumulate.
    fn join(&mut self, run: usize) {
        let Some(before) = run.checked_sub(1) else { return };
        if self.runs[before].len() + self.runs[run].len() > T::MAX_RUN / 2 {
            return;
        }
        if let Some(items) = self.runs.remove(run) {
            Arc::make_mut(&mut self.runs[before]).extend_from_slice(&items);
        }
    }

    /// The elements that are not before `id`, in order.
    pub fn from(&self, id: Id) -> Iter<'_, T> {
        match self.find(id) {
            Ok(place) | Err(place) => self.iter_at(place),
        }
    }

    /// [`Runs::from`], and the element before `id`.
    pub fn from_floor(&self, id: Id) -> Iter<'_, T> {
        match self.floor(id) {
            Some(item) => self.from(item.id()),
            None => self.iter(),
        }
    }

    /// All elements in order.
    pub fn iter(&self) -> Iter<'_, T> {
        self.iter_at(RunPosition { run: 0, at: 0 })
    }

    fn iter_at(&self, RunPosition { run, at }: RunPosition) -> Iter<'_, T> {
        Iter { runs: &self.runs, run, at }
    }

    /// The elements that are not after `id`, the greatest first.
    pub fn back_from(&self, id: Id) -> impl Iterator<Item = &T> {
        let (runs, end) = match self.run_of(id) {
            Some(run) => (run + 1, self.runs[run].partition_point(|item| item.id() <= id)),
            None => (0, 0),
        };
        let whole = runs.saturating_sub(1);
        let part = self.runs.get(whole).map_or(&[][..], |items| &items[..end]);
        part.iter().rev().chain(self.runs.range(..whole).rev().flat_map(|items| items.iter().rev()))
    }

    /// The elements of run number `run`, for callers that read the sequence incrementally.
    pub fn run(&self, run: usize) -> Option<&[T]> {
        self.runs.get(run).map(|items| items.as_slice())
    }

    /// The index of the run that holds `id`, or would hold it.
    fn run_of(&self, id: Id) -> Option<usize> {
        // Most often it is the last.
        let last = self.runs.len().checked_sub(1)?;
        if starts_by(&self.runs[last], id) {
            return Some(last);
        }
        self.runs.partition_point(|items| starts_by(items, id)).checked_sub(1)
    }

    /// The position of the element `id`, or else its insertion point.
    fn find(&self, id: Id) -> Result<RunPosition, RunPosition> {
        let Some(run) = self.run_of(id) else { return Err(RunPosition { run: 0, at: 0 }) };
        let items = &self.runs[run];
        if items.last().is_some_and(|last| last.id() < id) {
            return Err(RunPosition { run, at: items.len() });
        }
        match items.binary_search_by_key(&id, T::id) {
            Ok(at) => Ok(RunPosition { run, at }),
            Err(at) => Err(RunPosition { run, at }),
        }
    }
}

fn starts_by<T: Ordered>(items: &[T], id: Id) -> bool {
    items.first().is_some_and(|first| first.id() <= id)
}

/// Elements in order.
pub struct Iter<'a, T> {
    runs: &'a VecDeque<Arc<Vec<T>>>,
    run: usize,
    at: usize,
}

impl<'a, T> Iterator for Iter<'a, T> {
    type Item = &'a T;

    #[inline]
    fn next(&mut self) -> Option<&'a T> {
        loop {
            let items = self.runs.get(self.run)?;
            if let Some(item) = items.get(self.at) {
                self.at += 1;
                return Some(item);
            }
            (self.run, self.at) = (self.run + 1, 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    const MAX_RUN: usize = Id::MAX_RUN;

    /// Few distinct IDs, so that they collide. A run is full at 128.
    const SPAN: u64 = 700;

    fn check(runs: &Runs<Id>, model: &BTreeSet<Id>, probe: Id) {
        assert_eq!(runs.len(), model.len());
        assert!(runs.iter().eq(model.iter()));
        assert_eq!(runs.first(), model.first());
        assert_eq!(runs.last(), model.last());
        assert!(runs.from(probe).eq(model.range(probe..)));
        assert!(runs.back_from(probe).eq(model.range(..=probe).rev()));
        assert_eq!(runs.floor(probe), model.range(..=probe).next_back());
        assert_eq!(runs.get(probe), model.get(&probe));
        assert!(runs.runs.iter().all(|run| !run.is_empty() && run.len() <= MAX_RUN));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn is_a_sorted_set(
            start in 0..SPAN,
            steps in prop::collection::vec((0..SPAN, prop::bool::weighted(0.4)), 0..1500),
        ) {
            let mut runs = Runs::default();
            let mut model = BTreeSet::new();
            for n in 0..start {
                runs.insert(Id::new(n, 0));
                model.insert(Id::new(n, 0));
            }
            let (frozen, as_it_was) = (runs.clone(), model.clone());
            for (n, add) in steps {
                let id = Id::new(n, 0);
                if add {
                    prop_assert_eq!(runs.insert(id).is_none(), model.insert(id));
                } else {
                    prop_assert_eq!(runs.remove(id).is_some(), model.remove(&id));
                }
            }
            for probe in [0, 1, SPAN / 2, SPAN] {
                check(&runs, &model, Id::new(probe, 0));
                check(&frozen, &as_it_was, Id::new(probe, 0));
            }
            runs.retain(|id| id.ms % 3 > 0);
            model.retain(|id| id.ms % 3 > 0);
            check(&runs, &model, Id::new(SPAN / 2, 0));
            while let Some(first) = runs.first().copied() {
                prop_assert_eq!(runs.remove(first), model.pop_first());
            }
            prop_assert!(model.is_empty());
        }
    }

    #[test]
    fn appending_leaves_full_runs() {
        let mut runs = Runs::default();
        for n in 0..1000 {
            runs.insert(Id::new(n, 0));
        }
        assert_eq!(runs.runs.len(), 1000usize.div_ceil(MAX_RUN));
    }
}
