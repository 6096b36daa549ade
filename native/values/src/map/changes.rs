//! Items, and the changes of a block that are in its root.

use std::sync::Arc;

use ferric_engine::{Malformed, prefetch_all};
use smallvec::SmallVec;

use super::packed::Packed;
use super::prefix;
use crate::wire::{MAX_NUMBER, Reader};

/// Memory of a change apart from its bytes.
const OVERHEAD: usize = 40;
/// Typical bytes of a change's length in an image.
const LENGTH_BYTES: usize = 2;
/// Maximum changes of a run. A change copies one run if a snapshot shares it.
const MAX_RUN: usize = 64;
/// A block has more runs only until its next write-back.
const MAX_PREFETCHED_RUNS: usize = 16;

/// How an item relates to what is older than it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The key had no entry.
    Added = 0,
    /// The key may have had an entry.
    Updated = 1,
    Removed = 2,
}

impl State {
    pub(super) fn of(number: u8) -> Option<State> {
        [State::Added, State::Updated, State::Removed].get(usize::from(number)).copied()
    }
}

/// An entry, or a change of one.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    pub state: State,
    pub key: &'a [u8],
    pub value: &'a [u8],
}

impl<'a> Item<'a> {
    #[inline]
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Item<'a>, Malformed> {
        let mut reader = Reader::new(bytes);
        let head = reader.size()?;
        let state = State::of(head as u8 & 3).ok_or(Malformed)?;
        Ok(Item { state, key: reader.take(head >> 2)?, value: reader.rest() })
    }

    /// Parses bytes that have been validated.
    #[inline]
    pub(super) fn of(bytes: &'a [u8]) -> Item<'a> {
        Item::parse(bytes).expect("a validated item")
    }

    /// The value, unless the entry is removed.
    pub(super) fn live_value(self) -> Option<&'a [u8]> {
        (self.state != State::Removed).then_some(self.value)
    }

    fn encode(self) -> SmallVec<u8, 256> {
        let mut bytes = SmallVec::with_capacity(MAX_NUMBER + self.key.len() + self.value.len());
        let mut head = self.key.len() << 2 | self.state as usize;
        while head >= 0x80 {
            bytes.push(head as u8 | 0x80);
            head >>= 7;
        }
        bytes.push(head as u8);
        bytes.extend_from_slice_copy(self.key);
        bytes.extend_from_slice_copy(self.value);
        bytes
    }
}

/// Consecutive changes, at least one.
#[derive(Clone)]
struct Run {
    /// The [`prefix`] of the first key, so that a search passes over the run without reading it.
    prefix: u64,
    packed: Arc<Packed>,
}

impl Run {
    fn of(packed: Packed) -> Run {
        Run { prefix: packed.first_prefix(), packed: Arc::new(packed) }
    }
}

/// Encoded [`Item`]s in key order, at most one per key.
#[derive(Clone, Default)]
pub(super) struct Changes {
    runs: Vec<Run>,
    len: usize,
    bytes: usize,
}

impl Changes {
    /// Their memory in bytes.
    pub(super) fn weight(&self) -> usize {
        self.bytes + OVERHEAD * self.len
    }

