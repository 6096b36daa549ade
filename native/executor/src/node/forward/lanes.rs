//! The connections of a link, on the entry node.
//!
//! A link begins as one connection, its *trunk*, which carries all notifications. Further *lanes*
//! carry only rounds, and are opened when a client first belongs on one. The trunk is lane 0. Each
//! lane has its own buffers and its own thread on both nodes.
//!
//! Each event loop uses its own lanes: one at first, so that its clients' rounds travel in one
//! write, and more when the leader finds that one thread cannot execute them all.
//!
//! A client changes lanes only between rounds, and takes its session on the leader along. If a lane
//! breaks, the whole link ends. A client's commands therefore keep their order as on one connection.

use std::cell::RefCell;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use super::slot::Slot;
use crate::state::forward::Wake;
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::Stage;

/// Maximum number of lanes of one link, including its trunk.
pub const MAX_LANES: usize = u64::BITS as usize;

thread_local! {
    /// The lanes on which this thread has queued rounds since it last called [`flush`].
    static UNFLUSHED: RefCell<Vec<Arc<Lane>>> = const { RefCell::new(Vec::new()) };
}

/// One connection of a link.
pub struct Lane {
    pub index: usize,
    pub outbox: Arc<Outbox>,
    /// By client ID.
    pub streams: Mutex<HashMap<u64, Arc<Slot>>>,
    /// Replaces waking the lane's thread in [`flush`].
    pub on_flush: OnceLock<Wake>,
}

impl Lane {
    pub fn new(index: usize, outbox: Arc<Outbox>) -> Arc<Lane> {
        Arc::new(Lane { index, outbox, streams: Mutex::default(), on_flush: OnceLock::new() })
    }

    /// Has this thread's next [`flush`] send what is queued.
    pub(super) fn flush_later(self: &Arc<Lane>) {
        UNFLUSHED.with_borrow_mut(|lanes| {
            if !lanes.iter().any(|lane| Arc::ptr_eq(lane, self)) {
                // The node's own part is flushed last, and executed while the others travel.
                let at = if self.on_flush.get().is_some() { 0 } else { lanes.len() };
                lanes.insert(at, Arc::clone(self));
            }
        });
    }

    /// Fails the rounds in flight. The link must be closed, so that a round is either refused or
    /// found here. Only the lane's own end may call this, because no reply may follow.
    pub fn fail_rounds(&self) {
        let streams = std::mem::take(&mut *self.streams.lock());
        streams.values().for_each(|slot| slot.put(Stage::Lost, |_| {}));
    }
}

/// Sends the rounds that this thread has queued.
pub(super) fn flush() {
    while let Some(lane) = UNFLUSHED.with_borrow_mut(Vec::pop) {
        lane.on_flush.get().map_or_else(|| lane.outbox.wake(), |flush| flush());
    }
}

/// The lanes of one link. The atomics are hints: any open lane is correct for any client.
pub struct Lanes {
    trunk: Arc<Lane>,
    /// By index. A lane is added once the peer has accepted it.
    open: [OnceLock<Arc<Lane>>; MAX_LANES],
    /// How many lanes there may be, and over how many each event loop spreads its clients.
    count: AtomicUsize,
    width: AtomicUsize,
    /// A bit for each lane that a client has missed.
    wanted: AtomicU64,
    /// The clients of all lanes that wait for a key on the peer.
    pub(super) blocked_clients: Arc<AtomicUsize>,
}

impl Lanes {
    pub(super) fn new(outbox: Arc<Outbox>) -> Lanes {
        let lanes = Lanes {
            trunk: Lane::new(0, outbox),
            open: [const { OnceLock::new() }; MAX_LANES],
            count: AtomicUsize::new(1),
            width: AtomicUsize::new(1),
            wanted: AtomicU64::new(0),
            blocked_clients: Arc::default(),
        };
        lanes.add(&lanes.trunk);
        lanes
    }

    pub fn trunk(&self) -> &Arc<Lane> {
        &self.trunk
    }

    pub fn add(&self, lane: &Arc<Lane>) {
        self.open[lane.index].get_or_init(|| Arc::clone(lane));
    }

    pub(super) fn get(&self, index: usize) -> Option<&Arc<Lane>> {
        self.open[index].get()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<Lane>> {
        self.open.iter().filter_map(OnceLock::get)
    }

    pub fn has_streams(&self) -> bool {
        self.iter().any(|lane| !lane.streams.lock().is_empty())
    }

    pub fn set_spread(&self, count: usize, width: usize) {
        let count = count.clamp(1, MAX_LANES);
        self.count.store(count, Relaxed);
        self.width.store(width.clamp(1, count), Relaxed);
    }

    pub fn wanted(&self) -> u64 {
        self.wanted.load(Relaxed)
    }

    /// The lane for a client of this event loop. If it is not open yet, it is requested.
    pub(super) fn choose(&self, event_loop: usize, client: u64) -> Option<&Arc<Lane>> {
        let width = self.width.load(Relaxed);
        // Fibonacci hashing, because the busy clients may be every second or fourth one.
        let hash = client.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let offset = ((hash * width as u64) >> 32) as usize;
        let index = (event_loop * width + offset) % self.count.load(Relaxed);
        let lane = self.get(index);
        if lane.is_none() && self.wanted() & 1 << index == 0 {
            self.wanted.fetch_or(1 << index, Relaxed);
            self.trunk.outbox.wake();
        }
        lane
    }
}
