//! Keeps what a command has fetched in memory until the command has run.
//!
//! A command that meets a cold key stops, and runs again once the key has been fetched. If the key
//! could be evicted in between, the command might never finish. So its fetches add to a *working
//! set*, whose names, records and objects eviction passes over. They stay in the caches and count
//! toward their limits, so they displace other data.
//!
//! All working sets together get a share of the budget. Read-ahead takes only what is free of that,
//! and the fetches of commands [wait in turn](turns) when it is used up. A thread that blocks for
//! its fetch does not wait for a turn, because it may have reserved shards that the others need.
//! There are few such threads, and each keeps the data of one step.
//!
//! While nobody waits, a command's first fetch needs no turn if it is small. That spares a cold GET
//! the lock of the turns. Nobody waits for such a fetch either, so its end has to wake no one.

mod pins;
#[cfg(test)]
mod tests;
mod turns;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::sim;
use ferric_runtime::sync::Mutex;

use crate::base::account::{self, Account, Purpose, SMALL_WORK_BYTES};
use crate::keyspace::fetch::Waiter;
pub(crate) use pins::{KeyId, Pin, PinnedKeys};
use turns::{Charge, Turns};

/// Working sets get the memory for objects and records divided by this, and at least the minimum.
const LIMIT_DIVISOR: u64 = 4;
const MIN_LIMIT_BYTES: u64 = 1 << 20;
/// One fetch reads ahead at most the free part of that divided by this, to leave some for others.
const AHEAD_DIVISOR: u64 = 2;
/// Fetches without a turn take at most the limit divided by this, and each at most this many bytes.
const SMALL_DIVISOR: u64 = 8;
const MAX_SMALL_BYTES: u64 = 16 << 10;
/// A command that restarts this often for nothing but what it has already fetched is a bug. A few
/// such restarts happen when a read fails for a passing reason.
const MAX_FUTILE_RESTARTS: u32 = 16;

/// The form in which a key is fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Form {
    Name,
    Record,
    /// With the stamp of its chain.
    Object(u64),
}

/// One version of a key, in one form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Item {
    pub key: KeyId,
    pub address: u64,
    pub form: Form,
}

impl Item {
    fn pin(self) -> Pin {
        match self.form {
            Form::Name => Pin::Name(self.key),
            Form::Record | Form::Object(_) => Pin::Value(self.key),
        }
    }
}

/// An item that a fetch brings into memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub item: Item,
    /// About the memory that it takes.
    pub bytes: u64,
    /// It is for a later command, which fetches it itself if it is gone by then.
    pub is_ahead: bool,
}

/// The data that one command has fetched, which stays in memory until this is dropped. See
/// [`Access::take_missing_into`](crate::Access::take_missing_into).
#[derive(Debug, Default)]
pub struct WorkingSet(Option<Arc<Holder>>);

impl WorkingSet {
    /// Whether nothing has been fetched into it.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The bytes with which it counts in the memory account; 0 unless it is large.
    pub fn charged_bytes(&self) -> u64 {
        let Some(holder) = &self.0 else { return 0 };
        holder.progress.lock().excess.as_ref().map_or(0, |excess| excess.charge.bytes())
    }

    /// Its state in a store. What it held of another store is released.
    pub(crate) fn holder(&mut self, sets: &Arc<WorkingSets>) -> Arc<Holder> {
        self.0.take_if(|holder| !Arc::ptr_eq(&holder.sets, sets));
        Arc::clone(self.0.get_or_insert_with(|| {
            let number = sets.next_number.fetch_add(1, Ordering::Relaxed);
            Arc::new(Holder { sets: Arc::clone(sets), number, progress: Mutex::default() })
        }))
    }
}

/// A working set, shared with its fetches until they have completed.
pub(crate) struct Holder {
    sets: Arc<WorkingSets>,
    /// Older sets have lower numbers.
    number: u64,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// What the command itself has asked for. Each has a pin.
    needed: HashSet<Item>,
    fetches_in_flight: u32,
    futile_restarts: u32,
    needed_bytes: u64,
    excess: Option<Box<Excess>>,
    /// Its part of [`WorkingSets::small_bytes`].
    small_bytes: u64,
    /// It has an account in [`Turns`].
    has_account: bool,
}

