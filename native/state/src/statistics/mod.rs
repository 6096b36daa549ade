//! Counters of the command layer, for INFO, the metrics exporter and CONFIG RESETSTAT.
//!
//! All counters are relaxed atomics: each is exact, but two of them read together need not belong
//! to the same instant.

mod hot_keys;
pub mod key_profile;
pub mod latency;
pub mod monitors;
pub mod observation;
pub mod requests;
pub mod slowlog;
mod threads;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferric_commands::table;
use ferric_runtime::sync::Mutex;

use crate::base::striped::Striped;
use requests::RequestLatency;

/// Number of latency buckets: four to an octave from 1 µs to 2²² µs (4 s), one below, one above.
pub const BUCKETS: usize = 22 * 4 + 2;

/// Maximum kinds of errors that are counted by name. The kind is an error's first word, which can
/// be arbitrary, since some errors quote the client.
const MAX_ERROR_KINDS: usize = 128;

/// Maximum bytes of a kind's name; scripts can return arbitrary errors.
const MAX_KIND_BYTES: usize = 31;

/// The number of samples for the recent rates, and their interval in milliseconds.
const RATE_SAMPLES: usize = 16;
const RATE_INTERVAL_MS: u64 = 100;

/// An error's first word, sanitized for a line of INFO; `ERR` if it has no usable one.
fn kind_of(text: &[u8]) -> Cow<'_, str> {
    let end = text.iter().take(MAX_KIND_BYTES + 1).position(|&byte| byte == b' ');
    let Some(word) = end.map(|end| &text[..end]) else { return "ERR".into() };
    let word = String::from_utf8_lossy(word);
    let breaks_lines = |c: char| c.is_control() || matches!(c, '#' | ':');
    if word.contains(breaks_lines) { word.replace(breaks_lines, "_").into() } else { word }
}

/// The bucket of a duration.
#[inline]
fn bucket_of(nanos: u64) -> usize {
    // In units of 1/4 µs, so that an octave's four steps are its two bits below the leading one.
    let quarters = nanos / 250;
    if quarters < 4 {
        return 0;
    }
    let octave = quarters.ilog2() - 2;
    let step = (quarters >> octave) as usize - 4;
    (1 + octave as usize * 4 + step).min(BUCKETS - 1)
}

/// The buckets by the power of two, in microseconds, that bounds them.
fn octaves(buckets: &[u64; BUCKETS]) -> impl Iterator<Item = &[u64]> {
    let (first, others) = buckets.split_at(1);
    std::iter::once(first).chain(others.chunks(4))
}

/// Merges buckets into octaves, each with its upper bound in microseconds.
fn by_octave(buckets: [u64; BUCKETS]) -> Vec<(Option<u64>, u64)> {
    let mut merged = Vec::new();
    let mut count = 0;
    for (bucket, calls) in buckets.into_iter().enumerate() {
        count += calls;
        let ends_octave = bucket % 4 == 0 || bucket == BUCKETS - 1;
        if ends_octave {
            merged.push((bucket_limit(bucket).map(|nanos| nanos / 1_000), count));
            count = 0;
        }
    }
    merged
}

/// Upper bound of a bucket in nanoseconds (exclusive); `None` for the last one.
pub fn bucket_limit(bucket: usize) -> Option<u64> {
    match bucket {
        0 => Some(1_000),
        b if b < BUCKETS - 1 => {
            let (octave, step) = ((b - 1) / 4, (b - 1) as u64 % 4);
            Some(((5 + step) << octave) * 250)
        }
        _ => None,
    }
}

/// The statistics of one command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandStats {
    /// Full name: `get`, `client|list`.
    pub name: &'static str,
    /// Executions.
    pub calls: u64,
    /// Total execution time, in nanoseconds.
    pub nanos: u64,
    /// Executions that ended with an error.
    pub failed: u64,
    /// Refused before execution: wrong number of arguments, not authenticated, read-only store.
    pub rejected: u64,
}

struct CommandCounters {
    calls: AtomicU64,
    nanos: AtomicU64,
    failed: AtomicU64,
    rejected: AtomicU64,
    latency: [AtomicU64; BUCKETS],
}

impl CommandCounters {
    fn new() -> CommandCounters {
        CommandCounters {
            calls: AtomicU64::new(0),
            nanos: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            rejected: AtomicU64::new(0),
            latency: [const { AtomicU64::new(0) }; BUCKETS],
        }
    }

    fn reset(&self) {
        let counters = [&self.calls, &self.nanos, &self.failed, &self.rejected];
        for counter in counters.into_iter().chain(&self.latency) {
            counter.store(0, Relaxed);
        }
    }
}

