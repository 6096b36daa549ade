//! INFO. All values are real: a Redis field for something that does not exist here is omitted, or
//! is zero if clients rely on it.

use std::cell::OnceCell;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::RedisVersion;
use ferric_engine::Stats;
use ferric_runtime::time;
use ferric_values::numbers::format_fixed;

use super::info_text::Lines;
use super::module::{MODULES, Module};
use super::persistence::{changes_since_save, last_save_s};
use crate::base::clock::steady_ms;
use crate::base::platform::{Os, Platform};
use crate::commands::discovery::roles;
use crate::features::METRICS;
use crate::features::archive::archive_info;
use crate::features::replication::Replication;
use crate::node::context::{
    Args, Context, Handlers, Outcome, await_engine_stats, engine_stats, external_counters,
};
use crate::node::discovery::Service;
use crate::node::memory_use::MemoryUse;
use crate::node::min_replicas::good_replicas;
use crate::services::metrics::{Reader, Sources};
use crate::state::clients::pause::Scope;
use crate::state::pubsub::Topic;

pub(crate) const HANDLERS: Handlers = &[("info", info)];

/// A section: its name, whether INFO shows it by default, and the function that writes it.
struct Section {
    name: &'static str,
    title: &'static str,
    shown: bool,
    write: fn(&mut Lines, &mut Context<'_, '_>, &Shared),
}

const SECTIONS: &[Section] = &[
    Section { name: "server", title: "Server", shown: true, write: server },
    Section { name: "clients", title: "Clients", shown: true, write: clients },
    Section { name: "memory", title: "Memory", shown: true, write: memory },
    Section { name: "persistence", title: "Persistence", shown: true, write: persistence },
    Section { name: "stats", title: "Stats", shown: true, write: stats },
    Section { name: "replication", title: "Replication", shown: true, write: replication },
    Section { name: "cpu", title: "CPU", shown: true, write: cpu },
    Section { name: "modules", title: "Modules", shown: true, write: modules },
    Section { name: "commandstats", title: "Commandstats", shown: false, write: commandstats },
    Section { name: "errorstats", title: "Errorstats", shown: true, write: errorstats },
    Section { name: "latencystats", title: "Latencystats", shown: false, write: latencystats },
    Section { name: "cluster", title: "Cluster", shown: true, write: cluster },
    Section { name: "keyspace", title: "Keyspace", shown: true, write: keyspace },
    Section { name: "ferricstore", title: "Ferricstore", shown: true, write: ferricstore },
];

/// These visit every shard. The others are available during a slow script.
const SECTIONS_THAT_LOCK: [&str; 5] = ["memory", "persistence", "stats", "keyspace", "ferricstore"];

fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let mut text = Lines::new();
    let shared = Shared::default();
    for section in SECTIONS.iter().filter(|section| is_wanted(section, &args[1..])) {
        if shared.stats.get().is_none() && SECTIONS_THAT_LOCK.contains(&section.name) {
            await_engine_stats(ctx)?;
        }
        text.section(section.title);
        (section.write)(&mut text, ctx, &shared);
    }
    ctx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn is_wanted(section: &Section, args: &[&[u8]]) -> bool {
    if args.is_empty() {
        return section.shown;
    }
    args.iter().any(|arg| {
        let is = |name: &str| arg.eq_ignore_ascii_case(name.as_bytes());
        is(section.name) || is("everything") || is("all") || (is("default") && section.shown)
    })
}

/// What several sections share, because collecting it visits every shard or asks the system.
#[derive(Default)]
struct Shared {
    stats: OnceCell<Stats>,
    memory: OnceCell<MemoryUse>,
}

impl Shared {
    fn stats(&self, ctx: &Context<'_, '_>) -> &Stats {
        self.stats.get_or_init(|| engine_stats(ctx))
    }

    fn memory(&self, ctx: &Context<'_, '_>) -> &MemoryUse {
        self.memory.get_or_init(|| MemoryUse::of(ctx.caller.server, self.stats(ctx)))
    }
}

