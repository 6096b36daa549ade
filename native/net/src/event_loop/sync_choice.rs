//! Chooses the thread that syncs the log.
//!
//! A sync on the event loop's thread saves the writers two wake-ups, but delays every other client
//! that sends a request meanwhile. The log's own thread takes over when those delays cost more.

use std::time::Duration;

/// The number of syncs that are then left to the log's thread, before this one tries again.
const DELEGATED_SYNCS: u32 = 100;
/// What a sync on this thread saves at most, when the other thread's processor is asleep.
const SAVED_PER_SYNC: Duration = Duration::from_micros(250);
/// By how much the delays may exceed the savings.
const MAX_LOSS: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(super) struct SyncChoice {
    /// Whether this thread synced the log before the current round.
    has_synced: bool,
    /// The number of upcoming syncs that are left to the log's thread.
    delegated: u32,
    loss: Duration,
}

impl SyncChoice {
    /// Decides about the sync at the end of a round. True if this thread should do it.
    pub(super) fn syncs_here(&mut self) -> bool {
        self.has_synced = self.delegated == 0;
        match self.has_synced {
            true => self.loss = self.loss.saturating_sub(SAVED_PER_SYNC),
            false => self.delegated -= 1,
        }
        self.has_synced
    }

    /// Notes that the input which has arrived during the last sync has been served.
    pub(super) fn end_round(&mut self) {
        self.has_synced = false;
    }

    /// Notes a reply that has needed no sync. `last_round` is how long the previous round took.
    #[inline]
    pub(super) fn note_free_reply(&mut self, last_round: impl FnOnce() -> Duration) {
        if self.has_synced {
            self.loss = MAX_LOSS.min(self.loss + last_round());
            if self.loss == MAX_LOSS {
                self.delegate_many();
            }
        }
    }

    pub(super) fn delegate_next(&mut self) {
        self.delegated = self.delegated.max(1);
    }

    pub(super) fn delegate_many(&mut self) {
        self.delegated = DELEGATED_SYNCS;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of a thousand syncs stay on the thread, if every n-th of those delays some reads.
    fn own_syncs(sync_us: u64, every: usize, reads: usize) -> usize {
        let (mut choice, mut own) = (SyncChoice::default(), 0);
        for _ in 0..1_000 {
            own += usize::from(choice.syncs_here());
            let reads = if own % every == 0 { reads } else { 0 };
            (0..reads).for_each(|_| choice.note_free_reply(|| Duration::from_micros(sync_us)));
            choice.end_round();
        }
        own
    }

    #[test]
    fn syncs_are_delegated_only_if_they_delay_reads_often_or_long() {
        assert_eq!(own_syncs(600, 10, 1), 1_000);
        assert!(own_syncs(200, 1, 2) < 30);
        assert!(own_syncs(3_000, 10, 1) < 110);
    }
}
