//! Disconnects clients: idle ones (`timeout`), slow readers (`client-output-buffer-limit`), those
//! that stall in a large command or reply, and the largest when all together use too much memory
//! (`maxmemory-clients`, or all that the machine has). Also ends the turn of blocked clients that
//! have been woken and do not run, and slow scripts that would exhaust the memory.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::Purpose;

use crate::base::control::Control;
use crate::node::buffers::{UNSENT_STEP_BYTES, charge_all};
use crate::node::release::misses_refusals;
use crate::node::server::Server;
use crate::state::clients::streaming::STALLED;
use crate::state::clients::{Client, Transport};

/// The minimum of `maxmemory-clients`, as in Redis, so that an operator can still connect and
/// change it.
const MIN_CLIENTS_MEMORY: usize = 128 << 10;
/// A client that uses more than this fraction (1/n) of the limit triggers a check before the next
/// round.
const LARGE_CLIENT_DIVISOR: usize = 8;
/// How long a client may pause within a large command while others wait for its memory.
const MAX_UPLOAD_PAUSE_MS: u64 = 10_000;

impl Server {
    /// Enforces `maxmemory-clients` after a client's commands if that client has grown large.
    /// Returns the action for its own connection.
    #[inline]
    pub(crate) fn after_growth(&self, client: &Client, now_ms: u64) -> Option<Control> {
        if self.config().tunables().clients_memory.get() == 0 {
            return None;
        }
        let limit = clients_memory_limit(self);
        let is_large = limit > 0 && client.memory() > limit / LARGE_CLIENT_DIVISOR;
        if is_large { self.dismiss_now(client, now_ms) } else { None }
    }

    /// Enforces `maxmemory-clients` whenever all client buffers together have grown by a fraction
    /// of it, so that many small clients cannot overshoot it between two rounds.
    pub(crate) fn after_buffer_growth(&self, bytes: usize, now_ms: u64) {
        let (limit, growth) = (clients_memory_limit(self), &self.clients().growth);
        if limit > 0 && growth.fetch_add(bytes, Relaxed) + bytes > limit / LARGE_CLIENT_DIVISOR {
            growth.store(0, Relaxed);
            self.dismiss(now_ms);
        }
    }

    /// If the process is about to run out of memory, disconnects a client whose unread replies have
    /// just `grown`, and returns true. The client with the most follows, or stalled clients would
    /// keep that memory for ever. It alone is not enough, because it is closed only later.
    #[cold]
    pub(crate) fn shed_unread_replies(&self, grown: &Client) -> bool {
        let is_large = grown.unsent.load(Relaxed) >= UNSENT_STEP_BYTES;
        if !is_large || !self.engine().account().stops_small_work(0, grown.memory() as u64) {
            return false;
        }
        let unread = |client: &Client| client.unsent.load(Relaxed);
        let is_candidate =
            |client: &Client| unread(client) >= UNSENT_STEP_BYTES && !client.no_evict.load(Relaxed);
        let clients = self.clients().list();
        let others =
            clients.iter().map(|it| &**it).filter(|it| it.id != grown.id && is_candidate(it));
        let own = Some(grown).filter(|it| is_candidate(it));
        for client in own.into_iter().chain(others.max_by_key(|it| unread(it))) {
            client.log_disconnect(&format!(
                "the machine or container is out of memory, and this client has not read {} bytes \
                 of replies",
                unread(client)
            ));
            self.stats().evicted_clients(1);
            client.dismiss();
        }
        own.is_some()
    }

    /// Runs `dismiss` on behalf of a client, and returns the action for that client's own
    /// connection.
    pub fn dismiss_now(&self, asking: &Client, now_ms: u64) -> Option<Control> {
        self.dismiss(now_ms);
        asking.is_killed().then_some(Control::Close)
    }

