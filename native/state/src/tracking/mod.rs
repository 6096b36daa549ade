//! Client-side caching: tracks which clients may have cached which keys.
//!
//! A tracking client is registered under the keys of each read command before the command reads
//! them. A writer notifies the registered clients, and ends their registrations, before it unlocks
//! its keys. The client's own command takes its pending messages when it has locked its keys, and
//! then registers again. So a reply follows the invalidations of all changes that it shows, and
//! precedes those of later ones. Forwarded commands need [more](round).

mod message;
pub mod mode;
mod prefixes;
pub mod round;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferric_runtime::random::HashKeys;
use ferric_runtime::sync::{Mutex, RwLock};
use indexmap::IndexMap;

use crate::base::clock::steady_ms;
use crate::clients::output_limits::OutputLimit;
use crate::clients::{Client, Clients};
use crate::config::Config;
use crate::forward::mesh::{Interest, Mesh};
use crate::uncommitted::Hold;
use message::{Stale, push, redirection_broken};
use prefixes::Prefixes;

pub use mode::{Mode, Options};

/// The number of independently locked partitions of the table.
const PARTS: usize = 16;

/// Clients by key.
type Part = IndexMap<Box<[u8]>, BTreeSet<u64>, HashKeys>;

/// The memory of a client's prefix, apart from the two copies of its text.
const PREFIX_OVERHEAD_BYTES: usize = 96;

/// The table of tracking clients by key and by prefix.
#[derive(Default)]
pub struct Tracking {
    clients: Arc<Clients>,
    /// The number of tracking clients; at 0, changes cost nothing.
    active: AtomicUsize,
    parts: [Mutex<Part>; PARTS],
    random: HashKeys,
    keys: AtomicUsize,
    items: AtomicUsize,
    /// Clients that are notified of all keys with a prefix, whether or not they have read them.
    prefixes: RwLock<Prefixes>,
    /// Other nodes keep their clients' keys themselves, and receive all changes.
    mesh: Arc<Mesh>,
}

/// A key that was changed.
#[derive(Clone, Copy, Debug)]
pub struct Written<'a> {
    /// The key's name.
    pub key: &'a [u8],
    /// Its database, which a leader of release 0.4.0 or earlier does not send.
    pub db: Option<u16>,
    /// The client that changed the key, if any.
    pub by: Option<u64>,
    /// That client first read the key after the change, in the same transaction, so its cached
    /// value is current.
    pub known: bool,
}

/// When and under which limit messages are sent.
#[derive(Clone, Copy)]
pub struct Sending<'a> {
    /// The output limit of each client.
    pub limit: OutputLimit,
    /// The time by [`steady_ms`].
    pub now_ms: u64,
    /// The commit that the messages wait for.
    pub hold: Option<Hold<'a>>,
}

impl Sending<'_> {
    /// Sends immediately, under the configured limit.
    pub fn now(config: &Config) -> Sending<'static> {
        Sending { limit: config.output_limits().pubsub(), now_ms: steady_ms(), hold: None }
    }
}

/// The tracking statistics for INFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrackingStats {
    /// Clients that track.
    pub clients: usize,
    /// Keys with clients.
    pub keys: usize,
    /// The total number of registrations under all keys.
    pub items: usize,
    /// Prefixes with clients.
    pub prefixes: usize,
}

impl Tracking {
    /// Creates an empty table for these clients.
    pub fn new(clients: &Arc<Clients>, mesh: &Arc<Mesh>) -> Tracking {
        Tracking { clients: Arc::clone(clients), mesh: Arc::clone(mesh), ..Tracking::default() }
    }

    /// Whether changes matter to this node's clients or to another's.
    #[inline]
    pub fn is_wanted(&self) -> bool {
        self.is_active() || self.mesh.len(Interest::Tracking) > 0
    }

