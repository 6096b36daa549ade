//! The memory that a build may take beside the other indexes.

use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Engine;

use super::Search;
use super::index::LiveIndex;
use super::memory::{cache_build_limit, hard_limit};

pub(super) struct Room {
    /// What the other indexes take, except the one that this one replaces.
    pub(super) other_bytes: u64,
    /// For the finished index.
    pub(super) final_bytes: u64,
    /// While its predecessor exists.
    pub(super) current_bytes: u64,
}

impl Room {
    pub(super) fn of(search: &Search, engine: &Engine, live: &LiveIndex) -> Room {
        let was_built = live.was_built.load(Relaxed);
        let predecessor = search.predecessor(live).filter(|it| it.id != live.id);
        let registry = search.registry.load();
        // An index that is in use goes before a new one.
        let others = registry.live().filter(|other| {
            (other.db, &other.name) != (live.db, &live.name)
                && (other.was_built.load(Relaxed) || !was_built)
        });
        let other_bytes: u64 = others.map(|other| other.bytes()).sum();
        let limit = match search.evicts(engine) && !was_built {
            true => cache_build_limit(engine),
            false => hard_limit(engine),
        };
        let final_bytes = limit.saturating_sub(other_bytes);
        let taken_bytes = other_bytes + predecessor.map_or(0, |it| it.bytes());
        let current_bytes = final_bytes.min(hard_limit(engine).saturating_sub(taken_bytes));
        Room { other_bytes, final_bytes, current_bytes }
    }

    /// Whether a build has used up its room.
    pub(super) fn is_exhausted(search: &Search, engine: &Engine, live: &LiveIndex) -> bool {
        // The first test spares a pass over all indexes.
        search.memory().bytes() >= cache_build_limit(engine)
            && live.bytes() >= Room::of(search, engine, live).current_bytes
    }
}
