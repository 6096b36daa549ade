//! Finds time series by their labels. README.md says how the indexes follow their keys.

mod catch_up;
pub(crate) mod commands;
mod index;
mod overlay;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};

use ferric_commands::families::time_series::is_in_force;
use ferric_commands::slot::slot_of;
use ferric_engine::{Access, Engine};
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread::Builder;
use ferric_values::time_series::Series;

use crate::node::catalog::explain;
use crate::node::context::{Context, Fault, Outcome};
use crate::node::features::{Attached, CommandParts, Feature, FeatureMemory, OpenedStore};
use crate::node::server::Server;
use crate::services::metrics::{Metric, gauge};
use catch_up::CatchUp;
use index::Index;

#[rustfmt::skip]
pub(crate) const METRICS: &[Metric] = &[
    gauge("label_index_bytes", "Memory used by the index of the labels of time series.",
        |s| LabelIndexes::of(s.server).memory().kept),
];

/// The indexes of all databases.
#[derive(Default)]
pub(crate) struct LabelIndexes {
    engine: OnceLock<Weak<Engine>>,
    /// Only an index is locked under it, and nothing under that.
    by_db: Mutex<BTreeMap<u16, Arc<Mutex<Index>>>>,
    /// The memory of those indexes.
    total_bytes: Arc<AtomicUsize>,
    /// Dropped indexes, whose memory has yet to be freed.
    retired: Mutex<Vec<Arc<Mutex<Index>>>>,
    /// Whether `by_db` may have any. It spares a follower the lock.
    has_any: AtomicBool,
    /// Whether every database that had keys has got an index since they were last dropped.
    is_complete: AtomicBool,
    is_thread_running: AtomicBool,
}

impl LabelIndexes {
    fn of(server: &Server) -> &LabelIndexes {
        server.features().get::<LabelIndexes>().expect("every server has this feature")
    }

    /// The index of a database, which is begun if there is none.
    fn index(&self, db: u16) -> Arc<Mutex<Index>> {
        let mut by_db = self.by_db.lock();
        self.has_any.store(true, SeqCst);
        let new = || {
            // A scan would find nothing. Every later series is announced.
            let is_unused = self.engine().is_some_and(|engine| !engine.has_used_newest_types());
            let mut index = if is_unused { Index::default() } else { Index::new() };
            index.count_in(Some(Arc::clone(&self.total_bytes)));
            Arc::new(Mutex::new(index))
        };
        Arc::clone(by_db.entry(db).or_insert_with(new))
    }

    fn all(&self) -> Vec<(u16, Arc<Mutex<Index>>)> {
        self.by_db.lock().iter().map(|(db, index)| (*db, Arc::clone(index))).collect()
    }

    fn catch_up<'c>(
        &self,
        engine: &Engine,
        (db, index): (u16, &'c Mutex<Index>),
        may_wait: bool,
    ) -> CatchUp<'c> {
        // All indexes together may have half of the budget. Only a thread that may wait adds to one.
        let taken = if may_wait { self.bytes_of_others(db) } else { 0 };
        let max_bytes = ((engine.max_memory() / 2) as usize).saturating_sub(taken);
        // A shard's number has 16 bits.
        let shards = engine.shards() as u16;
        CatchUp { index, db, shards, max_bytes, may_wait, is_private: false }
    }

    /// The memory of the indexes of all other databases.
    fn bytes_of_others(&self, db: u16) -> usize {
        let own = self.by_db.lock().get(&db).cloned();
        let own = own.as_ref().map(|index| index.lock());
        self.total_bytes.load(Relaxed).saturating_sub(own.map_or(0, |index| index.bytes()))
    }

    fn engine(&self) -> Option<Arc<Engine>> {
        self.engine.get()?.upgrade().filter(|engine| !engine.is_closed())
    }

    /// Drops some indexes. Their memory is freed on another thread, because shards may be locked.
    fn drop_indexes(&self, is_dropped: impl Fn(u16) -> bool) {
        let mut by_db = self.by_db.lock();
        let dropped: Vec<_> = by_db.extract_if(.., |db, _| is_dropped(*db)).collect();
        self.has_any.store(!by_db.is_empty(), SeqCst);
        drop(by_db);
        dropped.iter().for_each(|(_, index)| index.lock().count_in(None));
        if !dropped.is_empty() {
            self.is_complete.store(false, SeqCst);
            self.retired.lock().extend(dropped.into_iter().map(|(_, index)| index));
        }
    }

    fn has_work(&self, engine: &Engine) -> bool {
        let is_behind = |index: &Mutex<Index>| {
            index.try_lock().is_some_and(|index| !index.is_current() || index.may_be_mostly_stale())
        };
        !self.retired.lock().is_empty()
            || !engine.follows()
                && engine.has_used_newest_types()
                && (!self.is_complete.load(SeqCst) || self.all().iter().any(|it| is_behind(&it.1)))
    }

    /// Does the work that queries would otherwise have to wait for.
    fn work(&self, engine: &Engine) {
        drop(std::mem::take(&mut *self.retired.lock()));
        if engine.follows() || !engine.has_used_newest_types() {
            return;
        }
        let mut access = engine.enter(engine.clock_ms());
        access.set_blocking(true);
        if !self.is_complete.swap(true, SeqCst) {
            let used = access.used_spaces().into_iter().filter(|db| *db < engine.reserved_space());
            used.for_each(|db| drop(self.index(db)));
        }
        for (db, index) in self.all() {
            let catch_up = self.catch_up(engine, (db, &index), true);
            let outcome = catch_up_fully(&mut access, &catch_up);
            if outcome.is_err() && index.lock().bytes() > catch_up.max_bytes {
                // The next query tries again, and says why it fails.
                let removed = self.by_db.lock().remove(&db);
                removed.iter().for_each(|index| index.lock().count_in(None));
                // The memory that it lacks may belong to deleted series of other databases.
                self.all().iter().for_each(|(_, index)| index.lock().request_sweep());
            }
        }
    }
}

