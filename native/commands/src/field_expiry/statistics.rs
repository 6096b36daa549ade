//! Counts of expiring and expired hash fields, for INFO.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::Access;
use ferric_values::hash::Expiries;

use super::{FieldExpiry, MAX_HASHES, Name, Notes, has_field_expiry};
use crate::slot;

/// The number of registered hashes that one count looks up.
const MAX_SAMPLED_HASHES: usize = 256;

impl FieldExpiry {
    /// Whether any hash has had an expiring field since the start.
    pub fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// The number of expired fields that have been removed since the start.
    pub fn expired_fields(&self) -> u64 {
        self.expired_fields.load(Relaxed)
    }

    /// Counts the last fields of a hash that the engine has expired.
    #[cold]
    pub fn note_emptied(&self, database: u16, key: &[u8]) {
        let count = self.notes.lock().field_counts.remove(&(database, key.into()));
        self.expired_fields.fetch_add(count.unwrap_or(1) as u64, Relaxed);
    }

    pub(super) fn count_fields(&self, notes: &mut Notes, name: Name, expiries: Expiries) {
        self.expired_fields.fetch_add(expiries.removed as u64, Relaxed);
        if notes.field_counts.len() < MAX_HASHES || notes.field_counts.contains_key(&name) {
            notes.field_counts.insert(name, expiries.remaining);
        }
    }

    /// Drops the count of a hash, unless a write has registered it again.
    pub(super) fn forget_field_count(&self, name: &Name) {
        let mut notes = self.notes.lock();
        if !notes.times.contains_key(name) {
            notes.field_counts.remove(name);
        }
    }

    /// The number of hashes with expiring fields, by database. The registry does not hear of
    /// deletions, which would slow every write, so a sample of it is looked up.
    pub fn count_hashes(&self, access: &mut Access<'_>, shards: u16) -> BTreeMap<u16, usize> {
        let notes = self.notes.lock();
        let registered = notes.times.len();
        let sampled = registered.min(MAX_SAMPLED_HASHES);
        let names = notes.times.keys().take(sampled);
        let names: Vec<Name> =
            names.filter(|name| notes.field_counts.get(*name) != Some(&0)).cloned().collect();
        drop(notes);
        let mut counts = BTreeMap::new();
        let mut is_contended = false;
        for (database, name) in &names {
            let key = access.key(*database, slot::shard_of(name, shards), name);
            // Statistics wait neither for the disk nor for a script, and trust the registry then.
            let exists = is_contended
                || match access.value_info(&key) {
                    Ok(found) => found.is_some_and(|it| has_field_expiry(it.meta)),
                    Err(error) => {
                        is_contended = !matches!(error, ferric_engine::ReadError::Cold);
                        drop(access.take_missing());
                        true
                    }
                };
            *counts.entry(*database).or_default() += usize::from(exists);
        }
        counts.values_mut().for_each(|count| *count = *count * registered / sampled);
        counts
    }
}