/// Totals of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Commands executed.
    pub commands: u64,
    /// Connections accepted.
    pub connections: u64,
    /// Connections refused for `maxclients` or protected mode.
    pub refused: u64,
    /// Connections closed because all clients together used too much memory.
    pub evicted_clients: u64,
    /// Bytes received from clients.
    pub bytes_in: u64,
    /// Bytes of replies.
    pub bytes_out: u64,
    /// Chunks of input executed.
    pub reads: u64,
    /// Error replies.
    pub errors: u64,
    /// Lookups of keys by reading commands that found a key.
    pub hits: u64,
    /// Such lookups that found no key.
    pub misses: u64,
}

/// Recent rates per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// Commands.
    pub commands: f64,
    /// Bytes received.
    pub bytes_in: f64,
    /// Bytes of replies.
    pub bytes_out: f64,
}

#[derive(Clone, Copy, Default)]
struct Sample {
    at_ms: u64,
    commands: u64,
    bytes_in: u64,
    bytes_out: u64,
}

#[derive(Default)]
struct Samples {
    ring: [Sample; RATE_SAMPLES],
    next: usize,
}

/// The counters that every call adds to.
#[derive(Default)]
struct CallCounters {
    /// By [`table::CommandEntry::index`]. Allocated on first use: most threads run no commands, and
    /// the others few different ones.
    by_command: OnceLock<Box<[OnceLock<Box<CommandCounters>>]>>,
    commands: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    reads: AtomicU64,
    follower_reads: AtomicU64,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl CallCounters {
    #[inline]
    fn command(&self, index: usize) -> &CommandCounters {
        let unused = || table::entries().iter().map(|_| OnceLock::new()).collect();
        self.by_command.get_or_init(unused)[index].get_or_init(|| Box::new(CommandCounters::new()))
    }

    fn reset(&self) {
        let by_command = self.by_command.get().into_iter().flatten();
        by_command.filter_map(OnceLock::get).for_each(|counters| counters.reset());
        let CallCounters { commands, bytes_in, bytes_out, reads, hits, misses, .. } = self;
        for counter in [commands, bytes_in, bytes_out, reads, &self.follower_reads, hits, misses] {
            counter.store(0, Relaxed);
        }
    }
}

/// Counters that other components keep since startup, and that INFO shows since CONFIG RESETSTAT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExternalCounters {
    /// Keys that have expired.
    pub expired: u64,
    /// Keys that have been evicted.
    pub evicted: u64,
    /// Large values that have been freed in the background.
    pub freed: u64,
    /// Hash fields that have expired.
    pub expired_fields: u64,
    /// Scripts that have left the cache to make room.
    pub evicted_scripts: u64,
}

/// All counters of a server.
#[derive(Default)]
pub struct Stats {
    calls: Box<Striped<CallCounters>>,
    requests: Arc<RequestLatency>,
    errors_by_kind: Mutex<BTreeMap<String, u64>>,
    connections: AtomicU64,
    refused: AtomicU64,
    evicted_clients: AtomicU64,
    errors: AtomicU64,
    sampled_ms: AtomicU64,
    samples: Mutex<Samples>,
    threads: threads::UsedThreads,
    /// The values of other components' counters at the last reset.
    others: Mutex<ExternalCounters>,
}

impl Stats {
    /// Creates zeroed counters.
    pub fn new() -> Stats {
        Stats::default()
    }

    /// The threads that have served clients. They are never reset.
    pub fn threads(&self) -> &threads::UsedThreads {
        &self.threads
    }

    /// One counter's sum over all threads.
    fn sum(&self, counter: impl Fn(&CallCounters) -> &AtomicU64) -> u64 {
        self.calls.all().map(|calls| counter(calls).load(Relaxed)).sum()
    }

    /// A command's counters in the threads that have counted it.
    fn of_command(&self, index: usize) -> impl Iterator<Item = &CommandCounters> {
        self.calls.all().filter_map(move |calls| Some(&**calls.by_command.get()?[index].get()?))
    }

    /// The executions of these commands, by bucket.
    fn buckets(&self, commands: std::ops::Range<usize>) -> [u64; BUCKETS] {
        let mut buckets = [0; BUCKETS];
        for counters in commands.flat_map(|index| self.of_command(index)) {
            for (sum, bucket) in buckets.iter_mut().zip(&counters.latency) {
                *sum += bucket.load(Relaxed);
            }
        }
        buckets
    }

