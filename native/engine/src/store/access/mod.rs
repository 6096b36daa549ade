//! The interface through which a batch of commands reads and writes.

use std::cell::Cell;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crossbeam_epoch::Guard;

use ferric_runtime::watchdog;

use crate::Lsn;
use crate::format::address::{Region, is_in_log, region};
use crate::format::version::Format;
use crate::keyspace::missing::Missing;
use crate::keyspace::working_set::WorkingSet;
use crate::log::Tier;
use crate::store::core::Core;
use crate::store::observer::Changed;
use crate::store::pages::{Due, LoadedPage};

mod apply;
pub(crate) mod census;
mod changes;
mod cursor;
mod durable_keys;
mod erase;
mod find;
mod flush_swap;
mod follower;
mod held_keys;
mod key_list;
mod keyspace;
mod locks;
mod log_order;
mod lookup;
mod memo;
mod new_base;
mod notes;
mod object;
mod one_moment;
mod order;
mod pages;
mod pending;
mod pending_memory;
mod pending_share;
mod pinned_object;
mod pinned_value;
mod plain;
mod prefetch;
mod read;
mod recent;
mod retry;
mod share;
mod suspend;
mod tentative;
mod time_to_live;
mod transaction;
mod transfer;
mod undo;
mod uploads;
mod value;
mod victims;
mod write;
mod write_back;

use durable_keys::DurableKeys;
pub(crate) use erase::Pace;
pub use follower::FollowerRead;
pub use held_keys::{MAX_HELD_KEYS, UsedKeys};
pub use key_list::KeyList;
use locks::{Keeping, KeptLock, LockedKeys};
pub use locks::{LockUsage, Locked};
pub(crate) use log_order::LogOrderEntry;
pub use memo::Memo;
pub use notes::Label;
pub use order::{Gate, Restart, Role};
pub use pages::Keep;
pub use pinned_object::PinnedObject;
pub use pinned_value::PinnedValue;
pub use plain::{MAX_REWRITTEN, is_small_change};
use recent::Recent;
pub use share::Source;
pub use suspend::Suspended;
use transaction::Transaction;
pub use transfer::{Exported, LargeValue, NumberedPage, PageImport};
pub use undo::MAX_UNDONE_STEPS;
use uploads::Pacing;
pub use value::{Entry, ValueInfo};
pub use victims::{Order, Victim};
pub use write::Op;

/// A key as the engine addresses it, made by [`Access::key`].
#[derive(Clone, Copy, Debug)]
pub struct Key<'k> {
    /// Key space ("database").
    pub space: u16,
    /// The shard that owns the key.
    pub shard: u16,
    hash: u32,
    /// The key itself.
    pub bytes: &'k [u8],
}

impl Key<'_> {
    /// Whether two of the keys are the same.
    pub fn any_repeats<'k>(keys: impl Iterator<Item = &'k Key<'k>> + Clone) -> bool {
        let place = |key: &Key<'_>| {
            u64::from(key.hash) << 32 | u64::from(key.shard) << 16 | u64::from(key.space)
        };
        let mut places: smallvec::SmallVec<u64, 16> = keys.clone().map(place).collect();
        places.sort_unstable();
        if places.windows(2).all(|pair| pair[0] != pair[1]) {
            return false;
        }
        // Among 100,000 keys of one shard, two are likely to have the same hash.
        let mut names: Vec<_> = keys.map(|key| (key.space, key.bytes)).collect();
        names.sort_unstable();
        names.windows(2).any(|pair| pair[0] == pair[1])
    }

    /// The same bytes in another key space.
    pub(crate) fn in_space(self, space: u16) -> Self {
        Key { space, ..self }
    }

    /// The key for `bytes` in key space `space`, if they are the very slice that this key was made
    /// of. That saves hashing them again.
    #[inline]
    pub fn reuse<'k>(&self, space: u16, bytes: &'k [u8]) -> Option<Key<'k>> {
        let Key { shard, hash, .. } = *self;
        std::ptr::eq(self.bytes, bytes).then_some(Key { space, shard, hash, bytes })
    }

    /// Like [`Key::reuse`], for any slice with the same contents.
    #[inline]
    pub fn reuse_equal<'k>(&self, bytes: &'k [u8]) -> Option<Key<'k>> {
        let Key { space, shard, hash, .. } = *self;
        // Different keys mostly differ at their end.
        let is_equal = self.bytes.last() == bytes.last() && self.bytes == bytes;
        is_equal.then_some(Key { space, shard, hash, bytes })
    }
}

