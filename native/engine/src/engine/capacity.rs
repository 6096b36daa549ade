//! Says whether the store can take more data and still serve the keys that it has.

use super::Engine;
use crate::keyspace::tally::Amount;

/// What a hint has for a record besides its key.
const HINT_ENTRY_BYTES: u64 = 16;
/// A key's share of the index, averaged over the doubling of its tables.
const INDEX_BYTES_PER_KEY: u64 = 26;

/// How much of a resource some data need, and how much is left for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fit {
    /// In bytes.
    pub needed: u64,
    /// In bytes.
    pub available: u64,
}

impl Fit {
    /// Whether the data do not fit.
    pub fn is_short(self) -> bool {
        self.needed > self.available
    }
}

/// The result of [`Engine::capacity_for`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The local disk, without its reserve and some space for other writes.
    pub disk: Fit,
    /// The memory up to the size of the index at which new keys are refused.
    pub index: Fit,
}

impl Engine {
    /// Compares further data with the store's limits. Locks each shard briefly.
    pub fn capacity_for(&self, more: Amount) -> Capacity {
        Capacity { disk: self.disk_fit(more), index: self.index_fit(more) }
    }

    fn disk_fit(&self, more: Amount) -> Fit {
        let core = self.core();
        let budget = self.disk().budget();
        // Only a tier that can upload paces writers. The hints of its segments stay on the disk.
        let tier = core.storage.remote().offload();
        let is_offloading = tier.is_some_and(|tier| tier.pace(core, &budget).headroom.is_some());
        let hints = more.name_bytes + more.keys * HINT_ENTRY_BYTES;
        let needed =
            if is_offloading { hints.max(more.bytes.min(budget.unit)) } else { hints + more.bytes };
        Fit { needed, available: budget.bulk_space(core.log.position()) }
    }

    fn index_fit(&self, more: Amount) -> Fit {
        let core = self.core();
        let shards = core.keyspace.shards().iter();
        let growth = shards.map(|shard| -> u64 {
            shard.read().spaces.iter().map(|space| space.index.imminent_bytes()).sum()
        });
        let available = core.residency.memory().index_headroom().saturating_sub(growth.sum());
        Fit { needed: more.keys * INDEX_BYTES_PER_KEY, available }
    }
}
