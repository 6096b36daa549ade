//! How far the clients are spread over threads.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::Mutex;

/// The threads that have served clients.
#[derive(Default)]
pub struct UsedThreads {
    event_loops: Mutex<BTreeSet<usize>>,
    lanes: AtomicU64,
}

impl UsedThreads {
    /// Notes that the event loop with this index has got a client.
    pub fn add_event_loop(&self, index: usize) {
        self.event_loops.lock().insert(index);
    }

    /// How many event loops have had a client.
    pub fn event_loops(&self) -> u64 {
        self.event_loops.lock().len() as u64
    }

    pub fn add_lane(&self) {
        self.lanes.fetch_add(1, Relaxed);
    }

    pub fn remove_lane(&self) {
        self.lanes.fetch_sub(1, Relaxed);
    }

    /// How many of the open lanes to this node have carried commands.
    pub fn lanes(&self) -> u64 {
        self.lanes.load(Relaxed)
    }
}
