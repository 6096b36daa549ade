//! The replicas that a node serves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ferric_commands::families::dump::{Flavor, StreamWidth, Target};
use ferric_runtime::sync::Mutex;

use super::link::{End, Link};
use crate::base::clock::steady_ms;

/// The start of the names of standbys among the change feed's consumers.
pub const CONSUMER_PREFIX: &str = "standby:";
/// Each has a thread and a backlog.
pub const MAX_LINKS: usize = 8;
const MAX_STOPS: usize = 16;
/// A stopped replica asks every second. One that has not for this long has gone away.
const STOP_KEPT_MS: u64 = 60_000;
/// For how long a Redis replica that has not returned is reported.
const GONE_KEPT_MS: u64 = 24 * 3_600_000;

/// What a replica has said about itself with REPLCONF.
#[derive(Default)]
pub struct Introduction {
    /// Its `replica-announce-ip`.
    pub host: Option<String>,
    pub port: u16,
    pub flavor: Option<Flavor>,
    pub width: Option<StreamWidth>,
    pub is_valkey: bool,
    /// The name of a standby.
    pub standby: Option<String>,
    /// A standby's [receipt](super::history::History::receipt). One of release 0.4.0 sends none.
    pub receipt: Option<String>,
}

/// Who a replica is, and what it can hold.
#[derive(Clone, PartialEq, Eq)]
pub struct Plan {
    /// The host and port that it has announced.
    pub address: String,
    pub target: Target,
    pub databases: u16,
    /// It is neither Valkey nor a standby. Valkey 8 has the target of Redis 7.
    pub is_redis: bool,
    /// It gets only the keys of this node's group.
    pub is_partial: bool,
    pub standby: Option<String>,
    /// It is a standby that knows the messages that release 0.4.0 lacks.
    pub is_extended: bool,
    /// It has nothing to lose, so its snapshot is neither checked nor measured before it is sent.
    pub is_empty: bool,
}

impl Plan {
    /// Standbys announce no port, so their addresses do not tell them apart.
    pub fn name(&self) -> String {
        let standby = self.standby.as_ref().map(|name| format!("{CONSUMER_PREFIX}{name}"));
        standby.unwrap_or_else(|| self.address.clone())
    }
}

/// A replica that cannot be served until something changes.
struct Stop {
    plan: Plan,
    reason: String,
    /// When the next snapshot may be tried, and when the replica last asked for one.
    retry_ms: u64,
    asked_ms: u64,
}

#[derive(Default)]
pub struct Replicas {
    links: Mutex<Vec<Arc<Link>>>,
    stops: Mutex<Vec<Stop>>,
    /// The last [`MAX_LINKS`] Redis replicas whose links have ended, each with that time.
    gone: Mutex<Vec<(String, u64)>>,
    /// The standbys for which the log is kept, unless another node serves them.
    pub expected: Mutex<Vec<String>>,
    /// The stored [standings](super::offsets::Standing) allow for the way in which this process started.
    pub is_roster_current: AtomicBool,
    pub full_syncs: AtomicU64,
    pub partial_syncs: AtomicU64,
    pub dropped: AtomicU64,
    pub resent_values: AtomicU64,
}

impl Replicas {
    pub fn links(&self) -> Vec<Arc<Link>> {
        self.links.lock().iter().filter(|link| link.ended().is_none()).cloned().collect()
    }

    /// Returns false if too many replicas are connected.
    pub fn add(&self, new: &Arc<Link>) -> bool {
        let mut links = self.links.lock();
        let is_full = links.len() >= MAX_LINKS;
        for link in links.iter().filter(|link| !link.is_attached()) {
            if is_full || link.plan.address == new.plan.address {
                link.end(End::Closed("a new stream has taken its place".into()));
            }
        }
        links.retain(|link| link.ended().is_none());
        let has_room = links.len() < MAX_LINKS;
        links.extend(has_room.then(|| Arc::clone(new)));
        has_room
    }

    pub fn remove(&self, link: &Arc<Link>) {
        self.links.lock().retain(|other| !Arc::ptr_eq(other, link));
    }

