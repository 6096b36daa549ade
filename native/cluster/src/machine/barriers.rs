//! Runs the rounds of the store's read barriers, one at a time: on a follower that serves reads,
//! and on a leader whose read lease has run out.

use std::collections::VecDeque;

use super::{Environment, Machine, Store};
use crate::status::NodeRole;

#[derive(Default)]
pub(super) struct Barriers {
    /// The round whose read index has been requested.
    open: Option<u64>,
    /// For each tick with new rounds, the last of them and when it is overdue.
    deadlines: VecDeque<(u64, u64)>,
    /// The last round since the last tick.
    latest: Option<u64>,
}

impl<E: Environment> Machine<E> {
    /// Requests a read index for all barriers that wait, unless a request is open.
    pub(super) fn begin_barrier(&mut self) {
        let is_finalized = self.published.is_finalized();
        let Some(open) = self.open.as_mut().filter(|it| it.barriers.open.is_none()) else { return };
        let Some(round) = open.store.take_barrier() else { return };
        // A leader of the previous release would not understand the request.
        let can_ask = open.role == NodeRole::Leader || is_finalized;
        if !can_ask || open.set.leader().is_none() {
            return open.store.refuse_barrier(round);
        }
        (open.barriers.open, open.barriers.latest) = (Some(round), Some(round));
        let now = self.env.now_ms();
        self.step(|set| Some(set.request_read_index(now)));
    }

    pub(super) fn end_barrier(&mut self, read_index: u64) {
        let Some(open) = &mut self.open else { return };
        if open.barriers.open.take().is_some() {
            // A leader's store shows every committed write, even if its own disk is behind.
            let has_all = open.role == NodeRole::Leader && open.prepared == open.set.term();
            open.store.grant_barrier(if has_all { 0 } else { read_index });
        }
        self.begin_barrier();
    }

    /// Fails the barriers that have waited for half an election timeout, whether for the leader or
    /// for frames. Their clients are better served by the leader, or by its successor.
    pub(super) fn expire_barriers(&mut self, now: u64) {
        let deadline = now + self.election_ms() / 2;
        let Some(open) = &mut self.open else { return };
        let barriers = &mut open.barriers;
        barriers.deadlines.extend(barriers.latest.take().map(|round| (round, deadline)));
        let has_leader = open.set.leader().is_some();
        while let Some((round, deadline)) = barriers.deadlines.front().copied()
            && (deadline <= now || !has_leader)
        {
            barriers.deadlines.pop_front();
            open.store.refuse_barrier(round);
            if barriers.open.take_if(|open| *open <= round).is_some() {
                open.set.cancel_read_index();
            }
        }
        self.begin_barrier();
    }
}
