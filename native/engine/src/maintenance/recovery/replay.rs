//! Applies the end of the log to the index of a checkpoint.
//!
//! One thread reads and verifies the frames. Each worker owns some shards and indexes their
//! records. Entries with the same hash are distinguished by comparing keys: those in the end of the
//! log are in memory, and the others are read from disk in batches, once for the last record of
//! each key.

use std::hash::{Hash, Hasher};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use ferric_io::Mapping;
use ferric_runtime::random::HashMap;
use ferric_runtime::{channel, thread};

use super::chain::Chain;
use super::inventory::SegmentFile;
use super::prehashed::Prehashed;
use super::resolve::{KeyCheck, check_keys, has_key};
use super::state::{Parts, State, threads};
use crate::base::deferred_free::DeferredFree;
use crate::base::probe::broken;
use crate::format::address::{disk_record, is_in_log};
use crate::format::error::OpenError;
use crate::format::meta::End;
use crate::format::record::{Kind, View};
use crate::keyspace::index::{Index, Slot, SlotPosition};
use crate::log::{Segments, expiry_mark};
use crate::store::core::{index_hash, long_hash};
use crate::store::options::Options;

/// Records per batch sent to a worker, and the number of batches that may be queued.
const BATCH_RECORDS: usize = 1024;
const MAX_QUEUED_BATCHES: usize = 8;
/// With fewer records, the reading thread runs the workers itself at the end. It is less than a
/// batch, so that no queue fills before they start.
const MIN_PARALLEL_RECORDS: usize = BATCH_RECORDS / 4;
/// Records whose index slots are prefetched together.
const PREFETCH_RECORDS: usize = 16;
/// Bounds on the keys that a worker collects before it indexes them. Within these, it takes as many
/// as fit in its share of half the memory budget, at `WINNER_BYTES` each.
const MIN_WINNERS: u64 = 1 << 12;
const MAX_WINNERS: u64 = 1 << 20;
const WINNER_BYTES: u64 = 256;

/// The end of the log in memory.
pub(crate) struct Tail<'a> {
    /// Start address.
    pub begin: u64,
    /// Its segments, in order.
    pub segments: Vec<(&'a SegmentFile, &'a Mapping)>,
}

impl Tail<'_> {
    /// The bytes from `address` on, if it is an address of the tail.
    fn at(&self, address: u64) -> Option<&[u8]> {
        if address < self.begin {
            return None;
        }
        let after = self.segments.partition_point(|(segment, _)| segment.start <= address);
        let (segment, mapping) = self.segments.get(after.checked_sub(1)?)?;
        mapping.as_slice().get((address - segment.start) as usize..)
    }

    /// The entry of `key`, if its record is in the tail. Calls `on_disk` with the addresses of
    /// other records that may have the key.
    fn find(
        &self,
        index: &Index,
        hash: u32,
        key: &[u8],
        mut on_disk: impl FnMut(u64),
    ) -> Option<SlotPosition> {
        index.find(hash, |slot| {
            let address = disk_record(slot.address());
            let record = self.at(address);
            if record.is_none() {
                on_disk(address);
            }
            record.is_some_and(|record| has_key(record, key))
        })
    }
}

/// A record of a key, as sent to a worker.
struct KeyRecord<'a> {
    address: u64,
    shard: u16,
    kind: Kind,
    space: u32,
    len: u32,
    end: End,
    key: &'a [u8],
}

/// Parameters that are the same for all records.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub options: &'a Options,
    pub segments: &'a Segments,
    pub hash_seed: u64,
    pub deferred_free: &'a DeferredFree,
}

