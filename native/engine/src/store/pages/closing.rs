//! The work before a store closes that lets its large values answer at once after the next start.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_runtime::channel::recv_timeout;
use ferric_runtime::time;

use super::Due;
use crate::format::address::ChainLocation;
use crate::keyspace::chains::{Chain, ColdValue};
use crate::store::core::Core;

/// Time limits for conversions, and for new bases.
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(20);
const REWRITE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for the locks of all shards.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits for that work. The store's threads do it, so that a stuck disk cannot extend the wait.
pub(crate) fn prepare_next_start(core: &Core) {
    let log = &core.log;
    // In a cluster, other nodes would have to commit the records.
    if log.is_stopping() || log.is_shared() || log.admission.is_tight() {
        return;
    }
    let pages = core.collections.pages();
    pages.is_closing.store(true, Ordering::Release);
    if pages.has_converter.load(Ordering::Acquire) {
        finish_conversions(core);
    }
    shorten_chains(core);
}

fn finish_conversions(core: &Core) {
    let deadline = time::now() + CONVERSION_TIMEOUT;
    let pages = core.collections.pages();
    let mut values = select(core, |chain, ColdValue { space, shard, .. }| {
        core.awaits_early_conversion(chain).then(|| Due { space, shard, name: chain.key.clone() })
    });
    values.iter().for_each(|value| pages.queue_preparation(value.clone()));
    let mut sleep = pages.sleep.lock();
    loop {
        values.retain(|it| pages.preparations.contains(it) || pages.conversions.contains(it));
        if values.is_empty() || time::now() >= deadline {
            return;
        }
        pages.conversion_ended.wait_until(&mut sleep, deadline);
    }
}

/// Writes new bases of the values that are slow to load. After opening, their deltas would be found
/// one read at a time, since each names only the previous one.
fn shorten_chains(core: &Core) {
    let began = time::now();
    let mut values = select(core, |chain, value| {
        chain.is_slow_to_load().then_some((Reverse(chain.records.deltas.count), value))
    });
    values.sort_unstable();
    for (_, value) in values {
        let (sender, done) = channel();
        core.collections.objects().request_rewrite(value, Box::new(move |_| _ = sender.send(())));
        if recv_timeout(&done, REWRITE_TIMEOUT.saturating_sub(time::since(began))).is_err() {
            return;
        }
    }
}

/// What `choose` makes of all chains, except in shards that stay locked.
fn select<T>(core: &Core, choose: impl Fn(&Chain, ColdValue) -> Option<T>) -> Vec<T> {
    let deadline = time::now() + LOCK_TIMEOUT;
    let mut chosen = Vec::new();
    for (shard, number) in core.keyspace.shards().iter().zip(0..) {
        let Some(shard) = shard.try_read_until(deadline) else { continue };
        for space in &shard.spaces {
            // A table has fewer than 2^32 chains.
            for handle in 0..space.chains.handles() as u32 {
                let Some(chain) = space.chains.get(handle) else { continue };
                let value = ColdValue {
                    shard: number,
                    space: space.id,
                    hash: chain.hash,
                    address: ChainLocation::Handle(handle).address(),
                    stamp: chain.stamp(),
                };
                chosen.extend(choose(chain, value));
            }
        }
    }
    chosen
}
