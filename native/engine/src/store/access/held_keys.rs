//! Transactions that hold their keys, and lock shards only for one command at a time.
//!
//! The keys of a job queue without a hash tag lie in most shards, so two queues' transactions would
//! nearly always need a common one. Here a key is [held](crate::keyspace::shard::Shard::hold_key)
//! from its first use until after the commit: two-phase locking by key.
//!
//! - **No deadlock.** The declared keys are taken together, while nothing is held. The wait for any
//!   other key is short. After it, the transaction runs again with all shards locked.
//! - **One point in time.** It also runs again if a key may have expired before its first use. If it
//!   depends on the time, it does so when any later command may have used the key, and can
//!   then declare [all its keys](UsedKeys).
//! - **No starvation.** New transactions give way to the
//!   [queue](crate::keyspace::shard::KeyQueue) of threads that have been waiting.
//!
//! One that needs many keys, or a whole shard, locks shards from then on, like any other.

use std::time::Duration;

use smallvec::SmallVec;

use super::locks::{Keeping, LockedShards, ascending};
use super::transaction::Transaction;
use super::{Access, Hint};
use crate::format::error::Contended;
use crate::keyspace::shard::{KeyHashes, Scope};
use crate::store::core::Core;

/// The most keys that a transaction holds one by one.
pub const MAX_HELD_KEYS: usize = 64;
/// The wait for an undeclared key, whose holder may be waiting for one of this transaction's.
const UNDECLARED_KEY_TIMEOUT: Duration = Duration::from_micros(200);
/// Objects that are changed in place are reverted after each command, and changed again by the
/// next. After this many times, the transaction keeps its locks instead.
const MAX_REVERTS: u32 = 3;

/// The shards and hashes of keys.
type Keys = SmallVec<(u16, u32), 16>;

/// The keys that an earlier run of a transaction has held.
pub struct UsedKeys(Box<Keys>);

/// The keys that a transaction holds, until this is dropped.
pub(super) struct HeldKeys<'e> {
    core: &'e Core,
    keys: Keys,
    declared: usize,
}

impl HeldKeys<'_> {
    fn add(&mut self, keys: &[(u16, u32)], shards: &mut LockedShards<'_>) {
        for &(number, hash) in keys {
            if !self.keys.contains(&(number, hash)) {
                let place = shards.partition_point(|(locked, _)| *locked < number);
                shards[place].1.hold_key(hash);
                self.keys.push((number, hash));
            }
        }
    }

    pub(super) fn is_declared(&self, key: &Hint) -> bool {
        self.keys[..self.declared].contains(&(key.shard, key.hash))
    }

    pub(super) fn used(&self) -> UsedKeys {
        UsedKeys(Box::new(self.keys.clone()))
    }

    pub(super) fn hashes(&self) -> SmallVec<u32, 16> {
        hashes_of(&self.keys)
    }
}

impl Drop for HeldKeys<'_> {
    fn drop(&mut self) {
        for &(number, hash) in &self.keys {
            self.core.keyspace.views()[usize::from(number)].reservation.release_key(hash);
        }
    }
}

fn hashes_of(keys: &[(u16, u32)]) -> SmallVec<u32, 16> {
    keys.iter().map(|(_, hash)| *hash).collect()
}

fn shards_of(keys: &[(u16, u32)]) -> SmallVec<u16, 8> {
    ascending(keys.iter().map(|(number, _)| *number))
}

impl<'e> Access<'e> {
    /// Like [`Access::begin`], but others may meanwhile use all keys except these, of which there
    /// are at most [`MAX_HELD_KEYS`], and those that the transaction goes on to use.
    ///
    /// # Errors
    /// One of the keys stayed in use past the timeout.
    pub fn begin_with_keys(&mut self, names: &[&[u8]]) -> Result<(), Contended> {
        debug_assert!(names.len() <= MAX_HELD_KEYS);
        let core = self.core;
        let keys: Keys = names.iter().map(|name| (core.shard_of(name), core.hash(name))).collect();
        self.begin_holding(&keys)
    }

    /// [`Access::begin_with_keys`] with those of [`Access::keys_for_rerun`].
    ///
    /// # Errors
    /// One of the keys stayed in use past the timeout.
    pub fn begin_again(&mut self, keys: &UsedKeys) -> Result<(), Contended> {
        self.publish_clock();
        self.begin_holding(&keys.0)
    }

    fn begin_holding(&mut self, keys: &[(u16, u32)]) -> Result<(), Contended> {
        self.keep_locked(false);
        let core = self.core;
        let hashes = hashes_of(keys);
        // Transactions take turns if they share keys, not shards. Those that share most of their
        // keys probably have the same lowest hash.
        self.locking.add(hashes.iter().min().map(|hash| *hash as u16).as_slice());
        if !core.keyspace.key_queue().give_way(&hashes, self.lock_timeout) {
            return Err(Contended);
        }
        let mut held = Box::new(HeldKeys { core, keys: Keys::new(), declared: 0 });
        held.add(keys, &mut self.take_unreserved(&shards_of(keys), Scope::Keys(&hashes))?);
        for &(shard, hash) in keys {
            if core.keyspace.views()[usize::from(shard)].unsettled.any() {
                self.give_way(shard, Some(hash))?;
            }
        }
        held.declared = held.keys.len();
        let mut transaction =
            Transaction::new(LockedShards::new(), self.blocking.then(KeyHashes::default));
        transaction.held = Some(held);
        transaction.has_shared_shards = true;
        self.open(Box::new(transaction));
        Ok(())
    }

