//! Expiry marks keep an expired key gone when the store is reopened with its clock behind.
//!
//! Expiry writes no tombstone for each key: that would need the names of keys that are on disk.
//! Instead, whoever removes expired keys from the index first logs one *mark*, which says: every
//! key whose newest record precedes this one, and that expires before this time, is gone.
//!
//! A mark never affects later records and never changes the store's clock, so a clock that was far
//! ahead costs only the keys that existed then. It is a tombstone in the reserved key space, which
//! compaction keeps for as long as older dead records exist. `recovery/expired.rs` applies marks.
//!
//! Marks also tell a cluster's next leader which keys have been reported as expired.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_epoch::Guard;

use crate::Lsn;
use crate::error::WriteError;
use crate::log::{Log, Write};
use crate::record::{Header, Kind};
use crate::spaces::RESERVED;

/// A mark's key is this prefix and the time, in Unix milliseconds.
const PREFIX: &[u8; 8] = b"expired<";

/// Writes the marks of an open store.
#[derive(Default)]
pub(crate) struct MarkWriter {
    /// The latest time for which a mark is still to be logged; 0 if there is none.
    deferred_ms: AtomicU64,
}

impl MarkWriter {
    /// Logs that keys which expire before `before_ms` are gone, and returns the position that a
    /// reply showing their absence depends on. Reads must not fail because the log takes no
    /// writes: then the mark is deferred, and the result is 0.
    pub(crate) fn log(&self, log: &Log, before_ms: u64, guard: &Guard) -> Lsn {
        let logged = match log.admission.is_refusing() {
            true => None,
            false => Self::append(log, before_ms, guard).ok(),
        };
        logged.unwrap_or_else(|| {
            self.defer(before_ms);
            0
        })
    }

    fn append(log: &Log, before_ms: u64, guard: &Guard) -> Result<Lsn, WriteError> {
        let mut key = [0; 16];
        key[..8].copy_from_slice(PREFIX);
        key[8..].copy_from_slice(&before_ms.to_le_bytes());
        let mark = Write {
            kind: Kind::Delete,
            space: RESERVED,
            tag: 0,
            expiry_ms: 0,
            key: &key,
            lead: &[0; 8],
            value: &[],
        };
        let mut position = 0;
        log.append(&[mark], guard, |_, at| position = at + 1)?;
        Ok(position)
    }

    /// Logs the deferred mark, if there is one, even on a full disk.
    ///
    /// # Errors
    /// The log does not take it.
    pub(crate) fn secure_deferred(&self, log: &Log, now_ms: u64) -> Result<(), WriteError> {
        match self.deferred_ms.load(Ordering::Relaxed).min(now_ms) {
            0 => Ok(()),
            before_ms => Self::append(log, before_ms, &crossbeam_epoch::pin()).map(drop),
        }
    }

    /// Leaves a mark to [`MarkWriter::log_deferred`].
    pub(crate) fn defer(&self, before_ms: u64) {
        self.deferred_ms.fetch_max(before_ms, Ordering::Relaxed);
    }

    /// Tries again to log the deferred mark. Returns whether one was logged.
    pub(crate) fn log_deferred(&self, log: &Log, now_ms: u64) -> bool {
        // If the clock has been set back since, a later time would cover keys that are still live.
        let before_ms = self.deferred_ms.swap(0, Ordering::Relaxed).min(now_ms);
        before_ms != 0 && self.log(log, before_ms, &crossbeam_epoch::pin()) != 0
    }
}

/// The time of the mark that a record is, if it is one.
pub(crate) fn time_of(header: &Header, key: &[u8]) -> Option<u64> {
    if header.kind != Kind::Delete || header.space != RESERVED {
        return None;
    }
    Some(u64::from_le_bytes(key.strip_prefix(PREFIX)?.try_into().ok()?))
}

/// The marks that recovery has read, without those that a later one implies. While the clock only
/// moves forward, that leaves about one.
#[derive(Default)]
pub(crate) struct Marks {
    /// Times by sequence number, strictly falling.
    steps: BTreeMap<u64, u64>,
}

impl Marks {
    /// Adds a mark; they may come in any order.
    pub(crate) fn add(&mut self, sequence: u64, before_ms: u64) {
        if self.horizon(sequence.saturating_sub(1)) >= before_ms {
            return;
        }
        while let Some((&earlier, &its_ms)) = self.steps.range(..sequence).next_back()
            && its_ms <= before_ms
        {
            self.steps.remove(&earlier);
        }
        self.steps.insert(sequence, before_ms);
    }

    /// A key whose newest record has this sequence number is gone if it expires before the result.
    pub(crate) fn horizon(&self, sequence: u64) -> u64 {
        let mut later = self.steps.range(sequence.saturating_add(1)..);
        later.next().map_or(0, |(_, &before_ms)| before_ms)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_horizon_is_the_latest_time_of_all_later_marks(
            all in proptest::collection::vec((1..30u64, 1..30u64), 0..20),
        ) {
            let mut marks = Marks::default();
            all.iter().for_each(|&(sequence, before_ms)| marks.add(sequence, before_ms));
            for sequence in 0..31 {
                let later = all.iter().filter(|mark| mark.0 > sequence).map(|mark| mark.1);
                prop_assert_eq!(marks.horizon(sequence), later.max().unwrap_or(0));
            }
        }
    }

    #[test]
    fn a_clock_that_moves_forward_leaves_one_mark() {
        let mut marks = Marks::default();
        (1..1000).for_each(|n| marks.add(n, n * 100));
        assert_eq!(marks.steps.len(), 1);
    }
}
