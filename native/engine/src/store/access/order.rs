//! The point at which a client's command takes effect: while it has its keys.
//!
//! - **Its time** must be the [latest](CommandClock) when it gets them. Otherwise it restarts with
//!   that time, and keeps its locks meanwhile. A transaction reads the clock when it has begun.
//!   A long command that has not read the clock goes on instead, so that its work is not repeated.
//! - **It gives way** to the blocked client to which one of its keys is [promised](Promise).
//! - **Its write** passes the caller's gate, if the command may have been admitted long before.
//! - **Its changes** stay locked and [hidden](Hidden) until the caller has reported them.

use std::cell::Cell;

use ferric_runtime::sim::probe::{self, is_broken};

use super::locks::{Keeping, LockedShards};
use super::{Access, Hint, Key, Locked};
use crate::format::error::{Contended, WriteError};
use crate::keyspace::shard::{Hidden, Promise, Shard};
use crate::store::core::CommandClock;
use crate::store::pages::Due;

/// Equals no reading of the clock, so the next lock is examined.
const NO_READING: u64 = u64::MAX;

/// For whom an access works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// For no client. None of the rules above apply.
    Background,
    /// A command that may also wait for shards by other means, and so cannot keep their locks.
    Client,
    /// A client whose changes stay locked until they are reported. Its clock advances in place.
    Writer,
    /// A writer that may have read the clock before it locks. See [`Access::prepare_restart`].
    Command,
}

/// Why a command was refused a lock that was free.
#[derive(Clone, Copy)]
enum Refusal {
    /// Its clock has been advanced.
    Outdated,
    /// A key of this shard is promised: the one with this hash, if the command needs only some.
    Promised(u16, Option<u32>),
}

/// When such a command is to be run again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    /// Now, because it may have kept its locks.
    AtOnce,
    /// After other clients have had their turn, to one of which its key is promised.
    Later,
}

/// Decides whether a command may still write. See [`Access::set_gate`].
pub type Gate<'e> = Box<dyn FnMut() -> bool + 'e>;

/// The part of an [`Access`] that orders its commands among those of other threads.
pub(super) struct Order<'e> {
    pub(super) role: Role,
    clock: &'e CommandClock,
    /// The reading that the access's time comes from, or [`NO_READING`].
    reading_ms: u64,
    /// The command has restarted with its locks, so its next lock is not examined.
    has_its_place: bool,
    has_priority: bool,
    /// Set until [`Access::forget_clock`], so that short commands need not clear it.
    pub(super) has_read_expiry_clock: Cell<bool>,
    refusal: Option<Refusal>,
    /// See [`Access::take_reservation_timeout`].
    pub(super) has_met_reservation: bool,
    /// See [`Access::set_avoids_cold_waits`].
    pub(super) avoids_cold_waits: bool,
    pub(super) has_avoided_cold_wait: bool,
    /// See [`Access::ignore_reservations`].
    pub(super) ignores_reservations: bool,
    /// A write has to pass the gate, to be hidden, or to be refused.
    guards_writes: bool,
    is_read_only: bool,
    hides_writes: bool,
    gate: Option<Gate<'e>>,
    pub(super) hidden: Vec<Hidden<'e>>,
    /// Values whose write-back the command helps with after it has reported its changes.
    pub(super) overdue: Vec<Due>,
}

impl Default for Order<'_> {
    #[inline]
    fn default() -> Self {
        Order {
            role: Role::Background,
            clock: CommandClock::stopped(),
            reading_ms: 0,
            has_its_place: false,
            has_priority: false,
            has_read_expiry_clock: Cell::new(false),
            refusal: None,
            has_met_reservation: false,
            avoids_cold_waits: false,
            has_avoided_cold_wait: false,
            ignores_reservations: false,
            guards_writes: false,
            is_read_only: false,
            hides_writes: false,
            gate: None,
            hidden: Vec::new(),
            overdue: Vec::new(),
        }
    }
}

