//! Lock-free reservation of space at the end of the log, for many concurrent writers.
//!
//! One word, `next`, is the address of the next record. A writer reserves space with an atomic add,
//! which cannot fail under contention, and fills that space in parallel with other writers. Rare or
//! slow operations (sealing a frame, a new segment, refusing a write, long records) run under the
//! tail's lock, in a thread that *holds* the word by setting its [`HELD`] bit. A writer that adds
//! to a held word has reserved nothing, and takes the lock too. Its addition is overwritten when
//! the holder stores the new end of the log.
//!
//! # No record crosses the end of a segment
//!
//! Writers do not check the segment's end when adding. Instead there is a *border* before it. A
//! writer whose last record ended past the border leaves the lock-free path. So each writer adds at
//! most one short record past the border, and there is space for that many. Once the word has been
//! held past the border it stays held, and the rest of the segment is allocated under the lock. A
//! border is stored after `next` has reached its segment, so a writer that sees it adds in that
//! segment or a later one.
//!
//! # No frame is taken without its records
//!
//! The committer must not take a frame before all its records are complete. So each writer
//! publishes `at`, in its own cache line, and changes nothing below that address.
//!
//! | writer of a new record | writer of an existing record | committer |
//! |---|---|---|
//! | 1. `at := frame_start` | 1. `at := address` | 1. hold `next`, and release it after the new frame's header |
//! | 2. add to `next` | 2. below `frame_start`? then it is sealed: go to 4 | 2. `frame_start :=` the new frame |
//! | 3. fill the record | 3. overwrite it | 3. wait for each `at` below it |
//! | 4. `at := IDLE` | 4. `at := IDLE` | 4. the old frame never changes again |
//!
//! - *A new record.* If its step 2 comes before the committer's step 1, the committer has read what
//!   the writer stored in `next`, and so sees its `at`. If it comes after, the record is in the new
//!   frame.
//! - *An existing record* need not touch `next`. Both sides store and then load, with sequentially
//!   consistent accesses: either the writer sees the new `frame_start`, or the committer sees its
//!   `at`. If the record grows, which only the last one can, the writer does a compare-and-swap on
//!   `next` from the record's old end. That fails if anything was appended after it.
//!
//! # Nothing wraps around
//!
//! Positions only grow, and stay below 2^47. While the word is held, each writer adds to it once,
//! and then the lock's holder overwrites it: 2^16 writers with 2^12 bytes never reach its highest
//! bit. A position recurs only if a holder changes nothing.

use crate::base::sync::{AtomicU64, CachePadded, Ordering, pause};

/// Set in `next` while it is held: for the duration of the lock, and also near the end of a segment
/// and when the log is closed.
const HELD: u64 = 1 << 63;
/// The `at` of an idle writer.
const IDLE: u64 = u64::MAX;

/// The end of the log, as writers see it. `SHORT` is the largest lock-free reservation.
pub(crate) struct Reservation<const SHORT: u64> {
    /// Where the next record goes, and [`HELD`].
    next: CachePadded<AtomicU64>,
    /// In a separate cache line from `next`: read by each writer, changed with each frame.
    open: CachePadded<Open>,
    writers: Box<[CachePadded<Writer>]>,
}

struct Open {
    /// Where the open frame begins.
    frame_start: AtomicU64,
    /// Far enough before the segment's end that each writer still has space for a short record.
    border: AtomicU64,
}

/// The state of one writer, used by one thread at a time.
struct Writer {
    /// The writer changes nothing below this address.
    at: AtomicU64,
    /// Where its last record ends.
    seen: AtomicU64,
    /// Records that it has appended, and records that it has updated in place.
    appended: AtomicU64,
    updated: AtomicU64,
}

/// Where the log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    pub next: u64,
    pub frame_start: u64,
    pub segment_end: u64,
}

impl<const SHORT: u64> Reservation<SHORT> {
    /// Creates a reservation for `writers` numbered writers; `closed` as for
    /// [`Reservation::resume`].
    pub(crate) fn new(writers: usize, end: End, closed: bool) -> Self {
        let writer = |_| Writer {
            at: AtomicU64::new(IDLE),
            seen: AtomicU64::new(0),
            appended: AtomicU64::new(0),
            updated: AtomicU64::new(0),
        };
        let reservation = Reservation {
            next: CachePadded::new(AtomicU64::new(HELD)),
            open: CachePadded::new(Open {
                frame_start: AtomicU64::new(0),
                border: AtomicU64::new(0),
            }),
            writers: (0..writers).map(writer).map(CachePadded::new).collect(),
        };
        reservation.resume(end, closed);
        reservation
    }

    fn border(&self, segment_end: u64) -> u64 {
        segment_end.saturating_sub(self.writers.len() as u64 * SHORT)
    }

    /// Where the next record goes; `None` while the word is held, when only the locked tail has it.
    #[inline]
    pub(crate) fn next(&self) -> Option<u64> {
        // Sequentially consistent, like the accesses that notify the committer of work.
        let next = self.next.load(Ordering::SeqCst);
        (next & HELD == 0).then_some(next)
    }

