//! Decides when zeros are written ahead of the log. Arithmetic only.
//!
//! A segment's file is only allocated, so the first write to a block also syncs the file system's
//! journal: three operations of the device instead of one. Zeros pay that once for many frames, but
//! write each byte twice. They are therefore written only while frames are small. A frame that
//! arrives behind them has to wait, so their steps are only as long as the log's speed requires.

use std::ops::Range;

use crate::base::tuning::Tuning;
use crate::format::record::frame::BLOCK;

/// Up to this average size of frames, zeros cost the disk less than the journal does.
pub(super) const SMALL_FRAME_BYTES: u64 = 64 << 10;
/// The same if frames have to wait while the zeros are written.
const SMALL_WAITING_FRAME_BYTES: u64 = 32 << 10;
/// A larger frame counts as this size, so that a bulk load is forgotten after some thirty commits.
const MAX_COUNTED_BYTES: u64 = 512 << 10;
/// The weight of a frame in the average is one divided by this.
const AVERAGE_DIVISOR: u64 = 16;
/// The shortest step is the longest divided by this.
const STEP_DIVISOR: u64 = 4;
/// If frames wait for the zeros, one step serves this many of them.
const FRAMES_PER_WAITING_STEP: u64 = 32;

#[derive(Default)]
pub(super) struct Zeros {
    /// The address up to which zeros have been written, or tried.
    end: u64,
    /// The end of the log when they were.
    log_end: u64,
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
        let min_step = (tuning.fill_bytes / STEP_DIVISOR).next_multiple_of(BLOCK);
        // Queued zeros stay ahead, so that no frame has to wait for them.
        let max_lead = if is_queued { tuning.fill_bytes } else { 0 };
        let start = self.end.max(frame.end);
        let lead = start - frame.end;
        let is_due = self.frames >= tuning.frames_before_fill
            && self.average_bytes <= small
            && lead <= max_lead
            && start < limit;
        is_due.then(|| {
            // Only one step is in flight, so it has to gain on what is logged in that time.
            let logged = frame.end.saturating_sub(std::mem::replace(&mut self.log_end, frame.end));
            let wanted = match is_queued {
                true if lead > 0 => (2 * logged).min(max_lead - lead),
                true => 0,
                false => FRAMES_PER_WAITING_STEP * self.average_bytes,
            };
            let step = wanted.max(2 * self.average_bytes).next_multiple_of(BLOCK);
            self.end = limit.min(start + step.clamp(min_step, tuning.fill_bytes));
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
            write(2_000, 4096);
            let (lacking, bytes) = write(2_560, 4096);
            assert!(lacking == 0 && bytes.abs_diff(10 << 20) <= 256 << 10, "{lacking}, {bytes}");
        }
    }

    /// The longest step, and how many frames had to wait, if a step lasts for `frames_per_step`.
    fn steady_state(frame_bytes: u64, frames_per_step: u64) -> (u64, u64) {
        let (mut zeros, mut longest, mut waits) = (Zeros::default(), 0, 0);
        let (mut from, mut lands_at) = (0, 0);
        for number in 0..5_000 {
            let frame = number * frame_bytes..(number + 1) * frame_bytes;
            let is_counted = number > 500;
            if number < lands_at && frame.end <= from {
                continue;
            }
            waits += u64::from(is_counted && (number < lands_at || frame.end > zeros.end));
            if let Some(step) = zeros.next(&frame, u64::MAX, true, &Tuning::default()) {
                (from, lands_at) = (step.start, number + frames_per_step);
                longest = longest.max(if is_counted { step.end - step.start } else { 0 });
            }
        }
        (longest, waits)
    }

    #[test]
    fn steps_are_short_unless_the_log_would_overtake_them() {
        assert_eq!(steady_state(4096, 8), (256 << 10, 0));
        assert_eq!(steady_state(24 << 10, 2), (256 << 10, 0));
        let (longest, waits) = steady_state(32 << 10, 10);
        assert!((320 << 10..=512 << 10).contains(&longest) && waits == 0, "{longest}, {waits}");
    }
}