impl<'e> Access<'e> {
    /// Makes the time follow the wall clock, from which the caller has just read `now_ms`.
    #[inline]
    pub fn follow_clock(&mut self, now_ms: u64) {
        self.order.clock = &self.core.command_clock;
        self.order.reading_ms = now_ms;
        if self.is_behind() {
            self.read_clock();
        }
    }

    fn follows_clock(&self) -> bool {
        !std::ptr::eq(self.order.clock, CommandClock::stopped())
    }

    /// Has commands that take effect from now on use the current time.
    pub fn publish_clock(&self) {
        self.core.command_clock.read();
    }

    /// Advances to the current time. Call it between commands, after one that took long.
    pub fn read_clock(&mut self) {
        self.publish_clock();
        self.catch_up();
    }

    #[inline(always)]
    pub(super) fn is_behind(&self) -> bool {
        self.order.clock.latest_ms() != self.order.reading_ms
    }

    /// Advances to the time of the latest command.
    #[inline]
    pub fn catch_up(&mut self) {
        if self.is_behind() {
            self.advance();
        }
    }

    #[cold]
    fn advance(&mut self) {
        self.order.reading_ms = self.order.clock.latest_ms();
        if self.follows_clock() && !is_broken("the clock is read before the wait") {
            self.clock_ms = self.core.batch_time_ms(self.order.reading_ms);
            self.set_replaying(self.now_ms == 0);
        }
    }

    /// Begins a command, or other work between commands. Returns the previous role.
    #[inline(always)]
    pub fn start(&mut self, role: Role) -> Role {
        self.uses_clock.set(false);
        self.set_role(role)
    }

    /// Changes the role within a command, and returns the previous one.
    #[inline(always)]
    pub fn set_role(&mut self, role: Role) -> Role {
        std::mem::replace(&mut self.order.role, role)
    }

    /// Makes the running [`Role::Command`] restart once it has its locks, also if it only reads.
    /// The caller can then act at the point where the command takes effect.
    pub fn stop_at_first_lock(&mut self) {
        self.order.reading_ms = NO_READING;
        self.depend_on_clock();
    }

    /// Declares that the running command has kept no reading of the clock. If it is a long one, its
    /// next lock advances the clock without a restart.
    pub fn forget_clock(&mut self) {
        if self.order.role == Role::Command && self.order.reading_ms != NO_READING {
            self.uses_clock.set(false);
            self.order.has_read_expiry_clock.set(false);
        }
    }

    /// Whether reads wait for a key's holder, because their result depends on when they happen.
    #[inline(always)]
    pub fn reads_under_lock(&self) -> bool {
        self.uses_clock.get() && self.order.role == Role::Command
    }

    /// Call after [`Contended`]. `None` if a lock has timed out. Waits a moment for a promised key.
    pub fn prepare_restart(&mut self) -> Option<Restart> {
        if let Refusal::Promised(shard, hash) = self.order.refusal.take()? {
            let unsettled = &self.core.keyspace.views()[usize::from(shard)].unsettled;
            if !self.unpinned(|| unsettled.wait(hash)) {
                return Some(Restart::Later);
            }
        }
        Some(Restart::AtOnce)
    }

    /// Whether a wait for a reservation, rather than for a lock, has timed out since the last call.
    pub fn take_reservation_timeout(&mut self) -> bool {
        std::mem::take(&mut self.order.has_met_reservation)
    }

    /// Sets whether a lock times out at once if a transaction that waits for the disk has reserved
    /// the key. That can last for seconds, in which the thread could serve other clients.
    #[inline]
    pub fn set_avoids_cold_waits(&mut self, avoids: bool) {
        self.order.avoids_cold_waits = avoids;
    }

    /// Whether that has happened since the last call.
    pub fn take_avoided_cold_wait(&mut self) -> bool {
        std::mem::take(&mut self.order.has_avoided_cold_wait)
    }

    /// Whether the restart has the command's locks.
    pub fn has_its_place(&self) -> bool {
        self.order.has_its_place
    }

    /// Call when a restarted command has ended, which may not have locked anything again.
    pub fn end_restart(&mut self) {
        self.order.has_its_place = false;
    }

