//! Unions, intersections and differences of sets and sorted sets that have pages, or a large result.
//!
//! The inputs are snapshots, and are read in batches without a lock. All of them scan in the same
//! order, so the lookups of one batch in the other inputs touch few pages. A result that is to be
//! stored moves to a draft when it grows, so memory stays bounded. A set's members have score 1.

use std::collections::HashMap;
use std::ops::{ControlFlow, Range};

use ferric_engine::account::SMALL_WORK_BYTES;
use ferric_engine::sort::sort_by_key;
use ferric_engine::{Draft, Format, Keep, Key, Locked, PageReader};
use ferric_values::keyed::{self, Root};
use ferric_values::set::{self, Set};
use ferric_values::sorted::{Delta, SortedSet};
use ferric_values::{Kind, ValueChange};

use super::sorted_sets::source::Source;
use crate::fault::{Fault, Outcome};
use crate::stored::{
    Lookup, RESULT_TOO_LARGE, Snapshot, charge_copies, edit_draft, put_draft, with_reader,
};

/// A batch has about this many bytes, and at most this many members.
const BATCH_BYTES: usize = 256 << 10;
const MAX_BATCH: usize = 1024;
/// Memory of a member of [`Scores`], apart from its bytes.
const ENTRY_BYTES: usize = 48;
/// What it adds while the table grows, or is sorted.
const ENTRY_SCRATCH_BYTES: usize = 64;
/// A result that is built whole exists as a table, an object, an image and a record.
const WHOLE_COPIES: usize = 4;
const WHOLE_ENTRY_BYTES: usize = 160;
/// It may take half of the budget, or this much.
const MIN_WHOLE_BYTES: u64 = 16 << 20;

/// Members with their scores.
pub(crate) type Scores = HashMap<Box<[u8]>, f64>;
type Batch = Vec<(Box<[u8]>, f64)>;

/// How sets are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Union,
    Intersection,
    Difference,
}

impl Operation {
    /// Whether the result is empty because the first input is subtracted from itself.
    pub(crate) fn cancels(self, keys: &[Key<'_>]) -> bool {
        self == Operation::Difference && keys[1..].iter().any(|key| key.bytes == keys[0].bytes)
    }
}

/// How scores are combined.
pub(crate) trait Scoring {
    /// The contribution of a member with `score` in this input. It may be NaN.
    fn weigh(&self, input: usize, score: f64) -> f64;

    /// Adds a contribution to a score.
    fn combine(&self, score: &mut f64, other: f64);
}

/// Keeps a member's first score.
pub(crate) struct Unscored;

impl Scoring for Unscored {
    fn weigh(&self, _input: usize, score: f64) -> f64 {
        score
    }

    fn combine(&self, _score: &mut f64, _other: f64) {}
}

/// Replaces NaN, which infinities can produce, with 0.
pub(crate) fn number(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn until(count: usize, limit: usize) -> ControlFlow<()> {
    if count < limit { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}

/// Charges a result of up to `len` members with `bytes` in all that is built whole. False if it is
/// too large for that, and needs an [`Output`].
///
/// # Errors
/// The command is not a long one yet, or the account has no memory for the result now.
pub(crate) fn charge_whole(
    budget: u64,
    lookup: &Lookup<'_>,
    (len, bytes): (usize, usize),
) -> Result<bool, Fault> {
    let memory = len * WHOLE_ENTRY_BYTES + bytes * WHOLE_COPIES;
    lookup.bound(memory, SMALL_WORK_BYTES as usize)?;
    let memory = memory as u64;
    if memory > MIN_WHOLE_BYTES.max(budget / 2) {
        return Ok(false);
    }
    charge_copies(memory).map(|()| true)
}

/// The sets and sorted sets that a command reads.
pub(crate) struct Inputs<'k, 'e> {
    keys: &'k [Key<'k>],
    values: Vec<Option<Snapshot>>,
    pages: PageReader<'e>,
}

/// A result that is being collected.
pub(crate) struct Output<'e> {
    scores: Scores,
    bytes: usize,
    max_bytes: usize,
    /// For a result that is stored.
    target: Option<Target<'e>>,
}

struct Target<'e> {
    kind: Kind,
    draft: Draft<'e>,
    /// A result with up to this many members stays in memory, since it may get a compact encoding.
    max_compact: usize,
    /// The members have moved to the draft.
    is_used: bool,
}

