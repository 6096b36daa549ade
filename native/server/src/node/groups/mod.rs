//! This node's part in a cluster of several groups; `ferric_sharding` describes the protocol.
//!
//! A leader keeps its group's record in memory. Only a freeze takes effect before it is committed,
//! so whatever a leader serves or tells others is committed. Every node keeps a map of all groups.

mod alone;
mod feed;
mod map;
pub(crate) mod place;
mod record;
mod start;
pub(crate) mod survey;
mod trim;

use std::sync::Arc;

use ferric_sharding::{Map, Record};

use crate::node::server::Server;
use crate::state::groups::Sources;
use crate::state::groups::routes::Routes;
use crate::state::groups::violations::ViolationReport;

impl Server {
    /// This node's name. Empty on a single server.
    pub fn node_name(&self) -> &str {
        self.config().options().node.as_deref().unwrap_or_default()
    }

    /// Changes what the routes are made of. `change` returns whether it has changed anything.
    fn change_routes(&self, change: impl FnOnce(&mut Sources) -> bool) -> bool {
        let groups = self.groups();
        let (mut sources, tag) = (groups.sources.lock(), self.cluster_tag());
        let is_new_cluster = std::mem::replace(&mut sources.knowledge.tag, tag) != tag;
        let has_changed = is_new_cluster | change(&mut sources);
        if has_changed {
            groups.routes.store(Arc::new(Routes::new(&sources, self.node_name())));
            drop(sources);
            self.mesh().wake_inbound();
        }
        has_changed
    }

    /// What this node knows of the groups. Empty until the first split is planned.
    pub fn group_map(&self) -> Map {
        self.groups().routes.load().map.clone()
    }

    /// Whether a split has ever been planned.
    pub fn has_groups(&self) -> bool {
        !self.groups().routes.load().encoded.is_empty()
    }

    /// Whether the cluster has several groups, or this node belongs to a new one.
    pub fn is_sharded(&self) -> bool {
        self.groups().routes.load().is_sharded
    }

    /// Why this node serves nothing, if it belongs to a group whose data it lacks.
    pub fn group_loss(&self) -> Option<String> {
        self.groups().routes.load().loss()
    }

    /// Whether the map gives this slot to another group.
    pub(crate) fn is_foreign_slot(&self, slot: u16) -> bool {
        let routes = self.groups().routes.load();
        routes.is_foreign(routes.owners.of(slot))
    }

    /// How many commands this node has executed or refused that a split refuses, and their kinds.
    pub fn slot_violations(&self) -> (u64, Vec<ViolationReport>) {
        (self.groups().violations.total(), self.groups().violations.report())
    }

    /// The periodic work of a cluster node: it saves the map, and a leader brings its record and
    /// its users up to date. Waits for the disk.
    ///
    /// # Errors
    /// What has failed. The next call tries again.
    pub fn tend_groups(&self) -> Result<(), String> {
        let mut upkeep = self.groups().changing.lock();
        let saved = self.save_map(&mut upkeep.saved);
        self.tend_reminder();
        self.compact_after_trim(&mut upkeep.trimming_ms);
        // A follower that has just replaced a lost node lacks its group until it has the map.
        if let Some(loss) = self.group_loss().filter(|_| self.serves()) {
            return Err(loss);
        } else if !self.serves() || !self.forwards() {
            return saved;
        }
        let record = self.correct_record()?;
        if self.groups().routes.load().is_displaced {
            return Err(format!(
                "another cluster has taken the place of group {}, and gets its commands; stop this \
                 one, or else stop that one and run `cluster meet NODE --force` here",
                record.id()
            ));
        }
        self.copy_first_catalog(&mut upkeep).and(self.copy_first_libraries()).and(saved)
    }

    /// Accounts for a split that only the map has. The caller holds `changing`.
    fn correct_record(&self) -> Result<Record, String> {
        let record = self.refresh_record()?;
        let corrected = self.groups().sources.lock().knowledge.correction(self.node_name());
        let Some(corrected) = corrected else { return Ok(record) };
        log::error!(
            "this group's log lacks a split that the others know of, so it has gone back in time \
             and lost its writes since then. Its slots are now {}. It deletes its keys of the \
             slots {}, with any writes to them that it has acknowledged since it went back",
            corrected.slots,
            record.slots.without(&corrected.slots)
        );
        self.commit_record(corrected)
    }
}
