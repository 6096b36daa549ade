//! Flow control: how much input and output may wait for a client.
//!
//! Redis executes whatever it reads and buffers the replies. We do the same while the replies take
//! no more memory than the commands did. Beyond that the commands wait instead, in the query
//! buffer, so a few bytes of `GET` cannot be turned into gigabytes of replies.

use std::sync::atomic::Ordering::Relaxed;

use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::state::clients::Client;
use crate::state::clients::output_limits::OutputLimit;

/// Bytes of replies that may always be buffered for a normal client, however little it has sent.
const MIN_OUTPUT_ALLOWANCE: usize = 64 << 10;

impl Server {
    /// Bytes of replies that may be buffered for a client before its further commands have to wait.
    /// `executed` is the size of the commands that these replies answer.
    pub fn output_allowance(&self, client: &Client, executed: usize) -> usize {
        if client.receives_messages() {
            // Messages stay in the mailbox, where the publishers apply the limits.
            return 0;
        }
        if client.is_streaming() {
            // The rest of the reply can wait in the snapshot, which takes no further memory.
            return 0;
        }
        let proportional = (MIN_OUTPUT_ALLOWANCE + executed).min(self.config().max_query());
        // A client that does not read must be able to reach the configured limits.
        proportional.max(self.config().output_limits().normal().threshold())
    }

    /// Whether a client's unexecuted input has reached `client-query-buffer-limit`.
    pub fn is_query_buffer_full(&self, client: &Client) -> bool {
        client.query_bytes() >= self.config().max_query()
    }

    /// Records how many bytes the transport holds for a client: `queued` input and `unsent`
    /// replies. Disconnects this client or others if that exceeds a limit.
    pub fn note_buffers(&self, client: &Client, queued: usize, unsent: usize) {
        let was_unsent = client.unsent.swap(unsent, Relaxed);
        let before = client.queued.swap(queued, Relaxed) + was_unsent;
        if unsent < was_unsent {
            client.note_streamed();
        }
        let growth = (queued + unsent).saturating_sub(before);
        if growth == 0 {
            return;
        }
        if client.output_bytes() > self.output_limit_of(client).max_bytes() {
            client.overflow();
        }
        self.after_buffer_growth(growth, steady_ms());
    }

    /// The `client-output-buffer-limit` of the client's class.
    pub(crate) fn output_limit_of(&self, client: &Client) -> OutputLimit {
        let limits = self.config().output_limits();
        if client.receives_messages() { limits.pubsub() } else { limits.normal() }
    }
}
