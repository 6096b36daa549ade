//! Runs commands: as bytes for connections, and as terms for the embedded API.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{self, Flag};
use ferric_engine::Lsn;
use ferric_runtime::time;
use ferric_server::errors::OwnError;
use ferric_server::executor::RequestKind;
use ferric_server::statistics::requests::RequestTimer;
use ferric_server::versions;
use ferric_server::{Control, Next, Progress, Server, Session};
use rustler::{Atom, Binary, Encoder, Env, Error, ListIterator, NifResult, ResourceArc, Term};
use smallvec::SmallVec;

use crate::session::{Client, SessionState};
use crate::store::Store;
use crate::waiting::{Caller, WaitCondition};
use crate::{atoms, json, terms, waiting};

/// Reply buffers larger than this are not kept for the next call.
const MAX_KEPT_REPLY_BYTES: usize = 4 << 10;
/// The number of a command's arguments that fit without a heap allocation.
const INLINE_ARGS: usize = 8;
/// How many commands may join another's round, so that the call fits into a time slice.
const MAX_JOINING_COMMANDS: usize = 1000;
/// See [`waits_for_room`]: the longest command that waits, how often it looks, and for how long.
const MAX_WAITING_BYTES: usize = 8 << 10;
const ROOM_POLL_MS: u64 = 20;
const MAX_ROOM_WAIT: Duration = Duration::from_secs(30);
/// A scheduler's time slice in microseconds.
const SLICE_US: u128 = 1000;
/// A command gets a stack of its own if its scheduler has less than this left. That is so on the
/// dirty schedulers of a VM with default settings, whose 320 KiB are too few for deeply nested input.
const MIN_STACK_BYTES: usize = 768 << 10;
/// As much as the server's own threads have.
const OWN_STACK_BYTES: usize = 2 << 20;

#[rustler::nif]
fn execute<'a>(env: Env<'a>, client: ResourceArc<Client>, data: Binary<'a>) -> NifResult<Term<'a>> {
    with_stack(|| run(env, &client, &data, false))
}

#[rustler::nif(schedule = "DirtyCpu")]
fn execute_dirty<'a>(
    env: Env<'a>,
    client: ResourceArc<Client>,
    data: Binary<'a>,
) -> NifResult<Term<'a>> {
    with_stack(|| run(env, &client, &data, true))
}

#[rustler::nif]
fn call<'a>(env: Env<'a>, client: ResourceArc<Client>, command: Term<'a>) -> NifResult<Term<'a>> {
    with_stack(|| run_one(env, &client, command, false))
}

#[rustler::nif(schedule = "DirtyCpu")]
fn call_dirty<'a>(
    env: Env<'a>,
    client: ResourceArc<Client>,
    command: Term<'a>,
) -> NifResult<Term<'a>> {
    with_stack(|| run_one(env, &client, command, true))
}

/// Like `call`. Also returns how many of the `following` commands were sent to a leader with it.
#[rustler::nif]
fn call_ahead<'a>(
    env: Env<'a>,
    client: ResourceArc<Client>,
    command: ListIterator<'a>,
    following: ListIterator<'a>,
) -> NifResult<(Term<'a>, usize)> {
    let args = arguments(command)?;
    let following = following.take(MAX_JOINING_COMMANDS);
    let mut following = following.map_while(|it| it.decode().and_then(arguments).ok());
    let mut joined = 0;
    let mut offer = |join: &mut dyn FnMut(Args<'_>) -> bool| {
        joined = following.by_ref().take_while(|args| !args.is_empty() && join(args)).count();
    };
    let outcome = with_stack(|| {
        run_call(env, &client, false, |server, session, out| {
            server.call_ahead(session, &args, &mut offer, out, false)
        })
    })?;
    Ok((outcome, joined))
}

