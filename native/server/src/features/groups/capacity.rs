//! Decides what a node can still take. A plan asks about a whole move, and the move asks again
//! before each batch.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::slot::slot_of;
use ferric_engine::{Amount, Fit};
use ferric_sharding::SlotSet;
use ferric_values::string;

use super::survey::{Measurement, STEP, measure_sum};
use crate::features::search::Search;
use crate::node::catalog::explain;
use crate::node::server::Server;

/// The reserved key with the number of the move for which the operator has accepted eviction.
const CONSENT_KEY: &[u8] = b"move may evict";
/// The time that one round of the upkeep may spend on counting keys.
const UPKEEP_STEP: Duration = Duration::from_millis(50);

/// What some keys need on the node that gets them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Demand {
    /// In its store.
    pub data: Amount,
    /// The part of that which may be evicted. All groups have the same policy.
    pub evictable_bytes: u64,
    /// In its search indexes.
    pub search_bytes: u64,
}

/// A node's answer to a [`Demand`]. The texts call the node "it".
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It stays within all limits.
    Fits,
    /// It would exceed `maxmemory`, and its policy can evict enough.
    Evicts(String),
    /// The limit that it would exceed, and the remedy.
    Refused(String),
    /// It is counting the keys that it could evict, and has seen this many.
    Counting(u64),
}

/// On the source: what these slots need.
///
/// # Errors
/// The store or a search index cannot be read now.
pub fn demand_of(server: &Server, slots: &SlotSet) -> Result<Measurement<Demand>, String> {
    let data = match measure_sum(server, slots, &|_| true, STEP)? {
        Measurement::Partial(keys) => return Ok(Measurement::Partial(keys)),
        Measurement::Complete(data) => data,
    };
    let Measurement::Complete(evictable_bytes) = evictable_bytes(server, slots)? else {
        return Ok(Measurement::Partial(data.keys));
    };
    let search_bytes = Search::of(server).bytes_of(|key| slots.contains(slot_of(key)))?;
    Ok(Measurement::Complete(Demand { data, evictable_bytes, search_bytes }))
}

/// On a node of the target: whether it can take this much more.
///
/// # Errors
/// The store cannot be read.
pub fn check_capacity(server: &Server, demand: Demand) -> Result<Verdict, String> {
    const MORE_MEMORY: &str = "raise its FERRICSTORE_MAX_MEMORY";
    let engine = server.engine();
    let store = engine.capacity_for(demand.data);
    let available = Search::of(server).memory().import_headroom(engine);
    let limits = [
        (store.disk, "disk space", "free some space or enlarge its disk"),
        (store.index, "memory for the index of its keys", MORE_MEMORY),
        (Fit { needed: demand.search_bytes, available }, "memory for search indexes", MORE_MEMORY),
    ];
    match limits.into_iter().find(|(fit, ..)| fit.is_short()) {
        Some((fit, what, remedy)) => Ok(Verdict::Refused(format!(
            "it needs {} MiB of {what}, and can spare {} MiB; {remedy}",
            mebibytes(fit.needed),
            fit.available >> 20
        ))),
        None => check_maxmemory(server, demand),
    }
}

fn check_maxmemory(server: &Server, demand: Demand) -> Result<Verdict, String> {
    let more = demand.data;
    let eviction = server.config().eviction();
    let limit = eviction.limit();
    // Slots without keys may go even to a full cache. A follower's size lags, and it evicts nothing.
    if limit == 0 || more.bytes + eviction.exempt_bytes() == 0 || !server.serves() {
        return Ok(Verdict::Fits);
    }
    let excess = (server.engine().stats().data_bytes + more.bytes).saturating_sub(limit);
    if excess == 0 {
        return Ok(Verdict::Fits);
    }
    let problem = format!("it would have {} MiB more than maxmemory", mebibytes(excess));
    if !eviction.has_policy() {
        return Ok(Verdict::Refused(format!("{problem}; raise that")));
    }
    let evictable = match evictable_bytes(server, &SlotSet::all())? {
        Measurement::Partial(keys) => return Ok(Verdict::Counting(keys)),
        Measurement::Complete(stored) => {
            stored + arriving_page_bytes(server) + demand.evictable_bytes
        }
    };
    if evictable < excess {
        return Ok(Verdict::Refused(format!(
            "{problem}, and {} can evict only {} MiB; raise maxmemory",
            eviction.policy().name,
            evictable >> 20
        )));
    }
    Ok(Verdict::Evicts(problem))
}

