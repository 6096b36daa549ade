//! Limits that only large or old stores reach.

/// The product uses the defaults. Tests choose lower values, so that little data takes the paths of
/// a large store.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The time between the marks of an idle source. Its standby stores each.
    pub standby_heartbeat_ms: u64,
    /// The steps of deleting flushed keys that follow one batch of a move.
    pub max_clearing_steps: usize,
    /// A move tracks the changes of a longer value, instead of sending it again.
    pub max_untracked_bytes: usize,
    /// A move tracks further large values only once they change, in place of any other.
    pub max_tracked_values: usize,
    /// A migration writes larger streams in chunks. This is higher than for other types, because
    /// commands cannot fully recreate a stream's consumer groups.
    pub max_whole_stream_bytes: usize,
    /// The moves that the change feed remembers.
    pub max_handovers: usize,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            standby_heartbeat_ms: 1000,
            max_clearing_steps: 64,
            max_untracked_bytes: 16 << 10,
            max_tracked_values: 1 << 16,
            max_whole_stream_bytes: 64 << 20,
            max_handovers: 1000,
        }
    }
}