/// See [`Server::collect_round`].
#[rustler::nif]
fn collect_round(env: Env<'_>, client: ResourceArc<Client>) -> NifResult<Term<'_>> {
    let Some(mut state) = client.state()? else {
        return Ok((Term::list_new_empty(env), atoms::read()).encode(env));
    };
    let SessionState { session, awaited, closed_server, .. } = &mut *state;
    let mut replies = Vec::new();
    let current = client.store.server();
    let next = closed_server.as_ref().unwrap_or(&current).collect_round(session, &mut replies);
    *awaited = Some(WaitCondition::Job);
    waiting::deliver_here(env);
    let replies = with_stack(|| terms::from_replies(env, &replies))?;
    let result = (replies, next.as_ref().map(|next| next_term(env, session, next))).encode(env);
    if closed_server.is_some() && next.is_none_or(|next| next == Next::Read) {
        drop(state);
        client.end(env);
    }
    Ok(result)
}

/// Whether a command can change any data.
#[rustler::nif]
fn may_write(command: ListIterator<'_>) -> NifResult<bool> {
    let entry = table::named_by(&arguments(command)?);
    Ok(entry.is_some_and(|it| it.has(Flag::Write) || it.has(Flag::MayReplicate)))
}

/// The keys that a command names.
#[rustler::nif]
fn command_keys(command: Vec<Binary<'_>>) -> Vec<Binary<'_>> {
    let args: Vec<&[u8]> = command.iter().map(Binary::as_slice).collect();
    let entry = table::named_by(&args).filter(|entry| entry.accepts(args.len()));
    let keys = entry.and_then(|entry| table::keys_of(entry, &args).ok()).unwrap_or_default();
    keys.iter().map(|key| command[key.position]).collect()
}

fn arguments<'a>(command: ListIterator<'a>) -> NifResult<SmallVec<&'a [u8], INLINE_ARGS>> {
    command.map(|word| word.decode::<Binary<'a>>().map(|word| word.as_slice())).collect()
}

fn with_stack<R>(run: impl FnOnce() -> R) -> R {
    stacker::maybe_grow(MIN_STACK_BYTES, OWN_STACK_BYTES, run)
}

/// Notifies the calling process, tagged with `reference`, when its last command may be retried.
#[rustler::nif]
fn await_news<'a>(
    env: Env<'a>,
    client: ResourceArc<Client>,
    reference: Term<'a>,
) -> NifResult<Term<'a>> {
    let Some(mut session_state) = client.state()? else { return Ok(atoms::ended().encode(env)) };
    let awaited = session_state.awaited.take().ok_or(Error::BadArg)?;
    let caller = Caller::new(client.store.messenger, reference);
    let current = client.store.server();
    let server = session_state.closed_server.as_ref().unwrap_or(&current);
    if matches!(awaited, WaitCondition::Records(_))
        && session_state.generation != server.generation()
    {
        return Ok(atoms::done().encode(env));
    }
    let of = (&**server.engine(), &session_state.session);
    Ok(waiting::call_again(env, of, awaited, caller))
}

/// Notifies the calling process, tagged with `reference`, when the log is durable up to `position`.
#[rustler::nif]
fn await_durable<'a>(
    env: Env<'a>,
    store: ResourceArc<Store>,
    wait: Term<'a>,
    reference: Term<'a>,
) -> NifResult<Term<'a>> {
    let (generation, position) = wait.decode().map(|at: Lsn| (0, at)).or_else(|_| wait.decode())?;
    let server = store.server();
    if let Some(closed) = store.closed.get() {
        let is_durable = closed.is_durable(generation, position);
        return Ok(if is_durable { atoms::done() } else { atoms::ended() }.encode(env));
    }
    let Some(position) = server.rebase(generation, position) else {
        return Ok((atoms::failed(), ferric_cluster::DEPOSED).encode(env));
    };
    let caller = Caller::new(store.messenger, reference);
    Ok(waiting::call_when_durable(env, server.engine(), position, caller))
}

/// The next few messages that have been published to a client.
#[rustler::nif]
fn messages<'a>(env: Env<'a>, client: ResourceArc<Client>) -> NifResult<Vec<Term<'a>>> {
    let Some(mut session_state) = client.state()? else { return Ok(Vec::new()) };
    let SessionState { session, replies, .. } = &mut *session_state;
    replies.clear();
    let long = client.store.server().share_messages(session, replies);
    let mut messages = terms::from_replies(env, replies)?;
    if let Some(message) = long {
        messages.push(terms::from_shared(env, message)?);
    }
    Ok(messages)
}

