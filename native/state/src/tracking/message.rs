//! The messages for tracking clients.

use std::sync::Arc;

use ferric_resp::{Encoder, Protocol};

/// The invalidation channel for clients without push messages.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// The keys that a client must invalidate.
#[derive(Clone, Copy)]
pub(super) enum Stale<'a> {
    Keys(&'a [&'a [u8]]),
    /// Everything.
    All,
}

/// The message, as mailboxes keep it: its first byte is that of RESP2.
pub(super) fn push(stale: Stale<'_>, resp3: bool) -> Arc<[u8]> {
    let protocol = if resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
    let mut message = Encoder::with_buffer(Vec::new(), protocol);
    if resp3 {
        message.push(2);
        message.bulk(b"invalidate");
    } else {
        message.push(3);
        message.bulk(b"message");
        message.bulk(CHANNEL);
    }
    match stale {
        Stale::Keys(keys) => {
            message.array(keys.len());
            keys.iter().for_each(|key| message.bulk(key));
        }
        Stale::All => message.null(),
    }
    message.into_inner().into()
}

/// The message that a client's redirection target has disconnected.
pub(super) fn redirection_broken(id: u64) -> Arc<[u8]> {
    let mut message = Encoder::with_buffer(Vec::new(), Protocol::Resp3);
    message.push(2);
    message.bulk(b"tracking-redir-broken");
    message.integer(i64::try_from(id).unwrap_or(i64::MAX));
    message.into_inner().into()
}
