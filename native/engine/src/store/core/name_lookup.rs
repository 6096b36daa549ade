//! Shared state for reading names without values; `residency/naming.rs` does the reading.

use std::sync::Arc;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::format::record::hint::HintBlocks;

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

#[derive(Default)]
pub(crate) struct Naming {
    /// By segment number.
    pub hints: Mutex<HashMap<u64, HintState>>,
}

impl Naming {
    /// Memory for finding names in hints, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let of_hint = |state: &HintState| match state {
            HintState::Loaded(blocks) => blocks.bytes(),
            HintState::Deferred(_) | HintState::Unusable => 0,
        };
        self.hints.lock().values().map(of_hint).sum()
    }
}
