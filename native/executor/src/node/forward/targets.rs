//! Tracks the leaders of the other groups.
//!
//! A node keeps a link to each other group's leader, so that it notices without any traffic when it
//! cannot reach one. It connects to a group's other nodes only while it looks for the leader, or has
//! subscribers, of which a new leader must already know.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ferric_sharding::{Group, GroupId, SlotSet};

use super::continuity::Continuity;
use super::router::{Link, Route, Router, State};
use super::slot::Slot;
use crate::node::catalog::Catalog;
use crate::node::server::Server;
use crate::state::forward::Wake;
use crate::state::groups::routes::{Position, Routes};

/// How long slots without a known owner count as missing after a client has last waited for one.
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
    /// The sum of the groups' epochs at the last review.
    epochs: u64,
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
    continuity: Continuity,
}

/// How the messages of the groups reach this node, compared with the previous review.
#[derive(Clone, Copy, Default)]
pub(super) struct Hearing {
    /// This node has given up waiting for another group.
    pub(super) is_lost: bool,
    /// It hears another group again, and may have missed messages.
    pub(super) has_resumed: bool,
    /// The same for its own group.
    pub(super) has_own_gap: bool,
}

impl Demand {
    pub(super) fn review_soon(&self) {
        self.wake.iter().for_each(|wake| wake());
    }

    pub(super) fn is_down(&self, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|need| need.is_down)
    }

    /// Counts a group as missing since the last message of its leader, whose link has ended.
    pub(super) fn note_silence(&mut self, id: GroupId, silent_since: Option<u64>) {
        let need = self.groups.entry(id).or_default();
        need.missing_since = need.missing_since.or(silent_since);
    }
}

impl Need {
    /// Notes the link to the group's leader.
    fn note_link(
        &mut self,
        link: Option<&Arc<Link>>,
        drained: &VecDeque<u64>,
        timeout_ms: u64,
        now_ms: u64,
    ) -> Hearing {
        let was_down = self.is_down;
        self.note(link.is_none(), timeout_ms, now_ms);
        let Some(link) = link else {
            return Hearing { is_lost: self.is_down && !was_down, ..Hearing::default() };
        };
        let has_gap = self.continuity.has_gap(link.leadership(), Some(link), drained, now_ms);
        Hearing { has_resumed: was_down || has_gap, ..Hearing::default() }
    }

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

    pub fn is_foreign_target(&self, link: &Arc<Link>) -> bool {
        self.group_led_by(link).is_some()
    }

    /// The other group whose leader is the peer of this link.
    pub(super) fn group_led_by(&self, link: &Arc<Link>) -> Option<GroupId> {
        self.foreign.load().iter().find(|(_, it)| Arc::ptr_eq(it, link)).map(|(id, _)| *id)
    }

    /// The link to the first group's leader, if that is another group and it is responding.
    pub(crate) fn first_link(&self) -> Option<Arc<Link>> {
        self.foreign_link(0).filter(|link| !link.is_suspect())
    }

    /// Whether this node has no link to a group's leader.
    pub(crate) fn misses(&self, id: GroupId) -> bool {
        self.state.lock().demand.groups.get(&id).is_some_and(|it| it.missing_since.is_some())
    }

    /// Whether this node has given up waiting for a group's leader.
    pub(crate) fn is_down(&self, id: GroupId) -> bool {
        self.state.lock().demand.is_down(id)
    }

    /// Whether this node's group has had no leader since the node started, or for a long time.
    pub fn is_returning(&self) -> bool {
        self.state.lock().is_returning()
    }

    /// The catalog of the peer of [`Router::first_link`].
    pub(crate) fn first_catalog(&self) -> Option<Arc<Catalog>> {
        let link = self.first_link()?;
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
        self.node.router.state.lock().demand.wake = Some(wake);
    }