    /// Converts `now`, the counts since startup, to the counts since CONFIG RESETSTAT.
    pub fn external_since_reset(&self, now: ExternalCounters) -> ExternalCounters {
        let before = *self.others.lock();
        ExternalCounters {
            expired: now.expired.saturating_sub(before.expired),
            evicted: now.evicted.saturating_sub(before.evicted),
            freed: now.freed.saturating_sub(before.freed),
            expired_fields: now.expired_fields.saturating_sub(before.expired_fields),
            evicted_scripts: now.evicted_scripts.saturating_sub(before.evicted_scripts),
        }
    }

    /// Sets the baseline for [`Stats::external_since_reset`].
    pub fn reset_external(&self, now: ExternalCounters) {
        *self.others.lock() = now;
    }

    /// Resets the counters (CONFIG RESETSTAT).
    pub fn reset(&self) {
        self.calls.all().for_each(CallCounters::reset);
        self.requests.reset();
        self.errors_by_kind.lock().clear();
        *self.samples.lock() = Samples::default();
        for counter in [
            &self.connections,
            &self.refused,
            &self.evicted_clients,
            &self.errors,
            &self.sampled_ms,
        ] {
            counter.store(0, Relaxed);
        }
    }

    /// Counts commands that this node has answered as a follower.
    pub fn read_on_follower(&self, commands: u64) {
        self.calls.own().follower_reads.fetch_add(commands, Relaxed);
    }

    pub fn follower_reads(&self) -> u64 {
        self.sum(|calls| &calls.follower_reads)
    }

    /// Counts `calls` executions of command `index` that took `elapsed` together.
    #[inline]
    pub fn executed(&self, index: usize, calls: u64, failed: u64, elapsed: Duration) {
        let counters = self.calls.own().command(index);
        let nanos = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        counters.calls.fetch_add(calls, Relaxed);
        counters.nanos.fetch_add(nanos, Relaxed);
        counters.latency[bucket_of(nanos / calls.max(1))].fetch_add(calls, Relaxed);
        if failed > 0 {
            counters.failed.fetch_add(failed, Relaxed);
        }
    }

    /// Counts a command refused before execution.
    pub fn rejected(&self, index: usize) {
        self.calls.own().command(index).rejected.fetch_add(1, Relaxed);
    }

    /// Counts the error reply to a command that was already counted when it began to wait.
    pub fn failed_late(&self, index: usize, text: &[u8]) {
        self.calls.own().command(index).failed.fetch_add(1, Relaxed);
        self.error(text);
    }

    /// Counts an error reply by its first word.
    pub fn error(&self, text: &[u8]) {
        self.errors.fetch_add(1, Relaxed);
        let kind = kind_of(text);
        let mut kinds = self.errors_by_kind.lock();
        if let Some(count) = kinds.get_mut(&*kind) {
            *count += 1;
        } else if kinds.len() < MAX_ERROR_KINDS {
            kinds.insert(kind.into_owned(), 1);
        }
    }

    /// Counts one chunk of input, which is empty when a suspended command resumes, and its results.
    #[inline]
    pub fn batch(&self, now_ms: u64, commands: u64, bytes_in: usize, bytes_out: usize) {
        let calls = self.calls.own();
        calls.commands.fetch_add(commands, Relaxed);
        calls.bytes_in.fetch_add(bytes_in as u64, Relaxed);
        calls.bytes_out.fetch_add(bytes_out as u64, Relaxed);
        calls.reads.fetch_add(u64::from(bytes_in > 0), Relaxed);
        if now_ms.saturating_sub(self.sampled_ms.load(Relaxed)) >= RATE_INTERVAL_MS {
            self.sample(now_ms);
        }
    }

    /// Counts bytes of a reply that were not in its batch's buffer.
    pub fn sent(&self, bytes: usize) {
        self.calls.own().bytes_out.fetch_add(bytes as u64, Relaxed);
    }

    fn sample(&self, now_ms: u64) {
        // If the lock is taken, another thread is recording an equally fresh sample.
        let Some(mut samples) = self.samples.try_lock() else { return };
        self.sampled_ms.store(now_ms, Relaxed);
        let next = samples.next;
        samples.ring[next] = self.sample_at(now_ms);
        samples.next = (next + 1) % RATE_SAMPLES;
    }

    fn sample_at(&self, at_ms: u64) -> Sample {
        Sample {
            at_ms,
            commands: self.sum(|calls| &calls.commands),
            bytes_in: self.sum(|calls| &calls.bytes_in),
            bytes_out: self.sum(|calls| &calls.bytes_out),
        }
    }

