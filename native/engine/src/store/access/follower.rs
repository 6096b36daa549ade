//! Reads on a store that receives its frames from a leader.
//!
//! Frames enter the index record by record, and before they are committed. Readers do not lock
//! against that, so they never hold up replication. Instead, a read is validated afterwards: every
//! lookup notes the log position that its answer depends on, and a frame becomes durable only when
//! it is committed and entered whole. So a read that depends on nothing past the durable position
//! at its beginning has seen no part of a later frame.

use super::Access;
use crate::Lsn;
use crate::store::core::LOG_TIME_UNIT_MS;

/// A read between [`Access::begin_follower_read`] and [`Access::end_follower_read`].
#[must_use = "its result may be shown only after validation"]
pub struct FollowerRead {
    durable: Lsn,
    outer_depends: Lsn,
}

impl Access<'_> {
    /// Begins one command that only reads.
    pub fn begin_follower_read(&mut self) -> FollowerRead {
        let durable = self.core.log.durable();
        // Recovery does not note which keys the frames that it found uncommitted have deleted.
        let outer_depends = std::mem::replace(&mut self.depends, self.core.log.recovered_end());
        // The leader logs a frame before it shows a key as expired. Whatever this node's clock
        // says, it therefore cannot have done so for a key that lives past that frame's time.
        let horizon_ms = self.core.time.now_ms() + LOG_TIME_UNIT_MS;
        let horizon_ms = horizon_ms.max(self.core.expiry.marks().horizon_ms());
        self.margin_ms = horizon_ms.saturating_sub(self.clock_ms);
        self.set_replaying(false);
        self.uses_clock.set(false);
        FollowerRead { durable, outer_depends }
    }

    /// Whether the result may be shown, which it then may at once. If not, the read has met a frame
    /// that was not yet committed or not yet whole, or a key whose expiry only the leader can
    /// judge.
    #[must_use]
    pub fn end_follower_read(&mut self, read: FollowerRead) -> bool {
        self.margin_ms = 0;
        self.set_replaying(false);
        let depends = std::mem::replace(&mut self.depends, read.outer_depends);
        depends <= read.durable && !self.uses_clock.get()
    }
}
