//! Records of a stream's recent entries, so that a producer's retry is not added again.
//!
//! ```text
//! idempotence = duration max added duplicates count producer{count}
//! producer    = name count (name id){count}             the oldest record first
//! ```
//!
//! A record is valid until its entry's ID is older than the duration. Readers check that against
//! their clock. Only deltas remove records from memory, so all replicas hold the same ones.

use ferric_engine::Malformed;

use super::delta::{put_id, read_id};
use super::runs::{Named, Numbered, Ordered, Runs, SHORT_RUN};
use super::{Id, Name};
use crate::wire::{Reader, put_bytes, put_number};

/// Maximum expired records that one delta removes. An entry adds only one record.
const MAX_EXPIRED_PER_DELTA: usize = 64;

/// How long and how many records are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// In seconds, from the time in the entry's ID.
    pub duration_s: u64,
    /// Maximum records per producer.
    pub max_size: u64,
}

impl Retention {
    /// The default of Redis and of our settings.
    pub const DEFAULT: Retention = Retention { duration_s: 100, max_size: 100 };

    /// Records of entries up to this time have expired at `now_ms`.
    pub fn horizon_ms(self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.duration_s.saturating_mul(1000))
    }
}

/// The records of one producer: names that it gave to entries, with the entries' IDs.
#[derive(Clone, Default)]
pub struct Producer {
    /// The records, numbered in the order in which they were made.
    order: Runs<Numbered<(Name, Id)>>,
    numbers: Runs<Named<u64>>,
}

impl Producer {
    /// The records, the oldest first.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &(Name, Id)> {
        self.order.counted().map(|record| &record.value)
    }

    fn oldest_ms(&self) -> Option<u64> {
        let (_, id) = &self.order.first()?.value;
        Some(id.ms)
    }

    fn get(&self, name: &[u8]) -> Option<Id> {
        let (_, id) = &self.order.get(self.numbers.get(name)?.value)?.value;
        Some(*id)
    }

    /// Adds a record with a new name.
    fn push(&mut self, name: Name, id: Id) {
        let number = self.order.last().map_or(0, |last| last.number + 1);
        self.numbers.insert(Named { name: name.clone(), value: number });
        self.order.insert(Numbered { number, value: (name, id) });
    }

    /// Removes a record, if there is one, and returns the length of its name.
    fn remove(&mut self, name: &[u8]) -> usize {
        let Some(named) = self.numbers.remove(name) else { return 0 };
        self.order.remove(named.value);
        name.len()
    }

    /// [`Producer::remove`] for the oldest record.
    fn remove_oldest(&mut self) -> usize {
        let oldest = self.records().next().map(|(name, _)| name.clone());
        oldest.map_or(0, |name| self.remove(&name))
    }
}

/// A producer, with the time of its oldest record.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Age {
    oldest_ms: u64,
    producer: Name,
}

impl Ordered for Age {
    type Key = Age;
    type OwnedKey = Age;
    const MAX_RUN: usize = SHORT_RUN;

    fn key(&self) -> &Age {
        self
    }
}

/// The settings, counters and records of a stream.
#[derive(Clone)]
pub struct Idempotence {
    /// The stream's settings.
    pub retention: Retention,
    /// How many records were ever made.
    pub added: u64,
    /// How many retries were ever recognised.
    pub duplicates: u64,
    producers: Runs<Named<Producer>>,
    /// The producers by the time of their oldest record.
    by_age: Runs<Age>,
    records: usize,
    /// Total length of the names of all producers and records.
    name_bytes: usize,
}

impl Idempotence {
    /// Without records.
    pub fn new(retention: Retention) -> Idempotence {
        let (producers, by_age) = Default::default();
        Idempotence {
            retention,
            added: 0,
            duplicates: 0,
            producers,
            by_age,
            records: 0,
            name_bytes: 0,
        }
    }

    /// The entry that a producer has added under this name, whether or not the record has expired.
    pub fn get(&self, producer: &[u8], name: &[u8]) -> Option<Id> {
        self.producers.get(producer)?.value.get(name)
    }

    /// The producers in the order of their names.
    pub fn producers(&self) -> impl Iterator<Item = (&Name, &Producer)> {
        self.producers.iter().map(|producer| (&producer.name, &producer.value))
    }

    /// The number of records, including those that have expired.
    pub fn record_count(&self) -> usize {
        self.records
    }

    /// Whether a record of an entry up to this time can be removed.
    pub fn has_older(&self, horizon_ms: u64) -> bool {
        self.by_age.first().is_some_and(|age| age.oldest_ms <= horizon_ms)
    }

    /// Approximate memory use, in bytes.
    pub fn heap_bytes(&self) -> usize {
        const PRODUCER: usize = 640;
        const RECORD: usize = 112;
        size_of::<Self>()
            + self.producers.len() * PRODUCER
            + self.records * RECORD
            + self.name_bytes
    }

