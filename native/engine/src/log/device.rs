//! What the log's writes show about the disk, and what follows from it: how many frames are in
//! flight, and how fast background work may go.
//!
//! A network volume has three limits. Each write takes about a millisecond, but writes overlap
//! freely until they meet a limit on operations or on bytes per second. From then on they queue, so
//! a latency above the lowest recent one means that the volume is saturated.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::{RateLimit, time};

/// From this latency on, overlapping frames gain more than handing them to another thread costs.
const SLOW_WRITE: Duration = Duration::from_micros(400);
/// A disk that syncs faster than this is memory, on which nothing has to take turns.
const MIN_DEVICE_WRITE: Duration = Duration::from_micros(15);
/// A third frame removes most of the wait for the previous write. A fourth would use up the
/// operations of a common volume.
const MAX_DEPTH: usize = 3;
/// A disk is slow from this score on, which is half of the highest. A fast write takes off more than
/// a slow one adds.
const SLOW_SCORE: u32 = 8;
const FAST_WRITE_SCORE: u32 = 4;
/// The weight of a new sample in the average is one divided by this.
const AVERAGE_DIVISOR: u32 = 16;
/// With each write after a pause, the lowest latency grows by itself divided by this, to follow a
/// changed disk.
const AGING_DIVISOR: u32 = 256;
/// Commits and cold reads count as going on for this long after the last one.
const ACTIVE: Duration = Duration::from_millis(200);
/// The period over which rates are measured.
const WINDOW: Duration = Duration::from_secs(1);
/// Bounds of the rate of background work, in bytes per second.
const MIN_BACKGROUND_RATE: u64 = 8 << 20;
const MAX_BACKGROUND_RATE: u64 = 256 << 20;
/// That rate grows by this much in each second for which it has delayed work. A volume allows short
/// bursts, so faster growth would be far beyond its limit when the first commit queues.
const BACKGROUND_RATE_GROWTH: u64 = 32 << 20;
/// A fast disk has these three rates multiplied by this.
const FAST_DISK_FACTOR: u64 = 8;
/// With this, urgent work reads and writes at least twice as fast as the log grows.
const URGENT_FACTOR: u64 = 4;
/// On common volumes, operations of this average size meet both limits at once.
const BALANCED_OPERATION_BYTES: u64 = 32 << 10;

/// The measurements of one store's disk.
#[derive(Default)]
pub(crate) struct Device(Mutex<State>, ColdReads);

/// Statistics that every cold read changes, and that are therefore outside the lock.
#[derive(Default)]
struct ColdReads {
    first_at: OnceLock<Instant>,
    /// The time of the last one, counted from the first.
    last_ns: AtomicU64,
    /// Their number in the current window.
    count: AtomicU64,
}

impl ColdReads {
    fn last_at(&self) -> Option<Instant> {
        Some(*self.first_at.get()? + Duration::from_nanos(self.last_ns.load(Relaxed)))
    }
}

#[derive(Default)]
struct State {
    lowest: Duration,
    /// Rises with each slow write and falls with each fast one, so that no outlier decides.
    slow_score: u32,
    average: Duration,
    written_at: Option<Instant>,
    /// When the current window began, its traffic, and that of the one before.
    window_began: Option<Instant>,
    current: Traffic,
    previous: Traffic,
    background_rate: u64,
    background: Option<RateLimit>,
}

#[derive(Clone, Copy, Default)]
struct Traffic {
    /// Writes of frames, their bytes and their total latency.
    writes: u32,
    log_bytes: u64,
    waited: Duration,
    /// Other operations, and their bytes as far as they are known.
    operations: u64,
    bytes: u64,
}

/// The disk's figures for operators.
pub(crate) struct DeviceReport {
    pub lowest: Duration,
    pub average: Duration,
    /// `none`, `latency`, `operations` or `bandwidth`.
    pub limit: &'static str,
}

fn is_active(last: Option<Instant>) -> bool {
    last.is_some_and(|at| time::since(at) < ACTIVE)
}

impl State {
    fn is_slow(&self) -> bool {
        self.slow_score >= SLOW_SCORE
    }

    fn is_queueing(&self, latency: Duration) -> bool {
        latency > self.lowest + (self.lowest / 2).max(SLOW_WRITE)
    }

