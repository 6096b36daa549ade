//! WATCH: the registry of watched keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use ferric_commands::Args;
use ferric_engine::Change;
use ferric_runtime::random::HashSet;
use ferric_runtime::sync::RwLock;

use super::listings::Listing;
use super::turns::{Request, Turn, Turns};
use crate::base::job::Job;
use crate::base::key_table::KeyTable;

/// A client with more listings than this watches all keys instead, which costs writers less.
const MAX_LISTINGS: usize = 32;

/// The registry's state for a client that watches keys.
struct Watcher {
    changed: AtomicBool,
    /// Deleting a key counts as a change even if it is missing. The embedded API watches a missing
    /// key while it computes its value, which such a deletion invalidates.
    strict: bool,
}

/// All keys that clients watch. The engine reports every change under the lock of the key's shard,
/// so a caller that holds that lock knows whether a key has changed since it was watched.
#[derive(Default)]
pub struct Watches {
    /// The number of entries; at 0, the common case, changes cost nothing.
    active: AtomicUsize,
    watchers: KeyTable<Vec<Arc<Watcher>>>,
    listings: RwLock<Vec<(Listing, Arc<Watcher>)>>,
    listing_count: AtomicUsize,
    pub turns: Turns,
}

/// The keys that one client watches, until this is dropped.
pub struct Watch {
    registry: Arc<Watches>,
    watcher: Arc<Watcher>,
    keys: Vec<WatchedKey>,
    known: HashSet<(u16, Arc<[u8]>)>,
    listings: Vec<Listing>,
    /// When the first of the watched values expires.
    expiry_ms: u64,
    turn: Option<Turn>,
    bytes: usize,
}

struct WatchedKey {
    db: u16,
    name: Arc<[u8]>,
}

impl Watch {
    /// Creates an empty watch.
    pub fn new(registry: &Arc<Watches>, strict: bool) -> Watch {
        Watch {
            registry: Arc::clone(registry),
            watcher: Arc::new(Watcher { changed: AtomicBool::new(false), strict }),
            keys: Vec::new(),
            known: HashSet::default(),
            listings: Vec::new(),
            expiry_ms: u64::MAX,
            turn: None,
            bytes: 0,
        }
    }

    /// Watches a key from now on.
    pub fn add(&mut self, db: u16, name: &[u8]) {
        if !self.known.contains(&(db, name.into())) {
            self.add_another(db, name);
        }
    }

    /// Like `add`, for a key that is not watched yet.
    pub fn add_another(&mut self, db: u16, name: &[u8]) {
        self.registry.add(db, name, &self.watcher);
        let shared: Arc<[u8]> = name.into();
        self.known.insert((db, Arc::clone(&shared)));
        self.keys.push(WatchedKey { db, name: shared });
        // Each name is here and in the registry.
        self.bytes += 2 * name.len() + 4 * size_of::<WatchedKey>();
    }

    /// Watches the result of a listing from now on. Its transaction has to lock all shards.
    pub fn add_listing(&mut self, mut listing: Listing) {
        if self.listings.len() >= MAX_LISTINGS && !self.listings.contains(&listing) {
            listing = Listing::of_everything(listing.db);
        }
        if !self.listings.contains(&listing) {
            self.registry.listings.write().push((listing.clone(), Arc::clone(&self.watcher)));
            self.registry.listing_count.fetch_add(1, Ordering::AcqRel);
            self.registry.active.fetch_add(1, Ordering::AcqRel);
            self.listings.push(listing);
        }
    }

    /// Memory of the keys, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Notes when the value of a watched key expires, in Unix milliseconds; 0 for never.
    pub fn note_expiry(&mut self, expiry_ms: u64) {
        if expiry_ms != 0 {
            self.expiry_ms = self.expiry_ms.min(expiry_ms);
        }
    }

    /// Identifies its claim to a turn.
    pub fn ticket(&self) -> Option<u64> {
        self.turn.as_ref().map(|turn| turn.ticket)
    }

    /// Queues for a turn on these keys. Returns the job to wait for, if there is one.
    pub fn take_turn(&mut self, db: u16, keys: Args<'_>, request: Request) -> Option<Job> {
        let turns = &self.registry.turns;
        match &self.turn {
            None if request.length_ms > 0 => self.turn = Some(turns.claim(db, keys, request)),
            None if turns.is_taken(db, keys, None) => {
                // What it has read would be outdated when its turn begins.
                if keys.iter().any(|key| self.known.contains(&(db, (*key).into()))) {
                    mark([&self.watcher]);
                } else {
                    self.turn = Some(turns.claim(db, keys, request));
                }
            }
            // Waiting for a second turn could deadlock, so it starts again and claims all its keys.
            Some(own)
                if own.begun.outcome().is_some() && turns.is_taken(db, keys, Some(own.ticket)) =>
            {
                mark([&self.watcher]);
            }
            _ => {}
        }
        self.turn.as_ref().map(|turn| turn.begun.clone()).filter(|job| job.outcome().is_none())
    }

