//! Telling a process that what it waits for has happened.
//!
//! Messages are sent by the engine's own threads, the committer and those that fetch records, as long
//! as the store is open: not from a scheduler, and never while a lock is held that one might want.
//!
//! A process that serves a connection is told by its id. One that calls commands of its own has a mailbox that is not
//! ours, perhaps a long one, and gives a reference by which it finds the message at once; see [`Caller`].

use std::cell::RefCell;

use ferric_engine::{Engine, Failure, Lsn, Missing};
use ferric_server::listeners::{Ask, Request};
use ferric_server::{MailNews, MailNotice, Session};
use rustler::env::SavedTerm;
use rustler::thread::is_scheduler_thread;
use rustler::types::LocalPid;
use rustler::{Encoder, Env, OwnedEnv, Term};

use crate::atoms;

thread_local! {
    /// Whom this thread of an engine has to tell what when its group is done.
    static NEWS: RefCell<News> = RefCell::default();
    /// One environment for all messages of a thread: making one costs more than sending.
    static MESSAGES: RefCell<OwnedEnv> = RefCell::new(OwnedEnv::new());
}

/// What one group commit, or one group of fetched records, means to the processes that waited.
#[derive(Default)]
struct News {
    durable: Lsn,
    waited: Vec<LocalPid>,
    room: Vec<LocalPid>,
    resident: Vec<LocalPid>,
    done: Vec<LocalPid>,
    callers: Vec<(Caller, Outcome)>,
    /// What is for one process each, in order.
    single: Vec<(LocalPid, Message)>,
}

impl News {
    fn is_empty(&self) -> bool {
        let groups = [&self.waited, &self.room, &self.resident, &self.done];
        self.single.is_empty()
            && self.callers.is_empty()
            && groups.iter().all(|group| group.is_empty())
    }
}

/// What a command given as words waits for before it can be run again.
pub(crate) enum Awaited {
    /// Room in the log.
    Room,
    /// Records that are on disk only.
    Records(Missing),
    /// A job that it has started.
    Job,
    /// A key for which its client waits.
    Key,
}

/// Who has called a command and waits: the store's messenger tells it, by the reference that the process has given.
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

/// What a caller is told.
enum Outcome {
    /// What it has waited for has happened.
    Done,
    /// What was written cannot be made durable, and why.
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

/// The message to a messenger that has it tell these callers.
fn tell<'a>(env: Env<'a>, callers: &[(Caller, Outcome)]) -> Term<'a> {
    let news: Vec<_> = callers.iter().map(|(it, what)| (it.reference(env), what)).collect();
    (atoms::ferric_tell(), news).encode(env)
}

