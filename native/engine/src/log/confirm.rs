//! Holds replies until a majority has confirmed that this store still leads (Raft's ReadIndex).
//!
//! A reply then waits for a *ticket* in place of a log position. Tickets are numbers above all
//! positions and are released in order, so callers wait for both in the same way.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_runtime::sync::Mutex;

use super::Log;
use super::waiters::{Waiter, Waiters};
use crate::Lsn;

/// Tickets are counted from here.
const TICKET_BASE: Lsn = 1 << 56;

#[derive(Default)]
pub(super) struct Confirmations {
    state: Mutex<State>,
    released: AtomicU64,
    pub waiters: Waiters,
}

#[derive(Default)]
struct State {
    /// Unreleased tickets, each with the position that must also be durable. There is one per
    /// confirmation round, and a leader without a majority steps down within an election timeout.
    held: VecDeque<(Lsn, Lsn)>,
    /// The last ticket whose round has begun. Later replies need a later round.
    taken: Lsn,
    confirmed: Lsn,
}

impl Log {
    /// The position or ticket that a reply must wait for if it depends on the log up to `position`.
    pub(crate) fn hold_reply(&self, position: Lsn) -> Lsn {
        let (Some(confirmations), Some(replication)) = (&self.confirmations, &self.replication)
        else {
            return position;
        };
        let mut state = confirmations.state.lock();
        let ticket = state.taken.max(TICKET_BASE) + 1;
        match state.held.back_mut() {
            Some((open, needed)) if *open == ticket => *needed = position.max(*needed),
            _ => {
                state.held.push_back((ticket, position));
                replication.confirmation_wanted();
            }
        }
        ticket
    }

    pub(crate) fn confirms_reads(&self) -> bool {
        self.confirmations.is_some()
    }

    pub(crate) fn take_unconfirmed(&self) -> Option<Lsn> {
        let mut state = self.confirmations.as_ref()?.state.lock();
        let (ticket, _) = *state.held.back().filter(|(ticket, _)| *ticket > state.taken)?;
        state.taken = ticket;
        Some(ticket)
    }

    pub(crate) fn confirm(&self, ticket: Lsn) {
        if let Some(confirmations) = &self.confirmations {
            confirmations.state.lock().confirmed = ticket;
            self.release_confirmed();
            self.notify_waiters_called();
        }
    }

    /// Whether a reply that waits for this position or ticket may be sent.
    #[inline]
    pub(crate) fn is_reached(&self, wait: Lsn) -> bool {
        match self.confirmations_of(wait) {
            Some(confirmations) => confirmations.released.load(Ordering::Acquire) >= wait,
            None => self.durable() >= wait,
        }
    }

    /// [`Log::wait_durable`] for a position or a ticket.
    pub(crate) fn wait_reached(&self, wait: Lsn, waiter: Waiter) -> Option<Waiter> {
        let Some(confirmations) = self.confirmations_of(wait) else {
            return self.wait_durable(wait, waiter);
        };
        let is_over = || self.is_reached(wait) || self.failure().is_some();
        let back = confirmations.waiters.add(wait, waiter, is_over);
        let durable = self.durable();
        if confirmations.state.lock().held.iter().any(|(_, needed)| *needed > durable) {
            self.kick_now();
        }
        back
    }

    pub(super) fn release_confirmed(&self) {
        let Some(confirmations) = &self.confirmations else { return };
        let mut state = confirmations.state.lock();
        while let Some((ticket, needed)) = state.held.front().copied()
            && ticket <= state.confirmed
            && needed <= self.durable()
        {
            state.held.pop_front();
            confirmations.released.store(ticket, Ordering::Release);
        }
        drop(state);
        confirmations.waiters.release(confirmations.released.load(Ordering::Acquire));
    }

    #[inline]
    fn confirmations_of(&self, wait: Lsn) -> Option<&Confirmations> {
        self.confirmations.as_ref().filter(|_| wait > TICKET_BASE)
    }
}
