//! Server administration commands: information, configuration, statistics and maintenance.

pub(crate) mod cluster;
pub(crate) mod databases;
pub(crate) mod maintenance;

use crate::context::Functions;
use crate::context::{Args, Context, Outcome};

mod command;
mod command_docs;
mod command_info;
mod config;
mod debug;
mod digest;
mod hotkeys;
mod info;
#[cfg(test)]
mod info_tests;
pub(crate) mod job_status;
mod latency;
mod lolwut;
mod memory;
pub(crate) mod memory_use;
pub mod module;
mod monitor;
mod persistence;
mod populate;
mod replication;
mod slowlog;

/// The command handlers.
pub(crate) const FUNCTIONS: Functions = &[
    ("bgrewriteaof", persistence::bgrewriteaof),
    ("bgsave", persistence::bgsave),
    ("command", command_info::all),
    ("command|count", command::count),
    ("command|docs", command::docs),
    ("command|getkeys", command::getkeys),
    ("command|getkeysandflags", command::getkeysandflags),
    ("command|help", command::print_help),
    ("command|info", command_info::info),
    ("command|list", command::list),
    ("commandlog|get", slowlog::commandlog_get),
    ("commandlog|help", slowlog::commandlog_help),
    ("commandlog|len", slowlog::commandlog_len),
    ("commandlog|reset", slowlog::commandlog_reset),
    ("config|get", config::get),
    ("config|help", config::print_help),
    ("config|resetstat", config::resetstat),
    ("config|rewrite", config::rewrite),
    ("config|set", config::set),
    ("debug", debug::debug),
    ("failover", replication::failover),
    ("hotkeys|get", hotkeys::get),
    ("hotkeys|help", hotkeys::print_help),
    ("hotkeys|reset", hotkeys::reset),
    ("hotkeys|start", hotkeys::start),
    ("hotkeys|stop", hotkeys::stop),
    ("info", info::info),
    ("lastsave", persistence::lastsave),
    ("latency|doctor", latency::doctor),
    ("latency|graph", latency::graph),
    ("latency|help", latency::print_help),
    ("latency|histogram", latency::histogram),
    ("latency|history", latency::history),
    ("latency|latest", latency::latest),
    ("latency|reset", latency::reset),
    ("lolwut", lolwut::lolwut),
    ("memory|doctor", memory::doctor),
    ("memory|help", memory::print_help),
    ("memory|malloc-stats", memory::malloc_stats),
    ("memory|purge", memory::purge),
    ("memory|stats", memory::stats),
    ("memory|usage", memory::usage),
    ("module|help", module::print_help),
    ("module|list", module::list),
    ("module|load", module::refuse),
    ("module|loadex", module::refuse),
    ("module|unload", module::refuse),
    ("monitor", monitor::monitor),
    ("role", replication::role),
    ("save", persistence::save),
    ("shutdown", persistence::shutdown),
    ("slowlog|get", slowlog::get),
    ("slowlog|help", slowlog::print_help),
    ("slowlog|len", slowlog::len),
    ("slowlog|reset", slowlog::reset),
    ("time", time),
];

fn time(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    // The batch's time was read before any lock was taken. With it, scripts that run one after
    // another on a key could see the time go back, which breaks rate limiters.
    let now_us = ctx.now_us.max(crate::clock::wall_clock_us());
    ctx.reply.array(2);
    ctx.reply.bulk_str(&(now_us / 1_000_000).to_string());
    ctx.reply.bulk_str(&(now_us % 1_000_000).to_string());
    Ok(())
}
