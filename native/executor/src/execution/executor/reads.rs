//! Ensures that reads on a cluster node are current.
//!
//! A leader relies on its read lease. A follower, and a leader whose lease has lapsed, wait for a
//! [read barrier](ferric_engine::Engine::read_barrier), which covers all input that the client had
//! sent by then. A read that a follower cannot answer at once after that goes to the leader.

use ferric_commands::Args;
use ferric_commands::notifications::Class;
use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_engine::replica::FollowerRead;

use super::Ran;
use super::batch::Batch;
use crate::base::job::Job;
use crate::base::progress::Next;
use crate::node::context::{Fault, Outcome, Rerun};
use crate::node::forward::has_effects;
use crate::node::groups::may_have_read;
use crate::node::groups::place::Place;
use crate::node::session::freshness::Barrier;

/// With bounded staleness, a follower that serves reads requests a read index at least this often.
/// That also keeps the leader notifying it of each commit at once.
const MAX_REFRESH_MS: u64 = 100;

/// Whether the running command reads on a follower.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Reading {
    #[default]
    No,
    /// It reads keys of this slot, or any keys.
    Here(Option<u16>),
    /// The command read locally, but its result must not be used.
    Rejected,
}

/// The state of a barrier.
enum BarrierState {
    Passed,
    Waiting,
    Refused,
}

impl Batch<'_> {
    /// On a leader: stops the command if another node could have been elected by now.
    #[inline]
    pub(super) fn await_leadership(&mut self) -> Option<Ran> {
        self.is_current = self.is_current || self.server.has_read_lease();
        if self.is_current {
            return None;
        }
        match self.pass_barrier() {
            BarrierState::Passed => None,
            BarrierState::Waiting => Some(Ran::Stopped(Next::Waiting)),
            BarrierState::Refused => Some(Ran::Stopped(Next::Again)),
        }
    }

    /// On a follower: runs or stops a read after READONLY. `None` if it has to go to the leader.
    pub(super) fn read_here(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Option<Ran> {
        if !self.session.is_readonly() || !self.may_read_here(entry) {
            return None;
        }
        if !self.is_fresh_enough() {
            match self.pass_barrier() {
                BarrierState::Passed => self.session.freshness.is_ahead = false,
                BarrierState::Waiting => return Some(Ran::Stopped(Next::Waiting)),
                BarrierState::Refused => return None,
            }
        }
        self.session.forward.generation = self.server.generation();
        let place = self.session.place_of(entry, args);
        self.reading = Reading::Here(match place {
            Ok(Place::Slot(slot)) => Some(slot),
            _ => None,
        });
        let ran = self.execute(entry, args);
        if std::mem::take(&mut self.reading) == Reading::Rejected {
            return None;
        }
        if matches!(ran, Ran::Done | Ran::Streaming) {
            self.follower_reads += 1;
            // The leader never sees this command, so it cannot count it.
            if let Err(violation) = place {
                self.server.groups().violations.note(entry, violation);
            }
        }
        Some(ran)
    }

    fn may_read_here(&self, entry: &CommandEntry) -> bool {
        let (session, config) = (&*self.session, self.server.config());
        // A script could hold locks that replication waits for.
        let is_plain = !entry.has(Flag::Blocking)
            && !entry.is(Trait::RunsScript)
            && !entry.is(Trait::UsesAccessStats);
        entry.has(Flag::Readonly)
            && !has_effects(entry)
            && is_plain
            && self.server.engine().follows()
            // The leader sends invalidations and events, and has the current users.
            && !session.client().tracking().is_on()
            && !session.takes_pushes()
            && !config.events().has(Class::Missed)
            && session.forward.unverified.is_none()
            && !session.is_replaying()
            // A read index lacks the writes that were acknowledged before they were committed.
            && (!config.is_async_in(session.db()) || config.tunables().read_staleness_ms.get() > 0)
    }

    /// Whether bounded staleness allows a read without a barrier.
    fn is_fresh_enough(&mut self) -> bool {
        let limit = self.server.config().tunables().read_staleness_ms.get() as u64;
        if limit == 0 || self.session.freshness.is_ahead {
            return false;
        }
        if !self.is_current {
            let engine = self.server.engine();
            let Some(staleness) = engine.staleness_ms().filter(|ms| *ms <= limit) else {
                return false;
            };
            if staleness > MAX_REFRESH_MS.min(limit / 2) {
                engine.read_barrier(None);
            }
            self.is_current = true;
        }
        true
    }

    fn pass_barrier(&mut self) -> BarrierState {
        let (generation, slot) = (self.server.generation(), &mut self.session.freshness.barrier);
        // The barrier does not cover the command if more bytes arrived after the request than
        // follow the command.
        slot.take_if(|it| it.generation != generation || it.later_bytes > self.unread);
        let barrier = slot.get_or_insert_with(|| {
            let (job, done) = Job::new();
            // A job whose callback is dropped has failed.
            let end =
                move |outcome: Result<_, _>| done(outcome.map(drop).map_err(|_| String::new()));
            self.server.engine().read_barrier(Some(Box::new(end)));
            Barrier { job, generation, later_bytes: 0 }
        });
        match barrier.job.outcome() {
            Some(Ok(())) => BarrierState::Passed,
            Some(Err(_)) => {
                *slot = None;
                BarrierState::Refused
            }
            None => {
                self.session.end_turn();
                self.access.keep_locked(false);
                BarrierState::Waiting
            }
        }
    }

    /// Rejects a follower's read whose result is uncertain. That includes errors, because the
    /// leader may have an intact copy of data that is corrupt here. A reply that would be
    /// streamed from pages is rejected too, because only the leader can keep them until its end.
    pub(super) fn validate(&mut self, read: FollowerRead, outcome: Outcome) -> Outcome {
        let slot = if let Reading::Here(slot) = self.reading { slot } else { None };
        let is_waiting = matches!(outcome, Err(Fault::Rerun(_)));
        let is_valid = self.access.end_follower_read(read)
            && (is_waiting || may_have_read(self.server, &mut self.access, slot));
        match outcome {
            Ok(()) if is_valid => outcome,
            Err(Fault::Streaming)
                if is_valid
                    && self.session.streamed.as_ref().is_some_and(|it| !it.rest.has_pages()) =>
            {
                outcome
            }
            Err(Fault::Rerun(Rerun::Cold | Rerun::Long | Rerun::Contended)) => outcome,
            _ => {
                self.reading = Reading::Rejected;
                self.session.set_streamed(None);
                Err(Fault::Rerun(Rerun::Waiting))
            }
        }
    }
}
