//! Tracks which node leads, from this node's own lease and from its links.
//!
//! This does not depend on the node's store, so clients are served while the store is reopened,
//! repaired or replaced.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use ferric_runtime::sync::Mutex;

use super::calls::Calls;
use super::continuity::Continuity;
use super::doubts::{Doubts, Ledger};
use super::lanes::{self, Lanes};
use super::listeners::{disconnect_listeners, listeners_of, report_gap, review_shard_channels};
use super::round::MAX_ROUND_BYTES;
use super::served::ServedLinks;
use super::slot::Slot;
use super::targets::{Demand, Targets};
use crate::node::catalog::pushed::install_from_leader;
use crate::node::catalog::{Catalog, PeerLibraries};
use crate::node::groups::review_groups;
use crate::node::server::Server;
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::{Message, Role};
use crate::state::tracking::Sending;

/// How many of the latest drained leaderships are remembered.
const MAX_DRAINED: usize = 64;
const ROUNDS_PER_INPUT_SHARE: u64 = 128;

/// A link that this node has opened.
pub struct Link {
    /// The trunk's.
    pub outbox: Arc<Outbox>,
    pub lanes: Lanes,
    /// The leadership ID that the peer has announced last.
    leadership: AtomicU64,
    /// Set once the peer has led, unless its release writes no receipts.
    pub ledger: ArcSwapOption<Ledger>,
    /// The peer's name.
    pub(super) name: String,
    is_own: bool,
    leads: AtomicBool,
    has_followed: AtomicBool,
    /// The peer has been silent for a while.
    pub is_suspect: AtomicBool,
    /// The peer has been sent a map of groups.
    pub has_map: AtomicBool,
    pub libraries: Mutex<PeerLibraries>,
}

impl Link {
    /// Whether the peer is this node. A leader sends itself its part of a scattered round.
    pub fn is_own(&self) -> bool {
        self.is_own
    }

    /// Whether the peer leads a group.
    pub(super) fn leads(&self) -> bool {
        self.leads.load(Ordering::Relaxed)
    }

    /// Whether the link was there before the peer began to lead.
    pub(super) fn has_followed(&self) -> bool {
        self.has_followed.load(Ordering::Relaxed)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_suspect.load(Ordering::Relaxed)
    }

    pub fn leadership(&self) -> u64 {
        self.leadership.load(Ordering::Relaxed)
    }

    /// Ends a client's wait for a key. False if it does not wait.
    pub(super) fn unblock(&self, stream: u64, with_error: bool) -> bool {
        let is_blocked = self.lanes.iter().any(|lane| {
            lane.streams.lock().get(&stream).is_some_and(|slot| slot.note_unblock(with_error))
        });
        if is_blocked {
            self.outbox.send_ordered(Message::Unblock { stream, with_error });
        }
        is_blocked
    }
}

/// The destination of a command that this node cannot run.
pub enum Route {
    Link(Arc<Link>),
    /// No leader is known. The slot signals when to retry.
    Hold(Arc<Slot>),
    /// No leader has been known for too long.
    Down,
}

#[derive(Default)]
pub struct Router {
    /// How long commands wait for a leader, and how long a link may be silent. 0 without
    /// forwarding.
    timeout_ms: AtomicU64,
    /// The link to the leader.
    target: ArcSwapOption<Link>,
    /// With several groups: the links to their leaders, and to this node itself.
    pub(super) foreign: ArcSwap<Targets>,
    pub(super) own_link: ArcSwapOption<Link>,
    pub(crate) calls: Calls,
    pub served: ServedLinks,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The peer that most recently became leader is last.
    pub(super) peers: Vec<Peer>,
    pub(super) demand: Demand,
    /// The current leadership ID.
    leadership: Option<u64>,
    leaderless_since: Option<u64>,
    /// Since when Raft knows a leader that no link confirms.
    elected_since: Option<u64>,
    pub(super) is_down: bool,
    /// This node has known a leader since it started.
    had_leader: bool,
    /// One per waiting client; emptied at every review.
    pub(super) held: Vec<Arc<Slot>>,
    pub(super) drained: VecDeque<u64>,
    continuity: Continuity,
    pub(super) doubts: Doubts,
}

pub(super) struct Peer {
    pub(super) link: Arc<Link>,
    pub(super) leads: bool,
    /// The tag of its cluster, or 0 if its release sends none.
    pub(super) cluster: u64,
    pub(super) catalog: Option<Arc<Catalog>>,
}

impl State {
    /// Whether other groups may have given up waiting for this node's, as far as it can tell.
    pub(super) fn is_returning(&self) -> bool {
        !self.had_leader || self.is_down
    }

    fn note_role(&mut self, role: Role, leadership: u64) {
        if role == Role::Leads {
            self.drained.retain(|other| *other != leadership);
        } else if role == Role::Drained && !self.drained.contains(&leadership) {
            self.drained.truncate(MAX_DRAINED - 1);
            self.drained.push_front(leadership);
        }
    }

