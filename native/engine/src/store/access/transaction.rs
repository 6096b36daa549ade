//! Transactions: several commands as one.
//!
//! While a transaction is open, the writes of its commands are buffered, and its reads see these
//! pending writes, else what is stored. At the end everything is written as one atomic batch. Until
//! then nothing has happened: if a command needs a key that is on disk only, the whole transaction
//! is run again. The shards stay locked throughout, so it is isolated from others.
//!
//! A transaction that meets many such keys may wait for them instead
//! ([`Access::let_transaction_wait`]). Its shards are reserved then rather than locked, see
//! [`crate::keyspace::shard::Reserved`].
//!
//! During a long command, and [if allowed](Access::let_others_continue) during such a wait, only the
//! keys that it has used so far are reserved. Those stay unchanged until it commits, and it reads the
//! others later, so it takes effect at its commit as a whole.
//! A transaction can also work like that [throughout](super::held_keys).

mod buffer;

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::random::HashSet;
use ferric_runtime::sim::probe::{self, is_broken};
use smallvec::SmallVec;

use super::flush_swap::Arrangement;
use super::held_keys::{HeldKeys, UsedKeys};
use super::locks::{LockedShards, ascending};
use super::memo::MemoSlot;
use super::pending::{Change, Pending};
use super::pending_memory::PendingMemory;
use super::undo::Journal;
use super::uploads::Pacing;
use super::{Access, Entry, Hint, Key, Locked};
use crate::format::error::{Contended, ReadError, WriteError};
use crate::format::meta::Change as ChangeKind;
use crate::keyspace::shard::{Hidden, KeyHashes, Parts, Reserved, Scope, Shard, UseWatch};
use crate::keyspace::working_set::WorkingSet;
use crate::store::core::Core;

/// Maximum bytes of pending writes: they have to fit into one batch of the log.
const MAX_PENDING: usize = 1 << 30;
/// After this many reverts a transaction copies objects instead of changing them in place: each
/// release of its locks reverts its tentative changes, and the next read applies them all again.
pub(super) const MAX_TENTATIVE_REVERTS: u32 = 4;
/// A resumed transaction copies a larger object only on a thread that may block.
const MAX_QUICK_COPY_BYTES: usize = 64 << 10;
/// A transaction that has used more keys than this reserves its whole shards.
const MAX_RESERVED_KEYS: usize = 2048;
/// The same for one that waits for the disk. Their hashes then take a few megabytes.
const MAX_RESERVED_COLD_KEYS: usize = 256 << 10;
/// The keys of other commands that are told apart meanwhile, in all shards together.
const MAX_WATCHED_USES: usize = 256 << 10;
/// The wait for a shard that a transaction may never need, to watch the uses of its keys.
const WATCH_TIMEOUT: Duration = Duration::from_millis(10);
/// An expiry that is this near is likely to pass before a transaction that waits has ended.
const NEAR_EXPIRY_MS: u64 = 2_000;

