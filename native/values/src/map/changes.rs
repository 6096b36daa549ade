//! Items, and the changes of a block that are in its root.

use std::sync::Arc;

use ferric_engine::Malformed;
use smallvec::SmallVec;

use crate::wire::Reader;

/// Memory of a change apart from its bytes.
const OVERHEAD: usize = 40;
/// Typical bytes of a change's length in an image.
const LENGTH_BYTES: usize = 2;
/// Maximum changes of a run. A change copies one run if a snapshot shares it.
const MAX_RUN: usize = 64;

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

    fn encode(self) -> Change {
        let mut bytes = SmallVec::<[u8; 256]>::new();
        let mut head = self.key.len() << 2 | self.state as usize;
        while head >= 0x80 {
            bytes.push(head as u8 | 0x80);
            head >>= 7;
        }
        bytes.push(head as u8);
        bytes.extend_from_slice(self.key);
        bytes.extend_from_slice(self.value);
        Arc::from(&bytes[..])
    }
}

/// An encoded [`Item`].
pub(super) type Change = Arc<[u8]>;

/// Changes in key order, at most one per key.
#[derive(Clone, Default)]
pub(super) struct Changes {
    /// None is empty.
    runs: Vec<Arc<Vec<Change>>>,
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

    /// The run that a key belongs to, and where it is or would be in that.
    fn locate(&self, key: &[u8]) -> (usize, Result<usize, usize>) {
        let Some((_, later)) = self.runs.split_first() else { return (0, Err(0)) };
        let run = later.partition_point(|run| Item::of(&run[0]).key <= key);
        (run, self.runs[run].binary_search_by(|change| Item::of(change).key.cmp(key)))
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Item<'_>> {
        let (run, at) = self.locate(key);
        at.ok().map(|at| Item::of(&self.runs[run][at]))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Change> {
        self.runs.iter().flat_map(|run| run.iter())
    }

    /// The changes from the key `start` on, and before `end`.
    pub(super) fn range<'c>(
        &'c self,
        start: &[u8],
        end: Option<&'c [u8]>,
    ) -> impl Iterator<Item = &'c Change> + use<'c> {
        let (run, Ok(at) | Err(at)) = self.locate(start);
        let later = self.runs[run..].iter().flat_map(|run| run.iter()).skip(at);
        later.take_while(move |change| end.is_none_or(|end| Item::of(change).key < end))
    }

    /// Combines a change with the key's earlier one. False if it had none.
    ///
    /// # Errors
    /// The two contradict each other.
    pub(super) fn record(&mut self, item: Item<'_>) -> Result<bool, Malformed> {
        if self.runs.is_empty() {
            self.push(item.encode());
            return Ok(false);
        }
        let (number, at) = self.locate(item.key);
        let (run, was_changed) = (Arc::make_mut(&mut self.runs[number]), at.is_ok());
        let (at, state) = match at {
            Err(at) => (at, Some(item.state)),
            Ok(at) => {
                let state = match (Item::of(&run[at]).state, item.state) {
                    (State::Added, State::Removed) => None,
                    (State::Added, State::Updated) => Some(State::Added),
                    (State::Removed, State::Added) => Some(State::Updated),
                    (State::Updated, State::Updated | State::Removed) => Some(item.state),
                    _ => return Err(Malformed),
                };
                (self.len, self.bytes) = (self.len - 1, self.bytes - run.remove(at).len());
                (at, state)
            }
        };
        if let Some(change) = state.map(|state| Item { state, ..item }.encode()) {
            (self.len, self.bytes) = (self.len + 1, self.bytes + change.len());
            run.insert(at, change);
        }
        if run.is_empty() {
            self.runs.remove(number);
        } else if run.len() > MAX_RUN {
            let upper = run.split_off(MAX_RUN / 2);
            run.shrink_to_fit();
            self.runs.insert(number + 1, Arc::new(upper));
        }
        Ok(was_changed)
    }

    /// Appends a change whose key follows all others.
    pub(super) fn push(&mut self, change: Change) {
        (self.len, self.bytes) = (self.len + 1, self.bytes + change.len());
        match self.runs.last_mut().filter(|run| run.len() < MAX_RUN) {
            Some(run) => Arc::make_mut(run).push(change),
            None => self.runs.push(Arc::new(vec![change])),
        }
    }
}

impl<'c> FromIterator<&'c Change> for Changes {
    fn from_iter<I: IntoIterator<Item = &'c Change>>(sorted: I) -> Changes {
        let mut changes = Changes::default();
        sorted.into_iter().for_each(|change| changes.push(Arc::clone(change)));
        changes
    }
}
