//! The names of objects, and which of them this process still needs.
//!
//! Every potential reader of an object holds a [`Lease`] on it: the store's segment, a reader that
//! began before the segment was removed, a backup, an upload. Only objects without a lease are
//! deleted.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::format::stub::ObjectName;

#[derive(Default)]
struct Use {
    leases: usize,
    /// The object is known to be missing.
    is_lost: bool,
}

#[derive(Default)]
struct State {
    used: HashMap<ObjectName, Use>,
    /// Objects whose last lease has ended since the collector last checked.
    released: Vec<ObjectName>,
}

/// The objects that are in use.
#[derive(Clone, Default)]
pub(super) struct Leases(Arc<Mutex<State>>);

impl Leases {
    pub(super) fn acquire(&self, name: ObjectName) -> Lease {
        self.0.lock().used.entry(name).or_default().leases += 1;
        Lease { leases: self.clone(), name }
    }

    pub(super) fn is_used(&self, name: ObjectName) -> bool {
        self.0.lock().used.contains_key(&name)
    }

    /// The owners of the objects in use, without those that are lost.
    pub(super) fn owners(&self) -> BTreeSet<u64> {
        let state = self.0.lock();
        state.used.iter().filter(|(_, used)| !used.is_lost).map(|(name, _)| name.owner).collect()
    }

    /// Whether no object is in use, or has been since the collector last checked.
    pub(super) fn is_idle(&self) -> bool {
        let state = self.0.lock();
        state.used.is_empty() && state.released.is_empty()
    }

    pub(super) fn take_released(&self) -> Vec<ObjectName> {
        std::mem::take(&mut self.0.lock().released)
    }
}

/// Keeps an object of the cloud tier from being deleted.
pub struct Lease {
    leases: Leases,
    pub(super) name: ObjectName,
}

impl Lease {
    pub(super) fn set_lost(&self, is_lost: bool) {
        if let Some(used) = self.leases.0.lock().used.get_mut(&self.name) {
            used.is_lost = is_lost;
        }
    }
}

impl Clone for Lease {
    fn clone(&self) -> Lease {
        self.leases.acquire(self.name)
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Lease({})", self.name)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let state = &mut *self.leases.0.lock();
        let Some(used) = state.used.get_mut(&self.name) else { return };
        used.leases -= 1;
        if used.leases == 0 {
            state.used.remove(&self.name);
            state.released.push(self.name);
        }
    }
}