    /// Restarts a command that is about to read with an outdated clock.
    #[inline]
    pub(super) fn check_clock(&mut self) -> Result<(), Contended> {
        if self.is_behind() && self.order.role == Role::Command {
            self.advance();
            self.order.refusal = Some(Refusal::Outdated);
            return Err(Contended);
        }
        Ok(())
    }

    /// Promises a key to the clients that wait for it. Call it before unlocking the key's change.
    pub fn promise(&self, key: &Key<'_>) -> Promise {
        Promise::new(&self.core.keyspace.views()[usize::from(key.shard)], key.hash)
    }

    /// Whether any key is promised.
    pub fn has_promises(&self) -> bool {
        self.core.keyspace.views().iter().any(|view| view.unsettled.is_promised(None))
    }

    /// Whether the running command may use promised keys.
    pub fn has_priority(&self) -> bool {
        self.order.has_priority
    }

    /// Sets whether commands may use promised keys. That includes those promised to others, or two
    /// moves in opposite directions would wait for each other.
    pub fn set_has_priority(&mut self, has_priority: bool) {
        self.order.has_priority = has_priority;
    }

    /// Restarts a client's command if the key with this hash, or else any of the shard, is promised.
    pub(super) fn give_way(&mut self, shard: u16, hash: Option<u32>) -> Result<(), Contended> {
        if self.core.keyspace.views()[usize::from(shard)].unsettled.is_promised(hash)
            && self.order.role != Role::Background
            && !self.order.has_priority
            && self.lock_timeout.is_some()
            && !is_broken("later commands overtake blocked clients")
        {
            probe::mark("a command gave way to a blocked client");
            self.order.refusal = Some(Refusal::Promised(shard, hash));
            return Err(Contended);
        }
        Ok(())
    }

    /// Whether [`Access::take_place`] has nothing to do for a key of this locked shard.
    #[inline(always)]
    pub(super) fn has_place(&self, shard: &mut Shard, hash: u32) -> bool {
        !self.is_behind()
            && shard.uses.note_quickly(hash, self.clock_ms)
            && !shard.view.unsettled.any()
    }