/// A key's location in the index, for prefetching; see [`Access::warm_up`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Hint {
    space: u16,
    shard: u16,
    hash: u32,
}

impl From<Key<'_>> for Hint {
    fn from(key: Key<'_>) -> Hint {
        Hint { space: key.space, shard: key.shard, hash: key.hash }
    }
}

/// See [`Access::begin_command`].
#[must_use]
pub struct EarlierCommands {
    depends: Lsn,
    wrote: bool,
}

/// The engine as one batch of commands sees it: its time, one epoch, and the log position that its
/// replies depend on. Short-lived: no memory is reclaimed while it exists.
pub struct Access<'e> {
    core: &'e Core,
    guard: Guard,
    /// The time that expiry is judged by: `clock_ms + margin_ms`, or 0 while a log is replayed.
    now_ms: u64,
    clock_ms: u64,
    /// 0, except during a [`FollowerRead`].
    margin_ms: u64,
    /// The result depends on the clock, as when an expired key was left in place.
    uses_clock: Cell<bool>,
    /// The earliest expiry of the keys that the open transaction has found: `u64::MAX` if they have
    /// none, and 0 if it is unknown.
    first_expiry_ms: u64,
    order: order::Order<'e>,
    notes: notes::Notes<'e>,
    /// The second with which accesses to keys are recorded.
    now_s: u32,
    lock_timeout: Option<Duration>,
    /// How long [`Access::look_for_value`] has waited for locks.
    lookahead_wait: Duration,
    depends: Lsn,
    wrote: bool,
    /// It has written something that no reply waits for.
    wrote_async: bool,
    missing: Missing,
    /// See [`Access::wait_for_missing`].
    fetched: WorkingSet,
    blocking: bool,
    /// The open transaction, if there is one.
    transaction: Option<Box<Transaction<'e>>>,
    /// Whether a command leaves its shard locked for the next one, and the shard that is locked
    /// now.
    keeps: Keeping,
    kept: KeptLock<'e>,
    locked_keys: LockedKeys,
    /// Commands since a kept lock was last released to let other threads in.
    run: u32,
    locking: LockUsage,
    /// Changes that an observer asked to have reported, see [`Access::take_changed`].
    changed: Vec<Changed>,
    /// Accesses to objects in this batch.
    uses: u64,
    recent: Option<Recent>,
    pinned: Option<PinnedValue<'e>>,
    /// Whether the caller takes care of syncing the log.
    commits: bool,
    /// Whether writes are reported as [`crate::Change::Tended`], see [`Locked::tend`].
    tends: bool,
    pacing: Pacing,
    /// Values that the running command has made too large for their root records.
    spills: Vec<Due>,
    often_changed: Vec<plain::OftenChanged>,
    /// The page that was last read from disk, bypassing the cache.
    loaded_page: Option<LoadedPage>,
    /// See [`Access::list_durable_keys`].
    durable_keys: Option<Box<DurableKeys>>,
    /// How much of the disk's reserve its writes may use.
    pub(crate) tier: Tier,
}