/// What a command has asked for beyond [`SMALL_WORK_BYTES`].
struct Excess {
    /// By key, because an object takes the place of its record.
    sizes: HashMap<KeyId, u64>,
    total: u64,
    /// One value may have any size, and is not charged.
    largest: u64,
    charge: account::Charge,
}

impl Progress {
    fn count(&mut self, key: KeyId, bytes: u64, account: &Arc<Account>) {
        self.needed_bytes += bytes;
        if self.needed_bytes <= SMALL_WORK_BYTES {
            return;
        }
        let excess = self.excess.get_or_insert_with(|| {
            let charge = account::Charge::new(Purpose::Fetched);
            Box::new(Excess { sizes: HashMap::default(), total: 0, largest: 0, charge })
        });
        let size = excess.sizes.entry(key).or_default();
        excess.total += bytes.saturating_sub(*size);
        *size = bytes.max(*size);
        excess.largest = excess.largest.max(bytes);
        excess.charge.set(account, excess.total - excess.largest);
    }
}

impl std::fmt::Debug for Holder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Holder").field("number", &self.number).finish_non_exhaustive()
    }
}

impl Holder {
    /// Adds items whose fetch starts now. Returns the waiter for that fetch.
    pub(crate) fn add_at_once(self: Arc<Self>, wanted: &[Wanted], waiter: Waiter) -> Waiter {
        if let Some(charge) = self.pin(wanted) {
            self.sets.change(|turns| turns.add_unqueued(self.number, charge));
        }
        self.until_fetched(waiter)
    }

