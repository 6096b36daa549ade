//! The read cache of a shard: copies of records that are on disk.
//!
//! S3-FIFO (J. Yang, Y. Zhang, Z. Qiu, Y. Yue, K. V. Rashmi: FIFO queues are all you need for cache
//! eviction, SOSP 2023). A record enters the *probation* queue, about a tenth of the cache. At its
//! end, a reused record is copied to the *main* queue, and the others are evicted. Keys evicted
//! this way are remembered for a while, and go straight to the main queue if they return. A record
//! that has not been read yet is copied too, and counts as unused there: a command waits for it
//! together with others, perhaps more than a tenth of the cache, which must not evict each other.
//! At the end of the main queue, an entry that was used meanwhile is reinserted, at most three
//! times for its earlier uses. A hit thus writes one byte and moves nothing, and memory is released
//! in whole chunks, in order.
//!
//! An entry that a [working set](crate::keyspace::working_set) holds is not evicted. It moves to a
//! third queue, and leaves that once it has been released.
//!
//! The index slot of a cached key points into the cache. The entry holds the record's disk address,
//! and eviction points the slot back to it.

pub(crate) mod chunks;
mod entry;
mod ghosts;
#[cfg(test)]
mod hit_rates;
mod queue;

use std::sync::Arc;

use crossbeam_epoch::{self as epoch, Guard};

use crate::keyspace::working_set::PinnedKeys;
use chunks::Chunks;
use entry::{HEAD, Head};
use ghosts::Ghosts;
use queue::{Large, Oldest, Queue};

/// The probation queue's part of the limit: one in this many.
const PROBATION_PART: u64 = 10;
/// Chunks that may be partly used at one time: the first and the last of each queue, of which the
/// memory bound allows two on top of the limit.
const PARTLY_USED: u64 = 2;
/// Work that an insertion may spend on eviction, in bytes copied: the time of about 250 index
/// lookups, some tens of microseconds.
const MAX_WORK_BYTES: u64 = 256 << 10;
/// Cost of one index lookup (CPU cache misses), in bytes that could be copied instead.
const LOOKUP_COST_BYTES: u64 = 1 << 10;

/// The index update for an entry that is moved or evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moved {
    /// Generation of the key space.
    pub space: u32,
    /// The index's bits of the key's hash.
    pub hash: u32,
    /// Cache address that the slot has, unless its key was overwritten or deleted meanwhile.
    pub from: u64,
    /// The new address: another cache address, or that of the record on disk.
    pub to: u64,
}

/// Repoints the slot with the address `from` to `to`; returns whether there was one.
pub(crate) type Repoint<'a> = dyn FnMut(Moved) -> bool + 'a;

/// A record to be inserted.
pub(crate) struct Candidate<'a> {
    /// Address of the record in the log or a merged segment.
    origin: u64,
    space: u32,
    hash: u32,
    body: Body<'a>,
}

enum Body<'a> {
    Bytes(&'a [u8]),
    Large(Large),
}

impl<'a> Candidate<'a> {
    /// Whether a record of `len` bytes is large: memory is mapped for it, and other memory of any
    /// size may be unmapped.
    pub(crate) fn is_large(len: usize, chunks: &Chunks) -> bool {
        Large::is(len, chunks)
    }

    /// `record` is the whole record at `origin`, header and padding included, of a key with `hash`
    /// in the key space generation `space`. A large record is copied here, without a lock.
    ///
    /// `None` if there is no memory for it now: retry when readers have finished.
    pub(crate) fn new(
        origin: u64,
        space: u32,
        hash: u32,
        record: &'a [u8],
        chunks: &Arc<Chunks>,
    ) -> Option<Candidate<'a>> {
        debug_assert!(record.len().is_multiple_of(8));
        let body = if Large::is(record.len(), chunks) {
            Body::Large(Large::new(Head::new(origin, space, hash, len32(record)), record, chunks)?)
        } else {
            Body::Bytes(record)
        };
        Some(Candidate { origin, space, hash, body })
    }
}

