//! Writes the further parts of a streamed reply, one per call.
//!
//! The command has finished, and its first part has waited for the log like any reply. The rest
//! comes from a snapshot, so it needs no lock, no lease and no further wait. The transport calls
//! again only when the client has taken the last part: see `Server::output_allowance`.

use ferric_resp::Encoder;
use ferric_runtime::time;

use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::node::context::Fault;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::node::session::streaming::StreamedReply;

/// How often a reply that needs pages checks whether the store has been reopened.
const REOPEN_POLL_MS: u64 = 50;

impl Server {
    /// Appends the next part of a session's streamed reply to `out`. `bytes` is kept for later.
    #[cold]
    pub(super) fn continue_streamed(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
        long: bool,
        now_us: u64,
    ) -> Next {
        let limits = self.limits(session);
        drop(session.input.decoder.feed(bytes, &limits));
        // The client has seen the first part, so the command cannot be repeated any more.
        session.forward.reads = None;
        let needs_store = session.streamed.as_ref().is_some_and(|it| it.rest.has_pages());
        if needs_store && self.engine().is_closed() {
            return Next::Control(Control::Sleep(REOPEN_POLL_MS));
        }
        let Some(mut streamed) = session.streamed.take_if(|_| long) else { return Next::Long };

        let (start, began) = (out.len(), time::now());
        let mut reply = Encoder::with_buffer(std::mem::take(out), session.protocol());
        reply.set_double_format(self.config().redis_version().double_format());
        reply.set_limit(start.saturating_add(self.largest_reply(session)));
        let written = streamed.rest.write_part(&mut self.engine().enter(now_us / 1000), &mut reply);
        let is_overflown = reply.is_overflown();
        *out = reply.into_inner();
        // A change of the leader closes the store. The reply continues in its next opening.
        let fault = written.err().filter(|_| !(needs_store && self.engine().is_closed()));
        self.stats().executed(streamed.command, 0, fault.iter().len() as u64, time::since(began));
        if let Some(fault) = fault {
            session.client().log_disconnect(&self.describe_failure(&streamed, &fault));
        } else if is_overflown {
            session.client().overflow();
        } else {
            self.stats().sent(out.len() - start);
            session.touch(steady_ms());
            session.set_streamed(Some(streamed).filter(|it| !it.rest.is_done()));
            return Next::Again;
        }
        // The protocol has no way to report an error inside a reply.
        out.truncate(start);
        session.close();
        Next::Control(Control::Close)
    }

    fn describe_failure(&self, streamed: &StreamedReply, fault: &Fault) -> String {
        let cause = match fault {
            // Only the opening that took the snapshot keeps its pages.
            _ if streamed.generation != self.generation() => "the leader has changed",
            Fault::Error(text) => text,
            Fault::Ended(text) => text,
            _ => "the store has failed",
        };
        format!("the rest of its reply cannot be read: {cause}")
    }
}
