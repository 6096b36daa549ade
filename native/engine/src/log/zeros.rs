//! Decides when zeros are written ahead of the log. Arithmetic only.
//!
//! A segment's file is only allocated, so the first write to a block also syncs the file system's
//! journal: three operations of the device instead of one. Zeros pay that once for many frames, but
//! write each byte twice. They are therefore written only while frames are small.

use std::ops::Range;

use crate::base::tuning::Tuning;

/// Up to this average size of frames, zeros cost the disk less than the journal does.
pub(super) const SMALL_FRAME_BYTES: u64 = 64 << 10;
/// The same if frames have to wait while the zeros are written.
const SMALL_WAITING_FRAME_BYTES: u64 = 32 << 10;
/// A larger frame counts as this size, so that a bulk load is forgotten after some thirty commits.
const MAX_COUNTED_BYTES: u64 = 512 << 10;
/// The weight of a frame in the average is one divided by this.
const AVERAGE_DIVISOR: u64 = 16;

#[derive(Default)]
pub(super) struct Zeros {
    /// The address up to which zeros have been written, or tried.
    end: u64,
    frames: u32,
    average_bytes: u64,
}

impl Zeros {
    /// The addresses to fill when the `frame` is written, in a file that ends at `limit`.
    pub(super) fn next(
        &mut self,
        frame: &Range<u64>,
        limit: u64,
        is_queued: bool,
        tuning: &Tuning,
    ) -> Option<Range<u64>> {
        let counted = (frame.end - frame.start).min(MAX_COUNTED_BYTES);
        self.average_bytes =
            (self.average_bytes * (AVERAGE_DIVISOR - 1) + counted) / AVERAGE_DIVISOR;
        self.frames = self.frames.saturating_add(1);
        let small = if is_queued { SMALL_FRAME_BYTES } else { SMALL_WAITING_FRAME_BYTES };
        // Queued zeros stay a step ahead, so that no frame has to wait for them.
        let lead = if is_queued { tuning.fill_bytes } else { 0 };
        let start = self.end.max(frame.end);
        let is_due = self.frames >= tuning.frames_before_fill
            && self.average_bytes <= small
            && start <= frame.end + lead
            && start < limit;
        is_due.then(|| {
            self.end = limit.min(start + tuning.fill_bytes);
            start..self.end
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_frames_get_zeros_whatever_came_before() {
        for is_queued in [false, true] {
            let mut zeros = Zeros::default();
            let mut end = 0;
            // How many frames lacked zeros, and how many bytes of zeros were written.
            let mut write = |frames: u32, len: u64| {
                (0..frames).fold((0, 0), |(lacking, bytes), _| {
                    end += len;
                    let lacks = u32::from(end > zeros.end);
                    let next =
                        zeros.next(&(end - len..end), u64::MAX, is_queued, &Tuning::default());
                    assert!(next.as_ref().is_none_or(|it| it.start >= end));
                    (lacking + lacks, bytes + next.map_or(0, |it| it.end - it.start))
                })
            };
            assert_eq!(write(100, 4 << 20), (100, 0));
            assert!(write(100, 4096).0 < 50);
            assert_eq!(write(2_560, 4096), (0, 10 << 20));
        }
    }
}