/// An open transaction.
pub(super) struct Transaction<'e> {
    /// The locked shards, which each command borrows.
    shards: LockedShards<'e>,
    /// Set while it holds keys. It has no shards between its commands then.
    pub(super) held: Option<Box<HeldKeys<'e>>>,
    /// See [`Access::make_readers_wait`].
    pub(super) hidden: Vec<Hidden<'e>>,
    /// Whether it waits for keys on disk instead of being run again.
    pub(super) waits: bool,
    /// Set if it [lets others continue](Access::let_others_continue).
    watch: Option<UseWatch>,
    /// Its shard reservations, from the first wait on.
    reserved: Vec<Reserved>,
    /// What others had reserved when it got its time. They can release a key without its shard's
    /// lock, and may have seen a later time by then.
    taken: Vec<Parts>,
    /// The hashes of the keys that it has used; `None` if it may depend on others too.
    used: Option<KeyHashes>,
    /// Whether it has borrowed objects, and how often it has returned some to release its locks.
    has_tentative: bool,
    pub(super) reverts: u32,
    /// A command needed a shard that is not locked, or a key that a long command has reserved.
    widen: bool,
    has_met_reserved_key: bool,
    /// Others have been able to use keys that it had yet to use.
    pub(super) has_shared_shards: bool,
    /// The clock may have advanced before it got its shards, in exchange for keys or after sharing
    /// them.
    pub(super) has_locked_late: bool,
    /// A command with a later time may have used one of its keys before it did.
    follows_later_command: bool,
    /// It has to run again for that reason.
    is_outdated: bool,
    /// The pending flushes and swaps, if any.
    pub(super) arrangement: Option<Arrangement>,
    pub(super) pending: Pending,
    /// Set if it is to be [suspended](super::suspend): the indexes of the changes with new deltas.
    pub(super) patched: Option<Vec<usize>>,
    /// Set if such a transaction's last steps can be undone.
    pub(super) journal: Option<Box<Journal>>,
    /// Bytes of keys, values and deltas that were buffered.
    pub(super) bytes: usize,
    pub(super) memory: PendingMemory,
    /// Keys that count as changed though nothing is written, with their old space numbers.
    claimed: Vec<(u16, Box<[u8]>)>,
    /// Set once it has renamed or copied a stored value.
    origins: Option<Box<Origins>>,
    pub(super) memo: MemoSlot,
}

/// The keys whose stored values a transaction reads under other names.
#[derive(Default)]
struct Origins {
    shards: Vec<u16>,
    /// The spaces and hashes of those that it reads under several.
    copied: HashSet<(u16, u32)>,
}

/// Where the newest value of a key is, as the commands of a batch see it. The key is addressed as
/// it was before the transaction, if there is one.
pub(super) enum Newest<'k> {
    /// Stored, if the key exists.
    Stored(Key<'k>),
    /// Written or deleted by the transaction: the index among the pending writes.
    Pending(usize),
    /// Flushed by the transaction.
    Gone,
}

impl<'e> Transaction<'e> {
    pub(super) fn new(shards: LockedShards<'e>, used: Option<KeyHashes>) -> Transaction<'e> {
        Transaction {
            shards,
            held: None,
            hidden: Vec::new(),
            waits: false,
            watch: None,
            reserved: Vec::new(),
            taken: Vec::new(),
            used,
            has_tentative: false,
            reverts: 0,
            widen: false,
            has_met_reserved_key: false,
            has_shared_shards: false,
            has_locked_late: false,
            follows_later_command: false,
            is_outdated: false,
            arrangement: None,
            pending: Pending::default(),
            patched: None,
            journal: None,
            bytes: 0,
            memory: PendingMemory::default(),
            claimed: Vec::new(),
            origins: None,
            memo: MemoSlot::default(),
        }
    }

    /// Lends the locked shards, if they include all of these and no key of `scope` is reserved;
    /// see [`Transaction::take_back`].
    pub(super) fn lend(
        &mut self,
        numbers: &[u16],
        scope: Scope<'_>,
    ) -> Result<LockedShards<'e>, Contended> {
        for number in numbers {
            // With all shards locked, a shard's number is its place.
            let is_it = |(locked, _): &&(u16, _)| locked == number;
            let shard = self.shards.get(usize::from(*number)).filter(is_it);
            let shard = shard.or_else(|| self.shards.iter().find(is_it));
            if shard.is_none_or(|(_, shard)| shard.has_reserved_keys(scope)) {
                self.widen = true;
                self.has_met_reserved_key |= shard.is_some();
                return Err(Contended);
            }
        }
        if self.taken.iter().any(|parts| parts.keys_overlap(scope)) {
            return Err(self.note_conflict());
        }
        if self.used.is_some() {
            self.note_used(scope);
        }
        Ok(std::mem::take(&mut self.shards))
    }

    #[cold]
    fn note_used(&mut self, scope: Scope<'_>) {
        // A count or scan names no keys, and depends on all.
        let (Some(used), Scope::Keys(hashes @ [_, ..])) = (&mut self.used, scope) else {
            self.used = None;
            return;
        };
        let max = if self.watch.is_some() { MAX_RESERVED_COLD_KEYS } else { MAX_RESERVED_KEYS };
        let used = Arc::make_mut(used);
        for &hash in hashes {
            if used.insert(hash) && used.len() > max {
                self.used = None;
                return;
            }
        }
    }

