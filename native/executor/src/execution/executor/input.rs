//! The entry point for connections, which supply RESP bytes.

use ferric_engine::Missing;

use super::batch::Batch;
use super::limits::MAX_REPLY_BYTES;
use super::not_leader;
use super::upload::{self, MIN_UPLOAD_BYTES};
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::base::control::Control;
use crate::base::progress::{Next, PinnedReply, Progress};
use crate::node::buffers::charge_buffers;
use crate::node::forward::drain::Permit;
use crate::node::forward::replies::Resumed;
use crate::node::server::Server;
use crate::node::session::Session;

/// Maximum input bytes kept to repeat reads if this node turns out not to have been the leader, or
/// if the disk has no space for a write that they have seen.
const MAX_REPEATED_BYTES: usize = 256 << 10;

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
        self.execute_with(session, bytes, out, None, long, None)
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
        self.execute_with(session, bytes, out, None, long, Some(now_us))
    }

    /// [`Server::execute`] for a caller that sends the replies at once and must not block. The last
    /// value in the replies may be returned pinned instead of copied.
    #[inline(always)]
    pub fn execute_pinning(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> (Progress, Option<PinnedReply<'_>>) {
        let mut pinned = None;
        let progress = self.execute_with(session, bytes, out, Some(&mut pinned), false, None);
        // The replies may have been withdrawn.
        (progress, pinned.filter(|pinned| pinned.at < out.len()))
    }

    /// Whether the session may execute more while the replies of its last call wait for the log.
    /// It may not if that call may have to be repeated, or if the client's reading sets its pace.
    pub fn may_run_ahead(&self, session: &Session) -> bool {
        session.forward.reads.is_none()
            && session.streamed.is_none()
            && session.output_source.is_none()
            && !session.client().receives_messages()
            && self.serves()
    }

    fn execute_with<'s>(
        &'s self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
        pinned: Option<&mut Option<PinnedReply<'s>>>,
        long: bool,
        fixed_us: Option<u64>,
    ) -> Progress {
        let now_us = fixed_us.unwrap_or_else(wall_clock_us);
        ferric_runtime::sim::probe::delay("after reading the clock");
        if session.is_closing() {
            return Progress::closed();
        }
        if session.upload.is_some()
            && let Some(progress) = upload::skip_refused(self, session, bytes, out, now_us)
        {
            return progress;
        }
        if session.streamed.is_some() {
            return Progress::of(self.continue_streamed(session, bytes, out, long, now_us));
        }
        if let Some(write_output) = session.output_source {
            return Progress::of(write_output(self, session, bytes, out));
        }
        let (start, permit) = (out.len(), self.permit_call(session));
        if std::mem::take(&mut session.runs_ahead) && !permit.leads {
            // Another leader must not execute these commands while earlier ones may still be lost.
            let limits = self.limits(session);
            session.freshness.note_input(bytes.len());
            drop(session.input.decoder.feed(bytes, &limits));
            return Progress::of(Next::Again);
        }
        if permit.routes {
            if let Some(progress) = finish_forwarded(self, session, &permit, bytes, out, long) {
                return progress;
            }
        } else if !self.serves() {
            return not_leader(out, start, Next::Control(Control::Close));
        } else {
            session.forward.reads = None;
        }
        let pending = session.input.decoder.pending();
        let may_repeat = permit.leads && out.len() == start && pending.len() <= MAX_REPEATED_BYTES;
        let kept = may_repeat.then(|| pending.to_vec());
        if bytes.is_empty()
            && let Some(progress) = self.deliver_messages(session, out)
        {
            return progress;
        }
        let timing = Timing { long, now_us, is_live: fixed_us.is_none() };
        let Completed { mut progress, needs_lease, has_only_read } =
            run_batch(self, session, &permit, bytes, Output { out, pinned }, timing);
        let has_lapsed = needs_lease && !self.serves();
        // A stopped read is still in the input, behind the reads that are kept for repetition.
        if let Some(mut reads) = kept.filter(|_| has_only_read)
            && matches!(progress.next, Next::Read | Next::Again | Next::Cold | Next::Long)
            && (has_lapsed || progress.wait != 0 && !self.engine().is_durable(progress.wait))
            && bytes.len() <= MAX_REPEATED_BYTES
            && (permit.routes || !self.is_clustered() && !session.gets_messages())
        {
            reads.extend_from_slice(bytes);
            reads.truncate(reads.len().saturating_sub(session.input.decoder.buffered()));
            session.forward.reads = Some(reads);
        }
        if !has_lapsed {
            if session.upload.is_some()
                || session.input.decoder.expected_bytes() >= MIN_UPLOAD_BYTES
            {
                let has_replied = out.len() > start;
                progress.next =
                    upload::pace(self, session, progress.next, bytes.len(), has_replied);
            }
            return progress;
        }
        // Another node may be the leader by now, so these reads may be stale. Writes may or may not
        // survive, and an error reply would claim that they failed.
        out.truncate(start);
        if session.repeat_reads() {
            return Progress::of(Next::Again);
        }
        session.forward.note_doubt();
        Progress::closed()
    }
}

