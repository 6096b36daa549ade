//! Consumer groups. The pending entries of a large one are mostly in pages ([`paged`]).

mod idle;
mod paged;
#[cfg(test)]
mod paged_tests;
mod read;
mod span;
mod write_back;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ferric_engine::Malformed;

use super::Id;
use super::runs::{Named, Numbered, Ordered, Runs};
pub use idle::IdleEntries;
use paged::SpanTotals;
pub use read::{Cursor, Fetched, Located, PendingRange};
use span::Span;

/// A name, shared between a structure and its index.
pub type Name = Arc<[u8]>;

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pending {
    /// The entry, which may have been deleted since.
    pub id: Id,
    /// Last delivery time, Unix milliseconds. For a released entry: its position in release order.
    pub delivered_ms: u64,
    /// How often it was delivered.
    pub deliveries: u64,
    /// The number of the consumer that owns it.
    pub owner: u32,
}

impl Pending {
    /// The owner of entries that were released (XNACK).
    pub const NO_OWNER: u32 = u32::MAX;

    /// Whether no consumer has it, so that any can claim it at once.
    pub fn is_released(&self) -> bool {
        self.owner == Pending::NO_OWNER
    }

    /// When it was delivered last; 0 if it has been released since.
    pub fn time_ms(&self) -> u64 {
        if self.is_released() { 0 } else { self.delivered_ms }
    }
}

impl Ordered for Pending {
    type Key = Id;
    type OwnedKey = Id;

    fn key(&self) -> &Id {
        &self.id
    }
}

/// A consumer.
#[derive(Clone)]
pub struct Consumer {
    /// Its name.
    pub name: Name,
    /// When the consumer was last seen, Unix milliseconds.
    pub seen_ms: u64,
    /// When it was given an entry last, Unix milliseconds; 0 = never.
    pub active_ms: u64,
    /// Its resident pending entries, and the number of those in pages.
    pub(super) pending: Runs<Id>,
    paged: usize,
}

impl Consumer {
    /// Number of its pending entries.
    pub fn pending_count(&self) -> usize {
        self.pending.len() + self.paged
    }
}

/// A consumer group.
#[derive(Clone, Default)]
pub struct Group {
    /// The last entry that was delivered.
    pub last: Id,
    /// How many entries the stream had up to `last`, those deleted since included; -1 when that is
    /// not known.
    pub read: i64,
    /// The resident pending entries.
    pending: Runs<Pending>,
    /// The pages of the others, and how many of those are released.
    spans: Runs<Arc<Span>>,
    totals: SpanTotals,
    paged_released: usize,
    /// The consumers' numbers by name, and the consumers by number.
    names: Runs<Named<u32>>,
    consumers: Runs<Numbered<Arc<Consumer>>>,
    /// The unused numbers below the greatest one in use.
    free: Runs<Numbered<()>>,
    /// The number of resident released entries, and the next position in release order.
    released: usize,
    next_release: u64,
    /// See [`Group::earliest_delivery_ms`].
    earliest_ms: CachedTime,
}

/// A time that readers may update.
#[derive(Default)]
struct CachedTime(AtomicU64);

impl Clone for CachedTime {
    fn clone(&self) -> CachedTime {
        CachedTime(self.0.load(Relaxed).into())
    }
}

/// The value of `Group::read` when it is not known.
pub const UNKNOWN_READ: i64 = -1;

/// Cost of looking up one entry, in scanned entries.
const LOOKUP_COST: usize = 8;

impl Group {
    /// A group without consumers.
    pub fn new(last: Id, read: i64) -> Group {
        Group { last, read, earliest_ms: CachedTime(u64::MAX.into()), ..Group::default() }
    }

    /// Number of pending entries.
    pub fn pending_count(&self) -> usize {
        self.pending.len() + self.totals.entries
    }

    /// Number of pending entries that are in pages.
    pub fn paged_count(&self) -> usize {
        self.totals.entries
    }

    /// The pending entries that are not in pages.
    pub(super) fn resident(&self) -> &Runs<Pending> {
        &self.pending
    }

    /// No consumer has a pending entry that was delivered before this time. Acknowledgements leave
    /// it too low until the next [`Group::idle_entries`], and so need no index by time.
    fn earliest_delivery_ms(&self) -> u64 {
        self.earliest_ms.0.load(Relaxed)
    }

    /// Number of pending entries that are released.
    pub fn released_count(&self) -> usize {
        self.released + self.paged_released
    }

