//! Memory for background work, which can wait because it holds no lock that a command needs.
//!
//! Large buffers are granted one at a time, in order. The first in the queue is charged while it
//! waits, so the caches shrink and large commands stand back until its memory is free. Small ones
//! wait only while the process is about to run out of memory.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_runtime::sync::Mutex;
use ferric_runtime::{thread, time};

use super::{
    Account, Charge, MAX_SMALL_WAIT, Purpose, RESERVE_BYTES, SMALL_WORK_BYTES, STEP_BYTES,
};

/// A buffer takes the budget divided by this, within the two limits.
const BUFFER_DIVISOR: u64 = 32;
const MIN_BUFFER_BYTES: u64 = 1 << 20;
const MAX_BUFFER_BYTES: u64 = 16 << 20;
/// For this long, the buffers that were granted earlier may not have been filled yet.
const FILL_TIME: Duration = Duration::from_secs(1);
/// After this wait, a buffer may take half of the reserve, and is denied if that is too little.
const MAX_WAIT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Measuring the free memory reads files.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Background work has not got its memory, and has to try again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the machine or container does not have {} MiB of free memory", .0.div_ceil(1 << 20))]
pub struct NoMemory(u64);

impl From<NoMemory> for std::io::Error {
    fn from(error: NoMemory) -> std::io::Error {
        std::io::Error::other(error)
    }
}

/// The tickets of the threads that wait, in ascending order. Each thread has at most one.
#[derive(Default)]
pub(super) struct Queue(Mutex<VecDeque<u64>>);

/// A place in the queue, until it is dropped.
struct Ticket<'q> {
    queue: &'q Queue,
    number: u64,
}

impl Queue {
    fn join(&self) -> Ticket<'_> {
        let mut tickets = self.0.lock();
        let number = tickets.back().map_or(0, |last| last + 1);
        tickets.push_back(number);
        Ticket { queue: self, number }
    }
}

impl Ticket<'_> {
    fn is_first(&self) -> bool {
        self.queue.0.lock().front() == Some(&self.number)
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        self.queue.0.lock().retain(|number| *number != self.number);
    }
}

impl Account {
    /// The size of a buffer whose size background work is free to choose.
    pub fn buffer_bytes(&self) -> u64 {
        (self.budget() / BUFFER_DIVISOR).clamp(MIN_BUFFER_BYTES, MAX_BUFFER_BYTES)
    }

    /// A check for background work that can only estimate its memory, to call as it grows. It fails
    /// for good once the process lacks its reserve and the `later` bytes that the work still needs.
    pub fn growth_check(self: &Arc<Self>, later: u64) -> impl Fn() -> Result<(), String> + use<> {
        let account = Arc::clone(self);
        let checked_at = Mutex::new(None);
        let has_failed = AtomicBool::new(false);
        move || {
            let mut checked_at = checked_at.lock();
            if checked_at.is_none_or(|at| time::since(at) >= CHECK_INTERVAL) {
                *checked_at = Some(time::now());
                has_failed.fetch_or(!account.has_free(later, RESERVE_BYTES), Relaxed);
            }
            match has_failed.load(Relaxed) {
                true => Err("the machine or container does not have enough free memory".into()),
                false => Ok(()),
            }
        }
    }

    /// Delays work that holds `own` bytes until it may take a small buffer of `more`. That is never
    /// denied, because commands may depend on the work. The caller must hold no lock and no epoch.
    pub(crate) fn await_small_buffer(&self, more: u64, own: u64) {
        let mut waited = Duration::ZERO;
        while more >= STEP_BYTES && waited < MAX_SMALL_WAIT && self.stops_small_work(more, own) {
            thread::sleep(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
    }

    /// Whether the process can take `more` bytes, and still has `reserve` left.
    fn has_free(&self, more: u64, reserve: u64) -> bool {
        self.gauge.get().is_none_or(|gauge| gauge.free_before(more) >= more.saturating_add(reserve))
    }
}

/// The memory of a long record that a reader of the log keeps until its peer has taken it. That
/// may be never, so all such records together get only a quarter of the budget.
pub(crate) struct HeldRecord {
    account: Arc<Account>,
    bytes: u64,
    charge: Charge,
}

impl HeldRecord {
    /// Like [`Charge::reserve`]. The caller must hold no other, or two could wait for each other.
    ///
    /// # Errors
    /// Other records have taken the share, or the memory has not become free in time.
    pub(crate) fn reserve(
        account: &Arc<Account>,
        bytes: u64,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<HeldRecord, NoMemory> {
        let add = |held| (held == 0 || held + bytes <= account.budget() / 4).then(|| held + bytes);
        if account.held_record_bytes.try_update(Relaxed, Relaxed, add).is_err() {
            thread::sleep(POLL_INTERVAL);
            return Err(NoMemory(bytes));
        }
        let charge = Charge::new(Purpose::Transfers);
        let mut record = HeldRecord { account: Arc::clone(account), bytes, charge };
        record.charge.reserve(account, bytes, is_cancelled)?;
        Ok(record)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for HeldRecord {
    fn drop(&mut self) {
        self.account.held_record_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

impl Charge {
    /// Raises the charge to at least `bytes`, and waits until the process has that memory. The
    /// caller must hold no lock and no epoch.
    ///
    /// # Errors
    /// The memory has not become free in time, or the wait was cancelled. The charge is unchanged.
    pub fn reserve(
        &mut self,
        account: &Arc<Account>,
        bytes: u64,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), NoMemory> {
        let before = self.bytes();
        let more = bytes.saturating_sub(before);
        if more <= SMALL_WORK_BYTES {
            account.await_small_buffer(more, before);
            self.set(account, before + more);
            return Ok(());
        }
        let ticket = account.queue.join();
        while !ticket.is_first() {
            if is_cancelled() {
                return Err(NoMemory(more));
            }
            thread::sleep(POLL_INTERVAL);
        }
        let earlier = account.bytes(Purpose::Transfers);
        self.set(account, bytes);
        let mut waited = Duration::ZERO;
        while waited < MAX_WAIT && !is_cancelled() {
            let unfilled = if waited < FILL_TIME { earlier } else { 0 };
            if account.has_free(more + unfilled, RESERVE_BYTES) {
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
            waited += POLL_INTERVAL;
        }
        if waited >= MAX_WAIT && account.has_free(more, RESERVE_BYTES / 2) {
            return Ok(());
        }
        self.set(account, before);
        Err(NoMemory(more))
    }
}