    /// The keys to reserve for a long command; `None` for the whole shards.
    /// With keys, it ends the reservation that an earlier wait for the disk has left.
    pub(super) fn narrow_reservation(&mut self) -> Option<KeyHashes> {
        let used = self.used.clone()?;
        self.reserved.clear();
        self.has_shared_shards = true;
        self.has_locked_late = true;
        Some(used)
    }

    /// Takes back the locks that a command borrowed.
    pub(super) fn take_back(&mut self, shards: LockedShards<'e>) {
        self.shards = shards;
    }

    /// [`Transaction::take_back`], but releases the locks if the keys are held.
    pub(super) fn end_command(&mut self, shards: LockedShards<'e>, now_s: u32) {
        self.take_back(shards);
        if self.held.is_some() {
            self.unlock(now_s);
        }
    }

    #[inline(never)]
    fn unlock(&mut self, now_s: u32) {
        self.revert_tentative(now_s);
        self.shards.clear();
    }

    /// Releases the held keys, whose shards stay locked from now on.
    pub(super) fn exchange_keys_for(&mut self, shards: LockedShards<'e>) {
        self.shards = shards;
        self.reverts = 0;
        if let (Some(held), Some(used)) = (self.held.take(), &mut self.used) {
            Arc::make_mut(used).extend(held.hashes());
        }
    }

    /// Notes that it has to run again with all shards, because another thread was in its way.
    pub(super) fn note_conflict(&mut self) -> Contended {
        self.widen = true;
        self.has_met_reserved_key = true;
        Contended
    }

    /// Notes that a command with a later time may have used this key before the transaction did.
    pub(super) fn note_later_use(&mut self, key: &Hint) {
        let is_declared = self.held.as_ref().is_some_and(|held| held.is_declared(key));
        self.follows_later_command |= self.has_shared_shards && !is_declared;
    }

    /// Notes that it uses keys that it does not name, so that their last use is unknown.
    pub(super) fn note_unnamed_keys(&mut self) {
        self.follows_later_command |= self.has_locked_late;
    }

    /// The shards of the keys that it has written or claimed, ascending.
    pub(super) fn changed_shards(&self, core: &Core) -> SmallVec<u16, 8> {
        let claimed = self.claimed.iter().map(|(_, name)| core.shard_of(name));
        let others = claimed.chain(self.origin_shards().iter().copied());
        ascending(self.pending.all().map(|change| change.key().shard).chain(others))
    }

    /// The shards of the stored values that it has renamed or copied.
    #[inline]
    pub(super) fn origin_shards(&self) -> &[u16] {
        self.origins.as_ref().map_or(&[], |origins| &origins.shards)
    }

    pub(super) fn note_origin(&mut self, origin: &Key<'_>) {
        let shards = &mut self.origins.get_or_insert_default().shards;
        if !shards.contains(&origin.shard) {
            shards.push(origin.shard);
        }
    }

    pub(super) fn note_copied(&mut self, origin: &Key<'_>) {
        self.origins.get_or_insert_default().copied.insert((origin.space, origin.hash));
    }

    /// Whether it may change the stored object of this key in place.
    fn may_borrow(&self, key: &Key<'_>) -> bool {
        let is_copied = |origins: &Origins| origins.copied.contains(&(key.space, key.hash));
        self.reverts < MAX_TENTATIVE_REVERTS && !self.origins.as_deref().is_some_and(is_copied)
    }

    /// See [`Access::wait_keeping`].
    pub(super) fn wait(&mut self, access: &mut Access<'e>, set: &mut WorkingSet) {
        self.revert_tentative(access.now_s);
        access.wait_reserved(&mut self.shards, &mut self.reserved, set);
    }

    /// Reverts the objects that were changed in place, and returns them to their chains.
    fn revert_tentative(&mut self, now_s: u32) {
        if std::mem::take(&mut self.has_tentative) {
            self.reverts += 1;
            self.pending
                .take_all_tentative()
                .for_each(|tentative| tentative.end(&mut self.shards, now_s));
        }
    }

