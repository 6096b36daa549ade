//! The memory figures that INFO and MEMORY STATS share, in the sense that alert rules written for
//! Redis give them.

use std::sync::OnceLock;

use ferric_engine::Stats;

use crate::platform::{Memory, Os, Platform};
use crate::server::Server;

/// The process's anonymous memory before it opened its first store: that of the runtime.
static RUNTIME: OnceLock<u64> = OnceLock::new();

/// Measures the runtime's own memory. To be called before a store is opened.
pub(crate) fn measure_runtime() {
    RUNTIME.get_or_init(|| Os::memory().anonymous);
}

/// All sizes are in bytes.
pub(super) struct MemoryUse {
    /// `used_memory`, and the highest value that it has had.
    pub used: u64,
    pub peak: u64,
    /// The part of `used` that is not index.
    pub dataset: u64,
    /// Buffers of all clients.
    pub clients: u64,
    /// Cached scripts and their interpreters.
    pub scripts: u64,
    pub process: Memory,
    /// Resident memory that neither the runtime, the store, clients nor scripts account for.
    pub lost: u64,
}

impl MemoryUse {
    pub(super) fn of(server: &Server, stats: &Stats) -> MemoryUse {
        let (used, peak) = server.note_used_memory(stats);
        let index = stats.data_bytes - stats.dataset_bytes();
        let clients = server.clients().list().iter().map(|client| client.memory() as u64).sum();
        let (_, sources, interpreters) = server.scripts().figures();
        let scripts = (sources + interpreters) as u64;
        let process = Os::memory();
        let runtime = RUNTIME.get().copied().unwrap_or(0);
        // Mapped files are not anonymous memory.
        let store = stats.memory_bytes() - stats.mapped_bytes;
        let lost = process.anonymous.saturating_sub(runtime + store + clients + scripts);
        let dataset = used.saturating_sub(index);
        MemoryUse { used, peak, dataset, clients, scripts, process, lost }
    }

    /// Resident memory that is accounted for.
    pub(super) fn allocated(&self) -> u64 {
        self.process.resident.saturating_sub(self.lost)
    }

    /// Resident memory in relation to what is accounted for; 1 if nothing is lost.
    pub(super) fn fragmentation(&self) -> f64 {
        1.0 + self.lost as f64 / self.allocated().max(1) as f64
    }
}

impl Server {
    /// Returns `used_memory` and its peak, which includes every value that this has returned.
    ///
    /// With `maxmemory` set, it is the size of all data, since that is what the limit applies to and
    /// what alerts compare with it. Otherwise data that are only on disk do not count, since alerts
    /// then compare it with the machine's memory.
    pub fn note_used_memory(&self, stats: &Stats) -> (u64, u64) {
        let counts_all = self.config().eviction().limit() != 0 || stats.cold_segments == 0;
        let in_memory = stats.data_bytes.min(stats.memory_bytes());
        let used = if counts_all { stats.data_bytes } else { in_memory };
        (used, self.memory_peak(used))
    }
}