fn in_command<'c>(ctx: &Context<'_, '_>, index: &'c Mutex<Index>) -> CatchUp<'c> {
    let server = ctx.caller.server;
    LabelIndexes::of(server).catch_up(server.engine(), (ctx.db, index), ctx.long)
}

fn catch_up_fully(access: &mut Access<'_>, catch_up: &CatchUp<'_>) -> Outcome {
    let mut index = catch_up.index.lock();
    let known = if index.may_be_mostly_stale() { index.begin_sweep() } else { Vec::new() };
    drop(index);
    catch_up.mark_deleted(access, &known)?;
    catch_up.run(access)
}

impl Feature for LabelIndexes {
    fn successor(&self) -> Option<Attached> {
        Some(Attached::new(LabelIndexes::default()))
    }

    fn opened(self: Arc<Self>, store: &OpenedStore<'_>) {
        self.engine.get_or_init(|| Arc::downgrade(store.engine));
    }

    fn memory(&self) -> FeatureMemory {
        FeatureMemory { derived: 0, kept: self.total_bytes.load(Relaxed) as u64 }
    }

    fn merge(&self, server: &Server, parts: &CommandParts<'_>, out: &mut Vec<u8>) {
        if parts.entry.command.group == "timeseries" {
            commands::merge(server, parts, out);
        }
    }

    fn observes_store(&self) -> bool {
        true
    }

    fn announced(&self, space: u16, key: &[u8]) {
        let index = self.by_db.lock().get(&space).cloned();
        match index {
            Some(index) => index.lock().mark(key),
            None => self.is_complete.store(false, SeqCst),
        }
    }

    fn replicated(&self, _space: u16, _key: &[u8]) {
        if self.has_any.load(Relaxed) {
            self.drop_indexes(|_| true);
        }
        if self.is_complete.load(Relaxed) {
            self.is_complete.store(false, SeqCst);
        }
    }

    fn rearranged(&self, after: &[Option<u16>]) {
        self.drop_indexes(|db| after.get(usize::from(db)) != Some(&Some(db)));
    }

    fn tend(self: Arc<Self>) {
        let Some(engine) = self.engine().filter(|engine| self.has_work(engine)) else { return };
        if self.is_thread_running.swap(true, SeqCst) {
            return;
        }
        let indexes = Arc::clone(&self);
        let started = Builder::named("ferric-labels").spawn(move || {
            indexes.work(&engine);
            indexes.is_thread_running.store(false, SeqCst);
        });
        if let Err(error) = started {
            self.is_thread_running.store(false, SeqCst);
            log::error!("cannot start the thread for the labels of time series: {error}");
        }
    }
}

/// Checks that no rule would be torn apart if the slots were divided among groups.
///
/// # Errors
/// Names such a rule, or says why the store cannot be read.
pub(crate) fn check_rules_within_slots(server: &Server) -> Result<(), String> {
    let engine = server.engine();
    if !engine.has_used_newest_types() {
        return Ok(());
    }
    let mut access = engine.enter(engine.clock_ms());
    access.set_blocking(true);
    for db in access.used_spaces().into_iter().filter(|db| *db < engine.reserved_space()) {
        let index = LabelIndexes::of(server).index(db);
        let catch_up = LabelIndexes::of(server).catch_up(engine, (db, &index), true);
        catch_up.run(&mut access).map_err(explain)?;
        let sources = index.lock().with_rules_across_slots();
        for name in sources {
            let found = catch_up.retry(&mut access, |it| rule_across_slots(it, &catch_up, &name));
            if let Some(destination) = found.map_err(explain)? {
                return Err(format!(
                    "the rule from the time series \"{}\" to \"{}\" in database {db} has keys of \
                     two slots; RENAME them to have the same hash tag, or run TS.DELETERULE",
                    name.escape_ascii(),
                    destination.escape_ascii()
                ));
            }
        }
    }
    Ok(())
}

/// The destination of such a rule of a series.
fn rule_across_slots(
    access: &mut Access<'_>,
    catch_up: &CatchUp<'_>,
    name: &[u8],
) -> Result<Option<Vec<u8>>, Fault> {
    let mut series_of = |name: &[u8]| {
        let key = catch_up.key(access, name);
        let mut locked = access.acquire(&key)?;
        let series = locked.peek(&key)?.and_then(|entry| Series::of(entry).ok());
        Ok::<_, Fault>(series.map(|series| series.into_owned()))
    };
    let Some(source) = series_of(name)? else { return Ok(None) };
    for other in source.rules().iter().map(|rule| &rule.destination) {
        if slot_of(other) != slot_of(name)
            && series_of(other)?.is_some_and(|it| is_in_force((name, &source), (other, &it)))
        {
            return Ok(Some(other.to_vec()));
        }
    }
    Ok(None)
}
