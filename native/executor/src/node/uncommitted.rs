//! Ties [held-back messages](crate::state::uncommitted) to the commits of the log.

use std::sync::Arc;

use ferric_commands::notifications::{Events, Reporter};
use ferric_engine::{Access, Lsn};

use crate::node::server::Server;
use crate::state::tracking::Sending;
use crate::state::uncommitted::{Commit, Hold, Position};

impl Reporter for Server {
    fn report(&self, access: &mut Access<'_>, events: &Events<'_>) {
        let hold = self.hold_until(access.depends_on());
        self.node.observer.announce(events, &access.take_changed(), None, hold);
        if let Some(hold) = hold {
            self.release_messages_at(hold.position.lsn);
        }
    }
}

impl Server {
    /// The hold for messages that follow writes up to `lsn`, which is 0 if those are committed.
    #[inline]
    pub fn hold_until(&self, lsn: Lsn) -> Option<Hold<'_>> {
        (lsn != 0 && !self.config().is_async()).then(|| Hold {
            position: Position { generation: self.generation(), lsn },
            registry: &self.node.uncommitted,
        })
    }

    /// The current committed position.
    pub fn commit(&self) -> Commit {
        let up_to = Position { generation: self.generation(), lsn: self.engine().durable() };
        Commit { up_to, has_failed: false }
    }

    /// Arranges for the messages that wait for `lsn` to be sent when it is committed, or dropped if
    /// that fails.
    pub(crate) fn release_messages_at(&self, lsn: Lsn) {
        if self.node.uncommitted.holders.lock().is_empty() {
            return;
        }
        let (registry, generation) = (Arc::clone(&self.node.uncommitted), self.generation());
        let (tracking, sending) = (Arc::clone(self.tracking()), Sending::now(self.config()));
        let waiter = Box::new(move |outcome: Result<Lsn, _>| {
            let has_failed = outcome.is_err();
            // Earlier positions have waiters of their own, which were called before this one.
            let up_to = Position { generation, lsn: outcome.unwrap_or(0) };
            registry.release(Commit { up_to, has_failed }, &tracking, sending);
        });
        if self.engine().wait_durable(lsn, waiter).is_some() {
            let commit = Commit { has_failed: !self.engine().is_durable(lsn), ..self.commit() };
            self.node.uncommitted.release(commit, self.tracking(), sending);
        }
    }
}