/// See [`versions::version_of`].
#[rustler::nif]
fn version_of<'a>(
    env: Env<'a>,
    store: ResourceArc<Store>,
    database: u16,
    key: Binary<'_>,
) -> Term<'a> {
    let server = store.server();
    if let Some(version) = versions::version_of(&server, database, &key) {
        return version.encode(env);
    }
    versions::unconfirmed_version_of(&server, database, &key)
        .map(|it| (atoms::unconfirmed(), it))
        .encode(env)
}

/// Notifies the caller when this node has every write that was acknowledged before the call.
#[rustler::nif]
fn await_barrier<'a>(env: Env<'a>, store: ResourceArc<Store>, reference: Term<'a>) -> Term<'a> {
    let caller = Caller::new(store.messenger, reference);
    waiting::call_after_barrier(env, store.server().engine(), caller)
}

/// See [`ferric_server::charge_collected`].
#[rustler::nif]
fn charge_collected(client: ResourceArc<Client>, bytes: usize) -> bool {
    let Ok(Some(state)) = client.state() else { return true };
    ferric_server::charge_collected(&client.store.server(), state.session.client(), bytes)
}

/// Counts a command that the caller has refused for lack of memory.
#[rustler::nif]
fn count_memory_refusal(client: ResourceArc<Client>) -> Atom {
    client.store.server().engine().account().count_refusal();
    atoms::ok()
}

/// See [`ferric_server::charge_bodies`].
#[rustler::nif]
fn charge_bodies(client: ResourceArc<Client>, bytes: usize) -> Atom {
    if let Ok(Some(state)) = client.state() {
        ferric_server::charge_bodies(&client.store.server(), state.session.client(), bytes);
    }
    atoms::ok()
}

/// Memory that counts for as long as a process refers to this.
struct Reservation(AssertUnwindSafe<ferric_server::Overhead>);

#[rustler::resource_impl]
impl rustler::Resource for Reservation {}

/// See [`ferric_server::Overheads::reserve`].
#[rustler::nif]
fn reserve_overhead(
    store: ResourceArc<Store>,
    bytes: u64,
    is_subscriber: bool,
) -> Option<ResourceArc<Reservation>> {
    let reserved = store.overheads.reserve(store.server().engine().account(), bytes, is_subscriber);
    reserved.map(|overhead| ResourceArc::new(Reservation(AssertUnwindSafe(overhead))))
}

/// See [`ferric_server::Overhead::hold`].
#[rustler::nif]
fn hold_payload(process: ResourceArc<Reservation>, bytes: u64, own: u64) -> bool {
    process.0.hold(bytes, own)
}

/// See [`ferric_server::Overhead::release`].
#[rustler::nif]
fn release_payload(process: ResourceArc<Reservation>, bytes: u64) -> Atom {
    process.0.release(bytes);
    atoms::ok()
}

/// The memory account's share for arriving requests, and its longest value.
#[rustler::nif]
fn memory_limits(store: ResourceArc<Store>) -> (u64, u64) {
    let server = store.server();
    let account = server.engine().account();
    (account.input_share(), account.max_value_bytes())
}

/// See [`Session::is_in_doubt`].
#[rustler::nif]
fn is_in_doubt(client: ResourceArc<Client>) -> bool {
    matches!(client.state(), Ok(Some(state)) if state.session.is_in_doubt())
}

/// Ends a client's wait for a key at its timeout. Its process is notified as for any other wake-up.
#[rustler::nif]
fn end_wait(env: Env<'_>, client: ResourceArc<Client>) -> NifResult<Atom> {
    client.state()?.inspect(|state| state.session.end_wait());
    waiting::deliver_here(env);
    Ok(atoms::ok())
}

/// See [`Session::cancel_wait`].
#[rustler::nif]
fn cancel_wait(env: Env<'_>, client: ResourceArc<Client>) -> NifResult<Atom> {
    client.state()?.inspect(|state| state.session.cancel_wait());
    waiting::deliver_here(env);
    Ok(atoms::ok())
}

