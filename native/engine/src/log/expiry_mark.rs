//! Expiry marks keep an expired key gone when the store is reopened with its clock behind.
//!
//! Expiry writes no tombstone for each key: that would need the names of keys that are on disk.
//! Instead, one *mark* is logged before expired keys are removed from the index. It says: every key
//! whose newest record precedes this one, and that expires before this time, is gone.
//!
//! A mark never affects later records. It is a tombstone in the reserved key space, which
//! compaction keeps for as long as older dead records exist. `recovery/expired.rs` applies marks.
//!
//! An open store keeps only the *horizon*, the latest time of its marks: every key in the index
//! that expires before it is gone. Followers remove exactly these keys. When the clock is set back
//! behind the horizon, the leader pauses writes, removes all of them, and logs a *reset*, a mark
//! with the time 0. Only then can it write keys that expire earlier (`sweep/reset.rs`).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_epoch::Guard;

use crate::Lsn;
use crate::format::error::WriteError;
use crate::format::meta::End;
use crate::format::record::Kind;
use crate::format::record::expiry_mark::key_of;
pub(crate) use crate::format::record::expiry_mark::time_of;
use crate::format::spaces::RESERVED;
use crate::log::{Log, Write};

/// The time of a mark that resets the horizon.
pub(crate) const RESET: u64 = 0;

/// The marks of an open store.
#[derive(Default)]
pub(crate) struct MarkWriter {
    horizon_ms: AtomicU64,
    /// The latest time for which a mark is still to be logged; 0 if there is none.
    deferred_ms: AtomicU64,
    /// On a follower, the position after the last mark that it has received.
    received_at: AtomicU64,
}

impl MarkWriter {
    /// Every key in the index that expires before this time is gone.
    #[inline]
    pub(crate) fn horizon_ms(&self) -> u64 {
        self.horizon_ms.load(Ordering::Relaxed)
    }

    /// Logs that keys which expire before `before_ms` are gone, and returns the position that a
    /// reply showing their absence depends on. Reads must not fail because the log takes no
    /// writes: then the mark is deferred, and the result is 0.
    pub(crate) fn log(&self, log: &Log, before_ms: u64, guard: &Guard) -> Lsn {
        if log.follows() {
            return self.received_at.load(Ordering::Acquire);
        }
        self.horizon_ms.fetch_max(before_ms, Ordering::Relaxed);
        let logged = match log.admission.is_refusing() {
            true => None,
            false => Self::append(log, before_ms, guard).ok(),
        };
        logged.unwrap_or_else(|| {
            self.defer(log, before_ms);
            0
        })
    }

    /// A follower has received a mark at this address.
    pub(crate) fn receive(&self, before_ms: u64, address: Lsn) {
        self.received_at.store(address + 1, Ordering::Release);
        self.horizon_ms.fetch_max(before_ms, Ordering::Release);
    }

    /// Logs a reset of the horizon for followers, and whether its keys have been removed.
    ///
    /// # Errors
    /// The log does not take the marks.
    pub(crate) fn log_reset(&self, log: &Log, has_removed: bool) -> Result<(), WriteError> {
        let guard = crossbeam_epoch::pin();
        if has_removed {
            // A follower that has restarted may not know the horizon.
            Self::append(log, self.horizon_ms(), &guard)?;
        }
        Self::append(log, RESET, &guard).map(drop)
    }

    /// Forgets the horizon.
    pub(crate) fn reset(&self) {
        self.deferred_ms.store(0, Ordering::Relaxed);
        self.horizon_ms.store(0, Ordering::Relaxed);
    }

    fn append(log: &Log, before_ms: u64, guard: &Guard) -> Result<Lsn, WriteError> {
        let key = key_of(before_ms);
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
    pub(crate) fn force_deferred(&self, log: &Log) -> Result<(), WriteError> {
        match self.deferred_ms.load(Ordering::Relaxed) {
            0 => Ok(()),
            _ if log.expiry_holds.any() => Err(WriteError::Busy),
            before_ms => Self::append(log, before_ms, &crossbeam_epoch::pin()).map(drop),
        }
    }

    /// Leaves a mark to [`MarkWriter::log_deferred`].
    pub(crate) fn defer(&self, log: &Log, before_ms: u64) {
        if !log.follows() {
            self.horizon_ms.fetch_max(before_ms, Ordering::Relaxed);
            self.deferred_ms.fetch_max(before_ms, Ordering::Relaxed);
        }
    }

    /// Tries again to log the deferred mark. Returns whether one was logged.
    pub(crate) fn log_deferred(&self, log: &Log) -> bool {
        // It would cover keys that a replay has written and has yet to renew.
        if log.expiry_holds.any() {
            return false;
        }
        let before_ms = self.deferred_ms.swap(0, Ordering::Relaxed);
        before_ms != 0 && self.log(log, before_ms, &crossbeam_epoch::pin()) != 0
    }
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

    /// Whether a key is gone whose newest record has this sequence number and end.
    pub(crate) fn cover(&self, sequence: u64, end: End) -> bool {
        end.is_over(self.horizon(sequence))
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
