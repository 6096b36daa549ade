//! Keeps the [tallies](crate::keyspace::tally) in step with the index.
//!
//! They exist only from a call of [`Access::tally`](crate::Access::tally) until an hour after the
//! last one. Without them, a write pays one test of a pointer.

mod expansion;

use crossbeam_epoch::Guard;
use ferric_runtime::sync::Mutex;

use crate::format::meta::Meta;
use crate::format::record::{HEADER, Header, MAX_VALUE, total_len};
use crate::format::spaces::is_hidden;
use crate::keyspace::chains::{Chain, Chains};
use crate::keyspace::index::Slot;
use crate::keyspace::live::Live;
use crate::keyspace::shard::{Names, Shard, Space};
use crate::keyspace::tally::{Classify, Tallied, Tally};
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;
use expansion::Expansions;

/// How long the tallies are kept after their last use.
const IDLE_MS: u64 = 3_600_000;

/// What the tallies of a store share while there are any. Nothing is locked under it.
#[derive(Default)]
pub(crate) struct Tallying(Mutex<Option<Shared>>);

struct Shared {
    classify: Classify,
    used_ms: u64,
    expansions: Expansions,
}

/// A compressed record that is not in memory.
#[derive(Clone, Copy)]
pub(crate) struct Compressed {
    pub class: u16,
    pub address: u64,
    pub key_len: usize,
    pub stored_len: u64,
}

/// The parts of a shard that know about its entries.
pub(crate) struct Sources<'s> {
    pub chains: &'s Chains,
    pub names: &'s Names,
    pub live: &'s Live,
}

impl Tallying {
    pub(crate) fn note_use(&self, classify: Classify, used_ms: u64) {
        let new = || Shared { classify, used_ms, expansions: Expansions::default() };
        self.0.lock().get_or_insert_with(new).used_ms = used_ms;
    }

    /// Notes that compaction has compressed a record's value to this length.
    pub(crate) fn note_compression(&self, original: &Header, key: &[u8], value_len: usize) {
        if let Some(shared) = self.0.lock().as_mut().filter(|_| !is_hidden(original.space)) {
            let stored = total_len(key.len(), value_len);
            shared.expansions.add_sample((shared.classify)(key), stored, original.total_len());
        }
    }

    fn with_expansions<R>(&self, act: impl FnOnce(&mut Expansions) -> R) -> Option<R> {
        self.0.lock().as_mut().map(|shared| act(&mut shared.expansions))
    }
}

impl Core {
    pub(crate) fn drop_idle_tallies(&self) {
        let now_ms = self.time.steady_ms();
        let idle = self.keyspace.tallying().0.lock().take_if(|it| now_ms > it.used_ms + IDLE_MS);
        for shard in self.keyspace.shards().iter().filter(|_| idle.is_some()) {
            shard.write().spaces.iter_mut().for_each(|space| space.tally = None);
        }
    }

    /// Counts a key whose value is one record of `len` bytes.
    pub(crate) fn tally_record(&self, tally: &mut Tally, key: &[u8], meta: Meta, len: u64) {
        tally.add(key, Tallied::new(len, meta.expiry_ms != 0));
        if self.is_root(meta) {
            tally.unmeasured_roots.insert(key.into());
        }
    }

    /// Counts a key by its value, which is less than its records if it has many deltas.
    pub(crate) fn tally_chain(&self, tally: &mut Tally, chain: &mut Chain) {
        let empty_len = total_len(chain.key.len(), 0);
        let is_unchanged = chain.ends_in_meta || chain.records.single_put().is_some();
        let len = match &chain.object {
            Some(object) => {
                let paged = object.paged().map_or(0, |paged| paged.footprint().paged);
                // A sparse value overestimates its image.
                let image_len = object.image_len().min(chain.records.value_len() as usize);
                total_len(chain.key.len(), image_len) + paged
            }
            None if is_unchanged && chain.tallied.len() > 0 => chain.tallied.len(),
            None => empty_len + chain.records.value_len(),
        };
        chain.tallied = Tallied::new(len, chain.meta.expiry_ms != 0);
        tally.add(&chain.key, chain.tallied);
        if chain.object.is_none() && self.is_root(chain.meta) {
            tally.unmeasured_roots.insert(chain.key.clone());
        }
    }

    /// Counts a chain in place of the `old` entry, whose record it contains.
    #[cold]
    pub(crate) fn tally_new_chain(
        &self,
        shard: &mut Shard,
        space: usize,
        old: Slot,
        chain: &mut Chain,
        guard: &Guard,
    ) {
        let Shard { spaces, names, live, .. } = shard;
        let Space { tally, chains, .. } = &mut spaces[space];
        let Some(tally) = tally.as_mut().filter(|tally| tally.covers(old.hash())) else { return };
        if chain.object.is_some() && chain.records.single_put().is_some() {
            // The record has just been decoded, so its length is known even if it is not in memory.
            let len = total_len(chain.key.len(), chain.records.image_len as usize);
            tally.subtract(&chain.key, Tallied::new(len, old.has_own_expiry()));
        } else {
            let sources = Sources { chains, names, live };
            let size = self.untally_in(tally, &sources, old, Some(&chain.key), guard);
            chain.tallied = size.unwrap_or_default();
        }
        self.tally_chain(tally, chain);
    }