/// Lengths of records fit: `MAX_KEY + MAX_VALUE` is about 1 GiB.
fn len32(record: &[u8]) -> u32 {
    u32::try_from(record.len()).expect("no record is 4 GiB long")
}

/// Counters of a cache, in entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CacheCounts {
    pub insertions: u64,
    /// Insertions straight into the main queue, because the key was recently evicted.
    pub returns: u64,
    /// Entries evicted, whose slot points to disk again.
    pub evictions: u64,
    /// Entries dropped after their slot had moved away.
    pub stale: u64,
    /// Entries moved from probation to the main queue.
    pub promotions: u64,
    /// Entries reinserted into the main queue.
    pub rounds: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueKind {
    Probation,
    Main,
    Pinned,
}

/// See the module. Methods that take `&mut self` run under the shard's lock; readers use
/// [`Chunks`].
pub(crate) struct Cache {
    chunks: Arc<Chunks>,
    limit: u64,
    probation: Queue,
    main: Queue,
    /// Entries that were due for eviction while they were pinned.
    pinned: Queue,
    ghosts: Ghosts,
    counts: CacheCounts,
}

impl Cache {
    /// An empty cache with a limit of `limit` bytes.
    pub(crate) fn new(chunks: Arc<Chunks>, limit: u64) -> Cache {
        Cache {
            chunks,
            limit,
            probation: Queue::default(),
            main: Queue::default(),
            pinned: Queue::default(),
            ghosts: Ghosts::new(),
            counts: CacheCounts::default(),
        }
    }

    /// Memory of the cache: at most the limit plus two chunks or, regardless of the limit, a single
    /// large record or the pinned ones, plus two chunks. Excludes retired memory that waits for
    /// readers.
    pub(crate) fn bytes(&self) -> u64 {
        self.probation.bytes() + self.main.bytes() + self.pinned.bytes()
    }

    /// Memory of the ghost queue, on top of the limit: about 4 to 8 bytes for each entry of the
    /// main queue.
    pub(crate) fn ghost_bytes(&self) -> u64 {
        self.ghosts.bytes()
    }

    /// Number of entries, including those whose slot has moved away.
    #[cfg(test)]
    pub(crate) fn entries(&self) -> u64 {
        self.probation.entries() + self.main.entries() + self.pinned.entries()
    }

    pub(crate) fn counts(&self) -> CacheCounts {
        self.counts
    }

    /// Sets the limit in bytes. Insertions keep to it; [`Cache::trim`] brings the cache down to it.
    pub(crate) fn set_limit(&mut self, limit: u64) {
        self.limit = limit;
    }

