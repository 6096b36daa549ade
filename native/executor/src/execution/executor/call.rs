//! The entry point for callers that supply one command as a list of arguments.

use ferric_engine::Missing;

use super::batch::Batch;
use super::{Ran, not_leader};
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::base::control::Control;
use crate::base::errors::OwnError;
use crate::base::progress::{Next, Progress};
use crate::execution::memory::MAX_UNCHARGED_ARG_BYTES;
use crate::node::context::Args;
use crate::node::forward::drain::Permit;
use crate::node::forward::replies::Resumed;
use crate::node::forward::round::with_first;
use crate::node::server::Server;
use crate::node::session::Session;

/// Offers a pipeline's next commands to a function, until that returns false: the command has not
/// joined the round, and has not run.
type Following<'f> = &'f mut dyn FnMut(&mut dyn FnMut(Args<'_>) -> bool);

impl Server {
    /// Runs one command given as arguments. With [`Next::Again`], [`Next::Busy`], [`Next::Long`],
    /// [`Next::Cold`] or [`Next::Waiting`] it has not finished and has to be submitted again.
    pub fn call(
        &self,
        session: &mut Session,
        args: &[&[u8]],
        out: &mut Vec<u8>,
        long: bool,
    ) -> Progress {
        self.call_ahead(session, args, &mut |_| {}, out, long)
    }

    /// Like [`Server::call`]. If the command goes to another node, the following ones may join its
    /// round. If any has, continue with [`Server::collect_round`] instead of submitting it again.
    #[inline]
    pub fn call_ahead(
        &self,
        session: &mut Session,
        args: &[&[u8]],
        following: Following<'_>,
        out: &mut Vec<u8>,
        long: bool,
    ) -> Progress {
        if session.is_closing() {
            return Progress::closed();
        }
        let (start, permit) = (out.len(), self.permit_call(session));
        if !permit.routes {
            if !self.serves() {
                return not_leader(out, start, Next::Read);
            }
            return self.call_now(session, &permit, args, following, out, long).0;
        }
        match self.resume_forwarded(session, &permit, out, false, long) {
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
            return self.call_now(session, &permit, args, following, out, long).0;
        }
        // A command that has been blocked comes back with other arguments, such as XREAD's IDs.
        let (progress, stopped) =
            with_first(&again, |args| self.call_now(session, &permit, args, following, out, long));
        if stopped {
            session.forward.again = again;
        }
        progress
    }

    /// Appends the replies that have arrived for a round of [`Server::call_ahead`]. After
    /// [`Next::Read`], the unanswered commands have had no effect, and have to be submitted again.
    /// After `None`, their outcome is unknown.
    pub fn collect_round(&self, session: &mut Session, out: &mut Vec<u8>) -> Option<Next> {
        let permit = self.permit_call(session);
        match self.resume_forwarded(session, &permit, out, false, false) {
            Resumed::Ready | Resumed::Answered => {
                session.forward.again = Vec::new();
                Some(Next::Read)
            }
            Resumed::Unknown => None,
            Resumed::Stopped(next) => {
                if next == Next::Control(Control::Close) {
                    session.close();
                }
                Some(next)
            }
        }
    }

    /// Also returns whether the command has stopped without any effect.
    #[inline]
    fn call_now(
        &self,
        session: &mut Session,
        permit: &Permit<'_>,
        args: Args<'_>,
        following: Following<'_>,
        out: &mut Vec<u8>,
        long: bool,
    ) -> (Progress, bool) {
        let (start, now_us) = (out.len(), wall_clock_us());
        let mut batch = Batch::new(self, session, permit, out, long, now_us);
        batch.begin(true);
        let mut arg_bytes: usize = args.iter().map(|arg| arg.len()).sum();
        batch.is_large = arg_bytes > MAX_UNCHARGED_ARG_BYTES;
        let (next, stopped) = match batch.call_or_resume(args) {
            Ran::Done => (Next::Read, false),
            Ran::Streaming => unreachable!("a call takes only whole replies"),
            Ran::Control(control) => (Next::Control(control), false),
            Ran::Stopped(next) => (next, true),
        };
        if batch.session.forward.is_collecting() && next == Next::Read {
            following(&mut |args| {
                let has_joined = matches!(batch.intercept(args), Some(Ran::Done));
                if has_joined {
                    arg_bytes += args.iter().map(|arg| arg.len()).sum::<usize>();
                }
                has_joined
            });
        }
        let next = batch.send_round().unwrap_or(next);
        let (needs_lease, has_only_read) = (batch.needs_lease, batch.unrepeatable == 0);
        let missing = match next {
            Next::Cold if batch.session.resuming().is_some() => batch.missing_of_resumed(),
            Next::Cold => batch.missing_of_command(args),
            _ => Missing::default(),
        };
        let bytes = if stopped { 0 } else { arg_bytes };
        let now_ms = steady_ms();
        let progress = batch.finish(next, missing, out, bytes, now_ms);
        drop(batch);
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
        (Progress { wait: if stopped { 0 } else { progress.wait }, ..progress }, stopped)
    }
}

/// Replaces `out` from `start` on with the reply to an embedded call that ran when another node may
/// already have been the leader.
pub(crate) fn unknown_outcome(out: &mut Vec<u8>, start: usize) -> Progress {
    out.truncate(start);
    out.extend_from_slice(OwnError::LeaderChanged.reply().as_bytes());
    Progress { next: Next::Read, ..Progress::closed() }
}
