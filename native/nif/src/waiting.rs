//! Notifies Erlang processes when the condition that they wait for is met.
//!
//! While the store is open, the engine's own threads (the committer and the fetch threads) send the
//! messages: not from a scheduler, and never while holding a lock that a scheduler might need.
//!
//! A connection process is addressed by its PID. A process that uses the embedded API has a mailbox
//! of its own, which may be long, so it supplies a reference that lets it receive the message
//! without a scan; see [`Caller`].

use std::cell::RefCell;

use ferric_engine::{Engine, Failure, Lsn, Missing};
use ferric_server::job::Waker;
use ferric_server::listeners::{Ask, Request};
use ferric_server::{MailCallback, MailEvent, Session};
use rustler::env::SavedTerm;
use rustler::thread::is_scheduler_thread;
use rustler::types::LocalPid;
use rustler::{Encoder, Env, OwnedEnv, Term};

use crate::atoms;

thread_local! {
    /// The notifications that this thread sends when its current batch is complete.
    static PENDING: RefCell<Notifications> = RefCell::default();
    /// One environment for all messages of a thread: creating one costs more than sending.
    static MESSAGES: RefCell<OwnedEnv> = RefCell::new(OwnedEnv::new());
}

/// The pending notifications of one group commit, or of one batch of fetched records.
#[derive(Default)]
struct Notifications {
    durable: Lsn,
    waited: Vec<LocalPid>,
    space: Vec<LocalPid>,
    resident: Vec<LocalPid>,
    done: Vec<LocalPid>,
    callers: Vec<(Caller, Outcome)>,
    /// Messages to individual processes, in order.
    single: Vec<(LocalPid, Message)>,
}

impl Notifications {
    fn is_empty(&self) -> bool {
        let groups = [&self.waited, &self.space, &self.resident, &self.done];
        self.single.is_empty()
            && self.callers.is_empty()
            && groups.iter().all(|group| group.is_empty())
    }
}

/// The condition that an embedded command waits for before it is retried.
pub(crate) enum WaitCondition {
    /// Space in the log.
    Space,
    /// Records that are on disk only.
    Records(Missing),
    /// A job that the command has started.
    Job,
    /// A key on which the client is blocked.
    Key,
}

/// A process that waits in an embedded call. The store's messenger notifies it through the
/// reference that it supplied.
pub(crate) struct Caller {
    messenger: LocalPid,
    terms: OwnedEnv,
    reference: SavedTerm,
}

impl Caller {
    pub(crate) fn new(messenger: LocalPid, reference: Term<'_>) -> Caller {
        let terms = OwnedEnv::new();
        let reference = terms.save(reference);
        Caller { messenger, terms, reference }
    }

    fn reference<'a>(&self, env: Env<'a>) -> Term<'a> {
        self.terms.run(|own| self.reference.load(own).in_env(env))
    }
}

/// The result of a caller's wait.
enum Outcome {
    /// The awaited condition is met.
    Done,
    /// The write cannot be made durable, for the given reason.
    Failed(String),
}

impl Encoder for Outcome {
    fn encode<'a>(&self, env: Env<'a>) -> Term<'a> {
        match self {
            Outcome::Done => atoms::done().encode(env),
            Outcome::Failed(reason) => (atoms::failed(), reason).encode(env),
        }
    }
}

/// Builds the message that asks a messenger to notify these callers.
fn notify<'a>(env: Env<'a>, callers: &[(Caller, Outcome)]) -> Term<'a> {
    let pending: Vec<_> = callers.iter().map(|(it, what)| (it.reference(env), what)).collect();
    (atoms::ferric_tell(), pending).encode(env)
}

/// A message to one process.
enum Message {
    /// The write cannot be made durable, for the given reason.
    Failed(String),
    /// The process's client is no longer blocked on a key.
    Unblocked,
    /// A message has been published to the process's client.
    Mail,
    /// To a messenger: the client of this process must be disconnected.
    Dismissed(LocalPid),
    /// To the listener: the parameters to change.
    Configure(Request),
    /// To the listener: a client has requested a shutdown.
    ShutDown,
    /// To the listener: a network thread has failed.
    NetworkFailed,
}

impl Encoder for Message {
    fn encode<'a>(&self, env: Env<'a>) -> Term<'a> {
        match self {
            Message::Failed(reason) => (atoms::ferric_failed(), reason).encode(env),
            Message::Unblocked => atoms::ferric_unblocked().encode(env),
            Message::Mail => atoms::ferric_mail().encode(env),
            Message::Dismissed(pid) => (atoms::ferric_dismissed(), pid).encode(env),
            Message::Configure((number, parameters)) => {
                (atoms::ferric_configure(), number, parameters).encode(env)
            }
            Message::ShutDown => atoms::ferric_shutdown().encode(env),
            Message::NetworkFailed => atoms::ferric_network_failed().encode(env),
        }
    }
}

