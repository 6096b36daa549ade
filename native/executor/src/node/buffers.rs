//! Flow control: how much input and output may wait for a client.
//!
//! Redis executes whatever it reads and buffers the replies. We do the same while the replies take
//! no more memory than the commands did. Beyond that the commands wait instead, in the query
//! buffer, so a few bytes of `GET` cannot be turned into gigabytes of replies.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::{Purpose, SMALL_WORK_BYTES};

use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::state::clients::Client;
use crate::state::clients::output_limits::OutputLimit;

/// Bytes of replies that may always be buffered for a normal client, however little it has sent.
const MIN_OUTPUT_ALLOWANCE: usize = 64 << 10;

/// A client's charge is updated at once if it is wrong by this much, and otherwise every second.
pub const CHARGE_STEP_BYTES: usize = 256 << 10;

/// The same while its socket is full, and when the charge falls. One message can fill the sockets of
/// all subscribers at once.
pub(crate) const UNSENT_STEP_BYTES: usize = 16 << 10;

/// The bytes with which a client counts in the memory account.
fn bytes_of(client: &Client) -> u64 {
    let sent = client.reply_bytes.load(Relaxed).saturating_sub(client.unsent.load(Relaxed));
    // Subscribers share their messages: see `charge_all`.
    let own = client.memory().saturating_sub(client.mailbox().bytes());
    (own + sent + client.body_bytes.load(Relaxed)) as u64
}

/// What a client's request has been charged before its next command runs.
pub(crate) fn request_bytes(client: &Client) -> u64 {
    let parts = [&client.buffered, &client.multi_bytes, &client.body_bytes];
    let input: usize = parts.into_iter().map(|bytes| bytes.load(Relaxed)).sum();
    input as u64 + client.collected.lock().bytes()
}

/// The queues of all open transactions.
pub(crate) fn queued_bytes(server: &Server) -> u64 {
    server.clients().list().iter().map(|client| client.multi_bytes.load(Relaxed) as u64).sum()
}

/// Charges the `bytes` of request bodies that the application holds for a client.
pub fn charge_bodies(server: &Server, client: &Client, bytes: usize) {
    client.body_bytes.store(bytes, Relaxed);
    charge_client(server, client);
}

/// Notes a reply that is on its way to the client's transport.
pub(crate) fn note_reply(client: &Client, bytes: usize) {
    client.reply_bytes.fetch_max(bytes, Relaxed);
}

/// Ends [`note_reply`] for a reply that was sent at once, which the transport does not report.
pub(crate) fn forget_sent_reply(client: &Client) {
    if client.unsent.load(Relaxed) == 0 {
        client.reply_bytes.store(0, Relaxed);
    }
}

/// Updates the charge of a client whose buffers have changed. True if it has grown.
#[inline(never)]
pub fn charge_client(server: &Server, client: &Client) -> bool {
    let bytes = bytes_of(client);
    let mut charge = client.charge.lock();
    let before = charge.bytes();
    let is_precise = client.unsent.load(Relaxed) > 0 || bytes < before;
    let step = if is_precise { UNSENT_STEP_BYTES } else { CHARGE_STEP_BYTES };
    if before.abs_diff(bytes) >= step as u64 {
        charge.set(server.engine().account(), bytes);
    }
    charge.bytes() > before
}

/// [`charge_client`] outside a command. Disconnects clients before they exhaust the machine.
#[inline(never)]
pub fn charge_buffers(server: &Server, client: &Client) -> bool {
    let account = server.engine().account();
    let has_grown = charge_client(server, client);
    if has_grown && account.bytes(Purpose::Clients) > account.ceiling() {
        server.dismiss(steady_ms());
    }
    has_grown
}

/// Charges the small changes of all clients, and what is kept for reuse.
pub(super) fn charge_all(server: &Server, clients: &[Arc<Client>]) {
    let account = server.engine().account();
    for client in clients {
        forget_sent_reply(client);
        let bytes = bytes_of(client);
        client.charge.lock().set(account, bytes);
    }
    server.node.scripts.size_by(server.engine().max_memory());
    // The longest mailbox stands for all, because their sum counts a message once per subscriber.
    let messages = clients.iter().map(|client| client.mailbox().bytes()).max().unwrap_or(0);
    let shared = server.node.scripts.memory_bytes() + messages + ferric_resp::pool::bytes();
    account.set(Purpose::Idle, shared as u64 + server.features().memory().kept);
}

/// Charges the `bytes` of replies that the application has collected for a client. Returns whether
/// it may collect more.
pub fn charge_collected(server: &Server, client: &Client, bytes: usize) -> bool {
    let account = server.engine().account();
    let bytes = bytes as u64;
    let mut collected = client.collected.lock();
    // What is no longer being collected is about to be sent.
    client.reply_bytes.store(if bytes == 0 { collected.bytes() as usize } else { 0 }, Relaxed);
    collected.set(account, bytes);
    drop(collected);
    charge_client(server, client);
    let work = account.work_bytes().saturating_sub(account.bytes(Purpose::Reserved));
    let all = work + account.bytes(Purpose::Clients);
    bytes <= SMALL_WORK_BYTES
        || work <= account.limit()
            && all <= account.ceiling()
            && !account.is_crowded(request_bytes(client))
}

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
    /// replies. Disconnects this client or others if that exceeds a limit. Returns true if the
    /// transport must free these replies before it serves another client.
    pub fn note_buffers(&self, client: &Client, queued: usize, unsent: usize) -> bool {
        let was_unsent = client.unsent.swap(unsent, Relaxed);
        let before = client.queued.swap(queued, Relaxed) + was_unsent;
        if unsent < was_unsent {
            client.note_streamed();
        }
        note_reply(client, unsent);
        forget_sent_reply(client);
        if charge_buffers(self, client) && unsent > was_unsent && self.shed_unread_replies(client) {
            return true;
        }
        let growth = (queued + unsent).saturating_sub(before);
        if growth == 0 {
            return false;
        }
        // The limits are behind a global lock, and mostly only the input has grown.
        let output = client.output_bytes();
        if output > 0 && output > self.output_limit_of(client).max_bytes() {
            client.overflow();
        }
        self.after_buffer_growth(growth, steady_ms());
        false
    }

    /// The `client-output-buffer-limit` of the client's class.
    pub(crate) fn output_limit_of(&self, client: &Client) -> OutputLimit {
        let limits = self.config().output_limits();
        if client.receives_messages() { limits.pubsub() } else { limits.normal() }
    }
}