    /// Rates since the oldest of the recent samples: over about 1.6 s on a busy server, and over
    /// the idle time on an idle one.
    pub fn rates(&self, now_ms: u64) -> Rates {
        let now = self.sample_at(now_ms);
        let samples = self.samples.lock();
        let oldest = samples.ring.iter().filter(|s| s.at_ms > 0).min_by_key(|s| s.at_ms);
        let Some(then) = oldest.filter(|s| s.at_ms < now_ms) else { return Rates::default() };
        let seconds = (now_ms - then.at_ms) as f64 / 1000.0;
        let rate = |now: u64, then: u64| now.saturating_sub(then) as f64 / seconds;
        Rates {
            commands: rate(now.commands, then.commands),
            bytes_in: rate(now.bytes_in, then.bytes_in),
            bytes_out: rate(now.bytes_out, then.bytes_out),
        }
    }

    /// Counts an accepted connection.
    pub fn connected(&self) {
        self.connections.fetch_add(1, Relaxed);
    }

    /// Counts a refused connection.
    pub fn refused(&self) {
        self.refused.fetch_add(1, Relaxed);
    }

    /// Counts connections closed for their memory.
    pub fn evicted_clients(&self, count: usize) {
        self.evicted_clients.fetch_add(count as u64, Relaxed);
    }

    /// Counts key lookups of reading commands, for `keyspace_hits` and `keyspace_misses`.
    #[inline]
    pub fn lookups(&self, hits: u64, misses: u64) {
        if hits > 0 {
            self.calls.own().hits.fetch_add(hits, Relaxed);
        }
        if misses > 0 {
            self.calls.own().misses.fetch_add(misses, Relaxed);
        }
    }

    /// The totals.
    pub fn totals(&self) -> Totals {
        Totals {
            commands: self.sum(|calls| &calls.commands),
            connections: self.connections.load(Relaxed),
            refused: self.refused.load(Relaxed),
            evicted_clients: self.evicted_clients.load(Relaxed),
            bytes_in: self.sum(|calls| &calls.bytes_in),
            bytes_out: self.sum(|calls| &calls.bytes_out),
            reads: self.sum(|calls| &calls.reads),
            errors: self.errors.load(Relaxed),
            hits: self.sum(|calls| &calls.hits),
            misses: self.sum(|calls| &calls.misses),
        }
    }

