//! The paused queries of `FT.AGGREGATE … WITHCURSOR`. They exist only on the leader that began them.

use std::time::{Duration, Instant};

use ferric_commands::Fault;
use ferric_engine::Engine;
use ferric_runtime::random::{HashMap, random_u64};
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use ferric_search::CursorOptions;
use ferric_sharding::{SLOTS, SlotSet};

use super::merged::{IDLE_FACTOR, MergedQuery};
use super::query::Query;

const MAX_CURSORS: usize = 1024;
/// All cursors together may take the memory budget divided by this.
const BUDGET_DIVISOR: u64 = 4;
/// The default and maximum of `MAXIDLE`.
const MAX_IDLE: Duration = Duration::from_secs(300);

const TOO_MANY: Fault = Fault::error(
    "OOM there are 1024 cursors, or they would take a quarter of the memory budget; read or delete \
     others, wait for their MAXIDLE of at most five minutes, or ask for fewer groups",
);

/// The index and the user that a cursor belongs to.
#[derive(Clone)]
pub struct Owner {
    pub index: u64,
    /// The database and the name in the command. An alias may be given to another index later.
    pub name: (u16, Vec<u8>),
    pub user: Vec<u8>,
    /// Those of the leader's group.
    pub slots: SlotSet,
}

pub enum Paused {
    Query(Query),
    Merged(MergedQuery),
}

/// A slot of the group that has a cursor.
pub fn slot_of_cursor(id: u64) -> u16 {
    (id % u64::from(SLOTS)) as u16
}

pub struct Cursor {
    id: u64,
    pub owner: Owner,
    pub query: Paused,
    pub options: CursorOptions,
    used: Instant,
    /// The memory with which it was last kept.
    kept_bytes: Option<usize>,
}

impl Cursor {
    pub fn new(owner: Owner, query: Paused, options: CursorOptions) -> Cursor {
        // JavaScript's numbers have 53 bits.
        let random = (random_u64() >> 11).max(SLOTS.into());
        let id = random - u64::from(slot_of_cursor(random));
        let id = id + u64::from(owner.slots.first().unwrap_or(0));
        Cursor { id, owner, query, options, used: time::now(), kept_bytes: None }
    }

    pub fn max_idle(&self) -> Duration {
        let max_idle = self.options.max_idle_ms.map_or(MAX_IDLE, Duration::from_millis);
        let is_source = matches!(&self.query, Paused::Query(query) if query.yields_pages());
        max_idle.min(MAX_IDLE) * if is_source { IDLE_FACTOR } else { 1 }
    }
}

/// The cursors that no command is reading.
#[derive(Default)]
pub struct Cursors(Mutex<HashMap<u64, Cursor>>);

impl Cursors {
    /// Keeps a cursor if more rows can be read from it. Returns its ID, or else 0.
    pub fn keep(&self, engine: &Engine, mut cursor: Cursor) -> Result<u64, Fault> {
        let bytes = match &mut cursor.query {
            Paused::Query(query) if query.can_continue() => query.pause(),
            Paused::Merged(query) if query.can_continue() => query.kept_bytes(),
            _ => return Ok(0),
        };
        let (id, mut all) = (cursor.id, self.0.lock());
        let others = || all.values().filter_map(|other| other.kept_bytes).sum::<usize>();
        if cursor.kept_bytes.is_none() && all.len() >= MAX_CURSORS
            || cursor.kept_bytes < Some(bytes)
                && (others() + bytes) as u64 > engine.max_memory() / BUDGET_DIVISOR
        {
            return Err(TOO_MANY);
        }
        (cursor.kept_bytes, cursor.used) = (Some(bytes), time::now());
        all.insert(id, cursor);
        Ok(id)
    }

    pub fn take(&self, owner: &Owner, id: u64) -> Option<Cursor> {
        let mut all = self.0.lock();
        let own = &all.get(&id)?.owner;
        if own.user != owner.user || own.index != owner.index && own.name != owner.name {
            return None;
        }
        all.remove(&id)
    }

    #[cfg(test)]
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Ends the cursors that are idle, or whose index is gone.
    pub fn remove_unused(&self, exists: impl Fn(u64) -> bool) {
        let is_used = |it: &Cursor| time::since(it.used) < it.max_idle() && exists(it.owner.index);
        self.0.lock().retain(|_, cursor| is_used(cursor));
    }
}
