//! Whether a client is in the middle of a streamed reply, and whether it still reads.

use std::sync::atomic::Ordering::Relaxed;

use super::Client;
use crate::base::clock::steady_ms;

/// A client that takes nothing of a streamed reply for this long is disconnected, because the reply
/// keeps a snapshot in memory and its pages on disk.
pub const STALL_TIMEOUT_MS: u64 = 300_000;
/// The reason that is logged then.
pub const STALLED: &str = "it has read nothing of a large reply for five minutes";

impl Client {
    /// Whether the client's output ends inside a reply, so that nothing else may be added to it.
    #[inline]
    pub fn is_streaming(&self) -> bool {
        self.streamed_ms.load(Relaxed) != 0
    }

    /// Records whether the output ends inside a reply. If so, that reply has just advanced.
    pub fn set_streaming(&self, is_streaming: bool) {
        self.streamed_ms.store(if is_streaming { steady_ms().max(1) } else { 0 }, Relaxed);
    }

    /// Records that the client has read some output. A worker may end the reply meanwhile.
    pub fn note_streamed(&self) {
        let advance = |before: u64| (before != 0).then(|| steady_ms().max(before));
        let _ = self.streamed_ms.try_update(Relaxed, Relaxed, advance);
    }

    /// Whether a streamed reply has not advanced for [`STALL_TIMEOUT_MS`].
    pub fn has_stalled_stream(&self, now_ms: u64) -> bool {
        let streamed_ms = self.streamed_ms.load(Relaxed);
        streamed_ms != 0 && now_ms.saturating_sub(streamed_ms) > STALL_TIMEOUT_MS
    }
}
