//! Publishes the durable position and notifies its waiters. No other code does.
//!
//! A standalone store publishes a frame when its own disk has synced it. A replicated store also
//! waits until its [`Replication`](super::replication::Replication) reports that a majority has.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use super::{Log, Mark, Waiter};
use crate::Lsn;
use crate::format::record::frame::{Frame, Term};
use crate::log::counters::Counters;
use crate::log::replication::FrameInfo;

/// See [`Log::on_advance`].
pub(super) type Advanced = Box<dyn Fn() + Send + Sync>;

/// Frames that are on the local disk but not yet committed.
#[derive(Default)]
pub(super) struct Pending {
    /// The ends of frames.
    marks: VecDeque<Mark>,
    /// The last frame that a majority is known to have.
    committed: u64,
    /// Segments that are full, provided that the frames in later ones are kept; and where they end.
    full: VecDeque<(u64, Lsn)>,
}

impl Pending {
    /// Takes the full segments after which a frame is durable. Until then the log ends in such a
    /// segment, and another store may continue there.
    fn take_sealed(&mut self, durable: Lsn) -> Vec<u64> {
        let count = self.full.iter().take_while(|(_, end)| *end < durable).count();
        self.full.drain(..count).map(|(number, _)| number).collect()
    }
}

/// The end of a recovered log that is not known to be committed.
#[derive(Default)]
pub(crate) struct UncommittedFrames {
    /// The position before its first frame, and those after each frame.
    pub marks: Vec<Mark>,
    /// Segments that are followed only by such frames, and where they end.
    pub full: Vec<(u64, Lsn)>,
}

impl Mark {
    /// The position before a frame.
    pub(crate) fn before(frame: &Frame, previous_end: u64) -> Mark {
        let term = match frame.begins_term() {
            // The first frame has no previous term, whatever its header says.
            true if frame.number == 1 => Term::default(),
            true => Term { number: frame.body, ..frame.term() },
            false => frame.term(),
        };
        Mark { position: frame.address, number: frame.number, term, previous_end }
    }

    /// The position after a frame.
    pub(crate) fn behind(frame: &Frame, previous_end: u64) -> Mark {
        let (position, number) = (frame.end(), frame.number + 1);
        Mark { position, number, term: frame.term(), previous_end }
    }
}

impl Log {
    /// Makes recovered frames wait for a majority, like those written from now on. Call it before
    /// the log is used.
    pub(crate) fn await_majority(&self, uncommitted: UncommittedFrames) {
        let mut marks = uncommitted.marks.into_iter();
        if let Some(first) = marks.next() {
            self.set_durable(first);
            let mut pending = self.pending.lock();
            pending.marks.extend(marks);
            let end = pending.marks.back().map_or(0, |last| last.position);
            self.recovered_end.store(end, Ordering::Relaxed);
            pending.full.extend(uncommitted.full);
        }
    }

    /// Where the recovered uncommitted frames end; 0 if there are none.
    pub(crate) fn recovered_end(&self) -> Lsn {
        self.recovered_end.load(Ordering::Relaxed)
    }

    /// Whether other stores have the same log.
    pub(crate) fn is_shared(&self) -> bool {
        self.replication.is_some()
    }

    /// Notifies replication that a frame is complete in memory and about to be written.
    pub(super) fn notify_frame(&self, frame: &Frame) {
        if let Some(replication) = &self.replication {
            replication.sealed(FrameInfo::of(frame));
        }
    }

    /// Records that the local disk has everything before `mark`.
    pub(super) fn written_here(&self, mark: Mark, now_ms: u64) {
        let Some(replication) = &self.replication else {
            let mut pending = self.pending.lock();
            self.set_durable(mark);
            pending.take_sealed(mark.position).into_iter().for_each(|it| self.notify_sealed(it));
            drop(pending);
            return self.notify_durable(mark.position, now_ms);
        };
        replication.written(mark.number - 1, mark.term.number);
        self.entered(mark, now_ms);
    }