fn server(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    static EXECUTABLE: LazyLock<PathBuf> =
        LazyLock::new(|| std::env::current_exe().unwrap_or_default());
    static SYSTEM: LazyLock<String> = LazyLock::new(Os::system);
    let server = ctx.caller.server;
    let uptime = time::since(server.started()).as_secs();
    text.field("redis_version", ctx.caller.server.config().redis_version().text());
    text.field("ferricstore_version", server.version());
    text.field("ferricstore_commit", &server.config().options().commit);
    text.field("redis_git_sha1", "00000000");
    text.field("redis_git_dirty", 0);
    text.field("redis_mode", ctx.caller.session.service.mode());
    text.field("os", &*SYSTEM);
    text.field("arch_bits", usize::BITS);
    text.field("process_id", std::process::id());
    text.field("process_supervised", "no");
    text.field("run_id", server.run_id());
    text.field("tcp_port", server.config().options().port);
    text.field("server_time_usec", ctx.now_us);
    text.field("uptime_in_seconds", uptime);
    text.field("uptime_in_days", uptime / 86_400);
    text.field("hz", 10);
    text.field("configured_hz", 10);
    text.field("executable", &*EXECUTABLE.to_string_lossy());
    text.field("config_file", &*server.node.settings.path().to_string_lossy());
    text.field("availability_zone", server.config().zone());
}

fn clients(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    text.field("connected_clients", ctx.caller.server.clients().connected());
    let counts = &ctx.caller.server.clients().counts;
    text.field("cluster_connections", 0);
    text.field("client_recent_max_input_buffer", counts.max_input_bytes.load(Relaxed));
    text.field("client_recent_max_output_buffer", counts.max_output_bytes.load(Relaxed));
    text.field("maxclients", ctx.caller.server.config().max_clients());
    text.field(
        "blocked_clients",
        ctx.caller.server.node.blocked.len()
            + ctx.caller.server.node.pause.waiting()
            + ctx.caller.server.node.router.blocked_clients(),
    );
    text.field("tracking_clients", ctx.caller.server.tracking().statistics().clients);
    let (engine, pause) = (ctx.caller.server.engine(), &ctx.caller.server.node.pause);
    let replaying = engine.expiry_holds().saturating_sub(pause.holds_expiry().into());
    text.field("replaying_clients", replaying);
    text.field("pubsub_clients", counts.subscribers.load(Relaxed));
    text.field("watching_clients", counts.watchers.load(Relaxed));
    text.field("total_watched_keys", ctx.caller.server.node.watches.key_count());
    let blocked = ctx.caller.server.node.blocked.statistics();
    text.field("clients_in_timeout_table", blocked.with_timeout);
    text.field("total_blocking_keys", blocked.keys);
    text.field("total_blocking_keys_on_nokey", blocked.keys_of_groups);
    let (reason, actions, remaining_ms) = match pause.remaining(steady_ms()) {
        None => ("none", "none", 0),
        Some((Scope::Writes, remaining_ms)) => ("client_pause", "write", remaining_ms),
        Some((Scope::All, remaining_ms)) => ("client_pause", "all", remaining_ms),
    };
    text.field("paused_reason", reason);
    text.field("paused_actions", actions);
    text.field("paused_timeout_milliseconds", remaining_ms);
}