    /// Disconnects the clients that exceed a limit at this time, by
    /// [`steady_ms`](crate::base::clock::steady_ms), and returns their ids. Call it about once a
    /// second.
    pub fn dismiss(&self, now_ms: u64) -> Vec<u64> {
        ferric_resp::pool::release_unused();
        self.node.blocked.pass_on_overdue();
        self.node.scripts.running.release_memory(|| self.engine().is_memory_held_up());
        let config = self.config();
        let (timeout_s, limit) = (config.tunables().timeout_s.get(), clients_memory_limit(self));
        let limits = config.output_limits();
        let clients = self.clients().list();
        charge_all(self, &clients);
        self.clients().sample(&clients);
        let account = self.engine().account();
        let ceiling = usize::try_from(account.ceiling()).unwrap_or(usize::MAX);
        let is_exhausted = account.bytes(Purpose::Clients) > account.ceiling();
        let (limit, name) = match is_exhausted && (limit == 0 || limit > ceiling) {
            true => (ceiling, "the memory of the machine or container"),
            false => (limit, "maxmemory-clients"),
        };
        let intake = &self.clients().intake;
        intake.wake_all();
        let is_releasing = self.current_release(now_ms) != 0;
        let must_disconnect = |client: &Arc<Client>| {
            let is_slow = client.is_too_slow(self.output_limit_of(client), now_ms)
                || client.mailbox().is_overdue(limits.pubsub(), now_ms);
            if is_slow {
                client.overflowed.store(true, Relaxed);
                client.log_disconnect(
                    "its pending output has been over the soft client-output-buffer-limit for too long",
                );
            }
            let is_stalled = client.has_stalled_stream(now_ms);
            if is_stalled {
                client.log_disconnect(STALLED);
            }
            let holds_up_others = intake.has_waiters()
                && client.is_uploading.load(Relaxed)
                && now_ms.saturating_sub(client.last_ms.load(Relaxed)) > MAX_UPLOAD_PAUSE_MS;
            if holds_up_others {
                client.log_disconnect(
                    "it has stopped in the middle of a command, and others wait for its memory",
                );
            }
            let is_released = is_releasing && misses_refusals(client);
            is_slow
                || is_stalled
                || holds_up_others
                || is_released
                || is_idle(client, timeout_s, now_ms)
        };
        let (gone, mut others): (Vec<_>, Vec<_>) = clients.into_iter().partition(must_disconnect);
        if limit > 0 {
            others.retain(|client| client.peer.transport != Transport::Embedded);
            // Unread output counts twice, or a publisher would go before those who do not read it.
            let extra = |client: &Client| if is_exhausted { client.output_bytes() } else { 0 };
            // Other threads change the sizes, and a sort may panic if its keys change.
            others.sort_by_cached_key(|client| client.memory() + extra(client));
        }
        let mut total: usize = others.iter().map(|client| client.memory()).sum();
        let mut evicted = Vec::new();
        while limit > 0
            && total > limit
            && let Some(largest) = others.pop()
        {
            if !largest.no_evict.load(Relaxed) {
                total -= largest.memory().min(total);
                largest.log_disconnect(&format!(
                    "all clients together exceed {name}, and this one uses {} bytes",
                    largest.memory()
                ));
                evicted.push(largest);
            }
        }
        self.stats().evicted_clients(evicted.len());
        let dismissed = gone.iter().chain(&evicted);
        dismissed.map(|client| (client.dismiss(), client.id).1).collect()
    }
}

/// The memory limit of all clients together, in bytes; 0 = no limit. A percentage refers to
/// `maxmemory`, or else to the memory budget.
fn clients_memory_limit(server: &Server) -> usize {
    let limit = server.config().tunables().clients_memory.get();
    let bytes = match (u64::try_from(limit), server.config().eviction().limit()) {
        (Ok(0), _) => return 0,
        (Ok(bytes), _) => bytes,
        (Err(_), 0) => server.engine().max_memory() / 100 * limit.unsigned_abs(),
        (Err(_), max_memory) => max_memory.saturating_mul(limit.unsigned_abs()) / 100,
    };
    usize::try_from(bytes).unwrap_or(usize::MAX).max(MIN_CLIENTS_MEMORY)
}

/// Whether a client has sent nothing for `timeout_s`. Blocked clients, subscribers and monitors are
/// never idle.
fn is_idle(client: &Arc<Client>, timeout_s: i64, now_ms: u64) -> bool {
    let idle_s = now_ms.saturating_sub(client.last_ms.load(Relaxed)) / 1000;
    timeout_s > 0
        && idle_s > timeout_s.unsigned_abs()
        && client.peer.transport != Transport::Embedded
        && !client.no_timeout.load(Relaxed)
        && !client.is_waiting()
}