    /// The key as the store has it, and its shard; `None` if the transaction has written the key or
    /// has not locked the shard.
    pub(super) fn stored<'k>(&self, key: &Key<'k>) -> Option<(&Shard, Key<'k>)> {
        let Newest::Stored(key) = self.newest(key) else { return None };
        let place = self.shards.binary_search_by_key(&key.shard, |(number, _)| *number).ok()?;
        Some((&self.shards[place].1, key))
    }

    /// Where the newest value of a key is.
    fn newest<'k>(&self, key: &Key<'k>) -> Newest<'k> {
        let key = self.stored_key(key);
        match self.pending.find(&key) {
            Some(place) => Newest::Pending(place),
            None if self.empties(key.space) => Newest::Gone,
            None => Newest::Stored(key),
        }
    }

    /// Marks the key as changed, though nothing is written.
    pub(super) fn claim(&mut self, key: &Key<'_>) {
        let key = self.stored_key(key);
        self.claimed.push((key.space, key.bytes.into()));
    }

    /// The number that a key space had before the transaction.
    fn space_before(&self, space: u16) -> u16 {
        self.arrangement.as_ref().map_or(space, |it| it.order[usize::from(space)])
    }

    /// The key with the space number from before the transaction.
    pub(super) fn stored_key<'k>(&self, key: &Key<'k>) -> Key<'k> {
        Key { space: self.space_before(key.space), ..*key }
    }

    /// Whether the key space with this old number has been emptied.
    fn empties(&self, space: u16) -> bool {
        self.arrangement.as_ref().is_some_and(|it| it.empties(space))
    }

    /// Empties key spaces, or exchanges two of them.
    pub(super) fn arrange(&mut self, core: &Core, emptied: &[u16], swapped: Option<(u16, u16)>) {
        self.memo.take();
        let arrangement =
            self.arrangement.get_or_insert_with(|| Arrangement::of(core.keyspace.spaces().count));
        for &space in emptied {
            let space = arrangement.order[usize::from(space)];
            arrangement.emptied[usize::from(space)] = true;
            self.pending.forget(space);
        }
        if let Some(patched) = &mut self.patched {
            // The remaining changes have new indexes.
            *patched = (0..self.pending.len()).collect();
            self.journal = None;
        }
        if let Some((a, b)) = swapped {
            arrangement.order.swap(usize::from(a), usize::from(b));
        }
    }

    /// Counts the pending writes to a key space.
    fn pending_of(&self, space: u16, now_ms: u64) -> PendingSpace {
        let space = self.space_before(space);
        let (mut more, mut live) = (0, 0);
        for change in self.pending.all().filter(|change| change.space == space) {
            more += i64::from(change.exists()) - i64::from(change.stored);
            live += u64::from(change.is_live(now_ms));
        }
        PendingSpace { space, emptied: self.empties(space), more, live }
    }
}

/// A summary of the pending writes to a key space.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingSpace {
    /// The space's number before the transaction.
    pub space: u16,
    /// Whether the transaction has flushed what is stored.
    pub emptied: bool,
    /// By how many keys the key space grows.
    pub more: i64,
    /// How many of the written keys are live.
    pub live: u64,
}

impl<'e> Access<'e> {
    /// Opens a transaction: until [`Access::commit`] or [`Access::roll_back`], writes are buffered.
    /// These shards, or all if it is `None`, stay locked until then.
    ///
    /// # Errors
    /// One of the shards stayed locked past the timeout.
    pub fn begin(
        &mut self,
        shards: Option<&mut dyn Iterator<Item = u16>>,
    ) -> Result<(), Contended> {
        self.keep_locked(false);
        // One that meets a reserved key is run again with all shards, and waits here for that key.
        // It then keeps its shards whole, so that this cannot happen again.
        let used = (self.blocking && shards.is_some()).then(KeyHashes::default);
        let shards = match shards {
            Some(numbers) => self.take_locks(&ascending(numbers), Scope::NO_KEYS)?,
            None => {
                let shards = self.take_shards(&self.every_shard())?;
                shards.iter().try_for_each(|(number, _)| self.give_way(*number, None))?;
                shards
            }
        };
        let mut transaction = Box::new(Transaction::new(shards, used));
        transaction.taken.extend(transaction.shards.iter().filter_map(|it| it.1.reserved_parts()));
        self.open(transaction);
        Ok(())
    }