fn memory(text: &mut Lines, ctx: &mut Context<'_, '_>, shared: &Shared) {
    let stats = shared.stats(ctx);
    let memory = shared.memory(ctx);
    let MemoryUse { used, peak, dataset, process, .. } = *memory;
    let share = |part: u64, whole: u64| 100.0 * part as f64 / whole.max(1) as f64;
    text.bytes("used_memory", used);
    text.bytes("used_memory_peak", peak);
    text.field("used_memory_peak_perc", format_fixed(share(used, peak), 2) + "%");
    text.field("used_memory_dataset_perc", format_fixed(share(dataset, used), 2) + "%");
    text.bytes("used_memory_rss", process.resident);
    let system = Os::memory();
    text.bytes("used_memory_rss_peak", system.resident_peak.max(process.resident));
    text.field("used_memory_overhead", used - dataset);
    text.field("used_memory_dataset", dataset);
    text.field("used_memory_objects", stats.object_bytes);
    text.field("used_memory_index", stats.index_bytes);
    text.field("used_memory_buffers", stats.buffer_bytes);
    text.field("used_memory_warm", stats.mapped_bytes);
    text.field("used_memory_cache", stats.cache_bytes);
    let (scripts, script_bytes, lua_bytes) = ctx.caller.server.node.scripts.statistics();
    text.field("used_memory_vm_eval", lua_bytes);
    text.bytes("used_memory_lua", lua_bytes as u64);
    // Functions share the interpreters of scripts.
    text.field("used_memory_vm_functions", 0);
    text.bytes("used_memory_vm_total", lua_bytes as u64);
    let libraries = ctx.caller.server.node.scripts.current_libraries();
    text.field("used_memory_scripts_eval", script_bytes);
    text.field("used_memory_functions", libraries.text_bytes());
    text.bytes("used_memory_scripts", (script_bytes + libraries.text_bytes()) as u64);
    text.field("number_of_functions", libraries.function_count());
    text.field("number_of_libraries", libraries.all().len());
    text.field("number_of_cached_scripts", scripts);
    text.field("mem_clients_normal", memory.clients);
    text.field("mem_clients_slaves", 0);
    text.field("mem_replication_backlog", 0);
    text.field("mem_not_counted_for_evict", 0);
    text.field("mem_aof_buffer", ctx.caller.server.engine().undurable());
    text.field("mem_allocator", "libc");
    text.field("mem_fragmentation_ratio", format_fixed(memory.fragmentation(), 2));
    text.field("mem_fragmentation_bytes", memory.lost);
    text.field("active_defrag_running", 0);
    let freed = ctx.caller.server.stats().external_since_reset(external_counters(ctx, stats)).freed;
    text.field("lazyfree_pending_objects", stats.objects_unfreed);
    text.field("lazyfreed_objects", freed);
    text.bytes("total_system_memory", system.machine);
    let eviction = ctx.caller.server.config().eviction();
    text.bytes("maxmemory", eviction.limit());
    // Job queues read this, and warn unless it is `noeviction`.
    text.field("maxmemory_policy", eviction.policy_in(ctx.db).name);
}

fn persistence(text: &mut Lines, ctx: &mut Context<'_, '_>, shared: &Shared) {
    let (engine, stats) = (ctx.caller.server.engine(), shared.stats(ctx));
    let failed = engine.failure().is_some();
    let status = |good: bool| if good { "ok" } else { "err" };
    text.field("loading", 0);
    text.field("async_loading", 0);
    text.field(
        "rdb_changes_since_last_save",
        changes_since_save(ctx, stats.records_since_checkpoint),
    );
    let (saves, rewrites) =
        (ctx.caller.server.node.saves.runs(), ctx.caller.server.node.rewrites.runs());
    text.field("rdb_bgsave_in_progress", u8::from(saves.is_running()));
    text.field("rdb_last_save_time", last_save_s(ctx));
    let files = ctx.caller.server.config().redis_files();
    let stale_rdb = files.snapshot_warning();
    let stale_aof = files.append_only_warning();
    text.field(
        "rdb_last_bgsave_status",
        status(!failed && !saves.has_failed && stale_rdb.is_none()),
    );
    text.field("rdb_last_bgsave_time_sec", saves.last_seconds());
    text.field("rdb_current_bgsave_time_sec", saves.current_seconds());
    text.field("rdb_saves", saves.started);
    text.field("aof_enabled", 1);
    let is_compacting = rewrites.is_running() || stats.merge_state == "running";
    text.field("aof_rewrite_in_progress", u8::from(is_compacting));
    text.field("aof_rewrite_scheduled", 0);
    text.field("aof_last_rewrite_time_sec", rewrites.last_seconds());
    text.field("aof_current_rewrite_time_sec", rewrites.current_seconds());
    text.field("aof_last_bgrewrite_status", status(!rewrites.has_failed && stale_aof.is_none()));
    text.field("aof_rewrites", rewrites.started);
    text.field("aof_last_write_status", status(!failed && engine.paused().is_none()));
    text.field("aof_current_size", stats.disk_bytes);
    text.field("aof_buffer_length", engine.undurable());
    for (name, warning) in [("stale_rdb_file", stale_rdb), ("stale_aof_file", stale_aof)] {
        warning.into_iter().for_each(|warning| text.field(name, warning));
    }
}

