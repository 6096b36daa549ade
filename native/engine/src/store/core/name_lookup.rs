//! Shared state for reading names without values; `residency/naming.rs` does the reading.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::format::record::hint::HintBlocks;

/// A shard's demand decays by this fraction (1/n) in each round.
const DEMAND_DECAY: usize = 8;

/// The state of the hint of a sealed segment in which names were looked up.
#[derive(Clone)]
pub(crate) enum HintState {
    /// The hint is long, so the background thread loads it only once that pays off: after this many
    /// more names have been read from their records.
    Deferred(u64),
    Loaded(Arc<HintBlocks>),
    /// The segment has no intact hint.
    Unusable,
}

pub(crate) struct Naming {
    /// By segment number.
    pub hints: Mutex<HashMap<u64, HintState>>,
    /// For each shard, how many names commands have recently needed at the same time.
    demands: Box<[AtomicUsize]>,
}

impl Naming {
    pub(crate) fn new(shards: usize) -> Naming {
        let demands = (0..shards).map(|_| AtomicUsize::new(0)).collect();
        Naming { hints: Mutex::default(), demands }
    }

    pub(crate) fn demand(&self, shard: usize) -> usize {
        self.demands[shard].load(Ordering::Relaxed)
    }

    pub(crate) fn raise_demand(&self, shard: usize, names: usize) {
        self.demands[shard].fetch_max(names, Ordering::Relaxed);
    }

    pub(crate) fn decay_demand(&self, shard: usize) {
        let less = |names: usize| Some(names - names.div_ceil(DEMAND_DECAY));
        let _ = self.demands[shard].fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }

    /// Memory for finding names in hints, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let of_hint = |state: &HintState| match state {
            HintState::Loaded(blocks) => blocks.bytes(),
            HintState::Deferred(_) | HintState::Unusable => 0,
        };
        self.hints.lock().values().map(of_hint).sum()
    }
}
