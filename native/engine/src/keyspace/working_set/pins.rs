//! The keys whose fetched data must stay in memory.

use std::collections::hash_map::Entry;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::base::sync::CachePadded;

const STRIPES: usize = 128;

/// A key as the index knows it: the generation of its key space, and its hash. That stays the same
/// while its record moves or becomes an object. A key that collides is merely kept as well.
pub(crate) type KeyId = (u32, u32);

/// How many working sets hold each key. No other lock is taken while one of these is held.
pub(crate) struct PinnedKeys(Box<[CachePadded<Stripe>]>);

type Stripe = Mutex<HashMap<KeyId, u32>>;

impl Default for PinnedKeys {
    fn default() -> PinnedKeys {
        PinnedKeys((0..STRIPES).map(|_| CachePadded::default()).collect())
    }
}

impl PinnedKeys {
    fn stripe(&self, (_, hash): KeyId) -> &Stripe {
        &self.0[hash as usize % STRIPES]
    }

    pub(crate) fn contains(&self, key: KeyId) -> bool {
        self.stripe(key).lock().contains_key(&key)
    }

    pub(crate) fn add(&self, key: KeyId) {
        *self.stripe(key).lock().entry(key).or_default() += 1;
    }

    pub(crate) fn remove(&self, key: KeyId) {
        /// A table keeps this capacity after a command with many keys.
        const KEPT_CAPACITY: usize = 32;
        let mut counts = self.stripe(key).lock();
        if let Entry::Occupied(mut count) = counts.entry(key) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        if counts.is_empty() {
            counts.shrink_to(KEPT_CAPACITY);
        }
    }
}
