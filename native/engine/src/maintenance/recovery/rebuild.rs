//! Rebuilds the index from all segments, using their hints or else their records.
//!
//! A key's record with the highest sequence number wins, wherever compaction has put it. Keys are
//! identified by 128 bits of a keyed hash. Memory is bounded: if there are too many keys, the lower
//! half of the hash range is processed first, and the segments are read again for the rest.

use ferric_io::Mapping;
use ferric_runtime::random::HashMap;

use super::chain::Chain;
use super::inventory::{Inventory, SegmentFile};
use super::load::{Purpose, Source};
use super::prehashed::Prehashed;
use super::state::{Parts, State};
use crate::base::deferred_free::DeferredFree;
use crate::base::probe::broken;
use crate::format::address::ALIGN;
use crate::format::address::{Region, disk_record};
use crate::format::error::OpenError;
use crate::format::record::hint::{Hint, each_record};
use crate::format::record::manifest::Manifest;
use crate::format::record::{Header, Kind};
use crate::keyspace::index::{Index, Slot};
use crate::log::expiry_mark;
use crate::store::core::{index_hash, long_hash};
use crate::store::options::Options;

/// Bytes of memory per key, including the hash table's unused capacity.
const BYTES_PER_KEY: usize = 112;

/// The index and the log's end.
pub(crate) struct Rebuilt {
    pub state: State,
    pub chain: Chain,
    /// The last segment of the log, in memory.
    pub last: Option<Mapping>,
}

/// The state of a rebuild.
struct Rebuild<'a> {
    inventory: &'a Inventory,
    options: &'a Options,
    log_id: u64,
    hash_seed: u64,
    /// For each log segment, whether its hint can be trusted.
    hinted: HashMap<u64, bool>,
    state: State,
    /// Sequence number of the newest table of key spaces.
    table_sequence: u64,
    /// Width of the hash range that fitted in memory in one pass.
    width: u64,
}

/// Reads all segments.
///
/// # Errors
/// Corruption anywhere but in a tail that a crash may have torn, or a failed read.
pub(crate) fn rebuild(
    Source { options, manifest, purpose, .. }: Source<'_>,
    inventory: &Inventory,
    deferred_free: &DeferredFree,
) -> Result<Rebuilt, OpenError> {
    let Manifest { log_id, hash_seed, .. } = *manifest;
    let state =
        State::new((0..options.shards).map(|_| Parts::default()).collect(), deferred_free.clone());
    let hinted = HashMap::default();
    let (table_sequence, width) = (0, u64::MAX);
    let mut rebuild =
        Rebuild { inventory, options, log_id, hash_seed, hinted, state, table_sequence, width };
    let (chain, last) = rebuild.follow_log()?;
    // A validation reads the same as any pass, but for a range of hashes without keys.
    let mut from = if purpose == Purpose::Start { 0 } else { u64::MAX };
    while let Some(next) = rebuild.pass(from)? {
        from = next;
    }
    let log_next = inventory.log_next() << manifest.shift;
    let is_end_compacted = inventory.log_limit() < log_next;
    if (inventory.has_gaps() || is_end_compacted) && !broken!("sequence numbers go back") {
        // Compaction may have removed the newest records, but an archive or a follower can still
        // have them. No record's sequence is higher than its address in units of `ALIGN`.
        // That must stay true for the next record.
        let end = if is_end_compacted { chain.end.max(log_next) } else { chain.end };
        rebuild.state.sequence = rebuild.state.sequence.max(end / ALIGN);
    }
    Ok(Rebuilt { state: rebuild.state, chain, last })
}