/// Times a command from its first call. Its caller waits for the log in a call of its own, which
/// knows no session.
fn time_request(server: &Server, timer: &mut RequestTimer, progress: &Progress, has_reply: bool) {
    progress.began.into_iter().for_each(|began| timer.note_arrival(began));
    let Some(request) = timer.note_call(progress, has_reply) else { return };
    let (engine, latency) = (server.engine(), server.stats().requests());
    if engine.is_durable(progress.wait) {
        return latency.note_answered(request);
    }
    let counted = Arc::clone(latency);
    let count = Box::new(move |_| counted.note_committed(request, time::tick()));
    if engine.wait_durable(progress.wait, count).is_some() {
        latency.note_committed(request, time::tick());
    }
}

/// Reports to the scheduler how much of the process's time slice a call took.
fn charge(env: Env<'_>, took: Duration) {
    let percent = took.as_micros() * 100 / SLICE_US;
    if percent > 0 {
        rustler::schedule::consume_timeslice(env, percent.min(100) as i32);
    }
}

/// The outcome of a call after which the session is of no further use.
pub(crate) fn closing_reply(env: Env<'_>, error: OwnError) -> Term<'_> {
    ((atoms::error(), error.text()), 0, atoms::close()).encode(env)
}

fn run<'a>(env: Env<'a>, client: &Client, data: &[u8], long: bool) -> NifResult<Term<'a>> {
    let Some(mut session_state) = client.state()?.filter(|it| it.closed_server.is_none()) else {
        return Ok((client.ending().reply(), 0, atoms::close()).encode(env));
    };
    let SessionState { session, replies, .. } = &mut *session_state;
    replies.clear();
    let server = client.store.server();
    let progress = server.execute(session, data, replies, long);
    if !long {
        charge(env, progress.took);
    }
    let result = finish(env, (client, &server), session, terms::binary(env, replies), progress);
    if replies.capacity() > MAX_KEPT_REPLY_BYTES {
        *replies = Vec::new();
    }
    Ok(result)
}

pub(crate) fn run_one<'a>(
    env: Env<'a>,
    client: &Client,
    command: Term<'_>,
    long: bool,
) -> NifResult<Term<'a>> {
    if let Ok(binaries) = command.decode::<ListIterator<'_>>() {
        return run_arguments(env, client, &arguments(binaries)?, long);
    }
    // A command that was left as JSON has too many arguments to decode on a normal scheduler.
    let (_json, _first_two, text) = command.decode::<(Atom, Term<'_>, Binary<'_>)>()?;
    if !long {
        return Ok((atoms::nil(), 0, atoms::dirty()).encode(env));
    }
    let server = client.store.server();
    let account = server.engine().account();
    let run = |args: &[&[u8]]| run_arguments(env, client, args, long);
    json::with_arguments(&text, account.input_share(), run)?.unwrap_or_else(|| {
        account.count_refusal();
        Ok(((atoms::error(), ferric_server::TOO_LARGE_TEXT), 0, atoms::read()).encode(env))
    })
}

fn run_arguments<'a>(
    env: Env<'a>,
    client: &Client,
    args: &[&[u8]],
    long: bool,
) -> NifResult<Term<'a>> {
    // HTTP logs in for each request, which would count as a read of its own.
    let is_login = matches!(args, [b"AUTH", ..]);
    run_call(env, client, long, |server, session, out| {
        if long && waits_for_room(&client.store, server, session, args) {
            return Progress {
                next: Next::Control(Control::Sleep(ROOM_POLL_MS)),
                ..Progress::closed()
            };
        }
        let mut progress = server.call(session, args, out, long);
        if is_login {
            progress.kind = RequestKind::Wait;
        }
        progress
    })
}

