//! Shard locks, which are taken in ascending order.
//!
//! A command releases its locks when it ends, unless they are kept for the next command (see
//! [`Access::keep_locked`]). In a transaction, each command borrows the locks, which stay held
//! until the transaction ends, unless it [holds keys](super::held_keys) instead.

use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_runtime::sim::probe;
use ferric_runtime::sync::{RwLockReadGuard, RwLockWriteGuard};
use ferric_runtime::{thread, time};
use smallvec::SmallVec;

use super::{Access, Hint, Key, Role};
use crate::format::error::Contended;
use crate::keyspace::shard::{Hidden, KeyHashes, Scope, Shard};
use crate::store::core::Core;

/// Commands in a row that may reuse a lock before it is released for other threads.
const MAX_LOCK_REUSES: u32 = 64;

/// Tries of a spinning thread before it sleeps. They take some hundred microseconds, since sleeping
/// and waking can take as long, especially on a virtual machine.
const MAX_SPINS: usize = 10_000;
/// A spinning thread yields the processor after this many tries.
const SPINS_PER_YIELD: usize = 250;
/// A thread that has found held keys this often joins the queue, even if each wait was short.
const MAX_UNQUEUED_WAITS: u32 = 3;

/// A command with more keys than this prefetches them.
const PREFETCH_THRESHOLD: usize = 2;
/// Maximum keys prefetched. With more, the first would be evicted from the CPU caches before use.
const MAX_PREFETCHED_KEYS: usize = 256;

/// Exclusively locked shards with their numbers, ascending.
pub(super) type LockedShards<'e> = SmallVec<(u16, RwLockWriteGuard<'e, Shard>), 1>;

/// Locked shards. A command reads as often as it likes, and ends with at most one write.
pub struct Locked<'a, 'e> {
    pub(super) access: &'a mut Access<'e>,
    pub(super) shards: LockedShards<'e>,
}

/// The hashes of the keys for which the current [`Locked`] was taken. Without any, the command may
/// use all keys of its shards.
#[derive(Default)]
pub(super) struct LockedKeys {
    /// Takes precedence. It is apart so that the commands with one key only store a word.
    one: Option<u32>,
    several: SmallVec<u32, 4>,
}

impl LockedKeys {
    /// The hashes, if there are any.
    pub(super) fn hashes(&self) -> Option<KeyHashes> {
        let hashes = self.one.as_ref().map_or(&self.several[..], std::slice::from_ref);
        (!hashes.is_empty()).then(|| Arc::new(hashes.iter().copied().collect()))
    }
}

/// Which shards a batch has locked exclusively.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockUsage {
    /// Number of lock requests; a transaction counts once.
    pub times: u64,
    /// One bit per shard number modulo 64, set if at least one request did not include that shard.
    pub missed: u64,
}

impl LockUsage {
    #[inline]
    pub(super) fn add(&mut self, numbers: &[u16]) {
        self.times += 1;
        self.missed |= !numbers.iter().fold(0u64, |bits, number| bits | 1 << (number % 64));
    }
}

/// What becomes of a command's locks when it ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Keeping {
    Nothing,
    /// See [`Access::keep_locked`].
    ForNext,
    /// See [`Access::keep_until_reported`].
    UntilReported,
}

/// The lock that a command has kept for the next one.
#[derive(Default)]
pub(super) enum KeptLock<'e> {
    #[default]
    Nothing,
    Exclusive(LockedShards<'e>),
    /// For a report or a restart. Reused only after a check, because keys may be reserved.
    Pending(Box<(Vec<Hidden<'e>>, LockedShards<'e>)>),
    /// A read lock on the shard with this number.
    Shared(u16, RwLockReadGuard<'e, Shard>),
}

/// A shard that is locked for reading.
pub(super) enum ShardReadGuard<'e> {
    Own(RwLockReadGuard<'e, Shard>),
    /// The transaction's locked shards, and this shard's position among them.
    Borrowed(LockedShards<'e>, usize),
}

impl Deref for ShardReadGuard<'_> {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        match self {
            ShardReadGuard::Own(shard) => shard,
            ShardReadGuard::Borrowed(shards, place) => &shards[*place].1,
        }
    }
}

impl<'e> Access<'e> {
    /// Sets how long [`Access::acquire`] waits for one lock; by default there is no limit. Locks
    /// are held only for memory copies, but a copy can be half a gigabyte.
    pub fn set_lock_timeout(&mut self, lock_timeout: Duration) {
        self.lock_timeout = Some(lock_timeout);
    }