    /// Whether a key has changed or expired. The caller must hold the locks of [`Watch::keys`].
    pub fn is_broken(&self, now_ms: u64) -> bool {
        self.watcher.changed.load(Ordering::Acquire) || now_ms > self.expiry_ms
    }

    /// The keys, with their databases.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = (u16, &[u8])> {
        self.keys.iter().map(|key| (key.db, &*key.name))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.keys.iter().for_each(|key| self.registry.remove(key.db, &key.name, &self.watcher));
        if !self.listings.is_empty() {
            self.registry.listings.write().retain(|(_, it)| !Arc::ptr_eq(it, &self.watcher));
            self.registry.listing_count.fetch_sub(self.listings.len(), Ordering::AcqRel);
            self.registry.active.fetch_sub(self.listings.len(), Ordering::AcqRel);
        }
        self.turn.iter().for_each(|turn| self.registry.turns.leave(turn.ticket));
    }
}

impl Watches {
    fn add(&self, db: u16, name: &[u8], flag: &Arc<Watcher>) {
        self.watchers.add(db, name, |watchers| watchers.push(Arc::clone(flag)));
        self.active.fetch_add(1, Ordering::AcqRel);
    }

    fn remove(&self, db: u16, name: &[u8], flag: &Arc<Watcher>) {
        self.watchers.retain(db, name, |watchers| {
            watchers.retain(|other| !Arc::ptr_eq(other, flag));
            !watchers.is_empty()
        });
        self.active.fetch_sub(1, Ordering::AcqRel);
    }
}

fn mark<'w>(watchers: impl IntoIterator<Item = &'w Arc<Watcher>>) {
    watchers.into_iter().for_each(|watcher| watcher.changed.store(true, Ordering::Release));
}

impl Watches {
    /// A key of this database has been changed.
    #[inline]
    pub fn changed(&self, space: u16, key: &[u8], change: Change) {
        if self.active.load(Ordering::Acquire) > 0 {
            self.watchers.get(space, key, |watchers| mark(watchers));
            self.break_listings(|listing| listing.is_changed_by(space, key, change));
        }
    }

    fn break_listings(&self, is_changed: impl Fn(&Listing) -> bool) {
        if self.listing_count.load(Ordering::Acquire) > 0 {
            let listings = self.listings.read();
            mark(listings.iter().filter(|(listing, _)| is_changed(listing)).map(|(_, it)| it));
        }
    }

    /// Any key may have been changed.
    pub fn break_all(&self) {
        self.watchers.for_each(|_, _, watchers| mark(watchers));
        self.break_listings(|_| true);
    }

    /// The number of different keys that are watched.
    pub fn key_count(&self) -> usize {
        self.watchers.key_count()
    }

    /// Whether any key is watched.
    #[inline]
    pub fn are_any(&self) -> bool {
        self.active.load(Ordering::Acquire) > 0
    }

    /// Whether [`Watches::before_command`] acts on this command.
    pub fn looks_at(name: &str) -> bool {
        matches!(name, "del" | "unlink" | "getdel" | "flushdb" | "flushall")
    }

    /// Breaks the strict watches on the keys that a command is about to delete. The client's `own`
    /// is spared, because its EXEC may have to run again.
    #[cold]
    pub fn before_command(&self, db: u16, name: &str, args: Args<'_>, own: Option<&Watch>) {
        if !Watches::looks_at(name) {
            return;
        }
        let applies = |watcher: &&Arc<Watcher>| {
            watcher.strict && !own.is_some_and(|own| Arc::ptr_eq(&own.watcher, watcher))
        };
        if name.starts_with("flush") {
            return self.watchers.for_each(|of, _, watchers| {
                if name == "flushall" || of == db {
                    mark(watchers.iter().filter(applies));
                }
            });
        }
        for key in &args[1..] {
            self.watchers.get(db, key, |watchers| mark(watchers.iter().filter(applies)));
        }
    }

    /// Called when databases are flushed or swapped; see `ferric_engine::Observer`. As in Redis, a
    /// key counts as changed if it exists before or afterwards.
    pub fn rearranged(&self, after: &[Option<u16>], has_key: &dyn Fn(u16, &[u8]) -> bool) {
        self.watchers.for_each_rearranged(after, has_key, |_, _, watchers| mark(watchers));
        self.break_listings(|it| {
            after.get(usize::from(it.db)).is_some_and(|to| *to != Some(it.db))
        });
    }
}
