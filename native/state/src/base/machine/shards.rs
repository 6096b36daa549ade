//! The number of shards that suits a machine.

use ferric_config::Settings;

use super::threads;

/// Each shard costs memory, background work while the server is idle, and a check for each frame.
const MAX_SHARDS: usize = 128;
/// Each database takes about 550 bytes in each shard, outside the budget, even while it is empty.
const MAX_TABLES: u64 = 8192;
/// Each shard's read cache keeps 256 KiB, however small the budget is.
const BUDGET_BYTES_PER_SHARD: u64 = 4 << 20;

/// The number of shards of a server with these settings.
pub fn for_settings(settings: &Settings) -> u16 {
    settings.get("shard-count").integer().filter(|count| *count > 0).unwrap_or_else(|| {
        for_store(
            threads::for_setting(settings.get("threads").integer().unwrap_or_default()),
            settings.get("databases").integer().unwrap_or_default(),
            settings.get("max-memory").integer().unwrap_or_default(),
        )
    })
}

/// [`default_shards`], but more than one for each thread only as far as their memory is small.
/// `max_memory` is the setting: if it is 0, the threads already follow the memory.
pub fn for_store(threads: usize, databases: u16, max_memory: u64) -> u16 {
    let by_budget = if max_memory == 0 { u64::MAX } else { max_memory / BUDGET_BYTES_PER_SHARD };
    let affordable = by_budget.min(MAX_TABLES / u64::from(databases.max(1)));
    (1u64 << affordable.max(1).ilog2()).max(threads as u64).min(default_shards(threads).into())
        as u16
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
    }

    #[test]
    fn many_databases_or_a_small_budget_get_one_shard_for_each_thread() {
        assert_eq!([16, 256, 10_000].map(|databases| for_store(12, databases, 0)), [128, 32, 12]);
        assert_eq!([16, 300, 512].map(|mib| for_store(12, 16, mib << 20)), [12, 64, 128]);
    }
}
