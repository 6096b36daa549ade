//! The latency that clients see: from the arrival of a request to its reply.
//!
//! A request is what a client has sent at once, which may be a pipeline. Only the transport knows
//! when it has arrived and when its replies leave, so each one keeps a [`RequestTimer`] for a client.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_runtime::time::{self, Tick};

use super::{BUCKETS, bucket_of, by_octave};
use crate::base::control::Control;
use crate::base::progress::{Next, Progress, RequestKind};
use crate::base::striped::Striped;

/// Follows one client's request through the calls of the executor.
#[derive(Default)]
pub struct RequestTimer {
    /// `None` between requests, and during one that is not timed.
    arrived: Option<Tick>,
    kind: RequestKind,
    has_replies: bool,
    executing_ns: u64,
    reading_ns: u64,
    committing_ns: u64,
    /// What a command has stopped for, and when, counted from the arrival.
    stop: Option<(Awaited, u64)>,
}

#[derive(Clone, Copy)]
enum Awaited {
    ColdKey,
    /// Space in the log, or the leader to which a write has been forwarded.
    Commit,
}

/// A request whose commands have all run.
#[derive(Clone, Copy, Debug)]
pub struct ExecutedRequest {
    arrived: Tick,
    is_write: bool,
    /// The time from the arrival to the end of the last command, and three of its parts.
    elapsed_ns: u64,
    executing_ns: u64,
    reading_ns: u64,
    committing_ns: u64,
}

impl RequestTimer {
    /// Notes input. It begins a request, unless an earlier one is unfinished.
    #[inline]
    pub fn note_arrival(&mut self, at: Tick) {
        self.arrived.get_or_insert(at);
    }

    /// Notes a call of the executor, and returns the request if that call has finished it.
    #[inline]
    pub fn note_call(&mut self, progress: &Progress, has_replies: bool) -> Option<ExecutedRequest> {
        let arrived = self.arrived?;
        let began = progress.began.unwrap_or_else(time::tick);
        let began_ns = began.nanos_since(arrived);
        let took_ns = u64::try_from(progress.took.as_nanos()).unwrap_or(0);
        match self.stop.take() {
            None => {}
            Some((Awaited::ColdKey, at)) => self.reading_ns += began_ns.saturating_sub(at),
            Some((Awaited::Commit, at)) => self.committing_ns += began_ns.saturating_sub(at),
        }
        self.executing_ns += took_ns;
        self.kind = self.kind.max(progress.kind);
        self.has_replies |= has_replies;
        let awaited = match progress.next {
            Next::Read | Next::Control(Control::Close | Control::Shutdown { .. }) => {
                return self.finish(arrived, began_ns + took_ns);
            }
            Next::Cold => Awaited::ColdKey,
            Next::Busy => Awaited::Commit,
            Next::Waiting if self.kind == RequestKind::Write => Awaited::Commit,
            Next::Again | Next::Long | Next::Waiting | Next::Control(_) => return None,
        };
        self.stop = Some((awaited, began_ns + took_ns));
        None
    }

    #[inline]
    fn finish(&mut self, arrived: Tick, elapsed_ns: u64) -> Option<ExecutedRequest> {
        let RequestTimer { kind, has_replies, executing_ns, reading_ns, committing_ns, .. } =
            std::mem::take(self);
        // Without a reply, the rest of a command has yet to arrive.
        (has_replies && kind != RequestKind::Wait).then_some(ExecutedRequest {
            arrived,
            is_write: kind == RequestKind::Write,
            elapsed_ns,
            executing_ns,
            reading_ns,
            committing_ns,
        })
    }
}

struct Counters {
    buckets: [AtomicU64; BUCKETS],
    total_ns: AtomicU64,
    executing_ns: AtomicU64,
    reading_ns: AtomicU64,
    committing_ns: AtomicU64,
}

impl Default for Counters {
    fn default() -> Counters {
        Counters {
            buckets: [const { AtomicU64::new(0) }; BUCKETS],
            total_ns: AtomicU64::new(0),
            executing_ns: AtomicU64::new(0),
            reading_ns: AtomicU64::new(0),
            committing_ns: AtomicU64::new(0),
        }
    }
}

/// The histograms of reads and of writes. Most threads serve no client, and allocate none.
#[derive(Default)]
pub struct RequestLatency(Striped<OnceLock<Box<[Counters; 2]>>>);

/// The reads, or the writes, since the start or CONFIG RESETSTAT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestSummary {
    /// As for [`super::Stats::latency`].
    pub buckets: Vec<(Option<u64>, u64)>,
    /// The sum of their latencies. Three of its parts follow.
    pub total: Duration,
    /// Running commands.
    pub executing: Duration,
    /// Waiting for cold keys.
    pub reading: Duration,
    /// Waiting for the log, or for the leader.
    pub committing: Duration,
}

impl RequestLatency {
    /// Counts a request whose replies did not have to wait for the log.
    #[inline]
    pub fn note_answered(&self, request: ExecutedRequest) {
        self.add(request, request.elapsed_ns);
    }

    /// Counts a request whose replies the log has released at this time.
    pub fn note_committed(&self, request: ExecutedRequest, now: Tick) {
        let total_ns = now.nanos_since(request.arrived).max(request.elapsed_ns);
        let committing_ns = request.committing_ns + total_ns - request.elapsed_ns;
        self.add(ExecutedRequest { committing_ns, ..request }, total_ns);
    }

