//! The followers' replication progress, for clients that query it or wait for it.

use parking_lot::Mutex;

/// A follower that is in contact with this leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its address for clients, `host:port`.
    pub address: String,
    /// See [`crate::Settings::announced`].
    pub announced: String,
    /// The log position up to which it has synced.
    pub synced: u64,
    /// Milliseconds since its last message.
    pub idle_ms: u64,
}

/// Called with the replicas until it returns true. It must not block or call the node.
pub type ReplicaWatcher = Box<dyn FnMut(&[Replica]) -> bool + Send>;

#[derive(Default)]
struct State {
    replicas: Vec<Replica>,
    /// Milliseconds since the last message of each connected follower, however long ago that was.
    idle_ms: Vec<u64>,
    /// At most one for each waiting client, and for each that has given up since the last tick.
    watchers: Vec<ReplicaWatcher>,
}

#[derive(Default)]
pub(crate) struct Replicas(Mutex<State>);

impl Replicas {
    pub(crate) fn get(&self) -> Vec<Replica> {
        self.0.lock().replicas.clone()
    }

    pub(crate) fn count_within(&self, max_idle_ms: u64) -> usize {
        self.0.lock().idle_ms.iter().filter(|idle_ms| **idle_ms <= max_idle_ms).count()
    }

    pub(crate) fn publish(&self, replicas: Vec<Replica>, idle_ms: impl Iterator<Item = u64>) {
        let mut state = self.0.lock();
        state.idle_ms.clear();
        state.idle_ms.extend(idle_ms);
        state.watchers.retain_mut(|watcher| !watcher(&replicas));
        state.replicas = replicas;
    }

    pub(crate) fn watch(&self, mut watcher: ReplicaWatcher) {
        let mut state = self.0.lock();
        if !watcher(&state.replicas) {
            state.watchers.push(watcher);
        }
    }
}