/// Sends the pending notifications in batches to the store's messenger process, which forwards
/// them. A message from a scheduler costs a fraction of one from a native thread.
///
/// Waiters run on a scheduler when the store is closing or closed. The notifications are then left
/// for [`deliver_here`].
pub(crate) fn deliver(messenger: LocalPid) {
    if PENDING.with(|pending| pending.borrow().is_empty()) || is_scheduler_thread() {
        return;
    }
    let pending = PENDING.take();
    let groups = [
        (atoms::ferric_room(), pending.space),
        (atoms::ferric_resident(), pending.resident),
        (atoms::ferric_done(), pending.done),
    ];
    MESSAGES.with(|messages| {
        let mut messages = messages.borrow_mut();
        // Messengers live as long as their store: an error means that the store is going down.
        if !pending.waited.is_empty() {
            let message = (atoms::ferric_durable(), pending.durable, pending.waited);
            let _ = messages.send_and_clear(&messenger, |_| message);
        }
        for (name, pids) in groups.into_iter().filter(|(_, pids)| !pids.is_empty()) {
            let _ = messages.send_and_clear(&messenger, |_| (name, pids));
        }
        if !pending.callers.is_empty() {
            let _ = messages.send_and_clear(&messenger, |env| notify(env, &pending.callers));
        }
        for (pid, message) in pending.single {
            let _ = messages.send_and_clear(&pid, |_| message);
        }
    });
}

/// Sends this scheduler's pending notifications, to each process individually.
pub(crate) fn deliver_here(env: Env<'_>) {
    if PENDING.with(|pending| pending.borrow().is_empty()) {
        return;
    }
    let pending = PENDING.take();
    // An error means that the process has exited.
    for pid in pending.waited {
        let _ = env.send(&pid, (atoms::ferric_durable(), pending.durable));
    }
    let groups = [
        (atoms::ferric_room(), pending.space),
        (atoms::ferric_resident(), pending.resident),
        (atoms::ferric_done(), pending.done),
    ];
    for (name, pids) in groups {
        for pid in pids {
            let _ = env.send(&pid, name);
        }
    }
    for caller in pending.callers {
        let messenger = caller.0.messenger;
        let _ = env.send(&messenger, notify(env, &[caller]));
    }
    for (pid, message) in pending.single {
        let _ = env.send(&pid, message);
    }
}

fn note(change: impl FnOnce(&mut Notifications)) {
    PENDING.with(|pending| change(&mut pending.borrow_mut()));
}

/// For a wait that any thread can end, also one that never reports the end of a batch.
fn delivering(messenger: LocalPid, notify: impl FnOnce() + Send + 'static) -> Waker {
    Box::new(move || {
        notify();
        deliver(messenger);
    })
}

fn note_single(pid: LocalPid, message: Message) {
    note(|pending| pending.single.push((pid, message)));
}

/// Queues a client's shutdown request for the listener.
pub(crate) fn note_shutdown(listener: LocalPid) {
    note_single(listener, Message::ShutDown);
}

/// Queues the failure of a network thread for the listener.
pub(crate) fn note_failure(listener: LocalPid) {
    note_single(listener, Message::NetworkFailed);
}

/// Notifies the calling process when `lsn` is durable. Returns `lsn` if the process must wait for a
/// message, and 0 otherwise.
pub(crate) fn for_durability(env: Env<'_>, engine: &Engine, lsn: Lsn) -> Lsn {
    if lsn == 0 {
        return 0;
    }
    let pid = env.pid();
    let notify = move |outcome: Result<Lsn, Failure>| match outcome {
        Ok(durable) => note(|pending| {
            pending.durable = durable;
            pending.waited.push(pid);
        }),
        Err(failure) => note_single(pid, Message::Failed(failure.0)),
    };
    if engine.wait_durable(lsn, Box::new(notify)).is_none() {
        return lsn;
    }
    if engine.is_durable(lsn) {
        return 0;
    }
    let reason = engine.wait_failure().unwrap_or_default();
    let _ = env.send(&pid, (atoms::ferric_failed(), reason));
    lsn
}

/// Notifies the calling process when a refused write may be retried.
pub(crate) fn for_space(env: Env<'_>, engine: &Engine) {
    let pid = env.pid();
    let notify = move |_| note(|pending| pending.space.push(pid));
    if engine.wait_for_space(Box::new(notify)).is_some() {
        let _ = env.send(&pid, atoms::ferric_room());
    }
}

