//! A session's streamed reply; see [`ferric_commands::streaming`].

use ferric_commands::streaming::Continuation;

use super::Session;

/// The rest of the reply that a session has begun.
pub struct StreamedReply {
    pub rest: Continuation,
    /// The index of the command.
    pub command: usize,
    /// The store generation in which the command ran.
    pub generation: u64,
}

impl Session {
    /// Sets the reply that has to be completed before the client gets anything else.
    pub(crate) fn set_streamed(&mut self, reply: Option<Box<StreamedReply>>) {
        self.client.set_streaming(reply.is_some());
        self.streamed = reply;
    }
}
