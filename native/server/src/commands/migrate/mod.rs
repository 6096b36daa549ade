//! MIGRATE: sends values to another server, and deletes their keys here once they have arrived.
//!
//! Other clients keep running while the target responds, so a key may change meanwhile. The keys
//! are watched, as by WATCH, and sent again if one has changed. They are checked and deleted under
//! the same locks.

mod exchange;
#[cfg(test)]
mod tests;

use std::str::from_utf8;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::families::dump::payload_of;
use ferric_commands::notifications::Class;
use ferric_commands::stored::MAX_KEYS;
use ferric_engine::account::{self, Purpose, Refusable};
use ferric_engine::{Key, Op};
use ferric_runtime::random::HashSet;
use ferric_runtime::thread;
use ferric_values::pattern::is_option;

use crate::base::job::{Done, Job};
use crate::execution::memory;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::state::migrate::{Answers, SentKeys};
use crate::state::transactions::watches::Watch;
use exchange::{Request, exchange};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[("migrate", migrate)];

/// Maximum concurrent connections to target servers.
const MAX_CONNECTIONS: usize = 32;
/// Maximum size of one request, in bytes.
const MAX_REQUEST_BYTES: usize = 1 << 30;
/// Maximum number of times that keys are sent while they keep changing.
const MAX_ROUNDS: u32 = 16;

const SYNTAX: Fault = Fault::error("ERR syntax error");
const TOO_MANY_CONNECTIONS: Fault =
    Fault::error("ERR too many concurrent MIGRATE connections, try again later");

/// The parsed arguments of MIGRATE.
struct Options<'a> {
    host: &'a [u8],
    port: &'a [u8],
    db: i64,
    io_timeout: Duration,
    copy: bool,
    replace: bool,
    /// The arguments of AUTH.
    login: &'a [&'a [u8]],
    keys: &'a [&'a [u8]],
}

