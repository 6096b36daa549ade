//! What a translator remembers of the keys that deltas have changed. Any of it may be forgotten.

use ferric_engine::Object;
use ferric_runtime::random::HashKeys;
use indexmap::{Equivalent, IndexMap};

/// The memory of an entry, besides its name and value.
const ENTRY_BYTES: usize = 128;

/// A database and a key.
pub(super) type Name = (u16, Box<[u8]>);

/// Looks a [`Name`] up without copying it.
#[derive(Clone, Copy, Hash)]
pub(super) struct NameRef<'a>(pub u16, pub &'a [u8]);

impl NameRef<'_> {
    pub(super) fn owned(self) -> Name {
        (self.0, self.1.into())
    }
}

impl Equivalent<Name> for NameRef<'_> {
    fn equivalent(&self, name: &Name) -> bool {
        self.0 == name.0 && *self.1 == *name.1
    }
}

#[derive(Default)]
pub(super) struct Known {
    /// The key has no expiry on the replica.
    pub is_persistent: bool,
    /// The value at the translator's position, if a delta has needed it.
    pub value: Option<Box<dyn Object>>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Recent {
    keys: IndexMap<Name, Known, HashKeys>,
    pub bytes: usize,
    pub max_bytes: usize,
}

impl Recent {
    /// Calls `change` with what is known of a key, and then makes room by forgetting other keys.
    pub(super) fn update<R>(
        &mut self,
        name: NameRef<'_>,
        change: impl FnOnce(&mut Known) -> R,
    ) -> R {
        let at = self.keys.get_index_of(&name);
        let at = at.unwrap_or_else(|| self.keys.insert_full(name.owned(), Known::default()).0);
        let known = &mut self.keys[at];
        let result = change(known);
        let bytes =
            ENTRY_BYTES + name.1.len() + known.value.as_ref().map_or(0, |it| it.heap_bytes());
        self.bytes = self.bytes + bytes - std::mem::replace(&mut known.bytes, bytes);
        if self.bytes > self.max_bytes {
            self.keys.swap_indices(0, at);
            self.evict();
        }
        result
    }

    /// Forgets random keys but the first. A large value is slow to read again, so one may stay
    /// beyond the limit.
    fn evict(&mut self) {
        let mut spared = 0;
        let mut from = 1;
        while self.bytes - spared > self.max_bytes && self.keys.len() > from {
            let at = fastrand::usize(from..self.keys.len());
            if self.keys[0].bytes > self.max_bytes && spared == 0 {
                spared = self.keys[0].bytes;
            } else if self.keys[at].bytes > self.max_bytes && spared == 0 {
                spared = self.keys[at].bytes;
                self.keys.swap_indices(from, at);
                from += 1;
            } else {
                self.bytes -= self.keys.swap_remove_index(at).map_or(0, |(_, known)| known.bytes);
            }
        }
    }

    pub(super) fn forget(&mut self, name: NameRef<'_>) {
        if !self.keys.is_empty() {
            self.bytes -= self.keys.swap_remove(&name).map_or(0, |known| known.bytes);
        }
    }

    pub(super) fn clear(&mut self) {
        self.keys.clear();
        self.bytes = 0;
    }
}
