//! Bounds the bytes of frames that a follower has received and not yet written.
//!
//! Raft's window does not: each heartbeat response frees a slot in it. Above the limit the
//! connection is not read, so the leader is slowed down by TCP.

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::sync::{Condvar, Mutex};

/// Another message of any size is read while the backlog is below this many bytes.
const MAX_BACKLOG_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Backlog {
    bytes: Mutex<usize>,
    shrunk: Condvar,
}

/// Bytes that count towards the backlog until this is dropped.
#[derive(Default)]
pub struct BacklogCharge {
    backlog: Arc<Backlog>,
    bytes: usize,
}

impl Backlog {
    pub(crate) fn charge(self: &Arc<Backlog>, bytes: usize) -> BacklogCharge {
        *self.bytes.lock() += bytes;
        BacklogCharge { backlog: Arc::clone(self), bytes }
    }

    /// Waits until more may be received. Returns false after `timeout`.
    pub(crate) fn wait_for_space(&self, timeout: Duration) -> bool {
        let mut bytes = self.bytes.lock();
        if *bytes >= MAX_BACKLOG_BYTES {
            self.shrunk.wait_while_for(&mut bytes, |bytes| *bytes >= MAX_BACKLOG_BYTES, timeout);
        }
        *bytes < MAX_BACKLOG_BYTES
    }
}

impl Drop for BacklogCharge {
    fn drop(&mut self) {
        *self.backlog.bytes.lock() -= self.bytes;
        self.backlog.shrunk.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_space_again_when_frames_have_been_written() {
        let backlog = Arc::<Backlog>::default();
        let _first = backlog.charge(MAX_BACKLOG_BYTES - 1);
        assert!(backlog.wait_for_space(Duration::ZERO));
        let huge = backlog.charge(10 * MAX_BACKLOG_BYTES);
        assert!(!backlog.wait_for_space(Duration::ZERO));
        drop(huge);
        assert!(backlog.wait_for_space(Duration::ZERO));
    }
}
