//! Pub/Sub: the registry of subscriptions, and message delivery.
//!
//! A message is encoded once and put into the mailbox of each receiver, under
//! [one lock](order): all subscribers see all messages in the same order.

pub mod mailbox;
pub mod order;
mod subscriptions;
#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferric_commands::notifications::Post;
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::random::{HashMap, HashSet};
use ferric_runtime::sync::{Mutex, RwLock};
use ferric_values::pattern;

use crate::clients::Client;
use crate::clients::output_limits::OutputLimit;
use crate::forward::mesh::{Interest, Mesh};
use crate::uncommitted::Hold;
use mailbox::Message;

pub use mailbox::{MailCallback, MailEvent};
pub use subscriptions::Subscriptions;

/// The number of independently locked partitions of the channels.
const PARTS: usize = 16;
/// This many bytes at the end of a name select its partition.
const HASHED_BYTES: usize = 16;
/// A message to more clients than this is shared instead of copied.
const MAX_COPIED_RECEIVERS: usize = 4;
/// Maximum capacity that a message buffer keeps.
const KEPT_BYTES: usize = 16 << 10;

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A channel, by its name.
    Channel,
    /// All channels whose names match.
    Pattern,
    /// A shard channel of Redis Cluster.
    Shard,
}

impl Topic {
    /// All kinds.
    pub const ALL: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::Shard];
}

/// Whose subscriptions PUBSUB reports.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Node,
    Cluster,
}

/// Subscribers by name, and then by client ID.
type Subscribers = HashMap<Arc<[u8]>, BTreeMap<u64, Arc<Client>>>;

/// Channels that are locked together.
#[derive(Default)]
struct Part {
    names: Subscribers,
    /// The buffer in which this partition's messages are encoded, one at a time.
    message: Vec<u8>,
}

/// Channels of one kind.
#[derive(Default)]
struct Channels {
    parts: [Mutex<Part>; PARTS],
    /// The number of channels with subscribers; at 0, publishing costs nothing.
    names: AtomicUsize,
}

impl Channels {
    fn part(&self, name: &[u8]) -> &Mutex<Part> {
        // A weak hash is enough for the partition: clients cannot force collisions within its
        // table.
        let end = &name[name.len().saturating_sub(HASHED_BYTES)..];
        let add = |hash: usize, &byte: &u8| hash.wrapping_mul(31).wrapping_add(byte.into());
        &self.parts[end.iter().fold(0, add) % PARTS]
    }
}

/// All subscriptions.
#[derive(Default)]
pub struct PubSub {
    channels: Channels,
    shard_channels: Channels,
    /// Lock order: after a partition of the channels.
    patterns: RwLock<Subscribers>,
    pattern_names: AtomicUsize,
    /// The number of subscriptions of all kinds.
    total: AtomicUsize,
    /// The subscriptions on other nodes.
    mesh: Arc<Mesh>,
    order: order::Order,
}

/// Adds a subscriber. Returns the stored name, and whether the name is new.
fn insert(names: &mut Subscribers, name: &[u8], client: &Arc<Client>) -> (Arc<[u8]>, bool) {
    let known = names.get_key_value(name).map(|(name, _)| Arc::clone(name));
    let new = known.is_none();
    let name = known.unwrap_or_else(|| name.into());
    names.entry(Arc::clone(&name)).or_default().insert(client.id, Arc::clone(client));
    (name, new)
}

/// Removes a subscriber; true if it was the name's last.
fn remove(names: &mut Subscribers, name: &[u8], id: u64) -> bool {
    let Some(clients) = names.get_mut(name) else { return false };
    clients.remove(&id);
    clients.is_empty() && names.remove(name).is_some()
}

impl PubSub {
    pub fn new(mesh: &Arc<Mesh>) -> PubSub {
        PubSub { mesh: Arc::clone(mesh), ..PubSub::default() }
    }

    /// The shard channels or the ordinary channels.
    fn channels(&self, shard: bool) -> &Channels {
        if shard { &self.shard_channels } else { &self.channels }
    }

    fn subscribe(&self, topic: Topic, name: &[u8], client: &Arc<Client>) -> Arc<[u8]> {
        self.total.fetch_add(1, Ordering::AcqRel);
        self.mesh.note(topic.into(), name, 1);
        if topic == Topic::Pattern {
            let (name, new) = insert(&mut self.patterns.write(), name, client);
            self.pattern_names.fetch_add(usize::from(new), Ordering::AcqRel);
            return name;
        }
        let channels = self.channels(topic == Topic::Shard);
        let (name, new) = insert(&mut channels.part(name).lock().names, name, client);
        channels.names.fetch_add(usize::from(new), Ordering::AcqRel);
        name
    }