    #[inline]
    fn add(&self, request: ExecutedRequest, total_ns: u64) {
        let counters = &self.0.own().get_or_init(Box::default)[usize::from(request.is_write)];
        counters.buckets[bucket_of(total_ns)].fetch_add(1, Relaxed);
        counters.total_ns.fetch_add(total_ns, Relaxed);
        counters.executing_ns.fetch_add(request.executing_ns, Relaxed);
        if request.reading_ns > 0 {
            counters.reading_ns.fetch_add(request.reading_ns, Relaxed);
        }
        if request.committing_ns > 0 {
            counters.committing_ns.fetch_add(request.committing_ns, Relaxed);
        }
    }

    /// The requests that have written nothing.
    pub fn reads(&self) -> RequestSummary {
        self.summary(false)
    }

    /// The requests with at least one write.
    pub fn writes(&self) -> RequestSummary {
        self.summary(true)
    }

    fn summary(&self, is_write: bool) -> RequestSummary {
        let sum = |counter: &dyn Fn(&Counters) -> &AtomicU64| -> u64 {
            self.in_use().map(|kinds| counter(&kinds[usize::from(is_write)]).load(Relaxed)).sum()
        };
        RequestSummary {
            buckets: by_octave(std::array::from_fn(|bucket| sum(&|it| &it.buckets[bucket]))),
            total: Duration::from_nanos(sum(&|it| &it.total_ns)),
            executing: Duration::from_nanos(sum(&|it| &it.executing_ns)),
            reading: Duration::from_nanos(sum(&|it| &it.reading_ns)),
            committing: Duration::from_nanos(sum(&|it| &it.committing_ns)),
        }
    }

    fn in_use(&self) -> impl Iterator<Item = &[Counters; 2]> {
        self.0.all().filter_map(|counters| Some(&**counters.get()?))
    }

    pub(super) fn reset(&self) {
        for it in self.in_use().flatten() {
            let sums = [&it.total_ns, &it.executing_ns, &it.reading_ns, &it.committing_ns];
            sums.into_iter().chain(&it.buckets).for_each(|counter| counter.store(0, Relaxed));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Scene {
        start: Tick,
        timer: RequestTimer,
        latency: RequestLatency,
    }

    fn micros(count: u64) -> Duration {
        Duration::from_micros(count)
    }

    impl Scene {
        fn new() -> Scene {
            let (timer, latency) = Default::default();
            let mut scene = Scene { start: time::tick(), timer, latency };
            scene.timer.note_arrival(scene.start);
            scene
        }

        /// A call that takes 10 µs.
        fn call(&mut self, at_us: u64, kind: RequestKind, next: Next) -> Option<ExecutedRequest> {
            let (began, has_replies) = (Some(self.start + micros(at_us)), next == Next::Read);
            let progress = Progress { began, took: micros(10), kind, ..Progress::of(next) };
            self.timer.note_call(&progress, has_replies)
        }
    }

    #[test]
    fn a_write_of_a_cold_key_is_one_request_with_three_parts() {
        let mut scene = Scene::new();
        assert!(scene.call(5, RequestKind::Read, Next::Cold).is_none());
        scene.timer.note_arrival(scene.start + micros(50));
        let request = scene.call(215, RequestKind::Write, Next::Read).expect("finished");
        scene.latency.note_committed(request, scene.start + micros(3_000));

        let RequestSummary { buckets, total, executing, reading, committing } =
            scene.latency.writes();
        assert_eq!([total, executing, reading, committing], [3_000, 20, 200, 2_775].map(micros));
        let counted: Vec<_> = buckets.into_iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(counted, [(Some(4_096), 1)]);
        assert_eq!(scene.latency.reads().total, Duration::ZERO);
        scene.latency.reset();
        assert_eq!(scene.latency.writes(), scene.latency.reads());
    }

    #[test]
    fn a_wait_counts_unless_the_client_has_asked_for_it() {
        let blocks = Next::Control(Control::Block(None));
        for (kind, next, times) in [
            (RequestKind::Wait, blocks.clone(), None),
            (RequestKind::Wait, Next::Waiting, None),
            // A pause, and a forwarded write.
            (RequestKind::Read, blocks, Some([9_010, 0])),
            (RequestKind::Write, Next::Waiting, Some([9_010, 8_990])),
        ] {
            let mut scene = Scene::new();
            assert!(scene.call(0, kind, next).is_none());
            scene.timer.note_arrival(scene.start + micros(9_000));
            let request = scene.call(9_000, RequestKind::Write, Next::Read);
            assert_eq!(request.map(|it| [it.elapsed_ns / 1_000, it.committing_ns / 1_000]), times);
        }
    }

    #[test]
    fn a_request_begins_with_the_end_of_its_command() {
        let mut scene = Scene::new();
        assert!(scene.timer.note_call(&Progress::of(Next::Read), false).is_none());
        scene.timer.note_arrival(scene.start + micros(9_000));
        let request = scene.call(9_002, RequestKind::Read, Next::Read).expect("finished");
        scene.latency.note_answered(request);
        assert_eq!(scene.latency.reads().total, micros(12));
    }
}
