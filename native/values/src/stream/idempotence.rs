//! Records of a stream's recent entries, so that a producer's retry is not added again.
//!
//! ```text
//! idempotence = duration max added duplicates count producer{count}
//! producer    = name count (name id){count}             the oldest record first
//! ```
//!
//! A record is valid until its entry's ID is older than the duration. Readers check that against
//! their clock. Only deltas remove records from memory, so all replicas hold the same ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use ferric_engine::Malformed;

use super::delta::{put_id, read_id};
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
    order: VecDeque<(Name, Id)>,
    by_name: BTreeMap<Name, Id>,
}

impl Producer {
    /// The records, the oldest first.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &(Name, Id)> {
        self.order.iter()
    }

    fn oldest_ms(&self) -> Option<u64> {
        self.order.front().map(|(_, id)| id.ms)
    }

    /// Removes a record and returns the length of its name.
    fn remove(&mut self, at: usize) -> usize {
        let Some((name, _)) = self.order.remove(at) else { return 0 };
        self.by_name.remove(&name);
        name.len()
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
    producers: BTreeMap<Name, Arc<Producer>>,
    /// The producers by the time of their oldest record.
    by_age: BTreeSet<(u64, Name)>,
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
        self.producers.get(producer)?.by_name.get(name).copied()
    }

    /// The producers in the order of their names.
    pub fn producers(&self) -> impl Iterator<Item = (&Name, &Producer)> {
        self.producers.iter().map(|(name, producer)| (name, &**producer))
    }

    /// The number of records, including those that have expired.
    pub fn record_count(&self) -> usize {
        self.records
    }

    /// Whether a record of an entry up to this time can be removed.
    pub fn has_older(&self, horizon_ms: u64) -> bool {
        self.by_age.first().is_some_and(|(oldest_ms, _)| *oldest_ms <= horizon_ms)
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
            let mut freed = 0;
            if producer.by_name.contains_key(name) {
                let at = producer.order.iter().position(|(other, _)| **other == *name);
                freed += at.map_or(0, |at| producer.remove(at));
            }
            let name = Name::from(name);
            producer.by_name.insert(name.clone(), id);
            producer.order.push_back((name, id));
            if producer.order.len() as u64 > max_size {
                freed += producer.remove(0);
            }
            freed
        });
    }

    /// Removes the oldest records of entries up to this time.
    pub(super) fn forget(&mut self, horizon_ms: u64) {
        for _ in 0..MAX_EXPIRED_PER_DELTA {
            let oldest = self.by_age.first().filter(|(oldest_ms, _)| *oldest_ms <= horizon_ms);
            let Some((_, producer)) = oldest.cloned() else { return };
            self.change(&producer, |producer| producer.remove(0));
        }
    }

    /// Changes a producer and maintains the index and totals. `change` returns the length of the
    /// names that it removes.
    fn change(&mut self, name: &[u8], change: impl FnOnce(&mut Producer) -> usize) {
        let (name, mut shared) = self.producers.remove_entry(name).unwrap_or_else(|| {
            self.name_bytes += name.len();
            (name.into(), Arc::default())
        });
        let producer = Arc::make_mut(&mut shared);
        if let Some(oldest_ms) = producer.oldest_ms() {
            self.by_age.remove(&(oldest_ms, name.clone()));
        }
        self.records -= producer.order.len();
        self.name_bytes -= change(producer);
        self.records += producer.order.len();
        match producer.oldest_ms() {
            Some(oldest_ms) => {
                self.by_age.insert((oldest_ms, name.clone()));
                self.producers.insert(name, shared);
            }
            None => self.name_bytes -= name.len(),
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
        let from = previous.map_or(Bound::Unbounded, Bound::Excluded);
        let (name, producer) = self.producers.range((from, Bound::Unbounded)).next()?;
        put_bytes(out, name);
        put_number(out, producer.order.len() as u64);
        let mut previous = Id::MIN;
        for (name, id) in &producer.order {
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