    /// Lets it lock what commands have reserved. It may then write only keys that no command reads.
    ///
    /// Compaction needs this, because the owner of a reservation may be waiting for compaction.
    pub(crate) fn ignore_reservations(&mut self) {
        self.order.ignores_reservations = true;
    }

    /// Returns this batch's lock usage so far.
    pub fn locking(&self) -> LockUsage {
        self.locking
    }

    /// Locks the key's shard, subject to the lock timeout. The command may use only keys of this
    /// name, because a long command may have reserved others.
    ///
    /// # Errors
    /// The shard stayed locked past the timeout.
    #[inline]
    pub fn acquire(&mut self, key: &Key<'_>) -> Result<Locked<'_, 'e>, Contended> {
        let shards = self.lock_key(key.shard, key.hash)?;
        Ok(Locked { access: self, shards })
    }

    fn lock_key(&mut self, shard: u16, hash: u32) -> Result<LockedShards<'e>, Contended> {
        probe::delay("before a lock");
        self.locked_keys.one = Some(hash);
        let mut shards = self.take_lock(shard, Scope::Keys(&[hash]))?;
        match self.has_place(shard_among(&mut shards, shard), hash) {
            true => Ok(shards),
            false => self.take_place(shards, &[Hint { space: 0, shard, hash }]),
        }
    }

    /// [`Access::acquire`] for several keys.
    ///
    /// # Errors
    /// One of the shards stayed locked for longer.
    pub fn acquire_all<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k Key<'k>>,
    ) -> Result<Locked<'_, 'e>, Contended> {
        let hints: SmallVec<Hint, PREFETCH_THRESHOLD> =
            keys.into_iter().map(|key| (*key).into()).collect();
        self.acquire_hinted(&hints)
    }

    fn acquire_hinted(&mut self, hints: &[Hint]) -> Result<Locked<'_, 'e>, Contended> {
        if hints.len() > PREFETCH_THRESHOLD && self.is_large(hints[0].space) {
            self.warm_up(&hints[..hints.len().min(MAX_PREFETCHED_KEYS)]);
        }
        probe::delay("before a lock");
        let mut shards =
            if self.holds_keys() { self.hold_and_lock(hints) } else { self.lock_keys(hints) }?;
        if !hints.iter().all(|key| self.has_place(shard_among(&mut shards, key.shard), key.hash)) {
            shards = self.take_place(shards, hints)?;
        }
        Ok(Locked { access: self, shards })
    }

    fn lock_keys(&mut self, hints: &[Hint]) -> Result<LockedShards<'e>, Contended> {
        // Reuses the memory of the previous command's.
        let mut several = std::mem::take(&mut self.locked_keys.several);
        several.clear();
        several.extend(hints.iter().map(|hint| hint.hash));
        let numbers = ascending(hints.iter().map(|hint| hint.shard));
        let shards = self.take_locks(&numbers, Scope::Keys(&several));
        self.locked_keys = LockedKeys { one: None, several };
        shards
    }

    /// [`Access::acquire`] for all shards: for commands that learn only from values which keys they
    /// need.
    ///
    /// # Errors
    /// One of the shards stayed locked for longer.
    pub fn acquire_every(&mut self) -> Result<Locked<'_, 'e>, Contended> {
        let shards = self.take_shards(&self.every_shard())?;
        let shards = self.take_place(shards, &[])?;
        Ok(Locked { access: self, shards })
    }

    /// Locks the key's shard, however long it takes. In a transaction it must be one of those that
    /// are locked.
    pub fn lock(&mut self, key: &Key<'_>) -> Locked<'_, 'e> {
        let shards = self.without_timeout(|access| access.take_shards(&[key.shard]));
        Locked { access: self, shards: shards.expect("locked by the transaction") }
    }

    /// [`Access::lock`] for several keys.
    pub fn lock_all<'k>(&mut self, keys: impl IntoIterator<Item = &'k Key<'k>>) -> Locked<'_, 'e> {
        let numbers = shards_of(keys);
        let shards = self.without_timeout(|access| access.take_shards(&numbers));
        Locked { access: self, shards: shards.expect("locked by the transaction") }
    }

    /// To be called before each command: whether it leaves its shard locked for the next one. A run
    /// of short commands on one key, or on few, then keeps working on data in the processor's
    /// caches, instead of passing the shard back and forth between threads. The lock is released
    /// every so often.
    ///
    /// The shard stays locked between the commands. Before anything that could wait for it, the
    /// caller has to release it by passing `false`.
    #[inline]
    pub fn keep_locked(&mut self, keep: bool) {
        self.keeps = if keep { Keeping::ForNext } else { Keeping::Nothing };
        self.continue_locked();
    }

    /// Leaves the last exclusive locks of this command or commit in place, so that the caller can
    /// announce its changes before anyone else sees them. Release them with
    /// [`Access::end_report`].
    pub fn keep_until_reported(&mut self) {
        self.order.role = self.order.role.max(Role::Writer);
        self.hide_writes();
        self.keeps = Keeping::UntilReported;
    }

    /// [`Access::keep_locked`] with the same choice as for the previous command.
    #[inline]
    pub fn continue_locked(&mut self) {
        self.run += 1;
        if self.keeps != Keeping::ForNext || self.run > MAX_LOCK_REUSES {
            self.release_kept();
            self.run = 0;
        }
    }

    /// Releases the lock that the last command kept.
    #[inline]
    pub(super) fn release_kept(&mut self) {
        if !matches!(self.kept, KeptLock::Nothing) {
            self.kept = KeptLock::Nothing;
        }
    }

    /// [`Access::take_locks`] for any keys of these shards.
    pub(super) fn take_shards(&mut self, numbers: &[u16]) -> Result<LockedShards<'e>, Contended> {
        self.locked_keys = LockedKeys::default();
        self.take_locks(numbers, Scope::Shard)
    }

    /// Locks these shards, given in ascending order. Borrows them from the transaction if there is
    /// one, and reuses a lock that the last command kept.
    pub(super) fn take_locks(
        &mut self,
        numbers: &[u16],
        scope: Scope<'_>,
    ) -> Result<LockedShards<'e>, Contended> {
        if let [number] = *numbers {
            return self.take_lock(number, scope);
        }
        if let Some(transaction) = &mut self.transaction {
            return match transaction.held {
                None => transaction.lend(numbers, scope),
                Some(_) => self.lock_while_holding(numbers, scope),
            };
        }
        self.locking.add(numbers);
        self.take_unreserved(numbers, scope)
    }

    /// [`Access::take_locks`] for one shard.
    #[inline(always)]
    fn take_lock(&mut self, number: u16, scope: Scope<'_>) -> Result<LockedShards<'e>, Contended> {
        if let Some(transaction) = &mut self.transaction {
            return match transaction.held {
                None => transaction.lend(&[number], scope),
                Some(_) => self.lock_while_holding(&[number], scope),
            };
        }
        self.locking.add(&[number]);
        if let Some(kept) = self.take_kept(number, scope) {
            return Ok(kept);
        }
        match self.core.keyspace.shards()[usize::from(number)].try_write() {
            Some(shard) if !shard.is_reserved() => {
                return Ok(SmallVec::from([(number, shard)]));
            }
            _ => {}
        }
        self.take_unreserved(&[number], scope)
    }

    /// Locks the shards once nothing of `scope` is reserved, waiting up to the lock timeout.
    #[inline(never)]
    pub(super) fn take_unreserved(
        &mut self,
        numbers: &[u16],
        scope: Scope<'_>,
    ) -> Result<LockedShards<'e>, Contended> {
        if let KeptLock::Pending(kept) = std::mem::take(&mut self.kept)
            && let Some(shards) = self.reuse(*kept, numbers, scope)
        {
            return Ok(shards);
        }
        let (mut shards, mut deadline) = (LockedShards::new(), None);
        let core: &'e Core = self.core;
        let mut queued = None;
        let mut waits = 0;
        while let Some(&number) = numbers.get(shards.len()) {
            let shard = self.wait_for(number)?;
            if !shard.has_reserved(scope) || self.order.ignores_reservations {
                // A kept lock is reused without a check, perhaps for a key that is reserved.
                if self.keeps == Keeping::ForNext && shard.is_reserved() {
                    self.keeps = Keeping::Nothing;
                }
                shards.push((number, shard));
                continue;
            }
            let is_cold = shard.uses.is_watched();
            // Its owner waits for threads that need these locks, and the epoch to advance.
            drop(shard);
            shards.clear();
            deadline = deadline.or_else(|| Some(time::now() + self.lock_timeout?));
            let reservation = &core.keyspace.views()[usize::from(number)].reservation;
            waits += 1;
            let is_long = reservation.is_long(scope);
            if is_long && is_cold && deadline.is_some() && self.order.avoids_cold_waits {
                self.order.has_met_reservation = true;
                self.order.has_avoided_cold_wait = true;
                return Err(Contended);
            }
            if is_long {
                // Others would otherwise wait for that too.
                queued = None;
            } else if waits <= MAX_UNQUEUED_WAITS && reservation.spin(scope) {
                continue;
            } else {
                queued.get_or_insert_with(|| core.keyspace.key_queue().join(scope));
            }
            if !self.guard.repin_after(|| reservation.wait(scope, is_long, deadline)) {
                self.order.has_met_reservation = true;
                return Err(Contended);
            }
        }
        if waits > 0 {
            self.publish_clock();
        }
        Ok(shards)
    }

    /// The locks of these shards, if all are among the kept ones. The rest is released.
    #[cold]
    fn reuse(
        &mut self,
        (hidden, mut shards): (Vec<Hidden<'e>>, LockedShards<'e>),
        numbers: &[u16],
        scope: Scope<'_>,
    ) -> Option<LockedShards<'e>> {
        shards.retain(|(number, shard)| numbers.contains(number) && !shard.has_reserved(scope));
        if shards.len() < numbers.len() {
            return None;
        }
        match self.keeps {
            Keeping::UntilReported => self.order.hidden = hidden,
            _ => self.keeps = Keeping::Nothing,
        }
        Some(shards)
    }

    /// Returns locks to the transaction, keeps them as `keep` says, or else releases them.
    #[inline]
    pub(super) fn return_locks(&mut self, shards: &mut LockedShards<'e>, keep: Keeping) {
        if shards.is_empty() {
            // Already returned.
        } else if let Some(transaction) = &mut self.transaction {
            transaction.end_command(std::mem::take(shards), self.now_s);
        } else if keep == Keeping::ForNext && shards.len() == 1 {
            self.kept = KeptLock::Exclusive(std::mem::take(shards));
        } else if keep == Keeping::UntilReported {
            self.keep_unreported(shards);
        } else {
            shards.clear();
        }
    }

    #[cold]
    #[inline(never)]
    fn keep_unreported(&mut self, shards: &mut LockedShards<'e>) {
        let hidden = std::mem::take(&mut self.order.hidden);
        self.kept = KeptLock::Pending(Box::new((hidden, std::mem::take(shards))));
    }

    /// Whether the shard is locked exclusively between commands: by the transaction, or left so by
    /// the last command.
    #[inline]
    pub(super) fn has_locked(&self, shard: u16) -> bool {
        let is_it = |kept: &LockedShards<'_>| kept.first().is_some_and(|it| it.0 == shard);
        self.transaction.is_some() || matches!(&self.kept, KeptLock::Exclusive(kept) if is_it(kept))
    }

    /// The lock that the last command left, if it is this shard's. Another one is released, since
    /// locks are taken in order.
    #[inline(always)]
    fn take_kept(&mut self, shard: u16, scope: Scope<'_>) -> Option<LockedShards<'e>> {
        if matches!(self.kept, KeptLock::Nothing) {
            return None;
        }
        match std::mem::take(&mut self.kept) {
            KeptLock::Exclusive(kept) if kept.first().is_some_and(|it| it.0 == shard) => Some(kept),
            KeptLock::Pending(kept) => self.reuse(*kept, &[shard], scope),
            _ => None,
        }
    }

    /// Locks a shard for reading, until [`Access::release_held`].
    pub(super) fn hold(&mut self, number: u16) -> Result<ShardReadGuard<'e>, Contended> {
        probe::delay("before a lock");
        match &mut self.transaction {
            // A long scan that may block must not have to start again.
            None if self.blocking => {
                self.without_timeout(|access| access.wait_to_read(number)).map(ShardReadGuard::Own)
            }
            None => self.wait_to_read(number).map(ShardReadGuard::Own),
            Some(_) => {
                let shards = self.take_locks(&[number], Scope::NO_KEYS)?;
                let place = shards.iter().position(|(held, _)| *held == number);
                place.map(|place| ShardReadGuard::Borrowed(shards, place)).ok_or(Contended)
            }
        }
    }

    pub(super) fn release_held(&mut self, held: ShardReadGuard<'e>) {
        if let ShardReadGuard::Borrowed(mut shards, _) = held {
            self.return_locks(&mut shards, Keeping::Nothing);
        }
    }

    /// The numbers of all shards.
    pub(super) fn every_shard(&self) -> SmallVec<u16, 8> {
        // There are at most 2^16 - 1.
        (0..self.core.keyspace.shards().len() as u16).collect()
    }

    /// Runs `act` without a lock timeout.
    pub(super) fn without_timeout<R>(&mut self, act: impl FnOnce(&mut Self) -> R) -> R {
        let lock_timeout = self.lock_timeout.take();
        let result = act(self);
        self.lock_timeout = lock_timeout;
        result
    }

    pub(super) fn wait_for(&self, shard: u16) -> Result<RwLockWriteGuard<'e, Shard>, Contended> {
        let core: &'e Core = self.core;
        let shard = &core.keyspace.shards()[usize::from(shard)];
        if let Some(locked) = shard.try_write() {
            return Ok(locked);
        }
        let locked = match self.lock_timeout {
            None => Ok(shard.write()),
            Some(lock_timeout) => lock_with_timeout(
                lock_timeout,
                || shard.is_locked(),
                || shard.try_write(),
                |deadline| shard.try_write_until(deadline),
            ),
        };
        self.publish_clock();
        locked
    }

    /// Locks a shard for reading, shared with other readers.
    pub(super) fn wait_to_read(
        &mut self,
        shard: u16,
    ) -> Result<RwLockReadGuard<'e, Shard>, Contended> {
        match std::mem::take(&mut self.kept) {
            KeptLock::Shared(number, kept) if number == shard => return Ok(kept),
            _ => {}
        }
        let core: &'e Core = self.core;
        let shard = &core.keyspace.shards()[usize::from(shard)];
        if let Some(locked) = shard.try_read() {
            return Ok(locked);
        }
        let locked = match self.lock_timeout {
            None => Ok(shard.read()),
            Some(lock_timeout) => lock_with_timeout(
                lock_timeout,
                || shard.is_locked_exclusive(),
                || shard.try_read(),
                |deadline| shard.try_read_until(deadline),
            ),
        };
        self.publish_clock();
        locked
    }

    /// [`Access::wait_for`] for [`Access::look_for_value`], whose calls share one timeout.
    pub(super) fn lock_for_lookahead(
        &mut self,
        shard: u16,
    ) -> Result<RwLockWriteGuard<'e, Shard>, Contended> {
        let core: &'e Core = self.core;
        self.release_kept();
        let Some(lock_timeout) = self.lock_timeout else { return self.wait_for(shard) };
        let shard = &core.keyspace.shards()[usize::from(shard)];
        if let Some(shard) = shard.try_write() {
            return Ok(shard);
        }
        let left = lock_timeout.saturating_sub(self.lookahead_wait);
        let began = time::now();
        let locked = if left.is_zero() { None } else { shard.try_write_for(left) };
        self.lookahead_wait += time::since(began);
        locked.ok_or(Contended)
    }
}