    /// Inserts a record and returns its cache address, to which the caller repoints the slot that
    /// had its origin. Entries that are moved or evicted first are passed to `repoint`.
    ///
    /// # Errors
    /// Returns the candidate if a bounded amount of work did not free enough space, or too much
    /// memory still waits for readers. The caller then releases lock and guard, and retries: each
    /// attempt frees more space.
    pub(crate) fn insert<'a>(
        &mut self,
        candidate: Candidate<'a>,
        pins: &PinnedKeys,
        repoint: &mut Repoint<'_>,
        guard: &Guard,
    ) -> Result<u64, Candidate<'a>> {
        let growth = match &candidate.body {
            Body::Bytes(record) => {
                let len = HEAD + record.len();
                self.probation.growth(len).max(self.main.growth(len))
            }
            Body::Large(large) => large.len() as u64,
        };
        // Twice the pace at which that queue can grow, so that released entries do not pile up.
        let skipped = 2 * (growth + LOOKUP_COST_BYTES);
        self.evict_released(skipped.min(MAX_WORK_BYTES), pins, repoint, guard);
        if !self.make_space((growth, MAX_WORK_BYTES), pins, repoint, guard) {
            return Err(candidate);
        }
        let Candidate { origin, space, hash, body } = candidate;
        let returned = self.ghosts.remove(space, hash);
        let queue = if returned { &mut self.main } else { &mut self.probation };
        let address = match body {
            Body::Large(large) => queue.push_large(large),
            Body::Bytes(record) => {
                let head = Head::new(origin, space, hash, len32(record));
                match queue.push(head, record, &self.chunks, guard) {
                    Some(address) => address,
                    None => {
                        if returned {
                            self.ghosts.add(space, hash);
                        }
                        return Err(Candidate { origin, space, hash, body });
                    }
                }
            }
        };
        self.counts.insertions += 1;
        self.counts.returns += u64::from(returned);
        Ok(address)
    }

    /// Shrinks the cache towards its limit, and returns whether it has reached it. `work` bounds
    /// the effort, in bytes that could be copied in that time. On false, the caller releases lock
    /// and guard, and calls again.
    pub(crate) fn trim(
        &mut self,
        work: u64,
        pins: &PinnedKeys,
        repoint: &mut Repoint<'_>,
        guard: &Guard,
    ) -> bool {
        let done = self.evict_released(work, pins, repoint, guard)
            && self.make_space((0, work), pins, repoint, guard);
        self.pinned.shrink(guard);
        if done && self.bytes() > self.limit {
            self.probation.shrink(guard);
            self.main.shrink(guard);
        }
        done
    }

    /// Bytes that the queues may hold, so that the memory bound is kept despite partly used chunks.
    fn goal(&self) -> u64 {
        self.limit.saturating_sub(PARTLY_USED * self.chunks.size() as u64)
    }

    /// Evicts entries until `growth` more bytes fit. Reused entries are retained, but at the end of
    /// the main queue only during the first half of the work. So every call makes progress however
    /// fast readers are, unless too much memory waits for readers.
    fn make_space(
        &mut self,
        (growth, work): (u64, u64),
        pins: &PinnedKeys,
        repoint: &mut Repoint<'_>,
        guard: &Guard,
    ) -> bool {
        let goal = self.goal();
        let mut done = 0;
        while self.probation.held() + self.main.held() + self.pinned.held() + growth > goal {
            let Some((which, oldest)) = self.victim(goal, guard) else { return true };
            // While too much memory waits for readers, further evictions would free none.
            if done >= work || self.chunks.is_backlogged() {
                return false;
            }
            let may_stay = which == QueueKind::Probation || done < work / 2;
            let awaited = which == QueueKind::Probation && oldest.head.is_unread();
            let stays = may_stay && (awaited || oldest.head.reuse() > 0);
            done += LOOKUP_COST_BYTES;
            if oldest.head.is_dead() {
                self.counts.stale += 1;
                self.queue(which).pass(&oldest, guard);
            } else if stays && self.keep((which, QueueKind::Main), &oldest, repoint, guard) {
                done += oldest.copied_bytes();
            } else if !pins.keeps_value((oldest.head.space, oldest.head.hash)) {
                self.evict(which, &oldest, repoint, guard);
            } else if self.keep((which, QueueKind::Pinned), &oldest, repoint, guard) {
                done += oldest.copied_bytes();
            } else {
                return false;
            }
        }
        true
    }

    /// Evicts entries of the third queue that are no longer pinned. The others go to its end, for
    /// at most `skip_work`. False if it has stopped only because evicting took too long.
    fn evict_released(
        &mut self,
        mut skip_work: u64,
        pins: &PinnedKeys,
        repoint: &mut Repoint<'_>,
        guard: &Guard,
    ) -> bool {
        const QUEUE: QueueKind = QueueKind::Pinned;
        let mut evictions_left = MAX_WORK_BYTES / LOOKUP_COST_BYTES;
        for _ in 0..self.pinned.entries() {
            let Some(oldest) = self.pinned.oldest(guard) else { break };
            if oldest.head.is_dead() || !pins.keeps_value((oldest.head.space, oldest.head.hash)) {
                if evictions_left == 0 {
                    return false;
                }
                evictions_left -= 1;
                self.evict(QUEUE, &oldest, repoint, guard);
            } else if skip_work > 0 && self.keep((QUEUE, QUEUE), &oldest, repoint, guard) {
                skip_work = skip_work.saturating_sub(LOOKUP_COST_BYTES + oldest.copied_bytes());
            } else {
                break;
            }
        }
        true
    }

    /// The next entry to evict or retain.
    fn victim<'g>(&self, goal: u64, guard: &'g Guard) -> Option<(QueueKind, Oldest<'g>)> {
        let probation = || Some((QueueKind::Probation, self.probation.oldest(guard)?));
        let main = || Some((QueueKind::Main, self.main.oldest(guard)?));
        if self.probation.held() > goal / PROBATION_PART {
            probation().or_else(main)
        } else {
            main().or_else(probation)
        }
    }

    /// Moves the oldest entry of one queue to the end of `target`. False if there is no memory.
    fn keep(
        &mut self,
        (which, target): (QueueKind, QueueKind),
        oldest: &Oldest<'_>,
        repoint: &mut Repoint<'_>,
        guard: &Guard,
    ) -> bool {
        let reuse = match which {
            // Its first read, by the command that requested it, is still to come and is no reuse.
            QueueKind::Probation if oldest.head.is_unread() => None,
            QueueKind::Probation => Some(0),
            QueueKind::Main => Some(oldest.head.reuse().saturating_sub(1)),
            QueueKind::Pinned => None,
        };
        if oldest.alone {
            reuse.into_iter().for_each(|reuse| oldest.head.set_reuse(reuse));
            let Some(large) = self.queue(which).pop_large() else { return false };
            self.queue(target).push_large(large);
        } else {
            let old = oldest.head;
            let head = Head::new(old.origin(), old.space, old.hash, old.len);
            reuse.into_iter().for_each(|reuse| head.set_reuse(reuse));
            let queue = if target == QueueKind::Main { &mut self.main } else { &mut self.pinned };
            let Some(to) = queue.push(head, oldest.record, &self.chunks, guard) else {
                return false;
            };
            let moved = Moved { space: old.space, hash: old.hash, from: oldest.address, to };
            let is_live = repoint(moved);
            if !is_live {
                self.queue(target).unpush(oldest.record.len());
            }
            self.queue(which).pass(oldest, guard);
            if !is_live {
                self.counts.stale += 1;
                return true;
            }
        }
        match (which, target) {
            (QueueKind::Probation, QueueKind::Main) => self.counts.promotions += 1,
            (QueueKind::Main, QueueKind::Main) => self.counts.rounds += 1,
            _ => {}
        }
        true
    }

    fn evict(
        &mut self,
        which: QueueKind,
        oldest: &Oldest<'_>,
        repoint: &mut Repoint<'_>,
        guard: &Guard,
    ) {
        let Head { space, hash, .. } = *oldest.head;
        let moved = Moved { space, hash, from: oldest.address, to: oldest.head.origin() };
        if repoint(moved) {
            self.counts.evictions += 1;
            if which == QueueKind::Probation {
                self.ghosts.fit(self.main.entries());
                self.ghosts.add(space, hash);
            }
        } else {
            self.counts.stale += 1;
        }
        self.queue(which).pass(oldest, guard);
    }

    fn queue(&mut self, which: QueueKind) -> &mut Queue {
        match which {
            QueueKind::Probation => &mut self.probation,
            QueueKind::Main => &mut self.main,
            QueueKind::Pinned => &mut self.pinned,
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        let guard = epoch::pin();
        self.probation.clear(&guard);
        self.main.clear(&guard);
        self.pinned.clear(&guard);
    }
}

#[cfg(test)]
mod tests;
