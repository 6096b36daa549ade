//! Collects the keys that a stopped command needs from disk.

use ferric_engine::{Missing, WorkingSet};
use ferric_resp::ArgSlices;

use super::batch::Batch;
use super::lookahead;
use crate::base::progress::Next;
use crate::execution::cold::Keyspace;
use crate::node::context::Args;

impl Batch<'_> {
    /// The disk reads needed by the stopped command at the start of `input`, and by those after it.
    #[cold]
    pub(super) fn missing_of(&mut self, input: &[u8], slices: &mut ArgSlices) -> Missing {
        self.release_fetched(&Next::Cold);
        let limits = self.server.limits(self.session);
        let keyspace = self.keyspace();
        lookahead::note_keys(&mut self.access, keyspace, input, &limits, slices);
        self.take_missing()
    }

    /// The disk reads needed by one command.
    #[cold]
    pub(super) fn missing_of_command(&mut self, args: Args<'_>) -> Missing {
        self.release_fetched(&Next::Cold);
        let keyspace = self.keyspace();
        lookahead::note_command(&mut self.access, keyspace, args, usize::MAX);
        self.take_missing()
    }

    /// Takes the recorded disk reads. What they fetch stays in memory until the command has run.
    fn take_missing(&mut self) -> Missing {
        self.session.stopped_cold();
        self.access.take_missing_into(&mut self.session.fetched)
    }

    /// Releases what the session has fetched, unless the commands for which it did have yet to run.
    #[inline]
    pub(super) fn release_fetched(&mut self, next: &Next) {
        let session = &mut *self.session;
        if session.fetched.is_empty() {
            return;
        }
        let is_needed = match next {
            Next::Read => false,
            // The pipeline goes on with the commands that were read ahead.
            Next::Again if session.streamed.is_none() => true,
            _ => session.cold_stops() > 0,
        };
        if !is_needed {
            session.fetched = WorkingSet::default();
        }
    }

    pub(super) fn keyspace(&self) -> Keyspace {
        Keyspace { db: self.session.db(), shards: self.server.shards() }
    }

    /// The disk reads needed by a resumed command.
    #[cold]
    pub(super) fn missing_of_resumed(&mut self) -> Missing {
        match self.session.resuming() {
            Some(waiter) => self.missing_of_command(&waiter.command.args()),
            None => Missing::default(),
        }
    }
}
