//! What the unions, intersections and differences of sets and of sorted sets share if no input has
//! pages. [`super::paged_algebra`] handles the other case.

use ferric_engine::{Key, Locked};
use smallvec::SmallVec;

use super::paged_algebra::Inputs;
use super::sorted_sets::entries::Entries;
use super::sorted_sets::source::Source;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, Values};

/// Bounds of a batch of members that are looked up in the other inputs. The bytes are checked
/// after each step.
const MAX_BATCH_MEMBERS: usize = 8192;
const MAX_BATCH_BYTES: usize = 1 << 20;
const MEMBERS_PER_STEP: usize = 1024;

/// Maximum lookups of members on a normal scheduler. One costs about a quarter of that of a key.
const MAX_LOOKUPS: usize = 4 * MAX_KEYS;

/// One number for each input: its size, or its position.
pub(super) type PerInput = SmallVec<usize, 8>;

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
    let mut sources = Sources { lookup, values: lookup.keep_all(locked, keys)?, keys, lens };
    sources.intersection(limit, &mut |_| count += 1)?;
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

    /// Visits up to `limit` members that all inputs have.
    pub(super) fn intersection(&mut self, limit: usize, visit: &mut dyn FnMut(&[u8])) -> Outcome {
        if self.lens.contains(&0) {
            return Ok(());
        }
        let order = self.by_size();
        self.filter(order[0], &order[1..], true, limit, visit)
    }

    /// Visits up to `limit` members of one input that all `others` have (`wanted`), or that none
    /// has.
    pub(super) fn filter(
        &mut self,
        input: usize,
        others: &[usize],
        wanted: bool,
        mut limit: usize,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Outcome {
        let mut cursor = 0;
        let mut count = limit;
        let mut taken = 0;
        let mut bytes = 0;
        while limit > 0 && taken < self.lens[input] {
            count = count.saturating_mul(2).min(MAX_BATCH_MEMBERS).min(self.lens[input] - taken);
            self.lookup.bound(taken + count, MAX_KEYS)?;
            self.lookup.bound((taken + count) * others.len(), MAX_LOOKUPS)?;
            let mut batch = Entries::with_capacity(count);
            let source = self.source(input)?;
            loop {
                let step = MEMBERS_PER_STEP.min(count - batch.count());
                cursor = source.walk(cursor, step, |member| batch.push(0.0, member));
                if cursor == 0 || batch.count() >= count || batch.bytes() >= MAX_BATCH_BYTES {
                    break;
                }
            }
            taken += batch.count();
            bytes += batch.bytes();
            self.lookup.bound(bytes, MAX_COPY)?;
            for &other in others {
                self.source(other)?.join(&mut batch, |_, found| found.is_some() == wanted);
            }
            batch.iter().take(limit).for_each(|(_, member)| visit(member));
            limit = if cursor == 0 { 0 } else { limit.saturating_sub(batch.count()) };
        }
        Ok(())
    }

    /// The entries of the first input whose members no other has. It takes a time that is linear in
    /// the sum of all sizes.
    pub(super) fn difference(&mut self) -> Result<Entries, Fault> {
        let mut result = Entries::with_capacity(self.lens[0]);
        self.source(0)?.each(|score, member| result.push(score, member));
        for input in 1..self.keys.len() {
            let source = self.source(input)?;
            if source.len() >= result.count() {
                source.join(&mut result, |_, found| found.is_none());
                continue;
            }
            // No score is NaN, so that marks an entry for removal.
            source.each(|_, member| {
                if let Some((_, score)) = result.find(member) {
                    *score = f64::NAN;
                }
            });
        }
        result.retain(|score, _| !score.is_nan());
        Ok(result)
    }

    /// Room for a union, which is at least as large as each input.
    pub(super) fn empty_union(&self) -> Entries {
        let largest = self.lens.iter().copied().max().unwrap_or(0);
        Entries::with_capacity(self.lens.iter().sum::<usize>().min(largest + MAX_BATCH_MEMBERS))
    }
}