    fn unsubscribe(&self, topic: Topic, name: &[u8], client: &Client) {
        if topic == Topic::Pattern {
            let last = remove(&mut self.patterns.write(), name, client.id);
            self.pattern_names.fetch_sub(usize::from(last), Ordering::AcqRel);
        } else {
            let channels = self.channels(topic == Topic::Shard);
            let last = remove(&mut channels.part(name).lock().names, name, client.id);
            channels.names.fetch_sub(usize::from(last), Ordering::AcqRel);
        }
        self.total.fetch_sub(1, Ordering::AcqRel);
        self.mesh.note(topic.into(), name, -1);
    }

    /// Sends a message to the current subscribers and returns their number. A client counts once
    /// for the channel and once for each matching pattern. Clients whose pending messages exceed
    /// `limit` are disconnected.
    pub fn publish(
        &self,
        post: Post<'_>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64 + Copy,
    ) -> usize {
        self.publish_after(post, None, limit, now_ms)
    }

    /// Like `publish`, for a message that may have to wait for a commit.
    pub fn publish_after(
        &self,
        post: Post<'_>,
        hold: Option<Hold<'_>>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64 + Copy,
    ) -> usize {
        self.publisher().publish(post, hold, limit, now_ms)
    }

    fn send(
        &self,
        post: Post<'_>,
        hold: Option<Hold<'_>>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64 + Copy,
    ) -> usize {
        let elsewhere = if self.mesh.has_subscribers() { self.mesh.publish(post, hold) } else { 0 };
        if self.mesh.inbox().holds_own() {
            let here = self.each(post, |_, _, _| {});
            if here == 0 || self.mesh.hold_own(post, hold) {
                return elsewhere + here;
            }
        }
        elsewhere + self.publish_here(post, false, hold, limit, now_ms)
    }

    /// Like `publish_after`, for this node's subscribers only. A message that `is_heard_elsewhere`
    /// leaves out Redis Cluster clients, which subscribe to it on another group.
    pub fn publish_here(
        &self,
        post: Post<'_>,
        is_heard_elsewhere: bool,
        hold: Option<Hold<'_>>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64 + Copy,
    ) -> usize {
        self.each(post, |clients, pattern, buffer| {
            let db = post.database();
            let command = if pattern.is_some() { "psubscribe" } else { "subscribe" };
            let is_receiver = |client: &&Arc<Client>| {
                !(is_heard_elsewhere && client.is_cluster_mode.load(Ordering::Relaxed))
                    && db.is_none_or(|db| client.observes_database(command, db))
            };
            encode(post, pattern, buffer);
            let prefers_copy = clients.len() <= MAX_COPIED_RECEIVERS;
            let message = Encoded { bytes: buffer, shared: OnceCell::new(), prefers_copy };
            for client in clients.values().filter(is_receiver) {
                ferric_runtime::sim::probe::delay("before a message");
                client.deliver(&message, hold, limit, now_ms);
            }
            buffer.clear();
            buffer.shrink_to(KEPT_BYTES);
        })
    }

    /// The number of subscribers that would receive a message.
    pub fn receivers(&self, post: Post<'_>) -> usize {
        let elsewhere = if self.mesh.has_subscribers() { self.mesh.receivers(post) } else { 0 };
        self.each(post, |_, _, _| {}) + elsewhere
    }

    /// How many subscriptions there are, of all kinds.
    pub fn total(&self) -> usize {
        self.total.load(Ordering::Acquire)
    }

    /// Estimates how many subscribers and patterns publishing has to visit. The estimate costs
    /// nothing while there are at most `threshold` subscriptions in total.
    pub fn work(&self, post: Post<'_>, threshold: usize) -> usize {
        let remote_patterns = self.mesh.len(Interest::Pattern);
        let total = self.total() + remote_patterns;
        if total <= threshold {
            return total;
        }
        self.pattern_names.load(Ordering::Acquire) + remote_patterns + self.each(post, |_, _, _| {})
    }

    /// Visits the subscribers of a message's channel, then those of each matching pattern, with the
    /// channel locked. Each visit gets an empty buffer for the message. Returns the number of
    /// subscribers.
    fn each(
        &self,
        post: Post<'_>,
        mut visit: impl FnMut(&BTreeMap<u64, Arc<Client>>, Option<&[u8]>, &mut Vec<u8>),
    ) -> usize {
        let channels = self.channels(post.shard);
        let patterns = if post.shard { 0 } else { self.pattern_names.load(Ordering::Acquire) };
        if channels.names.load(Ordering::Acquire) == 0 && patterns == 0 {
            return 0;
        }
        let mut receivers = 0;
        let Part { names, message } = &mut *channels.part(post.channel).lock();
        if let Some(clients) = names.get(post.channel) {
            visit(clients, None, message);
            receivers += clients.len();
        }
        if patterns > 0 {
            for (pattern, clients) in self.patterns.read().iter() {
                if pattern::matches(pattern, post.channel) {
                    visit(clients, Some(pattern), message);
                    receivers += clients.len();
                }
            }
        }
        receivers
    }

