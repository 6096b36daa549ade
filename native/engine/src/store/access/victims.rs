//! Choosing keys to evict where the size of the data is limited.

use std::sync::atomic::Ordering::Relaxed;

use super::keyspace::Visit;
use super::{Access, Key, Locked};
use crate::format::error::{Contended, ReadError};
use crate::keyspace::index::Slot;
use crate::keyspace::missing::Part;
use crate::keyspace::shard::Space;
use crate::keyspace::size_bound::MAX_SLACK_BYTES;
use crate::keyspace::usage::{FIRST_COUNT, frequency};

/// The size of the data may be overestimated by the limit divided by this.
const SLACK_DIVISOR: u64 = 512;
/// Further shards are sampled until this many keys could have been chosen. With few keys in many
/// shards, the only key of a shard would otherwise be evicted however much it is used.
const MIN_CANDIDATES: usize = 16;

/// Which of the sampled keys is evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Any.
    Random,
    /// The least recently used one.
    Idle,
    /// The least frequently used one; see [`crate::Usage`].
    Rare,
    /// The one that expires next.
    Due,
}

impl Order {
    /// The entry with the highest urgency is evicted.
    fn urgency(self, slot: Slot, now_s: u32) -> u32 {
        match self {
            Order::Random => fastrand::u32(..),
            Order::Idle => slot.idle_s(now_s),
            Order::Rare => u32::MAX - frequency(slot, now_s),
            Order::Due => u32::MAX - slot.expiry_s(),
        }
    }
}

/// A key chosen for eviction, identified by its index entry: the key itself may have to be read
/// from disk.
#[derive(Clone, Copy, Debug)]
pub struct Victim {
    /// Key space.
    pub space: u16,
    /// The shard that owns it.
    pub shard: u16,
    hash: u32,
    /// Where its record is on disk, or will be.
    origin: u64,
}

