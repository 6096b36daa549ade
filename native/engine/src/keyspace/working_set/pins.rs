//! The keys whose fetched data must stay in memory.

use std::collections::hash_map::Entry;

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;

use crate::base::sync::CachePadded;

const STRIPES: usize = 128;

/// A key as the index knows it: the generation of its key space, and its hash. That stays the same
/// while its record moves or becomes an object. A key that collides is merely kept as well.
pub(crate) type KeyId = (u32, u32);

/// What a working set keeps of a key. It is charged only for that, so a pin for the name must not
/// keep a value that somebody else loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pin {
    Name(KeyId),
    /// Its record or object, and its name.
    Value(KeyId),
}

impl Pin {
    fn key(self) -> KeyId {
        let (Pin::Name(key) | Pin::Value(key)) = self;
        key
    }
}

#[derive(Default)]
struct Counts {
    all: u32,
    values: u32,
}

/// How many working sets hold each key. No other lock is taken while one of these is held.
pub(crate) struct PinnedKeys(Box<[CachePadded<Stripe>]>);

type Stripe = Mutex<HashMap<KeyId, Counts>>;

impl Default for PinnedKeys {
    fn default() -> PinnedKeys {
        PinnedKeys((0..STRIPES).map(|_| CachePadded::default()).collect())
    }
}

impl PinnedKeys {
    fn stripe(&self, (_, hash): KeyId) -> &Stripe {
        &self.0[hash as usize % STRIPES]
    }

    pub(crate) fn keeps_name(&self, key: KeyId) -> bool {
        self.stripe(key).lock().contains_key(&key)
    }

    pub(crate) fn keeps_value(&self, key: KeyId) -> bool {
        self.stripe(key).lock().get(&key).is_some_and(|counts| counts.values > 0)
    }

    pub(crate) fn add(&self, pin: Pin) {
        let mut stripe = self.stripe(pin.key()).lock();
        let counts = stripe.entry(pin.key()).or_default();
        counts.all += 1;
        counts.values += u32::from(matches!(pin, Pin::Value(_)));
    }

    pub(crate) fn remove(&self, pin: Pin) {
        /// A table keeps this capacity after a command with many keys.
        const KEPT_CAPACITY: usize = 32;
        let mut stripe = self.stripe(pin.key()).lock();
        if let Entry::Occupied(mut counts) = stripe.entry(pin.key()) {
            counts.get_mut().all -= 1;
            counts.get_mut().values -= u32::from(matches!(pin, Pin::Value(_)));
            if counts.get().all == 0 {
                counts.remove();
            }
        }
        if stripe.is_empty() {
            stripe.shrink_to(KEPT_CAPACITY);
        }
    }
}
