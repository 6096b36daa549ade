//! The memory metrics shared by INFO and MEMORY STATS, defined so that alert rules written for
//! Redis keep their meaning.

use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Stats;
use ferric_engine::account::Purpose;

use crate::base::platform::{Memory, Os, Platform};
use crate::node::server::Server;

/// The runtime's own memory: the process's anonymous memory before it opened its first store.
static RUNTIME: OnceLock<u64> = OnceLock::new();

/// Measures the runtime's own memory. To be called before a store is opened.
pub fn measure_runtime() {
    RUNTIME.get_or_init(|| Os::memory().anonymous);
}

/// All sizes are in bytes.
pub struct MemoryUse {
    /// `used_memory` and its peak.
    pub used: u64,
    pub peak: u64,
    /// The part of `used` that is not index.
    pub dataset: u64,
    /// Buffers of all clients. Small changes and messages count within a second.
    pub clients: u64,
    /// Cached scripts, function libraries and their interpreters.
    pub scripts: u64,
    /// The archive, the cloud tier, replicas and exports.
    pub background: u64,
    /// See [`Platform::resident_memory`].
    pub process: Memory,
    /// The runtime's own memory, and the buffers that wait to be reused.
    pub runtime: u64,
    pub pooled: u64,
    /// Resident memory that neither the runtime, the store nor the account explains.
    pub lost: u64,
}

impl MemoryUse {
    pub fn of(server: &Server, stats: &Stats) -> MemoryUse {
        let (used, peak) = server.note_used_memory(stats);
        let index = stats.data_bytes - stats.dataset_bytes();
        let account = server.engine().account();
        let messages = server.clients().counts.message_bytes.load(Relaxed);
        let clients = account.bytes(Purpose::Clients) + messages as u64;
        let scripts = server.node.scripts.memory_bytes() as u64;
        let process = Os::resident_memory();
        let runtime = RUNTIME.get().copied().unwrap_or(0);
        let of_features = server.features().memory();
        // Mapped files are not anonymous memory.
        let store = stats.memory_bytes() - stats.mapped_bytes + of_features.derived;
        let work = account.work_bytes().saturating_sub(account.bytes(Purpose::Reserved));
        let pooled = ferric_resp::pool::bytes() as u64;
        let background =
            account.bytes(Purpose::Transfers) + account.bytes(Purpose::Exports) + of_features.kept;
        let charged =
            clients + scripts + background + pooled + work + account.bytes(Purpose::Decoding);
        let lost = process.anonymous.saturating_sub(runtime + store + charged);
        let dataset = used.saturating_sub(index);
        MemoryUse {
            used,
            peak,
            dataset,
            clients,
            scripts,
            background,
            process,
            runtime,
            pooled,
            lost,
        }
    }

    /// Resident memory that is accounted for.
    pub fn allocated(&self) -> u64 {
        self.process.resident.saturating_sub(self.lost)
    }

    /// Resident memory in relation to what is accounted for; 1 if nothing is lost.
    pub fn fragmentation(&self) -> f64 {
        1.0 + self.lost as f64 / self.allocated().max(1) as f64
    }
}

impl Server {
    /// Returns `used_memory` and its peak, which covers every value returned so far.
    ///
    /// With `maxmemory` set, `used_memory` is the size of all data, since the limit applies to that
    /// and alerts compare the two. Otherwise it excludes data that is only on disk, since alerts
    /// then compare it with the machine's memory.
    pub fn note_used_memory(&self, stats: &Stats) -> (u64, u64) {
        let counts_all = self.config().eviction().limit() != 0 || stats.cold_segments == 0;
        let in_memory = stats.data_bytes.min(stats.memory_bytes());
        let used = if counts_all { stats.data_bytes } else { in_memory };
        (used, self.node.memory_peak.fetch_max(used, Relaxed).max(used))
    }
}
