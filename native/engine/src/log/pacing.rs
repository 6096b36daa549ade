//! Makes a leader's frames larger while its cluster is congested.
//!
//! Each frame costs every node a sync and several messages. A leader that seals one as soon as its
//! own disk is free takes only the writes of one sync's time, and keeps busy nodes busy with small
//! frames. So it holds the next frame until the last one is committed and, if that had many
//! writers, until most of them have had the chance to write again.
//!
//! The hold is limited by how long frames have recently queued: by how much the average commit has
//! been slower than the fastest. A long network path delays all commits alike, and causes no hold.
//! An idle cluster has no frame to wait for.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::time;

use crate::Lsn;

/// A frame is held for at most this multiple of the queueing time, and for at most `MAX_HOLD`.
const HOLD_FACTOR: u32 = 2;
const MAX_HOLD: Duration = Duration::from_millis(4);
/// With fewer writers in a frame, nothing suggests that they will write again at once.
const MIN_AWAITED_WRITERS: u64 = 4;
/// A frame of this size is not held. Its records cost about as much as the frame itself, and
/// waiting would keep the nodes from working on two frames at once.
const UNHELD_FRAME_BYTES: u64 = 32 << 10;
/// The weight of a new sample in the average is one divided by this.
const AVERAGE_DIVISOR: u32 = 8;
/// With each sample the fastest time grows by itself divided by this, so that a slower path is
/// eventually taken for the normal one.
const AGING_DIVISOR: u32 = 4096;

/// Decides when a leader may seal its next frame.
#[derive(Default)]
pub(super) struct Pacing {
    timing: Mutex<Timing>,
    changed: Condvar,
    /// Counts the batches of commands that have written.
    writers: AtomicU64,
    /// The count that ends the current hold.
    awaited_writers: AtomicU64,
    /// The open frame has reached `UNHELD_FRAME_BYTES`.
    is_frame_large: AtomicBool,
}

#[derive(Default)]
struct Timing {
    /// The end of the frame whose commit is being timed, and when it was sealed.
    timed: Option<(Lsn, Instant)>,
    fastest: Option<Duration>,
    average: Duration,
    /// The count of writers when the last frame was sealed, and how many that frame has.
    writers_before: u64,
    frame_writers: u64,
    hold: Option<Hold>,
}

#[derive(Clone, Copy)]
struct Hold {
    until: Awaited,
    deadline: Instant,
}

#[derive(Clone, Copy)]
enum Awaited {
    Commit(Lsn),
    Writers(u64),
}

impl Timing {
    fn sealed(&mut self, position: Lsn, writers: u64, now: Instant) {
        self.timed.get_or_insert((position, now));
        self.frame_writers = writers - std::mem::replace(&mut self.writers_before, writers);
    }

    fn written(&mut self, position: Lsn, now: Instant) {
        let queued = self.fastest.map_or(Duration::ZERO, |it| self.average.saturating_sub(it));
        let deadline = now + (queued * HOLD_FACTOR).min(MAX_HOLD);
        self.hold = Some(Hold { until: Awaited::Commit(position), deadline });
    }

    fn committed(&mut self, durable: Lsn, writers: u64, now: Instant) {
        if let Some(Hold { until: Awaited::Commit(position), deadline }) = self.hold
            && position <= durable
        {
            let until = Awaited::Writers(writers + self.frame_writers * 3 / 4);
            let has_many = self.frame_writers >= MIN_AWAITED_WRITERS;
            self.hold = has_many.then_some(Hold { until, deadline });
        }
        if let Some((_, sealed_at)) = self.timed.take_if(|(position, _)| *position <= durable) {
            self.add_sample(now.saturating_duration_since(sealed_at));
        }
    }

    fn add_sample(&mut self, took: Duration) {
        let fastest = self.fastest.map_or(took, |it| took.min(it + it / AGING_DIVISOR));
        // One stalled commit must not cause holds long after it.
        let sample = took.min(fastest + MAX_HOLD);
        let average = if self.fastest.is_some() { self.average } else { sample };
        self.average = average - average / AVERAGE_DIVISOR + sample / AVERAGE_DIVISOR;
        self.fastest = Some(fastest);
    }

    fn hold_left(&self, writers: u64, now: Instant) -> Option<Duration> {
        let Hold { until, deadline } = self.hold?;
        let have_come = matches!(until, Awaited::Writers(awaited) if writers >= awaited);
        (!have_come && now < deadline).then(|| deadline - now)
    }
}

impl Pacing {
    fn writers(&self) -> u64 {
        self.writers.load(Ordering::SeqCst)
    }

    fn hold_left(&self, timing: &Timing) -> Option<Duration> {
        let is_large = self.is_frame_large.load(Ordering::SeqCst);
        timing.hold_left(self.writers(), time::now()).filter(|_| !is_large)
    }