fn stats(text: &mut Lines, ctx: &mut Context<'_, '_>, shared: &Shared) {
    let totals = ctx.caller.server.stats().totals();
    let rates = ctx.caller.server.stats().rates(steady_ms());
    text.field("total_connections_received", totals.connections);
    text.field("total_commands_processed", totals.commands);
    text.field("instantaneous_ops_per_sec", rates.commands.round() as u64);
    text.field("total_net_input_bytes", totals.bytes_in);
    text.field("total_net_output_bytes", totals.bytes_out);
    text.field("instantaneous_input_kbps", format_fixed(rates.bytes_in / 1024.0, 2));
    text.field("instantaneous_output_kbps", format_fixed(rates.bytes_out / 1024.0, 2));
    text.field("rejected_connections", totals.refused);
    text.field("sync_full", 0);
    text.field("sync_partial_ok", 0);
    text.field("sync_partial_err", 0);
    let others = external_counters(ctx, shared.stats(ctx));
    let others = ctx.caller.server.stats().external_since_reset(others);
    text.field("expired_keys", others.expired);
    text.field("expired_subkeys", others.expired_fields);
    text.field("evicted_scripts", others.evicted_scripts);
    let eviction = ctx.caller.server.config().eviction();
    let (exceeded_ms, current_ms) = eviction.exceeded_ms(ctx.now_ms());
    text.field("evicted_keys", others.evicted);
    text.field("evicted_clients", totals.evicted_clients);
    text.field("total_eviction_exceeded_time", exceeded_ms);
    text.field("current_eviction_exceeded_time", current_ms);
    text.field("keyspace_hits", totals.hits);
    text.field("keyspace_misses", totals.misses);
    text.field("pubsub_channels", ctx.caller.server.pubsub().len(Topic::Channel));
    text.field("pubsub_patterns", ctx.caller.server.pubsub().len(Topic::Pattern));
    text.field("pubsubshard_channels", ctx.caller.server.pubsub().len(Topic::Shard));
    text.field("latest_fork_usec", 0);
    text.field("total_forks", 0);
    let tracked = ctx.caller.server.tracking().statistics();
    text.field("tracking_total_keys", tracked.keys);
    text.field("tracking_total_items", tracked.items);
    text.field("tracking_total_prefixes", tracked.prefixes);
    text.field("total_error_replies", totals.errors);
    text.field("total_reads_processed", totals.reads);
    text.field("migrate_cached_sockets", 0);
    let clients = ctx.caller.server.clients();
    text.field("client_query_buffer_limit_disconnections", clients.input_overflows.load(Relaxed));
    text.field("client_output_buffer_limit_disconnections", clients.output_overflows.load(Relaxed));
    for (name, reason) in [
        ("acl_access_denied_auth", "auth"),
        ("acl_access_denied_cmd", "command"),
        ("acl_access_denied_key", "key"),
        ("acl_access_denied_channel", "channel"),
        ("acl_access_denied_db", "database"),
    ] {
        text.field(name, ctx.caller.server.acl().log().total(reason));
    }
    if ctx.caller.server.is_clustered() {
        text.field("follower_reads", ctx.caller.server.stats().follower_reads());
    }
}

