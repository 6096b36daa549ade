//! Plans the trimming of a stream.
//!
//! Approximate trimming removes only whole chunks; exact trimming continues into the next chunk.
//! The entries to remove are decided before anything changes.

use ferric_engine::{PageError, PageSource};

use super::chunk::{self, Chunk};
use super::paged::read_ahead;
use super::{Delta, Id, View};
use crate::page::PageFault;

/// The entries to keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    /// At most this many entries.
    Length(u64),
    /// The entries from this identifier on.
    From(Id),
}

/// How to trim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trim {
    /// The entries to keep.
    pub bound: Bound,
    /// Remove only whole chunks.
    pub approximate: bool,
    /// Maximum entries to remove, checked before each chunk; 0 for no limit.
    pub limit: u64,
}

/// The entries that a trim removes.
#[derive(Clone, Debug, Default)]
pub struct Plan {
    /// Number of leading chunks or whole slices to remove.
    pub chunks: u64,
    /// The last entry to remove from the chunk after them.
    pub through: Id,
    /// The entries up to this ID are removed, and no later ones.
    pub last: Id,
    /// Number of entries removed.
    pub removed: u64,
    /// If a slice follows the removed chunks, the delta that removes chunks from its start.
    cut: Delta,
}

impl Plan {
    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        self.chunks == 0 && self.removed == 0
    }

    /// Adds the change to a delta.
    pub fn add_to(&self, delta: &mut Delta) {
        delta.extend(&self.cut);
        delta.trim(self.chunks, self.through);
    }
}

/// A chunk as trimming sees it.
struct Candidate<'a> {
    live: u64,
    last: Id,
    entries: Option<chunk::View<'a>>,
}

impl<'a> Candidate<'a> {
    fn of(chunk: chunk::View<'a>) -> Candidate<'a> {
        Candidate { live: u64::from(chunk.head.live), last: chunk.head.last, entries: Some(chunk) }
    }
}

impl Trim {
    /// Plans a trim. With `added`, plans as if an entry with that ID had been appended, in a new
    /// chunk (true) or in the last one.
    ///
    /// # Errors
    /// The page in which trimming ends cannot be read.
    pub fn plan(
        &self,
        view: View<'_>,
        added: Option<(Id, bool)>,
        pages: &mut dyn PageSource,
    ) -> Result<Plan, PageFault> {
        let length = view.state().length + u64::from(added.is_some());
        let mut plan = Plan::default();
        for candidate in candidates(view, added) {
            if self.take(&candidate, length, &mut plan) {
                plan.chunks += 1;
                continue;
            }
            let slice = candidate.entries.filter(|span| span.page.is_some());
            if let Some(slice) = slice.filter(|_| !self.is_done(length - plan.removed)) {
                let outcome = self.cut(slice, length, &mut plan, pages);
                let is_cold = outcome.as_ref().is_err_and(|it| it.error == PageError::Cold);
                if is_cold || !plan.is_empty() {
                    read_ahead(view.chunks(slice.head.first).skip(1), pages);
                }
                outcome?;
            }
            break;
        }
        Ok(plan)
    }

    /// Adds the removable entries of the next candidate to the plan; true if that is all of them.
    /// `length` is the stream's length before the plan.
    fn take(&self, candidate: &Candidate<'_>, length: u64, plan: &mut Plan) -> bool {
        let length = length - plan.removed;
        if self.is_done(length) || self.exceeds_limit(plan.removed + candidate.live) {
            return false;
        }
        if self.takes_all(candidate.live, candidate.last, length) {
            plan.last = plan.last.max(candidate.last);
            plan.removed += candidate.live;
            return true;
        }
        if !self.approximate {
            self.open(candidate, length, plan);
        }
        false
    }

    /// Continues with the chunks of a slice that cannot be removed as a whole.
    fn cut(
        &self,
        span: chunk::View<'_>,
        length: u64,
        plan: &mut Plan,
        pages: &mut dyn PageSource,
    ) -> Result<(), PageFault> {
        let Some(slice) = span.page else { return Ok(()) };
        if matches!(self.bound, Bound::From(id) if id <= slice.first_entry) {
            return Ok(());
        }
        let (chunks, before, mut whole) = (slice.open(span.head, pages)?, plan.removed, 0);
        while whole < chunks.len() && self.take(&Candidate::of(chunks.get(whole)?), length, plan) {
            whole += 1;
        }
        if plan.removed == before {
            return Ok(());
        }
        let all = chunks.all()?;
        let opened = all.get(whole).filter(|_| plan.through != Id::MIN);
        let rest = chunks.part(&all, whole + usize::from(opened.is_some())..all.len());
        let spans: Vec<Chunk> =
            opened.map(|it| Chunk::copy_of(*it)).into_iter().chain(rest).collect();
        plan.cut.replace(span.head.first, 1, &spans);
        Ok(())
    }

    pub(super) fn is_done(&self, length: u64) -> bool {
        matches!(self.bound, Bound::Length(max) if length <= max)
    }

    pub(super) fn exceeds_limit(&self, removed: u64) -> bool {
        self.limit != 0 && removed > self.limit
    }

    /// Whether a chunk of `live` entries that ends with `last` is removed as a whole.
    pub(super) fn takes_all(&self, live: u64, last: Id, length: u64) -> bool {
        match self.bound {
            Bound::Length(max) => length - live >= max,
            Bound::From(id) => last < id,
        }
    }

    /// Plans removing entries from the start of a chunk. An entry that is about to be added is
    /// never among them: removing it would remove all earlier ones, and so the whole chunk.
    fn open(&self, candidate: &Candidate<'_>, length: u64, plan: &mut Plan) {
        let Some(chunk) = candidate.entries.filter(|it| it.page.is_none()) else { return };
        let (mut through, mut count) = (Id::MIN, 0);
        let max_count = match self.bound {
            Bound::Length(max) => length - max,
            Bound::From(_) => u64::MAX,
        };
        for entry in chunk.entries() {
            if count == max_count || matches!(self.bound, Bound::From(id) if entry.id >= id) {
                break;
            }
            (through, count) = (entry.id, count + 1);
        }
        plan.through = through;
        plan.last = plan.last.max(through);
        plan.removed += count;
    }
}

fn candidates(view: View<'_>, added: Option<(Id, bool)>) -> impl Iterator<Item = Candidate<'_>> {
    let inside = added.and_then(|(id, alone)| (!alone).then_some(id));
    let outside = added.and_then(|(id, alone)| alone.then_some(id));
    let count = view.span_count();
    let chunks = view.chunks(Id::MIN).enumerate().map(move |(at, chunk)| {
        let live = u64::from(chunk.head.live);
        match inside {
            Some(id) if at + 1 == count => {
                Candidate { live: live + 1, last: id, entries: Some(chunk) }
            }
            _ => Candidate::of(chunk),
        }
    });
    chunks.chain(outside.map(|id| Candidate { live: 1, last: id, entries: None }))
}
