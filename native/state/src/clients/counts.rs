//! What INFO reports about all clients, kept so that it need not visit them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use super::{Client, Clients};

/// Figures of the registered clients.
#[derive(Default)]
pub struct Counts {
    /// Clients with any subscription.
    pub subscribers: AtomicUsize,
    /// Clients that watch any key.
    pub watchers: AtomicUsize,
    /// The largest buffers at the last [sample](Clients::sample), in bytes.
    pub max_input_bytes: AtomicUsize,
    pub max_output_bytes: AtomicUsize,
    /// The undelivered messages of all clients at that time, in bytes.
    pub message_bytes: AtomicUsize,
}

/// Whether a client is included in a count.
#[derive(Default)]
pub(super) struct Membership(AtomicBool);

impl Membership {
    fn set(&self, is_member: bool, count: &AtomicUsize) {
        match (self.0.swap(is_member, Relaxed), is_member) {
            (false, true) => _ = count.fetch_add(1, Relaxed),
            (true, false) => _ = count.fetch_sub(1, Relaxed),
            _ => {}
        }
    }
}

impl Client {
    /// Records the number of keys that the client watches on this node.
    #[inline]
    pub fn set_watched_keys(&self, keys: usize) {
        if self.watched_keys.load(Relaxed) != keys {
            self.watched_keys.store(keys, Relaxed);
            self.counts.get().inspect(|counts| self.watcher.set(keys > 0, &counts.watchers));
        }
    }

    /// To be called when [`Client::subscriptions`] have changed.
    pub(crate) fn count_subscriptions(&self) {
        if let Some(counts) = self.counts.get() {
            self.subscriber.set(self.is_subscriber(), &counts.subscribers);
        }
    }
}

impl Clients {
    /// Measures the buffers of all `clients`. The housekeeping does that once a second.
    pub fn sample(&self, clients: &[Arc<Client>]) {
        let sizes = |size: fn(&Client) -> usize| clients.iter().map(move |client| size(client));
        let counts = &self.counts;
        counts.max_input_bytes.store(sizes(Client::input_bytes).max().unwrap_or(0), Relaxed);
        counts.max_output_bytes.store(sizes(Client::output_bytes).max().unwrap_or(0), Relaxed);
        counts.message_bytes.store(sizes(|client| client.mailbox.bytes()).sum(), Relaxed);
    }
}
