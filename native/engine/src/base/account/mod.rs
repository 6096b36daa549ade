//! The account of the memory that is neither index nor cache.
//!
//! An owner of such memory has a [`Charge`]. In each round of the budget, the caches shrink by the
//! sum of all charges. A long command asks before it allocates: see [`Work`]. So does background
//! work: see [`Charge::reserve`].

mod background;
mod gauge;
mod pressure;
mod promises;
#[cfg(test)]
mod tests;
mod work;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferric_io::platform::trim_memory;

pub(crate) use background::HeldRecord;
pub use background::NoMemory;
pub use gauge::FreeMemory;
use gauge::Gauge;
pub(crate) use pressure::Pressure;
pub use pressure::RESERVE_BYTES;
pub use work::{Refusable, Shortage, Waits, Work, grant, may_store, note_value, with_refusals};

/// A command or a buffer may take this much whatever the limits are, unless the process is about
/// to run out of memory.
pub const SMALL_WORK_BYTES: u64 = 4 << 20;
/// Less than this never waits. The reserve has room for that much in every thread.
const STEP_BYTES: u64 = 256 << 10;
/// How long small work waits for the last memory. Other small work frees it much sooner, and a
/// longer wait would keep the workers from the commands that need none.
const MAX_SMALL_WAIT: Duration = Duration::from_secs(1);
/// What the runtime leaves of the 128 MiB that a server needs beyond its budget.
const SLACK_BYTES: u64 = 24 << 20;
/// What writes need for the smallest budget, and for the buffers beside it.
const MIN_ROOM_BYTES: u64 = 22 << 20;
/// However large the indexes are, commands get this much, and the budget divided by the divisor.
const MIN_LIMIT_BYTES: u64 = 32 << 20;
const MIN_LIMIT_DIVISOR: u64 = 4;

/// What memory is charged for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Pending writes of transactions, their copy in the log, and the objects that they change.
    Writes,
    /// Replies that are being built.
    Replies,
    /// Intermediate results, such as the elements that a command copies out of pages.
    Copies,
    /// The values of running scripts.
    Scripts,
    /// Set aside for commands that are still growing.
    Reserved,
    /// Large working sets. They are in the caches, but cannot be evicted.
    Fetched,
    /// Objects that are being decoded.
    Decoding,
    /// The buffers of additional threads that seal or compact segments.
    Compaction,
    /// What background work reads or sends, such as parts of the archive and the cloud tier.
    Transfers,
    /// The copies of the store that exports read.
    Exports,
    /// The input, queued commands and unsent replies of connections.
    Clients,
    /// Search indexes, queries and cursors.
    Search,
    /// Scripts, libraries, interpreters and buffers that are kept for reuse, the buffers of
    /// replicas, and undelivered messages.
    Idle,
}

const PURPOSES: usize = Purpose::Idle as usize + 1;

impl Purpose {
    /// Those of a [`Work`], which are the first.
    const OF_WORK: [Purpose; 5] =
        [Purpose::Writes, Purpose::Replies, Purpose::Copies, Purpose::Scripts, Purpose::Reserved];
}

/// The charges of one store, in bytes.
pub struct Account {
    charged: [AtomicU64; PURPOSES],
    /// What the machine or container has beyond the runtime.
    available: u64,
    /// The last round's measurements: see [`Account::note_round`].
    budget: AtomicU64,
    fixed: AtomicU64,
    resident: AtomicU64,
    /// The charges that the caches have last given way to.
    settled: AtomicU64,
    start_round: OnceLock<Box<dyn Fn() + Send + Sync>>,
    gauge: OnceLock<Gauge>,
    queue: background::Queue,
    /// The sum of all [`HeldRecord`]s.
    held_record_bytes: AtomicU64,
    promises: promises::Promises,
    is_starved: AtomicBool,
    waits: AtomicU64,
    refusals: AtomicU64,
}

