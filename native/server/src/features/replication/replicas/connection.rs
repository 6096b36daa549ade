//! A replica's connection: it sends the link's output in place of replies, and reads
//! acknowledgements in place of commands.

use std::sync::atomic::Ordering::Relaxed;

use ferric_resp::{ArgSlices, Decoder, Limits, Step};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::link::{Attachment, Taken};
use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::features::replication::export::queue::{MAX_CHUNK_BYTES, POLL_MS};
use crate::features::replication::export::state::ExportState;
use crate::node::server::Server;
use crate::node::session::Session;

/// Far more than an acknowledgement takes.
const MAX_INPUT_BYTES: usize = 4 << 10;

pub(super) fn take_over(session: &mut Session, attachment: Attachment) {
    ExportState::of(session).replica = Some(Box::new(attachment));
    session.output_source = Some(exchange);
    session.client().is_replica.store(true, Relaxed);
    // The link has a timeout of its own.
    session.client().no_timeout.store(true, Relaxed);
    // Ends this call, so that no further command runs.
    session.running.control = Some(Control::Sleep(0));
}

fn exchange(server: &Server, session: &mut Session, input: &[u8], out: &mut Vec<u8>) -> Next {
    let is_congested = session.client().output_bytes() > MAX_CHUNK_BYTES;
    let Some(attachment) = &mut ExportState::of(session).replica else { return Next::Read };
    let start = out.len();
    let mut acked = None;
    let is_valid = read_acks(&mut attachment.decoder, input, &mut acked);
    if !input.is_empty() {
        attachment.note_input(acked);
    }
    let next = match is_valid {
        true if is_congested => Next::Control(Control::Sleep(POLL_MS)),
        true => match attachment.take(out) {
            Taken::All => Next::Read,
            Taken::Some => Next::Again,
            Taken::Last => Next::Control(Control::Close),
        },
        false => Next::Control(Control::Close),
    };
    session.touch(steady_ms());
    server.stats().sent(out.len() - start);
    if next == Next::Control(Control::Close) {
        session.close();
    }
    next
}

/// Stores the last offset of `REPLCONF ACK offset ...`. Returns false if the input is invalid.
fn read_acks(decoder: &mut Decoder, input: &[u8], acked: &mut Option<u64>) -> bool {
    let mut slices = ArgSlices::new();
    let mut feed = decoder.feed(input, &Limits::authenticated());
    loop {
        match feed.next() {
            Step::Command => slices.with(feed.args(), |args| {
                if let [name, option, offset, ..] = args
                    && is_option(name, "REPLCONF")
                    && is_option(option, "ACK")
                {
                    *acked = parse_i64(offset).and_then(|offset| offset.try_into().ok());
                }
            }),
            Step::Incomplete { .. } => break,
            Step::Error(_) => return false,
        }
    }
    drop(feed);
    decoder.buffered() <= MAX_INPUT_BYTES
}
