//! A node's knowledge of the groups of its cluster. See [`crate::node::groups`].

pub(crate) mod listing;
pub(crate) mod routes;
pub(crate) mod saved;
pub(crate) mod stored;
pub(crate) mod violations;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::{ArcSwap, ArcSwapOption};
use ferric_commands::notifications::Post;
use ferric_commands::slot::slot_of;
use ferric_runtime::sync::Mutex;
use ferric_sharding::{Knowledge, Map, SlotSet, SlotSizes};

use routes::Routes;
use violations::{ViolationReport, Violations};

/// A node's knowledge of the groups.
pub struct Groups {
    /// Rebuilt from `sources` whenever they change.
    pub(crate) routes: ArcSwap<Routes>,
    pub(crate) sources: Mutex<Sources>,
    /// Held while the record is changed or read from the store, which may wait for a commit.
    pub(crate) changing: Mutex<Upkeep>,
    /// The routes have not changed for longer than commands wait for a leader.
    pub(crate) is_stalled: AtomicBool,
    /// The record that a follower's read has last found in the store.
    pub(crate) followed: ArcSwapOption<Followed>,
    pub(crate) violations: Violations,
    /// The unfinished ones, the latest first.
    pub(crate) surveys: Mutex<VecDeque<Survey>>,
    /// On a single server: the slots of the group that its store comes from.
    pub(crate) alone: std::sync::OnceLock<SlotSet>,
}

/// What the routes are made of.
#[derive(Default)]
pub(crate) struct Sources {
    pub(crate) knowledge: Knowledge,
    /// When its record was first seen by a review.
    pub(crate) record_since_ms: Option<u64>,
    /// Since when the other groups can reach this node.
    pub(crate) listening_since_ms: u64,
    /// The file of its reminder, if it keeps one.
    pub(crate) reminder_path: Option<PathBuf>,
    /// Every snapshot holds this. Freezing slots replaces it, and waits for the holders of the old one.
    pub(crate) guard: Arc<()>,
}

/// What the periodic upkeep remembers from one call to the next.
#[derive(Default)]
pub(crate) struct Upkeep {
    /// The contents of the map's file.
    pub(crate) saved: Vec<u8>,
    /// The revisions of this group's catalog and of the first group's.
    pub(crate) revisions: (u64, u64),
    /// The last revisions that were found to have the same items.
    pub(crate) equal_revisions: (u64, u64),
    /// When the stored record last had a trim, until the store has been compacted after it.
    pub(crate) trimming_ms: Option<u64>,
}

/// A measurement of all keys for the plan of a split.
#[derive(Default)]
pub(crate) struct Survey {
    /// The ID of that split.
    pub(crate) split: u64,
    pub(crate) database: u16,
    pub(crate) cursor: u64,
    pub(crate) keys: u64,
    pub(crate) sizes: SlotSizes,
}

impl Survey {
    /// Beyond this many, the one that has been left for longest is dropped.
    pub(crate) const MAX_UNFINISHED: usize = 4;
}

/// A stored record, with what it lets this node read.
pub(crate) struct Followed {
    pub(crate) encoded: Vec<u8>,
    pub(crate) served: SlotSet,
    /// The record restricts nothing, so commands without a single slot may read too.
    pub(crate) is_unrestricted: bool,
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
            surveys: Mutex::default(),
            alone: std::sync::OnceLock::new(),
        }
    }
}

impl Groups {
    /// The slots that this group owns, while its store may have keys of other groups.
    pub(crate) fn trimming(&self) -> Option<SlotSet> {
        let routes = self.routes.load();
        routes.record.trim.map(|_| routes.record.slots.clone())
    }

    /// Whether a keyspace event is about a key that only awaits the trim here.
    pub(crate) fn hides(&self, post: Post<'_>) -> bool {
        let routes = self.routes.load();
        if routes.record.trim.is_none() {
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

    /// Whether the map gives this slot to another group.
    pub(crate) fn is_foreign_slot(&self, slot: u16) -> bool {
        let routes = self.routes.load();
        routes.is_foreign(routes.owners.of(slot))
    }

    /// How many commands this node has executed or refused that a split refuses, and their kinds.
    pub fn slot_violations(&self) -> (u64, Vec<ViolationReport>) {
        (self.violations.total(), self.violations.report())
    }
}
