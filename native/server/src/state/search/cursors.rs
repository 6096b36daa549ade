//! The unread rows of `FT.AGGREGATE … WITHCURSOR`. They exist only on the node that computed them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_commands::Fault;
use ferric_engine::Engine;
use ferric_runtime::random::{HashMap, random_u64};
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use ferric_search::{CursorOptions, Reply};

use super::memory::Memory;

const MAX_CURSORS: usize = 1024;
/// All cursors together may take the memory budget divided by this.
const BUDGET_DIVISOR: u64 = 8;
/// The default and maximum of `MAXIDLE`.
const MAX_IDLE: Duration = Duration::from_secs(300);

const TOO_MANY: Fault = Fault::error(
    "OOM too many rows wait in cursors; read or delete them, or wait until they have been idle for \
     their MAXIDLE, at most five minutes",
);

/// The index and the user that a cursor belongs to.
#[derive(PartialEq, Eq)]
pub(crate) struct Owner {
    pub(crate) index: u64,
    pub(crate) user: Vec<u8>,
}

struct Cursor {
    owner: Owner,
    rows: Reply,
    count: usize,
    max_idle: Duration,
    used: Instant,
    bytes: usize,
    memory: Arc<Memory>,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.memory.replace(self.bytes, 0);
    }
}

pub(crate) struct Cursors {
    open: Mutex<HashMap<u64, Cursor>>,
    memory: Arc<Memory>,
}

impl Cursors {
    pub(super) fn new(memory: &Arc<Memory>) -> Cursors {
        Cursors { open: Mutex::default(), memory: Arc::clone(memory) }
    }

    /// Returns the first rows, and the cursor for the others or 0.
    pub(crate) fn open(
        &self,
        engine: &Engine,
        owner: Owner,
        mut rows: Reply,
        options: CursorOptions,
    ) -> Result<(Reply, u64), Fault> {
        let first = rows.take_rows(options.count);
        if rows.row_count() == 0 {
            return Ok((first, 0));
        }
        let (mut open, bytes) = (self.open.lock(), rows.memory_bytes());
        let total = open.values().map(|cursor| cursor.bytes).sum::<usize>() + bytes;
        if open.len() >= MAX_CURSORS || total as u64 > engine.max_memory() / BUDGET_DIVISOR {
            return Err(TOO_MANY);
        }
        let max_idle = options.max_idle_ms.map_or(MAX_IDLE, Duration::from_millis).min(MAX_IDLE);
        let (count, used, memory) = (options.count, time::now(), Arc::clone(&self.memory));
        memory.replace(0, bytes);
        // JavaScript's numbers have 53 bits.
        let id = (random_u64() >> 11).max(1);
        open.insert(id, Cursor { owner, rows, count, max_idle, used, bytes, memory });
        Ok((first, id))
    }

    /// Returns the next rows, and the cursor again or 0 after the last.
    pub(crate) fn read(
        &self,
        owner: &Owner,
        id: u64,
        count: Option<usize>,
    ) -> Option<(Reply, u64)> {
        let mut cursor = self.remove(owner, id)?;
        cursor.count = count.unwrap_or(cursor.count);
        let rows = cursor.rows.take_rows(cursor.count);
        if cursor.rows.row_count() == 0 {
            return Some((rows, 0));
        }
        cursor.used = time::now();
        self.open.lock().insert(id, cursor);
        Some((rows, id))
    }

    /// Returns whether the cursor existed.
    pub(crate) fn delete(&self, owner: &Owner, id: u64) -> bool {
        self.remove(owner, id).is_some()
    }

    fn remove(&self, owner: &Owner, id: u64) -> Option<Cursor> {
        let mut open = self.open.lock();
        open.get(&id).filter(|cursor| cursor.owner == *owner)?;
        open.remove(&id)
    }

    pub(super) fn remove_idle(&self) {
        self.open.lock().retain(|_, cursor| time::since(cursor.used) < cursor.max_idle);
    }
}
