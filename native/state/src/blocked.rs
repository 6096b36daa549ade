//! Clients blocked on keys: BLPOP and similar commands.
//!
//! A command that finds no data registers its client under its keys while their shards are locked,
//! so that no change is missed. A client that changes such a key runs the blocked commands in
//! arrival order, right after its own command, and stores their replies with the waiters. If a
//! command cannot run there (a key is only on disk), its client is woken to rerun it, and then
//! serves the next ones. Until all that is done the key is [`Ready`], which keeps later commands
//! from it. A woken client that does not run in time loses its keys to the next ones.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ferric_commands::BlockRequest;
use ferric_commands::context::TimeoutReply;
use ferric_commands::table::{CommandEntry, keys_of};
use ferric_engine::{Label, Lsn, Promise};
use ferric_resp::Protocol;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use ferric_values::Kind;

use crate::base::clock::{steady_ms, wall_clock_us};
use crate::base::job::Waker;
use crate::base::key_table::KeyTable;
use crate::base::sparse::Sparse;
use crate::base::striped::Striped;
use crate::clients::Client;
use crate::transactions::Queued;

/// How long a key is kept for a woken client that does not try its command, as when it reads no
/// replies. A command that waits for a lock tries once a second.
const MAX_HAND_OVER: Duration = Duration::from_secs(3);

/// A key that has changed, and whose blocked clients have yet to be served.
pub struct Ready {
    pub db: u16,
    pub key: Box<[u8]>,
    /// The last of them that has had its turn.
    pub after: Option<Ticket>,
    pub promise: Promise,
    /// For the key to which a woken client moves its element.
    pub destination: Option<Promise>,
}

impl Ready {
    /// Gives the woken client more time. False if later commands may have used the key by now.
    pub fn renew(&self) -> bool {
        self.destination.iter().for_each(|promise| _ = promise.limit_to(MAX_HAND_OVER));
        self.promise.limit_to(MAX_HAND_OVER)
    }

    /// The same key, for the clients after this one.
    pub fn after(self, waiter: &Waiter) -> Ready {
        Ready { after: Some(waiter.ticket), destination: None, ..self }
    }
}

/// How a wait ended.
#[derive(Debug)]
pub enum WakeReason {
    /// The command ran. Its reply may be sent once the log is durable up to this position.
    Reply(Vec<u8>, Lsn),
    /// The timeout expired, or CLIENT UNBLOCK simulated that.
    Timeout,
    /// CLIENT UNBLOCK ended it with an error.
    Error,
    /// The command has to be run again.
    Again,
}

/// A waiter's queue position. Lower tickets arrived earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// When the wait began, in Unix microseconds, so that the next leader can keep the order.
    pub since_us: u64,
    /// Breaks ties: two leaders may have issued the same time.
    client: u64,
}

/// A blocked client and its command.
pub struct Waiter {
    pub ticket: Ticket,
    pub client: Arc<Client>,
    pub db: u16,
    pub protocol: Protocol,
    pub command: Queued,
    pub seed: u64,
    /// The kind of value that it waits for.
    pub kind: Kind,
    /// The deadline, by [`steady_ms`]; `None` for no timeout.
    pub deadline_ms: Option<u64>,
    /// When the stream expires whose consumer group the client waits on, by the same clock.
    expiry_ms: Option<u64>,
    of_group: bool,
    /// The reply on timeout.
    pub timeout_reply: TimeoutReply,
    /// Set for [`TimeoutReply::Rerun`] before the command runs for the last time.
    pub has_timed_out: AtomicBool,
    /// The reply is suppressed (CLIENT REPLY).
    pub silent: bool,
    /// For its command's write, if another node has asked for a receipt.
    pub label: Option<Label>,
    keys: Vec<Box<[u8]>>,
    state: Mutex<State>,
}

struct State {
    phase: Phase,
    waker: Option<Waker>,
    /// The keys whose serving continues once this client's command has run, each at most once.
    inherited: Vec<Ready>,
    /// When the client was woken to run its command itself.
    woken: Option<Instant>,
    has_left: bool,
}

