//! Sends an export to a connection, in place of replies.

use super::queue::{Event, MAX_CHUNK_BYTES, POLL_MS};
use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::features::replication::export::state::ExportState;
use crate::node::server::Server;
use crate::node::session::Session;

/// Appends the next chunk of a session's export to `out`.
pub(crate) fn next_chunk(
    server: &Server,
    session: &mut Session,
    _input: &[u8],
    out: &mut Vec<u8>,
) -> Next {
    // With `client-output-buffer-limit normal`, a connection does not wait for its client.
    if session.client().output_bytes() > MAX_CHUNK_BYTES {
        return Next::Control(Control::Sleep(POLL_MS));
    }
    let (start, protocol) = (out.len(), session.protocol());
    let Some(stream) = &mut ExportState::of(session).stream else { return Next::Read };
    let event = match stream.transfer.poll() {
        Ok(event) => event,
        Err(job) => {
            session.set_job(job);
            return Next::Waiting;
        }
    };
    stream.framing.put(&event, out, protocol);
    session.touch(steady_ms());
    server.stats().sent(out.len() - start);
    if matches!(event, Event::End(_)) {
        session.close();
        return Next::Control(Control::Close);
    }
    Next::Again
}
