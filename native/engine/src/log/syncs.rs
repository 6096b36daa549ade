//! Asks the committer for a sync, and waits for it.

use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use ferric_runtime::channel::recv_timeout;

use super::settings::Durability;
use super::{Log, Waiter, space};
use crate::Lsn;

/// How often a thread that waits for durability checks for a full disk or a stopping log.
const SPACE_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// In async mode the committer is woken early when this many bytes are unsynced.
const ASYNC_WAKE_BYTES: u64 = 8 << 20;

impl Log {
    /// Adds a waiter for `lsn`; returns it if there is nothing to wait for.
    pub(crate) fn wait_durable(&self, lsn: Lsn, waiter: Waiter) -> Option<Waiter> {
        let back = self.durability_waiters.add(lsn, waiter, || {
            self.durable() >= lsn || self.failed.load(Ordering::Acquire) || self.overdue().is_some()
        });
        if back.is_none() {
            self.kick_now();
        }
        back
    }

    /// Blocks until everything below `lsn` is durable.
    ///
    /// # Errors
    /// The log has failed, or the disk is full.
    pub(crate) fn await_durable(&self, lsn: Lsn) -> Result<(), String> {
        let (sender, receiver) = channel();
        let waiter = Box::new(move |outcome: Result<Lsn, _>| drop(sender.send(outcome.map(drop))));
        if self.wait_durable(lsn, waiter).is_none() {
            while recv_timeout(&receiver, SPACE_POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if self.admission.is_stuck() {
                    return Err(space::NO_SPACE.into());
                }
                if self.is_shared() && self.is_stopping() {
                    return Err("the write has not reached a majority of nodes".into());
                }
            }
        }
        match self.failure() {
            _ if self.durable() >= lsn => Ok(()),
            Some(failure) => Err(failure.0.clone()),
            None => Err(self.overdue().unwrap_or("the log could not be synced in time").into()),
        }
    }

    /// Notifies the committer of new work. Called once for a batch of commands, not for each write.
    pub(crate) fn kick(&self) {
        match self.durability {
            Durability::Quorum if self.defers_syncs() => self.kick_now(),
            Durability::Quorum => self.handover.wake(),
            Durability::Async { .. } => self.kick_if_much_waits(),
        }
    }

    /// [`Log::kick`] for writes that no reply waits for, whatever the durability.
    pub(crate) fn kick_later(&self) {
        if self.sync_interval().is_some() {
            return self.kick_if_much_waits();
        }
        self.defers_syncs.store(true, Ordering::SeqCst);
        // The committer may be asleep without a timeout.
        self.kick_now();
    }

    fn kick_if_much_waits(&self) {
        if self.next_address().saturating_sub(self.durable()) > ASYNC_WAKE_BYTES {
            self.kick_now();
        }
    }

    /// Whether writes are awaited, but not all of them.
    pub(crate) fn defers_syncs(&self) -> bool {
        self.defers_syncs.load(Ordering::SeqCst)
    }

    /// How long writes stay unsynced if nothing waits for them.
    pub(super) fn sync_interval(&self) -> Option<Duration> {
        match self.durability {
            Durability::Quorum => self.defers_syncs().then_some(Durability::INTERVAL),
            Durability::Async { interval } => Some(interval),
        }
    }

    /// Notes the end of a batch of commands that has written.
    pub(crate) fn note_writer(&self) {
        if self.is_shared() {
            self.pacing.add_writer(self.next_address().saturating_sub(self.submitted()));
        }
    }

    /// Records the time of the last sync.
    pub(crate) fn note_sync(&self, now_ms: u64) {
        self.counters.last_sync_s.store(now_ms / 1000, Ordering::Relaxed);
    }

    /// Makes the committer sync now, whatever the durability mode.
    pub(crate) fn kick_now(&self) {
        self.handover.hurry();
    }
}
