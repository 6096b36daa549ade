//! Eviction of keys when the data exceeds `maxmemory`, for use as a cache.
//!
//! As in Redis, a few keys are sampled for each eviction. A command that finds the limit exceeded
//! evicts for a bounded time before it runs, and an engine thread does the rest.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use ferric_engine::{Access, Key, Order, Part, ReadError, Usage, Victim};
use smallvec::SmallVec;

use crate::database_set::DatabaseSet;
use crate::fault::{Fault, Rerun};
use crate::notifications::{Class, Events};

/// Maximum number of evictions per command, which take about 0.1 ms.
const MAX_EVICTIONS: usize = 32;
/// Number of key names read from disk in one batch.
const NAME_BATCH_SIZE: usize = 32;
/// Time budget of each background round. The engine thread runs ten rounds per second.
const ROUND_DURATION: Duration = Duration::from_millis(50);
/// Index entries examined per unit of `maxmemory-samples`. They are adjacent, so each costs less
/// than a Redis sample. This many approximate the true order as well as Redis's pool of candidates
/// does.
const ENTRIES_PER_SAMPLE: usize = 16;
/// A limit below this many bytes always counts as exceeded, because an empty redis-server uses
/// more.
const MIN_LIMIT_BYTES: u64 = 1 << 10;

/// An eviction policy: which keys may be evicted, and in what order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The policy's name in Redis.
    pub name: &'static str,
    /// `None` disables eviction.
    order: Option<Order>,
    /// Only keys with an expiry may be evicted.
    volatile: bool,
}

impl Policy {
    const fn new(name: &'static str, order: Option<Order>, volatile: bool) -> Policy {
        Policy { name, order, volatile }
    }
}

/// All policies, in the order in which Redis lists them.
pub const POLICIES: [Policy; 8] = [
    Policy::new("volatile-lru", Some(Order::Idle), true),
    Policy::new("volatile-lfu", Some(Order::Rare), true),
    Policy::new("volatile-random", Some(Order::Random), true),
    Policy::new("volatile-ttl", Some(Order::Due), true),
    Policy::new("allkeys-lru", Some(Order::Idle), false),
    Policy::new("allkeys-lfu", Some(Order::Rare), false),
    Policy::new("allkeys-random", Some(Order::Random), false),
    NO_EVICTION,
];

const NO_EVICTION: Policy = Policy::new("noeviction", None, false);

/// The result of an eviction pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionOutcome {
    /// The data is within the limit.
    WithinLimit,
    /// The limit is still exceeded, but more keys can be evicted.
    OverLimit,
    /// The names of the next keys are on disk only.
    Cold,
    /// No key may be evicted.
    NoCandidates,
}

/// A counter that shares no cache line with the settings, which every command reads.
#[derive(Default)]
#[repr(align(128))]
struct OwnLine(AtomicU64);

/// Eviction settings, state and statistics.
pub struct Eviction {
    /// In bytes; 0 for no limit.
    limit: AtomicU64,
    exempt_bytes: AtomicU64,
    /// Index in [`POLICIES`].
    policy: AtomicUsize,
    samples: AtomicUsize,
    databases: DatabaseSet,
    usage: Arc<Usage>,
    /// The last eviction pass found no key to evict.
    exhausted: AtomicBool,
    evicted: Box<OwnLine>,
    /// Unix milliseconds since when the limit has been exceeded; 0 while it is not.
    exceeded_since: AtomicU64,
    /// Total milliseconds of earlier periods over the limit.
    exceeded: AtomicU64,
}

impl Default for Eviction {
    fn default() -> Eviction {
        Eviction {
            limit: AtomicU64::new(0),
            exempt_bytes: AtomicU64::new(0),
            policy: AtomicUsize::new(POLICIES.len() - 1),
            samples: AtomicUsize::new(5),
            databases: DatabaseSet::default(),
            usage: Arc::default(),
            exhausted: AtomicBool::new(false),
            evicted: Box::default(),
            exceeded_since: AtomicU64::new(0),
            exceeded: AtomicU64::new(0),
        }
    }
}

impl Eviction {
    /// The engine's tracking of key accesses.
    pub fn usage(&self) -> &Arc<Usage> {
        &self.usage
    }

    /// `maxmemory`, in bytes; 0 for no limit.
    pub fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    /// Sets `maxmemory`.
    pub fn set_limit(&self, bytes: u64) {
        self.limit.store(bytes, Relaxed);
        self.exhausted.store(false, Relaxed);
    }

    /// The bytes of the store that do not count toward `maxmemory`.
    pub fn exempt_bytes(&self) -> u64 {
        self.exempt_bytes.load(Relaxed)
    }

    /// Sets [`Eviction::exempt_bytes`].
    pub fn set_exempt_bytes(&self, bytes: u64) {
        self.exempt_bytes.store(bytes, Relaxed);
    }

    /// `maxmemory-policy`.
    pub fn policy(&self) -> Policy {
        POLICIES[self.policy.load(Relaxed)]
    }

