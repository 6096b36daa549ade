//! Delivers messages to a client that has no pending commands.

use std::sync::Arc;

use ferric_resp::Encoder;

use super::limits::MAX_REPLY_BYTES;
use crate::base::clock::steady_ms;
use crate::base::progress::{Next, Progress};
use crate::node::server::Server;
use crate::node::session::Session;

impl Server {
    /// Writes a few of a client's pending messages to `out`. A long one that follows them is
    /// returned instead, so that its subscribers need no copy each. Call this until there is neither.
    pub fn share_messages(&self, session: &mut Session, out: &mut Vec<u8>) -> Option<Arc<[u8]>> {
        session.shares_messages = true;
        self.execute(session, &[], out, false);
        session.shares_messages = false;
        let client = session.client();
        let message = client.mailbox().take_long();
        if session.origin.is_http() {
            // It is unsent until the next call. Together, its subscribers are charged for it once.
            let share = message.as_ref().map_or(0, |it| it.len() / Arc::strong_count(it));
            self.note_buffers(client, 0, share);
        }
        message.inspect(|it| self.stats().batch(steady_ms(), 0, 0, it.len()))
    }

    /// Writes about [`MAX_REPLY_BYTES`] bytes of a client's pending messages to `out`, without the
    /// setup that commands need. `None` if the client has unfinished commands.
    pub(super) fn deliver_messages(
        &self,
        session: &Session,
        out: &mut Vec<u8>,
    ) -> Option<Progress> {
        let waits = session.blocked().is_some() || session.resuming().is_some();
        if waits || session.forward.is_malformed || session.input.decoder.buffered() > 0 {
            return None;
        }
        let (start, client) = (out.len(), session.client());
        let mut reply = Encoder::with_buffer(std::mem::take(out), session.protocol());
        reply.set_limit(start.saturating_add(self.largest_reply(session)));
        client.mailbox().release(self.commit());
        let all = match session.shares_messages {
            true => client.mailbox().take_short(&mut reply),
            false => client.mailbox().take(&mut reply, MAX_REPLY_BYTES),
        };
        if reply.is_overflown() {
            // The client gets nothing more, not even the earlier messages.
            reply.truncate(start);
            client.overflow();
        }
        let (written, now_ms) = (reply.len() - start, steady_ms());
        *out = reply.into_inner();
        self.stats().batch(now_ms, 0, 0, written);
        let next = match all {
            true => self.after_growth(client, now_ms).map_or(Next::Read, Next::Control),
            false => Next::Again,
        };
        Some(Progress { wait: 0, next, ..Progress::closed() })
    }
}