/// Collects the replies to commands that were forwarded earlier. Returns the result of the call if
/// no further command may run yet.
#[inline]
fn finish_forwarded(
    server: &Server,
    session: &mut Session,
    permit: &Permit<'_>,
    bytes: &[u8],
    out: &mut Vec<u8>,
    long: bool,
) -> Option<Progress> {
    session.freshness.note_input(bytes.len());
    let resumed = server.resume_forwarded(session, permit, out, true, long);
    let limits = server.limits(session);
    match resumed {
        Resumed::Ready | Resumed::Answered => {
            session.requeue(&limits);
            None
        }
        Resumed::Unknown | Resumed::Stopped(Next::Control(Control::Close)) => {
            session.close();
            Some(Progress::closed())
        }
        Resumed::Stopped(next) => {
            drop(session.input.decoder.feed(bytes, &limits));
            Some(Progress::of(next))
        }
    }
}

struct Completed {
    progress: Progress,
    /// The replies are valid only if this node is still the leader.
    needs_lease: bool,
    has_only_read: bool,
}

/// Where a batch writes its replies.
struct Output<'o, 's> {
    out: &'o mut Vec<u8>,
    /// Takes a large value that is sent without being copied, if the caller can do that.
    pinned: Option<&'o mut Option<PinnedReply<'s>>>,
}

struct Timing {
    /// The thread may block.
    long: bool,
    now_us: u64,
    /// That is a reading of the clock, and not a time that a test has fixed.
    is_live: bool,
}

/// Runs as many commands as one access to the engine allows.
#[inline]
fn run_batch<'s>(
    server: &'s Server,
    session: &mut Session,
    permit: &Permit<'_>,
    bytes: &[u8],
    output: Output<'_, 's>,
    timing: Timing,
) -> Completed {
    let Output { out, pinned } = output;
    let Timing { long, now_us, is_live } = timing;
    // Take the input out of the session, so that the decoder can borrow it while commands change the
    // session.
    let mut input = std::mem::take(&mut session.input);
    let limits = server.limits(session);
    let mut feed = input.decoder.feed(bytes, &limits);
    // A block ends the batch, because `drop` would copy it first.
    let (mut completed, now_ms) = {
        let mut batch = Batch::new(server, session, permit, out, long, now_us);
        batch.begin(is_live);
        batch.takes_streams = true;
        if pinned.is_some() && !batch.measures {
            batch.reply.allow_gap();
        }
        // Deliver messages first, so that no reply overtakes an earlier message. The exception is the
        // reply to a blocked command, which may precede the messages that it caused.
        let waited = batch.session.blocked().is_some();
        let flooded = !waited && !batch.take_mail(MAX_REPLY_BYTES);
        let stopped = match flooded {
            // Only now would the killer's fence wait for this call.
            _ if batch.session.client().is_killed() => Some(Next::Control(Control::Close)),
            true => Some(Next::Again),
            false => batch.resume_blocked(),
        };
        let resumed = stopped.is_some();
        let next = stopped.unwrap_or_else(|| batch.drain(&mut feed, &mut input.slices, limits));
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
        if let Some(pinned) = pinned {
            *pinned = batch.take_pinned_reply(server);
        }
        let progress = batch.finish(next, missing, out, bytes.len(), now_ms);
        (Completed { progress, needs_lease, has_only_read }, now_ms)
    };
    if session.restore(input) {
        charge_buffers(server, session.client());
    }
    if matches!(completed.progress.next, Next::Read)
        && let Some(control) = server.after_growth(session.client(), now_ms)
    {
        completed.progress.next = Next::Control(control);
    }
    // A client that only gets messages is idle.
    if !bytes.is_empty() {
        session.touch(now_ms);
    }
    completed
}