impl Rebuild<'_> {
    /// Follows the log to its end, using hints where they exist.
    fn follow_log(&mut self) -> Result<(Chain, Option<Mapping>), OpenError> {
        let mut chain = Chain::new(self.log_id);
        let mut previous = None;
        for (at, segment) in self.inventory.log.iter().enumerate() {
            self.options.check_can_continue()?;
            chain.enter(previous, segment)?;
            previous = Some(segment);
            let Some(next) = self.inventory.log.get(at + 1) else {
                let mapping = segment.map()?;
                chain.frames(segment, mapping.as_slice(), |_, _| {});
                chain.finish(segment, mapping.as_slice())?;
                return Ok((chain, Some(mapping)));
            };
            let adjacent = next.start == segment.limit && !broken!("previous_end is ignored");
            let listed = segment.summary.map(|summary| summary.end);
            let expected = if adjacent { Some(next.header.previous_end) } else { listed };
            let hint = self.hint(segment, expected);
            let hinted = hint.is_some_and(|hint| chain.skip(&hint.header.frames));
            self.hinted.insert(segment.number, hinted);
            if !hinted {
                let mapping = segment.map()?;
                chain.frames(segment, mapping.as_slice(), |_, _| {});
            }
            if expected.is_some_and(|end| end != chain.end) {
                return Err(segment.corrupt(chain.end, "a frame is missing or corrupt"));
            }
        }
        Ok((chain, None))
    }

    /// The intact hint of a segment whose frames end where they are expected to.
    fn hint(&self, segment: &SegmentFile, expected: Option<u64>) -> Option<Hint> {
        let at = segment.limit - segment.start;
        Hint::load(&segment.file, at, self.log_id, segment.start)
            .filter(|hint| expected.is_none_or(|end| end == hint.header.frames.end))
    }

    /// Indexes the keys with hashes from `from` on, or as many as fit in memory. Returns the hash
    /// at which the remaining keys begin.
    fn pass(&mut self, from: u64) -> Result<Option<u64>, OpenError> {
        let memory = (self.options.rebuild_memory as u64).min(self.options.max_memory / 2);
        let limit = (memory as usize / BYTES_PER_KEY).max(self.options.tuning.min_rebuild_keys);
        let to = from.saturating_add(self.width);
        let mut pass = Pass { from, to, limit, newest: HashMap::default() };
        let inventory = self.inventory;
        for segment in inventory.segments() {
            self.options.check_can_continue()?;
            self.read(segment, &mut pass)?;
        }
        for entry in pass.newest.into_values().filter(|entry| entry.put) {
            let parts = &mut self.state.parts[usize::from(entry.shard)];
            let deferred_free = &self.state.deferred_free;
            parts
                .entry(entry.space)
                .or_insert_with(|| Index::new(deferred_free.clone()))
                .insert(entry.slot);
        }
        self.width = pass.to - pass.from;
        Ok(pass.to.checked_add(1))
    }

    fn read(&mut self, segment: &SegmentFile, pass: &mut Pass) -> Result<(), OpenError> {
        let listed = segment.summary.map(|summary| summary.end);
        if self
            .hinted
            .get(&segment.number)
            .copied()
            .unwrap_or(segment.header.region == Region::Merged)
            && let Some(hint) = self.hint(segment, listed)
        {
            let visited = hint.each(|entry| {
                let address = segment.start + entry.offset;
                self.visit(pass, address, &entry.header, entry.key, entry.value);
            });
            if visited.is_ok() {
                return Ok(());
            }
        }
        let mapping = segment.map()?;
        let bytes = mapping.as_slice();
        let frames = each_record(bytes, self.log_id, segment.start, |address, record| {
            self.visit(pass, address, &record.header, record.key, record.value);
        });
        match listed {
            Some(end) if end != frames.end => {
                Err(segment.corrupt(frames.end, "a frame is missing or corrupt"))
            }
            _ => Ok(()),
        }
    }

    fn visit(&mut self, pass: &mut Pass, address: u64, header: &Header, key: &[u8], value: &[u8]) {
        let first = pass.from == 0;
        if first {
            self.state.sequence = self.state.sequence.max(header.sequence);
            self.state.replayed += 1;
        }
        if header.kind == Kind::Spaces {
            if first && header.sequence >= self.table_sequence {
                self.table_sequence = header.sequence;
                self.state.set_table(value);
            }
            return;
        }
        if let Some(before_ms) = expiry_mark::time_of(header, key) {
            return self.state.expiry_marks.add(header.sequence, before_ms);
        }
        if header.kind == Kind::BasePart {
            // A part does not affect its key's entry.
            return;
        }
        let id = self.identity(header.space, key);
        if !pass.wants(id) {
            return;
        }
        let (shards, now_s) = (self.options.shards, (self.options.clock.steady_ms() / 1000) as u32);
        let hash = index_hash(long_hash(self.hash_seed, key));
        let entry = Entry {
            sequence: header.sequence,
            slot: Slot::new(
                hash,
                header.kind.entry_address(address),
                header.total_len(),
                header.end(),
                self.options.usage.first(now_s),
            ),
            space: header.space,
            shard: (self.options.route)(key, shards),
            put: header.kind != Kind::Delete,
        };
        pass.add(id, entry);
    }

    fn identity(&self, space: u32, key: &[u8]) -> Identity {
        let seed = self.hash_seed ^ u64::from(space).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let hash = xxhash_rust::xxh3::xxh3_128_with_seed(key, seed);
        ((hash >> 64) as u64, hash as u64)
    }
}

/// 128 bits of the hash of a key and its key space.
type Identity = (u64, u64);

/// The newest record of a key so far.
#[derive(Clone, Copy)]
struct Entry {
    sequence: u64,
    slot: Slot,
    space: u32,
    shard: u16,
    put: bool,
}

/// One read of all segments, for the keys in a hash range.
struct Pass {
    from: u64,
    /// The last hash of the range.
    to: u64,
    limit: usize,
    newest: HashMap<Identity, Entry, Prehashed>,
}

impl Pass {
    fn wants(&self, id: Identity) -> bool {
        (self.from..=self.to).contains(&id.0)
    }

    fn add(&mut self, id: Identity, entry: Entry) {
        // Compaction gives a value's sequence number to its copy, or to the tombstone that replaces
        // it. While the value still exists, a crash may have undone the reason for that tombstone.
        let rank = |entry: &Entry| (entry.sequence, entry.put, disk_record(entry.slot.address()));
        let newest = self.newest.entry(id).or_insert(entry);
        if rank(&entry) > rank(newest) {
            *newest = entry;
        }
        if self.newest.len() > self.limit && self.to > self.from {
            self.to = self.from + (self.to - self.from) / 2;
            let to = self.to;
            self.newest.retain(|id, _| id.0 <= to);
        }
    }
}