    /// Adds items, and calls `fetch` with the waiter for them when their turn has come.
    pub(crate) fn add_in_turn(
        self: Arc<Self>,
        wanted: &[Wanted],
        waiter: Waiter,
        fetch: impl FnOnce(Waiter) + Send + 'static,
    ) {
        let Some(charge) = self.pin(wanted) else { return fetch(self.until_fetched(waiter)) };
        let (sets, number) = (Arc::clone(&self.sets), self.number);
        let waiter = self.until_fetched(waiter);
        sets.change(|turns| turns.enqueue(number, charge, Box::new(move || fetch(waiter))));
        if sets.free_bytes.load(Ordering::Relaxed) == 0 && sets.turns.lock().is_waiting(number) {
            sets.waits.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn until_fetched(self: Arc<Self>, waiter: Waiter) -> Waiter {
        Box::new(move || {
            self.progress.lock().fetches_in_flight -= 1;
            // Before the command runs, so that the set is released as soon as that is done.
            drop(self);
            waiter();
        })
    }

    /// Returns what has to be added to the set's account, unless the fetch counts as small.
    fn pin(&self, wanted: &[Wanted]) -> Option<Charge> {
        let (mut progress, mut charge) = (self.progress.lock(), Charge::default());
        let known = progress.needed.len();
        for &Wanted { item, bytes, is_ahead } in wanted {
            if is_ahead {
                charge.ahead_bytes += bytes;
                charge.ahead.push(item.pin());
            } else if progress.needed.insert(item) {
                charge.needed_bytes += bytes;
                progress.count(item.key, bytes, &self.sets.account);
            } else {
                continue;
            }
            self.sets.pins.add(item.pin());
        }
        // A command that is woken for another reason repeats a fetch that is still in flight.
        let is_futile = progress.needed.len() == known
            && progress.fetches_in_flight == 0
            && wanted.iter().any(|it| !it.is_ahead);
        progress.fetches_in_flight += 1;
        progress.futile_restarts = progress.futile_restarts.saturating_add(is_futile.into());
        let has_stalled = is_futile && progress.futile_restarts == MAX_FUTILE_RESTARTS;
        let is_small = known == 0
            && !progress.has_account
            && charge.ahead.is_empty()
            && self.sets.try_add_small(charge.needed_bytes);
        if is_small {
            progress.small_bytes += charge.needed_bytes;
        } else {
            progress.has_account = true;
        }
        drop(progress);
        if has_stalled {
            self.sets.report_stall(wanted[0].item);
        }
        (!is_small).then_some(charge)
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        let (sets, number) = (&self.sets, self.number);
        let Progress { needed, small_bytes, has_account, .. } =
            std::mem::take(&mut *self.progress.lock());
        needed.into_iter().for_each(|item| sets.pins.remove(item.pin()));
        sets.small_bytes.fetch_sub(small_bytes, Ordering::Relaxed);
        if !has_account {
            return;
        }
        sets.change(|turns| turns.remove(number).into_iter().for_each(|it| sets.pins.remove(it)));
    }
}

/// The working sets of a store.
pub(crate) struct WorkingSets {
    pub pins: PinnedKeys,
    account: Arc<Account>,
    /// May be locked while shards are.
    turns: Mutex<Turns>,
    limit: AtomicU64,
    /// A copy of [`Turns::free_bytes`].
    free_bytes: AtomicU64,
    /// The bytes that were fetched without a turn.
    small_bytes: AtomicU64,
    next_number: AtomicU64,
    /// Fetches that had to wait for their turn.
    pub waits: AtomicU64,
    /// Commands that have reached [`MAX_FUTILE_RESTARTS`].
    pub stalls: AtomicU64,
}

fn limit_for(capacity: u64) -> u64 {
    (capacity / LIMIT_DIVISOR).max(MIN_LIMIT_BYTES)
}

impl WorkingSets {
    /// For a store with `capacity` bytes of memory for objects and records.
    pub(crate) fn new(capacity: u64, account: Arc<Account>) -> Arc<WorkingSets> {
        Arc::new(WorkingSets {
            pins: PinnedKeys::default(),
            account,
            turns: Mutex::default(),
            limit: limit_for(capacity).into(),
            free_bytes: limit_for(capacity).into(),
            small_bytes: AtomicU64::new(0),
            next_number: AtomicU64::new(0),
            waits: AtomicU64::new(0),
            stalls: AtomicU64::new(0),
        })
    }

    /// The bytes that a fetch may read ahead now.
    pub(crate) fn read_ahead_bytes(&self) -> u64 {
        let small = self.small_bytes.load(Ordering::Relaxed);
        self.free_bytes.load(Ordering::Relaxed).saturating_sub(small) / AHEAD_DIVISOR
    }

    fn try_add_small(&self, bytes: u64) -> bool {
        let share = self.limit.load(Ordering::Relaxed) / SMALL_DIVISOR;
        let max = share.min(self.free_bytes.load(Ordering::Relaxed));
        let add = |total: u64| Some(total + bytes).filter(|total| *total <= max);
        bytes <= MAX_SMALL_BYTES
            && self.small_bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }

    /// About the memory of all working sets.
    pub(crate) fn bytes(&self) -> u64 {
        self.turns.lock().held_bytes() + self.small_bytes.load(Ordering::Relaxed)
    }

    /// To be called in each round of the budget.
    pub(crate) fn round(&self, capacity: u64) {
        // After `stop`, the limit stays lifted.
        let unless_lifted = |old| (old != u64::MAX).then(|| limit_for(capacity));
        let _ = self.limit.try_update(Ordering::Relaxed, Ordering::Relaxed, unless_lifted);
        self.change(|turns| turns.next_round().into_iter().for_each(|it| self.pins.remove(it)));
    }

    /// Starts all fetches at once from now on, because the store is closing.
    pub(crate) fn stop(&self) {
        self.limit.store(u64::MAX, Ordering::Relaxed);
        self.change(|_| {});
    }

    /// Changes the accounts, and starts the fetches whose turn has come.
    fn change(&self, change: impl FnOnce(&mut Turns)) {
        let mut turns = self.turns.lock();
        change(&mut turns);
        let limit = self.limit.load(Ordering::Relaxed);
        let admitted = turns.admit(limit.saturating_sub(self.small_bytes.load(Ordering::Relaxed)));
        self.free_bytes.store(turns.free_bytes(limit), Ordering::Relaxed);
        drop(turns);
        admitted.into_iter().for_each(|start| start());
    }

    #[cold]
    fn report_stall(&self, item: Item) {
        assert!(!sim::is_active(), "a command makes no progress: it keeps fetching {item:?}");
        // Such a command is likely to be sent again, so the log gets ever fewer lines.
        let count = self.stalls.fetch_add(1, Ordering::Relaxed) + 1;
        if count.is_power_of_two() {
            ::log::error!(
                "a command has restarted {MAX_FUTILE_RESTARTS} times for data that it had already \
                 fetched (address {:#x}; {count} such commands so far). Unless reads of the disk \
                 are failing, please report this as a bug",
                item.address
            );
        }
    }
}