/// The bytes of the keys in these slots to which the eviction policy applies.
fn evictable_bytes(server: &Server, slots: &SlotSet) -> Result<Measurement<u64>, String> {
    let eviction = server.config().eviction();
    Ok(match measure_sum(server, slots, &|database| eviction.is_evictable(database), STEP)? {
        Measurement::Partial(keys) => Measurement::Partial(keys),
        Measurement::Complete(sum) if eviction.is_volatile() => {
            Measurement::Complete(sum.expiring_bytes)
        }
        Measurement::Complete(sum) => Measurement::Complete(sum.bytes),
    })
}

/// On the target's leader: commits that the move with this number may exceed `maxmemory`.
///
/// # Errors
/// This node does not lead, or cannot write.
pub fn allow_eviction(server: &Server, move_number: u64) -> Result<(), String> {
    let written = server.with_access(|access| {
        let key = access.reserved_key(CONSENT_KEY);
        Ok(access.acquire(&key)?.put(&key, string::meta(0), &move_number.to_le_bytes())?)
    });
    written.map_err(explain)?;
    server.wait_for_commit(server.engine().written())
}

fn may_evict(server: &Server, move_number: u64) -> Result<bool, String> {
    let is_allowed = server.with_access(|access| {
        let key = access.reserved_key(CONSENT_KEY);
        let mut locked = access.acquire(&key)?;
        Ok(locked.peek(&key)?.is_some_and(|entry| *entry.image() == move_number.to_le_bytes()))
    });
    is_allowed.map_err(explain)
}

/// Says why a running move has to wait before it stores this much more.
pub(super) fn admit(server: &Server, move_number: u64, demand: Demand) -> Result<(), String> {
    let counting = |keys| Err(format!("it is counting its keys: {keys} so far"));
    // Exempt before they arrive, or clients' writes would evict for them meanwhile.
    if let Measurement::Partial(keys) = exempt_foreign_keys(server, demand.data.bytes, STEP)? {
        return counting(keys);
    }
    match check_capacity(server, demand)? {
        Verdict::Fits => Ok(()),
        Verdict::Evicts(_) if may_evict(server, move_number)? => Ok(()),
        Verdict::Evicts(problem) => Err(format!(
            "{problem}; raise that, or abort the move and plan it again to accept eviction"
        )),
        Verdict::Refused(reason) => Err(format!("{reason}, or abort the move")),
        Verdict::Counting(keys) => counting(keys),
    }
}

/// Keeps the exemption of [`admit`] up to date, until the group has only keys of its own. The caller
/// holds `changing`, so no batch is arriving.
pub(super) fn tend_exemption(server: &Server) -> Result<(), String> {
    exempt_foreign_keys(server, 0, UPKEEP_STEP).map(drop)
}

/// Keys of slots that the group does not own must not displace those that it serves, so they and
/// `more_bytes` do not count toward `maxmemory`.
fn exempt_foreign_keys(
    server: &Server,
    more_bytes: u64,
    max_time: Duration,
) -> Result<Measurement<()>, String> {
    let eviction = server.config().eviction();
    let own = server.groups().trimming().filter(|_| eviction.limit() != 0);
    let foreign =
        own.map(|own| measure_sum(server, &SlotSet::all().without(&own), &|_| true, max_time));
    eviction.set_exempt_bytes(match foreign.transpose()? {
        Some(Measurement::Partial(keys)) => return Ok(Measurement::Partial(keys)),
        Some(Measurement::Complete(foreign)) => {
            foreign.bytes + arriving_page_bytes(server) + more_bytes
        }
        None => 0,
    });
    Ok(Measurement::Complete(()))
}

/// No slot counts these yet.
fn arriving_page_bytes(server: &Server) -> u64 {
    let groups = server.groups();
    groups
        .routes
        .load()
        .record
        .incoming
        .as_ref()
        .map_or(0, |_| groups.arriving_page_bytes.load(Relaxed))
}

fn mebibytes(bytes: u64) -> u64 {
    bytes.div_ceil(1 << 20)
}