enum Claim {
    Granted(Ready),
    /// The command is about to run elsewhere, and the key waits for that.
    Inherited,
    /// The client waits no longer, or has lost its place.
    Refused(Ready),
}

enum Phase {
    Waiting,
    /// A thread is running the command. `ending` is a request to end the wait.
    Running {
        ending: Option<WakeReason>,
    },
    Ended(Option<WakeReason>),
}

impl Waiter {
    /// When the client's process has to wake up: the deadline or the stream's expiry.
    pub fn alarm_ms(&self) -> Option<u64> {
        earlier(self.deadline_ms, self.expiry_ms)
    }

    /// The key that its command writes besides those for which it waits.
    pub fn destination(&self) -> Option<Box<[u8]>> {
        let args = self.command.args();
        let last = args[keys_of(self.command.entry, &args).ok()?.last()?.position];
        self.keys.iter().all(|key| **key != *last).then(|| last.into())
    }

    /// Whether the client waits on a consumer group, whose removal ends the wait.
    pub fn waits_on_group(&self) -> bool {
        self.of_group
    }

    /// Claims the right to run the command for this key.
    fn claim(&self, ready: Ready) -> Claim {
        let mut state = self.state.lock();
        match state.phase {
            _ if state.has_left || state.is_overdue() || self.client.is_abandoned() => {
                return Claim::Refused(ready);
            }
            Phase::Waiting => {
                state.phase = Phase::Running { ending: None };
                return Claim::Granted(ready);
            }
            Phase::Running { .. } | Phase::Ended(Some(WakeReason::Again)) => state.inherit(ready),
            Phase::Ended(_) => return Claim::Refused(ready),
        }
        Claim::Inherited
    }

    /// Releases the claim after the command found no data. Returns the keys that have become ready
    /// meanwhile.
    #[must_use]
    pub fn release(&self) -> Vec<Ready> {
        let mut state = self.state.lock();
        let ended = std::mem::replace(&mut state.phase, Phase::Waiting);
        if let Phase::Running { ending: Some(ending) } = ended {
            state.end(ending);
        }
        std::mem::take(&mut state.inherited)
    }

    /// Wakes the client to run its command itself, and to go on with the key's other waiters. The
    /// caller holds the claim. Returns the key if the client has gone.
    #[must_use]
    pub fn hand_over(&self, ready: Ready) -> Option<Ready> {
        let mut state = self.state.lock();
        if state.has_left {
            return Some(ready);
        }
        state.end(WakeReason::Again);
        state.inherit(ready);
        None
    }

    /// Takes the keys that the client has been given. It gets no more.
    #[must_use]
    pub fn leave(&self) -> Vec<Ready> {
        let mut state = self.state.lock();
        state.has_left = true;
        std::mem::take(&mut state.inherited)
    }

    /// Calls `act` unless the command has run or is running, and keeps it from running meanwhile.
    pub fn while_waiting<R>(&self, act: impl FnOnce() -> R) -> Option<R> {
        let state = self.state.lock();
        matches!(state.phase, Phase::Waiting).then(act)
    }

    /// Ends the wait unless it has already ended. A run that is in progress may still serve the
    /// client first.
    pub fn end(&self, how: WakeReason) {
        let mut state = self.state.lock();
        match &mut state.phase {
            Phase::Waiting => state.end(how),
            Phase::Running { ending: Some(_) } if matches!(how, WakeReason::Again) => {}
            Phase::Running { ending } => *ending = Some(how),
            Phase::Ended(_) => {}
        }
    }

    /// Ends the wait. The caller holds the claim. Returns what [`Waiter::release`] does.
    #[must_use]
    pub fn finish(&self, how: WakeReason) -> Vec<Ready> {
        let mut state = self.state.lock();
        state.end(how);
        std::mem::take(&mut state.inherited)
    }

    /// Registers `waker` to be called when the wait ends. Returns it uncalled if the wait has
    /// already ended.
    pub fn wait(&self, waker: Waker) -> Option<Waker> {
        let mut state = self.state.lock();
        if matches!(state.phase, Phase::Ended(_)) {
            return Some(waker);
        }
        state.waker = Some(waker);
        None
    }

