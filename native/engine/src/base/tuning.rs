//! Thresholds that decide when work is done, but never what is stored.

/// The product uses the defaults. Simulations draw other values, so that a store of a few
/// kilobytes takes the paths of a large one.
#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    /// The length with which a small store's segment file begins: a power of two, at least 16 KiB.
    pub initial_file_bytes: u64,
    /// Zeros stay this far ahead of the log, in steps of at most this length: a multiple of 4 KiB.
    pub fill_bytes: u64,
    /// They are written only after so many frames.
    pub frames_before_fill: u32,
    /// A store whose log has not grown for this long is idle.
    pub idle_ms: u64,
    /// An idle store seals its open segment early only if that has this much garbage.
    pub early_seal_garbage_bytes: u64,
    /// Minimum time between two segments that are sealed early. Each costs a new file, and the
    /// rest of its addresses.
    pub early_seal_interval_ms: u64,
    /// After this long without a write, compaction takes the garbage that it has spared.
    pub sparing_ms: u64,
    /// With less slack than this, compaction does not wait for more garbage: a fast writer would
    /// fill the disk in that time.
    pub slack_to_wait_bytes: u64,
    /// A closing store takes a checkpoint if this much has been logged, even without a record.
    pub max_empty_frame_bytes: u64,
    /// A store that has given up its checkpoints for space takes one once compaction has been idle
    /// this long.
    pub checkpoint_idle_delay_ms: u64,
    /// A rebuild of fewer keys than this always takes a single pass.
    pub min_rebuild_keys: usize,
    /// A plain value of up to this length is copied instead of shared. Writing it again takes
    /// about a millisecond, and the next read need not wait for an object.
    pub min_shared_bytes: u64,
    /// A follower uses one thread for this many records, which is at least 1. Fewer are applied
    /// sooner than a thread wakes up.
    pub min_records_per_thread: usize,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning {
            initial_file_bytes: 4 << 20,
            fill_bytes: 1 << 20,
            frames_before_fill: 16,
            idle_ms: 2_000,
            early_seal_garbage_bytes: 2 << 20,
            early_seal_interval_ms: 300_000,
            sparing_ms: 300_000,
            slack_to_wait_bytes: 8 << 30,
            max_empty_frame_bytes: 1 << 20,
            checkpoint_idle_delay_ms: 10_000,
            min_rebuild_keys: 1 << 10,
            min_shared_bytes: 1 << 20,
            min_records_per_thread: 256,
        }
    }
}