    pub(super) fn image_len(&self) -> usize {
        24 + self.producers.len() * 4 + self.records * 6 + self.name_bytes
    }

    /// Changes the settings and removes all records.
    pub(super) fn reset(&mut self, retention: Retention) {
        let (added, duplicates) = (self.added, self.duplicates);
        *self = Idempotence { added, duplicates, ..Idempotence::new(retention) };
    }

    /// Adds a record, in place of one with its name, or of the oldest if the producer has too many.
    pub(super) fn record(&mut self, producer: &[u8], name: &[u8], id: Id) {
        let max_size = self.retention.max_size;
        self.name_bytes += name.len();
        self.change(producer, |producer| {
            let mut freed = producer.remove(name);
            producer.push(name.into(), id);
            if producer.order.len() as u64 > max_size {
                freed += producer.remove_oldest();
            }
            freed
        });
    }

    /// Removes the oldest records of entries up to this time.
    pub(super) fn forget(&mut self, horizon_ms: u64) {
        for _ in 0..MAX_EXPIRED_PER_DELTA {
            let oldest = self.by_age.first().filter(|age| age.oldest_ms <= horizon_ms);
            let Some(Age { producer, .. }) = oldest.cloned() else { return };
            self.change(&producer, Producer::remove_oldest);
        }
    }

    /// Changes a producer and maintains the index and totals. `change` returns the length of the
    /// names that it removes.
    fn change(&mut self, name: &[u8], change: impl FnOnce(&mut Producer) -> usize) {
        if self.producers.get(name).is_none() {
            self.name_bytes += name.len();
            self.producers.insert(Named { name: name.into(), value: Producer::default() });
        }
        let Some(Named { name: shared, value: producer }) = self.producers.get_mut(name) else {
            return;
        };
        let age = |oldest_ms| Age { oldest_ms, producer: shared.clone() };
        if let Some(oldest_ms) = producer.oldest_ms() {
            self.by_age.remove(age(oldest_ms));
        }
        self.records -= producer.order.len();
        self.name_bytes -= change(producer);
        self.records += producer.order.len();
        if let Some(oldest_ms) = producer.oldest_ms() {
            self.by_age.insert(age(oldest_ms));
        } else {
            self.name_bytes -= name.len();
            self.producers.remove(name);
        }
    }

    /// Writes the part of the image in front of the producers.
    pub(super) fn put_head(&self, out: &mut Vec<u8>) {
        let Retention { duration_s, max_size } = self.retention;
        for number in
            [duration_s, max_size, self.added, self.duplicates, self.producers.len() as u64]
        {
            put_number(out, number);
        }
    }

    /// Writes the producer that follows `previous`, and returns its name; `None` after the last.
    pub(super) fn put_next(&self, out: &mut Vec<u8>, previous: Option<Name>) -> Option<Name> {
        let Named { name, value: producer } =
            self.producers.run_after(previous.as_deref()).first()?;
        put_bytes(out, name);
        put_number(out, producer.order.len() as u64);
        let mut previous = Id::MIN;
        for (name, id) in producer.records() {
            put_bytes(out, name);
            put_id(out, std::mem::replace(&mut previous, *id), *id);
        }
        Some(name.clone())
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Idempotence, Malformed> {
        let retention = Retention { duration_s: reader.number()?, max_size: reader.number()? };
        let (added, duplicates) = (reader.number()?, reader.number()?);
        let mut idempotence = Idempotence { added, duplicates, ..Idempotence::new(retention) };
        for _ in 0..reader.number()? {
            let (producer, mut id) = (reader.bytes()?, Id::MIN);
            for _ in 0..reader.number()? {
                let name = reader.bytes()?;
                id = read_id(reader, id)?;
                idempotence.record(producer, name, id);
            }
        }
        Ok(idempotence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_records_free_their_memory_in_bounded_steps() {
        let mut idempotence = Idempotence::new(Retention { duration_s: 1, max_size: 2 });
        let empty = idempotence.heap_bytes();
        for ms in 1..=150u8 {
            idempotence.record(&[ms % 50], &[ms], Id::new(ms.into(), 0));
        }
        assert_eq!((idempotence.record_count(), idempotence.get(&[1], &[1])), (100, None));
        idempotence.forget(149);
        assert_eq!(idempotence.record_count(), 100 - MAX_EXPIRED_PER_DELTA);
        idempotence.forget(149);
        assert_eq!(idempotence.record_count(), 1);
        assert_eq!(idempotence.get(&[0], &[150]), Some(Id::new(150, 0)));
        idempotence.forget(150);
        assert_eq!(idempotence.heap_bytes(), empty);
    }
}
