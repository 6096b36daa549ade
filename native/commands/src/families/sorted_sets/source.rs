//! Inputs of unions, intersections and differences: sets and sorted sets.

use ferric_engine::Entry;
use ferric_values::keyed::ElementReader;
use ferric_values::set::{self, Set};
use ferric_values::sorted::{SortedSet, View};
use ferric_values::{Collection, Kind, StoredValue};

use super::entries::Entries;
use crate::fault::{Fault, WRONG_TYPE};

/// An input of a combination.
pub enum Source<'l> {
    /// No such key.
    None,
    /// A sorted set.
    Sorted(View<'l>),
    /// A set: every score is 1.
    Plain(set::View<'l>),
}

/// The score of a plain set's members.
const PLAIN: f64 = 1.0;

impl<'l> Source<'l> {
    /// Views an entry as an input.
    ///
    /// # Errors
    /// WRONGTYPE unless it is a set or a sorted set.
    pub fn of(entry: Option<Entry<'l>>) -> Result<Source<'l>, Fault> {
        Source::with_reader(entry, None)
    }

    /// [`Source::of`], with a reader for the elements of a root.
    ///
    /// # Errors
    /// WRONGTYPE unless it is a set or a sorted set.
    pub fn with_reader(
        entry: Option<Entry<'l>>,
        reader: Option<&'l ElementReader<'_>>,
    ) -> Result<Source<'l>, Fault> {
        let Some(entry) = entry else { return Ok(Source::None) };
        Ok(match Kind::of(entry.meta.kind) {
            Some(Kind::SortedSet) => {
                Source::Sorted(StoredValue::<SortedSet>::with_reader(entry, reader)?.view)
            }
            Some(Kind::Set) => Source::Plain(StoredValue::<Set>::with_reader(entry, reader)?.view),
            _ => return Err(WRONG_TYPE),
        })
    }

    /// Announces members that will be looked up, so that their pages are fetched together.
    pub fn prefetch<'m>(&self, mut members: impl Iterator<Item = &'m [u8]>) {
        let root = match *self {
            Source::None => None,
            Source::Sorted(view) => SortedSet::root_of(view),
            Source::Plain(view) => Set::root_of(view),
        };
        root.into_iter().for_each(|root| root.prefetch(&mut members));
    }

    /// Like [`Source::walk`], in the order of the members' hashes, which is the same for all inputs.
    pub fn scan_by_hash(
        &self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(f64, &[u8]),
    ) -> u64 {
        match self {
            Source::Sorted(view) => view.scan(cursor as u32, count, visit).into(),
            Source::Plain(view) => {
                view.scan(cursor, count, &mut |member| member.with(|it| visit(PLAIN, it)))
            }
            Source::None => 0,
        }
    }

    /// How many members there are.
    pub fn len(&self) -> usize {
        match self {
            Source::None => 0,
            Source::Sorted(view) => view.len(),
            Source::Plain(view) => view.len(),
        }
    }

    /// A member's score.
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match self {
            Source::None => None,
            Source::Sorted(view) => view.score(member),
            Source::Plain(view) => view.contains(member).then_some(PLAIN),
        }
    }

    /// Passes each entry's score to `keep`, with the score that this input has for its member, and
    /// removes the entries that it rejects.
    pub fn join(&self, entries: &mut Entries, mut keep: impl FnMut(&mut f64, Option<f64>) -> bool) {
        if !self.is_pass_cheaper(entries.count()) {
            return entries.retain(|score, member| keep(score, self.score(member)));
        }
        let mut own = vec![None; entries.count()];
        self.each(|score, member| {
            if let Some((at, _)) = entries.find(member) {
                own[at] = Some(score);
            }
        });
        let mut own = own.into_iter();
        entries.retain(|score, _| keep(score, own.next().flatten()));
    }

    /// Whether one pass over all members costs less than this many lookups.
    fn is_pass_cheaper(&self, lookups: usize) -> bool {
        const MAX_LINEAR_SEARCHES: usize = 16;
        const MEMBERS_PER_TREE_LOOKUP: usize = 3;
        match self {
            _ if lookups <= MAX_LINEAR_SEARCHES => false,
            Source::None => false,
            Source::Sorted(View::Packed(_)) => true,
            Source::Sorted(view) => view.len() <= MEMBERS_PER_TREE_LOOKUP * lookups,
            Source::Plain(view) => view.is_unindexed(),
        }
    }

    /// Visits about `count` members and returns the next cursor, which is 0 at the end. The input
    /// must not change between the calls.
    pub fn walk(&self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8])) -> u64 {
        match self {
            Source::None => 0,
            Source::Sorted(view) => {
                let begin = cursor as usize;
                let end = view.len().min(begin + count);
                view.each(begin..end, false, |_, member| visit(member));
                if end < view.len() { end as u64 } else { 0 }
            }
            Source::Plain(view) => view.walk(cursor, count, &mut visit),
        }
    }

    /// Visits all members.
    pub fn each(&self, mut visit: impl FnMut(f64, &[u8])) {
        match self {
            Source::None => {}
            Source::Sorted(view) => view.each(0..view.len(), false, visit),
            Source::Plain(view) => {
                view.for_each(|member| member.with(|member| visit(PLAIN, member)));
            }
        }
    }
}
