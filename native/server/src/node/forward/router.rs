//! Tracks which node leads, from this node's own lease and from its links.
//!
//! This does not depend on the node's store, so clients are served while the store is reopened,
//! repaired or replaced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwapOption;
use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use super::slot::Slot;
use crate::node::catalog::Catalog;
use crate::node::server::Server;
use crate::state::clients::Transport;
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Message, Role, Stage};
use crate::state::tracking::Sending;

/// How many of the latest drained leaderships are remembered.
const MAX_DRAINED: usize = 64;

/// A link that this node has opened.
pub(crate) struct Link {
    pub(crate) outbox: Arc<Outbox>,
    /// By client ID.
    pub(crate) streams: Mutex<HashMap<u64, Arc<Slot>>>,
    /// The leadership ID that the peer has announced last.
    leadership: AtomicU64,
}

impl Link {
    pub(crate) fn leadership(&self) -> u64 {
        self.leadership.load(Ordering::Relaxed)
    }

    /// Ends a client's wait for a key. False if it does not wait.
    pub(super) fn unblock(&self, stream: u64, with_error: bool) -> bool {
        let is_blocked =
            self.streams.lock().get(&stream).is_some_and(|slot| slot.note_unblock(with_error));
        if is_blocked {
            self.outbox.send(Message::Unblock { stream, with_error });
        }
        is_blocked
    }
}

/// The destination of a command that this node cannot run.
pub(crate) enum Route {
    Link(Arc<Link>),
    /// No leader is known. The slot signals when to retry.
    Hold(Arc<Slot>),
    /// No leader has been known for too long.
    Down,
}

#[derive(Default)]
pub(crate) struct Router {
    /// How long commands wait for a leader, and how long a link may be silent. 0 without
    /// forwarding.
    timeout_ms: AtomicU64,
    /// The link to the leader.
    target: ArcSwapOption<Link>,
    /// Calls of the executor that may run data commands, and drains that wait for them.
    pub(super) running: AtomicUsize,
    pub(super) drains: AtomicUsize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The peer that most recently became leader is last.
    peers: Vec<Peer>,
    /// The current leadership ID.
    leadership: Option<u64>,
    leaderless_since: Option<u64>,
    /// Since when Raft knows a leader that no link confirms.
    elected_since: Option<u64>,
    is_down: bool,
    /// One per waiting client; emptied at every review.
    held: Vec<Arc<Slot>>,
    drained: VecDeque<u64>,
}

struct Peer {
    link: Arc<Link>,
    leads: bool,
    catalog: Option<Arc<Catalog>>,
}

impl State {
    fn note_role(&mut self, role: Role, leadership: u64) {
        if role == Role::Leads {
            self.drained.retain(|other| *other != leadership);
        } else if role == Role::Drained && !self.drained.contains(&leadership) {
            self.drained.truncate(MAX_DRAINED - 1);
            self.drained.push_front(leadership);
        }
    }

    fn position(&self, link: &Arc<Link>) -> Option<usize> {
        self.peers.iter().position(|peer| Arc::ptr_eq(&peer.link, link))
    }

    /// Returns true if the node has just given up waiting for a leader.
    fn note_leaderless(&mut self, is_elected: bool, timeout_ms: u64, now_ms: u64) -> bool {
        let is_over = |since: u64| now_ms.saturating_sub(since) >= timeout_ms;
        self.elected_since = is_elected.then(|| self.elected_since.unwrap_or(now_ms));
        let is_down = is_over(*self.leaderless_since.get_or_insert(now_ms))
            && self.elected_since.is_none_or(is_over);
        !std::mem::replace(&mut self.is_down, is_down) && is_down
    }
}

impl Router {
    #[inline]
    pub(crate) fn timeout_ms(&self) -> u64 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn add(&self, outbox: Arc<Outbox>) -> Arc<Link> {
        let link =
            Arc::new(Link { outbox, streams: Mutex::default(), leadership: AtomicU64::new(0) });
        self.state.lock().peers.push(Peer { link: Arc::clone(&link), leads: false, catalog: None });
        link
    }

