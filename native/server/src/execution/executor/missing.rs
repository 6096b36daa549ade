//! Collects the keys that a stopped command needs from disk.

use ferric_engine::Missing;
use ferric_resp::ArgSlices;

use super::batch::Batch;
use super::lookahead;
use crate::execution::cold::Keyspace;
use crate::node::context::Args;

impl Batch<'_> {
    /// The disk reads needed by the stopped command at the start of `input`, and by those after it.
    #[cold]
    pub(super) fn missing_of(&mut self, input: &[u8], slices: &mut ArgSlices) -> Missing {
        let limits = self.server.limits(self.session);
        let keyspace = self.keyspace();
        lookahead::note_keys(&mut self.access, keyspace, input, &limits, slices);
        self.take_missing()
    }

    /// The disk reads needed by one command.
    #[cold]
    pub(super) fn missing_of_command(&mut self, args: Args<'_>) -> Missing {
        let keyspace = self.keyspace();
        lookahead::note_command(&mut self.access, keyspace, args, usize::MAX);
        self.take_missing()
    }

    /// Takes the recorded disk reads, with the number of earlier stops: the command may need more
    /// data at once than fits in memory.
    pub(super) fn take_missing(&mut self) -> Missing {
        let mut missing = self.access.take_missing();
        missing.set_attempts(self.session.stopped_cold());
        missing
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
