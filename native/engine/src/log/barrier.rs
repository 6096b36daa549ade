//! Read barriers: waiting until this store has every write that was acknowledged before.
//!
//! The cluster finds out which frame was committed at some moment after a barrier was requested
//! (Raft's ReadIndex), and the barrier is passed when that frame is durable here. One round is in
//! progress at a time, and all requests that arrive meanwhile share the next.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_runtime::sync::Mutex;

use super::Log;
use super::waiters::{Waiter, Waiters};
use crate::format::error::Failure;

/// No barrier has been passed.
const NEVER: u64 = u64::MAX;

pub(super) struct Barriers {
    state: Mutex<State>,
    /// By the number of their round. At most one for each client.
    pub waiters: Waiters,
    /// When the last round that was passed had been requested, by the steady clock.
    fresh_at_ms: AtomicU64,
}

#[derive(Clone, Copy, Default)]
struct Round {
    number: u64,
    requested_ms: u64,
}

#[derive(Default)]
struct State {
    wanted: Option<Round>,
    /// The last round that the cluster has begun.
    taken: Round,
    /// Rounds that wait for a frame. None is added while the first one is overdue.
    granted: VecDeque<(Round, u64)>,
    /// The last round that is overdue.
    refused: u64,
}

impl Default for Barriers {
    fn default() -> Barriers {
        let (state, waiters) = Default::default();
        Barriers { state, waiters, fresh_at_ms: AtomicU64::new(NEVER) }
    }
}

impl Log {
    /// Returns false, and drops `waiter`, if the barrier would not be passed soon.
    pub(crate) fn request_barrier(&self, now_ms: u64, waiter: Option<Waiter>) -> bool {
        let Some(replication) = &self.replication else { return false };
        let mut state = self.barriers.state.lock();
        if state.granted.front().is_some_and(|(round, _)| round.number <= state.refused) {
            return false;
        }
        let number = state.taken.number + 1;
        let is_over = || self.failure().is_some() || self.is_stopping();
        if waiter.is_some_and(|it| self.barriers.waiters.add(number, it, is_over).is_some()) {
            return false;
        }
        if state.wanted.is_none() {
            state.wanted = Some(Round { number, requested_ms: now_ms });
            replication.barrier_wanted();
        }
        true
    }

    pub(crate) fn fresh_at_ms(&self) -> Option<u64> {
        Some(self.barriers.fresh_at_ms.load(Ordering::Acquire)).filter(|ms| *ms != NEVER)
    }

    pub(crate) fn take_barrier(&self) -> Option<u64> {
        let mut state = self.barriers.state.lock();
        state.taken = state.wanted.take()?;
        Some(state.taken.number)
    }

    pub(crate) fn grant_barrier(&self, frame: u64) {
        let mut state = self.barriers.state.lock();
        let round = state.taken;
        state.granted.push_back((round, frame));
        drop(state);
        self.release_barriers();
        self.notify_waiters_called();
    }

    pub(crate) fn refuse_barrier(&self, round: u64) {
        let mut state = self.barriers.state.lock();
        state.refused = state.refused.max(round);
        drop(state);
        self.barriers.waiters.fail_up_to(round, &Failure("no current read index".into()));
        self.notify_waiters_called();
    }

    /// Fails the barriers of the rounds that were requested before this time.
    pub(crate) fn refuse_barriers_before(&self, before_ms: u64) {
        let state = self.barriers.state.lock();
        let rounds = state.wanted.into_iter().chain([state.taken]);
        let last = rounds.filter(|it| it.requested_ms < before_ms).map(|it| it.number).max();
        drop(state);
        if let Some(last) = last.filter(|_| !self.barriers.waiters.is_empty()) {
            self.barriers.waiters.fail_up_to(last, &Failure("no current read index".into()));
            self.notify_waiters_called();
        }
    }

    /// Passes the barriers whose frames are durable.
    pub(super) fn release_barriers(&self) {
        if !self.is_shared() {
            return;
        }
        let (mut state, mut passed) = (self.barriers.state.lock(), None);
        while let Some((round, frame)) = state.granted.front().copied()
            && frame < self.mark().number
        {
            state.granted.pop_front();
            self.barriers.fresh_at_ms.store(round.requested_ms, Ordering::Release);
            passed = Some(round.number);
        }
        drop(state);
        if let Some(round) = passed {
            self.barriers.waiters.release(round);
        }
    }
}
