//! The writes that wait only for the cloud tier's uploads.
//!
//! Headroom goes to whoever asks first. A large write, or one that takes long to repeat, would lose
//! that race every time, so each write that has waited may exceed the headroom once. The next
//! uploads make up for it. The log does not know clients, and recognizes a write by its length. Work
//! whose length is not known yet brings a number of its own.

use std::collections::BTreeMap;
use std::time::Instant;

use ferric_runtime::time;

use super::Tier;

/// Further writes only compete for the headroom, until some of these have left.
const MAX_WRITES: usize = 4096;

struct Waiting {
    asked_at: Instant,
    is_due: bool,
}

/// The waiting writes, by tier and length.
#[derive(Default)]
pub(super) struct UploadQueue(BTreeMap<(Tier, u64), Waiting>);

impl UploadQueue {
    /// Whether this write may go ahead now. Otherwise it is noted as waiting.
    pub(super) fn take_turn(&mut self, tier: Tier, len: u64) -> bool {
        let (key, asked_at) = ((tier, len), time::now());
        if self.0.get(&key).is_some_and(|write| write.is_due) {
            return self.0.remove(&key).is_some();
        }
        if self.0.len() < MAX_WRITES || self.0.contains_key(&key) {
            self.0.insert(key, Waiting { asked_at, is_due: false });
        }
        false
    }

    /// Gives a turn to the writes of the tiers that `is_open`, and forgets the abandoned ones.
    pub(super) fn give_turns(
        &mut self,
        is_open: impl Fn(Tier) -> bool,
        is_abandoned: impl Fn(Instant) -> bool,
    ) {
        self.0.retain(|(tier, _), write| {
            write.is_due |= is_open(*tier);
            !is_abandoned(write.asked_at)
        });
    }
}
