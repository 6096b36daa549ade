//! A table by database and key that every write consults. Unrelated keys seldom share a lock, and
//! most take none.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ferric_runtime::random::HashMap;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::sparse::Sparse;

const STRIPES: usize = 256;

/// The entries of one stripe, for each database that has any.
type Databases<V> = Vec<(u16, HashMap<Box<[u8]>, V>)>;

pub struct KeyTable<V> {
    stripes: Box<[Sparse<Databases<V>>]>,
    key_count: AtomicUsize,
}

impl<V> Default for KeyTable<V> {
    fn default() -> KeyTable<V> {
        let stripes = (0..STRIPES).map(|_| Sparse::default()).collect();
        KeyTable { stripes, key_count: AtomicUsize::new(0) }
    }
}

impl<V: Default> KeyTable<V> {
    #[inline]
    fn stripe(&self, key: &[u8]) -> &Sparse<Databases<V>> {
        &self.stripes[xxh3_64(key) as usize % STRIPES]
    }

    /// The number of entries.
    pub fn key_count(&self) -> usize {
        self.key_count.load(Relaxed)
    }

    /// Reads a key's entry, if it has one.
    pub fn get<R>(&self, db: u16, key: &[u8], read: impl FnOnce(&V) -> R) -> Option<R> {
        let databases = self.stripe(key).read()?;
        databases.iter().find(|(of, _)| *of == db)?.1.get(key).map(read)
    }

    /// Changes a key's entry, which is created if necessary.
    pub fn add(&self, db: u16, key: &[u8], change: impl FnOnce(&mut V)) {
        self.stripe(key).change(|databases| {
            let at = databases.iter().position(|(of, _)| *of == db).unwrap_or_else(|| {
                databases.push((db, HashMap::default()));
                databases.len() - 1
            });
            change(databases[at].1.entry(key.into()).or_insert_with(|| {
                self.key_count.fetch_add(1, Relaxed);
                V::default()
            }));
        });
    }

    /// Changes a key's entry, if it has one, and removes it unless `keep` returns true.
    pub fn retain(&self, db: u16, key: &[u8], keep: impl FnOnce(&mut V) -> bool) {
        self.stripe(key).change(|databases| {
            let Some(at) = databases.iter().position(|(of, _)| *of == db) else { return };
            let keys = &mut databases[at].1;
            match keys.get_mut(key).map(keep) {
                Some(false) if keys.len() == 1 => drop(databases.swap_remove(at)),
                Some(false) => drop(keys.remove(key)),
                Some(true) | None => return,
            }
            self.key_count.fetch_sub(1, Relaxed);
        });
    }

    /// Visits all entries, with one stripe locked at a time.
    pub fn for_each(&self, mut visit: impl FnMut(u16, &[u8], &V)) {
        for databases in self.stripes.iter().filter_map(|stripe| stripe.read()) {
            for (db, keys) in databases.iter() {
                keys.iter().for_each(|(key, entry)| visit(*db, key, entry));
            }
        }
    }

    /// Visits the entries whose keys exist before or after a flush or swap of their database; see
    /// `ferric_engine::Observer::rearranged`.
    pub(crate) fn for_each_rearranged(
        &self,
        after: &[Option<u16>],
        has_key: &dyn Fn(u16, &[u8]) -> bool,
        mut visit: impl FnMut(u16, &[u8], &V),
    ) {
        self.for_each(|db, key, entry| {
            let now = after.get(usize::from(db)).copied().flatten();
            if now != Some(db) && (has_key(db, key) || now.is_some_and(|now| has_key(now, key))) {
                visit(db, key, entry);
            }
        });
    }
}