    /// Sets the policy with this index in [`POLICIES`].
    pub fn set_policy(&self, index: usize) {
        self.policy.store(index, Relaxed);
        self.usage.keep_frequencies(POLICIES[index].order == Some(Order::Rare));
        self.exhausted.store(false, Relaxed);
    }

    /// The policy that is in effect in a database.
    pub fn policy_in(&self, database: u16) -> Policy {
        if self.is_evictable(database) { self.policy() } else { NO_EVICTION }
    }

    /// `evictable-databases`; if it is empty, all are.
    pub fn databases(&self) -> &DatabaseSet {
        &self.databases
    }

    /// Whether the policy applies to a database.
    pub fn is_evictable(&self, database: u16) -> bool {
        self.databases.is_empty() || self.databases.contains(database)
    }

    /// Whether the policy allows any eviction.
    pub fn has_policy(&self) -> bool {
        self.policy().order.is_some()
    }

    /// Whether the policy allows only the eviction of keys with an expiry.
    pub fn is_volatile(&self) -> bool {
        self.policy().volatile
    }

    /// Whether Redis would stop sharing values between keys, to track accesses per key.
    pub fn tracks_access(&self) -> bool {
        self.limit() != 0 && matches!(self.policy().order, Some(Order::Idle | Order::Rare))
    }

    /// `maxmemory-samples`.
    pub fn samples(&self) -> usize {
        self.samples.load(Relaxed)
    }

    /// Sets `maxmemory-samples`.
    pub fn set_samples(&self, count: usize) {
        self.samples.store(count, Relaxed);
    }

    /// Whether commands that may add data are to be refused.
    #[inline]
    pub fn is_exhausted(&self) -> bool {
        self.exhausted.load(Relaxed) && self.limit() != 0
    }

    #[inline]
    fn is_exceeded(&self, access: &Access<'_>) -> bool {
        let limit = self.limit();
        // A store that replicates another server keeps all keys, as a Redis replica does.
        limit != 0
            && (limit < MIN_LIMIT_BYTES
                || access.exceeds(limit.saturating_add(self.exempt_bytes())))
            && !access.has_source()
    }

    /// Number of keys evicted since startup.
    pub fn evicted(&self) -> u64 {
        self.evicted.0.load(Relaxed)
    }

    /// Milliseconds for which the limit has been exceeded: in total, and in the current period.
    pub fn exceeded_ms(&self, now_ms: u64) -> (u64, u64) {
        let since = self.exceeded_since.load(Relaxed);
        let current = if since == 0 { 0 } else { now_ms.saturating_sub(since) };
        (self.exceeded.load(Relaxed) + current, current)
    }

    /// Whether the limit is exceeded now, or was at the last check.
    #[inline]
    pub fn needs_eviction(&self, access: &Access<'_>) -> bool {
        self.exceeded_since.load(Relaxed) != 0 || self.is_exceeded(access)
    }

    /// Runs one round of eviction on a thread that may block.
    pub fn in_background(&self, access: &mut Access<'_>, events: &Events<'_>) {
        let began = Instant::now();
        while self.needs_eviction(access)
            && self.evict(access, events, true) == EvictionOutcome::OverLimit
            && began.elapsed() < ROUND_DURATION
        {}
    }

    /// Evicts some keys if the limit is exceeded. `may_wait` allows reading their names from disk.
    pub fn evict(
        &self,
        access: &mut Access<'_>,
        events: &Events<'_>,
        may_wait: bool,
    ) -> EvictionOutcome {
        let mut result = EvictionOutcome::OverLimit;
        for _ in 0..MAX_EVICTIONS {
            if !self.is_exceeded(access) {
                result = EvictionOutcome::WithinLimit;
                break;
            }
            match self.evict_next(access, events, may_wait) {
                Ok(true) => {}
                Ok(false) => result = EvictionOutcome::NoCandidates,
                Err(Fault::Rerun(Rerun::Cold)) => result = EvictionOutcome::Cold,
                // The log is full, or another thread holds the keys. Try again later.
                Err(_) => break,
            }
            if result != EvictionOutcome::OverLimit {
                break;
            }
        }
        self.note(result, access.now_ms());
        result
    }

