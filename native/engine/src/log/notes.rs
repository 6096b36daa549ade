//! Notes: records that belong to no key, and share a frame with the writes that they describe.
//!
//! A caller knows what a write has done only afterwards, when the committer may already have taken
//! its frame. So the write *holds* its frame open until the note follows. A frame can still end in
//! between, at the end of a segment or after a timeout. The write is therefore appended together
//! with a first note, its *label*, from which a reader can tell that the second one is missing.
//!
//! A note is a base part that no base lists. Every release skips it, and compaction drops it.

use std::time::Duration;

use crossbeam_epoch::Guard;
use ferric_runtime::time;
use smallvec::SmallVec;

use super::{LARGE_FRAME_BYTES, Log, Tier, Write};
use crate::base::sync::{AtomicU64, CachePadded, Ordering, pause};
use crate::format::error::WriteError;
use crate::format::record::{Header, Kind};
use crate::format::spaces::RESERVED;

pub(crate) const NOTE: Write<'static> = Write {
    kind: Kind::BasePart,
    space: RESERVED,
    tag: 0,
    expiry_ms: 0,
    key: b"note",
    lead: &[],
    value: &[],
};

#[inline]
pub(crate) fn is_note(header: &Header, key: &[u8]) -> bool {
    (header.kind, header.space, key) == (NOTE.kind, NOTE.space, NOTE.key)
}

/// How long a frame waits for its holders. They need microseconds, unless they are preempted.
const HOLD_TIMEOUT: Duration = Duration::from_millis(100);
/// A hold begins only if this part of a segment is left after its first write.
const SPARE_PART: u64 = 128;

/// The units of the three counts in [`FrameHolds`].
const HOLDER: u64 = 1;
const ENDER: u64 = 1 << 20;
const TIMEOUT: u64 = 1 << 40;

/// Counts the holders of the open frame, the threads that wait to end it, and the timeouts so far.
/// A timeout cancels all holds.
#[derive(Default)]
pub(super) struct FrameHolds(CachePadded<AtomicU64>);

/// Keeps the open frame from ending, until this is dropped.
pub(crate) struct FrameHold<'l> {
    log: &'l Log,
    timeouts: u64,
    shard: u16,
}

fn holders(word: u64) -> u64 {
    word % ENDER
}

fn has_enders(word: u64) -> bool {
    word % TIMEOUT >= ENDER
}

impl FrameHolds {
    fn load(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    fn update(&self, change: impl FnMut(u64) -> Option<u64>) -> Option<u64> {
        self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, change).ok()
    }

    pub(super) fn any(&self) -> bool {
        holders(self.load()) > 0
    }

    /// Calls `end` while there is no hold. The caller must not have the tail's lock, which holders
    /// may need.
    pub(super) fn without_any<T>(&self, end: impl FnOnce() -> T) -> T {
        if holders(self.0.fetch_add(ENDER, Ordering::SeqCst)) > 0 {
            let deadline = time::now() + HOLD_TIMEOUT;
            (0..).take_while(|_| self.any() && time::now() < deadline).for_each(pause);
            self.update(|it| (holders(it) > 0).then(|| (it - holders(it)).wrapping_add(TIMEOUT)));
        }
        let result = end();
        self.0.fetch_sub(ENDER, Ordering::SeqCst);
        result
    }
}

impl FrameHold<'_> {
    /// Whether the frame should end before any further write.
    pub(crate) fn is_due(&self) -> bool {
        let word = self.log.frame_holds.load();
        has_enders(word)
            || word / TIMEOUT != self.timeouts
            || !self.log.has_room(self.log.spare_bytes() / 2)
    }

    /// Appends records after a label, in one batch. See [`Log::append_in`].
    pub(crate) fn append_labeled(
        &self,
        label: &[u8],
        writer: (u16, Tier),
        writes: &[Write<'_>],
        guard: &Guard,
        placed: &mut dyn FnMut(u64),
    ) -> Result<(), WriteError> {
        let mut all: SmallVec<Write<'_>, 4> = SmallVec::with_capacity(1 + writes.len());
        all.push(Write { lead: label, ..NOTE });
        all.extend_from_slice_copy(writes);
        self.log.append_in(writer, &all, guard, |number, address| {
            if number > 0 {
                placed(address);
            }
        })
    }

    /// Appends a note that consists of two parts. It never waits for the disk.
    pub(crate) fn append_note(
        &self,
        [lead, value]: [&[u8]; 2],
        guard: &Guard,
    ) -> Result<(), WriteError> {
        let log = self.log;
        let number = usize::from(self.shard) % log.without_shard.len();
        let _alone = log.without_shard[number].lock();
        let writer = (log.shards + number as u16, Tier::Image);
        log.append_in(writer, &[Write { lead, value, ..NOTE }], guard, |_, _| {})
    }
}

impl Drop for FrameHold<'_> {
    fn drop(&mut self) {
        self.log.frame_holds.update(|it| (it / TIMEOUT == self.timeouts).then(|| it - HOLDER));
    }
}

impl Log {
    /// Holds the frame that a write of `len` bytes is going to be in. The calling thread must have
    /// no other hold.
    pub(crate) fn hold_frame(&self, (shard, tier): (u16, Tier), len: u64) -> FrameHold<'_> {
        let len = len + self.spare_bytes();
        if !self.has_room(len) {
            self.frame_holds.without_any(|| self.make_room(tier, len));
        }
        // Other holders may need the caller's shard, so it joins them instead of waiting for them.
        let join = |word| (holders(word) > 0 || !has_enders(word)).then(|| word + HOLDER);
        let mut round = 0;
        loop {
            match self.frame_holds.update(join) {
                Some(word) => return FrameHold { log: self, timeouts: word / TIMEOUT, shard },
                None => pause(round),
            }
            round += 1;
        }
    }

    /// Whether a thread waits to end the open frame.
    pub(crate) fn is_frame_ending(&self) -> bool {
        has_enders(self.frame_holds.load())
    }

    fn spare_bytes(&self) -> u64 {
        self.segments.size() / SPARE_PART
    }

    /// Whether the open frame takes `len` more bytes.
    fn has_room(&self, len: u64) -> bool {
        self.reservation.has_room(len, LARGE_FRAME_BYTES) || {
            let tail = self.lock_tail();
            tail.fits(len) && !tail.is_large()
        }
    }

    /// Ends the frame or the segment now, rather than during a hold.
    #[cold]
    fn make_room(&self, tier: Tier, len: u64) {
        let mut tail = self.hold();
        if tail.is_large() {
            tail.end_frame();
        }
        if !tail.fits(len) && !tail.closed && !self.admission.is_tight() {
            // The write itself reports what keeps it from being appended.
            _ = self.admit(&tail, tier, len, false).and_then(|()| self.roll(&mut tail, len));
        }
    }
}