impl Account {
    pub(crate) fn new(budget: u64, available: Option<u64>) -> Arc<Account> {
        Arc::new(Account {
            charged: Default::default(),
            available: available.unwrap_or(u64::MAX),
            budget: budget.into(),
            fixed: 0.into(),
            resident: 0.into(),
            settled: 0.into(),
            start_round: OnceLock::new(),
            gauge: OnceLock::new(),
            queue: background::Queue::default(),
            held_record_bytes: AtomicU64::new(0),
            promises: promises::Promises::default(),
            is_starved: AtomicBool::new(false),
            waits: 0.into(),
            refusals: 0.into(),
        })
    }

    /// The sum of the charges for a purpose.
    pub fn bytes(&self, purpose: Purpose) -> u64 {
        self.charged[purpose as usize].load(Relaxed)
    }

    /// The budget of the last round, which gives way to the rest of the container.
    pub fn budget(&self) -> u64 {
        self.budget.load(Relaxed)
    }

    /// Sets the sum for a purpose whose one owner counts for itself, and has no [`Charge`].
    pub fn set(&self, purpose: Purpose, bytes: u64) {
        self.note_change(self.charged[purpose as usize].swap(bytes, Relaxed), bytes);
    }

    /// The memory of all running commands, without what they have fetched.
    pub fn work_bytes(&self) -> u64 {
        Purpose::OF_WORK.into_iter().map(|purpose| self.bytes(purpose)).sum()
    }

    /// What commands and clients may take together, once the caches have given way.
    pub fn limit(&self) -> u64 {
        let budget = self.budget.load(Relaxed);
        self.left_of(budget).max(budget / MIN_LIMIT_DIVISOR).max(MIN_LIMIT_BYTES)
    }

    /// What they can take before the machine or container runs out of memory.
    pub fn ceiling(&self) -> u64 {
        self.left_of(self.available).max(self.limit())
    }

    /// The memory that the machine or container has beyond a budget.
    pub(crate) fn beyond(&self, budget: u64) -> u64 {
        self.available.saturating_sub(budget)
    }

    /// The limit for a command whose largest value has this length. A single value may exceed the
    /// budget, and is copied several times on its way through a script and HTTP.
    pub fn limit_with(&self, largest_value: u64) -> u64 {
        const MAX_COPIES: u64 = 8;
        largest_value.saturating_mul(MAX_COPIES).min(self.ceiling()).max(self.limit())
    }

    /// The longest value that is accepted. A longer one could not be read back from the disk.
    pub fn max_value_bytes(&self) -> u64 {
        const COPIES_OF_A_READ: u64 = 3;
        // The ceiling varies with the log's buffers, so it only decides beside large indexes.
        (self.available.max(self.limit()) / COPIES_OF_A_READ).min(self.ceiling() / 2)
    }

    /// What the requests that are still arriving may take. The rest of the limit is for running them.
    pub fn input_share(&self) -> u64 {
        self.limit() / 4
    }

    /// The part of [`Account::input_share`] that the process has now. Within its reserve it has none,
    /// so large commands arrive one at a time.
    pub fn free_input_share(&self) -> u64 {
        if self.pressure(0) >= Pressure::Critical { 0 } else { self.input_share() }
    }

    /// Whether a request that holds `own` bytes of the charges of commands and clients must stop
    /// growing, because the process is about to run out of memory.
    pub fn is_crowded(&self, own: u64) -> bool {
        self.stops_request(0, self.has_others(own))
    }

    /// Whether even small work that holds `own` bytes must not take `more`. Work that is alone may,
    /// because no other could free memory for it.
    pub fn stops_small_work(&self, more: u64, own: u64) -> bool {
        self.has_others(own) && self.pressure(more) == Pressure::Exhausted
    }

    /// Whether the rest of the container leaves too little memory for the log, so that commands
    /// must not add data.
    #[inline]
    pub fn is_starved(&self) -> bool {
        self.is_starved.load(Relaxed)
    }

    /// Whether the commands of other threads still fit once a search query has taken `more` bytes,
    /// which lowers their limit.
    pub fn can_spare(&self, more: u64) -> bool {
        let allocated = self.work_bytes().saturating_sub(self.bytes(Purpose::Reserved));
        let others = allocated.saturating_sub(work::used_bytes());
        others <= self.limit().saturating_sub(more).max(MIN_LIMIT_BYTES)
    }

