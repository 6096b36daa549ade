//! Tracks the nodes that this node knows of and stays connected to.

use std::collections::BTreeMap;

use ferric_consensus::Message;

use super::{Environment, Machine, Peer};
use crate::configuration::{Entry, Roster};
use crate::hello::Hello;

/// A blank node repeats its handshake several times a second. After this long it counts as gone.
const BLANK_TIMEOUT_MS: u64 = 3000;
/// A node that is not a peer is forgotten after this long without contact.
const FORGET_AFTER_MS: u64 = 30_000;
/// For how many election timeouts a vote request keeps a removed node in the elections.
const NEEDED_ELECTIONS: u64 = 10;

/// A node that has completed a handshake.
pub(super) struct KnownPeer {
    pub hello: Hello,
    handshake_at: u64,
    /// When its last message arrived. Handshakes do not count: they do not prove that it receives
    /// this node's messages.
    pub last_contact: u64,
    /// Its connection has closed since that message.
    pub is_disconnected: bool,
}

impl KnownPeer {
    /// Whether it is running without a cluster.
    pub(super) fn is_blank(&self, now: u64) -> bool {
        self.hello.cluster == 0 && now < self.handshake_at + BLANK_TIMEOUT_MS
    }
}

impl<E: Environment> Machine<E> {
    pub(super) fn handle_hello(&mut self, hello: Hello) {
        self.check_own_log(&hello);
        let (now, member) = (self.env.now_ms(), self.member.member());
        if !self.is_removed()
            && member.cluster != 0
            && hello.cluster == member.cluster
            && hello.members_of > self.members_of().unwrap_or(0)
            && !hello.ids.contains(&member.node)
            && !self.has_other_history(&hello)
        {
            log::warn!("this node has been removed from the cluster");
            self.removed_at = Some(hello.members_of);
            self.publish_role();
        }
        let is_lost = |node: &Entry| node.name == hello.name && node.id != hello.node;
        let is_joining = self.member.member().members.contains(hello.node);
        if hello.cluster == 0 && !is_joining && self.roster().iter().any(is_lost) {
            let name = &hello.name;
            self.published.warnings.warn(&format!("peer {name} has lost its data; replace it"));
        }
        let before = self.known.get(&hello.name).filter(|it| it.hello.node == hello.node);
        let last_contact = before.map_or(now, |known| known.last_contact);
        let is_disconnected = before.is_some_and(|known| known.is_disconnected);
        let known = KnownPeer { hello, handshake_at: now, last_contact, is_disconnected };
        self.known.insert(known.hello.name.clone(), known);
        self.bootstrap();
    }

    pub(super) fn disconnected(&mut self, id: u64) {
        if let Some(known) = self.known.values_mut().find(|known| known.hello.node == id) {
            known.is_disconnected = true;
        }
        // A leader of the previous release serves reads for most of an election timeout.
        if self.published.is_finalized() && !self.is_removed() {
            self.step(|set| Some(set.disconnected(id)));
        }
    }

    /// A node that was removed while it was still blank can be added again under the same ID, so
    /// only the latest configuration that it knows of counts. A removal that the node has not found
    /// at that frame of its own log belongs to another history.
    pub(super) fn is_removed(&self) -> bool {
        let member = self.member.member();
        let known = self.members_of().unwrap_or(0).max(self.origin.committed.number);
        let is_back = |at| known > at && member.members.contains(member.node);
        self.removed_at.is_some_and(|at| !is_back(at))
    }

    /// A node that asks for this node's vote may not know of the removal, and may be unable to win
    /// against this node's longer log. This node then has to lead until the removal is committed
    /// again.
    pub(super) fn note_election(&mut self, message: &Message, now: u64) {
        if message.is_vote_request() {
            self.needed_until = now + NEEDED_ELECTIONS * self.election_ms();
        }
    }

    pub(super) fn known_by_id(&self, id: u64) -> Option<&KnownPeer> {
        self.known.values().find(|known| known.hello.node == id)
    }

    /// The members' names and addresses. Empty until the cluster is finalized.
    pub(super) fn roster(&self) -> &[Entry] {
        self.membership.as_ref().map_or(&[], |membership| &membership.roster.nodes)
    }

    pub(super) fn update_peers(&mut self, now: u64) {
        let peers = self.wanted_peers(now);
        self.env.connect(&peers);
        self.known.retain(|name, known| {
            now < known.handshake_at.max(known.last_contact) + FORGET_AFTER_MS
                || peers.iter().any(|peer| peer.name == *name)
        });
        self.peers = peers;
    }

    fn wanted_peers(&self, now: u64) -> Vec<Peer> {
        let member = self.member.member();
        let mut peers: BTreeMap<String, String> = BTreeMap::new();
        if let Some(membership) = &self.membership {
            let pending = membership.changes.iter();
            let pending = pending.filter(|(frame, _)| frame.number > member.members_of.number);
            let added =
                pending.filter_map(|(_, change)| Roster::of(change)).flat_map(|it| it.nodes);
            let nodes = self.roster().iter().cloned().chain(added);
            peers.extend(nodes.map(|node| (node.name, node.address)));
        }
        for KnownPeer { hello, handshake_at, last_contact, .. } in self.known.values() {
            // A node that lags may have to answer a leader that joined later.
            let is_newer = Some(hello.members_of) > self.members_of()
                && now < handshake_at.max(last_contact) + FORGET_AFTER_MS;
            let is_wanted = is_newer || peers.contains_key(&hello.name);
            if is_wanted && hello.cluster == member.cluster && !hello.address.is_empty() {
                peers.insert(hello.name.clone(), hello.address.clone());
            }
        }
        // Addresses in the settings take precedence.
        for (name, address) in &self.settings.nodes {
            if self.roster().is_empty() || peers.contains_key(name) {
                peers.insert(name.clone(), address.clone());
            }
        }
        peers.remove(&self.settings.name);
        peers.into_iter().map(|(name, address)| Peer { name, address }).collect()
    }
}