fn replication(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    let master = roles::master_of(ctx);
    let source = crate::features::replication::source::as_replica(ctx);
    text.field("role", if master.is_some() || source.is_some() { "slave" } else { "master" });
    if let Some(source) = &source {
        source.write_info(|name, value| text.field(name, value));
    }
    if let Some(master) = master {
        text.field("master_host", master.host);
        text.field("master_port", master.port);
        text.field("master_link_status", if master.is_up { "up" } else { "down" });
        text.field("master_sync_in_progress", 0);
        text.field("slave_repl_offset", ctx.caller.server.replication_offset());
    }
    let replicas = roles::replicas_of(ctx);
    text.field("connected_slaves", replicas.len());
    if let Some(count) = good_replicas(ctx.caller.server) {
        text.field("min_slaves_good_slaves", count);
    }
    for (n, (ip, port, replica)) in replicas.iter().enumerate() {
        let (offset, lag) = (replica.synced, replica.idle_ms / 1000);
        text.line(format_args!(
            "slave{n}:ip={ip},port={port},state=online,offset={offset},lag={lag}"
        ));
    }
    // Not as `slave0`, where clients look for servers to read from.
    let served =
        Replication::of(ctx.caller.server).replicas.describe(ctx.caller.server.engine().written());
    if ctx.caller.server.config().tunables().serves_replicas() {
        text.field("served_replicas", served.len());
        text.field(
            "absent_replicas",
            Replication::of(ctx.caller.server).replicas.absent().join(" "),
        );
    }
    for (n, line) in served.iter().enumerate() {
        text.line(format_args!("served_replica{n}:{line}"));
    }
    text.field("master_failover_state", "no-failover");
    let own = (ctx.caller.server.run_id(), ctx.caller.server.replication_offset());
    let (id, offset) = source.as_ref().and_then(|source| source.history()).unwrap_or(own);
    text.field("master_replid", id);
    text.field("master_replid2", "0000000000000000000000000000000000000000");
    text.field("master_repl_offset", offset);
    text.field("second_repl_offset", -1);
    text.field("repl_backlog_active", 0);
    text.field("repl_backlog_size", 0);
    text.field("repl_backlog_first_byte_offset", 0);
    text.field("repl_backlog_histlen", 0);
}

fn cpu(text: &mut Lines, _: &mut Context<'_, '_>, _: &Shared) {
    let Some(time) = Os::cpu_time() else { return };
    text.field("used_cpu_sys", format_fixed(time.system, 6));
    text.field("used_cpu_user", format_fixed(time.user, 6));
    text.field("used_cpu_sys_children", format_fixed(time.children_system, 6));
    text.field("used_cpu_user_children", format_fixed(time.children_user, 6));
}

fn modules(text: &mut Lines, _: &mut Context<'_, '_>, _: &Shared) {
    for Module { name, version } in MODULES {
        text.line(format_args!(
            "module:name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]"
        ));
    }
}

fn commandstats(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    for statistics in ctx.caller.server.stats().commands() {
        let microseconds = statistics.nanos as f64 / 1_000.0;
        let each = format_fixed(microseconds / statistics.calls.max(1) as f64, 2);
        let microseconds = format_fixed(microseconds, 0);
        text.line(format_args!(
            "cmdstat_{}:calls={},usec={},usec_per_call={each},rejected_calls={},failed_calls={}",
            statistics.name, statistics.calls, microseconds, statistics.rejected, statistics.failed,
        ));
    }
}

fn errorstats(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    for (kind, count) in ctx.caller.server.stats().errors() {
        text.line(format_args!("errorstat_{kind}:count={count}"));
    }
}

fn latencystats(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    let config = ctx.caller.server.config();
    if config.tunables().latency_tracking.get() == 0 {
        return;
    }
    let percentages = config.percentiles();
    for entry in ctx.caller.server.stats().used_commands() {
        let Some(limits) = ctx.caller.server.stats().percentiles(entry.index, &percentages) else {
            continue;
        };
        let shown = percentages.iter().zip(limits);
        let shown =
            shown.map(|(part, nanos)| format!("p{part}={}.{:03}", nanos / 1_000, nanos % 1_000));
        let shown = shown.collect::<Vec<_>>().join(",");
        text.field(&format!("latency_percentiles_usec_{}", entry.full_name), shown);
    }
}

fn cluster(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    text.field("cluster_enabled", u8::from(ctx.caller.session.service == Service::Cluster));
    // The role in a replicated FerricStore cluster, which is unrelated to Redis Cluster.
    if ctx.caller.server.is_clustered() {
        let role = if ctx.caller.server.serves() { "leader" } else { "follower" };
        text.field("ferricstore_cluster_role", role);
        // The id is unknown while the node is reopening its store.
        if ctx.caller.server.is_open() {
            text.field("ferricstore_cluster_id", format_args!("{}", ctx.access.timeline()));
        }
    }
    // The other sections describe this node, and so only its group's keys.
    let groups = ctx.caller.server.groups();
    let routes = groups.routes.load();
    if routes.is_sharded {
        text.field("ferricstore_groups", routes.slots.len());
        text.field("ferricstore_groups_id", format_args!("{:016x}", routes.map.family));
    }
    let own = routes.own.filter(|_| routes.is_sharded);
    let own = own.map(|at| (routes.map.groups()[at].id, &routes.slots[at]));
    if let Some((id, slots)) = own.or(groups.alone.get().map(|(id, slots)| (*id, slots))) {
        text.field("ferricstore_group", id);
        text.field("ferricstore_group_slots", slots.len());
    }
}