impl Access<'_> {
    /// Whether the data take more than `limit` bytes, in memory or not. Returns false while the
    /// size is unknown, for a moment after a flush, or until the collector has measured the values
    /// with pages. A large limit may count as exceeded up to 0.2 % early.
    #[inline]
    pub fn exceeds(&self, limit: u64) -> bool {
        let bound = self.core.keyspace.size_bound().bytes();
        bound > limit && self.exceeds_without_garbage(bound, limit)
    }

    #[inline(never)]
    fn exceeds_without_garbage(&self, bound: u64, limit: u64) -> bool {
        let slack = self.core.keyspace.shards().len() as u64 * MAX_SLACK_BYTES;
        // A full cache stays at its limit, and would otherwise need the exact sum for each command.
        let bytes = if slack <= limit / SLACK_DIVISOR { bound } else { self.core.record_bytes() };
        bytes > limit
            // Garbage is measured by its elements. Their pages are longer, but hardly twice as
            // long.
            && bytes.saturating_sub(2 * self.core.garbage_bytes()) > limit
            && self.core.keyspace.spaces().uncounted.load(Relaxed) == 0
            && !self.core.awaits_collection()
    }

    /// The best victim among about `samples` entries of each key space that `is_evictable`, which
    /// the reserved one never is, mostly from one shard. With `expiring`, only keys that were given an
    /// expiry count. `None` if there are none.
    ///
    /// # Errors
    /// A shard stayed locked past the timeout, or keys with an expiry are so rare that this sample
    /// found none.
    pub fn victim(
        &mut self,
        order: Order,
        expiring: bool,
        samples: usize,
        is_evictable: impl Fn(u16) -> bool,
    ) -> Result<Option<Victim>, Contended> {
        self.release_kept();
        let (core, now_s) = (self.core, self.now_s);
        let count = |space: u16, part: &Space| match expiring {
            _ if !is_evictable(space) => 0,
            true => part.ends.given,
            false => part.index.len(),
        };
        let first = self.draw_shard(&count)?;
        let seed = fastrand::u64(..);
        let mut candidates = 0;
        let mut best: Option<(u32, Victim)> = None;
        for number in (first..core.keyspace.shards().len()).chain(0..first) {
            let shard = match self.wait_for(number as u16) {
                Err(Contended) if best.is_some() => break,
                locked => locked?,
            };
            for (space, part) in (0..core.reserved_space()).zip(&shard.spaces) {
                let in_space = count(space, part);
                if in_space == 0 {
                    continue;
                }
                candidates += in_space;
                part.index.sample(seed, samples, expiring, |slot| {
                    // A damaged entry whose key is unknown cannot be deleted.
                    if shard.corrupt_values.get(slot.address()).is_some_and(|it| it.name.is_none())
                    {
                        return;
                    }
                    let urgency = order.urgency(slot, now_s);
                    if best.is_none_or(|(highest, _)| urgency > highest) {
                        let origin = core.origin(slot, &self.guard);
                        let (shard, hash) = (number as u16, slot.hash());
                        best = Some((urgency, Victim { space, shard, hash, origin }));
                    }
                });
            }
            if best.is_some() && candidates >= samples.min(MIN_CANDIDATES) as u64 {
                break;
            }
        }
        match best {
            None if candidates > 0 => Err(Contended),
            best => Ok(best.map(|(_, victim)| victim)),
        }
    }

    /// A shard, with a probability in proportion to its candidates: a scan that deletes keys leaves
    /// some shards full and others empty. Counting them all would take every lock, so this takes
    /// one step of a random walk with that distribution (Metropolis et al., 1953).
    fn draw_shard(&mut self, count: &dyn Fn(u16, &Space) -> u64) -> Result<usize, Contended> {
        let core = self.core;
        let candidates_of = |number: usize| -> Result<u64, Contended> {
            let shard = self.wait_for(number as u16)?;
            let spaces = (0..core.reserved_space()).zip(&shard.spaces);
            Ok(spaces.map(|(space, part)| count(space, part)).sum())
        };
        let position = core.keyspace.evicting_shard();
        let current = position.load(Relaxed);
        let proposed = fastrand::usize(..core.keyspace.shards().len());
        let offered = candidates_of(proposed)?;
        // A shard that stays locked must not hold the walk.
        let held = candidates_of(current).unwrap_or(0);
        if offered < held && fastrand::u64(..held) >= offered {
            return Ok(current);
        }
        position.store(proposed, Relaxed);
        Ok(proposed)
    }

    /// The key of a victim; `None` if the entry has changed since.
    ///
    /// # Errors
    /// It is on disk only, or damaged; or its shard is locked for too long.
    pub fn name_of(&mut self, victim: &Victim) -> Result<Option<Box<[u8]>>, ReadError> {
        self.release_kept();
        let shard = self.wait_for(victim.shard)?;
        let (core, space) = (self.core, &shard.spaces[usize::from(victim.space)]);
        let is_same = |slot: Slot| core.origin(slot, &self.guard) == victim.origin;
        let Some((_, slot)) = space.index.find_slot(victim.hash, is_same) else { return Ok(None) };
        Ok(Some(match self.entry_of(&shard, victim.shard, victim.space, slot, Part::Name)? {
            Visit::Chain(chain) => chain.key.clone(),
            Visit::Named(name) | Visit::Lost(name) => name.key.clone(),
            Visit::Record(record) => {
                // SAFETY: the shard is locked while the slices are used.
                let (key, _) = unsafe { record.content(&record.header()) };
                key.into()
            }
        }))
    }
}

impl Locked<'_, '_> {
    /// The key's access frequency, from 0 to 255, if the store tracks it (see [`crate::Usage`]). A
    /// key that is not stored has the frequency of a new one.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn frequency(&mut self, key: &Key<'_>) -> Result<u32, ReadError> {
        let found = self.locate(key)?;
        Ok(found.map_or(FIRST_COUNT, |found| frequency(found.slot, self.access.now_s)))
    }
}