/// Applies the records of the tail to `state` and follows the chain to its end.
///
/// # Errors
/// Corruption, or a failed read.
pub(crate) fn replay(
    context: Context<'_>,
    tail: &Tail<'_>,
    chain: &mut Chain,
    state: &mut State,
) -> Result<(), OpenError> {
    let shards = state.parts.len();
    let workers = threads(shards);
    let mut parts: Vec<Vec<(usize, Parts)>> = (0..workers).map(|_| Vec::new()).collect();
    for (shard, part) in std::mem::take(&mut state.parts).into_iter().enumerate() {
        parts[shard % workers].push((shard, part));
    }
    let finished = thread::scope(|scope| {
        let (mut senders, mut unstarted, mut handles) = (Vec::new(), Vec::new(), Vec::new());
        for shards in parts {
            let (sender, receiver) = sync_channel(MAX_QUEUED_BATCHES);
            senders.push(sender);
            let worker = Worker { context, tail, shards, winners: HashMap::default() };
            unstarted.push(move || worker.run(receiver));
        }
        let start_workers = &mut || handles.extend(unstarted.drain(..).map(|run| scope.spawn(run)));
        let batches = (0..workers).map(|_| Vec::new()).collect();
        let mut dispatch = Dispatch { senders, batches, records: 0, start_workers, state };
        let outcome = read_tail(context, tail, chain, &mut dispatch);
        dispatch.flush();
        drop(dispatch);
        let mut all = Vec::new();
        for run in unstarted {
            all.extend(run()?);
        }
        for handle in handles {
            all.extend(handle.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        outcome.map(|()| all)
    });
    let mut all = finished?;
    all.sort_unstable_by_key(|(shard, _)| *shard);
    state.parts = all.into_iter().map(|(_, parts)| parts).collect();
    Ok(())
}

fn read_tail<'a>(
    context: Context<'_>,
    tail: &'a Tail<'_>,
    chain: &mut Chain,
    dispatch: &mut Dispatch<'a, '_>,
) -> Result<(), OpenError> {
    let segments: Vec<&SegmentFile> = tail.segments.iter().map(|(segment, _)| *segment).collect();
    for (at, (_, mapping)) in tail.segments.iter().enumerate() {
        context.options.check_can_continue()?;
        chain.follow_tail(tail.begin, (&segments, at), mapping.as_slice(), |address, record| {
            dispatch.record(context, address, record);
        })?;
    }
    Ok(())
}

/// Distributes records to the workers.
struct Dispatch<'a, 's> {
    senders: Vec<SyncSender<Vec<KeyRecord<'a>>>>,
    /// The next batch of each worker.
    batches: Vec<Vec<KeyRecord<'a>>>,
    /// Records passed to the workers.
    records: usize,
    start_workers: &'s mut dyn FnMut(),
    state: &'s mut State,
}

impl<'a> Dispatch<'a, '_> {
    fn record(&mut self, context: Context<'_>, address: u64, record: &View<'a>) {
        let header = &record.header;
        self.state.sequence = self.state.sequence.max(header.sequence);
        self.state.replayed += 1;
        if let Some(before_ms) = expiry_mark::time_of(header, record.key) {
            return self.state.expiry_marks.add(header.sequence, before_ms);
        }
        match header.kind {
            Kind::Spaces => return self.state.set_table(record.value),
            // A part does not affect its key's entry.
            Kind::BasePart => return,
            _ => {}
        }
        let options = context.options;
        let shard = (options.route)(record.key, options.shards);
        let seen = KeyRecord {
            address,
            shard,
            kind: header.kind,
            space: header.space,
            len: header.total_len() as u32,
            end: header.end(),
            key: record.key,
        };
        self.records += 1;
        if self.records == MIN_PARALLEL_RECORDS {
            (self.start_workers)();
        }
        let worker = usize::from(shard) % self.senders.len();
        let batch = &mut self.batches[worker];
        batch.push(seen);
        if batch.len() >= BATCH_RECORDS {
            let batch = std::mem::replace(batch, Vec::with_capacity(BATCH_RECORDS));
            // A worker that has exited reports its error when it is joined.
            drop(channel::send(&self.senders[worker], batch));
        }
    }

    fn flush(&mut self) {
        for (sender, batch) in self.senders.iter().zip(self.batches.drain(..)) {
            drop(channel::send(sender, batch));
        }
    }
}

/// A key with its hash.
#[derive(PartialEq, Eq)]
struct Hashed<'a> {
    hash: u64,
    space: u32,
    key: &'a [u8],
}

impl Hash for Hashed<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.hash.rotate_left(self.space));
    }
}

/// The last record of a key seen so far.
struct Winner {
    /// Index into the worker's shards.
    shard: u16,
    address: u64,
    put: bool,
    slot: Slot,
}

/// Replays the records of some shards.
struct Worker<'a, 't> {
    context: Context<'a>,
    tail: &'t Tail<'t>,
    shards: Vec<(usize, Parts)>,
    winners: HashMap<Hashed<'t>, Winner, Prehashed>,
}