    /// `silent_since` is the time of the peer's last message, if that is why the link ends.
    pub(super) fn remove(&self, link: &Arc<Link>, silent_since: Option<u64>) {
        let mut state = self.state.lock();
        let peer = state.position(link).map(|at| state.peers.remove(at));
        if peer.is_some_and(|peer| peer.leads) {
            state.leaderless_since = state.leaderless_since.or(silent_since);
        }
    }

    /// Records a peer's status. Returns true if it has changed.
    pub(crate) fn note_status(&self, link: &Arc<Link>, role: Role, leadership: u64) -> bool {
        let (mut state, leads) = (self.state.lock(), role == Role::Leads);
        state.note_role(role, leadership);
        let Some(at) = state.position(link) else { return false };
        let is_same = link.leadership.swap(leadership, Ordering::Relaxed) == leadership;
        if is_same && state.peers[at].leads == leads {
            return false;
        }
        let peer = state.peers.remove(at);
        state.peers.push(Peer { leads, ..peer });
        true
    }

    pub(crate) fn note_catalog(&self, link: &Arc<Link>, catalog: Catalog) {
        let mut state = self.state.lock();
        if let Some(at) = state.position(link) {
            state.peers[at].catalog = Some(Arc::new(catalog));
        }
    }

    /// Whether the leader is known, and is not the peer of this link.
    pub(crate) fn has_other_leader(&self, link: &Arc<Link>) -> bool {
        let state = self.state.lock();
        state.leadership.is_some()
            && self.target.load().as_ref().is_none_or(|it| !Arc::ptr_eq(it, link))
    }

    /// Whether everything that was acknowledged under a leadership is known to be committed.
    pub(crate) fn was_drained(&self, leadership: u64) -> bool {
        self.state.lock().drained.contains(&leadership)
    }

    /// The link to the leader.
    pub(crate) fn target(&self) -> Option<Arc<Link>> {
        self.target.load_full()
    }

    fn links(&self) -> Vec<Arc<Link>> {
        self.state.lock().peers.iter().map(|peer| Arc::clone(&peer.link)).collect()
    }

    /// CLIENT UNBLOCK for a client that waits on another node.
    pub(crate) fn unblock(&self, client: u64, with_error: bool) -> bool {
        self.links().iter().any(|link| link.unblock(client, with_error))
    }

    /// How many clients wait for a key on another node.
    pub(crate) fn blocked_clients(&self) -> usize {
        let count = |link: &Link| link.streams.lock().values().filter(|it| it.is_blocked()).count();
        self.links().iter().map(|link| count(link)).sum()
    }
}

impl Server {
    /// Enables forwarding, which starts once the cluster is finalized. Commands wait up to
    /// `timeout_ms` for a leader, and a link may be silent for as long.
    pub fn enable_forwarding(&self, timeout_ms: u64) {
        self.router().timeout_ms.store(timeout_ms.max(1), Ordering::Relaxed);
    }

    /// Whether this node forwards commands instead of connections.
    #[inline]
    pub fn forwards(&self) -> bool {
        self.router().timeout_ms() != 0 && self.is_finalized()
    }

    /// Sends the commands that sessions [with their own thread] have queued for the leader. One
    /// call after many clients makes one write of them all.
    ///
    /// [with their own thread]: crate::Session::set_own_thread
    #[inline]
    pub fn flush_forwarded(&self) {
        if self.router().timeout_ms() != 0
            && let Some(link) = &*self.router().target.load()
            && link.outbox.len() > 0
        {
            link.outbox.wake();
        }
    }

    pub(crate) fn route(&self) -> Route {
        let router = self.router();
        if let Some(link) = router.target() {
            return Route::Link(link);
        }
        let mut state = router.state.lock();
        let slot = Arc::<Slot>::default();
        if router.target.load().is_some() || self.leads() {
            slot.release();
        } else if state.is_down {
            return Route::Down;
        } else {
            state.held.push(Arc::clone(&slot));
        }
        Route::Hold(slot)
    }

