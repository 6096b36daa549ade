//! The memory budget of stores that have no limit of their own. Together they get the share of the
//! machine that a single store would.

use std::sync::{Arc, Weak};

use ferric_server::Server;
use ferric_server::machine::budget::{MIN, share_of_machine};
use parking_lot::Mutex;

static SHARING_STORES: Mutex<Vec<Weak<Server>>> = Mutex::new(Vec::new());

/// The budget of a store that is about to join.
pub(crate) fn next_share() -> u64 {
    part(SHARING_STORES.lock().len() + 1)
}

/// Adds a store to those that share the budget.
pub(crate) fn join(server: &Arc<Server>) {
    SHARING_STORES.lock().push(Arc::downgrade(server));
    divide();
}

/// Redistributes the budget of a closed store among the others.
pub(crate) fn leave(server: &Arc<Server>) {
    SHARING_STORES.lock().retain(|other| !std::ptr::eq(other.as_ptr(), Arc::as_ptr(server)));
    divide();
}

fn divide() {
    let mut sharing = SHARING_STORES.lock();
    // A store whose process was killed may never have been closed.
    sharing.retain(|server| server.strong_count() > 0);
    let part = part(sharing.len());
    for server in sharing.iter().filter_map(Weak::upgrade) {
        server.engine().set_max_memory(part);
    }
}

fn part(stores: usize) -> u64 {
    (share_of_machine() / stores.max(1) as u64).max(MIN)
}