    /// The names and addresses of the nodes of other groups that this node needs links to.
    pub fn group_peers(&self) -> Vec<(String, String)> {
        self.node.router.state.lock().demand.peers.clone()
    }

    /// How many other groups have no leader that responds to this node, and how many slots belong
    /// to them or to no known group.
    pub fn unreachable_groups(&self) -> (usize, usize) {
        let routes = self.groups().routes.load();
        if routes.map.groups().is_empty() || !self.forwards() {
            return (0, 0);
        }
        let (mut groups, mut slots) = (0, SlotSet::all().len());
        for (at, group) in routes.map.groups().iter().enumerate() {
            let link = self.node.router.foreign_link(group.id());
            if routes.own == Some(at) || link.is_some_and(|link| !link.is_suspect()) {
                slots -= routes.slots[at].len();
            } else {
                groups += 1;
            }
        }
        (groups, slots)
    }

    /// The way to a group's leader. If that is this node, it is the link to itself.
    pub(crate) fn route_to(&self, routes: &Routes, position: Position) -> Route {
        let router = &self.node.router;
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
    /// leader or the owner of a slot has changed, and what that means for subscribers.
    pub(super) fn review_targets(&self, state: &mut State, now_ms: u64) -> (bool, Hearing) {
        let (router, routes) = (&self.node.router, self.groups().routes.load_full());
        let own_link = state.peers.iter().rfind(|peer| peer.link.is_own());
        router.own_link.store(own_link.map(|peer| Arc::clone(&peer.link)));
        if routes.map.groups().is_empty() {
            return (false, Hearing::default());
        }
        let (State { peers, demand, drained, .. }, timeout_ms) = (state, router.timeout_ms());
        let (listens, mut hearing) = (self.node.mesh.has_own_interests(), Hearing::default());
        let (mut targets, mut wanted) = (Targets::new(), Vec::new());
        let foreign = routes.map.groups().iter().enumerate();
        for (_, group) in foreign.filter(|(at, _)| routes.own != Some(*at)) {
            let leader = peers.iter().rfind(|it| it.leads && it.cluster == group.cluster);
            let link = leader.map(|peer| &peer.link);
            let is_used = |name: &str| {
                peers.iter().any(|it| it.link.name == name && it.link.lanes.has_streams())
            };
            let need = demand.groups.entry(group.id()).or_default();
            let Hearing { is_lost, has_resumed, .. } =
                need.note_link(link, drained, timeout_ms, now_ms);
            hearing.is_lost |= is_lost;
            hearing.has_resumed |= has_resumed;
            let is_searching = link.is_none_or(|link| link.is_suspect());
            let members = group.members.iter().filter(|member| {
                let leads = link.is_some_and(|it| it.name == member.name);
                let is_named = leads || group.leader == member.name;
                is_named || listens || is_searching || is_used(&member.name)
            });
            wanted.extend(members.map(|member| (member.name.clone(), member.address.clone())));
            targets.extend(link.map(|link| (group.id(), Arc::clone(link))));
        }
        // A node that has become part of another group no longer misses that one.
        routes.group(routes.own).map(|own| demand.groups.remove(&own.id()));
        let unknown = demand.groups.entry(UNKNOWN_GROUP).or_default();
        let is_missing = unknown.is_recent(now_ms);
        unknown.note(is_missing, timeout_ms, now_ms);
        if std::mem::replace(&mut demand.peers, wanted) != demand.peers {
            demand.review_soon();
        }
        let identity = |(id, link): &(GroupId, Arc<Link>)| (*id, Arc::as_ptr(link));
        let before = router.foreign.load_full();
        let has_changed = !before.iter().map(identity).eq(targets.iter().map(identity));
        if has_changed {
            router.foreign.store(Arc::new(targets));
        }
        let epochs = routes.map.groups().iter().map(|group| group.epoch).sum();
        (has_changed | (std::mem::replace(&mut demand.epochs, epochs) != epochs), hearing)
    }
}