impl<'e> Access<'e> {
    pub(crate) fn new(core: &'e Core, now_ms: u64) -> Access<'e> {
        // Most steps of background work begin here.
        watchdog::progress();
        let now_ms = core.batch_time_ms(now_ms);
        Access {
            core,
            guard: crossbeam_epoch::pin(),
            now_ms,
            clock_ms: now_ms,
            margin_ms: 0,
            uses_clock: Cell::new(false),
            first_expiry_ms: u64::MAX,
            order: order::Order::default(),
            notes: notes::Notes::default(),
            now_s: core.time.steady_s(now_ms),
            lock_timeout: None,
            lookahead_wait: Duration::ZERO,
            depends: 0,
            wrote: false,
            wrote_async: false,
            missing: Missing::default(),
            fetched: WorkingSet::default(),
            blocking: false,
            transaction: None,
            keeps: Keeping::Nothing,
            kept: KeptLock::Nothing,
            locked_keys: LockedKeys::default(),
            run: 0,
            locking: LockUsage::default(),
            changed: Vec::new(),
            uses: 0,
            recent: None,
            pinned: None,
            commits: false,
            tends: false,
            pacing: Pacing::Engine,
            spills: Vec::new(),
            often_changed: Vec::new(),
            loaded_page: None,
            durable_keys: None,
            tier: Tier::Write,
        }
    }

    pub(crate) fn core(&self) -> &'e Core {
        self.core
    }

    /// Sets whether the caller syncs this batch's writes, with
    /// [`Engine::sync`](crate::Engine::sync) or by waiting for them. Otherwise the engine's own
    /// thread is woken to sync them.
    pub fn set_caller_syncs(&mut self, commits: bool) {
        self.commits = commits;
    }

    /// Whether the writes from now on may add data, as they may at first. Those that do not, such
    /// as pops and trims, are still accepted on a full disk. Deletions and flushes always are.
    #[inline]
    pub fn set_adds_data(&mut self, adds: bool) {
        self.tier = if adds { Tier::Write } else { Tier::Shrink };
        self.pacing = Pacing::Due;
    }

    /// The batch's clock, Unix milliseconds.
    #[expect(clippy::misnamed_getters, reason = "the field is what expiry is judged by")]
    pub fn now_ms(&self) -> u64 {
        self.clock_ms
    }

    /// The time that expiry times are compared with: the batch's clock, or 0 during a replay.
    #[inline]
    pub fn expiry_clock_ms(&self) -> u64 {
        self.order.has_read_expiry_clock.set(true);
        self.now_ms.min(self.clock_ms)
    }

    /// Makes expired keys count as live. The caller needs an [`ExpiryHold`](crate::ExpiryHold),
    /// or they may be removed between two commands.
    #[inline]
    pub fn set_replaying(&mut self, replaying: bool) {
        self.now_ms = if replaying { 0 } else { self.clock_ms + self.margin_ms };
    }

    /// Marks the running command as depending on the clock. Its reads then wait for a key's holder,
    /// and a follower leaves them to the leader.
    #[inline]
    pub fn depend_on_clock(&self) {
        self.uses_clock.set(true);
    }

    /// See [`Engine::is_clock_steady`](crate::Engine::is_clock_steady).
    pub fn is_clock_steady(&self) -> bool {
        self.core.time.is_steady()
    }

    /// Whether disk space is so short that freeing some is worth reading cold data.
    pub fn is_disk_tight(&self) -> bool {
        self.core.log.admission.is_tight()
    }

    /// Whether expired data must be kept because a log is being replayed.
    pub fn is_expiry_held(&self) -> bool {
        self.core.log.expiry_holds.any()
    }

    /// See [`Engine::has_source`](crate::Engine::has_source).
    pub fn has_source(&self) -> bool {
        self.core.log.expiry_holds.has_source.load(Ordering::Acquire)
    }

