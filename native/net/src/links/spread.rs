//! The links that this node serves: finds the link of a new lane, and tells each peer over how many
//! lanes to spread its clients.

use std::sync::{Arc, Weak};
use std::time::Instant;

use ferric_runtime::sync::Mutex;
use ferric_server::forward::{Inbound, Trunk};
use slab::Slab;

use crate::balance::plan_width;
use crate::load::{Load, LoadMeter, STALE_AFTER};

/// Maximum number of further lanes that a node serves, over all its links. The cluster's listener
/// has room for them. The clients of a lane that is refused stay where they are.
const MAX_SERVED_LANES: usize = 128;

#[derive(Default)]
pub(super) struct ServedLinks(Mutex<Vec<Weak<ServedLink>>>);

struct ServedLink {
    peer: String,
    trunk: Arc<Trunk>,
    max_lanes: usize,
    state: Mutex<State>,
}

struct State {
    /// One for each lane.
    loads: Slab<Load>,
    width: usize,
    changed_at: Instant,
}

/// One lane's part in the load of its link. It must stay on the lane's thread.
pub(super) struct ServedLane {
    link: Arc<ServedLink>,
    key: usize,
    meter: LoadMeter,
}

impl ServedLinks {
    /// Adds a link, and offers its peer this many lanes.
    pub(super) fn add(&self, peer: &str, trunk: &Arc<Trunk>, max_lanes: usize) -> ServedLane {
        let state = Mutex::new(State { loads: Slab::new(), width: 1, changed_at: Instant::now() });
        let link =
            Arc::new(ServedLink { peer: peer.into(), trunk: Arc::clone(trunk), max_lanes, state });
        let mut links = self.0.lock();
        links.retain(|link| link.strong_count() > 0);
        links.push(Arc::downgrade(&link));
        trunk.set_spread(max_lanes, 1);
        ServedLane::of(link)
    }

    /// Adds a lane, unless its link has ended or there are too many.
    pub(super) fn join(&self, peer: &str, token: u64) -> Option<ServedLane> {
        let links = self.0.lock();
        let lanes: usize = links.iter().map(|link| link.strong_count().saturating_sub(1)).sum();
        let mut open = links.iter().filter_map(Weak::upgrade);
        let link = open.find(|link| link.peer == peer && link.trunk.token() == token)?;
        (lanes < MAX_SERVED_LANES).then(|| ServedLane::of(link))
    }
}

impl ServedLane {
    fn of(link: Arc<ServedLink>) -> ServedLane {
        let key = link.state.lock().loads.insert(Load::default());
        ServedLane { link, key, meter: LoadMeter::new(Instant::now()) }
    }

    pub(super) fn trunk(&self) -> Arc<Trunk> {
        Arc::clone(&self.link.trunk)
    }

    /// Call frequently. Changes the link's width if the load calls for it.
    pub(super) fn balance(&mut self, inbound: &mut Inbound) {
        let now = Instant::now();
        if !self.meter.is_due(now) {
            return;
        }
        inbound.take_exclusive().for_each(|exclusive| self.meter.add(exclusive));
        let load = self.meter.sample(now).unwrap_or_default();
        let mut state = self.link.state.lock();
        state.loads[self.key] = load;
        // Until then, some loads are from before the last change.
        if now < state.changed_at + STALE_AFTER {
            return;
        }
        let loads = state.loads.iter().map(|(_, load)| *load).collect();
        let width = plan_width(state.width, loads).clamp(1, self.link.max_lanes);
        if width != state.width {
            state.width = width;
            state.changed_at = now;
            self.link.trunk.set_spread(self.link.max_lanes, width);
        }
    }
}

impl Drop for ServedLane {
    fn drop(&mut self) {
        self.link.state.lock().loads.remove(self.key);
    }
}
