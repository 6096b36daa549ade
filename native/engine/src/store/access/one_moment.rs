//! Counting and listing the keys as they are at one moment.
//!
//! A listing scans without stopping writers, who note each name that they add or remove meanwhile.
//! At its end, all shards are locked just long enough to take those notes.

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::sim::probe::{self, is_broken};
use ferric_runtime::{thread, time};

use super::Access;
use super::key_list::{FoundKeys, KeyList};
use super::locks::ShardReadGuard;
use super::order::{Restart, Role};
use crate::format::error::{Contended, ReadError};
use crate::format::meta::End;
use crate::keyspace::shard::{Lister, NameFilter, Scope, Shard};

/// How often a finished listing checks whether a woken client has used its key.
const PROMISE_POLL_INTERVAL: Duration = Duration::from_millis(1);

impl<'e> Access<'e> {
    /// Locks all shards for reading. No transaction may be open.
    pub(super) fn hold_all(&mut self) -> Result<Vec<ShardReadGuard<'e>>, Contended> {
        // A slow holder is awaited first, so that the writers of other shards do not wait for it.
        self.every_shard().into_iter().try_for_each(|number| self.hold(number).map(drop))?;
        let mut shards = Vec::new();
        for number in self.every_shard() {
            shards.push(self.hold(number)?);
            self.give_way(number, None)?;
        }
        Ok(shards)
    }

    /// [`Access::hold_all`] after work that a restart would repeat. It waits for promised keys, but
    /// only up to the lock timeout, because their clients may need this thread.
    fn hold_all_when_settled(&mut self) -> Result<Vec<ShardReadGuard<'e>>, Contended> {
        let began = time::now();
        loop {
            let held = self.hold_all();
            if held.is_ok() || self.lock_timeout.is_none_or(|limit| time::since(began) >= limit) {
                return held;
            }
            if self.prepare_restart().ok_or(Contended)? == Restart::Later {
                self.unpinned(|| thread::sleep(PROMISE_POLL_INTERVAL));
            }
        }
    }

    /// Call before a client is shown that a key has expired which stays in its locked shard. False
    /// if the key's holder has to be awaited, which may have found it live and be renewing it.
    pub(super) fn see_expired(&self, shard: &Shard, hash: u32, end: End) -> bool {
        if self.order.role == Role::Background || is_broken("a listing ignores held keys") {
            return true;
        }
        let scope = Scope::Keys(&[hash]);
        // In a transaction, a reservation of the whole shard is its own.
        let is_held = match self.transaction {
            Some(_) => shard.has_reserved_keys(scope),
            None => shard.has_reserved(scope),
        };
        shard.view.reservation.note_expiry(end.at_ms);
        !is_held
    }

    /// Waits for a key that [`Access::see_expired`] has refused, after its shard was unlocked.
    pub(super) fn await_holder(&mut self, shard: u16, hash: u32) -> Result<(), Contended> {
        probe::mark("a listing waited for an expired key");
        match &mut self.transaction {
            Some(transaction) => Err(transaction.note_conflict()),
            None => self.take_unreserved(&[shard], Scope::Keys(&[hash])).map(drop),
        }
    }

    /// The sorted names of the live keys that the filter accepts. The thread must be allowed to
    /// block. Writers wait only if the key space is flushed or swapped meanwhile, or if very many
    /// of these names change.
    ///
    /// # Errors
    /// A shard stayed locked past the timeout, or names cannot be read.
    pub fn list_keys(&mut self, space: u16, filter: &NameFilter) -> Result<KeyList, ReadError> {
        // A follower's read is validated afterwards.
        let names = if self.transaction.is_some()
            || self.durable_keys.is_some()
            || self.core.log.follows()
            || is_broken("a listing misses changes")
        {
            self.scan_all(space, filter)?
        } else if let Some(names) = self.list_beside_writers(space, filter)? {
            names
        } else {
            probe::mark("a listing stopped the writers");
            self.begin(None)?;
            self.let_transaction_wait();
            let keys = self.scan_all(space, filter);
            self.roll_back();
            keys?
        };
        Ok(names.into_list())
    }

    fn scan_all(&mut self, space: u16, filter: &NameFilter) -> Result<FoundKeys, ReadError> {
        let mut keys = FoundKeys::default();
        self.scan_all_names(space, &mut |name, entry| {
            if filter(name) {
                keys.push(entry.meta.end(), name);
            }
        })?;
        Ok(keys)
    }

    /// `None` if the writers' notes do not suffice.
    fn list_beside_writers(
        &mut self,
        space: u16,
        filter: &NameFilter,
    ) -> Result<Option<FoundKeys>, ReadError> {
        let lister = Arc::new(Lister::new(filter));
        // That changes with each flush or swap.
        let arranged_at = |shard: &Shard| shard.spaces[usize::from(space)].lsn;
        let mut began_at = None;
        for number in self.every_shard() {
            let shard = self.hold(number)?;
            began_at.get_or_insert(arranged_at(&shard));
            shard.spaces[usize::from(space)].listers.add(&lister);
        }
        // Only the time at the end decides what has expired.
        let is_replaying = self.now_ms == 0;
        self.set_replaying(true);
        let keys = self.scan_all(space, filter);
        self.set_replaying(is_replaying);
        let mut keys = keys?;
        keys.sort_by_expiry();
        let changes = loop {
            let shards = self.hold_all_when_settled()?;
            self.read_clock();
            let mut noted = lister.changes();
            let changes = noted.as_mut().filter(|_| began_at == Some(arranged_at(&shards[0])));
            let Some(changes) = changes else { return Ok(None) };
            let is_over = |(end, _): &(End, &[u8])| end.is_over(self.now_ms);
            let scanned = keys.iter().take_while(is_over);
            let changed = changes.iter().filter_map(|(name, end)| Some(((*end)?, &**name)));
            let held = scanned
                .filter(|(_, name)| !changes.contains_key(*name))
                .chain(changed.filter(is_over))
                .map(|(end, name)| (self.core.shard_of(name), self.core.hash(name), end))
                .find(|&(shard, hash, end)| {
                    !self.see_expired(&shards[usize::from(shard)], hash, end)
                });
            let Some((shard, hash, _)) = held else { break std::mem::take(changes) };
            drop((noted, shards));
            self.await_holder(shard, hash)?;
        };
        self.depend_on_listing();
        keys.retain(|end, name| !end.is_over(self.now_ms) && !changes.contains_key(name));
        for (name, end) in changes {
            if let Some(end) = end.filter(|end| !end.is_over(self.now_ms)) {
                keys.push(end, &name);
            }
        }
        Ok(Some(keys))
    }
}
