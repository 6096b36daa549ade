//! `GROUPBY`, which holds the keys and the reducers' states of each group.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use indexmap::{Equivalent, IndexMap};
use smallvec::SmallVec;

use super::reducer::{Accumulator, Reducer};
use crate::context::WorkMeter;
use crate::error::Result;
use crate::layout::ALLOCATION_BYTES;
use crate::row::{Cell, Row};

/// Estimated bytes of a group beyond its keys and accumulators.
const GROUP_BYTES: usize = 2 * ALLOCATION_BYTES + 72;

/// A prime, so that texts at regular distances take different slots.
const ADDRESS_SLOTS: usize = 509;

struct GroupKey(Box<[Cell]>);

/// A key that is looked up without copying its cells.
struct BorrowedKey<'a>(&'a [&'a Cell]);

impl PartialEq for GroupKey {
    fn eq(&self, other: &GroupKey) -> bool {
        self.0.iter().map(Cell::identity).eq(other.0.iter().map(Cell::identity))
    }
}

impl Eq for GroupKey {}

impl Hash for GroupKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.iter().for_each(|cell| cell.identity().hash(state));
    }
}

impl Hash for BorrowedKey<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.iter().for_each(|cell| cell.identity().hash(state));
    }
}

impl Equivalent<GroupKey> for BorrowedKey<'_> {
    fn equivalent(&self, key: &GroupKey) -> bool {
        self.0.iter().map(|cell| cell.identity()).eq(key.0.iter().map(Cell::identity))
    }
}

struct Group {
    accumulators: Box<[Accumulator]>,
    bytes: usize,
}

impl Group {
    #[inline]
    fn add(&mut self, reducers: &[Reducer], row: &Row, meter: &WorkMeter<'_>) -> Result<()> {
        let added = reducers.iter().zip(&mut self.accumulators).map(|(it, to)| it.add(to, row));
        let bytes = added.sum();
        self.grow(bytes, meter)
    }

    #[inline]
    fn grow(&mut self, bytes: usize, meter: &WorkMeter<'_>) -> Result<()> {
        self.bytes += bytes;
        if bytes > 0 { meter.allocate(bytes) } else { Ok(()) }
    }
}

/// The groups, in the order of their first members.
#[derive(Default)]
pub(super) struct Groups {
    all: IndexMap<GroupKey, Group>,
    /// The likely positions of groups with one text as their key, by its address. Equal tags from
    /// an index share their text, so most rows of a facet count need no hashing.
    by_address: Vec<usize>,
}

impl Groups {
    /// Adds a row to its group. If keys are lists, it is in one for each combination of elements.
    pub fn push(
        &mut self,
        keys: &[usize],
        reducers: &[Reducer],
        row: &Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        if let [key] = keys
            && let Cell::Text(text) = row.cell(*key)
        {
            return self.push_by_text(text, reducers, row, meter);
        }
        let mut chosen: SmallVec<usize, 4> = std::iter::repeat_n(0, keys.len()).collect();
        loop {
            meter.spend(1 + keys.len() + reducers.len())?;
            let element = |(key, at): (&usize, &usize)| {
                choices(row.cell(*key)).get(*at).unwrap_or(&Cell::Null)
            };
            let key: SmallVec<&Cell, 4> = keys.iter().zip(&chosen).map(element).collect();
            self.group(&key, reducers, meter)?.add(reducers, row, meter)?;
            let has_next = |at: &usize| chosen[*at] + 1 < choices(row.cell(keys[*at])).len();
            let Some(advancing) = (0..keys.len()).rfind(has_next) else { return Ok(()) };
            chosen[advancing] += 1;
            chosen[advancing + 1..].fill(0);
        }
    }

    /// Adds a row to the group whose only key is `text`.
    #[inline]
    pub fn push_by_text(
        &mut self,
        text: &Arc<[u8]>,
        reducers: &[Reducer],
        row: &Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        meter.spend(1 + reducers.len())?;
        self.group_of_text(text, reducers, meter)?.add(reducers, row, meter)
    }

    /// Adds a partial group from [`Groups::finish`].
    pub fn merge(
        &mut self,
        key_count: usize,
        reducers: &[Reducer],
        partial: &Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        let key: Vec<&Cell> = (0..key_count).map(|column| partial.cell(column)).collect();
        let group = self.group(&key, reducers, meter)?;
        for (at, reducer) in reducers.iter().enumerate() {
            let state = choices(partial.cell(key_count + at));
            meter.spend(1 + state.len())?;
            let bytes = reducer.merge(&mut group.accumulators[at], state);
            group.grow(bytes, meter)?;
        }
        Ok(())
    }

    #[inline]
    fn group_of_text(
        &mut self,
        text: &Arc<[u8]>,
        reducers: &[Reducer],
        meter: &WorkMeter<'_>,
    ) -> Result<&mut Group> {
        self.by_address.resize(ADDRESS_SLOTS, 0);
        let slot = text.as_ptr().addr() / ALLOCATION_BYTES % ADDRESS_SLOTS;
        let is_known = self.all.get_index(self.by_address[slot]).is_some_and(
            |(key, _)| matches!(&key.0[..], [Cell::Text(known)] if Arc::ptr_eq(known, text)),
        );
        if !is_known {
            self.by_address[slot] = self.position(&[&Cell::Text(text.clone())], reducers, meter)?;
        }
        Ok(&mut self.all[self.by_address[slot]])
    }

    fn group(
        &mut self,
        key: &[&Cell],
        reducers: &[Reducer],
        meter: &WorkMeter<'_>,
    ) -> Result<&mut Group> {
        self.position(key, reducers, meter).map(|position| &mut self.all[position])
    }

    /// Finds or adds a group.
    fn position(
        &mut self,
        key: &[&Cell],
        reducers: &[Reducer],
        meter: &WorkMeter<'_>,
    ) -> Result<usize> {
        if let Some(position) = self.all.get_index_of(&BorrowedKey(key)) {
            return Ok(position);
        }
        let owned = |cell: &&Cell| if cell.is_missing() { Cell::Null } else { (*cell).clone() };
        let key = GroupKey(key.iter().map(owned).collect());
        let accumulators: Box<[_]> = reducers.iter().map(Reducer::accumulator).collect();
        let key_bytes: usize = key.0.iter().map(Cell::memory_bytes).sum();
        let bytes = GROUP_BYTES + key_bytes + size_of_val(&*accumulators);
        meter.allocate(bytes)?;
        Ok(self.all.insert_full(key, Group { accumulators, bytes }).0)
    }

    /// A row for each group. That of a partial one has the reducers' states instead of values.
    pub fn finish(
        self,
        reducers: &[Reducer],
        is_partial: bool,
        meter: &WorkMeter<'_>,
    ) -> impl Iterator<Item = Row> {
        self.all.into_iter().map(move |(key, group)| {
            meter.free(group.bytes);
            let results = reducers.iter().zip(group.accumulators).map(|(reducer, accumulator)| {
                if is_partial { accumulator.into_state() } else { reducer.result(accumulator) }
            });
            Row { cells: key.0.into_iter().chain(results).collect(), rest: Vec::new() }
        })
    }
}

/// The elements of a list, or else the cell itself.
fn choices(cell: &Cell) -> &[Cell] {
    if let Cell::List(cells) = cell { cells } else { std::slice::from_ref(cell) }
}
