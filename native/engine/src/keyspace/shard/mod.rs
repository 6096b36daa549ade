//! A shard: the part of every key space that one lock protects.

mod corrupt_values;
mod key_queue;
mod listers;
mod listing;
mod names;
mod reservation;
mod rewrites;
mod unsettled;
mod used_spaces;
mod uses;
mod view;

use std::sync::Arc;

use crossbeam_epoch::{self as epoch, Guard};

use crate::base::deferred_free::DeferredFree;
use crate::format::address::ChainLocation;
use crate::keyspace::cache::Cache;
use crate::keyspace::chains::{Chains, HeapGauge};
use crate::keyspace::index::{Index, Slot, SlotPosition};
use crate::keyspace::live::Live;
use crate::keyspace::tally::Tally;

pub(crate) use corrupt_values::{CorruptValue, CorruptValues};
pub(crate) use key_queue::KeyQueue;
pub(crate) use listers::Lister;
use listers::Listers;
pub use listers::NameFilter;
use listing::ListingChanges;
pub(crate) use listing::{Listed, ListingChange};
pub(crate) use names::{Name, NameLimit, Names};
pub(crate) use reservation::{KeyHashes, Parts, Reserved, Scope};
use rewrites::Rewrites;
pub(crate) use unsettled::Hidden;
pub use unsettled::Promise;
use used_spaces::UsedSpaces;
pub(crate) use uses::UseWatch;
use uses::Uses;
pub(crate) use view::{NO_BATCH, View};

/// One key space's part of a shard.
pub(crate) struct Space {
    /// Generation. A flush assigns a new one, which makes the records of the old one garbage.
    pub id: u32,
    pub index: Index,
    /// How many keys expire.
    pub ends: ExpiryCounts,
    /// Position of the last flush or swap, on which every read of the keyspace depends.
    pub lsn: u64,
    /// The values that are kept as objects.
    pub chains: Chains,
    pub listing: ListingChanges,
    pub listers: Listers,
    /// Its keys by class, while those counts are in use.
    pub tally: Option<Box<Tally>>,
}

impl Space {
    pub(crate) fn new(id: u32, deferred_free: &DeferredFree, heap: &HeapGauge) -> Space {
        let (index, chains) = (Index::new(deferred_free.clone()), Chains::new(heap.clone()));
        let (ends, listing, listers) = Default::default();
        Space { id, index, ends, lsn: 0, chains, listing, listers, tally: None }
    }

    /// The tally, if it counts the keys with this hash.
    #[inline]
    pub(crate) fn tally_of(&mut self, hash: u32) -> Option<&mut Tally> {
        self.tally.as_deref_mut().filter(|tally| tally.covers(hash))
    }

    /// Finds the entry with this hash whose chain includes the record at `address`, and the chain's
    /// handle. There is no handle if the record is unreadable and is all that is known of the
    /// chain.
    pub(crate) fn chain_with(
        &self,
        hash: u32,
        address: u64,
    ) -> Option<(SlotPosition, Option<u32>)> {
        let mut found = None;
        let place = self.index.find(hash, |slot| match ChainLocation::of(slot.address()) {
            Some(ChainLocation::Handle(handle)) => {
                found = Some(handle);
                self.chains.get(handle).is_some_and(|chain| chain.records.contain(address))
            }
            Some(ChainLocation::Newest(newest)) => {
                found = None;
                newest == address
            }
            None => false,
        })?;
        Some((place, found))
    }
}

/// How many index entries belong to keys that expire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpiryCounts {
    /// Keys that were given an expiry.
    pub given: u64,
    /// Keys that expire with the last of their value's contents, as a hash does with its fields.
    pub of_contents: u64,
}

impl ExpiryCounts {
    /// Keys of both kinds.
    pub(crate) fn all(self) -> u64 {
        self.given + self.of_contents
    }

    /// Counts an entry if its key expires.
    #[inline]
    pub(crate) fn add(&mut self, slot: Slot) {
        *self.of(slot) += u64::from(slot.expiry_s() != 0);
    }

    /// Subtracts an entry that is removed or replaced.
    #[inline]
    pub(crate) fn remove(&mut self, slot: Slot) {
        *self.of(slot) -= u64::from(slot.expiry_s() != 0);
    }

    /// Subtracts entries that were removed.
    pub(crate) fn subtract(&mut self, gone: ExpiryCounts) {
        self.given -= gone.given;
        self.of_contents -= gone.of_contents;
    }

    #[inline]
    fn of(&mut self, slot: Slot) -> &mut u64 {
        if slot.end().of_contents { &mut self.of_contents } else { &mut self.given }
    }
}

/// The state that a shard's lock protects.
pub(crate) struct Shard {
    pub spaces: Vec<Space>,
    /// The spaces outside this set are empty, and their indexes take no memory.
    pub used_spaces: UsedSpaces,
    /// The state that lock-free readers see.
    pub view: Arc<View>,
    /// The bytes of each segment that the shard's entries keep live.
    pub live: Live,
    pub cache: Cache,
    /// Names of records that are on disk only.
    pub names: Names,
    /// Entries whose values are known to be corrupt.
    pub corrupt_values: CorruptValues,
    pub rewrites: Rewrites,
    pub uses: Uses,
}

impl Shard {
    /// A shard of a store with segments of `2^shift` bytes.
    pub(crate) fn new(shift: u32, cache: Cache) -> Shard {
        Shard {
            spaces: Vec::new(),
            used_spaces: UsedSpaces::default(),
            view: Arc::new(View::new(0)),
            live: Live::new(shift),
            cache,
            names: Names::default(),
            corrupt_values: CorruptValues::default(),
            rewrites: Rewrites::default(),
            uses: Uses::default(),
        }
    }

    /// Publishes the current state of a keyspace to lock-free readers.
    pub(crate) fn publish_space(&self, number: usize, guard: &Guard) {
        self.view.publish(number, &self.spaces[number], guard);
    }

    /// Makes the shard visible to lock-free readers, once its keyspaces are complete.
    pub(crate) fn publish(&mut self) -> Arc<View> {
        let (view, guard) = (View::new(self.spaces.len()), epoch::pin());
        let spaces = self.spaces.iter().enumerate();
        spaces.for_each(|(number, space)| view.publish(number, space, &guard));
        self.view = Arc::new(view);
        Arc::clone(&self.view)
    }
}
