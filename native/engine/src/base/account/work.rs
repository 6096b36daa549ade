//! The memory of the long command that a thread is running.
//!
//! Code that is about to allocate calls [`grant`]. It holds locks, so it cannot wait there. If the
//! answer is no, the command ends without an effect, as for a cold key, and its executor waits and
//! runs it again, or refuses it.
//!
//! The state belongs to the thread, because the encoder and Lua's allocator know nothing of the
//! store, and short commands should not pay for carrying it.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use ferric_io::platform::trim_memory;
use ferric_runtime::{thread, time, watchdog};

use super::{Account, MAX_SMALL_WAIT, Purpose, SMALL_WORK_BYTES, STEP_BYTES};

/// A command that starts again gets this many times what it had reached, so that the repeated work
/// is a fraction of the whole.
const GROWTH_FACTOR: u64 = 3;
/// About this many thirds of a transaction's charge for writes are allocated by its commit.
const COMMIT_THIRDS: u64 = 2;
/// After this many waits for the caches, a command goes ahead whether they have shrunk or not.
const MAX_EVICTIONS: u32 = 8;
/// After this many reservations that others have outgrown, a command is refused. Each costs a run.
const MAX_RESERVATIONS: u32 = 16;
/// How often a command starts again because it and others have exhausted the process's memory.
const MAX_EXHAUSTIONS: u32 = 3;
/// How long a command waits for others in all, and how much of that for clients to read.
const MAX_WAIT: Duration = Duration::from_secs(10);
const MAX_WAIT_FOR_CLIENTS: Duration = Duration::from_secs(1);
/// A command loses its reservation if it still waits for locks this long after its first timeout.
/// It cannot use the memory, and others would be refused for it.
const MAX_IDLE_RESERVATION: Duration = Duration::from_secs(1);
/// A command that waits for clients gives its thread to the next one this long after it was queued.
const MAX_TURN: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

thread_local!(static RUNNING: RefCell<Option<State>> = const { RefCell::new(None) });

/// Why memory was not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The caches or other requests have it. The command can run again after [`Work::wait`].
    Temporary,
    /// Other requests have held it for too long.
    Crowded,
    /// The command alone exceeds the limit.
    TooLarge,
}

/// Which requests for memory may be denied. The others are charged in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusable {
    /// None, because the command may have had an effect.
    Nothing,
    /// Copies and reservations, which precede a command's write and make it fail.
    Copies,
    /// All, because the caller can discard what the command has done.
    Everything,
}

struct State {
    account: Arc<Account>,
    /// The charges for [`Purpose::OF_WORK`]: the peak of each in this attempt.
    parts: [u64; Purpose::OF_WORK.len()],
    /// What each was last granted, which is below the peak after a buffer was freed.
    held: [u64; Purpose::OF_WORK.len()],
    /// What the command holds through other charges: its input, and its working set.
    queued: u64,
    fetched: u64,
    largest_value: u64,
    refusable: Refusable,
    /// Once set, it stays for the rest of the attempt.
    shortage: Option<Shortage>,
    /// The sum of the parts that was denied.
    wanted: u64,
    /// [`Account::lasting`] when the attempt began.
    lasting: u64,
    /// See [`Work::note_queue_time`].
    queue_time: Duration,
    /// When its last wait ended, if it was small then.
    small_restart: Option<Instant>,
    waits: Waits,
}

/// How a command has waited for memory so far. It must outlast the command's other waits, such as
/// for a lock. Otherwise two transactions could make each other start again for ever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    waited: Duration,
    /// The part of it in which the command was small.
    waited_small: Duration,
    evictions: u32,
    exhaustions: u32,
    /// The bytes that it has last reserved.
    reserved: u64,
    /// Its first lock timeout since then.
    blocked_at: Option<Instant>,
    /// Set while its wait is interrupted: the bytes that it wants, and its largest value.
    interrupted: Option<(u64, u64)>,
}

/// Makes [`grant`] charge an account, until this is dropped.
pub struct Work(PhantomData<*const ()>);

impl Work {
    /// Begins a command whose `queued` bytes of input are already charged to its client.
    pub fn begin(account: &Arc<Account>, queued: u64) -> Work {
        let outer = RUNNING.replace(Some(State {
            account: Arc::clone(account),
            parts: Default::default(),
            held: Default::default(),
            queued,
            fetched: 0,
            largest_value: 0,
            refusable: Refusable::Nothing,
            shortage: None,
            wanted: 0,
            lasting: account.lasting(),
            queue_time: Duration::ZERO,
            small_restart: None,
            waits: Waits::default(),
        }));
        debug_assert!(outer.is_none(), "a thread runs one long command at a time");
        Work(PhantomData)
    }