    fn roll_window(&mut self, now: Instant, reads: &ColdReads) {
        let age = now.saturating_duration_since(*self.window_began.get_or_insert(now));
        if age >= WINDOW {
            self.current.operations += reads.count.swap(0, Relaxed);
            let ended = std::mem::take(&mut self.current);
            self.previous = if age < 2 * WINDOW { ended } else { Traffic::default() };
            self.window_began = Some(now);
        }
    }
}

impl Device {
    /// Notes a durable write of frames that has just ended, and returns its duration.
    pub(super) fn note_write(&self, bytes: u64, began: Instant) -> Duration {
        let now = time::now();
        let took = now.saturating_duration_since(began);
        let state = &mut *self.0.lock();
        if state.written_at.is_none() {
            state.lowest = took;
            state.average = took;
        }
        if took < SLOW_WRITE {
            state.slow_score = state.slow_score.saturating_sub(FAST_WRITE_SCORE);
        } else if state.lowest >= SLOW_WRITE / 2 {
            // Otherwise a fast disk is only busy.
            state.slow_score = (state.slow_score + 1).min(2 * SLOW_SCORE);
        }
        // Only after a pause does a write show the disk itself, and not its queue.
        let is_fresh = state.written_at.is_some_and(|at| began > at + took);
        let aging = if is_fresh { state.lowest / AGING_DIVISOR } else { Duration::ZERO };
        state.lowest = took.min(state.lowest + aging);
        // One stall must not space out the frames long after it.
        let sample = took.min(4 * state.average + SLOW_WRITE);
        state.average = state.average - state.average / AVERAGE_DIVISOR + sample / AVERAGE_DIVISOR;
        state.written_at = Some(now);
        state.roll_window(now, &self.1);
        state.current.writes += 1;
        state.current.log_bytes += bytes;
        state.current.waited += took;
        took
    }

    /// Notes that a client waits for a read from the disk.
    pub(crate) fn note_cold_read(&self) {
        let ColdReads { first_at, last_ns, count } = &self.1;
        let now = time::now();
        let since_first = now.saturating_duration_since(*first_at.get_or_init(|| now));
        last_ns.store(since_first.as_nanos() as u64, Relaxed);
        count.fetch_add(1, Relaxed);
    }

    /// How many frames may be in flight.
    pub(super) fn depth(&self) -> usize {
        let state = self.0.lock();
        match state.is_slow() {
            false => 1,
            true if !is_active(self.1.last_at()) => MAX_DEPTH,
            true if state.is_queueing(state.average) => 1,
            true => MAX_DEPTH - 1,
        }
    }

    /// How long a write takes now.
    pub(super) fn latency(&self) -> Duration {
        self.0.lock().average
    }

    /// Whether background work has to go in small steps, because commits share the disk with it. If
    /// no reply `awaits_commits`, they only have to keep up, which they do on a fast disk.
    pub(super) fn is_contended(&self, awaits_commits: bool) -> bool {
        let state = self.0.lock();
        let is_delayed = state.is_slow() || awaits_commits && state.lowest >= MIN_DEVICE_WRITE;
        is_delayed && is_active(state.written_at)
    }

    /// The bytes that the log has written in the last whole second.
    pub(super) fn log_rate(&self) -> u64 {
        self.0.lock().previous.log_bytes
    }

    /// Accounts for a background step of `bytes`, and returns how long it should wait first. The
    /// rate falls while commits queue, but not below half of the log's own: work that frees space
    /// or shortens recovery must keep up with it. Urgent work gets a multiple of that minimum.
    pub(super) fn pace(&self, bytes: u64, is_urgent: bool) -> Duration {
        let now = time::now();
        let state = &mut *self.0.lock();
        state.current.operations += 1;
        state.current.bytes += bytes;
        let rate = state.background_rate;
        // Steps that cannot wait leave only a short debt to the others.
        let due = state.background.map_or(now, |it| it.due(rate).clamp(now, now + ACTIVE / 4));
        state.background = Some(RateLimit::new(due, bytes));
        let factor = if state.is_slow() { 1 } else { FAST_DISK_FACTOR };
        let rate = if state.is_queueing(state.average) {
            rate / 8 * 7
        } else if due > now {
            rate + bytes * factor * BACKGROUND_RATE_GROWTH / rate
        } else {
            rate
        };
        let rate = rate.min(factor * MAX_BACKGROUND_RATE);
        let minimum = (factor * MIN_BACKGROUND_RATE).max(state.previous.log_bytes / 2);
        state.background_rate = rate.max(if is_urgent { URGENT_FACTOR * minimum } else { minimum });
        due - now
    }

