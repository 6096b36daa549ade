//! Notifications between nodes: published messages, invalidations, MONITOR's lines and scripts.
//!
//! Clients subscribe on their own node, which sends its subscriber counts to all other nodes. A new
//! leader therefore already knows which nodes to notify, and sends each message once per node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use ferric_commands::notifications::Post;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::{Mutex, RwLock};
use ferric_values::pattern;

use super::inbox::{Delivery, Inbox};
use super::mark_changes::MarkChanges;
use super::marks::{Mark, Marks, Origin};
use super::outbox::Outbox;
use super::wire::{Added, Message};
use crate::pubsub::Topic;
use crate::tracking::Written;
use crate::uncommitted::Hold;

/// On the leader, a forwarded client's ID has its own ID in these low bits and its link's number
/// above.
const STREAM_BITS: u32 = 40;
const MAX_LINKS: u64 = 1 << 22;

/// A kind of subscription. `Monitor` and `Tracking` have an empty name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    Channel,
    Pattern,
    Shard,
    Monitor,
    Tracking,
}

impl Interest {
    const ALL: [Interest; 5] = [
        Interest::Channel,
        Interest::Pattern,
        Interest::Shard,
        Interest::Monitor,
        Interest::Tracking,
    ];
}

impl From<Topic> for Interest {
    fn from(topic: Topic) -> Interest {
        match topic {
            Topic::Channel => Interest::Channel,
            Topic::Pattern => Interest::Pattern,
            Topic::Shard => Interest::Shard,
        }
    }
}

/// Numbers of clients by name, for each kind of interest.
type Counts = [HashMap<Box<[u8]>, u64>; Interest::ALL.len()];

/// The interests of this node's clients and of the other nodes'.
#[derive(Default)]
pub struct Mesh {
    is_enabled: AtomicBool,
    own: Mutex<Own>,
    peers: RwLock<Vec<Peer>>,
    /// How many names the peers have of each kind. While it is 0, nothing is locked.
    names: [AtomicUsize; Interest::ALL.len()],
    links: AtomicU64,
    leader_changes: AtomicU64,
    inbox: Inbox,
    /// Locked before `peers` and the inbox.
    marks: Mutex<Marks>,
    mark_changes: MarkChanges,
}

/// How far a connection's peer knows this node's marks.
#[derive(Default)]
pub struct SentMarks {
    version: u64,
    changes: u64,
}

#[derive(Default)]
struct Own {
    counts: Counts,
    /// The links that this node has opened.
    outboxes: Vec<Arc<Outbox>>,
}

/// A node that has opened a link to this one.
struct Peer {
    name: String,
    link: u64,
    outbox: Arc<Outbox>,
    counts: Counts,
}

impl Peer {
    fn count(&self, kind: Interest, name: &[u8]) -> u64 {
        self.counts[kind as usize].get(name).copied().unwrap_or(0)
    }

    fn receivers(&self, post: Post<'_>) -> u64 {
        if post.shard {
            return self.count(Interest::Shard, post.channel);
        }
        let patterns = self.counts[Interest::Pattern as usize].iter();
        let matching = patterns.filter(|(glob, _)| pattern::matches(glob, post.channel));
        self.count(Interest::Channel, post.channel) + matching.map(|(_, count)| count).sum::<u64>()
    }
}

/// The ID that the client of a stream has on the leader.
pub fn client_id(link: u64, stream: u64) -> u64 {
    link << STREAM_BITS | stream & ((1 << STREAM_BITS) - 1)
}

fn set(counts: &mut Counts, kind: Interest, name: &[u8], count: u64) {
    let names = &mut counts[kind as usize];
    match names.get_mut(name) {
        _ if count == 0 => _ = names.remove(name),
        Some(known) => *known = count,
        None => _ = names.insert(name.into(), count),
    }
}