impl<'e> Output<'e> {
    /// For a result that stays in memory.
    pub(crate) fn in_memory(locked: &Locked<'_, 'e>) -> Output<'e> {
        let max_bytes = usize::try_from(locked.page_reader().memory_budget()).unwrap_or(usize::MAX);
        Output { scores: Scores::new(), bytes: 0, max_bytes, target: None }
    }

    /// For a result that becomes the value of `key`, of the type `kind`.
    pub(crate) fn for_key(
        locked: &Locked<'_, 'e>,
        key: &Key<'_>,
        (kind, max_compact): (Kind, usize),
    ) -> Result<Output<'e>, Fault> {
        let mut output = Output::in_memory(locked);
        if locked.format() >= Format::V6 {
            let draft = locked.draft(key, Box::<Root>::default())?;
            output.target = Some(Target { kind, draft, max_compact, is_used: false });
        }
        Ok(output)
    }

    /// The number of members and the change to write, if the result has pages. The output must
    /// outlive that write.
    pub(crate) fn as_root(&self) -> Result<Option<(usize, ValueChange)>, Fault> {
        let Some(target) = self.target.as_ref().filter(|it| it.is_used) else { return Ok(None) };
        match target.kind {
            Kind::Set => put_draft::<Set>(&target.draft, 0).map(Some),
            _ => put_draft::<SortedSet>(&target.draft, 0).map(Some),
        }
    }

    /// The members of a result without pages.
    pub(crate) fn into_scores(self) -> Scores {
        self.scores
    }

    /// Adds distinct members.
    fn add(&mut self, batch: Batch, scoring: &dyn Scoring) -> Outcome {
        if let Some(target) = self.target.as_mut().filter(|it| it.is_used) {
            return target.add(&batch, scoring);
        }
        for (member, score) in batch {
            if let Some(sum) = self.scores.get_mut(&member) {
                scoring.combine(sum, score);
                continue;
            }
            self.bytes += ENTRY_BYTES + member.len();
            self.scores.insert(member, score);
        }
        match &mut self.target {
            Some(target)
                if self.bytes > target.draft.max_dirty()
                    && self.scores.len() > target.max_compact =>
            {
                target.is_used = true;
                let all: Batch = std::mem::take(&mut self.scores).into_iter().collect();
                all.chunks(MAX_BATCH).try_for_each(|batch| target.add(batch, scoring))
            }
            _ if self.bytes > self.max_bytes => Err(RESULT_TOO_LARGE),
            _ => charge_copies((self.bytes + self.scores.len() * ENTRY_SCRATCH_BYTES) as u64),
        }
    }

    fn finish(&mut self) -> Outcome {
        self.target.iter_mut().try_for_each(|target| Ok(target.draft.finish()?))
    }
}

impl Target<'_> {
    fn add(&mut self, batch: &[(Box<[u8]>, f64)], scoring: &dyn Scoring) -> Outcome {
        let members = || batch.iter().map(|(member, _)| &member[..]);
        if self.kind == Kind::Set {
            return edit_draft::<Set>(&mut self.draft, |held| {
                held.prefetch(members());
                set::additions(members())
            });
        }
        edit_draft::<SortedSet>(&mut self.draft, |held| {
            held.prefetch(members());
            let mut delta = Delta::default();
            for (member, score) in batch {
                let mut sum = held.view.score(member);
                sum.iter_mut().for_each(|sum| scoring.combine(sum, *score));
                delta.set(sum.unwrap_or(*score), member);
            }
            delta.as_slice().to_vec()
        })
    }
}