    /// Takes the wake reason. `None` while the client is still blocked, or if already taken.
    pub fn take_wake_reason(&self) -> Option<WakeReason> {
        match &mut self.state.lock().phase {
            Phase::Ended(ending) => ending.take(),
            _ => None,
        }
    }
}

/// A client that is about to block.
pub struct Waiting {
    pub client: Arc<Client>,
    pub db: u16,
    pub protocol: Protocol,
    pub seed: u64,
    pub silent: bool,
    pub label: Option<Label>,
    /// The ticket and deadline of the earlier wait, if the command blocks again.
    pub before: Option<(Ticket, Option<u64>)>,
    /// See [`Ticket::since_us`], if the wait began under another leader; otherwise 0.
    pub since_us: u64,
}

/// The earlier of two optional times.
fn earlier(a: Option<u64>, b: Option<u64>) -> Option<u64> {
    a.into_iter().chain(b).min()
}

impl State {
    fn inherit(&mut self, ready: Ready) {
        let is_promised = ready.renew();
        let Some(kept) = self.inherited.iter_mut().find(|kept| kept.key == ready.key) else {
            return self.inherited.push(ready);
        };
        kept.after = kept.after.min(ready.after);
        kept.destination = ready.destination.or(kept.destination.take());
        if is_promised {
            kept.promise = ready.promise;
        }
    }

    fn is_overdue(&self) -> bool {
        self.woken.is_some_and(|woken| time::since(woken) >= MAX_HAND_OVER)
    }

    fn end(&mut self, how: WakeReason) {
        self.woken = matches!(how, WakeReason::Again).then(time::now);
        self.phase = Phase::Ended(Some(how));
        if let Some(wake) = self.waker.take() {
            wake();
        }
    }
}

/// The clients blocked on one key.
#[derive(Default)]
struct Queue {
    waiters: BTreeMap<Ticket, Arc<Waiter>>,
    /// How many of them wait on a consumer group.
    consumers: usize,
}

/// Blocked clients by their IDs.
type Waiters = Mutex<HashMap<u64, Arc<Waiter>>>;

/// Counts for INFO.
pub struct Statistics {
    /// The keys that clients wait for, and those of them on which a consumer waits.
    pub keys: usize,
    pub keys_of_groups: usize,
    /// The clients whose wait has a timeout.
    pub with_timeout: usize,
}

/// The registry of blocked clients.
#[derive(Default)]
pub struct Blocked {
    /// Number of blocked clients. While it is 0, writes skip the registry.
    active: AtomicUsize,
    /// See [`Statistics`].
    keys_of_groups: AtomicUsize,
    with_timeout: AtomicUsize,
    /// The time of the latest ticket. Monotonic even if the wall clock steps back.
    latest_us: AtomicU64,
    by_key: KeyTable<Queue>,
    /// A client's stripe stays locked while its keys are added or removed.
    by_client: Box<Striped<Waiters>>,
    /// Keys that a database flush or swap has added or removed, and that have not been handled yet.
    changed: Sparse<Vec<(u16, Box<[u8]>)>>,
    /// By client: when its resumed command last stopped, and the keys that are kept for it.
    parked: Mutex<BTreeMap<u64, (Instant, Vec<Ready>)>>,
}

impl Blocked {
    /// Number of blocked clients.
    #[inline]
    pub fn len(&self) -> usize {
        self.active.load(Ordering::Acquire)
    }

    pub fn statistics(&self) -> Statistics {
        Statistics {
            keys: self.by_key.key_count(),
            keys_of_groups: self.keys_of_groups.load(Ordering::Relaxed),
            with_timeout: self.with_timeout.load(Ordering::Relaxed),
        }
    }

    /// Whether a client waits for this key.
    #[inline]
    pub fn waits_for(&self, db: u16, key: &[u8]) -> bool {
        self.len() > 0 && self.by_key.get(db, key, |_| ()).is_some()
    }