    /// Whether any client tracks, or has registrations left over. Those must still end on a change:
    /// a client that tracks again must not be notified of earlier changes.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.active.load(Ordering::Acquire) > 0 || self.keys.load(Ordering::Acquire) > 0
    }

    /// Removes leftover registrations once no client tracks. Called periodically in the background,
    /// so that changes cost nothing after that.
    pub fn tidy(&self) {
        for part in &self.parts {
            if self.keys.load(Ordering::Acquire) == 0 {
                return;
            }
            let mut part = part.lock();
            // A client that begins to track after this check has no key in this partition yet.
            if self.active.load(Ordering::Acquire) > 0 {
                return;
            }
            let gone = std::mem::take(&mut *part);
            drop(part);
            gone.values().for_each(|clients| self.count_out(clients));
        }
    }

    /// The current statistics.
    pub fn statistics(&self) -> TrackingStats {
        let count = |counter: &AtomicUsize| counter.load(Ordering::Acquire);
        let prefixes = self.prefixes.read().len();
        TrackingStats {
            clients: count(&self.active),
            keys: count(&self.keys),
            items: count(&self.items),
            prefixes,
        }
    }

    fn part(&self, key: &[u8]) -> &Mutex<Part> {
        &self.parts[self.random.hash_one(key) as usize % PARTS]
    }

    /// Whether any client must be notified of changes to this key. Called under the lock of its
    /// shard.
    #[inline]
    pub fn concerns(&self, key: &[u8]) -> bool {
        self.mesh.len(Interest::Tracking) > 0
            || self.is_active()
                && (self.part(key).lock().contains_key(key)
                    || self.prefixes.read().of(key).next().is_some())
    }

    /// Registers a client that is about to read this key. False if it was registered already.
    pub fn register(&self, client: u64, key: &[u8]) -> bool {
        let mut part = self.part(key).lock();
        let is_new = match part.get_mut(key) {
            Some(clients) => clients.insert(client),
            None => {
                part.insert(key.into(), BTreeSet::from([client]));
                self.keys.fetch_add(1, Ordering::AcqRel);
                true
            }
        };
        self.items.fetch_add(usize::from(is_new), Ordering::AcqRel);
        is_new
    }

    /// Ends the registrations under this key, except that of a writer that knows the change.
    /// Returns their clients.
    fn take(&self, Written { key, by, known, .. }: Written<'_>) -> BTreeSet<u64> {
        let mut part = self.part(key).lock();
        let Some(clients) = part.get_mut(key) else { return BTreeSet::new() };
        if let Some(writer) = by.filter(|writer| known && clients.remove(writer)) {
            let others = std::mem::replace(clients, BTreeSet::from([writer]));
            self.items.fetch_sub(others.len(), Ordering::AcqRel);
            return others;
        }
        let clients = part.swap_remove(key).unwrap_or_default();
        self.count_out(&clients);
        clients
    }

    /// Updates the counters after a key with these clients has left the table.
    fn count_out(&self, clients: &BTreeSet<u64>) {
        self.keys.fetch_sub(1, Ordering::AcqRel);
        self.items.fetch_sub(clients.len(), Ordering::AcqRel);
    }

    /// Sends invalidations for these keys to the affected clients.
    pub fn invalidate(&self, written: &[Written<'_>], sending: Sending<'_>) {
        self.mesh.invalidate(written, sending.hold);
        self.invalidate_here(written, sending);
    }

    /// Like `invalidate`, for this node's clients only.
    pub fn invalidate_here(&self, written: &[Written<'_>], sending: Sending<'_>) {
        if !self.is_active() || written.is_empty() {
            return;
        }
        for change in written {
            for id in self.take(*change) {
                let Some(client) = self.clients.get(id) else { continue };
                let mode = client.tracking();
                // A client that has switched to BCAST meanwhile is notified through its prefixes.
                if mode.is_on()
                    && !mode.is_broadcast()
                    && !(mode.is_no_loop() && change.by == Some(id))
                {
                    self.send(&client, Stale::Keys(&[change.key]), change.by == Some(id), sending);
                }
            }
        }
        self.broadcast(written, sending);
    }

    /// Notifies the clients with prefixes: one message for each prefix.
    fn broadcast(&self, written: &[Written<'_>], sending: Sending<'_>) {
        let prefixes = self.prefixes.read();
        let mut affected = BTreeMap::new();
        for change in written {
            for (prefix, clients) in prefixes.of(change.key) {
                let (_, matching) = affected.entry(prefix).or_insert((clients, BTreeMap::new()));
                // The last writer of a key counts.
                matching.insert((change.key, change.db), change.by);
            }
        }
        for (clients, matching) in affected.into_values() {
            for (id, client) in clients {
                let own = |by: Option<u64>| client.tracking().is_no_loop() && by == Some(*id);
                let is_visible = |db| client.observes_database("client|tracking", db);
                let wanted =
                    matching.iter().filter(|((_, db), by)| !own(**by) && db.is_none_or(is_visible));
                let mut keys: Vec<&[u8]> = wanted.map(|((key, _), _)| *key).collect();
                keys.dedup();
                if !keys.is_empty() {
                    let is_own = matching.values().all(|by| *by == Some(*id));
                    self.send(client, Stale::Keys(&keys), is_own, sending);
                }
            }
        }
    }

    /// Notifies all tracking clients that any key may have changed.
    pub fn invalidate_all(&self, sending: Sending<'_>) {
        self.mesh.invalidate_all(sending.hold);
        self.invalidate_all_here(sending);
    }

    /// Like `invalidate_all`, for this node's clients only.
    pub fn invalidate_all_here(&self, sending: Sending<'_>) {
        if !self.is_active() {
            return;
        }
        for part in &self.parts {
            let gone = std::mem::take(&mut *part.lock());
            gone.values().for_each(|clients| self.count_out(clients));
        }
        // Notify last, so that a registration made after the message is not dropped.
        for client in self.clients.list().iter().filter(|client| client.tracking().is_on()) {
            self.send(client, Stale::All, false, sending);
        }
    }

    /// Whether there are more than `max_keys` keys (0: any number).
    #[inline]
    pub fn is_over(&self, max_keys: usize) -> bool {
        max_keys > 0 && self.keys.load(Ordering::Acquire) > max_keys
    }

    /// Evicts keys until there are at most `max_keys` (0: no limit). Their clients are notified as
    /// if the keys had changed.
    pub fn shrink(&self, max_keys: usize, sending: Sending<'_>) {
        let mut rng_state = sending.now_ms;
        while self.is_over(max_keys) {
            rng_state = self.random.hash_one(rng_state);
            // Take from the first non-empty partition, starting at a random one.
            let parts = (0..PARTS).map(|step| &self.parts[(rng_state as usize + step) % PARTS]);
            let taken = parts.filter_map(|part| {
                let mut part = part.lock();
                let at = (rng_state >> 32) as usize % part.len().max(1);
                part.swap_remove_index(at)
            });
            let Some((key, clients)) = { taken }.next() else { return };
            self.count_out(&clients);
            for client in clients.into_iter().filter_map(|id| self.clients.get(id)) {
                if client.tracking().is_on() && !client.tracking().is_broadcast() {
                    self.send(&client, Stale::Keys(&[&key]), false, sending);
                }
            }
        }
    }

    /// Sends a message to the client, or to its redirection target. `is_own` if it has made the change.
    fn send(&self, client: &Arc<Client>, stale: Stale<'_>, is_own: bool, sending: Sending<'_>) {
        if !client.tracking().round.admit(stale, is_own) {
            return;
        }
        let Sending { limit, now_ms, hold } = sending;
        let redirect = client.tracking().redirect();
        let target = if redirect == 0 { None } else { self.clients.get(redirect) };
        let target = target.filter(|target| !target.is_killed());
        if redirect != 0 && target.is_none() {
            client.tracking().set_broken();
            if client.is_resp3() {
                client.deliver(&redirection_broken(redirect), hold, limit, || now_ms);
            }
            return;
        }
        let target = target.as_ref().unwrap_or(client);
        // Without pushes, only a subscriber expects messages, and not from itself.
        if target.is_resp3() || redirect != 0 && target.is_subscriber() {
            target.deliver(&push(stale, target.is_resp3()), hold, limit, || now_ms);
        }
    }
}

/// A guard that keeps tracking enabled for a client, until dropped.
pub struct TrackingGuard {
    tracking: Arc<Tracking>,
    client: Arc<Client>,
    prefixes: Mutex<BTreeSet<Box<[u8]>>>,
    /// Memory of the client's prefixes, in bytes.
    bytes: AtomicUsize,
}

impl TrackingGuard {
    /// Activates the checks for changed keys.
    pub fn new(tracking: &Arc<Tracking>, client: &Arc<Client>) -> TrackingGuard {
        tracking.active.fetch_add(1, Ordering::AcqRel);
        tracking.mesh.note(Interest::Tracking, b"", 1);
        TrackingGuard {
            tracking: Arc::clone(tracking),
            client: Arc::clone(client),
            prefixes: Mutex::default(),
            bytes: AtomicUsize::new(0),
        }
    }

    /// Turns tracking on for the client, with these options and additional prefixes.
    pub fn begin(&self, options: Options, prefixes: &[&[u8]]) {
        let mut all = self.tracking.prefixes.write();
        let mut own = self.prefixes.lock();
        for &prefix in prefixes {
            if own.insert(prefix.into()) {
                all.add(prefix, &self.client);
                self.bytes.fetch_add(2 * prefix.len() + PREFIX_OVERHEAD_BYTES, Ordering::Relaxed);
            }
        }
        self.client.tracking().set(options);
    }

    /// Memory of the client's prefixes, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The client's prefixes.
    pub fn prefixes(&self) -> Vec<Box<[u8]>> {
        self.prefixes.lock().iter().cloned().collect()
    }
}

impl Drop for TrackingGuard {
    fn drop(&mut self) {
        if self.client.tracking().is_broadcast() {
            let mut all = self.tracking.prefixes.write();
            self.prefixes.lock().iter().for_each(|prefix| all.remove(prefix, self.client.id));
        }
        self.client.tracking().set_off();
        self.tracking.active.fetch_sub(1, Ordering::AcqRel);
        self.tracking.mesh.note(Interest::Tracking, b"", -1);
    }
}