    /// The consumers in the order of their names.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.names.iter().filter_map(|named| self.consumer(named.value))
    }

    /// The consumers in no particular order, which is much quicker.
    pub fn unordered_consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.consumers.iter().map(|numbered| &*numbered.value)
    }

    /// Number of consumers.
    pub fn consumer_count(&self) -> usize {
        self.names.len()
    }

    /// The consumers by number, for [`Pending::owner`]; `None` where there is none.
    pub fn slots(&self) -> impl Iterator<Item = Option<&Consumer>> {
        let end = self.consumers.last().map_or(0, |last| last.number + 1);
        let mut consumers = self.consumers.iter().peekable();
        (0..end).map(move |number| Some(&*consumers.next_if(|it| it.number == number)?.value))
    }

    /// The consumer with this number.
    pub fn consumer(&self, number: u32) -> Option<&Consumer> {
        Some(&self.consumers.get(u64::from(number))?.value)
    }

    /// The number of the consumer with this name.
    pub fn number(&self, name: &[u8]) -> Option<u32> {
        Some(self.names.get(name)?.value)
    }

    /// The consumer with this name.
    pub fn named(&self, name: &[u8]) -> Option<&Consumer> {
        self.consumer(self.number(name)?)
    }

    /// Sets a consumer's times, creating it if needed, and returns its number.
    ///
    /// # Errors
    /// The number does not fit in 32 bits.
    pub fn set_consumer(
        &mut self,
        name: &[u8],
        seen_ms: u64,
        active_ms: u64,
    ) -> Result<u32, Malformed> {
        if let Some(number) = self.number(name)
            && let Some(consumer) = self.consumer_mut(number)
        {
            (consumer.seen_ms, consumer.active_ms) = (seen_ms, active_ms);
            return Ok(number);
        }
        let name: Name = name.into();
        let pending = Runs::default();
        let consumer = Consumer { name: name.clone(), seen_ms, active_ms, pending, paged: 0 };
        let number = self.free.first().map_or(self.consumers.len() as u64, |free| free.number);
        let number32 = u32::try_from(number).map_err(|_| Malformed)?;
        self.free.remove(number);
        self.consumers.insert(Numbered { number, value: Arc::new(consumer) });
        self.names.insert(Named { name, value: number32 });
        Ok(number32)
    }

    /// Removes a consumer and its pending entries.
    pub fn drop_consumer(&mut self, name: &[u8]) {
        let Some(Named { value: number, .. }) = self.names.remove(name) else { return };
        let Some(Numbered { value: consumer, .. }) = self.consumers.remove(u64::from(number))
        else {
            return;
        };
        if consumer.pending.len() < self.pending.len() / LOOKUP_COST {
            for id in consumer.pending.iter() {
                self.pending.remove(*id);
            }
        } else {
            self.pending.retain(|pending| pending.owner != number);
        }
        if consumer.paged > 0 {
            self.drop_paged_of(number);
        }
        self.free.insert(Numbered { number: number.into(), value: () });
        let greatest = self.consumers.last().map(|last| last.number);
        while let Some(last) = self.free.last().filter(|last| Some(last.number) > greatest) {
            self.free.remove(last.number);
        }
    }

    /// Records a delivery, taking the entry from its previous owner.
    ///
    /// # Errors
    /// There is no such consumer.
    pub fn deliver(&mut self, pending: Pending) -> Result<(), Malformed> {
        let Pending { id, owner, .. } = pending;
        if pending.is_released() {
            self.released += 1;
            self.next_release = self.next_release.max(pending.delivered_ms.saturating_add(1));
        } else {
            self.consumer_mut(owner).ok_or(Malformed)?.pending.insert(id);
            let earliest_ms = self.earliest_ms.0.get_mut();
            *earliest_ms = pending.delivered_ms.min(*earliest_ms);
        }
        let before = self.pending.insert(pending);
        if let Some(before) = before.filter(|it| it.is_released() || it.owner != owner) {
            self.disown(before);
        }
        Ok(())
    }

    /// Makes an entry pending without an owner, last in release order.
    pub(super) fn release(&mut self, id: Id, deliveries: u64) -> Result<(), Malformed> {
        let (delivered_ms, owner) = (self.next_release, Pending::NO_OWNER);
        self.deliver(Pending { id, delivered_ms, deliveries, owner })
    }

    /// Removes a resident pending entry.
    pub fn acknowledge(&mut self, id: Id) {
        if let Some(pending) = self.pending.remove(id) {
            self.disown(pending);
        }
    }

    fn disown(&mut self, pending: Pending) {
        if pending.is_released() {
            self.released -= 1;
        } else if let Some(consumer) = self.consumer_mut(pending.owner) {
            consumer.pending.remove(pending.id);
        }
    }

    /// Approximate memory use, in bytes.
    pub fn heap_bytes(&self) -> usize {
        /// A consumer with a short name, its slot and its entry in the index.
        const CONSUMER: usize = size_of::<Consumer>() + 80;
        let pending = size_of::<Pending>() + size_of::<Id>();
        let entries = self.pending.len() * (pending + 4) + self.totals.heap_bytes;
        size_of::<Group>() + self.names.len() * CONSUMER + entries
    }

    /// Approximate length in an image, in bytes.
    pub fn image_len(&self) -> usize {
        /// The memory of a span that its image does not take.
        const SPAN_OVERHEAD: usize = 112;
        let spans = self.totals.heap_bytes - self.spans.len() * SPAN_OVERHEAD;
        32 + self.names.len() * 32 + self.pending.len() * 14 + spans
    }

    fn consumer_mut(&mut self, number: u32) -> Option<&mut Consumer> {
        Some(Arc::make_mut(&mut self.consumers.get_mut(u64::from(number))?.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_delivery_is_never_too_late_and_exact_after_a_scan() {
        let mut group = Group::new(Id::MIN, 0);
        let owner = group.set_consumer(b"c", 0, 0).expect("a number");
        let pending =
            |n, delivered_ms| Pending { id: Id::new(n, 0), delivered_ms, deliveries: 1, owner };
        for (n, delivered_ms) in [(1, 500), (2, 700), (3, 900)] {
            group.deliver(pending(n, delivered_ms)).expect("its consumer");
        }
        group.acknowledge(Id::new(1, 0));
        group.release(Id::new(2, 0), 1).expect("no consumer");
        assert_eq!(group.earliest_delivery_ms(), 500);
        assert!(group.idle_entries(0, 0, |_| Ok::<_, ()>(())).is_ok());
        assert_eq!(group.clone().earliest_delivery_ms(), 900);
        group.deliver(pending(4, 100)).expect("its consumer");
        assert_eq!(group.earliest_delivery_ms(), 100);
    }
}
