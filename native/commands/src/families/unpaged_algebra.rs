//! What the unions, intersections and differences of sets and of sorted sets share if no input has
//! pages. [`super::paged_algebra`] handles the other case.

use std::ops::RangeInclusive;

use ferric_engine::{Key, Locked};
use smallvec::SmallVec;

use super::paged_algebra::Inputs;
use super::sorted_sets::source::Source;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, Values};

/// Size range of the batches of members that are looked up in the other inputs. Batches start
/// small, because only a few members may be needed.
const BATCH_SIZES: RangeInclusive<usize> = 32..=1024;

/// One number for each input: its size, or its position.
pub(super) type PerInput = SmallVec<[usize; 8]>;

/// The sets and sorted sets that a command has looked up. Only one can be borrowed at a time.
pub(super) struct Sources<'s, 'a, 'e> {
    pub(super) lookup: Lookup<'s>,
    pub(super) values: Values<'s, 'a, 'e>,
    pub(super) keys: &'s [Key<'s>],
    /// The size of each input; 0 for a missing key.
    pub(super) lens: PerInput,
}

/// The number of members that all inputs have, with or without pages. A `limit` of 0 means none.
pub(super) fn count_common(
    locked: &mut Locked<'_, '_>,
    lookup: Lookup<'_>,
    keys: &[Key<'_>],
    lens: PerInput,
    limit: usize,
) -> Result<usize, Fault> {
    let limit = if limit == 0 { usize::MAX } else { limit };
    if let Some(inputs) = Inputs::of(locked, &lookup, keys)? {
        return inputs.count_common(locked, limit);
    }
    let mut count = 0;
    Sources { lookup, values: lookup.keep_all(locked, keys)?, keys, lens }.intersection(|_| {
        count += 1;
        count < limit
    })?;
    Ok(count)
}

impl Sources<'_, '_, '_> {
    /// One of the inputs. Does not count as another access to its key.
    pub(super) fn source(&mut self, input: usize) -> Result<Source<'_>, Fault> {
        Source::of(self.values.entry(input, &self.keys[input])?)
    }

    /// The inputs, the smallest first: the order in which Redis adds scores up.
    pub(super) fn by_size(&self) -> PerInput {
        let mut order: PerInput = (0..self.keys.len()).collect();
        order.sort_by_key(|&input| self.lens[input]);
        order
    }

    /// Visits the members that all inputs have, until `visit` returns false.
    pub(super) fn intersection(&mut self, visit: impl FnMut(&[u8]) -> bool) -> Outcome {
        if self.lens.contains(&0) {
            return Ok(());
        }
        let order = self.by_size();
        self.filter(order[0], &order[1..], true, visit)
    }

    /// Visits the members of one input that all `others` have (`wanted`), or that none has, until
    /// `visit` returns false.
    pub(super) fn filter(
        &mut self,
        input: usize,
        others: &[usize],
        wanted: bool,
        mut visit: impl FnMut(&[u8]) -> bool,
    ) -> Outcome {
        let (mut cursor, mut count) = (0, *BATCH_SIZES.start());
        let (mut lookups, mut bytes) = (0, 0);
        loop {
            let mut batch: Vec<SmallVec<[u8; 32]>> = Vec::with_capacity(count);
            let source = self.source(input)?;
            cursor = source.scan(cursor, count, |member| batch.push(SmallVec::from_slice(member)));
            count = (count * 2).min(*BATCH_SIZES.end());
            lookups += batch.len() * (1 + others.len());
            bytes += batch.iter().map(|member| member.len()).sum::<usize>();
            self.lookup.bound(lookups, MAX_KEYS)?;
            self.lookup.bound(bytes, MAX_COPY)?;
            for &other in others {
                let source = self.source(other)?;
                batch.retain(|member| source.score(member).is_some() == wanted);
            }
            if !batch.iter().all(|member| visit(member)) || cursor == 0 {
                return Ok(());
            }
        }
    }
}