    /// Fixes the time of a transaction that has got its shards or keys.
    #[inline]
    pub(super) fn open(&mut self, transaction: Box<Transaction<'e>>) {
        self.catch_up();
        self.first_expiry_ms = u64::MAX;
        self.transaction = Some(transaction);
    }

    /// Lets the open transaction wait for keys on disk, on a thread that may block: scans and
    /// [`Access::commit`] do so by themselves, and [`Access::may_block`] says that commands may.
    /// Other writers of its shards wait as long.
    pub fn let_transaction_wait(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.waits = self.blocking;
        }
    }

    /// Makes the waits of a transaction that has just been opened reserve only the keys that it has
    /// used. Even with all shards, it may then [have to run again](Access::needs_more_shards).
    pub fn let_others_continue(&mut self) {
        // One that is resumed has used keys before.
        let Some(transaction) = self.transaction.as_mut().filter(|it| it.patched.is_none()) else {
            return;
        };
        transaction.used.get_or_insert_default();
        let watch = transaction.watch.insert(UseWatch::default());
        let shards = self.core.keyspace.shards();
        let max_keys = MAX_WATCHED_USES / shards.len();
        let start = |shard: &mut Shard| shard.uses.watch(watch, self.clock_ms, max_keys);
        if transaction.held.is_none() {
            transaction.shards.iter_mut().for_each(|(_, shard)| start(shard));
        } else {
            // A shard that is left out is more likely to make the transaction run again.
            let locked = shards.iter().filter_map(|shard| shard.try_write_for(WATCH_TIMEOUT));
            locked.for_each(|mut shard| start(&mut shard));
        }
    }

    /// Declares that the open transaction depends on keys that it does not look up, as through an
    /// index. A long command in it then reserves its whole shards.
    pub fn depend_on_all_keys(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.used = None;
        }
    }

    /// Lends the locked shards for a wait that reserves only the used keys, if that is possible.
    pub(super) fn lend_for_wait(&mut self) -> Option<LockedShards<'e>> {
        let transaction =
            self.transaction.as_mut().filter(|it| it.watch.is_some() && it.held.is_none())?;
        transaction.used.is_some().then(|| std::mem::take(&mut transaction.shards))
    }

    /// Whether the open transaction could have another result at the latest command's time.
    fn depends_on_time(&self) -> bool {
        let latest_ms = self.core.command_clock.latest_ms().max(self.now_ms);
        self.uses_clock.get() || self.first_expiry_ms <= latest_ms + NEAR_EXPIRY_MS
    }

    /// Whether a listing may have shown a key as expired that the open transaction has found live.
    /// A listing locks no key, so it does not count as a use.
    #[cold]
    fn may_revive_expired_key(&self, shards: &LockedShards<'_>) -> bool {
        // A time in the future is from before the clock was set back.
        let times_ms = self.first_expiry_ms.max(self.now_ms)..=self.core.time.now_ms();
        shards.iter().any(|(_, shard)| times_ms.contains(&shard.view.reservation.last_expiry_ms()))
    }

    /// Fails if the open transaction depends on its time, and follows a command with a later one.
    #[inline]
    fn check_time(&mut self) -> Result<(), Contended> {
        let is_overtaken = |it: &Transaction<'_>| {
            it.follows_later_command && self.depends_on_time()
                || it.has_locked_late && self.may_revive_expired_key(&it.shards)
        };
        if self.transaction.as_deref().is_some_and(is_overtaken)
            && !is_broken("a script keeps its time after a later command")
            && let Some(transaction) = &mut self.transaction
        {
            probe::mark("a transaction restarted for its time");
            transaction.is_outdated = true;
            return Err(transaction.note_conflict());
        }
        Ok(())
    }

    /// Saves the remaining reads of a transaction that cannot commit. One that holds keys goes on,
    /// to learn all [keys for its rerun](Access::keys_for_rerun).
    ///
    /// # Errors
    /// It [is outdated](Access::is_outdated).
    pub fn check_before_wait(&mut self) -> Result<(), Contended> {
        if self.holds_keys() { Ok(()) } else { self.check_time() }
    }

    /// Whether the open transaction has failed because a later command may have used its keys first.
    pub fn is_outdated(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.is_outdated)
    }

    /// Waits for what is missing with the shards reserved instead of locked.
    fn wait_reserved(
        &mut self,
        shards: &mut LockedShards<'e>,
        reserved: &mut Vec<Reserved>,
        set: &mut WorkingSet,
    ) {
        if reserved.is_empty() {
            reserved.extend(shards.iter_mut().map(|(_, shard)| shard.reserve(None)));
        }
        let numbers: SmallVec<u16, 8> = shards.drain(..).map(|(number, _)| number).collect();
        self.wait_unlocked(set);
        let core: &'e Core = self.core;
        shards.extend(
            numbers.iter().map(|&it| (it, core.keyspace.shards()[usize::from(it)].write())),
        );
    }

    /// Whether a transaction is open.
    #[inline]
    pub fn is_in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Bytes of the keys and values that the open transaction has written or shared so far.
    #[inline]
    pub fn pending_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |it| it.bytes + it.memory.shared_bytes())
    }

    /// About the memory that the open transaction needs until it has committed, if it writes `more`
    /// bytes. Each write is buffered, and then copied into the log.
    pub fn pending_memory(&mut self, more: usize) -> u64 {
        let Some(transaction) = &mut self.transaction else { return 0 };
        (transaction.memory.estimate(&transaction.pending, transaction.bytes) + 2 * more) as u64
    }

    /// Whether the transaction needed keys whose shards it has not locked, or that a long command
    /// has reserved. The replies of its commands are invalid then.
    pub fn needs_more_shards(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.widen)
    }

    /// Whether [`Access::needs_more_shards`] is due to a reserved key, which says nothing about
    /// later runs of the same commands.
    pub fn has_met_reserved_key(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.has_met_reserved_key)
    }

    /// The held keys, if the commit has failed only because some were taken too late. A run that
    /// begins with them does not need all shards.
    pub fn keys_for_rerun(&self) -> Option<UsedKeys> {
        let transaction = self.transaction.as_ref().filter(|it| it.is_outdated)?;
        Some(transaction.held.as_ref()?.used())
    }

    /// Ends the transaction without any effect. Returns true if it needed keys whose shards it had
    /// not locked: it has to be run again with all shards locked.
    pub fn roll_back(&mut self) -> bool {
        let Some(mut transaction) = self.transaction.take() else { return false };
        transaction.revert_tentative(self.now_s);
        transaction.widen
    }

    /// Ends the transaction by writing all that is pending, or nothing.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then. One that holds keys may also find that it
    /// [needs more shards](Access::needs_more_shards), and has to be rolled back.
    pub fn commit(&mut self) -> Result<(), WriteError> {
        self.check_time().map_err(ReadError::from)?;
        if self.holds_keys() {
            self.lock_for_commit().map_err(ReadError::from)?;
        }
        let Some(mut transaction) = self.transaction.take() else { return Ok(()) };
        transaction.revert_tentative(self.now_s);
        let Transaction {
            shards, held, waits, mut reserved, arrangement, pending, claimed, ..
        } = *transaction;
        let plan = arrangement.as_ref().filter(|it| !it.is_noop());
        let mut locked = Locked { access: self, shards };
        // Also without writes, because it may have messages.
        locked.access.pass_gate()?;
        pending.finish(|ops, updates, origins| {
            let (mut fetched, mut bases) = (WorkingSet::default(), None);
            loop {
                let outcome = match (ops, updates, plan) {
                    _ if !origins.is_empty() => {
                        locked.write_with_origins(ops, updates, origins, plan)
                    }
                    ([], _, None) => Ok(()),
                    // A single write may overwrite the existing record in place.
                    ([_], [ChangeKind::Tended], None) => locked.tend(ops),
                    ([_], _, None) => locked.write(ops),
                    _ => locked.write_arranged(ops, updates, plan),
                };
                // Data that the commands read may have been evicted during their waits.
                if !(waits && outcome == Err(WriteError::Cold) && locked.access.has_missing()) {
                    return outcome;
                }
                probe::mark("a commit waits for the disk");
                if bases.is_none() && locked.access.pacing == Pacing::Done {
                    let core = locked.access.core;
                    bases = Some(core.collections.objects().hold_bases(core.log.submitted()));
                }
                locked.access.wait_reserved(&mut locked.shards, &mut reserved, &mut fetched);
            }
        })?;
        // Dropping `locked` may write changes back, which waits for reservations.
        drop(reserved);
        drop(held);
        locked.decode_often_changed();
        for (space, bytes) in &claimed {
            let shard = locked.access.core.shard_of(bytes);
            let key = locked.access.key(*space, shard, bytes);
            locked.access.note_change(&key, ChangeKind::Updated);
        }
        Ok(())
    }

    /// Counts the pending writes to a key space; zeros if no transaction is open.
    pub(super) fn pending_of(&self, space: u16) -> PendingSpace {
        match &self.transaction {
            None => PendingSpace { space, emptied: false, more: 0, live: 0 },
            Some(transaction) => transaction.pending_of(space, self.pending_clock_ms()),
        }
    }

    /// The pending writes to a key space, given by its number before the transaction.
    fn changes_of(&self, space: u16) -> impl Iterator<Item = &Change> {
        let all = self.transaction.iter().flat_map(|transaction| transaction.pending.all());
        all.filter(move |change| change.space == space)
    }

    /// Visits the live keys with pending writes in a key space, given by its number before the
    /// transaction.
    pub(super) fn visit_pending(&self, space: u16, visit: &mut dyn FnMut(&[u8], Entry<'_>)) {
        self.changes_of(space)
            .filter(|change| change.is_live(self.pending_clock_ms()))
            .for_each(|change| visit(change.key().bytes, change.entry()));
    }

    /// The `number`-th live key, from 0, with a pending write in the key space.
    pub(super) fn live_pending(&self, space: u16, number: u64) -> Option<Vec<u8>> {
        let mut live =
            self.changes_of(space).filter(|change| change.is_live(self.pending_clock_ms()));
        Some(live.nth(number as usize)?.key().bytes.to_vec())
    }

    /// All keys with pending writes in a key space, live or not.
    pub(super) fn pending_keys(&self, space: u16) -> HashSet<Box<[u8]>> {
        self.changes_of(space).map(|change| change.key().bytes.into()).collect()
    }

    /// The keys of a key space that the open transaction has written or deleted; none outside a
    /// transaction. `None` if it has flushed the space or exchanged it with another.
    pub fn written_keys(&self, space: u16) -> Option<impl Iterator<Item = &[u8]>> {
        let is_rearranged = self.transaction.as_ref().is_some_and(|transaction| {
            transaction.space_before(space) != space || transaction.empties(space)
        });
        (!is_rearranged).then(|| self.changes_of(space).map(|change| change.key().bytes))
    }

    /// Whether the open transaction has written or deleted this key.
    pub fn is_pending(&self, space: u16, key: &[u8]) -> bool {
        let key = self.key(space, 0, key);
        self.transaction.as_ref().is_some_and(|it| it.pending.find(&key).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reservation_does_not_copy_the_used_keys() {
        let used = KeyHashes::default();
        let address = Arc::as_ptr(&used);
        let mut transaction = Transaction::new(LockedShards::new(), Some(used));
        for hash in 0..100 {
            transaction.note_used(Scope::Keys(&[0, hash]));
            let reserved = transaction.narrow_reservation().expect("few keys");
            assert_eq!((Arc::as_ptr(&reserved), reserved.len()), (address, hash as usize + 1));
        }
    }
}
