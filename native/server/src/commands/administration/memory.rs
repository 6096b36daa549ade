//! MEMORY.

use StatValue::{Number, Ratio};
use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::help;
use ferric_commands::stored::paged_bytes;
use ferric_engine::account::Purpose;
use ferric_values::pattern::is_option;

use crate::features::search::Search;
use crate::node::context::{
    Args, Context, Fault, Handlers, Outcome, await_engine_stats, engine_stats,
};
use crate::node::memory_use::MemoryUse;

pub(crate) const HANDLERS: Handlers = &[
    ("memory|doctor", doctor),
    ("memory|help", print_help),
    ("memory|malloc-stats", malloc_stats),
    ("memory|purge", purge),
    ("memory|stats", stats),
    ("memory|usage", usage),
];

/// The engine's overhead per key, in bytes: a 16-byte index slot in a table at most three quarters
/// full, and the record header.
const KEY_OVERHEAD_BYTES: usize = 16 * 4 / 3 + 32;

const HELP: &[&str] = &[
    "DOCTOR",
    "    Show a readable report of memory problems.",
    "MALLOC-STATS",
    "    Show allocator statistics, if available.",
    "PURGE",
    "    Return free memory to the operating system.",
    "STATS",
    "    Show memory statistics.",
    "USAGE <key> [SAMPLES <count>]",
    "    Show the size of a key and its value in bytes. SAMPLES is the number of",
    "    collection elements to measure (default: 5, 0: all).",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "MEMORY", HELP)
}

fn usage(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    for option in args[3..].chunks(2) {
        match *option {
            [arg, count] if is_option(arg, "samples") => {
                if parse_i64_or_fault(count)? < 0 {
                    return Err(Fault::error("ERR syntax error"));
                }
            }
            _ => return Err(Fault::error("ERR syntax error")),
        }
    }
    let key = ctx.key(args[2]);
    let bytes = ctx.access.acquire(&key)?.peek(&key)?.map(|entry| match entry.object {
        Some(object) => object.heap_bytes() + paged_bytes(&entry).unwrap_or(0) as usize,
        None => entry.value.len(),
    });
    match bytes {
        Some(len) => {
            let total = len + args[2].len() + KEY_OVERHEAD_BYTES;
            ctx.reply.integer(i64::try_from(total).unwrap_or(i64::MAX));
        }
        None => ctx.reply.null(),
    }
    Ok(())
}

fn purge(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ferric_engine::trim_memory();
    ctx.reply.ok();
    Ok(())
}

fn malloc_stats(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.reply.bulk_str("Stats not supported for the current allocator");
    Ok(())
}