impl Mesh {
    /// Must be called on a cluster node before it has clients.
    pub fn enable(&self) {
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Notes that a client of this node has gained (1) or given up (-1) an interest.
    pub fn note(&self, kind: Interest, name: &[u8], change: i64) {
        if !self.is_enabled.load(Ordering::Relaxed) {
            return;
        }
        let mut own = self.own.lock();
        let before = own.counts[kind as usize].get(name).copied().unwrap_or(0);
        let count = before.saturating_add_signed(change);
        set(&mut own.counts, kind, name, count);
        own.outboxes.iter().for_each(|it| it.send_ordered(Message::Interest { kind, name, count }));
    }

    /// Whether any client of this node waits for notifications.
    pub fn has_own_interests(&self) -> bool {
        self.own.lock().counts.iter().any(|names| !names.is_empty())
    }

    /// Sends this node's interests on a new link, and registers the link for updates.
    pub fn add_outbound(&self, outbox: &Arc<Outbox>) {
        let mut own = self.own.lock();
        for kind in Interest::ALL {
            for (name, &count) in &own.counts[kind as usize] {
                outbox.push(Message::Interest { kind, name, count });
            }
        }
        own.outboxes.push(Arc::clone(outbox));
    }

    pub fn remove_outbound(&self, outbox: &Arc<Outbox>) {
        self.own.lock().outboxes.retain(|other| !Arc::ptr_eq(other, outbox));
    }

    /// Adds a peer's link and returns its number. The peer's earlier link is closed: commands still
    /// in flight on it must not run after later ones.
    pub fn add_inbound(&self, name: &str, outbox: &Arc<Outbox>) -> u64 {
        let link = self.links.fetch_add(1, Ordering::Relaxed) % MAX_LINKS + 1;
        let (name, outbox) = (name.to_owned(), Arc::clone(outbox));
        self.change_peers(|peers| {
            peers.extract_if(.., |peer| peer.name == name).for_each(|peer| peer.outbox.close());
            peers.push(Peer { name, link, outbox, counts: Counts::default() });
        });
        link
    }

    pub fn remove_inbound(&self, link: u64) {
        self.change_peers(|peers| peers.retain(|peer| peer.link != link));
    }

    pub fn set_remote(&self, link: u64, kind: Interest, name: &[u8], count: u64) {
        self.change_peers(|peers| {
            if let Some(peer) = peers.iter_mut().find(|peer| peer.link == link) {
                set(&mut peer.counts, kind, name, count);
            }
        });
    }

    fn change_peers(&self, change: impl FnOnce(&mut Vec<Peer>)) {
        let mut peers = self.peers.write();
        change(&mut peers);
        for (kind, names) in self.names.iter().enumerate() {
            names.store(peers.iter().map(|peer| peer.counts[kind].len()).sum(), Ordering::SeqCst);
        }
    }

    /// How many names of this kind other nodes have, a name counting once per node.
    #[inline]
    pub fn len(&self, kind: Interest) -> usize {
        self.names[kind as usize].load(Ordering::Acquire)
    }

    #[inline]
    pub(crate) fn has_subscribers(&self) -> bool {
        Topic::ALL.into_iter().any(|topic| self.len(topic.into()) > 0)
    }

    /// The names of this kind that other nodes have.
    pub fn names(&self, kind: Interest) -> Vec<Arc<[u8]>> {
        let peers = self.peers.read();
        let names = peers.iter().flat_map(|peer| peer.counts[kind as usize].keys());
        names.map(|name| Arc::from(&**name)).collect()
    }

    /// How many clients of other nodes have this interest.
    pub fn count(&self, kind: Interest, name: &[u8]) -> usize {
        self.peers.read().iter().map(|peer| peer.count(kind, name) as usize).sum()
    }

    /// How many clients of other nodes would get a message.
    pub fn receivers(&self, post: Post<'_>) -> usize {
        self.peers.read().iter().map(|peer| peer.receivers(post) as usize).sum()
    }

    /// Sends a message to the nodes with subscribers, and returns the number of subscribers.
    pub fn publish(&self, post: Post<'_>, hold: Option<Hold<'_>>) -> usize {
        let mut total = 0;
        for peer in self.peers.read().iter() {
            let receivers = peer.receivers(post);
            if receivers > 0 {
                peer.outbox.publish(post, hold);
                self.mark_changes.note_published();
            }
            total += receivers as usize;
        }
        total
    }

    pub fn inbox(&self) -> &Inbox {
        &self.inbox
    }

    /// Takes a message for this node's subscribers if it has to follow some that have not arrived.
    pub(crate) fn hold_own(&self, post: Post<'_>, hold: Option<Hold<'_>>) -> bool {
        let position = hold.map(|hold| hold.position);
        let is_held = self.inbox.hold_own(Delivery { post, is_foreign: false, position });
        if is_held {
            self.mark_changes.note_published();
        }
        is_held
    }

    /// Makes what this node, which has this name, publishes from now on follow the marked messages.
    pub fn follow_mark(&self, own_name: &str, Mark { receiver, link, count }: Mark<'_>) {
        if receiver == own_name.as_bytes() {
            return self.inbox.require(link, count);
        }
        let peers = self.peers.read();
        let peer = peers.iter().find(|peer| peer.name.as_bytes() == receiver);
        peer.inspect(|peer| peer.outbox.require(link, count));
    }

    /// Keeps a mark that came with replies, to send it ahead of later commands.
    pub fn keep_mark(&self, mark: Mark<'_>, origin: Origin) {
        self.marks.lock().note(mark, origin);
        self.mark_changes.note();
    }

    /// Puts the wanted marks ahead of a link's output, if they are newer than those `sent`.
    pub fn prepend_marks(
        &self,
        own_name: &str,
        output: &mut Vec<u8>,
        sent: &mut SentMarks,
        is_wanted: impl Fn(Origin) -> bool,
    ) {
        if !self.mark_changes.are_new(&mut sent.changes) {
            return;
        }
        let mut marks = self.marks.lock();
        if self.mark_changes.take_published() {
            let mut note = |name: &str, (link, count)| {
                marks.note(Mark { receiver: name.as_bytes(), link, count }, Origin::Own);
            };
            note(own_name, self.inbox.own_mark());
            for peer in self.peers.read().iter() {
                peer.outbox.mark().into_iter().for_each(|mark| note(&peer.name, mark));
            }
        }
        let encoded = marks.encode_since(&mut sent.version, is_wanted);
        drop(marks);
        if !encoded.is_empty() {
            output.splice(..0, encoded);
        }
    }

    fn each_with(&self, kind: Interest, visit: impl FnMut(&Peer)) {
        if self.len(kind) > 0 {
            self.peers.read().iter().filter(|peer| peer.count(kind, b"") > 0).for_each(visit);
        }
    }

    pub fn show(&self, line: &[u8]) {
        self.each_with(Interest::Monitor, |peer| peer.outbox.notify(Message::Monitor { line }));
    }

    /// Has the node of a forwarded client register it under a key. If that is this node, returns
    /// the client's own ID instead, because its invalidations do not pass through the link.
    pub fn track(&self, own_name: &str, client: u64, key: &[u8]) -> Option<u64> {
        let peers = self.peers.read();
        let peer = peers.iter().find(|peer| peer.link == client >> STREAM_BITS)?;
        let stream = client - client_id(peer.link, 0);
        if peer.name == own_name {
            return Some(stream);
        }
        peer.outbox.notify_after(Message::Track { stream, key }, None);
        None
    }

    pub fn invalidate(&self, written: &[Written<'_>], hold: Option<Hold<'_>>) {
        self.each_with(Interest::Tracking, |peer| {
            let stream_of = |id: u64| id.checked_sub(client_id(peer.link, 0));
            for (number, &Written { key, db, by, .. }) in written.iter().enumerate() {
                let by = by.and_then(stream_of).filter(|id| id >> STREAM_BITS == 0).unwrap_or(0);
                let is_last = number + 1 == written.len();
                peer.outbox
                    .notify_after(Message::Invalidate { key, by, is_last, db: Added(db) }, hold);
            }
        });
    }

    pub fn invalidate_all(&self, hold: Option<Hold<'_>>) {
        self.each_with(Interest::Tracking, |peer| {
            peer.outbox.notify_after(Message::InvalidateAll {}, hold)
        });
    }

    pub(crate) fn share_script(&self, source: &[u8], is_loaded: bool) {
        let message = Message::Script { is_loaded, source };
        self.peers.read().iter().for_each(|peer| peer.outbox.notify(message));
    }

    pub(crate) fn flush_scripts(&self) {
        self.peers
            .read()
            .iter()
            .for_each(|peer| peer.outbox.send_ordered(Message::ScriptsFlushed {}));
    }

    /// Notes that this node has lost its leader, or has another one.
    pub fn note_leader_change(&self) {
        self.leader_changes.fetch_add(1, Ordering::Relaxed);
        self.wake_inbound();
    }

    /// Counts the calls of [`Mesh::note_leader_change`].
    pub fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }

    /// Wakes the inbound links, so that peers learn of a changed role or catalog at once.
    pub fn wake_inbound(&self) {
        self.peers.read().iter().for_each(|peer| peer.outbox.wake());
    }
}
