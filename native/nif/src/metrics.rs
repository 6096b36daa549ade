//! The statistics behind metrics, health and the ready line.

use ferric_engine::Durability;
use ferric_server::archive::archive_status;
use ferric_server::memory_use::MemoryUse;
use ferric_server::metrics::{METRICS, Reader, Sources};
use ferric_server::replication::{Field, source_status};
use ferric_server::statistics::CommandStats;
use ferric_server::statistics::requests::RequestSummary;
use rustler::{Atom, Encoder, Env, NifMap, NifResult, ResourceArc, Term};

use crate::atoms;
use crate::cloud_tier::CloudTierMetrics;
use crate::store::Store;

/// The statistics that are not rows of [`METRICS`].
#[derive(NifMap)]
#[rustler(encode)]
struct Metrics<'a> {
    version: String,
    data_dir: String,
    io: &'static str,
    durability: Atom,
    state: Atom,
    failure: Option<String>,
    paused: Option<&'static str>,
    uptime_ms: u64,
    cloud_tier: Option<CloudTierMetrics>,
    merge_state: &'static str,
    recovery: &'static str,
    commands: Vec<(&'static str, u64, u64, u64)>,
    latency: Vec<(Term<'a>, u64)>,
    reads: Requests<'a>,
    writes: Requests<'a>,
    /// Empty unless the store follows a source.
    migration: Vec<(&'static str, Term<'a>)>,
    archive: Option<Archive>,
}

/// See [`RequestSummary`].
#[derive(NifMap)]
#[rustler(encode)]
struct Requests<'a> {
    latency: Vec<(Term<'a>, u64)>,
    seconds: f64,
    executing_seconds: f64,
    reading_seconds: f64,
    committing_seconds: f64,
}

fn requests(env: Env<'_>, summary: RequestSummary) -> Requests<'_> {
    Requests {
        latency: histogram(env, summary.buckets),
        seconds: summary.total.as_secs_f64(),
        executing_seconds: summary.executing.as_secs_f64(),
        reading_seconds: summary.reading.as_secs_f64(),
        committing_seconds: summary.committing.as_secs_f64(),
    }
}

/// Each bucket's upper bound in microseconds, and its count.
fn histogram(env: Env<'_>, buckets: Vec<(Option<u64>, u64)>) -> Vec<(Term<'_>, u64)> {
    let bound = |limit: Option<u64>| match limit {
        Some(us) => us.encode(env),
        None => atoms::infinity().encode(env),
    };
    buckets.into_iter().map(|(limit, count)| (bound(limit), count)).collect()
}

#[derive(NifMap)]
#[rustler(encode)]
struct Archive {
    state: &'static str,
    error: Option<String>,
    role: &'static str,
    restorable: bool,
    verified_s: u64,
    damaged_objects: u64,
    lag_ms: u64,
    lag_bytes: u64,
    snapshot_s: u64,
    gaps: u64,
    refusing_writes: bool,
    requests: Vec<(&'static str, u64)>,
    failed_requests: u64,
    uploaded_bytes: u64,
}

fn archive(server: &ferric_server::Server) -> Option<Archive> {
    let status = archive_status(server)?;
    let sent = status.requests;
    Some(Archive {
        state: status.phase.name(),
        error: status.error,
        role: status.role.name(),
        restorable: status.is_restorable,
        verified_s: status.verified.map_or(0, |report| report.time_ms / 1000),
        damaged_objects: status.damaged_objects,
        lag_ms: status.lag_ms,
        lag_bytes: status.lag_bytes,
        snapshot_s: status.snapshot_ms / 1000,
        gaps: status.gaps,
        refusing_writes: status.is_refusing_writes,
        requests: vec![
            ("put", sent.puts),
            ("get", sent.gets),
            ("list", sent.lists),
            ("delete", sent.deletes),
        ],
        failed_requests: sent.errors,
        uploaded_bytes: sent.bytes_uploaded,
    })
}

/// Runs on a dirty scheduler, because it waits for the lock of every shard. While a long command
/// holds one, the engine's last figures are repeated, so that health checks and metrics answer.
#[rustler::nif(schedule = "DirtyIo")]
fn stats<'a>(env: Env<'a>, store: ResourceArc<Store>) -> NifResult<Term<'a>> {
    let server = store.server();
    let engine = server.engine();
    let stats = if engine.has_blocked_shard() { engine.last_stats() } else { engine.stats() };
    server.note_used_memory(&stats);
    let (failure, paused) = (engine.failure(), engine.paused());
    let migration = source_status(&server).into_iter().flat_map(|status| status.fields());
    let quorum = engine.durability() == Durability::Quorum;
    let map = Metrics {
        version: server.version().to_owned(),
        data_dir: server.config().options().data_dir.clone(),
        io: stats.io,
        durability: if quorum { atoms::quorum() } else { atoms::r#async() },
        state: match (&failure, paused) {
            (Some(_), _) => atoms::failed(),
            (None, Some(_)) => atoms::paused(),
            (None, None) => atoms::running(),
        },
        failure,
        paused,
        uptime_ms: u64::try_from(server.started().elapsed().as_millis()).unwrap_or(u64::MAX),
        cloud_tier: stats.cloud.as_ref().map(CloudTierMetrics::of),
        merge_state: stats.merge_state,
        recovery: stats.recovery,
        archive: archive(&server),
        commands: server.stats().commands().into_iter().map(command).collect(),
        latency: histogram(env, server.stats().latency()),
        reads: requests(env, server.stats().requests().reads()),
        writes: requests(env, server.stats().requests().writes()),
        migration: migration.map(|(name, value)| (name, field(env, value))).collect(),
    };
    let memory = MemoryUse::of(&server, &stats);
    let sources = Sources { server: &server, stats: &stats, memory: &memory };
    METRICS.iter().try_fold(map.encode(env), |map, metric| {
        let value = match metric.reader {
            Reader::Integer(read) => read(&sources).encode(env),
            Reader::Ratio(read) => read(&sources).encode(env),
        };
        map.map_put(Atom::from_str(env, metric.key)?, value)
    })
}

/// The Prometheus metrics in the table: name, whether it is a counter, description and key.
#[rustler::nif]
fn metrics(env: Env<'_>) -> NifResult<Vec<(&'static str, bool, &'static str, Atom)>> {
    let rows = METRICS.iter().filter_map(|row| Some((row.prometheus?, row)));
    rows.map(|(name, row)| Ok((name, row.is_counter, row.help, Atom::from_str(env, row.key)?)))
        .collect()
}

fn field(env: Env<'_>, field: Field) -> Term<'_> {
    match field {
        Field::Text(text) => text.encode(env),
        Field::Number(number) => number.encode(env),
    }
}

#[rustler::nif]
fn scrub(store: ResourceArc<Store>) -> Option<(u64, u64)> {
    let server = store.server();
    server.is_open().then(|| (server.generation(), server.engine().scrub_now()))
}

#[derive(rustler::NifMap)]
#[rustler(encode)]
struct Scrub {
    generation: u64,
    finished: u64,
    done: u64,
    total: u64,
    rewritten: u64,
    error: Option<String>,
    corruption: Vec<String>,
    earlier_corruption: Vec<String>,
}

#[rustler::nif]
fn scrub_status(store: ResourceArc<Store>) -> Scrub {
    let server = store.server();
    let engine = server.engine();
    let ferric_engine::ScrubStatus { finished, pass_done, pass_total, rewritten, error, .. } =
        engine.scrub_status();
    let corruption = engine.corruption().iter().map(ToString::to_string).collect();
    let (generation, done, total) = (server.generation(), pass_done, pass_total);
    let earlier_corruption = store.earlier_corruption.lock().clone();
    Scrub { generation, finished, done, total, rewritten, error, corruption, earlier_corruption }
}

/// Name, calls, microseconds, failures.
fn command(counters: CommandStats) -> (&'static str, u64, u64, u64) {
    let failed = counters.failed + counters.rejected;
    (counters.name, counters.calls, counters.nanos / 1000, failed)
}

#[derive(NifMap)]
#[rustler(encode)]
struct SlowCommand {
    id: u64,
    at_us: u64,
    micros: u64,
    command: String,
    address: String,
}

/// The newest entries of the slow log, without their arguments.
#[rustler::nif]
fn slow_commands(store: ResourceArc<Store>, count: usize) -> Vec<SlowCommand> {
    let entries = store.server().slow_commands(count).into_iter();
    let entries = entries.map(|slow| SlowCommand {
        id: slow.id,
        at_us: slow.at_us,
        micros: slow.micros,
        command: slow.command.clone(),
        address: slow.address.clone(),
    });
    entries.collect()
}
