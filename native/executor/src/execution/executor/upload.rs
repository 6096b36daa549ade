//! Makes a large command wait for [memory](crate::state::clients::intake) before the rest of it is
//! read, or refuses it without keeping it.

use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Missing;

use super::batch::Batch;
use crate::base::clock::steady_ms;
use crate::base::progress::{Next, Progress};
use crate::execution::memory::{CROWDED_TEXT, TOO_LARGE_TEXT};
use crate::node::buffers::charge_client;
use crate::node::server::Server;
use crate::node::session::upload::{Accepted, Upload};
use crate::node::session::{ReplyMode, Session};
use crate::state::refusal::Refusal;

/// A shorter command needs no grant. `maxclients` bounds the sum of those.
pub(super) const MIN_UPLOAD_BYTES: usize = 16 << 10;
const MAX_WAIT_MS: u64 = 30_000;

impl Server {
    /// Whether only a little of the session's input should be read, because it may have to wait in
    /// memory.
    #[inline]
    pub fn rations_input(&self, session: &Session) -> bool {
        self.clients().intake.has_waiters() && session.upload.is_none()
    }
}

/// Returns the step to take instead of `next`, after a call that was given `received` bytes.
#[inline(never)]
pub(super) fn pace(
    server: &Server,
    session: &mut Session,
    next: Next,
    received: usize,
    has_replied: bool,
) -> Next {
    let buffered = session.input.decoder.buffered();
    session.client().is_uploading.store(false, Relaxed);
    // Each command of a pipeline queues again.
    let earlier = match session.upload.take().map(|upload| *upload) {
        Some(Upload::Accepted(it)) if buffered >= it.buffered + received => Some(it),
        _ => None,
    };
    // A follower has admitted what it forwards, and a stranger must not make others wait.
    let is_exempt =
        session.forward.is_remote || session.is_replaying() || !session.is_authenticated();
    if next != Next::Read || is_exempt || session.input.decoder.expected_bytes() < MIN_UPLOAD_BYTES
    {
        let kept = earlier.map(|earlier| Accepted { buffered, wait: None, ..earlier });
        session.upload = kept.map(|kept| Box::new(Upload::Accepted(kept)));
        return next;
    }
    let mut accepted = earlier.unwrap_or_else(|| Accepted {
        ticket: server.clients().intake.ticket(),
        buffered,
        longest_arg: 0,
        wait: None,
    });
    accepted.buffered = buffered;
    let next = match ask(server, session, &mut accepted) {
        Ok(next) => next,
        // Earlier reads return to the input if their replies are withdrawn.
        Err(_) if has_replied => Next::Again,
        Err(text) => {
            server.engine().account().count_refusal();
            session.forward.reads = None;
            let skip = session.input.decoder.abandon();
            session.upload = skip.map(|skip| Box::new(Upload::Refused(skip, text)));
            note_freed_input(server, session);
            return Next::Read;
        }
    };
    session.upload = Some(Box::new(Upload::Accepted(accepted)));
    next
}

fn ask(
    server: &Server,
    session: &mut Session,
    accepted: &mut Accepted,
) -> Result<Next, &'static str> {
    let account = server.engine().account();
    let bytes = session.input.decoder.expected_bytes() as u64;
    accepted.longest_arg = accepted.longest_arg.max(session.input.decoder.expected_arg_len());
    if bytes > account.limit_with(accepted.longest_arg as u64).min(account.max_value_bytes()) {
        return Err(TOO_LARGE_TEXT);
    }
    let now_ms = steady_ms();
    // The time for which the server does not read is not the client's idle time.
    let since_ms = accepted.wait.take().map(|(_, since_ms)| since_ms);
    if since_ms.is_some() {
        session.touch(now_ms);
    }
    let Some(job) = accepted.ticket.ask(bytes, account.free_input_share()) else {
        session.client().is_uploading.store(true, Relaxed);
        return Ok(Next::Read);
    };
    let since_ms = since_ms.unwrap_or(now_ms);
    accepted.wait = Some((job, since_ms));
    session.input.decoder.shrink();
    note_freed_input(server, session);
    if now_ms - since_ms < MAX_WAIT_MS { Ok(Next::Waiting) } else { Err(CROWDED_TEXT) }
}

fn note_freed_input(server: &Server, session: &mut Session) {
    let input = std::mem::take(&mut session.input);
    session.restore(input);
    charge_client(server, session.client());
}

/// Takes the input of a refused command, if there is one. The error follows its last byte, because
/// some clients expect no reply before they have sent that.
#[inline(never)]
pub(super) fn skip_refused(
    server: &Server,
    session: &mut Session,
    bytes: &[u8],
    out: &mut Vec<u8>,
    now_us: u64,
) -> Option<Progress> {
    let limits = server.limits(session);
    let Upload::Refused(skip, text) = session.upload.as_deref_mut()? else { return None };
    let skipped = skip.feed(bytes, &limits);
    let text = *text;
    let now_ms = steady_ms();
    session.touch(now_ms);
    session.freshness.note_input(bytes.len());
    let Some(rest) = skipped.transpose() else { return Some(Progress::of(Next::Read)) };
    session.upload = None;
    let permit = server.permit_call(session);
    let mut batch = Batch::new(server, session, &permit, out, false, now_us);
    let next = match rest {
        Ok(rest) => {
            drop(batch.session.input.decoder.feed(rest, &limits));
            batch.refuse_unread(text);
            Next::Again
        }
        Err(error) => {
            error.write_reply(&mut batch.reply);
            Progress::closed().next
        }
    };
    let progress = batch.finish(next, Missing::default(), out, bytes.len(), now_ms);
    Some(progress)
}

impl Batch<'_> {
    fn refuse_unread(&mut self, text: &str) {
        let mark = self.reply.len();
        let refused = self.fail_multi(Refusal { index: None, text: text.into() });
        self.refuse(refused);
        if self.session.reply_mode != ReplyMode::On {
            self.drop_reply(mark, &[b""]);
        }
    }
}
