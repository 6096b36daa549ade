//! The log as the `raft` crate sees it: the terms and locations of frames, in memory.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{Entry, EntryType, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Result, Storage, StorageError};

use crate::frame::{Change, Frame, FrameId};
use crate::message::{encode_location, frame_of};

/// The maximum number of frames that one message lists, not counting one that has just been sealed.
pub(crate) const MAX_LISTED: usize = 1024;

/// A frame's location in the log. This costs 16 bytes for each frame that may still be sent.
#[derive(Clone, Copy)]
struct FrameLocation {
    address: u64,
    len: u64,
}

/// The frames that compaction has not removed.
pub(crate) struct LogView {
    /// The frame before the first retained one.
    before: FrameId,
    locations: VecDeque<FrameLocation>,
    /// The first retained frame of each term.
    terms: VecDeque<FrameId>,
    /// The encoded membership changes, by frame number.
    changes: BTreeMap<u64, Vec<u8>>,
    start: RaftState,
    /// Members that need compacted frames. A `RefCell`, because `raft` asks through a shared
    /// reference.
    behind: RefCell<Vec<u64>>,
}

impl LogView {
    /// An empty log that continues after `before`.
    pub(crate) fn new(before: FrameId) -> LogView {
        LogView {
            before,
            locations: VecDeque::new(),
            terms: VecDeque::new(),
            changes: BTreeMap::new(),
            start: RaftState::default(),
            behind: RefCell::default(),
        }
    }

    /// Sets the initial state that `raft` reads when it starts.
    pub(crate) fn start(&mut self, start: RaftState) {
        self.start = start;
    }

    pub(crate) fn before(&self) -> FrameId {
        self.before
    }

    pub(crate) fn last(&self) -> FrameId {
        let number = self.before.number + self.locations.len() as u64;
        FrameId { number, term: self.terms.back().map_or(self.before.term, |first| first.term) }
    }

    pub(crate) fn term_of(&self, number: u64) -> Option<u64> {
        if number == self.before.number {
            return Some(self.before.term);
        }
        if number < self.before.number || number > self.last().number {
            return None;
        }
        let next = self.terms.partition_point(|first| first.number <= number);
        Some(self.terms[next - 1].term)
    }

    /// The first retained frame of each term.
    pub(crate) fn term_starts(&self) -> impl Iterator<Item = FrameId> {
        self.terms.iter().copied()
    }

    pub(crate) fn has(&self, id: FrameId) -> bool {
        self.term_of(id.number) == Some(id.term)
    }

    pub(crate) fn frame(&self, number: u64) -> Option<Frame> {
        let location = self.locations.get(number.checked_sub(self.before.number + 1)? as usize)?;
        let id = FrameId { number, term: self.term_of(number)? };
        Some(Frame { id, address: location.address, len: location.len })
    }

    /// Appends a frame.
    pub(crate) fn push(&mut self, frame: Frame, change: Option<Vec<u8>>) {
        debug_assert_eq!(frame.id.number, self.last().number + 1, "frames follow one another");
        if frame.id.term != self.last().term || self.terms.is_empty() {
            self.terms.push_back(frame.id);
        }
        self.locations.push_back(FrameLocation { address: frame.address, len: frame.len });
        if let Some(change) = change {
            self.changes.insert(frame.id.number, change);
        }
    }

    /// Removes the frames from `number` on.
    pub(crate) fn truncate(&mut self, number: u64) {
        self.locations.truncate(number.saturating_sub(self.before.number + 1) as usize);
        while self.terms.back().is_some_and(|first| first.number >= number) {
            self.terms.pop_back();
        }
        self.changes.split_off(&number);
    }

    /// Writes `entries` to the log, discarding any frames from the first entry's index on.
    pub(crate) fn write(&mut self, entries: &[Entry]) {
        if let Some(first) = entries.first() {
            self.truncate(first.index);
        }
        for entry in entries {
            let change = (entry.entry_type != EntryType::EntryNormal).then(|| entry.data.clone());
            self.push(frame_of(entry), change);
        }
    }

    /// Forgets the frames up to `number`, which compaction has removed.
    pub(crate) fn forget(&mut self, number: u64) {
        let number = number.min(self.last().number);
        let Some(term) = self.term_of(number) else { return };
        self.locations.drain(..(number - self.before.number) as usize);
        self.before = FrameId { number, term };
        // The first frame that is left may be in the middle of its term.
        while self.terms.get(1).is_some_and(|next| next.number <= number + 1) {
            self.terms.pop_front();
        }
        if self.locations.is_empty() {
            self.terms.clear();
        } else if let Some(first) = self.terms.front_mut() {
            first.number = first.number.max(number + 1);
        }
        self.changes = self.changes.split_off(&(number + 1));
    }

    /// Takes the members that have needed compacted frames, each listed once.
    pub(crate) fn take_behind(&mut self) -> Vec<u64> {
        self.behind.take()
    }

    fn entry(&self, frame: Frame) -> Entry {
        let change = self.changes.get(&frame.id.number);
        Entry {
            entry_type: change.map_or(EntryType::EntryNormal, |_| EntryType::EntryConfChangeV2),
            term: frame.id.term,
            index: frame.id.number,
            data: change.cloned().unwrap_or_default(),
            context: encode_location(frame.address, frame.len),
        }
    }
}

/// The entry to propose to `raft` for a frame: its location, and its membership change, if any.
pub(crate) fn proposal(frame: Frame, change: Option<&Change>) -> Entry {
    Entry {
        entry_type: change.map_or(EntryType::EntryNormal, |_| EntryType::EntryConfChangeV2),
        data: change.map(Change::encode).unwrap_or_default(),
        context: encode_location(frame.address, frame.len),
        ..Entry::default()
    }
}

impl Storage for LogView {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(self.start.clone())
    }

    /// `max_size` counts the frames' bytes, so it bounds the data in flight to a member.
    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        if low <= self.before.number {
            return Err(Error::Store(StorageError::Compacted));
        }
        // Only a result that is sent may be partial: otherwise `raft` must see every membership
        // change.
        let max_count = if context.can_async() { MAX_LISTED } else { usize::MAX };
        let mut remaining = max_size.into().unwrap_or(u64::MAX);
        let mut entries = Vec::new();
        for number in low..high {
            let frame = self.frame(number).ok_or(Error::Store(StorageError::Unavailable))?;
            if !entries.is_empty() && (frame.len > remaining || entries.len() == max_count) {
                break;
            }
            remaining = remaining.saturating_sub(frame.len);
            entries.push(self.entry(frame));
        }
        Ok(entries)
    }

    fn term(&self, number: u64) -> Result<u64> {
        self.term_of(number).ok_or(Error::Store(if number < self.before.number {
            StorageError::Compacted
        } else {
            StorageError::Unavailable
        }))
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.before.number + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.last().number)
    }

    /// Never returns a snapshot: a member that is too far behind gets a copy of the store outside
    /// `raft`, and restarts from that.
    fn snapshot(&self, _: u64, to: u64) -> Result<Snapshot> {
        let mut behind = self.behind.borrow_mut();
        if !behind.contains(&to) {
            behind.push(to);
        }
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

#[cfg(test)]
mod tests;
