//! The subscriptions of one client.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::{PubSub, Topic};
use crate::clients::Client;

/// Channels, patterns and shard channels of one client. Dropping it ends the subscriptions.
pub struct Subscriptions {
    registry: Arc<PubSub>,
    client: Arc<Client>,
    names: [BTreeSet<Arc<[u8]>>; 3],
    bytes: usize,
    /// The changes of the open transaction, in order, for a rollback.
    changes: Vec<Change>,
}

struct Change {
    topic: Topic,
    name: Arc<[u8]>,
    added: bool,
}

impl Subscriptions {
    /// An empty set for a client.
    pub fn new(registry: &Arc<PubSub>, client: &Arc<Client>) -> Subscriptions {
        let (registry, client) = (Arc::clone(registry), Arc::clone(client));
        Subscriptions { registry, client, names: Default::default(), bytes: 0, changes: Vec::new() }
    }

    /// Subscribes, unless already subscribed. A `tentative` change can be rolled back until
    /// [`Subscriptions::commit`].
    pub fn add(&mut self, topic: Topic, name: &[u8], tentative: bool) {
        if self.names[topic as usize].contains(name) {
            return;
        }
        let name = self.registry.subscribe(topic, name, &self.client);
        if tentative {
            self.changes.push(Change { topic, name: Arc::clone(&name), added: true });
        }
        self.bytes += size_of_subscription(&name);
        self.names[topic as usize].insert(name);
        self.note(topic);
    }

    /// Ends a subscription, if there is one; `tentative` as for [`Subscriptions::add`].
    pub fn remove(&mut self, topic: Topic, name: &[u8], tentative: bool) {
        let Some(name) = self.names[topic as usize].take(name) else { return };
        self.registry.unsubscribe(topic, &name, &self.client);
        self.bytes -= size_of_subscription(&name);
        if tentative {
            self.changes.push(Change { topic, name, added: false });
        }
        self.note(topic);
    }

    /// Whether there are tentative changes.
    pub fn is_changing(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Makes the tentative changes permanent.
    pub fn commit(&mut self) {
        self.changes.clear();
    }

    /// Undoes the changes since the last [`Subscriptions::commit`]. If the client is left without
    /// subscriptions, its pending messages are dropped, because it expects none.
    pub fn roll_back(&mut self) {
        for Change { topic, name, added } in std::mem::take(&mut self.changes).into_iter().rev() {
            if added {
                self.remove(topic, &name, false);
            } else {
                self.add(topic, &name, false);
            }
        }
        if self.is_empty() {
            self.client.mailbox().clear();
        }
    }

    /// The names, in byte order.
    pub fn names(&self, topic: Topic) -> impl ExactSizeIterator<Item = &Arc<[u8]>> {
        self.names[topic as usize].iter()
    }

    pub fn len(&self, topic: Topic) -> usize {
        self.names[topic as usize].len()
    }

    /// Memory of the subscriptions, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether there are none of any kind.
    pub fn is_empty(&self) -> bool {
        self.names.iter().all(BTreeSet::is_empty)
    }

    /// Publishes the count for CLIENT LIST and INFO.
    fn note(&self, topic: Topic) {
        self.client.subscriptions[topic as usize].store(self.len(topic), Relaxed);
        self.client.count_subscriptions();
    }
}

/// Memory of a name and of its entries here and in the registry.
fn size_of_subscription(name: &[u8]) -> usize {
    name.len() + 4 * size_of::<Arc<[u8]>>()
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        for topic in Topic::ALL {
            for name in std::mem::take(&mut self.names[topic as usize]) {
                self.registry.unsubscribe(topic, &name, &self.client);
            }
            self.note(topic);
        }
    }
}
