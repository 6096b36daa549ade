//! Enforces `once-max-ids`.
//!
//! The engine counts the keys of the reserved key space, but reading that count takes every
//! shard's lock. So it is read once a second, and near the limit; new records are added in between.
//!
//! Records do not name their user. So that one user cannot lock out the others, the last tenth of
//! the limit is a reserve, of which each user gets at most a tenth. Only those ids are tracked.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::base::clock::steady_ms;
use crate::node::context::{Context, Fault, Outcome};

const REFRESH_MS: u64 = 1000;

const TOO_MANY: Fault = Fault::error(
    "OOM ONCE holds too many ids, and the command was not run. Wait until some expire, raise \
     once-max-ids, or run FERRICSTORE.ONCE FLUSH",
);

/// When ids expire, the earliest first.
type Expiries = BinaryHeap<Reverse<u64>>;

/// An estimate of the number of records, which errs upward.
#[derive(Default)]
pub struct IdCount {
    ids: AtomicU64,
    /// By [`steady_ms`].
    next_refresh_ms: AtomicU64,
    /// The ids that each user has taken from the reserve since the count was last below it.
    reserve: Mutex<HashMap<Vec<u8>, Expiries>>,
}

fn limit(ctx: &Context<'_, '_>) -> u64 {
    ctx.caller.server.config().tunables().once_max_ids.get().unsigned_abs()
}

fn has_reached_reserve(ctx: &Context<'_, '_>) -> bool {
    let limit = limit(ctx);
    ctx.caller.server.once_ids.ids.load(Relaxed) >= limit - limit / 10
}

/// Rereads the count if that is due. Must be called while no shard is locked.
pub fn refresh(ctx: &mut Context<'_, '_>) {
    let (server, now_ms) = (ctx.caller.server, steady_ms());
    let count = &server.once_ids;
    if now_ms < count.next_refresh_ms.load(Relaxed) && !has_reached_reserve(ctx) {
        return;
    }
    count.next_refresh_ms.store(now_ms + REFRESH_MS, Relaxed);
    // A script that holds another shard must not delay this command, so keep the estimate then.
    if let Ok(ids) = ctx.access.try_len(server.engine().reserved_space()) {
        count.ids.store(ids, Relaxed);
    }
    if !has_reached_reserve(ctx) {
        count.reserve.lock().clear();
    }
}

/// Refuses a new id at the limit, or if its user has exhausted its part of the reserve.
pub fn admit(ctx: &Context<'_, '_>) -> Outcome {
    if !has_reached_reserve(ctx) {
        return Ok(());
    }
    let (count, limit) = (&ctx.caller.server.once_ids, limit(ctx));
    let mut reserve = count.reserve.lock();
    let taken = reserve.get_mut(ctx.caller.session.account().name()).map_or(0, |expiries| {
        while expiries.peek().is_some_and(|Reverse(at)| *at < ctx.now_ms()) {
            expiries.pop();
        }
        expiries.len() as u64
    });
    let is_admitted = count.ids.load(Relaxed) < limit && taken < limit.div_ceil(100);
    if is_admitted { Ok(()) } else { Err(TOO_MANY) }
}

pub fn add(ctx: &Context<'_, '_>, expires_ms: u64) {
    let count = &ctx.caller.server.once_ids;
    if has_reached_reserve(ctx) {
        let user = ctx.caller.session.account().name().to_vec();
        count.reserve.lock().entry(user).or_default().push(Reverse(expires_ms));
    }
    count.ids.fetch_add(1, Relaxed);
}