/// A message to one process.
enum Message {
    /// What was written cannot be made durable, and why.
    Failed(String),
    /// Its client waits for a key no more.
    Unblocked,
    /// Something has been published to its client.
    Mail,
    /// To a messenger: the process whose client has to go.
    Dismissed(LocalPid),
    /// To who listens for clients: what is to be changed.
    Configure(Request),
    /// To who listens for clients: one of them wants the server stopped.
    ShutDown,
    /// To who listens for clients: a thread that served them has failed.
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

/// Sends what has been noted, as one message to the store's messenger process, which passes it on.
/// From a scheduler a message costs a fraction of what it costs from a thread of ours.
///
/// A scheduler calls waiters when the store is being closed, or has been; then the news stay for
/// [`deliver_here`].
pub(crate) fn deliver(messenger: LocalPid) {
    if NEWS.with(|news| news.borrow().is_empty()) || is_scheduler_thread() {
        return;
    }
    let news = NEWS.take();
    let groups = [
        (atoms::ferric_room(), news.room),
        (atoms::ferric_resident(), news.resident),
        (atoms::ferric_done(), news.done),
    ];
    MESSAGES.with(|messages| {
        let mut messages = messages.borrow_mut();
        // Messengers live as long as their store: an error means that the store is going down.
        if !news.waited.is_empty() {
            let message = (atoms::ferric_durable(), news.durable, news.waited);
            let _ = messages.send_and_clear(&messenger, |_| message);
        }
        for (name, pids) in groups.into_iter().filter(|(_, pids)| !pids.is_empty()) {
            let _ = messages.send_and_clear(&messenger, |_| (name, pids));
        }
        if !news.callers.is_empty() {
            let _ = messages.send_and_clear(&messenger, |env| tell(env, &news.callers));
        }
        for (pid, message) in news.single {
            let _ = messages.send_and_clear(&pid, |_| message);
        }
    });
}

/// Sends what has been noted on this scheduler, to each process by itself.
pub(crate) fn deliver_here(env: Env<'_>) {
    if NEWS.with(|news| news.borrow().is_empty()) {
        return;
    }
    let news = NEWS.take();
    // An error means that the process has ended.
    for pid in news.waited {
        let _ = env.send(&pid, (atoms::ferric_durable(), news.durable));
    }
    let groups = [
        (atoms::ferric_room(), news.room),
        (atoms::ferric_resident(), news.resident),
        (atoms::ferric_done(), news.done),
    ];
    for (name, pids) in groups {
        for pid in pids {
            let _ = env.send(&pid, name);
        }
    }
    for caller in news.callers {
        let messenger = caller.0.messenger;
        let _ = env.send(&messenger, tell(env, &[caller]));
    }
    for (pid, message) in news.single {
        let _ = env.send(&pid, message);
    }
}

fn note(change: impl FnOnce(&mut News)) {
    NEWS.with(|news| change(&mut news.borrow_mut()));
}

fn note_single(pid: LocalPid, message: Message) {
    note(|news| news.single.push((pid, message)));
}

/// A client wants the server stopped: to be told to who listens for clients.
pub(crate) fn note_shutdown(listener: LocalPid) {
    note_single(listener, Message::ShutDown);
}

/// A thread that served clients has failed: to be told to who listens for them.
pub(crate) fn note_failure(listener: LocalPid) {
    note_single(listener, Message::NetworkFailed);
}

/// Has the calling process told when `lsn` is durable. Returns what it has to wait for: `lsn`, or 0
/// when there is nothing to wait for any more.
pub(crate) fn for_durability(env: Env<'_>, engine: &Engine, lsn: Lsn) -> Lsn {
    if lsn == 0 {
        return 0;
    }
    let pid = env.pid();
    let tell = move |outcome: Result<Lsn, Failure>| match outcome {
        Ok(durable) => note(|news| {
            news.durable = durable;
            news.waited.push(pid);
        }),
        Err(failure) => note_single(pid, Message::Failed(failure.0)),
    };
    if engine.wait_durable(lsn, Box::new(tell)).is_none() {
        return lsn;
    }
    if engine.is_durable(lsn) {
        return 0;
    }
    let reason = engine.wait_failure().unwrap_or_default();
    let _ = env.send(&pid, (atoms::ferric_failed(), reason));
    lsn
}

/// Has the calling process told when a write that was refused may be tried again.
pub(crate) fn for_room(env: Env<'_>, engine: &Engine) {
    let pid = env.pid();
    let tell = move |_| note(|news| news.room.push(pid));
    if engine.wait_room(Box::new(tell)).is_some() {
        let _ = env.send(&pid, atoms::ferric_room());
    }
}

/// Has records brought into memory, and the calling process told when that has been tried.
pub(crate) fn for_records(env: Env<'_>, engine: &Engine, missing: Missing) {
    let pid = env.pid();
    engine.fetch(missing, Box::new(move || note(|news| news.resident.push(pid))));
    // A store that is closed has called the waiter by now.
    deliver_here(env);
}

/// Has the calling process told when the job that its command has started is done.
pub(crate) fn for_job(env: Env<'_>, session: &Session, messenger: LocalPid) {
    let pid = env.pid();
    let tell = move || {
        note(|news| news.done.push(pid));
        // Jobs end one by one, so this is a group.
        deliver(messenger);
    };
    if session.wait_for_job(Box::new(tell)).is_some() {
        let _ = env.send(&pid, atoms::ferric_done());
    }
}

/// Has the calling process told of messages that are published to its client, and disconnected if it does not take
/// them. Whoever publishes is on a scheduler most often, and tells it at the end of its call.
pub(crate) fn for_mail(env: Env<'_>, messenger: LocalPid) -> MailNotice {
    let pid = env.pid();
    Box::new(move |event| match event {
        MailNews::Arrived => note_single(pid, Message::Mail),
        MailNews::Overflow | MailNews::Dismissed => {
            note_single(messenger, Message::Dismissed(pid));
        }
    })
}

/// Has the calling process asked when parameters of the listeners are to be changed. Who wants that is on a scheduler.
pub(crate) fn for_changes(env: Env<'_>) -> Ask {
    let pid = env.pid();
    Box::new(move |request| note_single(pid, Message::Configure(request)))
}

/// Has the calling process told when its client waits for a key no more. Whoever ends the wait is on a
/// scheduler most often, and tells it at the end of its call.
pub(crate) fn for_key(env: Env<'_>, session: &Session) {
    let pid = env.pid();
    let tell = move || note_single(pid, Message::Unblocked);
    if session.on_unblocked(Box::new(tell)).is_some() {
        let _ = env.send(&pid, atoms::ferric_unblocked());
    }
}

fn waiter_for(caller: Caller) -> Box<dyn FnOnce(Result<Lsn, Failure>) + Send> {
    Box::new(move |outcome| {
        let outcome = outcome.map_or_else(|failure| Outcome::Failed(failure.0), |_| Outcome::Done);
        note(|news| news.callers.push((caller, outcome)));
    })
}

/// Has a caller told when a read barrier is passed. A refusal may be returned at once.
pub(crate) fn call_after_barrier<'a>(env: Env<'a>, engine: &Engine, caller: Caller) -> Term<'a> {
    if engine.read_barrier(Some(waiter_for(caller))) {
        return atoms::waiting().encode(env);
    }
    Outcome::Failed("this node is behind".into()).encode(env)
}

/// Has a caller told when `lsn` is durable. What it can be told at once is returned.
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

/// Has a caller told when its command may be run again. What it can be told at once is returned.
pub(crate) fn call_again<'a>(
    env: Env<'a>,
    (engine, session): (&Engine, &Session),
    awaited: Awaited,
    caller: Caller,
) -> Term<'a> {
    let messenger = caller.messenger;
    let tell = move || note(|news| news.callers.push((caller, Outcome::Done)));
    let at_once = match awaited {
        Awaited::Room => engine.wait_room(Box::new(move |_| tell())).is_some(),
        Awaited::Records(missing) => {
            engine.fetch(missing, Box::new(tell));
            false
        }
        Awaited::Job => {
            let tell = move || {
                tell();
                // Jobs end one by one, so this is a group.
                deliver(messenger);
            };
            session.wait_for_job(Box::new(tell)).is_some()
        }
        Awaited::Key => session.on_unblocked(Box::new(tell)).is_some(),
    };
    // A store that is closed has called the waiter by now.
    deliver_here(env);
    if at_once { atoms::done() } else { atoms::waiting() }.encode(env)
}