/// Takes a lock within the timeout: spins for a while, then sleeps. While the lock `is_taken` it is
/// only read, which leaves its cache line with the thread that holds it.
#[inline]
fn lock_with_timeout<G>(
    lock_timeout: Duration,
    is_taken: impl Fn() -> bool,
    try_lock: impl Fn() -> Option<G>,
    lock_until: impl Fn(Instant) -> Option<G>,
) -> Result<G, Contended> {
    let deadline = time::now() + lock_timeout;
    for number in 1..=MAX_SPINS {
        if !is_taken()
            && let Some(locked) = try_lock()
        {
            return Ok(locked);
        }
        if number % SPINS_PER_YIELD > 0 {
            std::hint::spin_loop();
        } else if time::now() < deadline {
            thread::yield_now();
        } else {
            return Err(Contended);
        }
    }
    lock_until(deadline).ok_or(Contended)
}

#[inline(always)]
fn shard_among<'s>(shards: &'s mut LockedShards<'_>, number: u16) -> &'s mut Shard {
    match &mut shards[..] {
        [(_, only)] => only,
        several => &mut several[several.partition_point(|(locked, _)| *locked < number)].1,
    }
}

/// The keys' shards in locking order.
pub(super) fn shards_of<'k>(keys: impl IntoIterator<Item = &'k Key<'k>>) -> SmallVec<u16, 8> {
    ascending(keys.into_iter().map(|key| key.shard))
}

pub(super) fn ascending(numbers: impl Iterator<Item = u16>) -> SmallVec<u16, 8> {
    let mut numbers: SmallVec<u16, 8> = numbers.collect();
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

impl Locked<'_, '_> {
    /// Releases the locks. No key can be read or written through this afterwards.
    pub fn release(&mut self) {
        self.access.report_expired();
        self.access.return_locks(&mut self.shards, Keeping::Nothing);
    }
}

/// The locks are returned to the transaction, kept for the next command, or released.
impl Drop for Locked<'_, '_> {
    #[inline]
    fn drop(&mut self) {
        if !self.access.spills.is_empty() {
            self.spill_due();
        }
        let keep = self.access.keeps;
        self.access.return_locks(&mut self.shards, keep);
    }
}