    /// What [`Work::resume`] needs if the command stops, unless it has never waited.
    pub fn waits(&self) -> Option<Waits> {
        with_state(|state| state.waits).filter(|waits| *waits != Waits::default())
    }

    /// Continues a command that has stopped, with as much of its reservation as others have left.
    /// Then the caller must let the caches shrink.
    pub fn resume(&mut self, waits: Waits) {
        with_state(|state| {
            state.waits = waits;
            state.set(Purpose::Reserved, waits.reserved.min(state.share()));
        });
    }

    /// Whether [`Work::wait`] has to continue before the next attempt.
    pub fn is_waiting(&self) -> bool {
        with_state(|state| state.waits.interrupted.is_some()).unwrap_or(false)
    }

    /// Notes how long the command has waited for its thread. That counts toward its wait for memory.
    /// Otherwise each of many would block a thread for the full time, and delay all behind it.
    pub fn note_queue_time(&mut self, time: Duration) {
        with_state(|state| state.queue_time = time);
    }

    /// Notes that the attempt has ended because others have its keys.
    pub fn note_lock_timeout(&mut self) {
        with_state(|State { waits, .. }| {
            if waits.reserved > 0
                && time::since(*waits.blocked_at.get_or_insert_with(time::now))
                    >= MAX_IDLE_RESERVATION
            {
                waits.reserved = 0;
            }
        });
    }

    /// Why the running attempt was denied memory, if it was.
    pub fn shortage(&self) -> Option<Shortage> {
        with_state(|state| state.shortage).flatten()
    }

    /// Reserves memory for another attempt, when others have released enough. Then the caller must
    /// let the caches shrink. It must hold no lock.
    ///
    /// Returns false if the command has to queue for a thread again, and then continue to wait. It
    /// keeps its thread while other commands hold memory, because those end by themselves.
    pub fn wait(&mut self) -> bool {
        let mut turn = with_state(State::begin_wait).unwrap_or_default();
        while with_state(State::reserve) == Some(false) {
            if turn >= MAX_TURN && with_state(State::interrupt_wait) == Some(true) {
                return false;
            }
            thread::sleep(POLL_INTERVAL);
            turn += POLL_INTERVAL;
        }
        true
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        let Some(mut state) = RUNNING.take() else { return };
        if matches!(state.shortage, Some(Shortage::Crowded | Shortage::TooLarge)) {
            state.account.count_refusal();
        }
        state.release();
    }
}

/// Whether the running command may hold `bytes` in all for a purpose of [`Work`], or in its working
/// set for [`Purpose::Fetched`]. Always true outside a [`Work`].
#[inline]
pub fn grant(purpose: Purpose, bytes: u64) -> bool {
    bytes < STEP_BYTES || grant_much(purpose, bytes)
}

#[cold]
fn grant_much(purpose: Purpose, bytes: u64) -> bool {
    // A command that builds something large comes here at each step.
    watchdog::progress();
    with_state(|state| state.grant(purpose, bytes)).unwrap_or(true)
}

/// Notes that the running command handles one value of this length: see [`Account::limit_with`].
#[inline]
pub fn note_value(len: usize) {
    if len as u64 > SMALL_WORK_BYTES {
        with_state(|state| state.largest_value = state.largest_value.max(len as u64));
    }
}

/// Whether a value may grow to this size: see [`Account::max_value_bytes`]. Always true outside a
/// [`Work`].
pub fn may_store(bytes: u64) -> bool {
    let fits = with_state(|state| bytes <= state.account.max_value_bytes()).unwrap_or(true);
    if !fits {
        with_state(|state| state.account.count_refusal());
    }
    fits
}

/// Runs part of a command, and returns with its result why it was denied memory, if it was.
pub fn with_refusals<R>(refusable: Refusable, run: impl FnOnce() -> R) -> (R, Option<Shortage>) {
    let outer = with_state(|state| std::mem::replace(&mut state.refusable, refusable));
    let result = run();
    let shortage = with_state(|state| {
        state.refusable = outer?;
        state.shortage
    });
    (result, shortage.flatten())
}

/// What the running command has been granted, without its reservation.
pub(super) fn used_bytes() -> u64 {
    with_state(|state| state.used()).unwrap_or(0)
}