/// Databases that are not empty.
fn keyspace(text: &mut Lines, ctx: &mut Context<'_, '_>, _: &Shared) {
    // Only a leader keeps track of them.
    let hashes = ctx.caller.server.serves().then(|| {
        ctx.access.without_dependency(|access| ctx.field_expiry.count_hashes(access, ctx.shards))
    });
    let hashes = hashes.unwrap_or_default();
    let databases = ctx.caller.server.databases();
    for db in ctx.access.used_spaces().into_iter().filter(|db| *db < databases) {
        // Statistics do not wait for the log, so that they are available while it is stuck.
        let keys = ctx.access.without_dependency(|access| access.len(db));
        if keys > 0 {
            let (expires, ttl) = ctx
                .access
                .without_dependency(|access| (access.expires(db), access.mean_ttl_ms(db)));
            let more = match ctx.limits.redis_version() {
                RedisVersion::V7_0 => String::new(),
                _ => format!(",subexpiry={}", hashes.get(&db).unwrap_or(&0)),
            };
            text.line(format_args!("db{db}:keys={keys},expires={expires},avg_ttl={ttl}{more}"));
        }
    }
}

fn ferricstore(text: &mut Lines, ctx: &mut Context<'_, '_>, shared: &Shared) {
    let engine = ctx.caller.server.engine();
    let stats = shared.stats(ctx);
    let (failure, paused) = (engine.failure(), engine.paused());
    let state = match (&failure, paused) {
        (Some(_), _) => "failed",
        (None, Some(_)) => "paused",
        (None, None) => "running",
    };
    text.field("io", stats.io);
    text.field(
        "durability",
        if ctx.caller.server.config().is_async() { "async" } else { "quorum" },
    );
    text.field("state", state);
    text.field("failure", failure.unwrap_or_default());
    text.field("writes_paused", paused.unwrap_or_default());
    text.field("log_durable", stats.durable);
    text.bytes("ferricstore_max_memory", stats.max_memory);
    text.field("tier_cold_names", stats.names_fetched);
    text.field("objects", stats.objects);
    text.field("object_bytes", stats.object_bytes);
    text.field("objects_evicted", stats.objects_evicted);
    text.field("page_records", stats.page_records);
    text.field("pages_written", stats.pages_written);
    text.field("disk_state", stats.disk_state);
    text.field("disk_limit", stats.disk_limit);
    text.field("merge_state", stats.merge_state);
    text.field("recovery", stats.recovery);
    let sources = Sources { server: ctx.caller.server, stats, memory: shared.memory(ctx) };
    for metric in METRICS.iter() {
        let Some(name) = metric.info else { continue };
        match metric.reader {
            Reader::Integer(read) => text.field(name, read(&sources)),
            Reader::Ratio(read) => text.field(name, format_fixed(read(&sources), 2)),
        }
    }
    archive_info(ctx.caller.server).iter().for_each(|(name, value)| text.field(name, value));
    cloud_tier(text, stats);
}

fn cloud_tier(text: &mut Lines, stats: &Stats) {
    text.field("cloud_tier_state", stats.cloud.as_ref().map_or("off", |cloud| cloud.state));
    let Some(cloud) = &stats.cloud else { return };
    text.field("cloud_tier_location", cloud.location.replace(['\r', '\n'], " "));
    if let Some(error) = &cloud.error {
        // Clients split a value at commas.
        text.field("cloud_tier_error", error.replace(['\r', '\n'], " ").replace(',', ";"));
    }
    if cloud.unowned_prefixes > 0 {
        text.field("cloud_tier_take_over_with", ferric_engine::origin::TAKE_OVER_COMMAND);
    }
    for (name, number) in cloud.numbers() {
        text.line(format_args!("cloud_tier_{name}:{number}"));
    }
}
