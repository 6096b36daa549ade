//! What is durable, and who hears of it: the one place that says so.
//!
//! A store by itself says so when its own disk has a frame. Where several stores have the same log, it takes most of
//! them, this one included: then frames that are written here wait for an [`Agreement`](crate::agreement::Agreement).

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use super::{Log, Mark, Waiter};
use crate::Lsn;
use crate::agreement::FrameAt;
use crate::record::frame::{Frame, Incarnation};
use crate::stats::Counters;

/// See [`Log::on_advance`].
pub(super) type Advanced = Box<dyn Fn() + Send + Sync>;

/// What is on this store's disk and not agreed on.
#[derive(Default)]
pub(super) struct Pending {
    /// The ends of frames.
    marks: VecDeque<Mark>,
    /// The last frame that most stores have, as far as known.
    agreed: u64,
    /// Segments that take no more frames, if those in later ones stay; and where they end.
    full: VecDeque<(u64, Lsn)>,
}

/// The end of a log that was found on this store's disk, of which it is not known that most stores have it.
#[derive(Default)]
pub(crate) struct Unagreed {
    /// The place in front of its first frame, and those behind each.
    pub marks: Vec<Mark>,
    /// Segments behind which there are only such frames, and where they end.
    pub full: Vec<(u64, Lsn)>,
}

impl Mark {
    /// The place in front of a frame.
    pub(crate) fn before(frame: &Frame, previous_end: u64) -> Mark {
        let incarnation = match frame.begins_incarnation() {
            // There is none before the first frame, whatever that says.
            true if frame.number == 1 => Incarnation::default(),
            true => Incarnation { number: frame.body, ..frame.incarnation() },
            false => frame.incarnation(),
        };
        Mark { position: frame.address, number: frame.number, incarnation, previous_end }
    }

    /// The place behind it.
    pub(crate) fn behind(frame: &Frame, previous_end: u64) -> Mark {
        let (position, number) = (frame.end(), frame.number + 1);
        Mark { position, number, incarnation: frame.incarnation(), previous_end }
    }
}

impl Log {
    /// These frames become durable when most stores have them, like those that are written from now on. For a log that
    /// nobody uses yet.
    pub(crate) fn await_agreement(&self, unagreed: Unagreed) {
        let mut marks = unagreed.marks.into_iter();
        if let Some(first) = marks.next() {
            self.set_durable(first);
            let mut pending = self.pending.lock();
            pending.marks.extend(marks);
            let end = pending.marks.back().map_or(0, |last| last.position);
            self.recovered_end.store(end, Ordering::Relaxed);
            pending.full.extend(unagreed.full);
        }
    }

    /// Where those frames end; 0 without any.
    pub(crate) fn recovered_end(&self) -> Lsn {
        self.recovered_end.load(Ordering::Relaxed)
    }

    /// Whether other stores have the same log.
    pub(crate) fn is_shared(&self) -> bool {
        self.agreement.is_some()
    }

    /// This frame is complete in memory, and about to be written.
    pub(super) fn tell_frame(&self, frame: &Frame) {
        if let Some(agreement) = &self.agreement {
            agreement.sealed(FrameAt::of(frame));
        }
    }

    /// This store's disk has everything before `mark`.
    pub(super) fn written_here(&self, mark: Mark, now_ms: u64) {
        let Some(agreement) = &self.agreement else {
            self.set_durable(mark);
            return self.tell_durable(mark.position, now_ms);
        };
        agreement.written(mark.number - 1, mark.incarnation.number);
        self.entered(mark, now_ms);
    }

    /// This store's disk has all frames up to one that another store has written.
    pub(super) fn tell_written(&self, last: &FrameAt) {
        if let Some(agreement) = &self.agreement {
            agreement.written(last.number, last.incarnation);
        }
    }

    /// The index shows everything before `mark`, which is on this store's disk.
    pub(crate) fn entered(&self, mark: Mark, now_ms: u64) {
        self.pending.lock().marks.push_back(mark);
        self.publish_agreed(now_ms);
    }

    /// Most stores have all frames up to `number`, by what others say.
    pub(crate) fn agree(&self, number: u64, now_ms: u64) {
        let mut pending = self.pending.lock();
        pending.agreed = pending.agreed.max(number);
        drop(pending);
        self.publish_agreed(now_ms);
    }

    /// What most stores have and this one, too, is durable.
    fn publish_agreed(&self, now_ms: u64) {
        let mut pending = self.pending.lock();
        let mut reached = None;
        while let Some(mark) = pending.marks.front().copied()
            && mark.number - 1 <= pending.agreed
        {
            pending.marks.pop_front();
            reached = Some(mark);
        }
        let Some(mark) = reached else { return };
        // With the lock held, so that it never falls.
        self.set_durable(mark);
        // With a frame behind it: until then another store may go on in that segment.
        let is_durable = |(_, end): &&(u64, Lsn)| *end < mark.position;
        let count = pending.full.iter().take_while(is_durable).count();
        let full: Vec<(u64, Lsn)> = pending.full.drain(..count).collect();
        drop(pending);
        full.into_iter().for_each(|(number, _)| self.tell_sealed(number));
        self.tell_durable(mark.position, now_ms);
    }

    fn set_durable(&self, mark: Mark) {
        // Whoever sees the mark must see the position too.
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

    /// Has `advanced` called whenever the durable position passes a multiple of `step` bytes. Only
    /// the first one that is set counts.
    pub(crate) fn on_advance(&self, step: u64, advanced: Advanced) {
        let _ = self.advanced.set((step.max(1), advanced));
    }

    /// Adds a waiter for whatever becomes durable after `end`; gives it back if something has.
    pub(crate) fn wait_commit_after(&self, end: Lsn, waiter: Waiter) -> Option<Waiter> {
        self.durability_waiters.add(end + 1, waiter, || self.durable() > end)
    }

    fn tell_durable(&self, position: Lsn, now_ms: u64) {
        self.note_sync(now_ms);
        self.durability_waiters.release(position);
        self.release_confirmed();
        self.release_barriers();
        self.release_room_waiters();
        self.tell_called();
    }

    /// A segment, whose frames end at `end`, takes no more of them.
    pub(super) fn segment_full(&self, number: u64, end: Lsn) {
        if self.agreement.is_some() {
            self.pending.lock().full.push_back((number, end));
        } else {
            self.tell_sealed(number);
        }
    }

    fn tell_sealed(&self, number: u64) {
        if let Some(sealed) = self.sealed.get() {
            sealed(number);
        }
    }

    /// Has `sealed` called with the number of each segment from now on that takes no more frames and whose frames are
    /// durable. Only the first one that is set counts.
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