/// Fetches records into memory, and notifies the calling process after the attempt.
pub(crate) fn for_records(env: Env<'_>, engine: &Engine, missing: Missing, messenger: LocalPid) {
    let pid = env.pid();
    engine
        .fetch(missing, delivering(messenger, move || note(|pending| pending.resident.push(pid))));
    // A closed store has already called the waiter.
    deliver_here(env);
}

/// Notifies the calling process when the job that its command started has finished.
pub(crate) fn for_job(env: Env<'_>, session: &Session, messenger: LocalPid) {
    let pid = env.pid();
    let notify = move || note(|pending| pending.done.push(pid));
    if session.wait_for_job(delivering(messenger, notify)).is_some() {
        let _ = env.send(&pid, atoms::ferric_done());
    }
}

/// Notifies the calling process of messages published to its client, and has it disconnected if it
/// does not consume them. The publisher usually runs on a scheduler, and delivers the notification
/// at the end of its call.
pub(crate) fn for_mail(env: Env<'_>, messenger: LocalPid) -> MailCallback {
    let pid = env.pid();
    Box::new(move |event| match event {
        MailEvent::Arrived => note_single(pid, Message::Mail),
        MailEvent::Overflow | MailEvent::Dismissed => {
            note_single(messenger, Message::Dismissed(pid));
            // The thread that installs a cluster's users never reports the end of a batch.
            deliver(messenger);
        }
    })
}

/// Sends requests to change listener parameters to the calling process. The requester runs on a
/// scheduler.
pub(crate) fn for_changes(env: Env<'_>) -> Ask {
    let pid = env.pid();
    Box::new(move |request| note_single(pid, Message::Configure(request)))
}

/// Notifies the calling process when its client is unblocked. The call that unblocks it usually
/// runs on a scheduler, and delivers the notification before it returns.
pub(crate) fn for_key(env: Env<'_>, session: &Session) {
    let pid = env.pid();
    let notify = move || note_single(pid, Message::Unblocked);
    if session.on_unblocked(Box::new(notify)).is_some() {
        let _ = env.send(&pid, atoms::ferric_unblocked());
    }
}

fn waiter_for(caller: Caller) -> Box<dyn FnOnce(Result<Lsn, Failure>) + Send> {
    Box::new(move |outcome| {
        let outcome = outcome.map_or_else(|failure| Outcome::Failed(failure.0), |_| Outcome::Done);
        note(|pending| pending.callers.push((caller, outcome)));
    })
}

/// Notifies `caller` when a read barrier has passed. A refusal may be returned immediately.
pub(crate) fn call_after_barrier<'a>(env: Env<'a>, engine: &Engine, caller: Caller) -> Term<'a> {
    if engine.read_barrier(Some(waiter_for(caller))) {
        return atoms::waiting().encode(env);
    }
    Outcome::Failed("this node is behind".into()).encode(env)
}

/// Notifies `caller` when `lsn` is durable, or returns the outcome if it is already known.
pub(crate) fn call_when_durable<'a>(
    env: Env<'a>,
    engine: &Engine,
    lsn: Lsn,
    caller: Caller,
) -> Term<'a> {
    if engine.wait_durable(lsn, waiter_for(caller)).is_none() {
        return atoms::waiting().encode(env);
    }
    if engine.is_durable(lsn) {
        return atoms::done().encode(env);
    }
    Outcome::Failed(engine.wait_failure().unwrap_or_default()).encode(env)
}

/// Notifies `caller` when its command may be retried, or returns `done` if it already may.
pub(crate) fn call_again<'a>(
    env: Env<'a>,
    (engine, session): (&Engine, &Session),
    awaited: WaitCondition,
    caller: Caller,
) -> Term<'a> {
    let messenger = caller.messenger;
    let notify = move || note(|pending| pending.callers.push((caller, Outcome::Done)));
    let at_once = match awaited {
        WaitCondition::Space => engine.wait_for_space(Box::new(move |_| notify())).is_some(),
        WaitCondition::Records(missing) => {
            engine.fetch(missing, delivering(messenger, notify));
            false
        }
        WaitCondition::Job => session.wait_for_job(delivering(messenger, notify)).is_some(),
        WaitCondition::Key => session.on_unblocked(Box::new(notify)).is_some(),
    };
    // A closed store has already called the waiter.
    deliver_here(env);
    if at_once { atoms::done() } else { atoms::waiting() }.encode(env)
}
