//! Keeps a move going on its target when either group flushes a database.
//!
//! The groups flush at different moments, or only one does. After a flush of the source, the target
//! deletes the keys that it has received of that database. After that, or after a flush of its own,
//! it has the source scan that database again. No checkpoint counts until the source confirms, so
//! a later session meets the same flush again.

use std::collections::{BTreeMap, BTreeSet};

use ferric_sharding::{CopyError, SlotSet, Trim};

use super::operation::{FlushReport, FlushStep};
use crate::features::groups::trim::trim_batch;
use crate::node::server::Server;

pub(super) struct Flushes {
    /// A source of release 0.3.0 can only begin the whole move again.
    is_followed: bool,
    /// The store's flush count, as far as `emptied` accounts for it.
    count: u32,
    /// The databases in which keys are being deleted, each with the cursor of that scan.
    clearing: BTreeMap<u16, u64>,
    emptied: BTreeSet<u16>,
}

impl Flushes {
    /// For a session whose checkpoint was stored with this flush count.
    pub(super) fn since(count: u32) -> Flushes {
        Flushes { is_followed: false, count, clearing: BTreeMap::new(), emptied: BTreeSet::new() }
    }

    pub(super) fn apply(&mut self, server: &Server, step: FlushStep) {
        match step {
            FlushStep::Follow => self.is_followed = true,
            FlushStep::Clear(space) => {
                self.clearing.extend((space < server.databases()).then_some((space, 0)));
            }
            FlushStep::Rescan(space) => _ = self.emptied.remove(&space),
        }
    }

    /// The flush count to store with a checkpoint, or `None` if none counts now.
    pub(super) fn settled_count(&self) -> Option<u32> {
        (self.clearing.is_empty() && self.emptied.is_empty()).then_some(self.count)
    }

    /// Whether the source has accounted for every flush up to now.
    pub(super) fn is_settled(&self, server: &Server) -> bool {
        self.settled_count() == Some(server.engine().enter(0).flush_count())
    }

    /// Deletes some of the keys of these slots that the source has flushed.
    pub(super) fn clear(&mut self, server: &Server, moving: &SlotSet) -> Result<(), String> {
        for _ in 0..server.config().options().tuning.max_clearing_steps {
            let Some((&database, &cursor)) = self.clearing.first_key_value() else { break };
            let kept = SlotSet::all().without(moving);
            match trim_batch(server, &kept, Trim { database, cursor, ..Trim::default() })?.cursor {
                0 => {
                    self.clearing.remove(&database);
                    self.emptied.insert(database);
                }
                next => _ = self.clearing.insert(database, next),
            }
        }
        Ok(())
    }

    /// Notes this group's own flushes, and returns what the source has to know.
    pub(super) fn report(&mut self, server: &Server) -> Result<FlushReport, CopyError> {
        let (flushed, count) = server.engine().enter(0).flushed_since(self.count);
        if count != self.count && !self.is_followed {
            return Err(CopyError::Outdated("it was flushed".into()));
        }
        self.count = count;
        self.emptied.extend(flushed);
        let emptied = self.emptied.iter().copied().collect();
        Ok(FlushReport { emptied, is_clearing: !self.clearing.is_empty() })
    }
}
