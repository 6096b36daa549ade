//! Registering clients under the keys that commands read for them.

use ferric_commands::Args;
use ferric_commands::notifications::Events;
use ferric_commands::table::{CommandEntry, Flag, Trait, keys_of};

use crate::node::server::Server;
use crate::state::clients::Client;
use crate::state::tracking::Sending;

impl Server {
    /// Registers a tracking client under the keys that a command is about to read. `transaction` is
    /// the event list of the enclosing transaction, if any, which records the changes that the
    /// client knows.
    pub fn track(
        &self,
        client: &Client,
        entry: &CommandEntry,
        args: Args<'_>,
        transaction: Option<&Events<'_>>,
    ) {
        // A script registers its keys once it reads.
        let reads = entry.has(Flag::Readonly) && !entry.is(Trait::RunsScript);
        let registers = reads && client.tracking().registers();
        if !registers && transaction.is_none() {
            return;
        }
        for key in keys_of(entry, args).unwrap_or_default() {
            let key = args[key.position];
            let is_new = registers && self.tracking().register(client.id, key);
            if let Some(events) = transaction {
                events.note_known(key, is_new, entry.has(Flag::Write));
            }
        }
        self.limit_tracking();
    }

    /// [`Server::track`] for a command in a forwarded script. The client's own node has registered
    /// only the `declared` keys.
    #[cold]
    pub(crate) fn track_on_entry_node(
        &self,
        client: u64,
        entry: &CommandEntry,
        args: Args<'_>,
        declared: Args<'_>,
    ) {
        /// With more declared keys, registering one again costs less than searching for it.
        const MAX_COMPARED_KEYS: usize = 64;
        if !entry.has(Flag::Readonly) {
            return;
        }
        for key in keys_of(entry, args).unwrap_or_default() {
            let key = args[key.position];
            if !declared.iter().take(MAX_COMPARED_KEYS).any(|it| *it == key)
                && let Some(own) = self.node.mesh.track(self.node_name(), client, key)
            {
                self.tracking().register(own, key);
                self.limit_tracking();
            }
        }
    }

    /// Registers all keys of a script.
    pub(crate) fn register_all(&self, client: &Client, keys: Args<'_>, transaction: &Events<'_>) {
        if client.tracking().registers() {
            for key in keys {
                let is_new = self.tracking().register(client.id, key);
                transaction.note_known(key, is_new, false);
            }
            self.limit_tracking();
        }
    }

    /// Keeps the table to `tracking-table-max-keys`.
    pub fn limit_tracking(&self) {
        let max_keys = self.config().max_tracked();
        if self.tracking().is_over(max_keys) {
            self.tracking().shrink(max_keys, Sending::now(self.config()));
        }
    }
}
