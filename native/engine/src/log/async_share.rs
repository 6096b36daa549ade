//! Limits the part of each frame that goes to writes for which no reply waits.
//!
//! Their clients do not notice a slow disk, so they would fill the log up to its limit, and every
//! awaited write would queue behind all of that. The share follows the time that frames take: it is
//! as large as the disk can write without a long queue.
//!
//! It is counted from the first such write after the committer has taken a frame. However much the
//! other clients write, these therefore get a turn in each frame.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use super::waiters::Waiters;
use super::zeros::SMALL_FRAME_BYTES;
use super::{LARGE_FRAME_BYTES, Log, Waiter};

/// A common volume writes this much within its latency, so less would not shorten a commit.
const MIN_SHARE_BYTES: u64 = 128 << 10;
/// The share while frames are small, and thus show nothing about the disk's bandwidth.
const IDLE_SHARE_BYTES: u64 = 512 << 10;
/// With each frame that is written in time, the share grows by itself divided by this.
const GROWTH_DIVISOR: u64 = 32;
/// A late frame leaves at least this part of the share, since other work may have delayed it.
const MIN_KEPT: f64 = 0.9;
/// A large frame may take this multiple of the lowest latency of such frames, or the minimum. That
/// allows for another file's commit of the journal, which a smaller share would not avoid. Small
/// frames are no measure: with their [zeros](super::zeros), they need a third of the operations.
const LATENCY_FACTOR: f64 = 1.8;
const MIN_TARGET: Duration = Duration::from_millis(3);
/// If a frame near the smallest share is late, that latency grows by itself divided by this.
const AGING_DIVISOR: u32 = 16;
/// A disk that takes no frame for this long has stalled. Waiting then helps no other client.
const STALL_TIME: Duration = Duration::from_millis(200);
/// The value of [`AsyncShare::end`] until the first write of a frame.
const UNUSED: u64 = 0;

pub(super) struct AsyncShare {
    bytes: AtomicU64,
    /// The address from which writers wait for the next frame.
    end: AtomicU64,
    fills_frames: AtomicBool,
    recent: Mutex<Recent>,
    pub waiters: Waiters,
}

/// What the last frames have shown.
struct Recent {
    renewed_at: Instant,
    /// The last frame that was taken had such writes.
    was_used: bool,
    /// The lowest latency of a large frame.
    lowest: Option<Duration>,
    /// Since the last stall, no frame has been written in time. The disk is busy with what has
    /// gathered meanwhile, which must not be taken for another stall.
    is_catching_up: bool,
}

impl AsyncShare {
    pub(super) fn new() -> AsyncShare {
        AsyncShare {
            bytes: IDLE_SHARE_BYTES.into(),
            end: UNUSED.into(),
            fills_frames: false.into(),
            recent: Mutex::new(Recent {
                renewed_at: time::now(),
                was_used: false,
                lowest: None,
                is_catching_up: false,
            }),
            waiters: Waiters::default(),
        }
    }

    /// Whether these writes make the frames large. Such frames should not overlap: each would wait
    /// for the others' commits of the file system's journal, however small the share became.
    pub(super) fn fills_frames(&self) -> bool {
        self.fills_frames.load(Relaxed)
    }

    /// Adapts the share to a write of `bytes`.
    pub(super) fn note_write(&self, bytes: u64, took: Duration) {
        let mut recent = self.recent.lock();
        let is_large = bytes > SMALL_FRAME_BYTES;
        self.fills_frames.store(is_large && recent.was_used, Relaxed);
        let lowest = recent.lowest.map_or(took, |it| it.min(took));
        let target = lowest.mul_f64(LATENCY_FACTOR).max(MIN_TARGET);
        let mut share = self.bytes.load(Relaxed);
        if is_large {
            let is_outdated = took > target && bytes < 2 * MIN_SHARE_BYTES;
            recent.lowest = Some(lowest + lowest / AGING_DIVISOR * u32::from(is_outdated));
        }
        if took <= target {
            recent.is_catching_up &= bytes > 2 * share;
            if share < IDLE_SHARE_BYTES.max(2 * bytes) {
                share += share / GROWTH_DIVISOR;
            }
        } else if bytes >= share / 2 {
            share = (share as f64 * target.div_duration_f64(took).max(MIN_KEPT)) as u64;
        }
        self.bytes.store(share.clamp(MIN_SHARE_BYTES, LARGE_FRAME_BYTES), Relaxed);
    }
}

