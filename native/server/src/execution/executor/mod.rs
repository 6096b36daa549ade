//! The executor: the only path from a client's bytes to the engine and back.
//!
//! One call takes a chunk of input and runs as many of its commands as it can, with one access to
//! the engine. It stops early when its time slice or reply size is used up, when a command must
//! wait or run elsewhere, and when the transport has to act. The remaining input stays in the
//! session.

use std::time::Duration;

use ferric_commands::table::{self, CommandEntry};
use ferric_engine::{Loan, Lsn, Missing};
use ferric_resp::{Decoder, Limits};

use crate::clients::Transport;
use crate::clock::{steady_ms, wall_clock_us};
use crate::context::Args;
use crate::control::Control;
use crate::forward::drain::Permit;
use crate::forward::replies::Resumed;
use crate::forward::round::with_first;
use crate::gate::{not_here, unknown_outcome};
use crate::refusal;
use crate::server::Server;
use crate::session::Session;

mod batch;
#[cfg(test)]
mod cold_cost_tests;
#[cfg(test)]
mod cold_tests;
#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod damage_tests;
mod lookahead;
mod messages;
mod meter;
mod notice;
#[cfg(test)]
mod paged_tests;
mod postpone;
#[cfg(test)]
mod read_tests;
pub(crate) mod reads;
mod resume;
mod route;
mod serve;
#[cfg(test)]
mod tests;

use crate::refusal::Refusal;
use batch::Batch;
use lookahead::Lookahead;
pub use meter::Exclusive;

/// Time slice on a normal scheduler: less than the 1 ms after which Erlang wants to switch.
const SLICE: Duration = Duration::from_micros(400);
/// Time slice on a dedicated client thread. It fits a pipeline of several scripts: sending their
/// replies in parts would cost the client and the system more than other clients lose by waiting.
const OWN_SLICE: Duration = Duration::from_millis(2);
/// How long a normal scheduler waits for a lock: enough for a few runs of quick commands on the
/// same key. Then the command moves to a dirty scheduler.
const PATIENCE: Duration = Duration::from_micros(300);
/// How long a dirty scheduler waits for a lock before it checks for a busy script.
const LONG_PATIENCE: Duration = Duration::from_secs(1);
/// Time slice on a dirty scheduler.
pub(crate) const LONG_SLICE: Duration = Duration::from_millis(50);
/// Reply bytes after which a call stops.
const MAX_REPLY: usize = 1 << 20;
/// Maximum product of a command's keys and the subscriptions for which keyspace events are
/// published on a normal scheduler.
const MAX_TOLD: usize = 5_000;
/// Bytes reserved for replies at the start of a call.
const FIRST_REPLY: usize = 512;
/// Maximum arguments of a quick command that may leave its shard locked for the next one. With more
/// it is not quick.
const QUICK_WORDS: usize = 8;
/// Bytes of input and output after which the clock is read, however few commands have run.
const CLOCK_BYTES: usize = 64 << 10;

/// Maximum input bytes kept to repeat reads if this node turns out not to have been the leader.
const MAX_REPEATED: usize = 256 << 10;

/// The result of a call.
#[derive(Debug)]
pub struct Progress {
    /// The replies must not be sent before the log is durable up to here; 0: at once.
    pub wait: Lsn,
    /// The caller's next step after sending the replies.
    pub next: Next,
    /// With [`Next::Cold`], the data to fetch before the next call; otherwise empty.
    pub missing: Missing,
    /// How long the commands took, as far as it was measured.
    pub took: Duration,
    /// The part of `took` during which the commands held one shard's lock.
    pub exclusive: Exclusive,
}

impl Progress {
    /// Nothing was executed here.
    fn of(next: Next) -> Progress {
        Progress { next, ..Progress::closed() }
    }

    /// Nothing was executed, and nothing more will be.
    pub(crate) fn closed() -> Progress {
        let next = Next::Control(Control::Close);
        let (missing, exclusive) = Default::default();
        Progress { wait: 0, next, missing, took: Duration::ZERO, exclusive }
    }
}

