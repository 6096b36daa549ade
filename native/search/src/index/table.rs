//! The keys of an index, with their document numbers and expiry times.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, Write};
use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::blocks::{BlockReader, BlockWriter, ensure};
use crate::layout::{Column, DocId, SHARED_BYTES};

/// Estimated bytes per key: its entry, its sequence numbers and its bucket in the hash table.
const KEY_BYTES: usize = Column::<Entry>::SLOT_BYTES + 2 * Column::<u64>::SLOT_BYTES + 40;

/// Estimated bytes of an element in the ordered sets of times.
const TIME_BYTES: usize = 30;

/// The caller's metadata of a document. Times are in Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// Identifies the state of the key, for example by a sequence number. Not interpreted.
    pub version: u64,
    /// Queries omit the document when [`Context::now_ms`](crate::Context::now_ms) is at or after
    /// this time.
    pub expires_at_ms: Option<u64>,
    /// From this time, [`Index::due`](crate::Index::due) lists the key. For hash fields that
    /// expire.
    pub refresh_at_ms: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Entry {
    pub key: Arc<[u8]>,
    pub stamp: Stamp,
    /// As bytes, since the alignment of a `u128` would pad the entry.
    fingerprint: [u8; 16],
}

impl Entry {
    pub fn fingerprint(&self) -> u128 {
        u128::from_le_bytes(self.fingerprint)
    }
}

#[derive(Default)]
pub(crate) struct Table {
    entries: Column<Entry>,
    /// The order of the last changes, which ranks otherwise equal hits. A column of its own,
    /// because a query reads it for every match.
    sequences: Column<u64>,
    /// When each key was added, by which a running query recognizes a reused document number. It
    /// is not saved.
    first_sequences: Column<u64>,
    next_sequence: u64,
    ids: HashMap<Arc<[u8]>, DocId>,
    used: RoaringBitmap,
    /// The unused numbers below the highest that was ever used.
    free: RoaringBitmap,
    /// The part of `used` whose documents did not fail.
    pub indexed: RoaringBitmap,
    expiry: BTreeSet<(u64, DocId)>,
    refresh: BTreeSet<(u64, DocId)>,
    key_bytes: usize,
}

impl Table {
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub fn entry(&self, id: DocId) -> &Entry {
        self.entries.get(id)
    }

    #[inline]
    pub fn sequence(&self, id: DocId) -> u64 {
        *self.sequences.get(id)
    }

    pub fn first_sequence(&self, id: DocId) -> u64 {
        *self.first_sequences.get(id)
    }

    /// An empty table that continues the sequence numbers of this one.
    pub fn successor(&self) -> Table {
        Table { next_sequence: self.next_sequence, ..Table::default() }
    }

    /// How many documents have been added or changed.
    pub fn change_count(&self) -> u64 {
        self.next_sequence
    }

    pub fn id(&self, key: &[u8]) -> Option<DocId> {
        self.ids.get(key).copied()
    }

