//! Expired keys that have to be reported and whose names are on disk.

use std::sync::mpsc;
use std::time::Instant;

use ferric_runtime::channel::recv_timeout;
use ferric_runtime::time;

use super::{Precision, ROUND_INTERVAL, sweep_table};
use crate::keyspace::missing::Missing;
use crate::keyspace::working_set::WorkingSet;
use crate::store::core::Core;

/// Names that are gathered before they are read: enough to keep the disk's queue full.
const BATCH_NAMES: usize = 1024;

/// The names that one round of the sweep still needs.
pub(super) struct Unnamed {
    pub missing: Missing,
    /// The tables to sweep again once the names are loaded: shard and keyspace, and table number.
    tables: Vec<((u16, usize), usize)>,
    noted: usize,
    /// The round does not wait for the disk beyond this, since the thread has other duties.
    deadline: Instant,
}

impl Unnamed {
    pub(super) fn new() -> Unnamed {
        let deadline = time::now() + ROUND_INTERVAL;
        Unnamed { missing: Missing::default(), tables: Vec::new(), noted: 0, deadline }
    }

    /// To be called after a table has been swept with [`Unnamed::missing`].
    pub(super) fn swept(&mut self, part: (u16, usize), table: usize) {
        if self.missing.names() > self.noted {
            self.noted = self.missing.names();
            self.tables.push((part, table));
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.noted >= BATCH_NAMES
    }

    pub(super) fn is_late(&self) -> bool {
        time::now() >= self.deadline
    }

    /// Reads the names, then removes and reports their keys; returns how many. Called without
    /// locks. Slow reads are left to a later round, which finds the names in memory.
    pub(super) fn resolve(&mut self, core: &Core, now_ms: u64) -> u64 {
        if self.tables.is_empty() {
            return 0;
        }
        let (sender, receiver) = mpsc::sync_channel(1);
        let mut names = WorkingSet::default();
        self.missing.set_holder(names.holder(core.residency.working_sets()));
        core.fetch(std::mem::take(&mut self.missing), Box::new(move || _ = sender.send(())));
        let _ = recv_timeout(&receiver, ROUND_INTERVAL);
        self.noted = 0;
        let mut removed = 0;
        for (part, table) in self.tables.drain(..) {
            let mut shard = core.keyspace.shards()[usize::from(part.0)].write();
            let limit = (now_ms.min(core.expiry_limit_ms()), Precision::InMemory);
            removed += sweep_table(core, &mut shard, part, table, limit, &mut Missing::default()).1;
        }
        removed
    }
}