    /// What has limited commits in the last second.
    pub(crate) fn report(&self) -> DeviceReport {
        let state = &mut *self.0.lock();
        state.roll_window(time::now(), &self.1);
        let Traffic { writes, log_bytes, waited, operations, bytes } = state.previous;
        let average = waited.checked_div(writes).unwrap_or_default();
        let limit = if waited < WINDOW / 2 {
            "none"
        } else if !state.is_queueing(average) {
            "latency"
        } else if log_bytes + bytes < (u64::from(writes) + operations) * BALANCED_OPERATION_BYTES {
            "operations"
        } else {
            "bandwidth"
        };
        DeviceReport { lowest: state.lowest, average, limit }
    }
}

#[cfg(test)]
mod tests {
    use ferric_runtime::sim::Simulation;
    use ferric_runtime::thread;

    use super::*;

    fn write(device: &Device, count: u32, bytes: u64, micros: u64) {
        for _ in 0..count {
            let began = time::now();
            thread::sleep(Duration::from_micros(micros));
            device.note_write(bytes, began);
        }
    }

    #[test]
    fn frames_overlap_only_on_a_slow_disk_and_leave_operations_to_cold_reads() {
        let _simulation = Simulation::start(1);
        let fast = Device::default();
        write(&fast, 50, 4096, 150);
        write(&fast, 50, 1 << 20, 5_000);
        assert_eq!(fast.depth(), 1);
        let slow = Device::default();
        write(&slow, 50, 4096, 1_000);
        assert_eq!(slow.depth(), 3);
        slow.note_cold_read();
        assert_eq!(slow.depth(), 2);
        write(&slow, 20, 4096, 3_000);
        assert_eq!(slow.depth(), 1);
        write(&slow, 300, 4096, 1_000);
        assert_eq!(slow.depth(), 3);
    }

    #[test]
    fn the_report_names_the_limit() {
        let _simulation = Simulation::start(1);
        let device = Device::default();
        for (bytes, micros, limit) in
            [(4096, 1_000, "latency"), (4096, 4_000, "operations"), (1 << 20, 8_000, "bandwidth")]
        {
            write(&device, (2_100_000 / micros) as u32, bytes, micros);
            assert_eq!(device.report().limit, limit);
        }
        thread::sleep(2 * WINDOW);
        assert_eq!(device.report().limit, "none");
    }

    #[test]
    fn occasional_steps_do_not_raise_the_background_rate() {
        let _simulation = Simulation::start(1);
        let device = Device::default();
        for _ in 0..20 {
            write(&device, 256, 4096, 1_000);
            device.pace(1 << 20, false);
        }
        assert_eq!(device.0.lock().background_rate, MIN_BACKGROUND_RATE);
    }

    #[test]
    fn urgent_work_is_paced_but_outruns_the_log() {
        let _simulation = Simulation::start(1);
        let device = Device::default();
        write(&device, 50, 4096, 1_000);
        write(&device, 300, 1 << 20, 10_000);
        device.pace(1 << 20, true);
        let pause = device.pace(1 << 20, true);
        assert!((4_900..=5_100).contains(&pause.as_micros()), "{pause:?}");
    }

    #[test]
    fn background_work_backs_off_while_commits_queue_but_never_stops() {
        let _simulation = Simulation::start(1);
        let device = Device::default();
        let rate_after = |micros| {
            write(&device, 50, 4096, micros);
            (0..1_000).for_each(|_| thread::sleep(device.pace(256 << 10, false)));
            device.0.lock().background_rate
        };
        assert!(rate_after(1_000) > 100 << 20);
        assert_eq!(rate_after(3_000), MIN_BACKGROUND_RATE);
        assert!(!device.is_contended(true), "the commits have ended");
    }

    #[test]
    fn background_work_also_yields_on_a_fast_disk_if_replies_wait_for_it() {
        let _simulation = Simulation::start(1);
        let contention = |micros| {
            let device = Device::default();
            write(&device, 50, 4096, micros);
            [true, false].map(|awaits_commits| device.is_contended(awaits_commits))
        };
        assert_eq!([5, 150, 1_000].map(contention), [[false, false], [true, false], [true, true]]);
    }
}