/// In a burst, all HTTP requests are admitted and queue for a dirty scheduler before any has its
/// reply. A long request does not wait, because it frees its memory by running.
fn waits_for_room(store: &Store, server: &Server, session: &Session, args: &[&[u8]]) -> bool {
    session.origin.is_http()
        && store.overheads.are_crowded(server.engine().account())
        && args.iter().map(|arg| arg.len()).sum::<usize>() <= MAX_WAITING_BYTES
        && session.stopped().is_some_and(|at| time::since(at) < MAX_ROOM_WAIT)
}

fn run_call<'a>(
    env: Env<'a>,
    client: &Client,
    long: bool,
    run: impl FnOnce(&Server, &mut Session, &mut Vec<u8>) -> Progress,
) -> NifResult<Term<'a>> {
    let Some(mut state) = client.state()? else { return Ok(closing_reply(env, client.ending())) };
    let SessionState { session, replies, request, awaited, generation, closed_server } =
        &mut *state;
    replies.clear();
    let current = client.store.server();
    let server = closed_server.as_ref().unwrap_or(&current);
    *generation = server.generation();
    let progress = run(server, session, replies);
    time_request(server, request, &progress, !replies.is_empty());
    if !long {
        charge(env, progress.took);
    }
    let reply = terms::from_reply(env, replies)?;
    let wait = match progress.wait {
        position if server.engine().is_durable(position) => 0.encode(env),
        position if *generation == 0 => position.encode(env),
        position => (*generation, position).encode(env),
    };
    *awaited = match progress.next {
        Next::Busy => Some(WaitCondition::Space),
        Next::Cold => Some(WaitCondition::Records(progress.missing)),
        Next::Waiting => Some(WaitCondition::Job),
        Next::Control(Control::Block(_)) => Some(WaitCondition::Key),
        _ => None,
    };
    // Wakes the clients whose wait for a key this call has ended.
    waiting::deliver_here(env);
    let result = (reply, wait, next_term(env, session, &progress.next)).encode(env);
    if replies.capacity() > MAX_KEPT_REPLY_BYTES {
        *replies = Vec::new();
    }
    if closed_server.is_some() && !session.has_pending_outcome() {
        drop(state);
        client.end(env);
    }
    Ok(result)
}

/// Builds the triple of the replies, the position to wait for, and the next step.
fn finish<'a>(
    env: Env<'a>,
    (client, server): (&Client, &Server),
    session: &Session,
    replies: Term<'a>,
    progress: Progress,
) -> Term<'a> {
    let engine = server.engine();
    let wait = waiting::for_durability(env, engine, progress.wait);
    let next = next_term(env, session, &progress.next);
    match progress.next {
        Next::Busy => waiting::for_space(env, engine),
        Next::Cold => waiting::for_records(env, engine, progress.missing, client.store.messenger),
        Next::Waiting => waiting::for_job(env, session, client.store.messenger),
        Next::Control(Control::Block(_)) => waiting::for_key(env, session),
        _ => {}
    }
    // This also wakes the clients whose wait for a key this call has ended.
    waiting::deliver_here(env);
    (replies, wait, next).encode(env)
}

fn next_term<'a>(env: Env<'a>, session: &Session, next: &Next) -> Term<'a> {
    match next {
        Next::Read if session.has_large_unauthenticated_input() => atoms::unfinished().encode(env),
        Next::Read => atoms::read().encode(env),
        Next::Again => atoms::again().encode(env),
        Next::Long => atoms::dirty().encode(env),
        Next::Busy => atoms::busy().encode(env),
        Next::Cold => atoms::cold().encode(env),
        Next::Waiting => atoms::waiting().encode(env),
        Next::Control(control) => control_term(env, control),
    }
}

fn control_term<'a>(env: Env<'a>, control: &Control) -> Term<'a> {
    match control {
        Control::Close => atoms::close().encode(env),
        Control::Block(timeout) => {
            let timeout = timeout.map_or(atoms::infinity().encode(env), |ms| ms.encode(env));
            (atoms::block(), timeout).encode(env)
        }
        Control::Sleep(ms) => (atoms::sleep(), ms).encode(env),
        Control::Shutdown { save: true } => (atoms::shutdown(), atoms::save()).encode(env),
        Control::Shutdown { save: false } => (atoms::shutdown(), atoms::nosave()).encode(env),
    }
}
