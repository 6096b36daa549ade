//! Which group removes and reports a key that expires while its slot moves.
//!
//! Only the group that serves the slot does. The source logs a tombstone, which reaches the target
//! like any deletion. What the target still has at the handover is therefore what it has to report.
//! Tombstones need the names of cold keys, so without events each group expires its own copy.

use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::notifications::{Class, EventFilter};
use ferric_commands::slot::slot_of;
use ferric_runtime::sim::probe::is_broken;

use super::Groups;

/// Whether the expiry of a key or of a hash's fields causes an event.
pub fn has_expiry_events(events: &EventFilter) -> bool {
    [Class::Expired, Class::Hash, Class::Generic].into_iter().any(|class| events.has(class))
}

impl Groups {
    /// See [`ferric_engine::Observer::shares_expiry`].
    pub fn shares_expiry(&self, events: &EventFilter) -> bool {
        let record = &self.routes.load().record;
        record.incoming.is_some() && !self.expires_incoming_keys.load(Relaxed)
            || record.outgoing.is_some()
                && has_expiry_events(events)
                && !is_broken("a source does not send its removals")
    }

    /// See [`ferric_engine::Observer::postpones_expiry`].
    pub fn postpones_expiry(&self, events: &EventFilter, key: &[u8]) -> bool {
        let routes = self.routes.load();
        let incoming = routes.record.incoming.as_ref().filter(|_| {
            !self.expires_incoming_keys.load(Relaxed) && !is_broken("a target expires its copies")
        });
        // The last batch may have left already.
        let paused = routes.record.outgoing.as_ref().filter(|_| {
            routes.is_paused && has_expiry_events(events) && !is_broken("paused slots expire keys")
        });
        incoming.is_some_and(|it| it.slots.contains(slot_of(key)))
            || paused.is_some_and(|it| it.slots.contains(slot_of(key)))
    }
}