/// `MEMORY STATS`, as Redis reports it with an allocator that has no statistics: resident memory
/// counts as active, so all unaccounted memory is fragmentation.
fn stats(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    await_engine_stats(ctx)?;
    let stats = engine_stats(ctx);
    let memory = MemoryUse::of(ctx.caller.server, &stats);
    let MemoryUse { used: total, peak, dataset, clients, scripts, lost, .. } = memory;
    let (allocated, resident) = (memory.allocated(), memory.process.resident);
    let fragmentation = memory.fragmentation();
    let account = ctx.caller.server.engine().account();
    let charged = |purpose| Number(account.bytes(purpose));
    let fields = [
        ("peak.allocated", Number(peak)),
        ("total.allocated", Number(total)),
        ("startup.allocated", Number(0)),
        ("replication.backlog", Number(0)),
        ("clients.slaves", Number(0)),
        ("clients.normal", Number(clients)),
        ("cluster.links", Number(0)),
        ("aof.buffer", Number(ctx.caller.server.engine().undurable())),
        ("lua.caches", Number(scripts)),
        // Function libraries are stored as data.
        ("functions.caches", Number(0)),
        ("overhead.total", Number(total - dataset)),
        ("keys.count", Number(stats.keys)),
        ("keys.bytes-per-key", Number(stats.data_bytes / stats.keys.max(1))),
        ("dataset.bytes", Number(dataset)),
        ("dataset.percentage", Ratio(100.0 * dataset as f64 / total.max(1) as f64)),
        ("peak.percentage", Ratio(100.0 * total as f64 / peak.max(1) as f64)),
        ("allocator.allocated", Number(allocated)),
        ("allocator.active", Number(resident)),
        ("allocator.resident", Number(resident)),
        ("allocator-fragmentation.ratio", Ratio(fragmentation)),
        ("allocator-fragmentation.bytes", Number(lost)),
        ("allocator-rss.ratio", Ratio(1.0)),
        ("allocator-rss.bytes", Number(0)),
        ("rss-overhead.ratio", Ratio(1.0)),
        ("rss-overhead.bytes", Number(0)),
        ("fragmentation", Ratio(fragmentation)),
        ("fragmentation.bytes", Number(lost)),
        ("budget.total", Number(stats.max_memory)),
        ("budget.index", Number(stats.index_bytes)),
        ("budget.segments", Number(stats.buffer_bytes + stats.mapped_bytes)),
        ("budget.cache", Number(stats.cache_bytes)),
        ("budget.objects", Number(stats.object_bytes)),
        ("budget.decoding", charged(Purpose::Decoding)),
        ("budget.compaction", charged(Purpose::Compaction)),
        ("budget.background", Number(memory.background)),
        ("budget.search", Number(Search::of(ctx.caller.server).memory().bytes())),
        ("budget.transactions", charged(Purpose::Writes)),
        ("budget.replies", charged(Purpose::Replies)),
        ("budget.results", charged(Purpose::Copies)),
        ("budget.scripts", Number(scripts + account.bytes(Purpose::Scripts))),
        ("budget.clients", Number(clients + memory.pooled)),
        ("budget.reserved", charged(Purpose::Reserved)),
        ("requests.limit", Number(account.limit())),
        ("runtime.bytes", Number(memory.runtime)),
        ("unexplained.bytes", Number(lost)),
    ];
    ctx.reply.map(fields.len());
    for (name, value) in fields {
        ctx.reply.bulk_str(name);
        match value {
            Number(number) => ctx.reply.integer(i64::try_from(number).unwrap_or(i64::MAX)),
            Ratio(share) => ctx.reply.double(share),
        }
    }
    Ok(())
}

/// A value in the reply of MEMORY STATS.
enum StatValue {
    Number(u64),
    Ratio(f64),
}

/// `MEMORY DOCTOR`: reports signs that the memory budget is too small.
fn doctor(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    await_engine_stats(ctx)?;
    let stats = engine_stats(ctx);
    let (used, budget) = (stats.memory_bytes(), stats.max_memory);
    let mut findings = Vec::new();
    if stats.index_bytes > budget / 2 {
        findings.push(
            "The index takes more than half of the memory budget, which leaves little for values: \
             raise FERRICSTORE_MAX_MEMORY."
                .to_owned(),
        );
    }
    if stats.fetched > stats.cache_hits && stats.cold_segments > 0 {
        findings.push(format!(
            "More values were read from disk ({}) than found in the read cache ({}): if these reads are \
             too slow, raise FERRICSTORE_MAX_MEMORY.",
            stats.fetched, stats.cache_hits
        ));
    }
    if stats.objects_evicted > stats.objects && stats.objects_evicted > 0 {
        findings.push(format!(
            "Collections are being unloaded and reloaded ({} unloaded, {} in memory): \
             raise FERRICSTORE_MAX_MEMORY.",
            stats.objects_evicted, stats.objects
        ));
    }
    if findings.is_empty() {
        findings.push(format!("No memory problems found: {used} bytes are in use."));
    }
    ctx.reply.verbatim("txt", (findings.join("\n") + "\n").as_bytes());
    Ok(())
}