impl Log {
    /// See [`Engine::has_async_share`](crate::Engine::has_async_share).
    #[inline]
    pub(crate) fn has_async_share(&self) -> bool {
        if !self.defers_syncs() {
            return true;
        }
        let AsyncShare { bytes, end, .. } = &self.async_share;
        let next = self.next_address();
        let begin = |end| (end == UNUSED).then(|| next + bytes.load(Relaxed));
        end.try_update(Relaxed, Relaxed, begin).err().is_none_or(|end| next < end)
    }

    /// See [`Engine::wait_for_async_share`](crate::Engine::wait_for_async_share).
    pub(crate) fn wait_for_async_share(&self, waiter: Waiter) -> Option<Waiter> {
        // Only the committer renews the share, and only when it takes a frame.
        let is_futile = || {
            !self.has_work()
                || self.failure().is_some()
                || self.is_stopping()
                || self.admission.is_stuck()
        };
        let back =
            self.async_share.waiters.add(0, waiter, || self.has_async_share() || is_futile());
        if back.is_none() {
            self.kick_now();
        }
        back
    }

    /// Notes that the committer has taken the open frame.
    pub(super) fn renew_async_share(&self) {
        if self.defers_syncs() {
            let mut recent = self.async_share.recent.lock();
            recent.renewed_at = time::now();
            recent.was_used = self.async_share.end.load(Relaxed) != UNUSED;
            drop(recent);
            self.release_async_writers(UNUSED);
        }
    }

    /// Lets the writers continue without a limit while the disk stalls. Call it periodically.
    pub(crate) fn lift_async_share_if_stalled(&self) {
        if !self.defers_syncs() || self.async_share.waiters.is_empty() {
            return;
        }
        let mut recent = self.async_share.recent.lock();
        if !recent.is_catching_up && time::since(recent.renewed_at) >= STALL_TIME {
            recent.is_catching_up = true;
            drop(recent);
            self.release_async_writers(u64::MAX);
        }
    }

    fn release_async_writers(&self, end: u64) {
        // The lock of the waiters orders this before the check of each one that is not released.
        self.async_share.end.store(end, Relaxed);
        if !self.async_share.waiters.is_empty() {
            self.async_share.waiters.release(self.durable());
            self.notify_waiters_called();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The share in KiB after many full frames, each of which takes `latency` unless the bandwidth
    /// needs longer.
    fn settled_kib(share: &AsyncShare, latency: impl Fn(u32) -> Duration, kib_per_ms: u32) -> u64 {
        for frame in 0..500 {
            let bytes = share.bytes.load(Relaxed);
            share.note_write(bytes, latency(frame).max(MS * (bytes >> 10) as u32 / kib_per_ms));
        }
        share.bytes.load(Relaxed) >> 10
    }

    #[test]
    fn the_share_settles_at_what_the_disk_writes_in_time() {
        let share = AsyncShare::new();
        for (kib_per_ms, expected_kib) in [(500, 2_700), (50, 270), (5_000, 4_096), (5, 270)] {
            let kib = settled_kib(&share, |_| 3 * MS, kib_per_ms);
            assert!(kib.abs_diff(expected_kib) <= expected_kib / 20, "{kib} at {kib_per_ms}");
        }
    }

    #[test]
    fn waits_for_the_journal_do_not_throttle_writers_below_the_bandwidth() {
        let share = AsyncShare::new();
        // A frame that still had zeros.
        share.note_write(MIN_SHARE_BYTES, MS);
        let kib = settled_kib(&share, |frame| if frame % 2 == 0 { 3 * MS } else { 5 * MS }, 128);
        assert!(kib >= 4 * 128, "{kib}");
    }

    #[test]
    fn small_frames_leave_the_share_alone_however_long_they_take() {
        let share = AsyncShare::new();
        share.note_write(MIN_SHARE_BYTES, MS);
        for took in [MS, 1_000 * MS] {
            share.note_write(4096, took);
            assert_eq!(share.bytes.load(Relaxed), IDLE_SHARE_BYTES);
        }
    }
}