    /// Evicts one key, or several if their names must be read from disk. Returns false if there is
    /// no candidate.
    fn evict_next(
        &self,
        access: &mut Access<'_>,
        events: &Events<'_>,
        may_wait: bool,
    ) -> Result<bool, Fault> {
        let policy = self.policy();
        let Some(order) = policy.order else { return Ok(false) };
        let samples = match order {
            Order::Random => 1,
            _ => self.samples().saturating_mul(ENTRIES_PER_SAMPLE),
        };
        let is_evictable = |database| self.is_evictable(database);
        let Some(victim) = access.victim(order, policy.volatile, samples, is_evictable)? else {
            return Ok(false);
        };
        match self.remove(access, events, &victim) {
            Err(Fault::Rerun(Rerun::Cold)) if may_wait => {}
            outcome => {
                drop(access.take_missing());
                return outcome.map(|()| true);
            }
        }
        let mut victims: SmallVec<Victim, NAME_BATCH_SIZE> = SmallVec::from(&[victim]);
        while victims.len() < NAME_BATCH_SIZE
            && let Some(victim) = access.victim(order, policy.volatile, samples, is_evictable)?
        {
            victims.push(victim);
            match access.name_of(&victim) {
                Ok(_) | Err(ReadError::Cold | ReadError::Damaged) => {}
                Err(error) => return Err(error.into()),
            }
        }
        access.wait_for_missing(0);
        for victim in &victims {
            match self.remove(access, events, victim) {
                // Other reads have pushed the key out of memory again.
                Ok(()) | Err(Fault::Rerun(Rerun::Cold)) => {}
                Err(fault) => return Err(fault),
            }
        }
        Ok(true)
    }

    /// Evicts the `count` candidates that the policy ranks first, for a limit other than
    /// `maxmemory`. Of equal ones it takes the earlier. Returns how many it has evicted.
    ///
    /// # Errors
    /// A shard is locked, or the log takes no writes. The thread must be allowed to block.
    pub fn evict_among(
        &self,
        access: &mut Access<'_>,
        events: &Events<'_>,
        candidates: &[Key<'_>],
        count: usize,
    ) -> Result<usize, Fault> {
        let policy = self.policy();
        candidates.iter().for_each(|key| access.look_for(key, Part::Name));
        if access.has_missing() {
            access.wait_for_missing(0);
        }
        let mut ranked = Vec::new();
        for key in candidates.iter().filter(|key| self.is_evictable(key.space)) {
            let mut locked = access.acquire(key)?;
            // A key that cannot be read now is left for a later sample.
            let Ok(Some(info)) = locked.value_info(key) else { continue };
            let urgency = match policy.order {
                _ if policy.volatile && info.meta.end_ms() == 0 => continue,
                None => continue,
                Some(Order::Random) => fastrand::u64(..),
                Some(Order::Idle) => info.idle_seconds.into(),
                Some(Order::Rare) => u64::MAX - u64::from(locked.frequency(key)?),
                Some(Order::Due) => u64::MAX - info.meta.end_ms(),
            };
            ranked.push((Reverse(urgency), key));
        }
        drop(access.take_missing());
        ranked.sort_by_key(|(urgency, _)| *urgency);
        let mut evicted = 0;
        for (_, key) in ranked.into_iter().take(count) {
            // A key may be a candidate twice.
            if access.value_info(key)?.is_some() {
                self.remove_key(access, events, key)?;
                evicted += 1;
            }
        }
        Ok(evicted)
    }

    fn delete(access: &mut Access<'_>, key: &Key<'_>) -> Result<(), Fault> {
        access.acquire(key)?.delete(key)?;
        Ok(())
    }

    /// Removes a key as any command would.
    fn remove(
        &self,
        access: &mut Access<'_>,
        events: &Events<'_>,
        victim: &Victim,
    ) -> Result<(), Fault> {
        let name = match access.name_of(victim) {
            Ok(Some(name)) => name,
            // The key has changed, or its name is unreadable. An unreadable key is not chosen again
            // until its name is known.
            Ok(None) | Err(ReadError::Damaged) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        self.remove_key(access, events, &access.key(victim.space, victim.shard, &name))
    }

    fn remove_key(
        &self,
        access: &mut Access<'_>,
        events: &Events<'_>,
        key: &Key<'_>,
    ) -> Result<(), Fault> {
        if access.is_mirrored(key.bytes) {
            return Ok(());
        }
        // While expiry is held, an expired victim has to be visible to be deleted.
        access.set_replaying(access.is_expiry_held());
        let deleted = events.report_at_once(access, |access| {
            Self::delete(access, key).map(|()| events.note(Class::Evicted, "evicted", key))
        });
        access.set_replaying(false);
        deleted?;
        self.evicted.0.fetch_add(1, Relaxed);
        Ok(())
    }

    fn note(&self, result: EvictionOutcome, now_ms: u64) {
        // Every command reads these two, so they are written only when they change.
        let is_exhausted = result == EvictionOutcome::NoCandidates;
        if self.exhausted.load(Relaxed) != is_exhausted {
            self.exhausted.store(is_exhausted, Relaxed);
        }
        let is_exceeded = result != EvictionOutcome::WithinLimit;
        if is_exceeded == (self.exceeded_since.load(Relaxed) != 0) {
            return;
        }
        if is_exceeded {
            let _ = self.exceeded_since.compare_exchange(0, now_ms, Relaxed, Relaxed);
            return;
        }
        let since = self.exceeded_since.swap(0, Relaxed);
        if since != 0 {
            self.exceeded.fetch_add(now_ms.saturating_sub(since), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests;