    /// Places a command that has just locked these keys after all earlier users of them. Without
    /// keys, it uses the whole shards.
    #[cold]
    pub(super) fn take_place(
        &mut self,
        mut shards: LockedShards<'e>,
        keys: &[Hint],
    ) -> Result<LockedShards<'e>, Contended> {
        let free = match keys {
            [] => shards.iter().try_for_each(|(number, _)| self.give_way(*number, None)),
            _ => keys.iter().try_for_each(|key| self.give_way(key.shard, Some(key.hash))),
        };
        if free.is_err() {
            self.order.has_its_place = false;
            self.return_locks(&mut shards, Keeping::Nothing);
            return Err(Contended);
        }
        if std::mem::take(&mut self.order.has_its_place) {
            self.order.reading_ms = if self.follows_clock() { self.clock_ms } else { 0 };
        } else if self.is_behind() && self.transaction.is_none() && self.order.role >= Role::Writer
        {
            self.advance();
            let has_read_clock = self.uses_clock.get() || self.order.has_read_expiry_clock.get();
            if self.order.role == Role::Command && (has_read_clock || !self.blocking) {
                probe::mark("a command restarted with its locks");
                self.stop_at_first_lock();
                self.order.has_its_place = true;
                self.order.refusal = Some(Refusal::Outdated);
                self.return_locks(&mut shards, Keeping::UntilReported);
                return Err(Contended);
            }
        }
        let latest_ms = self.core.command_clock.latest_ms();
        for key in keys {
            let place = shards.partition_point(|(number, _)| *number < key.shard);
            if !shards[place].1.uses.note(key.hash, self.clock_ms, latest_ms)
                && let Some(transaction) = &mut self.transaction
            {
                transaction.note_later_use(key);
            }
        }
        Ok(shards)
    }

    /// Sets what is asked before each write and commit. If it refuses, those fail with
    /// [`WriteError::Busy`].
    pub fn set_gate(&mut self, gate: Option<Gate<'e>>) {
        self.order.guards_writes =
            self.order.hides_writes || self.order.is_read_only || gate.is_some();
        self.order.gate = gate;
    }

    /// If the store [has a source](Access::has_source) now, changes of its databases fail with
    /// [`WriteError::Following`] for as long as it has one. Call it between commands.
    #[inline]
    pub fn leave_writes_to_source(&mut self) {
        if self.has_source() {
            self.order.is_read_only = true;
            self.order.guards_writes = true;
        }
    }

    /// Asks the gate before an effect that is no write.
    ///
    /// # Errors
    /// The command has to be admitted again.
    #[inline]
    pub fn pass_gate(&mut self) -> Result<(), WriteError> {
        let is_open = self.order.gate.as_mut().is_none_or(|gate| gate());
        if is_open { Ok(()) } else { Err(WriteError::Busy) }
    }

    /// Declares that any write may cause messages, so that none is visible before those are sent.
    /// Otherwise a write is hidden only from when the observer asks for it.
    pub fn hide_writes(&mut self) {
        self.order.hides_writes = true;
        self.order.guards_writes = true;
    }

    /// Keeps the lock of a changed shard until it is reported, and makes readers wait for it.
    pub(super) fn hide(&mut self, shard: u16) {
        if self.order.role >= Role::Writer && !is_broken("messages are sent after unlocking") {
            self.keeps = Keeping::UntilReported;
            self.order.hidden.push(Hidden::new(&self.core.keyspace.views()[usize::from(shard)]));
        }
    }

    /// Makes readers of these keys wait for the open transaction, if one of them has an expiry.
    /// Otherwise a client could see that time pass, and then a value from before a slow transaction
    /// for which it has not.
    pub fn make_readers_wait(&mut self, keys: &[Key<'_>]) {
        let views = self.core.keyspace.views();
        let view_of = |key: &Key<'_>| &*views[usize::from(key.shard)];
        let guard = &self.guard;
        let has_expiry = |key: &Key<'_>| {
            let space = view_of(key).space(key.space, guard);
            space
                .is_some_and(|it| it.index.find(key.hash, guard, |it| it.expiry_s() != 0).is_some())
        };
        if let Some(transaction) = &mut self.transaction
            && keys.iter().any(has_expiry)
        {
            transaction.hidden = keys.iter().map(view_of).map(Hidden::new).collect();
        }
    }

    /// Whether the last command has left changes or locks for the caller to report or release.
    #[inline(always)]
    pub fn has_unreported(&self) -> bool {
        self.has_changed() || self.keeps == Keeping::UntilReported
    }
}

impl Locked<'_, '_> {
    /// The time at which the command takes effect. Reading it only now saves a long command from
    /// repeating the work that precedes its lock.
    pub fn now_ms(&self) -> u64 {
        self.access.depend_on_clock();
        self.access.now_ms()
    }

    /// The same for [`Access::expiry_clock_ms`].
    pub fn expiry_clock_ms(&self) -> u64 {
        self.access.expiry_clock_ms()
    }

    /// To be called before the log is changed. `lowest_space` gives the first key space whose
    /// contents change, if any do.
    #[inline(always)]
    pub(super) fn begin_write(
        &mut self,
        lowest_space: impl FnOnce() -> Option<u16>,
    ) -> Result<(), WriteError> {
        probe::delay("before a write");
        if self.access.order.guards_writes { self.guard_write(lowest_space()) } else { Ok(()) }
    }

    #[cold]
    fn guard_write(&mut self, lowest_space: Option<u16>) -> Result<(), WriteError> {
        self.access.pass_gate()?;
        if self.access.order.is_read_only
            && self.access.has_source()
            && lowest_space.is_some_and(|space| space < self.core().reserved_space())
        {
            return Err(WriteError::Following);
        }
        if self.access.order.hides_writes {
            self.shards.iter().for_each(|(number, _)| self.access.hide(*number));
        }
        Ok(())
    }
}