    /// Records that databases were swapped or flushed; see `ferric_engine::Observer`.
    pub fn rearranged(&self, after: &[Option<u16>], has_key: &dyn Fn(u16, &[u8]) -> bool) {
        // Removed keys matter too, for clients blocked on a consumer group.
        self.by_key.for_each_rearranged(after, has_key, |db, key, _| {
            self.changed.change(|changed| changed.push((db, key.into())));
        });
    }

    /// Takes the keys that database flushes and swaps have added or removed since the last call.
    pub fn take_changed(&self, mut take: impl FnMut(u16, Box<[u8]>)) {
        if !self.changed.is_empty() {
            self.changed.change(|changed| changed.drain(..).for_each(|(db, key)| take(db, key)));
        }
    }

    /// Claims the next client that waits for a key. `None` if there is none, or if another thread
    /// continues with the key.
    pub fn claim_next(&self, mut ready: Ready) -> Option<(Arc<Waiter>, Ready)> {
        loop {
            let waiter = self.next(ready.db, &ready.key, ready.after)?;
            match waiter.claim(ready) {
                Claim::Granted(ready) => return Some((waiter, ready)),
                Claim::Inherited => return None,
                Claim::Refused(refused) => ready = refused.after(&waiter),
            }
        }
    }

    /// Hands keys to their next waiters, for a client that will not run its command here.
    pub fn pass_on(&self, mut keys: Vec<Ready>) {
        while let Some(ready) = keys.pop() {
            keys.extend(self.claim_next(ready).and_then(|(waiter, ready)| waiter.hand_over(ready)));
        }
    }

    /// Keeps a woken client's keys between two attempts, because the next may never come.
    pub fn park(&self, client: u64, keys: Vec<Ready>) {
        if !keys.is_empty() {
            self.parked.lock().insert(client, (time::now(), keys));
        }
    }

    /// Takes a client's parked keys, unless they have been passed on.
    pub fn unpark(&self, client: u64) -> Vec<Ready> {
        self.parked.lock().remove(&client).map(|(_, keys)| keys).unwrap_or_default()
    }

    /// Passes on the keys of woken clients that have not run in time. A promise that has lapsed is
    /// not renewed for the next client, because a pause may have stopped waiting for it.
    pub fn pass_on_overdue(&self) {
        let mut keys = Vec::new();
        for (stopped, parked) in self.parked.lock().values_mut() {
            if time::since(*stopped) >= MAX_HAND_OVER {
                keys.append(parked);
            }
        }
        for waiter in self.waiters() {
            let mut state = waiter.state.lock();
            if state.is_overdue() {
                keys.append(&mut state.inherited);
            }
        }
        keys.iter_mut().for_each(|ready| ready.destination = None);
        self.pass_on(keys);
    }

    fn waiters(&self) -> Vec<Arc<Waiter>> {
        let mut waiters = Vec::new();
        self.by_client.all().for_each(|some| waiters.extend(some.lock().values().cloned()));
        waiters
    }

    /// The first client after `ticket` that waits for a key.
    fn next(&self, db: u16, key: &[u8], ticket: Option<Ticket>) -> Option<Arc<Waiter>> {
        let from = ticket.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_key.get(db, key, |queue| {
            let next = queue.waiters.range((from, Bound::Unbounded)).next();
            next.map(|(_, waiter)| Arc::clone(waiter))
        })?
    }

    /// Blocks a client. Also returns the milliseconds after which its process has to wake up.
    pub fn begin(
        &self,
        waiting: Waiting,
        entry: &'static CommandEntry,
        request: BlockRequest<'_>,
    ) -> (Arc<Waiter>, Option<u64>) {
        let steady_ms = steady_ms();
        let Waiting { client, db, protocol, seed, silent, label, before, since_us } = waiting;
        let (ticket, deadline_ms) = before.unwrap_or_else(|| {
            let ticket = Ticket { since_us: self.ticket_time(since_us), client: client.id };
            let end = steady_ms.saturating_add(request.timeout_ms);
            (ticket, (request.timeout_ms > 0).then_some(end))
        });
        let waiter = Arc::new(Waiter {
            ticket,
            client,
            db,
            protocol,
            command: Queued::new(entry, request.args),
            seed,
            kind: request.kind,
            deadline_ms,
            expiry_ms: request.expires_in_ms.map(|left| steady_ms.saturating_add(left)),
            of_group: request.of_group,
            has_timed_out: AtomicBool::new(false),
            timeout_reply: request.timeout_reply,
            silent,
            label,
            keys: request.keys.iter().map(|&key| key.into()).collect(),
            state: Mutex::new(State {
                phase: Phase::Waiting,
                waker: None,
                inherited: Vec::new(),
                woken: None,
                has_left: false,
            }),
        });
        self.add(&waiter);
        let wait_ms = waiter.alarm_ms().map(|end| end.saturating_sub(steady_ms));
        (waiter, wait_ms)
    }