    /// Determines the current leader and notifies the affected clients. Must be called every
    /// [`HEARTBEAT_MS`](crate::features::forward::HEARTBEAT_MS), and when the node's role changes.
    pub fn review_leader(&self, now_ms: u64) {
        if !self.forwards() {
            return;
        }
        let router = self.router();
        // The node's thread ends read barriers much sooner, unless it is blocked on its disk.
        self.engine().refuse_barriers_older_than(router.timeout_ms());
        let mut state = router.state.lock();
        if self.is_replaced() {
            return;
        }
        let serves = self.serves();
        state.note_role(self.role(), self.leadership());
        let leader = state.peers.iter().rev().find(|peer| peer.leads && !serves);
        if let Some(catalog) = leader.and_then(|peer| peer.catalog.as_ref()) {
            self.install_from_leader(catalog);
        }
        let link = leader.map(|peer| Arc::clone(&peer.link));
        let leadership =
            if serves { Some(self.leadership()) } else { link.as_ref().map(|it| it.leadership()) };
        let address = |link: &Option<Arc<Link>>| link.as_ref().map(Arc::as_ptr);
        let has_changed = std::mem::replace(&mut state.leadership, leadership) != leadership
            || address(&router.target.load()) != address(&link);
        if has_changed {
            // Invalidations may have been lost with the link or the leader.
            self.tracking().invalidate_all_here(Sending::now(self.config()));
            // Commands may still wait on the old link for `flush_forwarded`.
            router.target.swap(link).inspect(|before| before.outbox.wake());
        }
        let is_cut_off = if leadership.is_some() {
            (state.leaderless_since, state.elected_since, state.is_down) = (None, None, false);
            false
        } else {
            state.note_leaderless(self.knows_leader(), router.timeout_ms(), now_ms)
        };
        let held = std::mem::take(&mut state.held);
        drop(state);
        if has_changed {
            self.mesh().wake_inbound();
        }
        if !serves {
            self.blocked().wake_all();
        }
        if is_cut_off {
            log::warn!("no leader can be reached: commands fail, and subscribers are disconnected");
            self.disconnect_listeners();
            self.disconnect_discovery_clients();
        }
        held.iter().for_each(|slot| slot.release());
    }

    /// Closes the connections that only wait for messages, and would not notice that none come.
    pub(crate) fn disconnect_listeners(&self) {
        for client in self.clients().list() {
            if client.receives_messages() && client.peer.transport != Transport::Embedded {
                client.dismiss();
            }
        }
    }

    fn disconnect_discovery_clients(&self) {
        for client in self.clients().list() {
            if self.discovery().service_of(&client.peer).rediscovers_on_close() {
                client.dismiss();
            }
        }
    }

    /// Whether this node can get a command to a leader. Its replication state does not show that.
    pub fn can_reach_leader(&self) -> bool {
        !self.forwards() || self.serves() || self.router().target.load().is_some()
    }

    /// Whether this node has given up waiting for a leader.
    pub(crate) fn is_cut_off(&self) -> bool {
        !self.can_reach_leader() && self.router().state.lock().is_down
    }

    /// Fails the rounds that are in flight on a link.
    pub(crate) fn end_link(&self, link: &Arc<Link>, silent_since: Option<u64>, now_ms: u64) {
        self.mesh().remove_outbound(&link.outbox);
        self.router().remove(link, silent_since);
        self.review_leader(now_ms);
        link.end();
    }
}

impl Link {
    pub(crate) fn end(&self) {
        // Close first, so that a round is either refused by the outbox or found below.
        self.outbox.close();
        let streams = std::mem::take(&mut *self.streams.lock());
        streams.values().for_each(|slot| slot.put(Stage::Lost, |_| {}));
    }
}