    pub fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        self.ids.get(key).map(|id| self.entry(*id).stamp)
    }

    pub fn entries(&self) -> impl Iterator<Item = (DocId, &Entry)> {
        self.used.iter().map(|id| (id, self.entry(id)))
    }

    pub fn expired(&self, now_ms: u64) -> impl Iterator<Item = DocId> {
        self.expiry.range(..=(now_ms, DocId::MAX)).map(|(_, id)| *id)
    }

    pub fn due(&self, now_ms: u64) -> impl Iterator<Item = DocId> {
        self.refresh.range(..=(now_ms, DocId::MAX)).map(|(_, id)| *id)
    }

    /// Random documents, which may be repeated. If few of them expire, those that expire next are
    /// added.
    pub fn sample(&self, count: usize, expiring: bool) -> Vec<DocId> {
        let random = |_| self.used.select(fastrand::u32(..self.len().max(1) as u32));
        let mut ids: Vec<DocId> = (0..count).filter_map(random).collect();
        if expiring {
            ids.retain(|id| self.entry(*id).stamp.expires_at_ms.is_some());
            ids.extend(self.expiry.iter().take(count - ids.len()).map(|(_, id)| *id));
        }
        ids
    }

    pub fn memory_bytes(&self) -> usize {
        let times = self.expiry.len() + self.refresh.len();
        self.len() * (KEY_BYTES + SHARED_BYTES) + self.key_bytes + times * TIME_BYTES
    }

    /// Adds or updates a key. Returns its number unless the fingerprint is unchanged.
    pub fn put(&mut self, key: &[u8], fingerprint: u128, stamp: Stamp) -> Option<DocId> {
        let fingerprint = fingerprint.to_le_bytes();
        let (id, unchanged) = match self.ids.get(key).copied() {
            Some(id) => {
                let old = self.take_entry(id);
                self.set_entry(id, Entry { key: old.key, stamp, fingerprint });
                (id, old.fingerprint == fingerprint)
            }
            None => {
                // Without free numbers, the used ones are contiguous.
                let id = self.free.min().unwrap_or(self.len() as DocId);
                self.free.remove(id);
                self.first_sequences.set(id, self.next_sequence);
                self.add(id, Entry { key: key.into(), stamp, fingerprint });
                (id, false)
            }
        };
        if unchanged {
            return None;
        }
        self.sequences.set(id, self.next_sequence);
        self.next_sequence += 1;
        Some(id)
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<DocId> {
        let id = self.ids.remove(key)?;
        self.take_entry(id);
        self.key_bytes -= key.len();
        self.used.remove(id);
        self.indexed.remove(id);
        self.free.insert(id);
        Some(id)
    }

    fn add(&mut self, id: DocId, entry: Entry) {
        self.key_bytes += entry.key.len();
        self.ids.insert(entry.key.clone(), id);
        self.used.insert(id);
        self.set_entry(id, entry);
    }

    fn set_entry(&mut self, id: DocId, entry: Entry) {
        self.expiry.extend(entry.stamp.expires_at_ms.map(|time| (time, id)));
        self.refresh.extend(entry.stamp.refresh_at_ms.map(|time| (time, id)));
        self.entries.set(id, entry);
    }

    fn take_entry(&mut self, id: DocId) -> Entry {
        let entry = self.entries.take(id);
        if let Some(time) = entry.stamp.expires_at_ms {
            self.expiry.remove(&(time, id));
        }
        if let Some(time) = entry.stamp.refresh_at_ms {
            self.refresh.remove(&(time, id));
        }
        entry
    }

    pub fn save(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        out.u64(self.next_sequence)?;
        self.used.serialize_into(&mut *out)?;
        self.indexed.serialize_into(&mut *out)?;
        for (id, entry) in self.entries() {
            out.string(&entry.key)?;
            out.write_all(&entry.fingerprint)?;
            out.u64(self.sequence(id))?;
            out.u64(entry.stamp.version)?;
            for time in [entry.stamp.expires_at_ms, entry.stamp.refresh_at_ms] {
                out.write_all(&[u8::from(time.is_some())])?;
                time.map_or(Ok(()), |time| out.u64(time))?;
            }
        }
        Ok(())
    }

    pub fn load(input: &mut BlockReader<'_>) -> io::Result<Table> {
        let time = |input: &mut BlockReader<'_>| match input.array()? {
            [0] => Ok(None),
            _ => input.u64().map(Some),
        };
        let mut table = Table { next_sequence: input.u64()?, ..Table::default() };
        let used = RoaringBitmap::deserialize_from(&mut *input)?;
        table.indexed = RoaringBitmap::deserialize_from(&mut *input)?;
        ensure(table.indexed.is_subset(&used), "a document has no key")?;
        for id in &used {
            let (key, fingerprint) = (input.string()?.into(), input.array()?);
            table.sequences.set(id, input.u64()?);
            let stamp = Stamp {
                version: input.u64()?,
                expires_at_ms: time(input)?,
                refresh_at_ms: time(input)?,
            };
            table.add(id, Entry { key, stamp, fingerprint });
        }
        ensure(table.len() as u64 == used.len(), "duplicate key")?;
        table.free.insert_range(0..used.max().unwrap_or(0));
        table.free -= used;
        Ok(table)
    }
}
