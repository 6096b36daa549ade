//! Shares the memory for large commands that are still arriving.
//!
//! A connection asks before it reads on. While it waits, TCP holds the rest back at the client. The
//! largest grant does not count toward the share and may always grow. So some command can always
//! finish, and one long upload holds up no short ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ferric_runtime::sync::Mutex;

use crate::base::job::{Done, Job};

/// Has at most one grant and one waiter for each connection.
#[derive(Default)]
pub struct Intake {
    state: Mutex<State>,
    last_number: AtomicU64,
    has_waiters: AtomicBool,
}

#[derive(Default)]
struct State {
    grants: Grants,
    /// The bytes that each ticket wants in all, the oldest first.
    waiters: BTreeMap<u64, (u64, Option<Done>)>,
}

#[derive(Default)]
struct Grants {
    share: u64,
    total: u64,
    by_ticket: BTreeMap<u64, u64>,
    /// Bytes and ticket.
    by_size: BTreeSet<(u64, u64)>,
}

impl Grants {
    fn try_raise(&mut self, ticket: u64, bytes: u64) -> bool {
        let own = self.by_ticket.get(&ticket).copied().unwrap_or(0);
        if bytes <= own {
            return true;
        }
        let largest = self.by_size.last().map_or(0, |(bytes, _)| *bytes);
        let fits = own == largest || self.total - own + bytes - largest.max(bytes) <= self.share;
        if fits {
            self.remove(ticket);
            self.total += bytes;
            self.by_ticket.insert(ticket, bytes);
            self.by_size.insert((bytes, ticket));
        }
        fits
    }

    fn remove(&mut self, ticket: u64) {
        if let Some(bytes) = self.by_ticket.remove(&ticket) {
            self.total -= bytes;
            self.by_size.remove(&(bytes, ticket));
        }
    }
}

impl Intake {
    /// A place behind all earlier commands.
    pub fn ticket(self: &Arc<Self>) -> Ticket {
        Ticket { intake: Arc::clone(self), number: self.last_number.fetch_add(1, Relaxed) }
    }

    #[inline]
    pub fn has_waiters(&self) -> bool {
        self.has_waiters.load(Relaxed)
    }

    /// Makes all waiters ask again, so that they notice a timeout or a larger share.
    pub fn wake_all(&self) {
        let woken: Vec<Done> =
            self.state.lock().waiters.values_mut().filter_map(|(_, done)| done.take()).collect();
        woken.into_iter().for_each(|done| done(Ok(())));
    }
}

/// The grant of one command, which ends when this is dropped.
pub struct Ticket {
    intake: Arc<Intake>,
    number: u64,
}

impl Ticket {
    /// Raises the grant to `bytes`, or returns the job after which to ask again.
    pub fn ask(&self, bytes: u64, share: u64) -> Option<Job> {
        let mut state = self.intake.state.lock();
        state.grants.share = share;
        let earlier = state.waiters.remove(&self.number);
        let job = (!state.grants.try_raise(self.number, bytes)).then(|| {
            let (job, done) = Job::new();
            state.waiters.insert(self.number, (bytes, Some(done)));
            job
        });
        self.intake.has_waiters.store(!state.waiters.is_empty(), Relaxed);
        drop(state);
        drop(earlier);
        job
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let mut state = self.intake.state.lock();
        let State { grants, waiters } = &mut *state;
        grants.remove(self.number);
        let mut woken = Vec::new();
        waiters.retain(|&ticket, (bytes, done)| {
            let ends = ticket == self.number || grants.try_raise(ticket, *bytes);
            woken.extend(done.take_if(|_| ends));
            !ends
        });
        self.intake.has_waiters.store(!waiters.is_empty(), Relaxed);
        drop(state);
        woken.into_iter().for_each(|done| done(Ok(())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_that_all_grow_finish_one_after_another() {
        let intake = Arc::<Intake>::default();
        let [first, second, third] = [(); 3].map(|()| intake.ticket());
        assert!([&first, &second, &third].iter().all(|it| it.ask(5, 10).is_none()));
        assert!(first.ask(50, 10).is_none());
        let jobs = [&second, &third].map(|it| it.ask(50, 10).expect("it waits"));
        assert!(first.ask(60, 1).is_none(), "also when the share has shrunk");
        drop(first);
        assert_eq!(jobs.each_ref().map(|job| job.outcome().is_some()), [true, false]);
        drop(second);
        assert!(jobs[1].outcome().is_some() && !intake.has_waiters());
    }
}