/// Why a call ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// All complete commands are consumed: supply more input.
    Read,
    /// The time slice or the reply size is used up: call again.
    Again,
    /// The next command is long: call again on a dirty scheduler.
    Long,
    /// Too much data is waiting for the disk: call again when the backlog has shrunk.
    Busy,
    /// A key is only on disk: call again once [`Progress::missing`] has been fetched.
    Cold,
    /// The command waits for a job or another node: call again when [`Session::wait_for_job`]
    /// signals.
    Waiting,
    /// The transport has to act, then call again (except after closing).
    Control(Control),
}

/// A pinned value that the transport inserts into the replies when it sends them.
pub struct Lent<'s> {
    /// Its offset in the replies.
    pub at: usize,
    /// Its bytes.
    pub value: Loan<'s>,
}

/// The result of one command.
enum Ran {
    /// The command has finished and its reply is written.
    Done,
    /// The command has finished, and the transport has to act.
    Control(Control),
    /// The command did not run and has to be submitted again.
    Stopped(Next),
}

impl Server {
    /// Runs the commands in the session's buffered input and in `bytes`, appending replies to
    /// `out`. `long` means that the calling thread may block (a dirty scheduler).
    pub fn execute(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
        long: bool,
    ) -> Progress {
        self.execute_at(session, bytes, out, long, wall_clock_us())
    }

    /// Like `execute`, at a given Unix time in microseconds.
    pub fn execute_at(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
        long: bool,
        now_us: u64,
    ) -> Progress {
        self.execute_with(session, bytes, (out, None), long, now_us)
    }

