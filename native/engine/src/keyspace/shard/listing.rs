//! Remembers how recent writes have changed the list of keys, so that the list can also be given as
//! it is on disk.

use crate::format::meta::Meta;

/// The list is not pruned while it is shorter than this.
const MIN_CAPACITY: usize = 64;

/// What a scan shows of a key: its type, and until when it exists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Listed {
    pub kind: u8,
    /// Unix milliseconds; 0 = for ever.
    pub end_ms: u64,
}

impl Listed {
    #[inline]
    pub(crate) fn of(meta: Meta) -> Listed {
        Listed { kind: meta.kind, end_ms: meta.end_ms() }
    }

    pub(crate) fn meta(self) -> Meta {
        Meta { kind: self.kind, expiry_ms: self.end_ms, ..Meta::default() }
    }
}

/// A write that created or deleted a key, or changed its type or expiry.
#[derive(Clone, Copy)]
pub(crate) struct ListingChange {
    /// The address of its record, which has the key.
    pub address: u64,
    /// `None` if the key did not exist.
    pub before: Option<Listed>,
}

/// The changes of one key space of a shard, oldest first. Durable ones are dropped when it is full,
/// so the log's limit on unsynced bytes bounds its length.
#[derive(Default)]
pub(crate) struct ListingChanges {
    changes: Vec<ListingChange>,
    /// How many there have ever been.
    total: u64,
}

impl ListingChanges {
    /// Adds a change. `durable` returns the log's durable position.
    #[inline]
    pub(crate) fn push(&mut self, change: ListingChange, durable: impl FnOnce() -> u64) {
        if self.changes.len() == self.changes.capacity() {
            self.prune(durable());
        }
        self.changes.push(change);
        self.total += 1;
    }

    #[cold]
    fn prune(&mut self, durable: u64) {
        self.changes.retain(|change| change.address >= durable);
        let room = self.changes.len().max(MIN_CAPACITY);
        self.changes.shrink_to(4 * room);
        self.changes.reserve(room);
    }

    /// The changes at or after a log position.
    pub(crate) fn since(&self, position: u64) -> impl Iterator<Item = &ListingChange> {
        self.changes.iter().filter(move |change| change.address >= position)
    }

    /// A number that changes with each further change.
    pub(crate) fn version(&self) -> u64 {
        self.total
    }
}