    /// Reserves `len` bytes for `writer`, which has one claim at a time. Returns `None` if `len` is
    /// too large, the log may have reached `limit`, or the word is held; the caller then needs the
    /// tail's lock. Writers that reach the limit concurrently may each take one record past it.
    #[inline]
    pub(crate) fn take(&self, writer: usize, len: u64, limit: u64) -> Option<Claim<'_>> {
        let writer = &*self.writers[writer];
        let seen = writer.seen.load(Ordering::Relaxed);
        if len > SHORT || seen + len > limit.min(self.open.border.load(Ordering::Acquire)) {
            return None;
        }
        // Space reserved from now on is not below this address.
        let from = self.open.frame_start.load(Ordering::Acquire);
        let mut claim = Claim::new(writer, from, Ordering::Release);
        claim.address = self.next.fetch_add(len, Ordering::SeqCst);
        if claim.address & HELD != 0 {
            return None;
        }
        writer.seen.store(claim.address + len, Ordering::Relaxed);
        Some(claim)
    }

    /// Whether [`Reservation::take`] would reserve `len` bytes. The caller has the tail's lock;
    /// otherwise the word could be held again.
    pub(crate) fn can_take(&self, len: u64, limit: u64) -> bool {
        let border = self.open.border.load(Ordering::Relaxed);
        len <= SHORT && self.next().is_some_and(|next| next + len <= limit.min(border))
    }

    /// Whether `len` more bytes would end before the border, and the open frame is shorter than
    /// `max_frame`. False while the word is held.
    #[allow(dead_code, reason = "the loom models include this file and hold no frames")]
    pub(crate) fn has_room(&self, len: u64, max_frame: u64) -> bool {
        self.next().is_some_and(|next| {
            next + len <= self.open.border.load(Ordering::Relaxed)
                && next < self.open.frame_start.load(Ordering::Relaxed) + max_frame
        })
    }

    /// [`Reservation::take`] for the thread that holds the word, which advances it itself.
    pub(crate) fn take_held(&self, writer: usize, address: u64, len: u64) -> Claim<'_> {
        let writer = &*self.writers[writer];
        writer.seen.store(address + len, Ordering::Relaxed);
        Claim::new(writer, address, Ordering::Release)
    }

    /// Keeps the record at `address` from being sealed; `None` if it has been.
    #[inline(always)]
    pub(crate) fn reopen(&self, writer: usize, address: u64) -> Option<Claim<'_>> {
        // Fast path: most records are sealed.
        if address < self.open.frame_start.load(Ordering::Relaxed) {
            return None;
        }
        let claim = Claim::new(&self.writers[writer], address, Ordering::SeqCst);
        (address >= self.open.frame_start.load(Ordering::SeqCst)).then_some(claim)
    }

    /// Reserves `more` bytes after a claimed record that ends at `end`, if the log ends there too
    /// and would stay within `limit`.
    pub(crate) fn extend(&self, _: &Claim<'_>, end: u64, more: u64, limit: u64) -> bool {
        let longer = end + more;
        longer <= limit.min(self.open.border.load(Ordering::Acquire))
            && self.next.compare_exchange(end, longer, Ordering::SeqCst, Ordering::Relaxed).is_ok()
    }

    /// Sends all writers to the tail's lock, which the caller has, until [`Reservation::resume`].
    /// Returns where the next record goes; `None` if the word was already held, in which case the
    /// last `resume` set that address.
    pub(crate) fn hold(&self) -> Option<u64> {
        let next = self.next.fetch_or(HELD, Ordering::SeqCst);
        (next & HELD == 0).then_some(next)
    }

    /// Lets writers continue at `end`, lock-free unless it is past the border or the log is
    /// `closed`.
    pub(crate) fn resume(&self, end: End, closed: bool) {
        let border = self.border(end.segment_end);
        let held = if closed || end.next > border { HELD } else { 0 };
        self.next.store(end.next | held, Ordering::SeqCst);
        self.open.border.store(border, Ordering::Release);
        self.open.frame_start.store(end.frame_start, Ordering::SeqCst);
    }

    /// Waits until no writer changes anything below `position`, where the open frame begins.
    pub(crate) fn wait_for_writers(&self, position: u64) {
        for writer in &self.writers {
            let mut round = 0;
            while writer.at.load(Ordering::SeqCst) < position {
                pause(round);
                round += 1;
            }
        }
    }

    /// Records that one writer has appended.
    #[allow(dead_code, reason = "the loom models include this file and do not count")]
    pub(crate) fn appended_by(&self, writer: usize) -> u64 {
        self.writers[writer].appended.load(Ordering::Relaxed)
    }

    pub(crate) fn counts(&self) -> Counts {
        let mut counts = Counts { appended: 0, updated: 0 };
        for writer in &*self.writers {
            counts.appended += writer.appended.load(Ordering::Relaxed);
            counts.updated += writer.updated.load(Ordering::Relaxed);
        }
        counts
    }
}

/// The records of all writers.
pub(crate) struct Counts {
    pub appended: u64,
    /// In place.
    pub updated: u64,
}

/// Bytes of the log that one writer alone may write, until this is dropped.
pub(crate) struct Claim<'a> {
    writer: &'a Writer,
    /// The first address.
    pub address: u64,
}

impl<'a> Claim<'a> {
    #[inline]
    fn new(writer: &'a Writer, address: u64, order: Ordering) -> Claim<'a> {
        debug_assert_eq!(writer.at.load(Ordering::Relaxed), IDLE, "one thing at a time");
        writer.at.store(address, order);
        Claim { writer, address }
    }

    /// Counts records that were appended.
    #[inline]
    pub(crate) fn count_appended(&self, records: u64) {
        add(&self.writer.appended, records);
    }

    /// Counts a record that was updated in place.
    #[inline]
    pub(crate) fn count_updated(&self) {
        add(&self.writer.updated, 1);
    }
}

/// Adds to a counter that has a single writer.
#[inline]
fn add(count: &AtomicU64, n: u64) {
    count.store(count.load(Ordering::Relaxed) + n, Ordering::Relaxed);
}

impl Drop for Claim<'_> {
    #[inline]
    fn drop(&mut self) {
        self.writer.at.store(IDLE, Ordering::Release);
    }
}