    /// How many names of all kinds have subscribers.
    pub fn names(&self) -> usize {
        Topic::ALL.into_iter().map(|topic| self.len(topic)).sum()
    }

    /// The ids of the clients that are subscribed to names of the wanted kind.
    pub fn subscribers_of(&self, wanted: impl Fn(Topic, &[u8]) -> bool) -> HashSet<u64> {
        let mut ids = HashSet::default();
        let mut add = |topic, names: &Subscribers| {
            let matching = names.iter().filter(|(name, _)| wanted(topic, name));
            matching.for_each(|(_, clients)| ids.extend(clients.keys()));
        };
        for (topic, channels) in
            [(Topic::Channel, &self.channels), (Topic::Shard, &self.shard_channels)]
        {
            channels.parts.iter().for_each(|part| add(topic, &part.lock().names));
        }
        add(Topic::Pattern, &self.patterns.read());
        ids
    }

    /// How many names have subscribers.
    pub fn len(&self, topic: Topic) -> usize {
        let names = match topic {
            Topic::Channel => &self.channels.names,
            Topic::Pattern => &self.pattern_names,
            Topic::Shard => &self.shard_channels.names,
        };
        names.load(Ordering::Acquire)
    }

    /// Whether there are no subscriptions.
    pub fn is_empty(&self) -> bool {
        self.total() == 0
    }

    /// The channels that have subscribers and match, in no order.
    pub fn active(&self, scope: Scope, shard: bool, pattern: Option<&[u8]>) -> Vec<Arc<[u8]>> {
        let matches = |name: &&Arc<[u8]>| pattern.is_none_or(|glob| pattern::matches(glob, name));
        let parts = self.channels(shard).parts.iter();
        let elsewhere =
            self.remote_names(scope, if shard { Interest::Shard } else { Interest::Channel });
        let names: HashSet<_> = parts
            .flat_map(|part| part.lock().names.keys().filter(matches).cloned().collect::<Vec<_>>())
            .chain(elsewhere.iter().filter(matches).cloned())
            .collect();
        names.into_iter().collect()
    }

    fn remote_names(&self, scope: Scope, kind: Interest) -> Vec<Arc<[u8]>> {
        if scope == Scope::Cluster { self.mesh.names(kind) } else { Vec::new() }
    }

    /// How many different patterns have subscribers.
    pub fn active_patterns(&self, scope: Scope) -> usize {
        let (elsewhere, here) = (self.remote_names(scope, Interest::Pattern), self.patterns.read());
        let others: HashSet<_> =
            elsewhere.iter().filter(|name| !here.contains_key(*name)).collect();
        here.len() + others.len()
    }

    /// How many clients are subscribed to a channel by its name.
    pub fn subscribers(&self, scope: Scope, shard: bool, channel: &[u8]) -> usize {
        let kind = if shard { Interest::Shard } else { Interest::Channel };
        let elsewhere = if scope == Scope::Cluster { self.mesh.count(kind, channel) } else { 0 };
        self.channels(shard).part(channel).lock().names.get(channel).map_or(0, BTreeMap::len)
            + elsewhere
    }
}

/// A message in a reused buffer.
struct Encoded<'a> {
    bytes: &'a [u8],
    shared: OnceCell<Arc<[u8]>>,
    prefers_copy: bool,
}

impl Message for Encoded<'_> {
    fn bytes(&self) -> &[u8] {
        self.bytes
    }

    fn share(&self) -> Arc<[u8]> {
        Arc::clone(self.shared.get_or_init(|| self.bytes.into()))
    }

    fn prefers_copy(&self) -> bool {
        self.prefers_copy
    }
}

/// Writes a message to an empty buffer as RESP2 clients get it; RESP3 differs in the first byte.
fn encode(post: Post<'_>, pattern: Option<&[u8]>, buffer: &mut Vec<u8>) {
    let Post { shard, channel, message, .. } = post;
    let mut encoder = Encoder::with_buffer(std::mem::take(buffer), Protocol::Resp2);
    encoder.push(if pattern.is_some() { 4 } else { 3 });
    match pattern {
        Some(pattern) => {
            encoder.bulk(b"pmessage");
            encoder.bulk(pattern);
        }
        None => encoder.bulk(if shard { b"smessage" } else { b"message" }),
    }
    encoder.bulk(channel);
    encoder.bulk(message);
    *buffer = encoder.into_inner();
}