    pub(super) fn position(&self, link: &Arc<Link>) -> Option<usize> {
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
    pub fn timeout_ms(&self) -> u64 {
        self.timeout_ms.load(Ordering::Relaxed)
    }

    pub fn add(&self, outbox: Arc<Outbox>, name: &str, is_own: bool) -> Arc<Link> {
        let (leadership, leads, is_suspect, libraries) = Default::default();
        let name = name.to_owned();
        let link = Arc::new(Link {
            lanes: Lanes::new(Arc::clone(&outbox)),
            outbox,
            leadership,
            ledger: ArcSwapOption::empty(),
            name,
            is_own,
            leads,
            has_followed: AtomicBool::new(false),
            is_suspect,
            has_map: AtomicBool::new(false),
            libraries,
        });
        let peer = Peer { link: Arc::clone(&link), leads: false, cluster: 0, catalog: None };
        self.state.lock().peers.push(peer);
        link
    }

    /// `silent_since` is the time of the peer's last message, if that is why the link ends.
    pub(super) fn remove(&self, link: &Arc<Link>, silent_since: Option<u64>) {
        let mut state = self.state.lock();
        let peer = state.position(link).map(|at| state.peers.remove(at));
        link.leads.store(false, Ordering::Relaxed);
        if let Some(id) = self.group_led_by(link) {
            state.demand.note_silence(id, silent_since);
        } else if peer.is_some_and(|peer| peer.leads) && !link.is_own {
            state.leaderless_since = state.leaderless_since.or(silent_since);
        }
    }

    /// Records a peer's status. Returns true if it has changed.
    pub fn note_status(&self, link: &Arc<Link>, role: Role, leadership: u64, cluster: u64) -> bool {
        let (mut state, leads) = (self.state.lock(), role == Role::Leads);
        state.note_role(role, leadership);
        let Some(at) = state.position(link) else { return false };
        let is_same = link.leadership.swap(leadership, Ordering::Relaxed) == leadership;
        link.leads.store(leads, Ordering::Relaxed);
        link.has_followed.fetch_or(!leads, Ordering::Relaxed);
        if is_same && (state.peers[at].leads, state.peers[at].cluster) == (leads, cluster) {
            return false;
        }
        let peer = state.peers.remove(at);
        state.peers.push(Peer { leads, cluster, ..peer });
        true
    }

    pub fn note_catalog(&self, link: &Arc<Link>, catalog: Catalog) {
        let mut state = self.state.lock();
        if let Some(at) = state.position(link) {
            state.peers[at].catalog = Some(Arc::new(catalog));
        }
    }

    /// Whether the leader is known, and is not the peer of this link.
    pub fn has_other_leader(&self, link: &Arc<Link>) -> bool {
        let state = self.state.lock();
        state.leadership.is_some()
            && !link.is_own
            && !self.is_foreign_target(link)
            && !self.is_target(link)
    }

    /// Whether everything that was acknowledged under a leadership is known to be committed.
    pub(crate) fn was_drained(&self, leadership: u64) -> bool {
        self.state.lock().drained.contains(&leadership)
    }

    /// The link to the leader.
    pub fn target(&self) -> Option<Arc<Link>> {
        self.target.load_full()
    }

    /// Whether this is the link to the leader. Writes nothing that threads share.
    pub fn is_target(&self, link: &Arc<Link>) -> bool {
        self.target.load().as_ref().is_some_and(|it| Arc::ptr_eq(it, link))
    }

    fn links(&self) -> Vec<Arc<Link>> {
        self.state.lock().peers.iter().map(|peer| Arc::clone(&peer.link)).collect()
    }

    /// The rounds in flight that may write: each one's client, slot and number.
    pub(crate) fn writing_rounds(&self) -> Vec<(u64, Arc<Slot>, u64)> {
        let mut rounds = Vec::new();
        let mut add = |client: u64, slot: &Arc<Slot>| {
            rounds.extend(slot.writing_round().map(|number| (client, Arc::clone(slot), number)));
        };
        for lane in self.links().iter().flat_map(|link| link.lanes.iter()) {
            lane.streams.lock().iter().for_each(|(client, slot)| add(*client, slot));
        }
        self.state.lock().doubts.iter().for_each(|((client, _), doubt)| add(*client, &doubt.slot));
        rounds
    }

    /// CLIENT UNBLOCK for a client that waits on another node.
    pub fn unblock(&self, client: u64, with_error: bool) -> bool {
        self.links().iter().any(|link| link.unblock(client, with_error)) || {
            let state = self.state.lock();
            let mut doubts = state.doubts.range((client, 0)..=(client, u64::MAX));
            doubts.any(|(_, doubt)| doubt.slot.note_unblock(with_error))
        }
    }

    /// How many clients wait for a key on another node.
    pub fn blocked_clients(&self) -> usize {
        self.links().iter().map(|link| link.lanes.blocked_clients.load(Ordering::Relaxed)).sum()
    }
}

impl Server {
    /// Enables forwarding, which starts once the cluster is finalized. Commands wait up to
    /// `timeout_ms` for a leader, and a link may be silent for as long.
    pub fn enable_forwarding(&self, timeout_ms: u64) {
        self.node.router.timeout_ms.store(timeout_ms.max(1), Ordering::Relaxed);
    }

