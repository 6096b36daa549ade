//! Enforces `once-max-ids`.
//!
//! The engine counts the keys of the reserved key space, but reading that count takes every
//! shard's lock. So it is read once a second, and at the limit; new records are added in between.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::clock::steady_ms;
use crate::context::{Context, Fault, Outcome};

const REFRESH_MS: u64 = 1000;

const TOO_MANY: Fault = Fault::error(
    "OOM ONCE holds too many ids, and the command was not run. Wait until some expire, raise \
     once-max-ids, or run FERRICSTORE.ONCE FLUSH",
);

/// An estimate of the number of records, which errs upward.
#[derive(Default)]
pub(crate) struct IdCount {
    ids: AtomicU64,
    /// By [`steady_ms`].
    next_refresh_ms: AtomicU64,
}

fn is_at_limit(ctx: &Context<'_, '_>) -> bool {
    let server = ctx.caller.server;
    let limit = server.config().tunables().once_max_ids.get();
    server.once_ids.ids.load(Relaxed) >= limit.unsigned_abs()
}

/// Reads the count if that is due. To be called while no shard is locked.
pub(super) fn refresh(ctx: &mut Context<'_, '_>) {
    let (server, now_ms) = (ctx.caller.server, steady_ms());
    let count = &server.once_ids;
    if now_ms < count.next_refresh_ms.load(Relaxed) && !is_at_limit(ctx) {
        return;
    }
    count.next_refresh_ms.store(now_ms + REFRESH_MS, Relaxed);
    // A script that holds some other shard must not hold up this command: the estimate will do.
    if let Ok(ids) = ctx.access.try_len(server.engine().reserved_space()) {
        count.ids.store(ids, Relaxed);
    }
}

/// Refuses a new id at the limit.
pub(super) fn admit(ctx: &Context<'_, '_>) -> Outcome {
    if is_at_limit(ctx) { Err(TOO_MANY) } else { Ok(()) }
}

pub(super) fn add(ctx: &Context<'_, '_>) {
    ctx.caller.server.once_ids.ids.fetch_add(1, Relaxed);
}