    /// The most that connections may hold without a charge, once they take `more` bytes. Those that
    /// are not `essential` leave commands their minimum. Near the process's limit, few are allowed.
    pub fn uncharged_limit(&self, more: u64, essential: bool) -> u64 {
        self.note_uncharged(more);
        let left = if self.keeps_reserve(more) { self.left_of(self.available) } else { 0 };
        match essential {
            true => left.max(MIN_LIMIT_BYTES),
            false => left.saturating_sub(MIN_LIMIT_BYTES).max(SMALL_WORK_BYTES),
        }
    }

    /// Whether the process can take `more` bytes without using its reserve.
    pub fn keeps_reserve(&self, more: u64) -> bool {
        self.pressure(more) < Pressure::Critical
    }

    /// Whether half of that reserve has been used.
    pub fn is_exhausted(&self) -> bool {
        self.pressure(0) == Pressure::Exhausted
    }

    /// How often a command has started again after waiting for memory.
    pub fn waits(&self) -> u64 {
        self.waits.load(Relaxed)
    }

    /// How many commands were refused for lack of memory.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Counts a refusal that no [`Work`] has caused.
    pub fn count_refusal(&self) {
        self.refusals.fetch_add(1, Relaxed);
    }

    /// Sets how a round of the budget is started early. Only the first call has an effect.
    pub(crate) fn on_growth(&self, start_round: Box<dyn Fn() + Send + Sync>) {
        let _ = self.start_round.set(start_round);
    }

    /// Sets how the process is measured. Only the first call has an effect.
    pub(crate) fn measure_with(&self, read_free: FreeMemory) {
        let _ = self.gauge.set(Gauge::new(read_free, trim_memory, self.budget.load(Relaxed)));
    }

    /// The bytes by which the caches have to shrink in this round.
    pub(crate) fn settle(&self) -> u64 {
        self.settled.store(self.total(), Relaxed);
        // The budget's overhead covers small amounts, which would only make the caches oscillate.
        let kept = [Purpose::Idle, Purpose::Exports, Purpose::Compaction];
        let others = self.transient() + kept.into_iter().map(|it| self.bytes(it)).sum::<u64>();
        others.saturating_sub(SMALL_WORK_BYTES) + self.bytes(Purpose::Search)
    }

    /// Records the store's own memory: what cannot be evicted, and all that is resident.
    pub(crate) fn note_round(&self, budget: u64, fixed: u64, resident: u64) {
        self.budget.store(budget, Relaxed);
        self.fixed.store(fixed, Relaxed);
        let before = self.resident.swap(resident, Relaxed);
        if let Some(gauge) = self.gauge.get() {
            gauge.note_change(before, resident);
            gauge.refresh();
        }
    }

    /// Decides [`Account::is_starved`] after a round that leaves `cached` bytes of records and
    /// objects. They and the requests count as room, so that the store's own load cannot starve it.
    pub(crate) fn note_room(&self, has_given_way: bool, cached: u64) {
        let is_short = |gauge: &Gauge| {
            gauge.last_free().saturating_add(cached + self.in_use()) < MIN_ROOM_BYTES
        };
        self.is_starved.store(has_given_way && self.gauge.get().is_some_and(is_short), Relaxed);
    }

    /// Whether `more` bytes can be allocated without evicting anything first.
    pub(crate) fn has_room_for(&self, more: u64) -> bool {
        let charged = self.total().saturating_sub(self.bytes(Purpose::Fetched));
        let needed = self.resident.load(Relaxed) + charged + more;
        needed <= self.budget.load(Relaxed).saturating_add(SLACK_BYTES / 2)
    }

    /// Whether this much freed heap memory justifies a trim, which takes long in a large heap.
    pub(crate) fn is_worth_trimming(&self, bytes: u64) -> bool {
        bytes > (self.budget.load(Relaxed) / 8).max(SMALL_WORK_BYTES)
    }

    /// Notes that the process has grown by bytes that have no charge.
    pub fn note_uncharged(&self, bytes: u64) {
        self.gauge.get().inspect(|gauge| gauge.note_change(0, bytes));
    }