impl<'a> Options<'a> {
    /// `MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password]
    /// [KEYS key ...]`
    fn parse(args: Args<'a>) -> Result<Options<'a>, Fault> {
        let (mut copy, mut replace, mut login) = (false, false, &args[..0]);
        let (mut keys, mut argv) = (&args[3..4], &args[6..]);
        while let [arg, rest @ ..] = argv {
            argv = rest;
            if is_option(arg, "copy") {
                copy = true;
            } else if is_option(arg, "replace") {
                replace = true;
            } else if is_option(arg, "auth") && !rest.is_empty() {
                (login, argv) = rest.split_at(1);
            } else if is_option(arg, "auth2") && rest.len() >= 2 {
                (login, argv) = rest.split_at(2);
            } else if is_option(arg, "keys") {
                if !args[3].is_empty() {
                    return Err(Fault::error(
                        "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                (keys, argv) = (rest, &[]);
            } else {
                return Err(SYNTAX);
            }
        }
        let timeout = parse_i64_or_fault(args[5])?;
        let db = parse_i64_or_fault(args[4])?;
        let io_timeout = Duration::from_millis(if timeout <= 0 { 1000 } else { timeout as u64 });
        Ok(Options { host: args[1], port: args[2], db, io_timeout, copy, replace, login, keys })
    }
}

pub(super) fn migrate(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let options = Options::parse(args)?;
    if ctx.access.is_in_transaction() {
        return Err(Fault::error("ERR MIGRATE is not allowed in a transaction or a script"));
    }
    ctx.bound(options.keys.len(), MAX_KEYS)?;
    if ctx.caller.session.job().is_some_and(|job| job.outcome().is_none()) {
        return Err(Fault::Rerun(Rerun::Waiting));
    }
    match ctx.caller.session.running.sent_keys.take() {
        None => send(ctx, &options, None),
        Some(in_flight) => match finish(ctx, &options, &in_flight) {
            // The command will be rerun, so keep its state.
            Err(
                fault @ (Fault::Rerun(Rerun::Long)
                | Fault::Rerun(Rerun::Contended)
                | Fault::Rerun(Rerun::Cold)
                | Fault::Rerun(Rerun::Busy)),
            ) => {
                ctx.caller.session.running.sent_keys = Some(in_flight);
                Err(fault)
            }
            Ok(false) => send(ctx, &options, Some(&in_flight)),
            Ok(true) => Ok(()),
            Err(fault) => Err(fault),
        },
    }
}

/// Sends the keys that exist. `before` is the previous round, if any.
fn send(ctx: &mut Context<'_, '_>, options: &Options<'_>, before: Option<&SentKeys>) -> Outcome {
    let mut request = Request::default();
    if !options.login.is_empty() {
        request.add(&[&[b"AUTH".as_slice()], options.login].concat());
    }
    request.add(&[b"SELECT", options.db.to_string().as_bytes()]);
    let preamble = 1 + usize::from(!options.login.is_empty());
    let arrived: HashSet<&[u8]> = before.into_iter().flat_map(SentKeys::arrived).collect();
    let (db, mut sent, mut seen) = (ctx.db, Vec::new(), HashSet::default());
    let mut watch = Watch::new(&ctx.caller.server.node.watches, false);
    for name in options.keys.iter().copied().filter(|name| seen.insert(*name)) {
        // Watch before reading, so that no change is missed.
        watch.add_another(db, name);
        let arrived = arrived.contains(name);
        let dumped = memory::limited(Refusable::Everything, || {
            account::grant(Purpose::Writes, request.len() as u64);
            payload_of(ctx, &ctx.key(name))
        });
        match dumped? {
            Some((expiry_ms, payload)) => {
                watch.note_expiry(expiry_ms);
                let ttl =
                    if expiry_ms == 0 { 0 } else { expiry_ms.saturating_sub(ctx.now_ms()).max(1) };
                let ttl = ttl.to_string();
                let argv = [b"RESTORE".as_slice(), name, ttl.as_bytes(), &payload, b"REPLACE"];
                let replace = options.replace || arrived;
                request.add(if replace { &argv } else { &argv[..4] });
            }
            // The key has been deleted since it was sent.
            None if arrived => request.add(&[b"DEL", name]),
            None => continue,
        }
        sent.push(name.into());
        if request.len() > MAX_REQUEST_BYTES {
            return Err(Fault::error("ERR too much data for one MIGRATE"));
        }
    }
    if sent.is_empty() {
        ctx.reply.simple("NOKEY");
        return Ok(());
    }
    let answers = Arc::default();
    let job = start(options, request, &answers)?;
    let round = before.map_or(1, |before| before.round + 1);
    ctx.caller.session.running.sent_keys =
        Some(Box::new(SentKeys { watch, sent, preamble, round, answers }));
    ctx.caller.session.set_job(job);
    Err(Fault::Rerun(Rerun::Waiting))
}

/// Deletes the keys that have arrived and replies. False if one has changed since it was sent.
fn finish(
    ctx: &mut Context<'_, '_>,
    options: &Options<'_>,
    in_flight: &SentKeys,
) -> Result<bool, Fault> {
    match in_flight.answers.get() {
        Some(Ok(_)) => {}
        Some(Err(text)) => return Err(Fault::error(text)),
        None => return Err(Fault::error("ERR the store was closed")),
    }
    if !options.copy && !delete_arrived(ctx, in_flight)? {
        return match in_flight.round {
            MAX_ROUNDS => Err(Fault::error(
                "ERR a key keeps changing during the migration; stop writes to it and retry",
            )),
            _ => Ok(false),
        };
    }
    match in_flight.refusal() {
        None => ctx.reply.ok(),
        Some(text) => {
            return Err([b"ERR Target instance replied with error: ", text].concat().into());
        }
    }
    Ok(true)
}

/// Deletes the keys that have arrived. Returns false if a key has changed since it was sent.
fn delete_arrived(ctx: &mut Context<'_, '_>, in_flight: &SentKeys) -> Result<bool, Fault> {
    let now_ms = ctx.now_ms();
    let watched: Vec<Key<'_>> = in_flight.watch.keys().map(|(_, name)| ctx.key(name)).collect();
    let arrived: Vec<Key<'_>> = in_flight.arrived().map(|name| ctx.key(name)).collect();
    ctx.access.set_role(ferric_engine::Role::Writer);
    let mut locked = ctx.access.acquire_all(&watched)?;
    if in_flight.watch.is_broken(now_ms) {
        return Ok(false);
    }
    let mut deletes = Vec::new();
    for key in arrived {
        if locked.exists(&key)? {
            deletes.push(Op::Delete { key });
        }
    }
    if !deletes.is_empty() {
        locked.write(&deletes)?;
        deletes.iter().for_each(|delete| ctx.events.note(Class::Generic, "del", delete.key()));
    }
    Ok(true)
}

/// Sends the request on its own thread, which stores the replies in `answers`.
fn start(
    options: &Options<'_>,
    request: Request,
    answers: &Arc<OnceLock<Answers>>,
) -> Result<Job, Fault> {
    let connection = Connection::begin(&CONNECTIONS)?;
    let (job, done): (Job, Done) = Job::new();
    let host = from_utf8(options.host).unwrap_or_default().to_owned();
    // An invalid port becomes 0, to which connecting fails.
    let port = from_utf8(options.port).ok().and_then(|port| port.parse().ok()).unwrap_or(0);
    let (io_timeout, answers) = (options.io_timeout, Arc::clone(answers));
    let work = move || {
        // Only this thread sets the cell, so this cannot fail.
        let _ = answers.set(exchange(&host, port, io_timeout, &request));
        drop((request, connection));
        done(Ok(()));
    };
    let spawned = thread::Builder::named("ferric-migrate").spawn(work);
    spawned.map_err(|error| format!("ERR cannot start a thread for MIGRATE: {error}"))?;
    Ok(job)
}

/// Counts one connection against `MAX_CONNECTIONS`, until dropped.
struct Connection(&'static AtomicUsize);

static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);

impl Connection {
    fn begin(open: &'static AtomicUsize) -> Result<Connection, Fault> {
        let more = |count| (count < MAX_CONNECTIONS).then_some(count + 1);
        open.try_update(Ordering::AcqRel, Ordering::Acquire, more)
            .map_err(|_| TOO_MANY_CONNECTIONS)?;
        Ok(Connection(open))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::AcqRel);
    }
}