    /// [`Server::execute`] for a caller that sends the replies at once and must not block. The last
    /// value in the replies may be returned pinned instead of copied.
    pub fn execute_lending(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> (Progress, Option<Lent<'_>>) {
        let (mut lent, now_us) = (None, wall_clock_us());
        let progress = self.execute_with(session, bytes, (out, Some(&mut lent)), false, now_us);
        // The replies may have been withdrawn.
        (progress, lent.filter(|lent| lent.at < out.len()))
    }

    fn execute_with<'s>(
        &'s self,
        session: &mut Session,
        bytes: &[u8],
        (out, lent): (&mut Vec<u8>, Option<&mut Option<Lent<'s>>>),
        long: bool,
        now_us: u64,
    ) -> Progress {
        if session.is_closing() {
            return Progress::closed();
        }
        if session.exporting.is_streaming() {
            return Progress::of(self.send_export(session, out));
        }
        let (start, permit) = (out.len(), self.permit_call(session));
        let mut kept = None;
        if permit.routes {
            session.freshness.note_input(bytes.len());
            let (resumed, limits) =
                (self.resume_forwarded(session, permit.leads, out, true), self.limits(session));
            match resumed {
                Resumed::Ready | Resumed::Answered => session.requeue(&limits),
                Resumed::Unknown | Resumed::Stopped(Next::Control(Control::Close)) => {
                    session.close();
                    return Progress::closed();
                }
                Resumed::Stopped(next) => {
                    drop(session.input.decoder.feed(bytes, &limits));
                    return Progress::of(next);
                }
            }
            let pending = session.input.decoder.pending();
            let may_repeat = permit.leads && out.len() == start && pending.len() <= MAX_REPEATED;
            kept = may_repeat.then(|| pending.to_vec());
        } else if !self.serves() {
            return not_here(out, start, Next::Control(Control::Close));
        }
        if bytes.is_empty()
            && let Some(progress) = self.deliver(session, out)
        {
            return progress;
        }
        // Take the input out of the session, so that the decoder can borrow it while commands
        // change the session.
        let mut input = std::mem::take(&mut session.input);
        let limits = self.limits(session);
        // The lookahead cannot decode input that starts in the middle of a command.
        let mut ahead = Decoder::new();
        let fresh = if input.decoder.buffered() == 0 { bytes } else { &[] };
        let mut ahead = Lookahead::new(ahead.feed(fresh, &limits), fresh);
        let mut feed = input.decoder.feed(bytes, &limits);
        let mut batch = Batch::new(self, session, &permit, out, long, now_us);
        if lent.is_some() && !batch.measures {
            batch.reply.allow_gap();
        }
        // Deliver messages first, so that no reply overtakes an earlier message. The exception is
        // the reply to a blocked command, which may precede the messages that it caused.
        let waited = batch.session.blocked().is_some();
        let flooded = !waited && !batch.take_mail(MAX_REPLY);
        let stopped = if flooded { Some(Next::Again) } else { batch.go_on() };
        let resumed = stopped.is_some();
        let next = stopped
            .unwrap_or_else(|| batch.drain(&mut feed, &mut ahead, &mut input.slices, limits));
        ahead.end();
        drop(feed);
        let next = match next {
            Next::Control(Control::Close) => next,
            next => batch.send_round().unwrap_or(next),
        };
        let (needs_lease, has_only_read) = (batch.needs_lease, batch.unrepeatable == 0);
        let missing = match next {
            Next::Cold if resumed => batch.missing_of_resumed(),
            Next::Cold => batch.missing_of(input.decoder.pending(), &mut input.slices),
            _ => Missing::default(),
        };
        let now_ms = steady_ms();
        if let Some(lent) = lent {
            *lent = batch.take_lent(self);
        }
        let (wait, took, exclusive) = batch.finish(&next, out, bytes.len(), now_ms);
        session.restore(input);
        let crowded = || self.after_growth(session.client(), now_ms);
        let next = match next {
            Next::Read => crowded().map_or(Next::Read, Next::Control),
            other => other,
        };
        // A client that only gets messages is idle.
        if !bytes.is_empty() {
            session.touch(now_ms);
        }
        let has_lapsed = needs_lease && !self.serves();
        // A stopped read is still in the input, behind the reads that are kept for repetition.
        if let Some(mut reads) = kept.filter(|_| has_only_read)
            && matches!(next, Next::Read | Next::Again | Next::Cold | Next::Long)
            && (has_lapsed || wait != 0 && !self.engine().is_durable(wait))
            && bytes.len() <= MAX_REPEATED
        {
            reads.extend_from_slice(bytes);
            reads.truncate(reads.len().saturating_sub(session.input.decoder.buffered()));
            session.forward.reads = Some(reads);
        }
        if has_lapsed {
            // Another node may be the leader by now, so these reads may be stale. Writes may or may
            // not survive, and an error reply would claim that they failed.
            out.truncate(start);
            return if session.repeat_reads() {
                Progress::of(Next::Again)
            } else {
                Progress::closed()
            };
        }
        Progress { wait, next, missing, took, exclusive }
    }

    /// Runs one command given as arguments. With [`Next::Again`], [`Next::Busy`], [`Next::Long`],
    /// [`Next::Cold`] or [`Next::Waiting`] it has not finished and has to be submitted again.
    pub fn call(
        &self,
        session: &mut Session,
        args: &[&[u8]],
        out: &mut Vec<u8>,
        long: bool,
    ) -> Progress {
        if session.is_closing() {
            return Progress::closed();
        }
        let (start, permit) = (out.len(), self.permit_call(session));
        if !permit.routes {
            if !self.serves() {
                return not_here(out, start, Next::Read);
            }
            return self.call_now(session, &permit, args, out, long).0;
        }
        match self.resume_forwarded(session, permit.leads, out, false) {
            Resumed::Ready => {}
            Resumed::Answered => return Progress::of(Next::Read),
            Resumed::Unknown => return unknown_outcome(out, start),
            Resumed::Stopped(next) => {
                if next == Next::Control(Control::Close) {
                    session.close();
                }
                return Progress::of(next);
            }
        }
        let again = std::mem::take(&mut session.forward.again);
        if again.is_empty() {
            return self.call_now(session, &permit, args, out, long).0;
        }
        // A command that has been blocked comes back with other arguments, such as XREAD's IDs.
        let (progress, stopped) =
            with_first(&again, |args| self.call_now(session, &permit, args, out, long));
        if stopped {
            session.forward.again = again;
        }
        progress
    }

    /// Also returns whether the command has stopped without any effect.
    #[inline]
    fn call_now(
        &self,
        session: &mut Session,
        permit: &Permit<'_>,
        args: Args<'_>,
        out: &mut Vec<u8>,
        long: bool,
    ) -> (Progress, bool) {
        let (start, now_us) = (out.len(), wall_clock_us());
        let mut batch = Batch::new(self, session, permit, out, long, now_us);
        let (next, stopped) = match batch.call_or_go_on(args) {
            Ran::Done => (Next::Read, false),
            Ran::Control(control) => (Next::Control(control), false),
            Ran::Stopped(next) => (next, true),
        };
        let next = batch.send_round().unwrap_or(next);
        let (needs_lease, has_only_read) = (batch.needs_lease, batch.unrepeatable == 0);
        let missing = match next {
            Next::Cold if batch.session.resuming().is_some() => batch.missing_of_resumed(),
            Next::Cold => batch.missing_of_command(args),
            _ => Missing::default(),
        };
        let bytes = if stopped { 0 } else { args.iter().map(|arg| arg.len()).sum() };
        let now_ms = steady_ms();
        let (wait, took, exclusive) = batch.finish(&next, out, bytes, now_ms);
        session.touch(now_ms);
        if !stopped {
            session.freshness.end_call();
        }
        if needs_lease && !self.serves() && !(permit.routes && stopped) {
            if !(permit.routes && has_only_read) {
                return (unknown_outcome(out, start), false);
            }
            out.truncate(start);
            return (Progress::of(Next::Again), true);
        }
        // A stopped command has no reply that could depend on the log.
        (Progress { wait: if stopped { 0 } else { wait }, next, missing, took, exclusive }, stopped)
    }

    /// Whether a command has to run on a dirty scheduler: by its nature, or because it would
    /// publish too many keyspace events.
    #[inline]
    pub(crate) fn may_take_long(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        entry.command.long
            || self.config().events().are_any()
                && args.len().saturating_mul(self.pubsub().total()) > MAX_TOLD
    }

    /// Maximum bytes of pending replies for a client.
    fn largest_reply(&self, session: &Session) -> usize {
        match session.client().peer.transport {
            Transport::Embedded => usize::MAX,
            _ if session.is_subscriber() => self.config().output_limits().pubsub().most(),
            _ => self.config().largest_reply(),
        }
    }

    /// Decoder limits for the session.
    fn limits(&self, session: &Session) -> Limits {
        if !session.is_authenticated() {
            return Limits::unauthenticated();
        }
        let config = self.config();
        Limits {
            max_bulk: config.max_bulk(),
            max_query: config.max_query(),
            ..Limits::authenticated()
        }
    }
}

/// Whether the slow log threshold is below a time slice.
fn wants_quick(server: &Server) -> bool {
    let slower_than = server.config().tunables().slowlog_slower_than.get();
    (0..SLICE.as_micros() as i64).contains(&slower_than)
}

/// Finds the command or subcommand that the arguments name.
#[inline]
fn find(args: Args<'_>) -> Result<&'static CommandEntry, Refusal> {
    let name = args.first().copied().unwrap_or_default();
    let Some(entry) = table::lookup(name) else { return Err(refusal::unknown(args)) };
    if entry.subcommands().is_empty() {
        return Ok(entry);
    }
    let Some(second) = args.get(1) else { return Ok(entry) };
    entry.subcommand(second).ok_or_else(|| refusal::unknown_subcommand(entry, second))
}
