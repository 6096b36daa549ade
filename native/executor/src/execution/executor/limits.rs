//! Limits on the time, input and replies of one call.

use std::time::Duration;

use ferric_commands::table::CommandEntry;
use ferric_resp::Limits;

use crate::node::context::Args;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::Transport;

/// Time slice on a normal scheduler: less than the 1 ms after which Erlang wants to switch.
pub(super) const SLICE: Duration = Duration::from_micros(400);
/// Time slice on a dedicated client thread. It fits a pipeline of several scripts: sending their
/// replies in parts would cost the client and the system more than other clients lose by waiting.
pub(super) const OWN_SLICE: Duration = Duration::from_millis(2);
/// How long a normal scheduler waits for a lock: enough for a few runs of quick commands on the
/// same key. Then the command moves to a dirty scheduler.
pub(super) const LOCK_TIMEOUT: Duration = Duration::from_micros(300);
/// How long a dirty scheduler waits for a lock before it checks for a busy script.
pub(super) const LONG_LOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for an HTTP client, whose process notices a closed connection only between two calls.
pub(super) const HTTP_LOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// Reply bytes after which a call stops.
pub(super) const MAX_REPLY_BYTES: usize = 1 << 20;
/// Maximum product of a command's keys and the subscriptions for which keyspace events are
/// published on a normal scheduler.
const MAX_QUICK_EVENT_WORK: usize = 5_000;
/// Bytes reserved for replies at the start of a call.
pub(super) const REPLY_RESERVE_BYTES: usize = 512;
/// Maximum arguments of a quick command that may leave its shard locked for the next one. With more
/// it is not quick.
pub(super) const MAX_QUICK_ARGS: usize = 8;
/// Bytes of input and output after which the clock is read, however few commands have run.
pub(super) const CLOCK_BYTES: usize = 64 << 10;

impl Server {
    /// Whether a command has to run on a dirty scheduler: by its nature, or because it would
    /// publish too many keyspace events.
    #[inline]
    pub(crate) fn may_take_long(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        entry.command.long
            || self.config().events().are_any()
                && args.len().saturating_mul(self.pubsub().total()) > MAX_QUICK_EVENT_WORK
    }

    /// Maximum bytes of pending replies for a client.
    pub(super) fn largest_reply(&self, session: &Session) -> usize {
        match session.client().peer.transport {
            Transport::Embedded => usize::MAX,
            _ if session.is_subscriber() => self.config().output_limits().pubsub().max_bytes(),
            _ => self.config().largest_reply(),
        }
    }

    /// Decoder limits for the session.
    pub(super) fn limits(&self, session: &Session) -> Limits {
        if !session.is_authenticated() {
            return Limits::unauthenticated();
        }
        let config = self.config();
        Limits {
            max_bulk: config.max_bulk(),
            max_query: config.max_query(),
            ..Limits::authenticated()
        }
    }
}

/// Whether the slow log threshold is below a time slice.
pub(super) fn has_low_slowlog_threshold(server: &Server) -> bool {
    let slower_than = server.config().tunables().slowlog_slower_than.get();
    (0..SLICE.as_micros() as i64).contains(&slower_than)
}
