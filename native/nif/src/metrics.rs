//! The statistics behind metrics, health and the ready line.

use ferric_engine::Durability;
use ferric_server::replicaof::Field;
use ferric_server::statistics::CommandStats;
use rustler::{Atom, Encoder, Env, NifMap, ResourceArc, Term};

use crate::atoms;
use crate::cloud_tier::CloudTierMetrics;
use crate::store::Store;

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
    shards: u64,
    uptime_ms: u64,
    keys: u64,
    expires: u64,
    expired_keys: u64,
    evicted_keys: u64,
    data_bytes: u64,
    keyspace_hits: u64,
    keyspace_misses: u64,
    connections: u64,
    connections_total: u64,
    commands_total: u64,
    bytes_in: u64,
    bytes_out: u64,
    durable_lag_bytes: u64,
    log_bytes: u64,
    groups: u64,
    group_bytes: u64,
    group_records: u64,
    syncs: u64,
    coalesced: u64,
    disk_bytes: u64,
    disk_free_bytes: u64,
    disk_reserve_bytes: u64,
    disk_usable_bytes: u64,
    disk_delayed_writes: u64,
    disk_refused_writes: u64,
    cloud_tier: Option<CloudTierMetrics>,
    memory_bytes: u64,
    max_memory: u64,
    index_bytes: u64,
    buffer_bytes: u64,
    warm_bytes: u64,
    cache_bytes: u64,
    tier_cold_reads: u64,
    fetch_reads: u64,
    fetch_bytes: u64,
    objects_loaded: u64,
    objects_over_budget: u64,
    damaged_records: u64,
    damaged_keys: u64,
    corrupt_files: u64,
    clock_steps: u64,
    scrub_bytes: u64,
    scrub_rewritten: u64,
    last_scrub_s: u64,
    cache_hits: u64,
    cache_evictions: u64,
    log_segments: u64,
    merged_segments: u64,
    warm_segments: u64,
    cold_segments: u64,
    live_bytes: u64,
    dead_bytes: u64,
    space_amplification: f64,
    record_bytes: u64,
    merge_bytes: u64,
    checkpoint_bytes: u64,
    hint_bytes: u64,
    write_amplification: f64,
    merge_state: &'static str,
    merges: u64,
    merged_bytes: u64,
    checkpoints: u64,
    last_checkpoint_s: u64,
    recovery: &'static str,
    recovery_ms: u64,
    commands: Vec<(&'static str, u64, u64, u64)>,
    latency: Vec<(Term<'a>, u64)>,
    /// Empty unless the store follows a source.
    migration: Vec<(&'static str, Term<'a>)>,
    archive: Option<Archive>,
    feed_dropped_consumers: u64,
    feed_expired_cursors: u64,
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
    let status = server.archive_status()?;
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

/// Runs on a dirty scheduler, because it waits for the lock of every shard, which a long command
/// may hold.
#[rustler::nif(schedule = "DirtyIo")]
fn stats<'a>(env: Env<'a>, store: ResourceArc<Store>) -> Term<'a> {
    let server = store.server();
    let engine = server.engine();
    let stats = engine.stats();
    server.note_used_memory(&stats);
    let totals = server.stats().totals();
    let (failure, paused) = (engine.failure(), engine.paused());
    let bound = |limit: Option<u64>| match limit {
        Some(us) => us.encode(env),
        None => atoms::infinity().encode(env),
    };
    let migration = server.migration_status().into_iter().flat_map(|status| status.fields());
    let quorum = engine.durability() == Durability::Quorum;
    Metrics {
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
        shards: engine.shards() as u64,
        uptime_ms: u64::try_from(server.started().elapsed().as_millis()).unwrap_or(u64::MAX),
        keys: stats.keys,
        expires: stats.expires,
        expired_keys: stats.expired,
        evicted_keys: server.config().eviction().evicted(),
        data_bytes: stats.data_bytes,
        keyspace_hits: totals.hits,
        keyspace_misses: totals.misses,
        connections: server.clients().connected() as u64,
        connections_total: totals.connections,
        commands_total: totals.commands,
        bytes_in: totals.bytes_in,
        bytes_out: totals.bytes_out,
        durable_lag_bytes: engine.undurable(),
        log_bytes: stats.tail,
        groups: stats.groups,
        group_bytes: stats.group_bytes,
        group_records: stats.group_records,
        syncs: stats.syncs,
        coalesced: stats.coalesced,
        disk_bytes: stats.disk_bytes,
        disk_free_bytes: stats.disk_free_bytes,
        disk_reserve_bytes: stats.disk_reserve_bytes,
        disk_usable_bytes: stats.disk_usable_bytes,
        disk_delayed_writes: stats.disk_delayed_writes,
        disk_refused_writes: stats.disk_refused_writes,
        cloud_tier: stats.cloud.as_ref().map(CloudTierMetrics::of),
        memory_bytes: stats.memory_bytes(),
        max_memory: stats.max_memory,
        index_bytes: stats.index_bytes,
        buffer_bytes: stats.buffer_bytes,
        warm_bytes: stats.mapped_bytes,
        cache_bytes: stats.cache_bytes,
        tier_cold_reads: stats.fetched,
        fetch_reads: stats.fetch_reads,
        fetch_bytes: stats.fetch_bytes,
        objects_loaded: stats.objects_loaded,
        objects_over_budget: stats.objects_over_budget,
        damaged_records: stats.damaged,
        damaged_keys: stats.damaged_keys,
        corrupt_files: stats.corrupt_files,
        clock_steps: stats.clock_steps,
        scrub_bytes: stats.scrub.bytes,
        scrub_rewritten: stats.scrub.rewritten,
        last_scrub_s: stats.scrub.completed_s,
        cache_hits: stats.cache_hits,
        cache_evictions: stats.cache_evictions,
        log_segments: stats.segments,
        merged_segments: stats.merged_segments,
        warm_segments: stats.warm_segments(),
        cold_segments: stats.cold_segments,
        live_bytes: stats.live_bytes,
        dead_bytes: stats.dead_bytes,
        space_amplification: stats.space_amplification(),
        record_bytes: stats.record_bytes,
        merge_bytes: stats.merge_bytes,
        checkpoint_bytes: stats.checkpoint_bytes,
        hint_bytes: stats.hint_bytes,
        write_amplification: stats.write_amplification(),
        merge_state: stats.merge_state,
        merges: stats.merges,
        merged_bytes: stats.merged_bytes,
        checkpoints: stats.checkpoints,
        last_checkpoint_s: stats.last_checkpoint_s,
        recovery: stats.recovery,
        recovery_ms: stats.recovery_ms,
        archive: archive(&server),
        feed_dropped_consumers: server.feed_dropped_consumers(),
        feed_expired_cursors: server.feed_expired_cursors(),
        commands: server.stats().commands().into_iter().map(command).collect(),
        latency: server.stats().latency().into_iter().map(|(us, n)| (bound(us), n)).collect(),
        migration: migration.map(|(name, value)| (name, field(env, value))).collect(),
    }
    .encode(env)
}

fn field(env: Env<'_>, field: Field) -> Term<'_> {
    match field {
        Field::Text(text) => text.encode(env),
        Field::Number(number) => number.encode(env),
    }
}

/// Takes the pending log messages for operators: whether each reports a problem, and its text.
#[rustler::nif]
fn notices(store: ResourceArc<Store>) -> Vec<(bool, String)> {
    let notices = store.server().engine().notices().into_iter();
    notices.map(|notice| (notice.is_bad, notice.text)).collect()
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
