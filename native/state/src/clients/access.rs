//! Whether a connection may stay open. Commands are checked one by one, but a stream runs no
//! further command, and a token is presented only once.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::table::{CommandEntry, lookup_full};

use super::Client;
use crate::acl::DatabaseScope;
use crate::acl::password::Password;
use crate::pubsub::Topic;

/// What a login lasts no longer than. Empty for a password over RESP: as in Redis, that login
/// outlasts its password, so that passwords can be rotated.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Credential {
    pub token: Option<Arc<[u8]>>,
    /// The password itself, or the one to which the token is tied, if this node knows it.
    pub password: Option<Password>,
    /// Each request presents it again, as over HTTP.
    pub is_per_request: bool,
}

impl Client {
    /// The token whose end has to close the connection.
    pub fn token_in_use(&self) -> Option<Arc<[u8]>> {
        let credential = self.credential.lock();
        credential.token.clone().filter(|_| self.relies_on(&credential))
    }

    /// Whether the user's current rules end the login, or would refuse to open one of the
    /// connection's streams. Channels and the existence of a token are checked elsewhere.
    pub fn has_lost_access(&self, databases: u16) -> bool {
        let credential = self.credential.lock();
        let account = self.account.load();
        let user = account.user();
        let is_removed = |it: &Password| !user.passwords.contains(it);
        let is_invalid = !user.enabled || credential.password.as_ref().is_some_and(is_removed);
        let scope = DatabaseScope { selected: self.db.load(Relaxed), count: databases };
        account.is_closed()
            || is_invalid && self.relies_on(&credential)
            || self.streams().any(|entry| !user.may_open(entry, scope))
    }

    fn relies_on(&self, credential: &Credential) -> bool {
        if credential.is_per_request { self.is_waiting() } else { credential.token.is_some() }
    }

    /// The commands because of which the client gets output without asking again.
    fn streams(&self) -> impl Iterator<Item = &'static CommandEntry> {
        let has = |topic: Topic| self.subscriptions[topic as usize].load(Relaxed) > 0;
        let kinds = [
            ("monitor", self.monitor.load(Relaxed)),
            ("subscribe", has(Topic::Channel)),
            ("psubscribe", has(Topic::Pattern)),
            ("ssubscribe", has(Topic::Shard)),
            ("client|tracking", self.tracking.is_on()),
        ];
        let open = kinds.into_iter().filter(|(_, is_open)| *is_open);
        open.filter_map(|(name, _)| lookup_full(name.as_bytes()))
            .chain(self.transfer.get().copied())
    }
}
