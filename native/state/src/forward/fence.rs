//! Keeps the lanes of a link from overtaking the notifications on its trunk, without a lock.
//!
//! ```text
//!  trunk ── invalidation, Fence 7 ──►  handles it, and passes fence 7
//!  lane ─── AwaitFence 7, reply ────►  leaves the reply unread until then
//! ```
//!
//! Both directions work alike. Without notifications the number stays the same, and lanes only read
//! it. `native/testing/loom` checks this file.

use super::atomic::Ordering::SeqCst;
use super::atomic::{AtomicBool, AtomicU64};

/// The fences of one end of a trunk. All lanes read them, so they have their own cache line.
#[derive(Default)]
#[repr(align(128))]
pub struct Fences {
    raised: AtomicU64,
    /// Notifications wait for a commit.
    has_held: AtomicBool,
    /// The peer's latest fence that has arrived.
    passed: AtomicU64,
}

/// Whether a lane has to be woken for the next fence.
#[derive(Default)]
pub struct FenceWaiter(AtomicBool);

impl Fences {
    /// Call after queuing something on the trunk that lanes must not overtake.
    pub fn raise(&self) {
        self.raised.fetch_add(1, SeqCst);
    }

    /// Call under the queue's lock, after adding or releasing notifications.
    pub(crate) fn note_queue(&self, has_held: bool) {
        // First, so that a lane which finds nothing held sees the fence behind what was released.
        self.raise();
        if self.has_held.load(SeqCst) != has_held {
            self.has_held.store(has_held, SeqCst);
        }
    }

    /// The fence that ends the trunk's next output. Read it before releasing and taking the queue.
    pub fn for_trunk(&self) -> u64 {
        self.raised.load(SeqCst)
    }

    /// The fence that a lane's output has to await. Read it after taking that output.
    pub fn for_lane(&self) -> u64 {
        if self.has_held.load(SeqCst) {
            // They may be committed by now. The trunk releases those before each new fence.
            self.raise();
        }
        self.raised.load(SeqCst)
    }

    /// Notes a fence from the peer. Afterwards, call [`FenceWaiter::take`] for each lane.
    pub fn pass(&self, number: u64) {
        self.passed.store(number, SeqCst);
    }

    /// Whether this fence has arrived. If not, the lane will be woken for the next one.
    pub fn has_passed(&self, number: u64, waiter: &FenceWaiter) -> bool {
        if self.passed.load(SeqCst) >= number {
            return true;
        }
        waiter.0.store(true, SeqCst);
        self.passed.load(SeqCst) >= number
    }
}

impl FenceWaiter {
    /// Whether the caller has to wake the lane.
    pub fn take(&self) -> bool {
        self.0.swap(false, SeqCst)
    }
}