impl<'t> Worker<'_, 't> {
    /// # Errors
    /// A record cannot be read.
    fn run(
        mut self,
        batches: Receiver<Vec<KeyRecord<'t>>>,
    ) -> Result<Vec<(usize, Parts)>, OpenError> {
        let options = self.context.options;
        let stamp = options.usage.first((options.clock.steady_ms() / 1000) as u32);
        let share = options.max_memory / 2 / threads(options.shards.into()) as u64;
        let limit = (share / WINNER_BYTES).clamp(MIN_WINNERS, MAX_WINNERS) as usize;
        while let Ok(mut batch) = channel::recv(&batches) {
            // The sort is stable, so each key's records keep their order.
            batch.sort_by_key(|record| (record.shard, record.space));
            for run in batch.chunk_by(|a, b| (a.shard, a.space) == (b.shard, b.space)) {
                self.index_run(run, stamp);
            }
            if self.winners.len() >= limit {
                self.enter()?;
            }
        }
        self.enter()?;
        Ok(self.shards)
    }

    /// Indexes records of one shard and keyspace, except those whose hash matches an entry outside
    /// the tail. Only [`Worker::enter`] changes such an entry, so until then all later records of
    /// the key are postponed too.
    fn index_run(&mut self, run: &[KeyRecord<'t>], stamp: u32) {
        let (Context { hash_seed, deferred_free, .. }, space) = (self.context, run[0].space);
        let shard = self.shards.iter().position(|(shard, _)| *shard == usize::from(run[0].shard));
        let shard = shard.expect("records go to the worker that has their shard") as u16;
        let index = index_of(deferred_free, &mut self.shards, shard, space);
        for group in run.chunks(PREFETCH_RECORDS) {
            let mut hashes = [0; PREFETCH_RECORDS];
            for (record, hash) in group.iter().zip(&mut hashes) {
                *hash = long_hash(hash_seed, record.key);
                index.prefetch(index_hash(*hash));
            }
            for (&KeyRecord { address, kind, len, end, key, .. }, hash) in group.iter().zip(hashes)
            {
                if kind == Kind::Delete && broken!("deletions are not replayed") {
                    continue;
                }
                let to = kind.entry_address(address);
                let slot = Slot::new(index_hash(hash), to, len.into(), end, stamp);
                let winner = Winner { shard, address, put: kind != Kind::Delete, slot };
                let mut needs_disk = false;
                match self.tail.find(index, slot.hash(), key, |_| needs_disk = true) {
                    None if needs_disk => {
                        _ = self.winners.insert(Hashed { hash, space, key }, winner)
                    }
                    place => apply(index, place, &winner),
                }
            }
        }
    }

    /// Adds the winners collected so far to the index.
    fn enter(&mut self) -> Result<(), OpenError> {
        let winners: Vec<(Hashed<'t>, Winner)> = self.winners.drain().collect();
        let (tail, shards) = (self.tail, &mut self.shards);
        let mut questions: Vec<KeyCheck> = Vec::new();
        for (number, (key, winner)) in winners.iter().enumerate() {
            let index = index_of(self.context.deferred_free, shards, winner.shard, key.space);
            let before = questions.len();
            let ask = |address| questions.push(KeyCheck { address, winner: number });
            let place = tail.find(index, winner.slot.hash(), key.key, ask);
            if place.is_some() {
                questions.truncate(before);
            }
            if questions.len() == before {
                apply(index, place, winner);
            }
        }
        let asked: Vec<usize> = questions.iter().map(|question| question.winner).collect();
        let segments = self.context.segments;
        let dir = &self.context.options.dir;
        let answers = check_keys(dir, segments, &mut questions, |number| winners[number].0.key)?;
        let found: HashMap<usize, u64> =
            answers.into_iter().map(|yes| (yes.winner, yes.address)).collect();
        let mut last = None;
        for number in asked {
            // One winner may have several consecutive questions.
            if last.replace(number) != Some(number) {
                let (key, winner) = &winners[number];
                let index = index_of(self.context.deferred_free, shards, winner.shard, key.space);
                let place = found.get(&number).and_then(|address| {
                    let is_it = |slot: Slot| disk_record(slot.address()) == *address;
                    index.find(winner.slot.hash(), is_it)
                });
                apply(index, place, winner);
            }
        }
        Ok(())
    }
}

fn index_of<'i>(
    deferred_free: &DeferredFree,
    shards: &'i mut [(usize, Parts)],
    shard: u16,
    space: u32,
) -> &'i mut Index {
    shards[usize::from(shard)].1.entry(space).or_insert_with(|| Index::new(deferred_free.clone()))
}

/// Indexes a record of a key whose entry is at `place`, unless the checkpoint has a later
/// one.
fn apply(index: &mut Index, place: Option<SlotPosition>, winner: &Winner) {
    match place {
        Some(place) => {
            let old = disk_record(index.slot(place).address());
            let is_newer = is_in_log(old) && old > winner.address;
            match (is_newer, winner.put) {
                (true, _) => {}
                (false, true) => index.set(place, winner.slot),
                (false, false) => index.remove(place),
            }
        }
        None if winner.put => index.insert(winner.slot),
        None => {}
    }
}