    /// The pressure once `more` bytes have been allocated.
    pub(crate) fn pressure(&self, more: u64) -> Pressure {
        self.gauge.get().map_or(Pressure::Normal, |gauge| gauge.pressure(more))
    }

    fn total(&self) -> u64 {
        self.charged.iter().map(|bytes| bytes.load(Relaxed)).sum()
    }

    /// The charges that end with their requests or transfers.
    fn transient(&self) -> u64 {
        let others = [Purpose::Fetched, Purpose::Clients, Purpose::Transfers];
        self.work_bytes() + others.into_iter().map(|purpose| self.bytes(purpose)).sum::<u64>()
    }

    /// The part of them that has been allocated.
    fn in_use(&self) -> u64 {
        self.transient().saturating_sub(self.bytes(Purpose::Reserved))
    }

    fn has_others(&self, own: u64) -> bool {
        self.in_use().saturating_sub(own) > SMALL_WORK_BYTES
    }

    /// Applies [`Pressure::stops_request`] to a growth of `more` bytes. Below half of their limit,
    /// requests are not the cause of the pressure, and waiting for each other would never end.
    fn stops_request(&self, more: u64, has_others: bool) -> bool {
        let competes = has_others && self.in_use().saturating_add(more) > self.limit() / 2;
        self.pressure(more).stops_request(competes)
    }

    fn left_of(&self, memory: u64) -> u64 {
        memory.saturating_add(SLACK_BYTES).saturating_sub(self.fixed.load(Relaxed) + self.lasting())
    }

    /// The charges that lower the limit, instead of counting toward it.
    fn lasting(&self) -> u64 {
        self.bytes(Purpose::Search) + self.bytes(Purpose::Idle) + self.bytes(Purpose::Exports)
    }

    fn replace(&self, purpose: Purpose, old: u64, new: u64) {
        if old != new {
            let sum = self.charged[purpose as usize].fetch_add(new.wrapping_sub(old), Relaxed);
            debug_assert!(old <= sum, "a charge for {purpose:?} is part of their sum");
            self.note_change(old, new);
        }
    }

    fn note_change(&self, old: u64, new: u64) {
        if let Some(gauge) = self.gauge.get() {
            gauge.note_change(old, new);
        }
        if old < new {
            self.note_growth();
        }
    }

    fn note_growth(&self) {
        if self.total() > self.settled.load(Relaxed) + SMALL_WORK_BYTES
            && !self.has_room_for(SLACK_BYTES / 2)
            && let Some(start_round) = self.start_round.get()
        {
            start_round();
        }
    }
}

/// Memory that counts in an account until this is dropped.
pub struct Charge {
    purpose: Purpose,
    held: Option<(Arc<Account>, u64)>,
}

impl Charge {
    /// A charge of no bytes.
    pub const fn new(purpose: Purpose) -> Charge {
        Charge { purpose, held: None }
    }

    /// The bytes that are charged.
    pub fn bytes(&self) -> u64 {
        self.held.as_ref().map_or(0, |(_, bytes)| *bytes)
    }

    /// Notes `bytes` that its owner has got, but that are shared with others and so not charged.
    /// Returns whether the process is about to run out of memory, or would by receiving and encoding
    /// as much again.
    pub fn note_shared(&self, bytes: u64) -> bool {
        self.held.as_ref().is_some_and(|(account, _)| {
            account.note_uncharged(bytes);
            account.pressure(2 * bytes) == Pressure::Exhausted
        })
    }

    /// Changes the charge, whatever the limit. It moves to `account` if the store was reopened.
    pub fn set(&mut self, account: &Arc<Account>, bytes: u64) {
        match &mut self.held {
            Some((own, old)) if Arc::ptr_eq(own, account) => {
                own.replace(self.purpose, std::mem::replace(old, bytes), bytes);
            }
            _ => {
                account.replace(self.purpose, 0, bytes);
                *self = Charge { purpose: self.purpose, held: Some((Arc::clone(account), bytes)) };
            }
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if let Some((account, bytes)) = &self.held {
            account.replace(self.purpose, *bytes, 0);
        }
    }
}
