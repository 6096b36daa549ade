//! What the server asks and tells the search indexes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::notifications::Events;
use ferric_commands::table::CommandEntry;
use ferric_engine::Access;

use super::saved::Directory;
use super::{Search, definitions, merge, relay, writes};
use crate::node::context::{Args, Context, Fault};
use crate::node::features::{
    Admission, Attached, CommandParts, Feature, FeatureMemory, OpenedStore, WriteRequest,
};
use crate::node::forward::merge::{Errand, Relay};
use crate::node::server::Server;
use crate::node::session::Session;
use crate::services::metrics::{Metric, counter, gauge};
use crate::state::config::Config;
use crate::state::transactions::previews::IndexVersion;

#[rustfmt::skip]
pub(crate) const METRICS: &[Metric] = &[
    gauge("search_indexes", "Search indexes.", |s| Search::of(s.server).index_count()),
    gauge("search_indexes_building", "Search indexes that do not answer queries yet.",
        |s| Search::of(s.server).building_count()),
    gauge("search_memory_bytes", "Memory used by search indexes, queries and cursors, within the budget.",
        |s| Search::of(s.server).memory().bytes()),
    gauge("search_backlog_keys", "Changed keys that search indexes have yet to read.",
        |s| Search::of(s.server).backlog_keys()),
    counter("search_scans", "Scans of the database that build or check a search index.",
        |s| Search::of(s.server).scans()),
];

impl Feature for Search {
    fn successor(&self) -> Option<Attached> {
        Some(Attached::new(Search::default()))
    }

    fn opened(self: Arc<Self>, store: &OpenedStore<'_>) {
        let path = store.settings.path().with_file_name("search");
        let directory = Directory { io: Arc::clone(store.settings.io()), path };
        self.open(store.engine, directory, Arc::clone(store.config), store.activity.clone());
    }

    fn memory(&self) -> FeatureMemory {
        FeatureMemory { derived: self.memory.bytes(), kept: 0 }
    }

    fn merge(&self, server: &Server, parts: &CommandParts<'_>, out: &mut Vec<u8>) {
        if parts.entry.command.group == "search" {
            merge::merge(server, parts, out);
        }
    }

    fn begin_relay(
        &self,
        entry: &CommandEntry,
        args: Args<'_>,
    ) -> Option<(Box<dyn Relay>, Errand)> {
        relay::begin(entry, args)
    }

    fn index_version(
        &self,
        ctx: &mut Context<'_, '_>,
        name: &[u8],
    ) -> Result<Option<IndexVersion>, Fault> {
        let live = Search::of(ctx.caller.server).find(ctx.access, ctx.db, name)?;
        Ok(live.map(|live| (live.id, live.writes.load(Relaxed))))
    }

    fn observes_store(&self) -> bool {
        true
    }

    fn changed(&self, space: u16, key: &[u8]) {
        self.note_change(space, key);
    }

    fn limits_writes(&self) -> bool {
        self.is_active()
            && (self.is_throttled.load(Relaxed) || self.memory.is_full() || self.memory.is_cache())
    }

    fn admit_write(
        &self,
        server: &Server,
        session: &mut Session,
        request: &mut WriteRequest<'_, '_>,
    ) -> Admission {
        writes::admit(server, session, request)
    }

    fn replicated(&self, space: u16, key: &[u8]) {
        if self.is_active() {
            self.note_change(space, key);
        }
        if key == definitions::KEY && self.store.get().is_some_and(|it| it.reserved_space == space)
        {
            self.note_definitions_changed();
        }
    }

    fn rearranged(&self, after: &[Option<u16>]) {
        for live in self.registry.load().live() {
            if after.get(usize::from(live.db)) != Some(&Some(live.db)) {
                live.backlog.lock().request_scan();
                live.writes.fetch_add(1, Relaxed);
                self.wake();
            }
        }
    }

    fn make_room(&self, access: &mut Access<'_>, config: &Config, events: &Events<'_>) {
        if self.needs_eviction(config.eviction()) {
            self.evict(access, config.eviction(), events);
        }
    }

    fn tend(self: Arc<Self>) {
        self.start_indexer_if_needed();
    }

    /// Saves the indexes.
    fn closing(&self) {
        self.close();
    }
}