    /// Builds the key for `bytes` in key space `space`. `shard` must match the store's routing
    /// function.
    #[inline]
    pub fn key<'k>(&self, space: u16, shard: u16, bytes: &'k [u8]) -> Key<'k> {
        Key { space, shard, hash: self.core.hash(bytes), bytes }
    }

    /// The log position that must be durable before the replies of this batch may be sent, so that
    /// no client sees what a crash could take back; 0 when it is durable already.
    pub fn depends_on(&self) -> Lsn {
        if self.depends > self.core.log.durable() { self.depends } else { 0 }
    }

    /// Makes the replies depend on everything written so far, by any thread.
    pub fn depend_on_tail(&mut self) {
        self.depends = self.depends.max(self.core.log.written());
    }

    /// Makes the replies depend on a position that [`Access::depends_on`] returned for another
    /// access.
    pub fn depend_on_position(&mut self, position: Lsn) {
        self.depends = self.depends.max(position);
    }

    /// Runs `read` without making the replies wait for what it has seen. Only for statistics.
    pub fn without_dependency<R>(&mut self, read: impl FnOnce(&mut Self) -> R) -> R {
        let depends = self.depends;
        let result = read(self);
        self.depends = depends;
        result
    }

    /// Begins to note what one command depends on, apart from the earlier ones of the batch.
    pub fn begin_command(&mut self) -> EarlierCommands {
        let (depends, wrote) = (std::mem::take(&mut self.depends), std::mem::take(&mut self.wrote));
        EarlierCommands { depends, wrote }
    }

    /// Ends [`Access::begin_command`]. True if the command has written nothing, but has seen a
    /// write that the full disk cannot store. The replies do not wait for that write then, and the
    /// caller must replace the command's.
    pub fn end_command(&mut self, earlier: EarlierCommands) -> bool {
        let is_stuck = !self.wrote && self.depends_on() > 0 && self.core.log.admission.is_stuck();
        self.depends = if is_stuck { earlier.depends } else { self.depends.max(earlier.depends) };
        self.wrote |= earlier.wrote;
        self.durable_keys = None;
        is_stuck
    }

    /// Whether anything has been written through this access.
    #[inline]
    pub fn has_written(&self) -> bool {
        self.wrote || self.wrote_async
    }

    /// The state to pass to [`Access::make_async`].
    pub fn earlier_commands(&self) -> EarlierCommands {
        EarlierCommands { depends: self.depends, wrote: self.wrote }
    }

    /// Treats all reads and writes since `earlier` as [`crate::Durability::Async`] does: the
    /// replies do not wait for them, and they start no sync at once.
    pub fn make_async(&mut self, earlier: EarlierCommands) {
        self.depends = earlier.depends;
        self.wrote_async |= std::mem::replace(&mut self.wrote, earlier.wrote);
    }

    /// Counts a hit in the read cache, so that the record stays cached.
    #[inline]
    fn count_read(&self, address: u64) {
        if region(address) == Region::Cache {
            self.core.residency.chunks().touch(address, &self.guard);
        }
    }

    /// The replies depend on the record at `address`, if it is one of the log.
    fn depend_on(&mut self, address: u64) {
        if is_in_log(address) {
            self.depends = self.depends.max(address + 1);
        }
    }
}

impl<'e> Locked<'_, 'e> {
    pub(crate) fn core(&self) -> &'e Core {
        self.access.core
    }
}

impl Drop for Access<'_> {
    fn drop(&mut self) {
        if self.transaction.is_some() {
            self.roll_back();
        }
        self.release_kept();
        if self.wrote {
            self.core.log.note_writer();
            if !self.commits || self.core.log.defers_syncs() {
                self.core.log.kick();
            }
        }
        if self.wrote_async {
            self.core.log.kick_later();
        }
        if self.uses > 0 {
            self.core.collections.objects().uses.fetch_add(self.uses, Ordering::Relaxed);
        }
    }
}

impl Access<'_> {
    /// See [`crate::Engine::format`].
    #[inline]
    pub fn format(&self) -> Format {
        self.core().log.format.get()
    }
}

impl Locked<'_, '_> {
    /// See [`crate::Engine::format`].
    #[inline]
    pub fn format(&self) -> Format {
        self.core().log.format.get()
    }
}

#[cfg(test)]
mod tests {
    use super::Key;

    #[test]
    fn different_keys_with_one_hash_are_no_repeat() {
        let key = |bytes: &'static [u8]| Key { space: 0, shard: 0, hash: 1, bytes };
        let keys = [key(b"a"), key(b"b"), key(b"a")];
        assert!(!Key::any_repeats(keys[..2].iter()));
        assert!(Key::any_repeats(keys.iter()));
    }
}
