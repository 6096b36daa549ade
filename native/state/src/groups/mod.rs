//! A node's knowledge of the groups of its cluster. See `node::groups`.

pub mod expiry;
pub mod listing;
mod load;
pub mod routes;
pub mod saved;
pub mod stored;
pub mod violations;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use arc_swap::{ArcSwap, ArcSwapOption};
use ferric_commands::notifications::Post;
use ferric_commands::slot::slot_of;
use ferric_runtime::sync::Mutex;
use ferric_sharding::{GroupId, Knowledge, Map, SlotSet};

use load::SlotLoad;
use routes::Routes;
use violations::{ViolationReport, Violations};

/// A node's knowledge of the groups.
pub struct Groups {
    /// Rebuilt from `sources` whenever they change.
    pub routes: ArcSwap<Routes>,
    pub sources: Mutex<Sources>,
    /// Held while the record is changed or read from the store, which may wait for a commit.
    pub changing: Mutex<Upkeep>,
    /// The routes have not changed for longer than commands wait for a leader.
    pub is_stalled: AtomicBool,
    /// The record that a follower's read has last found in the store.
    pub followed: ArcSwapOption<Followed>,
    pub violations: Violations,
    pub load: SlotLoad,
    /// The bytes of pages that a move has stored ahead of their key.
    pub arriving_page_bytes: AtomicU64,
    /// The source of the incoming move does not send the removals of its expired keys.
    pub expires_incoming_keys: AtomicBool,
    /// On a single server: the group that its store comes from, and its slots.
    pub alone: std::sync::OnceLock<(GroupId, SlotSet)>,
}

/// What the routes are made of.
#[derive(Default)]
pub struct Sources {
    pub knowledge: Knowledge,
    /// When its record was first seen by a review.
    pub record_since_ms: Option<u64>,
    /// Since when the other groups can reach this node.
    pub listening_since_ms: u64,
    /// The file of its reminder, if it keeps one.
    pub reminder_path: Option<PathBuf>,
    /// Every snapshot holds this. Freezing slots replaces it, and waits for the holders of the old one.
    pub guard: Arc<()>,
}

/// What the periodic upkeep remembers from one call to the next.
#[derive(Default)]
pub struct Upkeep {
    /// The contents of the map's file.
    pub saved: Vec<u8>,
    /// The revisions of this group's catalog and of the first group's.
    pub revisions: (u64, u64),
    /// The last revisions that were found to have the same items.
    pub equal_revisions: (u64, u64),
    /// When the stored record last had a trim, until the store has been compacted after it.
    pub trimming_ms: Option<u64>,
}

/// A stored record, with what it lets this node read.
pub struct Followed {
    pub encoded: Vec<u8>,
    pub served: SlotSet,
    /// The record restricts nothing, so commands without a single slot may read too.
    pub is_unrestricted: bool,
}

impl Default for Groups {
    fn default() -> Groups {
        let sources = Sources::default();
        Groups {
            routes: ArcSwap::from_pointee(Routes::new(&sources, "")),
            sources: Mutex::new(sources),
            changing: Mutex::default(),
            is_stalled: AtomicBool::new(false),
            followed: ArcSwapOption::empty(),
            violations: Violations::default(),
            load: SlotLoad::default(),
            arriving_page_bytes: AtomicU64::new(0),
            expires_incoming_keys: AtomicBool::new(false),
            alone: std::sync::OnceLock::new(),
        }
    }
}

impl Groups {
    /// The slots that this group owns, while its store may have keys of other groups.
    pub fn trimming(&self) -> Option<SlotSet> {
        let routes = self.routes.load();
        routes.record.has_foreign_keys().then(|| routes.record.slots.clone())
    }

    /// Whether a move is bringing this key's slot here.
    pub fn is_incoming(&self, key: &[u8]) -> bool {
        let routes = self.routes.load();
        routes.record.incoming.as_ref().is_some_and(|it| it.slots.contains(slot_of(key)))
    }

    /// About how many commands this node has executed for each slot since it started. They are
    /// counted only in strict mode, and with several groups.
    pub fn slot_commands(&self) -> Vec<u64> {
        (0..ferric_sharding::SLOTS).map(|slot| self.load.of(slot)).collect()
    }

    /// Whether a keyspace event is about a key of another group's slot.
    pub fn hides(&self, post: Post<'_>) -> bool {
        let routes = self.routes.load();
        if !routes.record.has_foreign_keys() {
            return false;
        }
        let key = match post.channel.strip_prefix(b"__keyspace@") {
            Some(rest) => rest.splitn(2, |byte| *byte == b':').nth(1),
            None => post.channel.starts_with(b"__keyevent@").then_some(post.message),
        };
        key.is_some_and(|key| !routes.record.slots.contains(slot_of(key)))
    }

    /// What this node knows of the groups. Empty until the first split is planned.
    pub fn group_map(&self) -> Map {
        self.routes.load().map.clone()
    }

    /// Whether a split has ever been planned.
    pub fn has_groups(&self) -> bool {
        !self.routes.load().encoded.is_empty()
    }

    /// Whether the cluster has several groups, or this node belongs to a new one.
    pub fn is_sharded(&self) -> bool {
        self.routes.load().is_sharded
    }

    /// Why this node serves nothing, if it belongs to a group whose data it lacks.
    pub fn group_loss(&self) -> Option<String> {
        self.routes.load().loss()
    }

    /// Why the store of the node with this name is not the one that its group needs.
    pub fn wrong_data(&self, name: &str) -> Option<String> {
        let routes = self.routes.load();
        // A former leader's record may be out of date, so the map has to agree.
        routes.loss().or_else(|| routes.displacement(name).filter(|_| routes.own.is_none()))
    }

    /// Whether this node's group has been removed, so that it only forwards commands.
    pub fn is_removed(&self) -> bool {
        let routes = self.routes.load();
        routes.map.is_retired(routes.record.id())
    }

    /// Whether the map gives this slot to another group.
    pub fn is_foreign_slot(&self, slot: u16) -> bool {
        let routes = self.routes.load();
        routes.is_foreign(routes.owners.of(slot))
    }

    /// How many commands this node has executed or refused that a split refuses, and their kinds.
    pub fn slot_violations(&self) -> (u64, Vec<ViolationReport>) {
        (self.violations.total(), self.violations.report())
    }
}
