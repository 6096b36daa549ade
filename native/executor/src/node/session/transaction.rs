//! A session's queued commands and watched keys, and the changes that a rollback undoes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Access;
use ferric_resp::Protocol;

use super::Session;
use crate::base::seeds::Seeds;
use crate::state::clients::Transport;
use crate::state::forward::wire::RemoteWatch;
use crate::state::scripts::{Libraries, Scripts};
use crate::state::transactions::Multi;
use crate::state::transactions::watches::{Watch, Watches};

/// See [`Session::checkpoint`].
#[derive(Clone, Copy)]
pub struct Checkpoint {
    db: u16,
    protocol: Protocol,
    seeds: Seeds,
}

impl Session {
    /// The function libraries as the open transaction has changed them; `None` if it has not.
    pub(crate) fn changed_libraries(&self) -> Option<&Arc<Libraries>> {
        self.libraries.as_ref()
    }

    /// Records the open transaction's change of the function libraries.
    pub(crate) fn change_libraries(&mut self, libraries: Arc<Libraries>) {
        self.libraries = Some(libraries);
    }

    /// Commits the transaction's libraries, which become visible to other clients, and its
    /// subscriptions.
    pub fn commit(&mut self, scripts: &Scripts, access: &Access<'_>) {
        self.catalog_undo = None;
        if let Some(events) = &mut self.audit {
            events.commit();
        }
        if let Some(libraries) = self.libraries.take() {
            scripts.install(libraries, access.depends_on());
        }
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.commit();
        }
    }

    /// Rolls back the transaction's libraries and subscriptions.
    pub fn roll_back(&mut self) {
        self.libraries = None;
        self.previewed_at_us = None;
        self.catalog_undo = None;
        self.running.monitor_lines.clear();
        if let Some(events) = &mut self.audit {
            events.roll_back();
        }
        if let Some(subscriptions) = &mut self.subscriptions {
            subscriptions.roll_back();
        }
    }

    /// The open MULTI transaction.
    pub fn multi(&self) -> Option<&Multi> {
        self.multi.as_ref()
    }

    pub(crate) fn multi_mut(&mut self) -> Option<&mut Multi> {
        self.multi.as_mut()
    }

    /// Sets or clears the open transaction.
    pub fn set_multi(&mut self, multi: Option<Multi>) {
        self.multi = multi;
        self.note_multi();
    }

    /// Takes the transaction in order to run it.
    pub fn take_multi(&mut self) -> Option<Multi> {
        self.multi.take()
    }

    /// Ends the transaction and unwatches all keys.
    pub fn leave_multi(&mut self) {
        self.set_multi(None);
        self.unwatch();
    }

    /// Publishes the number and size of the queued commands, for CLIENT LIST.
    pub(crate) fn note_multi(&self) {
        let (len, bytes) = match &self.multi {
            Some(multi) => (multi.len() as i64, multi.bytes()),
            None => (-1, 0),
        };
        self.client.multi.store(len, Relaxed);
        self.client.multi_bytes.store(bytes, Relaxed);
    }

    /// The watch for the next transaction, created on first use.
    pub fn watch(&mut self, registry: &Arc<Watches>) -> &mut Watch {
        let strict = self.client.peer.transport == Transport::Embedded;
        self.watch.get_or_insert_with(|| Watch::new(registry, strict))
    }

    /// The watch, if the client watches any keys.
    pub fn watching(&self) -> Option<&Watch> {
        self.watch.as_ref()
    }

    /// Unwatches all keys.
    pub fn unwatch(&mut self) {
        self.watch = None;
        self.previews = None;
        self.client.set_watched_keys(0);
        self.forward.unwatch();
    }

    /// The watched keys, with their databases.
    pub fn watched_keys(&self) -> impl Iterator<Item = (u16, &[u8])> {
        self.watch.iter().flat_map(Watch::keys)
    }

    /// Whether the transaction must abort. The caller holds the locks of the watched keys.
    pub fn is_watch_broken(&self, now_ms: u64) -> bool {
        self.forward.watch == RemoteWatch::Lost
            || self.watch.as_ref().is_some_and(|watch| watch.is_broken(now_ms))
    }

    /// Saves the session state that a transaction's commands may change, and that its rerun must
    /// start from.
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint { db: self.db, protocol: self.protocol, seeds: self.seeds }
    }

    /// Restores the state saved by `checkpoint`.
    pub fn restore_checkpoint(&mut self, before: Checkpoint) {
        self.select(before.db);
        self.set_protocol(before.protocol);
        self.seeds = before.seeds;
        self.roll_back();
    }
}