    /// Whether a transaction is open that holds keys instead of shards.
    #[inline]
    pub(super) fn holds_keys(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.held.is_some())
    }

    fn open_transaction(&mut self) -> &mut Transaction<'e> {
        self.transaction.as_mut().expect("only a transaction holds keys")
    }

    fn held_keys(&mut self) -> &mut HeldKeys<'e> {
        self.open_transaction().held.as_mut().expect("checked by the caller")
    }

    /// [`Access::take_locks`] while keys are held.
    #[inline(never)]
    pub(super) fn lock_while_holding(
        &mut self,
        numbers: &[u16],
        scope: Scope<'_>,
    ) -> Result<LockedShards<'e>, Contended> {
        if let (&[shard], Scope::Keys(&[hash])) = (numbers, scope) {
            return self.hold_and_lock(&[Hint { space: 0, shard, hash }]);
        }
        let transaction = self.keep_shards(&self.every_shard())?;
        if !matches!(scope, Scope::Keys([_, ..])) {
            transaction.note_unnamed_keys();
        }
        transaction.lend(numbers, scope)
    }

    /// Holds these keys too, and locks their shards for one command.
    #[inline(never)]
    pub(super) fn hold_and_lock(&mut self, keys: &[Hint]) -> Result<LockedShards<'e>, Contended> {
        let keys: Keys = keys.iter().map(|key| (key.shard, key.hash)).collect();
        let mut numbers = shards_of(&keys);
        // One of the keys may have got the stored value of another.
        if let origins @ [_, ..] = self.open_transaction().origin_shards() {
            numbers = ascending(numbers.iter().chain(origins).copied());
        }
        let reverts = self.open_transaction().reverts;
        let held = self.held_keys();
        let new: Keys = keys.iter().copied().filter(|key| !held.keys.contains(key)).collect();
        let count = held.keys.len() + new.len();
        if count > MAX_HELD_KEYS || reverts >= MAX_REVERTS {
            let kept =
                if count == held.declared { shards_of(&held.keys) } else { self.every_shard() };
            return self.keep_shards(&kept)?.lend(&numbers, Scope::Keys(&hashes_of(&keys)));
        }
        let mut shards = self.lock_or_restart(&numbers, Scope::NO_KEYS)?;
        if new.is_empty() {
            return Ok(shards);
        }
        let hashes = hashes_of(&new);
        if self.core.keyspace.key_queue().names_any(&hashes) {
            return Err(self.open_transaction().note_conflict());
        }
        if shards.iter().any(|(_, shard)| shard.has_reserved(Scope::Keys(&hashes))) {
            shards.clear();
            let lock_timeout = self.lock_timeout.replace(UNDECLARED_KEY_TIMEOUT);
            let locked = self.lock_or_restart(&numbers, Scope::Keys(&hashes));
            self.lock_timeout = lock_timeout;
            shards = locked?;
        }
        self.check_nothing_expired(&shards)?;
        self.held_keys().add(&new, &mut shards);
        Ok(shards)
    }

    /// Fails if these shards have lost a key that is still live at the transaction's time.
    fn check_nothing_expired(&mut self, shards: &LockedShards<'e>) -> Result<(), Contended> {
        let mut times = shards.iter().map(|(_, shard)| shard.view.reservation.last_expiry_ms());
        // A time in the future is from before the clock was set back.
        if times.any(|at_ms| at_ms >= self.now_ms && at_ms <= self.core.time.now_ms()) {
            return Err(self.open_transaction().note_conflict());
        }
        Ok(())
    }

    /// Locks the shards that the commit writes to.
    #[inline(never)]
    pub(super) fn lock_for_commit(&mut self) -> Result<(), Contended> {
        let core = self.core;
        let mut numbers = self.open_transaction().changed_shards(core);
        if self.keeps == Keeping::UntilReported {
            // A message may also tell what was only read.
            numbers = ascending(numbers.into_iter().chain(shards_of(&self.held_keys().keys)));
        }
        let shards = self.lock_or_restart(&numbers, Scope::NO_KEYS)?;
        self.open_transaction().take_back(shards);
        Ok(())
    }

    /// Exchanges the held keys for the locks of these shards, which must include theirs.
    fn keep_shards(&mut self, numbers: &[u16]) -> Result<&mut Transaction<'e>, Contended> {
        let shards = self.lock_or_restart(numbers, Scope::NO_KEYS)?;
        self.check_nothing_expired(&shards)?;
        let is_late = self.is_behind();
        let transaction = self.open_transaction();
        transaction.exchange_keys_for(shards);
        transaction.has_locked_late = is_late;
        Ok(transaction)
    }

    fn lock_or_restart(
        &mut self,
        numbers: &[u16],
        scope: Scope<'_>,
    ) -> Result<LockedShards<'e>, Contended> {
        let shards = self.take_unreserved(numbers, scope);
        shards.map_err(|Contended| self.open_transaction().note_conflict())
    }
}