    /// About their length in an image.
    pub(super) fn image_len(&self) -> usize {
        self.bytes + LENGTH_BYTES * self.len
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The position of the run that a key belongs to; `None` if there are no changes.
    fn run_of(&self, key: &[u8]) -> Option<usize> {
        let wanted = prefix(key);
        Some(self.runs.get(1..)?.partition_point(|run| {
            run.prefix < wanted || run.prefix == wanted && Item::of(run.packed.get(0)).key <= key
        }))
    }

    /// The run that a key belongs to, and where it is or would be in that.
    fn locate(&self, key: &[u8]) -> (usize, Result<usize, usize>) {
        self.run_of(key).map_or((0, Err(0)), |run| (run, self.runs[run].packed.search(key)))
    }

    /// Requests the memory that [`Changes::near`] reads.
    pub(super) fn prefetch(&self) {
        prefetch_all(&self.runs[..self.runs.len().min(MAX_PREFETCHED_RUNS)]);
    }

    /// The changes among which a key belongs.
    pub(super) fn near(&self, key: &[u8]) -> Option<&Packed> {
        self.run_of(key).map(|run| &*self.runs[run].packed)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Item<'_>> {
        let near = self.near(key)?;
        near.search(key).ok().map(|at| Item::of(near.get(at)))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.runs.iter().flat_map(|run| run.packed.iter())
    }

    /// The changes from the key `start` on, and before `end`.
    pub(super) fn range<'c>(
        &'c self,
        start: &[u8],
        end: Option<&'c [u8]>,
    ) -> impl Iterator<Item = &'c [u8]> + use<'c> {
        let (run, Ok(at) | Err(at)) = self.locate(start);
        let later = self.runs[run..].iter().flat_map(|run| run.packed.iter()).skip(at);
        later.take_while(move |change| end.is_none_or(|end| Item::of(change).key < end))
    }

    /// Combines a change with the key's earlier one. False if it had none.
    ///
    /// # Errors
    /// The two contradict each other.
    pub(super) fn record(&mut self, item: Item<'_>) -> Result<bool, Malformed> {
        if self.runs.is_empty() {
            self.push(&item.encode());
            return Ok(false);
        }
        let (number, at) = self.locate(item.key);
        let (run, was_changed) = (Arc::make_mut(&mut self.runs[number].packed), at.is_ok());
        let (at, state) = match at {
            Err(at) => (at, Some(item.state)),
            Ok(at) => {
                let state = match (Item::of(run.get(at)).state, item.state) {
                    (State::Added, State::Removed) => None,
                    (State::Added, State::Updated) => Some(State::Added),
                    (State::Removed, State::Added) => Some(State::Updated),
                    (State::Updated, State::Updated | State::Removed) => Some(item.state),
                    _ => return Err(Malformed),
                };
                self.len -= 1;
                self.bytes -= run.get(at).len();
                run.remove(at);
                (at, state)
            }
        };
        if let Some(change) = state.map(|state| Item { state, ..item }.encode()) {
            (self.len, self.bytes) = (self.len + 1, self.bytes + change.len());
            run.insert(at, &change);
        }
        match run.len() {
            0 => _ = self.runs.remove(number),
            1..=MAX_RUN => self.runs[number].prefix = run.first_prefix(),
            _ => {
                let halves = run.halves().map(Run::of);
                self.runs.splice(number..=number, halves);
            }
        }
        Ok(was_changed)
    }

    /// Appends a validated item whose key follows all others.
    pub(super) fn push(&mut self, change: &[u8]) {
        self.append(change.len(), |last| last.insert(last.len(), change));
    }

    /// Lets `add` append a change of this many bytes to the last run.
    fn append(&mut self, bytes: usize, add: impl FnOnce(&mut Packed)) {
        self.len += 1;
        self.bytes += bytes;
        if let Some(last) = self.runs.last_mut().filter(|run| run.packed.len() < MAX_RUN) {
            return add(Arc::make_mut(&mut last.packed));
        }
        let mut packed = Packed::default();
        add(&mut packed);
        self.runs.push(Run::of(packed));
    }

    /// The changes for which `is_kept` has true, in their order.
    pub(super) fn select(&self, is_kept: impl Iterator<Item = bool>) -> Changes {
        let runs = self.runs.iter().map(|run| &*run.packed);
        let all = runs.flat_map(|run| (0..run.len()).map(move |at| (run, at)));
        let mut kept = Changes::default();
        for ((run, at), _) in all.zip(is_kept).filter(|(_, is_kept)| *is_kept) {
            kept.append(run.get(at).len(), |last| last.push_from(run, at));
        }
        kept
    }
}