fn with_state<R>(act: impl FnOnce(&mut State) -> R) -> Option<R> {
    RUNNING.with_borrow_mut(|state| state.as_mut().map(act))
}

impl State {
    fn grant(&mut self, purpose: Purpose, bytes: u64) -> bool {
        let may_refuse = match self.refusable {
            Refusable::Nothing => false,
            Refusable::Copies => matches!(purpose, Purpose::Copies | Purpose::Reserved),
            Refusable::Everything => true,
        };
        if may_refuse && self.shortage.is_some() {
            return false;
        }
        if purpose == Purpose::Fetched {
            self.fetched = bytes;
            let is_refused = may_refuse && self.used() >= self.own_limit();
            self.shortage = self.shortage.or(is_refused.then_some(Shortage::TooLarge));
            return !is_refused;
        }
        // Most calls then leave the shared account alone.
        let bytes = bytes.next_multiple_of(STEP_BYTES);
        let more = bytes.saturating_sub(self.parts[purpose as usize]);
        // Others may have taken what the command has freed, so growth counts below the peak too.
        let growth = bytes.saturating_sub(self.held[purpose as usize]);
        let reserved = match purpose {
            Purpose::Reserved => 0,
            _ => self.parts[Purpose::Reserved as usize],
        };
        if may_refuse && growth > 0 {
            if more > reserved {
                self.wanted = self.charged() + more - reserved;
                self.shortage = self.check(more - reserved);
            } else if more > 0 && self.has_lost_reservation(more) {
                self.wanted = self.used() + more;
                self.shortage = self.check(more);
            }
            self.shortage = self.shortage.or_else(|| self.check_process(more, growth));
            if self.shortage.is_some() {
                return false;
            }
        }
        if more > 0 {
            self.set(Purpose::Reserved, reserved.saturating_sub(more));
            self.set(purpose, bytes);
        } else if growth > 0 {
            self.account.note_change(0, growth);
        }
        self.held[purpose as usize] = bytes;
        true
    }

    /// Whether `more` reserved bytes have since gone to search queries or idle interpreters.
    fn has_lost_reservation(&self, more: u64) -> bool {
        self.account.lasting() > self.lasting + SMALL_WORK_BYTES
            && self.used() + more > self.share()
    }

    /// What keeps the charges from growing by `more` bytes, to `wanted`.
    fn check(&self, more: u64) -> Option<Shortage> {
        if self.wanted <= SMALL_WORK_BYTES {
            return None;
        }
        if self.wanted > self.own_limit() {
            return Some(Shortage::TooLarge);
        }
        if self.wanted > self.share() {
            let may_wait = self.waits.waited < MAX_WAIT && self.waits.evictions < MAX_RESERVATIONS;
            return Some(if may_wait { Shortage::Temporary } else { Shortage::Crowded });
        }
        let may_evict =
            self.waits.evictions < MAX_EVICTIONS && self.charged() < self.account.limit();
        (may_evict && !self.account.has_room_for(more)).then_some(Shortage::Temporary)
    }

    /// What keeps the process from taking `growth` bytes, of which `more` are not charged yet. They
    /// may be reserved and yet be gone, because clients' buffers and search queries grow without a
    /// reservation.
    fn check_process(&mut self, more: u64, growth: u64) -> Option<Shortage> {
        let wanted = self.used() + more;
        if wanted <= SMALL_WORK_BYTES {
            return self.check_small(wanted, growth);
        }
        // A command that is alone starts again once, because its locks and its epoch keep evicted
        // memory from being freed. After that it may go nearer to the limit.
        let may_gain = self.waits.exhaustions == 0 || self.account.has_others(self.own_bytes());
        // No measurement shows what only the commit will allocate: its lists, chains and records.
        let promised = self.held[Purpose::Writes as usize] / 3 * COMMIT_THIRDS;
        if !self.account.stops_request(growth + promised, may_gain) {
            return None;
        }
        self.wanted = self.wanted.max(wanted);
        self.waits.exhaustions += 1;
        let may_wait = self.waits.exhaustions <= MAX_EXHAUSTIONS;
        Some(if may_wait { Shortage::Temporary } else { Shortage::Crowded })
    }

    /// [`State::check_process`] for a command that has reached only `wanted` bytes.
    fn check_small(&mut self, wanted: u64, growth: u64) -> Option<Shortage> {
        if !self.account.stops_small_work(growth, self.own_bytes()) {
            return None;
        }
        self.wanted = wanted;
        let may_wait = self.waits.waited_small < MAX_SMALL_WAIT;
        Some(if may_wait { Shortage::Temporary } else { Shortage::Crowded })
    }

