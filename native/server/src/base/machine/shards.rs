//! The number of shards that suits a machine.

use ferric_runtime::thread;

/// Each shard costs memory, background work while the server is idle, and a check for each frame.
const MAX_SHARDS: usize = 128;

/// The number of shards for the setting `shard-count`.
pub fn shard_count(setting: u16) -> u16 {
    if setting == 0 { default_shards(thread::parallelism()) } else { setting }
}

/// The default number of shards for this many threads.
///
/// A writer finds its shard locked with a probability of about threads / shards, so the default grows
/// with the square of the threads. It is a power of two, because a start with another number has to
/// rebuild the index.
pub fn default_shards(threads: usize) -> u16 {
    (threads.min(MAX_SHARDS).pow(2) / 2).next_power_of_two().min(MAX_SHARDS) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_grows_faster_than_the_threads_up_to_its_limit() {
        let counts = [1, 2, 3, 4, 8, 16, 64, usize::MAX].map(default_shards);
        assert_eq!(counts, [1, 2, 4, 8, 32, 128, 128, 128]);
        assert_eq!(shard_count(5), 5);
    }
}
