//! Tracks the leaders of the other groups.
//!
//! A node connects to another group only while it needs it, and then only to its leader, so that
//! links do not grow with the square of the nodes. Leaders always need each other, to exchange maps.
//! A node with subscribers connects to all nodes, so that a new leader already knows of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_sharding::{Group, GroupId};

use super::router::{Link, Route, Router, State};
use super::slot::Slot;
use crate::node::catalog::Catalog;
use crate::node::server::Server;
use crate::state::forward::Wake;
use crate::state::groups::routes::{Position, Routes};

/// How long a link is kept after a client has last waited for it, even if no client has used it.
const IDLE_MS: u64 = 60_000;
/// Stands for the slots that have no known owner.
const UNKNOWN_GROUP: GroupId = GroupId::MAX;

/// The links to the other groups' leaders.
pub(super) type Targets = Vec<(GroupId, Arc<Link>)>;

/// This node's need for other groups.
#[derive(Default)]
pub(super) struct Demand {
    groups: BTreeMap<GroupId, Need>,
    /// The names and addresses of the nodes to connect to.
    peers: Vec<(String, String)>,
    /// Called when the links are to be reviewed.
    wake: Option<Wake>,
}

#[derive(Default)]
struct Need {
    /// A client has waited for the group since the last review.
    is_asked: bool,
    asked_ms: Option<u64>,
    missing_since: Option<u64>,
    is_down: bool,
}

impl Need {
    fn is_recent(&mut self, now_ms: u64) -> bool {
        if std::mem::take(&mut self.is_asked) {
            self.asked_ms = Some(now_ms);
        }
        self.asked_ms.is_some_and(|at| now_ms.saturating_sub(at) < IDLE_MS)
    }

    fn note(&mut self, is_missing: bool, timeout_ms: u64, now_ms: u64) {
        self.missing_since = is_missing.then(|| self.missing_since.unwrap_or(now_ms));
        self.is_down = self.missing_since.is_some_and(|at| now_ms.saturating_sub(at) >= timeout_ms);
    }
}

impl Router {
    fn foreign_link(&self, id: GroupId) -> Option<Arc<Link>> {
        let targets = self.foreign.load();
        targets.iter().find(|(group, _)| *group == id).map(|(_, link)| Arc::clone(link))
    }

    pub(crate) fn is_foreign_target(&self, link: &Arc<Link>) -> bool {
        self.foreign.load().iter().any(|(_, target)| Arc::ptr_eq(target, link))
    }

    /// Whether this node needs a group's leader, and has no link to it.
    pub(crate) fn misses(&self, id: GroupId) -> bool {
        self.state.lock().demand.groups.get(&id).is_some_and(|it| it.missing_since.is_some())
    }

    /// Whether this node has given up waiting for a group's leader.
    pub(crate) fn is_down(&self, id: GroupId) -> bool {
        self.state.lock().demand.groups.get(&id).is_some_and(|need| need.is_down)
    }

    /// Whether this node's group has had no leader since the node started, or for a long time.
    pub(crate) fn is_returning(&self) -> bool {
        self.state.lock().is_returning()
    }

    /// The catalog of the first group's leader, if that is another group and it is responding.
    pub(crate) fn first_catalog(&self) -> Option<Arc<Catalog>> {
        let link = self.foreign_link(0).filter(|link| !link.is_suspect())?;
        let state = self.state.lock();
        state.peers[state.position(&link)?].catalog.clone()
    }

    /// A slot that is released at the next review.
    pub(crate) fn hold(&self) -> Arc<Slot> {
        let slot = Arc::<Slot>::default();
        self.state.lock().held.push(Arc::clone(&slot));
        slot
    }
}

impl Server {
    /// Has `wake` called whenever [`Server::group_peers`] may have changed. It must not wait.
    pub fn on_group_peers(&self, wake: Wake) {
        self.router().state.lock().demand.wake = Some(wake);
    }

    /// The names and addresses of the nodes of other groups that this node needs links to.
    pub fn group_peers(&self) -> Vec<(String, String)> {
        self.router().state.lock().demand.peers.clone()
    }