    /// Whether this node forwards commands instead of connections.
    #[inline]
    pub fn forwards(&self) -> bool {
        self.node.router.timeout_ms() != 0 && self.gate().is_finalized()
    }

    /// Sends the commands that sessions [with their own thread] have queued on this thread. One
    /// call after many clients makes one write of them all.
    ///
    /// [with their own thread]: crate::node::session::Session::set_own_thread
    #[inline]
    pub fn flush_forwarded(&self) {
        if self.node.router.timeout_ms() != 0 {
            lanes::flush();
        }
    }

    /// How much of a pipeline to gather while its previous round is in flight. Each round waits for
    /// a commit, so they are as long as the memory for requests affords.
    pub fn round_bytes(&self) -> usize {
        let affordable = self.engine().account().input_share() / ROUNDS_PER_INPUT_SHARE;
        (affordable as usize).clamp(MAX_ROUND_BYTES / 8, MAX_ROUND_BYTES)
    }

    pub(crate) fn route(&self) -> Route {
        let router = &self.node.router;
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
    /// `HEARTBEAT_MS`, and when the node's role changes.
    pub fn review_leader(&self, now_ms: u64) {
        if !self.forwards() {
            return;
        }
        let router = &self.node.router;
        // The node's thread ends read barriers much sooner, unless it is blocked on its disk.
        self.engine().refuse_barriers_older_than(router.timeout_ms());
        review_groups(self, now_ms);
        let mut state = router.state.lock();
        if self.is_replaced() {
            return;
        }
        let serves = self.serves();
        state.note_role(self.role(), self.leadership());
        let own = [0, self.gate().tag()];
        let leads = |it: &&Peer| it.leads && !it.link.is_own && own.contains(&it.cluster);
        let leader = state.peers.iter().rfind(leads).filter(|_| !serves);
        if let Some(catalog) = leader.and_then(|peer| peer.catalog.as_ref()) {
            install_from_leader(self, catalog);
        }
        let link = leader.map(|peer| Arc::clone(&peer.link));
        let leadership =
            if serves { Some(self.leadership()) } else { link.as_ref().map(|it| it.leadership()) };
        let address = |link: &Option<Arc<Link>>| link.as_ref().map(Arc::as_ptr);
        let has_changed = std::mem::replace(&mut state.leadership, leadership) != leadership
            || address(&router.target.load()) != address(&link);
        let (has_other_targets, mut hearing) = self.review_targets(&mut state, now_ms);
        let State { continuity, drained, .. } = &mut *state;
        hearing.has_own_gap =
            leadership.is_some_and(|it| continuity.has_gap(it, link.as_ref(), drained, now_ms));
        if has_other_targets || has_changed {
            // Invalidations may have been lost with the link or the leader.
            self.tracking().invalidate_all_here(Sending::now(self.config()));
        }
        // Before the new leader is used, so that a client which subscribes through it stays.
        let listeners = listeners_of(self, hearing);
        if has_changed {
            router.target.store(link);
            self.node.mesh.note_leader_change();
        }
        let is_cut_off = if leadership.is_some() {
            (state.leaderless_since, state.elected_since, state.is_down) = (None, None, false);
            state.had_leader = true;
            false
        } else {
            state.note_leaderless(self.gate().leader().is_some(), router.timeout_ms(), now_ms)
        };
        let held = std::mem::take(&mut state.held);
        let hopeless = self.review_doubts(&mut state, now_ms);
        drop(state);
        hopeless.iter().for_each(|(number, slot)| slot.resolve(*number, None));
        router.served.release_log(now_ms);
        if has_changed {
            self.node.mesh.wake_inbound();
        }
        if !serves {
            self.node.blocked.wake_all();
        }
        report_gap(self, &listeners, hearing);
        if is_cut_off {
            log::warn!("no leader can be reached: commands fail, and subscribers are disconnected");
            disconnect_listeners(self, false);
            disconnect_discovery_clients(self);
        }
        if has_other_targets {
            review_shard_channels(self);
        }
        held.iter().for_each(|slot| slot.release());
    }

    /// Whether this node can get a command to a leader. Its replication state does not show that.
    pub fn can_reach_leader(&self) -> bool {
        !self.forwards() || self.serves() || self.node.router.target.load().is_some()
    }

    /// Whether this node has given up waiting for a leader.
    pub(crate) fn is_cut_off(&self) -> bool {
        !self.can_reach_leader() && self.node.router.state.lock().is_down
    }

    /// Stops routing commands to a link.
    pub fn end_link(&self, link: &Arc<Link>, silent_since: Option<u64>, now_ms: u64) {
        self.node.mesh.remove_outbound(&link.outbox);
        self.node.router.remove(link, silent_since);
        self.review_leader(now_ms);
    }
}

fn disconnect_discovery_clients(server: &Server) {
    for client in server.clients().list() {
        if server.node.discovery.service_of(&client.peer).rediscovers_on_close() {
            client.dismiss();
        }
    }
}