impl<'k, 'e> Inputs<'k, 'e> {
    /// Snapshots of keys that the command has looked up; `None` if none of them is a root.
    ///
    /// # Errors
    /// The command is not a long one yet, or a key cannot be read.
    pub(crate) fn of(
        locked: &mut Locked<'_, 'e>,
        lookup: &Lookup<'_>,
        keys: &'k [Key<'k>],
    ) -> Result<Option<Inputs<'k, 'e>>, Fault> {
        let mut has_root = false;
        for key in keys {
            has_root |= locked.value_info(key)?.is_some_and(|it| keyed::is_root(it.meta));
        }
        has_root.then(|| Inputs::snapshots(locked, lookup, keys)).transpose()
    }

    /// Like [`Inputs::of`], but also for keys without pages, whose sizes are `lens`, if the result
    /// may be too large to build whole. Otherwise that is charged.
    pub(crate) fn for_result(
        locked: &mut Locked<'_, 'e>,
        lookup: &Lookup<'_>,
        (keys, lens): (&'k [Key<'k>], &[usize]),
        operation: Operation,
    ) -> Result<Option<Inputs<'k, 'e>>, Fault> {
        if let Some(inputs) = Inputs::of(locked, lookup, keys)? {
            return Ok(Some(inputs));
        }
        let mut size = (0, 0);
        for (input, (key, &len)) in keys.iter().zip(lens).enumerate() {
            let bytes = locked.peek(key)?.map_or(0, |entry| entry.image_len());
            size = match operation {
                Operation::Intersection if input > 0 => size.min((len, bytes)),
                Operation::Difference if input > 0 => break,
                _ => (size.0 + len, size.1 + bytes),
            };
        }
        let is_whole = charge_whole(locked.page_reader().memory_budget(), lookup, size)?;
        (!is_whole).then(|| Inputs::snapshots(locked, lookup, keys)).transpose()
    }

    /// [`Inputs::of`] whether the keys have pages or not.
    pub(crate) fn snapshots(
        locked: &mut Locked<'_, 'e>,
        lookup: &Lookup<'_>,
        keys: &'k [Key<'k>],
    ) -> Result<Inputs<'k, 'e>, Fault> {
        lookup.bound(usize::MAX, 0)?;
        let snapshot = |key| Ok(locked.peek(key)?.and_then(|entry| Snapshot::of(&entry)));
        let values = keys.iter().map(snapshot).collect::<Result<_, Fault>>()?;
        Ok(Inputs { keys, values, pages: locked.blocking_page_reader() })
    }

    /// Puts the result of an operation into `output`. Unless that is for a key, the locks may be
    /// released for good.
    pub(crate) fn combine(
        mut self,
        locked: &mut Locked<'_, 'e>,
        (operation, scoring): (Operation, &dyn Scoring),
        output: &mut Output<'e>,
        keep: Keep,
    ) -> Outcome {
        locked.suspend(self.keys, keep, move || {
            let mut add = |batch| output.add(batch, scoring).map(ControlFlow::Continue);
            let by_size = self.by_size()?;
            match operation {
                Operation::Union => by_size
                    .iter()
                    .try_for_each(|&input| self.filter((input, &[]), true, scoring, &mut add))?,
                Operation::Intersection => {
                    self.filter((by_size[0], &by_size[1..]), true, scoring, &mut add)?;
                }
                Operation::Difference => {
                    // The largest is the most likely to have a member.
                    let others: Vec<usize> =
                        by_size.into_iter().rev().filter(|&it| it > 0).collect();
                    self.filter((0, &others), false, scoring, &mut add)?;
                }
            }
            output.finish()
        })?
    }

    /// The number of members that all inputs have, up to `limit`. Releases the locks.
    pub(crate) fn count_common(
        mut self,
        locked: &mut Locked<'_, 'e>,
        limit: usize,
    ) -> Result<usize, Fault> {
        locked.suspend(self.keys, Keep::Pages, move || {
            let by_size = self.by_size()?;
            self.count((by_size[0], &by_size[1..]), true, limit)
        })?
    }

    /// The number of members that only the first input has, up to `limit`. Releases the locks.
    pub(crate) fn count_difference(
        mut self,
        locked: &mut Locked<'_, 'e>,
        limit: usize,
    ) -> Result<usize, Fault> {
        locked.suspend(self.keys, Keep::Pages, move || {
            let others: Vec<usize> =
                self.by_size()?.into_iter().rev().filter(|&it| it > 0).collect();
            self.count((0, &others), false, limit)
        })?
    }

    /// The number of members that any input has, up to `limit`. Releases the locks.
    ///
    /// An input with pages may exceed memory, so the later inputs look their members up in it. The
    /// members of the others are collected, so that many small inputs take no quadratic time.
    pub(crate) fn count_union(
        mut self,
        locked: &mut Locked<'_, 'e>,
        limit: usize,
    ) -> Result<usize, Fault> {
        let mut collected = Output::in_memory(locked);
        locked.suspend(self.keys, Keep::Pages, move || {
            let largest_first = self.by_size()?.into_iter().rev();
            let (paged, whole): (Vec<usize>, Vec<usize>) = largest_first.partition(|&input| {
                self.values[input].as_ref().is_some_and(|it| keyed::is_root(it.entry().meta))
            });
            let mut count = 0;
            for (at, &input) in paged.iter().enumerate() {
                count += match at {
                    0 => self.read(input, |source| source.len())?,
                    _ => self.count((input, &paged[..at]), false, limit - count)?,
                };
                if count >= limit {
                    return Ok(limit);
                }
            }
            for input in whole {
                self.filter((input, &paged), false, &Unscored, &mut |batch| {
                    collected.add(batch, &Unscored)?;
                    Ok(until(count + collected.scores.len(), limit))
                })?;
                if count + collected.scores.len() >= limit {
                    return Ok(limit);
                }
            }
            Ok(count + collected.scores.len())
        })?
    }

    /// The number of members that [`Inputs::filter`] passes on, up to `limit`.
    fn count(
        &mut self,
        inputs: (usize, &[usize]),
        wanted: bool,
        limit: usize,
    ) -> Result<usize, Fault> {
        let mut count = 0;
        self.filter(inputs, wanted, &Unscored, &mut |batch| {
            count += batch.len();
            Ok(until(count, limit))
        })?;
        Ok(count.min(limit))
    }

    /// Puts the entries with these ranks of the only input, a sorted set, into `output`.
    pub(crate) fn copy_range(
        mut self,
        locked: &mut Locked<'_, 'e>,
        ranks: Range<usize>,
        output: &mut Output<'e>,
    ) -> Outcome {
        locked.suspend(self.keys, Keep::Keys, move || {
            let count = self.batch_len(0)?;
            for start in ranks.clone().step_by(count) {
                let mut batch = Batch::new();
                self.read(0, |source| {
                    if let Source::Sorted(view) = source {
                        let add = |score, member: &[u8]| batch.push((member.into(), score));
                        view.each(start..ranks.end.min(start + count), false, add);
                    }
                })?;
                output.add(batch, &Unscored)?;
            }
            output.finish()
        })?
    }

    fn read<R>(&mut self, input: usize, read: impl FnOnce(Source<'_>) -> R) -> Result<R, Fault> {
        let entry = self.values[input].as_ref().map(Snapshot::entry);
        let result = with_reader(entry.as_ref(), &mut self.pages, |reader| {
            Ok(read(Source::with_reader(entry, reader)?))
        });
        self.pages.unpin();
        result
    }

    /// The inputs, the smallest first: the order in which Redis adds scores up.
    fn by_size(&mut self) -> Result<Vec<usize>, Fault> {
        let inputs = 0..self.values.len();
        let lens = inputs.clone().map(|input| self.read(input, |source| source.len()));
        let (lens, mut order) = (lens.collect::<Result<Vec<_>, _>>()?, inputs.collect::<Vec<_>>());
        sort_by_key(&mut order, |&input| lens[input]);
        Ok(order)
    }

    fn batch_len(&mut self, input: usize) -> Result<usize, Fault> {
        let entry = self.values[input].as_ref().map(Snapshot::entry);
        let paged = entry.as_ref().and_then(crate::stored::paged_bytes).unwrap_or(0);
        let bytes = entry.map_or(0, |entry| entry.image_len()) + paged as usize;
        let len = self.read(input, |source| source.len())?;
        Ok((BATCH_BYTES / (bytes / len.max(1)).max(1)).clamp(1, MAX_BATCH))
    }

    /// Passes the members of one input that all `others` have (`wanted`), or that none has, to
    /// `emit` until it breaks.
    fn filter(
        &mut self,
        (input, others): (usize, &[usize]),
        wanted: bool,
        scoring: &dyn Scoring,
        emit: &mut dyn FnMut(Batch) -> Result<ControlFlow<()>, Fault>,
    ) -> Outcome {
        let (mut cursor, count) = (0, self.batch_len(input)?);
        loop {
            let mut batch = Batch::with_capacity(count);
            cursor = self.read(input, |source| {
                source.scan_by_hash(cursor, count, |score, member| {
                    batch.push((member.into(), number(scoring.weigh(input, score))));
                })
            })?;
            for &other in others {
                self.read(other, |source| {
                    source.prefetch(batch.iter().map(|(member, _)| &member[..]));
                    batch.retain_mut(|(member, sum)| {
                        let score = source.score(member);
                        score.inspect(|&it| scoring.combine(sum, scoring.weigh(other, it)));
                        score.is_some() == wanted
                    });
                })?;
            }
            if emit(batch)?.is_break() || cursor == 0 {
                return Ok(());
            }
        }
    }
}