    /// The way to a group's leader. If that is this node, it is the link to itself.
    pub(crate) fn route_to(&self, routes: &Routes, position: Position) -> Route {
        let router = self.router();
        if position.is_some() && position == routes.own {
            return match router.own_link.load_full() {
                _ if !self.leads() => self.route(),
                Some(link) => Route::Link(link),
                None => Route::Hold(router.hold()),
            };
        }
        let id = routes.group(position).map_or(UNKNOWN_GROUP, Group::id);
        if let Some(link) = router.foreign_link(id) {
            return Route::Link(link);
        }
        let mut state = router.state.lock();
        if let Some(link) = router.foreign_link(id) {
            return Route::Link(link);
        }
        let need = state.demand.groups.entry(id).or_default();
        let is_new = !std::mem::replace(&mut need.is_asked, true) && need.missing_since.is_none();
        if need.is_down {
            return Route::Down;
        }
        let slot = Arc::<Slot>::default();
        state.held.push(Arc::clone(&slot));
        state.demand.wake.iter().filter(|_| is_new).for_each(|wake| wake());
        Route::Hold(slot)
    }

    /// Finds the other groups' leaders, and decides which nodes to connect to. Returns whether a
    /// leader has changed.
    pub(super) fn review_targets(&self, state: &mut State, now_ms: u64) -> bool {
        let (router, routes) = (self.router(), self.groups().routes.load_full());
        let own_link = state.peers.iter().rfind(|peer| peer.link.is_own());
        router.own_link.store(own_link.map(|peer| Arc::clone(&peer.link)));
        if routes.map.groups().is_empty() {
            return false;
        }
        let is_returning = state.is_returning();
        let (State { peers, demand, .. }, timeout_ms) = (state, router.timeout_ms());
        let (listens, serves) = (self.mesh().has_own_interests(), self.serves());
        let (mut targets, mut wanted) = (Targets::new(), Vec::new());
        let foreign = routes.map.groups().iter().enumerate();
        for (_, group) in foreign.filter(|(at, _)| routes.own != Some(*at)) {
            let leader = peers.iter().rfind(|it| it.leads && it.cluster == group.cluster);
            let link = leader.map(|peer| &peer.link);
            let is_used = |name: &str| {
                peers.iter().any(|it| it.link.name == name && !it.link.streams.lock().is_empty())
            };
            let need = demand.groups.entry(group.id()).or_default();
            let is_needed = need.is_recent(now_ms)
                || listens
                || serves
                // Groups that start exchange maps, and copy the first one's users, before they serve.
                || is_returning
                || group.members.iter().any(|member| is_used(&member.name));
            need.note(is_needed && link.is_none(), timeout_ms, now_ms);
            let is_searching = link.is_none_or(|link| link.is_suspect());
            let members = group.members.iter().filter(|member| {
                let leads = link.is_some_and(|it| it.name == member.name);
                let is_named = leads || group.leader == member.name;
                is_needed && (is_named || listens || is_searching || is_used(&member.name))
            });
            wanted.extend(members.map(|member| (member.name.clone(), member.address.clone())));
            targets.extend(link.map(|link| (group.id(), Arc::clone(link))));
        }
        let unknown = demand.groups.entry(UNKNOWN_GROUP).or_default();
        let is_missing = unknown.is_recent(now_ms);
        unknown.note(is_missing, timeout_ms, now_ms);
        if std::mem::replace(&mut demand.peers, wanted) != demand.peers {
            demand.wake.iter().for_each(|wake| wake());
        }
        let identity = |(id, link): &(GroupId, Arc<Link>)| (*id, Arc::as_ptr(link));
        let before = router.foreign.load_full();
        let has_changed = !before.iter().map(identity).eq(targets.iter().map(identity));
        if has_changed {
            router.foreign.store(Arc::new(targets));
            // Commands may still wait on the old links for `flush_forwarded`.
            before.iter().for_each(|(_, link)| link.outbox.wake());
        }
        has_changed
    }
}