    /// Counts a batch of commands that has written, after which the open frame has `frame_bytes`.
    pub(super) fn add_writer(&self, frame_bytes: u64) {
        let writers = self.writers.fetch_add(1, Ordering::SeqCst) + 1;
        let has_become_large =
            frame_bytes >= UNHELD_FRAME_BYTES && !self.is_frame_large.swap(true, Ordering::SeqCst);
        if has_become_large || writers == self.awaited_writers.load(Ordering::SeqCst) {
            // Under the lock, so that a thread which has just found too few is waiting by now.
            let _timing = self.timing.lock();
            self.changed.notify_one();
        }
    }

    /// Notes that the frame which ends at `position` is about to be sent and written.
    pub(super) fn sealed(&self, position: Lsn) {
        self.is_frame_large.store(false, Ordering::SeqCst);
        self.timing.lock().sealed(position, self.writers(), time::now());
    }

    /// Notes that the local disk has that frame. Must precede its commit.
    pub(super) fn written(&self, position: Lsn) {
        self.timing.lock().written(position, time::now());
    }

    pub(super) fn committed(&self, durable: Lsn) {
        let mut timing = self.timing.lock();
        timing.committed(durable, self.writers(), time::now());
        if let Some(Hold { until: Awaited::Writers(awaited), .. }) = timing.hold {
            self.awaited_writers.store(awaited, Ordering::SeqCst);
        }
        if self.hold_left(&timing).is_none() {
            self.changed.notify_one();
        }
    }

    pub(super) fn holds(&self) -> bool {
        self.hold_left(&self.timing.lock()).is_some()
    }

    /// Blocks until the next frame may be sealed.
    pub(super) fn wait(&self) {
        let mut timing = self.timing.lock();
        while let Some(left) = self.hold_left(&timing) {
            self.changed.wait_for(&mut timing, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAST: Lsn = u64::MAX;

    /// Commits frames that take these times, and then writes `LAST` with this many writers.
    fn after(commits_us: impl Iterator<Item = u64>, writers: u64) -> (Timing, Instant) {
        let (mut timing, mut now) = (Timing::default(), time::now());
        for (position, took) in (1..).zip(commits_us) {
            timing.sealed(position, 0, now);
            timing.written(position, now);
            now += Duration::from_micros(took);
            timing.committed(position, 0, now);
        }
        timing.sealed(LAST, writers, now);
        timing.written(LAST, now);
        (timing, now)
    }

    fn hold_after(commits_us: impl Iterator<Item = u64>) -> Duration {
        let (timing, now) = after(commits_us, 1);
        timing.hold_left(1, now).unwrap_or_default()
    }

    fn times(count: usize, microseconds: u64) -> impl Iterator<Item = u64> {
        std::iter::repeat_n(microseconds, count)
    }

    fn congested() -> impl Iterator<Item = u64> {
        times(10, 300).chain(times(100, 1300))
    }

    #[test]
    fn a_long_network_path_causes_no_hold() {
        assert_eq!(hold_after(times(0, 0)), Duration::ZERO);
        assert_eq!(hold_after(times(100, 30_000)), Duration::ZERO);
        assert_eq!(hold_after(times(10, 300).chain(times(30_000, 30_000))), Duration::ZERO);
    }

    #[test]
    fn the_hold_follows_the_queueing_time() {
        let hold = hold_after(congested());
        assert!((1900..=2000).contains(&hold.as_micros()), "{hold:?}");
        assert_eq!(hold_after(times(10, 300).chain(times(100, 50_000))), MAX_HOLD);
        let hold = hold_after(times(10, 300).chain(times(1, 60_000_000)).chain(times(50, 300)));
        assert!(hold < Duration::from_micros(2), "{hold:?}");
    }

    #[test]
    fn a_large_frame_is_not_held() {
        let (mut timing, now) = after(congested(), 20);
        let until = Awaited::Commit(LAST);
        timing.hold = Some(Hold { until, deadline: now + Duration::from_secs(3600) });
        let pacing = Pacing { timing: Mutex::new(timing), ..Pacing::default() };
        pacing.add_writer(UNHELD_FRAME_BYTES - 1);
        assert!(pacing.holds());
        pacing.add_writer(UNHELD_FRAME_BYTES);
        assert!(!pacing.holds());
    }

    #[test]
    fn a_lone_client_is_never_held() {
        let (mut timing, now) = after(congested(), 1);
        timing.committed(LAST, 1, now);
        assert_eq!(timing.hold_left(1, now), None);
    }

    #[test]
    fn a_frame_waits_for_most_writers_of_the_last_one_until_the_deadline() {
        let (mut timing, now) = after(congested(), 20);
        assert!(timing.hold_left(100, now).is_some(), "it is not committed");
        timing.committed(LAST, 25, now);
        assert!(timing.hold_left(39, now).is_some());
        assert_eq!(timing.hold_left(40, now), None);
        assert_eq!(timing.hold_left(25, now + MAX_HOLD), None);
    }
}