    /// Must follow a change of a chain's value or expiry, and the loading of its object.
    #[inline]
    pub(crate) fn retally(&self, space: &mut Space, handle: u32) {
        if space.tally.is_some() {
            self.retally_chain(space, handle);
        }
    }

    #[cold]
    fn retally_chain(&self, space: &mut Space, handle: u32) {
        if let Some(chain) = space.chains.get_mut(handle)
            && let Some(tally) = space.tally.as_mut().filter(|it| it.covers(chain.hash))
        {
            tally.subtract(&chain.key, chain.tallied);
            self.tally_chain(tally, chain);
        }
    }

    /// Must precede the removal or replacement of a key's entry. Returns what it counted for.
    #[inline]
    pub(crate) fn untally(
        &self,
        shard: &mut Shard,
        (space, key): (usize, &[u8]),
        slot: Slot,
        guard: &Guard,
    ) -> Option<Tallied> {
        let Shard { spaces, names, live, .. } = shard;
        let Space { tally, chains, .. } = &mut spaces[space];
        self.untally_in(tally.as_mut()?, &Sources { chains, names, live }, slot, Some(key), guard)
    }

    /// [`Core::untally`]. Without a `key`, it does nothing unless the name is in memory.
    #[cold]
    pub(crate) fn untally_in(
        &self,
        tally: &mut Tally,
        sources: &Sources<'_>,
        slot: Slot,
        key: Option<&[u8]>,
        guard: &Guard,
    ) -> Option<Tallied> {
        if !tally.covers(slot.hash()) {
            return None;
        }
        let address = slot.address();
        let (key, len) = if let Some((_, chain)) = sources.chains.of_slot(slot) {
            (&*chain.key, chain.tallied.len())
        } else if let Some(record) = self.record(address, guard) {
            // SAFETY: the shard is locked, and the guard keeps the record's memory.
            let (key, _) = unsafe { record.content(&record.header()) };
            (key, record.header().total_len())
        } else {
            let name = sources.names.get(address);
            let key = key.or(name.map(|name| &*name.key))?;
            tally.estimates += u64::from(name.is_none_or(|name| name.is_compressed));
            let len = name.and_then(|name| {
                let stored_len = u64::from(name.stored_len);
                let class = (tally.classify)(key);
                let record = Compressed { class, address, key_len: key.len(), stored_len };
                if name.is_compressed { self.estimate_original(record) } else { Some(stored_len) }
            });
            (key, len.unwrap_or_else(|| sources.live.estimate_len(slot)))
        };
        let size = Tallied::new(len, slot.has_own_expiry());
        tally.subtract(key, size);
        Some(size)
    }

    fn estimate_original(&self, record: Compressed) -> Option<u64> {
        let by_samples = |it: &mut Expansions| it.estimate(record.class, record.stored_len);
        self.keyspace.tallying().with_expansions(by_samples).flatten().or_else(|| {
            let place = self.log.segments.on_disk(record.address)?;
            Some((record.stored_len as f64 * RemoteFile::of(&*place.file)?.expansion()?) as u64)
        })
    }

    /// About how long a record is uncompressed. May read from the local disk.
    pub(crate) fn measure_original(&self, record: Compressed) -> u64 {
        let Compressed { class, stored_len, .. } = record;
        let tallying = self.keyspace.tallying();
        if tallying.with_expansions(|it| it.is_sample_due(class, stored_len)) == Some(true)
            && let Some(len) = self.read_original(record)
        {
            tallying.with_expansions(|it| it.add_sample(class, stored_len, len));
            return len;
        }
        self.estimate_original(record).unwrap_or(stored_len)
    }

    /// An unreadable record is no sample. Its corruption is reported when its key is used.
    fn read_original(&self, record: Compressed) -> Option<u64> {
        let place = self.log.segments.on_disk(record.address);
        let place = place.filter(|place| RemoteFile::of(&*place.file).is_none())?;
        let mut field = [0; 4];
        self.residency.fetcher().counters.count_read(field.len() as u64);
        let offset = place.offset + (HEADER + record.key_len) as u64;
        place.file.read_exact_at(&mut field, offset).ok()?;
        let value_len = u32::from_le_bytes(field) as usize;
        (value_len <= MAX_VALUE).then(|| total_len(record.key_len, value_len))
    }
}