    /// Notifies replication that the local disk has all received frames up to `last`.
    pub(super) fn notify_written(&self, last: &FrameInfo) {
        if let Some(replication) = &self.replication {
            replication.written(last.number, last.term);
        }
    }

    /// Records that everything before `mark` is on the local disk and applied to the index.
    pub(crate) fn entered(&self, mark: Mark, now_ms: u64) {
        self.pending.lock().marks.push_back(mark);
        self.publish_committed(now_ms);
    }

    /// Records that the cluster reports all frames up to `number` as committed.
    pub(crate) fn commit(&self, number: u64, now_ms: u64) {
        let mut pending = self.pending.lock();
        pending.committed = pending.committed.max(number);
        drop(pending);
        self.publish_committed(now_ms);
    }

    /// Publishes as durable the frames that are both committed and on the local disk.
    fn publish_committed(&self, now_ms: u64) {
        let mut pending = self.pending.lock();
        let mut reached = None;
        while let Some(mark) = pending.marks.front().copied()
            && mark.number - 1 <= pending.committed
        {
            pending.marks.pop_front();
            reached = Some(mark);
        }
        let Some(mark) = reached else { return };
        // Under the lock, so that the position never decreases.
        self.set_durable(mark);
        let sealed = pending.take_sealed(mark.position);
        drop(pending);
        self.pacing.committed(mark.position);
        sealed.into_iter().for_each(|number| self.notify_sealed(number));
        self.notify_durable(mark.position, now_ms);
    }

    fn set_durable(&self, mark: Mark) {
        // A thread that sees the mark must see the position too.
        let mut published = self.mark.lock();
        *published = mark;
        let before = self.durable.swap(mark.position, Ordering::AcqRel);
        drop(published);
        if let Some((step, advanced)) = self.advanced.get()
            && before / step != mark.position / step
        {
            advanced();
        }
    }

    /// Registers `advanced`, to be called whenever the durable position passes a multiple of `step`
    /// bytes. Only the first registration counts.
    pub(crate) fn on_advance(&self, step: u64, advanced: Advanced) {
        let _ = self.advanced.set((step.max(1), advanced));
    }

    /// Adds a waiter for the durable position to pass `end`; returns it if that has happened.
    pub(crate) fn wait_commit_after(&self, end: Lsn, waiter: Waiter) -> Option<Waiter> {
        self.durability_waiters.add(end + 1, waiter, || self.durable() > end)
    }

    fn notify_durable(&self, position: Lsn, now_ms: u64) {
        self.note_sync(now_ms);
        self.durability_waiters.release(position);
        self.release_confirmed();
        self.release_barriers();
        self.release_space_waiters();
        self.notify_waiters_called();
    }

    /// Records that a segment is full, and that its frames end at `end`.
    pub(crate) fn segment_full(&self, number: u64, end: Lsn) {
        self.pending.lock().full.push_back((number, end));
    }

    /// Whether a full segment waits for a later frame before it is sealed.
    pub(crate) fn awaits_frame_after(&self, number: u64) -> bool {
        self.pending.lock().full.iter().any(|(full, _)| *full == number)
    }

    /// Returns once a single server has reported every full segment below its durable position.
    pub(crate) fn await_sealed_reports(&self) {
        drop(self.pending.lock());
    }

    fn notify_sealed(&self, number: u64) {
        if let Some(sealed) = self.sealed.get() {
            sealed(number);
        }
    }

    /// Registers `sealed`, to be called with the number of each segment that becomes full and
    /// durable from now on. Only the first registration counts.
    pub(crate) fn on_sealed(&self, sealed: Box<dyn Fn(u64) + Send + Sync>) {
        let _ = self.sealed.set(sealed);
    }

    /// Counts a frame that was written.
    pub(super) fn count_frame(&self, len: u64, records: u32, record_bytes: u64) {
        let counters = &self.counters;
        Counters::add(&counters.groups, 1);
        Counters::add(&counters.group_bytes, len);
        Counters::add(&counters.group_records, u64::from(records));
        Counters::add(&counters.record_bytes, record_bytes);
        Counters::add(&counters.syncs, 1);
    }
}