    /// All that it holds, also through other charges.
    fn own_bytes(&self) -> u64 {
        self.used() + self.queued + self.fetched
    }

    /// What its parts may take if nothing else is charged.
    fn own_limit(&self) -> u64 {
        self.account.limit_with(self.largest_value).saturating_sub(self.queued + self.fetched)
    }

    /// What they may take beside the others' charges.
    fn share(&self) -> u64 {
        let account = &self.account;
        let own = self.queued + self.fetched;
        let others = account.transient().saturating_sub(self.charged() + own);
        // A client that never reads must not stop the others, while the machine has the memory.
        let ignored = match self.waits.waited < MAX_WAIT_FOR_CLIENTS {
            true => 0,
            false => account.bytes(Purpose::Clients).saturating_sub(self.queued),
        };
        let others = others.saturating_sub(SMALL_WORK_BYTES);
        let within_limit = self.own_limit().saturating_sub(others.saturating_sub(ignored));
        within_limit.min(account.ceiling().saturating_sub(others + own))
    }

    /// Frees what the command holds, and returns how long it was queued.
    fn begin_wait(&mut self) -> Duration {
        match self.waits.interrupted.take() {
            Some(wanted) => (self.wanted, self.largest_value) = wanted,
            None => _ = self.account.waits.fetch_add(1, Relaxed),
        }
        let queue_time = std::mem::take(&mut self.queue_time);
        self.waits.waited += queue_time;
        // Commands that keep stopping each other find room whenever they look, and hardly sleep.
        let lost_time = self.small_restart.take().map_or(Duration::ZERO, time::since);
        if self.wanted <= SMALL_WORK_BYTES {
            self.waits.waited_small += queue_time + lost_time;
        }
        self.release();
        queue_time
    }

    /// False if the command should keep its thread.
    fn interrupt_wait(&mut self) -> bool {
        if self.account.work_bytes() > 0 {
            return false;
        }
        // `reserve` has counted a sleep that does not take place.
        self.waits.waited -= POLL_INTERVAL;
        if self.wanted <= SMALL_WORK_BYTES {
            self.waits.waited_small -= POLL_INTERVAL;
        }
        self.waits.interrupted = Some((self.wanted, self.largest_value));
        true
    }

    /// False if the command has to wait longer.
    fn reserve(&mut self) -> bool {
        let share = self.share();
        if self.wanted <= SMALL_WORK_BYTES {
            // Only the process has stopped it. Waiting for twice as much bounds its reruns.
            let is_stopped = self.account.stops_small_work(2 * self.wanted, self.own_bytes());
            self.waits.waited_small += POLL_INTERVAL;
            if is_stopped && self.waits.waited_small < MAX_SMALL_WAIT {
                self.waits.waited += POLL_INTERVAL;
                return false;
            }
            self.set(Purpose::Reserved, self.waits.reserved.min(share));
            self.small_restart = Some(time::now());
        } else if self.wanted <= share {
            let ample = (self.wanted * GROWTH_FACTOR).min(share).min(self.account.limit());
            self.waits.reserved = ample.max(self.wanted);
            self.set(Purpose::Reserved, self.waits.reserved);
            self.waits.blocked_at = None;
            self.waits.evictions += 1;
        } else if self.waits.waited < MAX_WAIT && self.wanted <= self.own_limit() {
            self.waits.waited += POLL_INTERVAL;
            return false;
        }
        // Each attempt counts as a wait, which bounds their number.
        self.waits.waited += POLL_INTERVAL * self.waits.evictions.max(1);
        self.lasting = self.account.lasting();
        self.shortage = None;
        true
    }

    fn release(&mut self) {
        // The allocator would keep what was freed, while the caches grow back into its place.
        if self.account.is_worth_trimming(self.used()) {
            trim_memory();
        }
        Purpose::OF_WORK.into_iter().for_each(|purpose| self.set(purpose, 0));
    }

    fn charged(&self) -> u64 {
        self.parts.iter().sum()
    }

    fn used(&self) -> u64 {
        self.charged() - self.parts[Purpose::Reserved as usize]
    }

    fn set(&mut self, purpose: Purpose, bytes: u64) {
        let old = std::mem::replace(&mut self.parts[purpose as usize], bytes);
        self.held[purpose as usize] = bytes;
        self.account.replace(purpose, old, bytes);
    }
}
