//! Lets the file of the open segment start short, so that a small store takes little disk space.
//!
//! The file is extended to stay at least twice as long as its frames, until it is as long as the
//! segment. The disk budget counts the missing part as taken, as far as there is space for it.

use std::io::Result;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_io::{File, is_full};

use super::Files;

/// After the disk had no space for a longer file, this much is logged before the next attempt.
const RETRY_BYTES: u64 = 256 << 10;

/// What the open segment's file lacks. Only the holder of the committer changes it.
#[derive(Default)]
pub(crate) struct Growth {
    /// Changed under the lock of [`Files::allocated_end`].
    missing_bytes: AtomicU64,
    /// The file is extended when its frames pass this offset.
    due_at: AtomicU64,
    /// Set by maintenance while the store has little live data and is written slowly.
    is_dormant: AtomicBool,
}

impl Growth {
    /// Bytes of the open segment that its file does not cover yet.
    pub(crate) fn missing_bytes(&self) -> u64 {
        self.missing_bytes.load(Ordering::Relaxed)
    }

    /// Whether the file has to be extended for frames up to the offset `end`.
    pub(super) fn is_due(&self, end: u64) -> bool {
        self.missing_bytes() > 0 && end > self.due_at.load(Ordering::Relaxed)
    }

    /// Makes the next segment's file begin short, whatever the log was like before.
    pub(crate) fn set_dormant(&self, is_dormant: bool) {
        self.is_dormant.store(is_dormant, Ordering::Relaxed);
    }

    pub(crate) fn is_dormant(&self) -> bool {
        self.is_dormant.load(Ordering::Relaxed)
    }

    /// Notes that a segment of `segment_bytes` has a file of `file_bytes`.
    pub(crate) fn begin(&self, file_bytes: u64, segment_bytes: u64) {
        self.missing_bytes.store(segment_bytes.saturating_sub(file_bytes), Ordering::Relaxed);
        self.due_at.store(file_bytes / 2, Ordering::Relaxed);
    }
}

impl Files {
    /// The length with which the next segment's file begins. `previous_end` is where the frames of
    /// the segment before it end, or 0. A store that has filled that one gets a whole file, unless
    /// it is dormant.
    pub(super) fn initial_len(&self, span: u32, previous_end: u64) -> u64 {
        let size = 1 << self.shift;
        let previous_bytes = previous_end.saturating_sub(1) % size;
        let is_small =
            self.growth.is_dormant() || previous_bytes < size / 4 && self.held_bytes() == 0;
        if span == 1 && is_small {
            self.tuning.initial_file_bytes.min(size)
        } else {
            u64::from(span) << self.shift
        }
    }

    /// Extends the file of the open segment `id` if frames up to the offset `end` need that.
    /// Without space for it, each frame takes its own space when it is written.
    pub(super) fn grow_segment(&self, file: &dyn File, id: u64, span: u32, end: u64) -> Result<()> {
        let growth = &self.growth;
        if !growth.is_due(end) {
            return Ok(());
        }
        let segment_bytes = u64::from(span) << self.shift;
        let len =
            (2 * end).next_power_of_two().max(self.tuning.initial_file_bytes).min(segment_bytes);
        let allocation = self.allocated_end.lock();
        let allocated = file.allocate(len);
        let file_bytes = file.len()?;
        growth.begin(file_bytes, segment_bytes);
        drop(allocation);
        match allocated.and_then(|()| file.sync_data()) {
            Ok(()) => self.record_newest_segment(id, file_bytes),
            Err(error) if is_full(&error) => {
                self.note_refusal(&error, len.saturating_sub(file_bytes));
                growth.due_at.store(end + RETRY_BYTES, Ordering::Relaxed);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}