    /// The commands that have counters, which are usually few.
    pub fn used_commands(&self) -> impl Iterator<Item = &'static table::CommandEntry> {
        let mut used = Vec::new();
        for counters in self.calls.all().filter_map(|calls| calls.by_command.get()) {
            used.extend((0..counters.len()).filter(|&index| counters[index].get().is_some()));
        }
        used.sort_unstable();
        used.dedup();
        used.into_iter().map(|index| &table::entries()[index])
    }

    /// The statistics of every command that was called or refused at least once.
    pub fn commands(&self) -> Vec<CommandStats> {
        let statistics = self.used_commands().map(|entry| {
            let mut sum = CommandStats { name: &entry.full_name, ..CommandStats::default() };
            for counters in self.of_command(entry.index) {
                sum.calls += counters.calls.load(Relaxed);
                sum.nanos += counters.nanos.load(Relaxed);
                sum.failed += counters.failed.load(Relaxed);
                sum.rejected += counters.rejected.load(Relaxed);
            }
            sum
        });
        statistics.filter(|f| f.calls + f.rejected > 0).collect()
    }

    /// Error replies by their first word, in alphabetic order.
    pub fn errors(&self) -> Vec<(String, u64)> {
        self.errors_by_kind.lock().iter().map(|(kind, count)| (kind.clone(), *count)).collect()
    }

    /// The cumulative latency histogram of one command: upper bounds in microseconds (powers of
    /// two), each with the number of executions that took no longer. Bounds that add none are
    /// omitted.
    pub fn histogram(&self, index: usize) -> Vec<(u64, u64)> {
        let (mut reached, mut histogram) = (0, Vec::new());
        for (octave, buckets) in octaves(&self.buckets(index..index + 1)).enumerate() {
            let count: u64 = buckets.iter().sum();
            if count > 0 {
                reached += count;
                histogram.push((1 << octave, reached));
            }
        }
        histogram
    }

    /// Executions of all commands by duration: upper bound in microseconds (`None`: unbounded) and
    /// count, one bucket an octave.
    pub fn latency(&self) -> Vec<(Option<u64>, u64)> {
        by_octave(self.buckets(0..table::entries().len()))
    }

    /// The latency that clients see, which the transports count.
    #[inline]
    pub fn requests(&self) -> &Arc<RequestLatency> {
        &self.requests
    }

    /// Durations in nanoseconds below which the given percentages of a command's executions stayed,
    /// to the resolution of the buckets; `None` without executions.
    pub fn percentiles(&self, index: usize, percentages: &[f64]) -> Option<Vec<u64>> {
        let counts = self.buckets(index..index + 1);
        let total: u64 = counts.iter().sum();
        if total == 0 {
            return None;
        }
        let limit = |percentage: &f64| {
            let wanted = (total as f64 * percentage / 100.0).ceil().max(1.0) as u64;
            let mut seen = 0;
            let reached = counts.iter().position(|count| {
                seen += count;
                seen >= wanted
            });
            let bucket = reached.unwrap_or(BUCKETS - 1).min(BUCKETS - 2);
            bucket_limit(bucket).unwrap_or(u64::MAX)
        };
        Some(percentages.iter().map(limit).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_partition_time() {
        for bucket in 0..BUCKETS - 1 {
            let limit = bucket_limit(bucket).expect("bounded");
            assert_eq!(bucket_of(limit - 1), bucket, "below {limit}");
            assert_eq!(bucket_of(limit), bucket + 1, "at {limit}");
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
        assert_eq!(bucket_limit(BUCKETS - 1), None);
    }

    #[test]
    fn octaves_are_powers_of_two_of_microseconds() {
        let limits: Vec<_> = Stats::new().latency().into_iter().map(|(limit, _)| limit).collect();
        let expected = (0..=22).map(|k| Some(1u64 << k)).chain([None]);
        assert_eq!(limits, expected.collect::<Vec<_>>());
    }

    #[test]
    fn executions_are_counted_and_reset() {
        let stats = Stats::new();
        stats.executed(0, 4, 1, Duration::from_micros(40));
        stats.rejected(0);
        let statistics = &stats.commands()[0];
        assert_eq!((statistics.calls, statistics.nanos), (4, 40_000));
        assert_eq!((statistics.failed, statistics.rejected), (1, 1));
        assert_eq!(stats.percentiles(0, &[50.0]), Some(vec![12_000]));
        stats.reset();
        assert!(stats.commands().is_empty());
    }

    #[test]
    fn counters_of_all_threads_are_summed_and_reset() {
        let stats = std::sync::Arc::new(Stats::new());
        for _ in 0..40 {
            let stats = std::sync::Arc::clone(&stats);
            let thread = ferric_runtime::thread::spawn(move || {
                stats.executed(1, 2, 1, Duration::from_micros(6));
                stats.lookups(3, 4);
                stats.batch(0, 2, 10, 20);
            });
            thread.join().expect("it counts");
        }
        let Totals { commands, bytes_in, bytes_out, reads, hits, misses, .. } = stats.totals();
        assert_eq!(
            [commands, bytes_in, bytes_out, reads, hits, misses],
            [80, 400, 800, 40, 120, 160]
        );
        assert_eq!((stats.commands()[0].calls, stats.commands()[0].failed), (80, 40));
        assert_eq!(stats.histogram(1), [(4, 80)]);
        assert_eq!(stats.latency()[2], (Some(4), 80));
        stats.reset();
        assert_eq!((stats.totals(), stats.histogram(1)), (Totals::default(), vec![]));
    }

    #[test]
    fn kinds_of_errors_are_bounded() {
        let stats = Stats::new();
        for n in 0..1_000 {
            stats.error(format!("E{n} text").as_bytes());
        }
        assert_eq!(stats.errors().len(), MAX_ERROR_KINDS);
        assert_eq!(stats.totals().errors, 1_000);
    }

    #[test]
    fn error_kinds_are_sanitized_for_info() {
        let long = format!("{} text", "E".repeat(MAX_KIND_BYTES + 1));
        for (text, kind) in [
            ("WRONGTYPE Operation", "WRONGTYPE"),
            ("nospace", "ERR"),
            ("", "ERR"),
            (&long, "ERR"),
            ("A:1\r\nB#2 text", "A_1__B_2"),
        ] {
            assert_eq!(kind_of(text.as_bytes()), kind, "{text}");
        }
    }

    #[test]
    fn rate_of_an_idle_server_falls() {
        let stats = Stats::new();
        stats.batch(10_000, 0, 0, 0);
        stats.batch(11_000, 500, 0, 0);
        assert_eq!(stats.rates(11_000).commands, 500.0);
        assert_eq!(stats.rates(60_000).commands, 10.0);
    }
}
