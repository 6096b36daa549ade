//! Decides whether the file of the next segment is filled with zeros in advance.
//!
//! That spares each sync the metadata update for new blocks, but writes every byte of the log twice.

use std::sync::atomic::Ordering::Relaxed;

use crate::log::counters::Counters;

/// Above this average frame size in bytes, the update costs the disk less than the zeros.
const LARGE_FRAME_BYTES: u64 = 96 << 10;
/// The same while most of the log is pages and bases, for which no client waits.
const LARGE_BACKGROUND_FRAME_BYTES: u64 = 16 << 10;
/// A window ends after this many frames, or after a segment's bytes.
const WINDOW_FRAMES: u64 = 256;

/// What the log has written.
#[derive(Clone, Copy, Default)]
pub(super) struct Written {
    frames: u64,
    bytes: u64,
    background_bytes: u64,
}

impl Written {
    pub(super) fn of(counters: &Counters) -> Written {
        Written {
            frames: counters.groups.load(Relaxed),
            bytes: counters.group_bytes.load(Relaxed),
            background_bytes: counters.page_bytes.load(Relaxed) + counters.base_bytes.load(Relaxed),
        }
    }

    fn has_large_frames_since(self, earlier: Written) -> bool {
        let bytes = self.bytes - earlier.bytes;
        let is_background = 2 * (self.background_bytes - earlier.background_bytes) > bytes;
        let large = if is_background { LARGE_BACKGROUND_FRAME_BYTES } else { LARGE_FRAME_BYTES };
        bytes > (self.frames - earlier.frames) * large
    }
}

/// Judges by the last round, and by a longer window that a pause does not end.
#[derive(Default)]
pub(super) struct SparePolicy {
    last_round: Written,
    window_start: Written,
    had_large_frames: bool,
}

impl SparePolicy {
    /// To be called once per round.
    pub(super) fn wants_zeros(&mut self, now: Written, segment_size: u64) -> bool {
        let start = self.window_start;
        if now.frames - start.frames >= WINDOW_FRAMES || now.bytes - start.bytes >= segment_size {
            (self.had_large_frames, self.window_start) = (now.has_large_frames_since(start), now);
        }
        let last_round = std::mem::replace(&mut self.last_round, now);
        !self.had_large_frames && !now.has_large_frames_since(last_round)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_and_large_frames_get_no_zeros_until_small_frames_return() {
        let (mut policy, mut written) = (SparePolicy::default(), Written::default());
        let mut round = |frames: u64, frame_bytes: u64, background_percent: u64| {
            written.frames += frames;
            written.bytes += frames * frame_bytes;
            written.background_bytes += frames * frame_bytes * background_percent / 100;
            policy.wants_zeros(written, 1 << 20)
        };
        assert!(round(300, 64 << 10, 0));
        assert!(!round(20, 64 << 10, 80));
        assert!(!round(0, 0, 0), "a pause");
        assert!(round(300, 4 << 10, 0));
        assert!(!round(10, 200 << 10, 0));
        assert!(!round(1, 4 << 10, 0));
    }
}