    /// Records why a replica cannot be served, and logs each new reason.
    pub fn stop(&self, plan: &Plan, reason: &str, pause_ms: u64) {
        let mut stops = self.stops.lock();
        if !stops.iter().any(|stop| stop.plan == *plan && stop.reason == reason) {
            log::error!("the replica {} is stopped: {reason}", plan.address);
        }
        stops.retain(|stop| stop.plan.name() != plan.name());
        stops.truncate(MAX_STOPS - 1);
        let asked_ms = steady_ms();
        let retry_ms = asked_ms + pause_ms;
        stops.insert(0, Stop { plan: plan.clone(), reason: reason.into(), retry_ms, asked_ms });
    }

    pub fn clear_stop(&self, plan: &Plan) {
        self.stops.lock().retain(|stop| stop.plan.name() != plan.name());
    }

    /// The reason of the replica's last stop, while it is too early for another snapshot.
    pub fn recent_stop(&self, plan: &Plan) -> Option<String> {
        let mut stops = self.stops.lock();
        let stop = stops.iter_mut().find(|stop| stop.plan == *plan)?;
        stop.asked_ms = steady_ms();
        (stop.asked_ms < stop.retry_ms).then(|| stop.reason.clone())
    }

    /// Reports a Redis replica as absent until it is back.
    pub fn note_gone(&self, plan: &Plan) {
        let mut gone = self.gone.lock();
        gone.retain(|(name, _)| *name != plan.address);
        gone.truncate(MAX_LINKS - 1);
        gone.insert(0, (plan.name(), steady_ms()));
    }

    pub fn forget_gone(&self) {
        self.gone.lock().clear();
    }

    /// The names of the followers that should be connected, and are not.
    pub fn absent(&self) -> Vec<String> {
        let links = self.links();
        let mut names = self.expected.lock().clone();
        let gone = self.gone.lock().clone().into_iter();
        names.extend(gone.filter(|it| steady_ms() < it.1 + GONE_KEPT_MS).map(|it| it.0));
        names.extend(links.iter().map(|link| link.plan.name()));
        names.retain(|name| !links.iter().any(|it| it.is_attached() && it.plan.name() == *name));
        names.sort_unstable();
        names.dedup();
        names
    }

    /// The stopped replicas, with the reasons.
    pub fn stopped(&self) -> Vec<(Plan, String)> {
        let links = self.links();
        let stops = self.stops.lock();
        let current = stops.iter().filter(|stop| {
            steady_ms() < stop.asked_ms + STOP_KEPT_MS
                || links.iter().any(|link| link.is_attempt_of(&stop.plan))
        });
        current.map(|stop| (stop.plan.clone(), stop.reason.clone())).collect()
    }

    /// What the caches have to leave to the replicas.
    pub fn memory_bytes(&self) -> u64 {
        self.links().iter().map(|link| link.memory_bytes()).sum()
    }

    /// How far the slowest replica is behind a log that ends at `written`.
    pub fn max_lag_ms(&self, written: u64) -> u64 {
        self.links().iter().map(|link| link.status(written).lag_ms).max().unwrap_or(0)
    }

    /// A line of INFO for each replica.
    pub fn describe(&self, written: u64) -> Vec<String> {
        let head = |plan: &Plan| {
            let keys = if plan.is_partial { "group" } else { "all" };
            format!("addr={},target={},keys={keys}", plan.address, plan.target.flavor.name())
        };
        let stopped = self.stopped();
        let mut lines = Vec::new();
        for link in self.links() {
            if stopped.iter().all(|(plan, _)| !link.is_attempt_of(plan)) {
                let status = link.status(written);
                let ticket = link.received_ticket().map(|it| format!(",ticket={it}"));
                let ticket = ticket.unwrap_or_default();
                lines.push(format!("{},{status},id={}{ticket}", head(&link.plan), link.id));
            }
        }
        for (plan, reason) in stopped {
            // Clients split the line at these characters.
            let reason = reason.replace(", ", " ").replace(',', "\\x2c").replace('=', "\\x3d");
            lines.push(format!("{},state=stopped,error={reason}", head(&plan)));
        }
        lines
    }
}