    /// The time for a ticket: `since_us` if nonzero, otherwise a time after all other tickets.
    fn ticket_time(&self, since_us: u64) -> u64 {
        if since_us != 0 {
            self.latest_us.fetch_max(since_us, Ordering::AcqRel);
            return since_us;
        }
        self.latest_us.fetch_max(wall_clock_us(), Ordering::AcqRel);
        self.latest_us.fetch_add(1, Ordering::AcqRel) + 1
    }

    fn add(&self, waiter: &Arc<Waiter>) {
        let mut waiters = self.by_client.of(waiter.client.id as usize).lock();
        waiters.insert(waiter.client.id, Arc::clone(waiter));
        for key in &waiter.keys {
            self.by_key.add(waiter.db, key, |queue| {
                let is_new = queue.waiters.insert(waiter.ticket, Arc::clone(waiter)).is_none();
                if is_new && waiter.of_group {
                    self.keys_of_groups.fetch_add((queue.consumers == 0).into(), Ordering::Relaxed);
                    queue.consumers += 1;
                }
            });
        }
        if waiter.deadline_ms.is_some() {
            self.with_timeout.fetch_add(1, Ordering::Relaxed);
        }
        self.active.fetch_add(1, Ordering::AcqRel);
        waiter.client.set_blocked(true);
    }

    /// Unregisters a blocked client.
    pub fn remove(&self, waiter: &Waiter) {
        let mut waiters = self.by_client.of(waiter.client.id as usize).lock();
        if waiters.remove(&waiter.client.id).is_none() {
            return;
        }
        for key in &waiter.keys {
            self.by_key.retain(waiter.db, key, |queue| {
                if queue.waiters.remove(&waiter.ticket).is_some_and(|gone| gone.of_group) {
                    queue.consumers -= 1;
                    self.keys_of_groups.fetch_sub((queue.consumers == 0).into(), Ordering::Relaxed);
                }
                !queue.waiters.is_empty()
            });
        }
        if waiter.deadline_ms.is_some() {
            self.with_timeout.fetch_sub(1, Ordering::Relaxed);
        }
        self.active.fetch_sub(1, Ordering::AcqRel);
        waiter.client.set_blocked(false);
    }

    /// A key was removed without a command: clients blocked on its consumer groups rerun their
    /// commands.
    pub fn gone(&self, db: u16, key: &[u8]) {
        if !self.waits_for(db, key) {
            return;
        }
        let mut ticket = None;
        while let Some(waiter) = self.next(db, key, ticket) {
            ticket = Some(waiter.ticket);
            if waiter.waits_on_group() {
                waiter.end(WakeReason::Again);
            }
        }
    }

    /// Called when the timer of the client's process fires.
    pub fn timer_fired(&self, waiter: &Waiter) {
        let is_over = waiter.deadline_ms.is_some() && waiter.alarm_ms() == waiter.deadline_ms;
        waiter.end(if is_over { WakeReason::Timeout } else { WakeReason::Again });
    }

    /// Makes all blocked clients rerun their commands, because the leader may have changed.
    pub fn wake_all(&self) {
        self.waiters().iter().for_each(|waiter| waiter.end(WakeReason::Again));
    }

    /// Unblocks a client. Returns false if it is not blocked.
    pub fn end(&self, client: u64, how: WakeReason) -> bool {
        let waiter = self.by_client.of(client as usize).lock().get(&client).cloned();
        let Some(waiter) = waiter else { return false };
        waiter.end(how);
        true
    }
}
