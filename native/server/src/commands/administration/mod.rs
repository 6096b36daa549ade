//! Server administration commands: information, configuration, statistics and maintenance.

pub(crate) mod cluster;
pub(crate) mod command;
mod command_docs;
pub(crate) mod command_info;
pub(crate) mod config;
pub(crate) mod databases;
pub(crate) mod debug;
mod digest;
mod hang;
pub(crate) mod hotkeys;
pub(crate) mod info;
#[cfg(test)]
mod info_tests;
mod info_text;
pub(crate) mod latency;
pub(crate) mod lolwut;
pub(crate) mod maintenance;
pub(crate) mod memory;
pub(crate) mod module;
pub(crate) mod monitor;
pub(crate) mod persistence;
mod populate;
pub(crate) mod replication;
pub(crate) mod slowlog;

use crate::node::context::{Args, Context, Handlers, Outcome};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[("time", time)];

fn time(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    // The batch's time was read before any lock was taken. With it, scripts that run one after
    // another on a key could see the time go back, which breaks rate limiters.
    let now_us = ctx.now_us.max(crate::base::clock::wall_clock_us());
    let now_us = ctx.caller.session.previewed_at_us.unwrap_or(now_us);
    // Nor may later commands use an earlier time.
    ctx.access.publish_clock();
    ctx.access.depend_on_clock();
    ctx.reply.array(2);
    ctx.reply.bulk_str(&(now_us / 1_000_000).to_string());
    ctx.reply.bulk_str(&(now_us % 1_000_000).to_string());
    Ok(())
}
