//! The clients that are notified of all keys with a prefix.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::clients::Client;

/// Clients by ID.
pub(super) type Listeners = BTreeMap<u64, Arc<Client>>;

/// Clients by prefix.
#[derive(Default)]
pub(super) struct Prefixes {
    listeners: BTreeMap<Box<[u8]>, Listeners>,
    /// The number of prefixes of each length. A key is looked up once for each length, so that a
    /// write is not compared with every prefix.
    lengths: BTreeMap<usize, usize>,
}

impl Prefixes {
    pub(super) fn len(&self) -> usize {
        self.listeners.len()
    }

    pub(super) fn add(&mut self, prefix: &[u8], client: &Arc<Client>) {
        let listeners = self.listeners.entry(prefix.into()).or_default();
        if listeners.is_empty() {
            *self.lengths.entry(prefix.len()).or_default() += 1;
        }
        listeners.insert(client.id, Arc::clone(client));
    }

    pub(super) fn remove(&mut self, prefix: &[u8], client: u64) {
        let Some(listeners) = self.listeners.get_mut(prefix) else { return };
        listeners.remove(&client);
        if !listeners.is_empty() {
            return;
        }
        self.listeners.remove(prefix);
        match self.lengths.get_mut(&prefix.len()) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.lengths.remove(&prefix.len()),
        }
    }

    /// The prefixes of a key that have clients, with those.
    pub(super) fn of<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a Listeners)> {
        let prefixes = self.lengths.keys().map_while(|&len| key.get(..len));
        prefixes.filter_map(|prefix| Some((prefix, self.listeners.get(prefix)?)))
    }
}
