//! Checks that compaction preserves the data in the segment files, by reading the files themselves.
//! A key's record with the highest sequence among the store's segments is authoritative.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_io::sim::{Fault, SimIo};
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread::{self, JoinHandle};
use ferric_runtime::{sim, time};
use ferric_test_support::{Receive, seeds};

use super::*;
use crate::Lsn;
use crate::base::clock::ManualClock;
use crate::base::deferred_free::DeferredFreeQueue;
use crate::format::address::{Region, region};
use crate::format::meta::Meta;
use crate::format::record::frame::{self, BLOCK};
use crate::format::record::summary::Summary;
use crate::format::record::{Kind, MAX_VALUE, compressed};
use crate::format::spaces::SpaceTable;
use crate::keyspace::index::{ACCESS_SPAN, Slot};
use crate::keyspace::live::Share;
use crate::keyspace::missing::Missing;
use crate::keyspace::shard::Space;
use crate::maintenance::recovery;
use crate::maintenance::sweep::{Precision, sweep_table};
use crate::store::access::{Access, Source};
use crate::store::disk_budget::CopyLimits;

mod concurrent;
mod copying;
mod failures;
mod hinted;
mod lanes;
mod random;
mod tombstones;

const NOW: u64 = 1_000_000;
const SPACES: u16 = 3;

/// Keys of all spaces with value and expiry.
type Content = BTreeMap<(u16, Vec<u8>), (Vec<u8>, u64)>;

/// A store whose only background thread is the committer, and its expected contents.
struct Store {
    io: SimIo,
    core: Arc<Core>,
    clock: Arc<ManualClock>,
    now: u64,
    control: Arc<Control>,
    compactor: Compactor,
    checkpointer: Checkpointer,
    log_id: u64,
    /// Sealed segments get hints.
    hinted: bool,
    model: Content,
    committer: Option<JoinHandle<()>>,
    _free_queue: DeferredFreeQueue,
}

impl Compactor {
    /// Excludes exactly these segments from compaction.
    fn leave_out(&mut self, numbers: impl IntoIterator<Item = u64>) {
        let left = |number| (number, (time::now(), u32::MAX));
        self.unreadable = numbers.into_iter().map(left).collect();
    }
}

fn route(key: &[u8], shards: u16) -> u16 {
    u16::from(key.last().copied().unwrap_or(0)) % shards
}

impl Store {
    fn new() -> Store {
        Store::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut Options)) -> Store {
        let io = SimIo::new();
        let clock = Arc::new(ManualClock::new(NOW));
        let mut options = Options::new("/store", Arc::new(io.clone()));
        (options.shards, options.spaces, options.segment_size) = (3, SPACES, 64 << 10);
        (options.route, options.clock) = (route, Arc::clone(&clock) as _);
        (options.merge_rate, options.compression) = (0, Compression::None);
        change(&mut options);
        let recovered = recovery::open(&options).expect("open");
        let (core, files) = (recovered.core, recovered.files);
        let committer = recovered.committer;
        let committer = Mutex::new(committer);
        let committer = thread::spawn(move || crate::log::run_committer(&committer));
        let control = Arc::new(Control::default());
        let log_id = files.log_id;
        let compactor = Compactor::new(Arc::clone(&core), files, Arc::clone(&control), &options);
        Store {
            io,
            core,
            clock,
            now: NOW,
            control,
            compactor,
            checkpointer: recovered.start.checkpointer,
            log_id,
            hinted: false,
            model: Content::new(),
            committer: Some(committer),
            _free_queue: recovered.free_queue,
        }
    }

    /// Corrupts or repairs a byte of the first segment, which is then read from its file.
    fn corrupt_first(&self, offset: u64) {
        self.io.corrupt(&self.compactor.files.path_of(0), offset, 1).expect("corrupt");
        let log = &self.core.log;
        let mapping = log.segments.file(0).expect("a file").map(log.segments.size());
        let memory = crate::log::Memory::Mapped(mapping.expect("mapped"));
        log.segments.replace(0, Some(memory), &log.deferred_free);
    }

    fn round(&mut self, effort: Effort) -> Result<bool, CompactionError> {
        let (copy, costly) = (CopyLimits::NONE, &Default::default());
        match self.compactor.plan(&Goal { effort, copy, only: None, costly }) {
            Planned::Round(plan) => {
                self.compactor.run(*plan, &self.checkpointer, false).map(|()| true)
            }
            Planned::NotYet | Planned::Nothing => Ok(false),
        }
    }

    fn enter(&self) -> Access<'_> {
        Access::new(&self.core, self.now)
    }

    fn pass(&mut self, ms: u64) {
        self.now += ms;
        self.clock.set(self.now);
        let now = self.now;
        self.model.retain(|_, (_, expiry)| *expiry == 0 || now <= *expiry);
    }

    fn put_expiring(&mut self, space: u16, key: &[u8], value: &[u8], expiry_ms: u64) {
        let mut access = self.enter();
        let addressed = access.key(space, route(key, 3), key);
        let meta = Meta { expiry_ms, ..Meta::default() };
        access.lock(&addressed).put(&addressed, meta, value).expect("put");
        drop(access);
        self.model.insert((space, key.to_vec()), (value.to_vec(), expiry_ms));
    }

    fn put(&mut self, key: &[u8], value: &[u8]) {
        self.put_expiring(0, key, value, 0);
    }

    /// Puts `count` keys with values of `len` bytes.
    fn put_numbered(&mut self, count: u8, len: usize) {
        (0..count).for_each(|n| self.put(&[b'k', n], &vec![n; len]));
    }

    fn delete(&mut self, space: u16, key: &[u8]) {
        let mut access = self.enter();
        let addressed = access.key(space, route(key, 3), key);
        access.lock(&addressed).delete(&addressed).expect("delete");
        drop(access);
        self.model.remove(&(space, key.to_vec()));
    }

    fn flush(&mut self, space: u16) {
        self.enter().flush(&[space]).expect("flush");
        self.model.retain(|(of, _), _| *of != space);
    }

    fn swap(&mut self, a: u16, b: u16) {
        self.enter().swap(a, b).expect("swap");
        let other = |space| {
            if space == a {
                b
            } else if space == b {
                a
            } else {
                space
            }
        };
        self.model = std::mem::take(&mut self.model)
            .into_iter()
            .map(|((s, k), v)| ((other(s), k), v))
            .collect();
    }

    fn sweep(&self) {
        sweep(&self.core, self.now);
    }

    /// Waits until everything is durable.
    fn wait_synced(&self) {
        let lsn = self.core.log.written();
        let (sender, receiver) = std::sync::mpsc::channel();
        let waiter = Box::new(move |outcome: Result<Lsn, _>| {
            let _ = sender.send(outcome.is_ok());
        });
        if self.core.log.wait_durable(lsn, waiter).is_none() {
            assert!(receiver.receive("the sync"));
        }
    }

    /// Begins a new segment, and summarises the earlier ones.
    fn seal(&mut self) {
        self.seal_without_looking();
        self.summarise(|_| true);
    }

    fn seal_without_looking(&mut self) {
        self.wait_synced();
        let before = self.core.log.written() >> 16;
        let mut filler = 0u32;
        while self.core.log.written() >> 16 == before {
            self.put(format!("filler{filler}").as_bytes(), &[0; 24_000]);
            self.delete(0, format!("filler{filler}").as_bytes());
            self.wait_synced();
            filler += 1;
        }
    }

    fn summarise(&self, wanted: impl Fn(u64) -> bool) {
        let segments = &self.core.log.segments;
        for state in segments.states() {
            let end = segments.start(state.number + u64::from(state.span));
            let sealed = state.has_file && end <= self.core.log.durable();
            if region(end - 1) != Region::Log
                || state.summary.is_some()
                || !sealed
                || !wanted(state.number)
            {
                continue;
            }
            if self.hinted {
                crate::store::seal::seal(&self.core, self.log_id, state.number, |_| true)
                    .expect("sealed");
                continue;
            }
            let mut summary = Summary::default();
            summary.end = self.each_record(state.number, |header, _, _| {
                let first = summary.max_sequence == 0;
                let lowest = if first { u64::MAX } else { summary.min_sequence };
                summary.min_sequence = lowest.min(header.sequence);
                summary.max_sequence = summary.max_sequence.max(header.sequence);
                if header.kind != Kind::Spaces {
                    summary.records += 1;
                    summary.tombstones += u64::from(header.kind == Kind::Delete);
                    summary.bytes += Slot::new(0, 8, header.total_len(), 0, 0).weight();
                }
            });
            segments.set_summary(state.number, summary);
        }
    }

    /// Visits the records in a segment's file; returns where its frames end.
    fn each_record(
        &self,
        number: u64,
        mut visit: impl FnMut(&crate::format::record::Header, &[u8], &[u8]),
    ) -> u64 {
        let segments = &self.core.log.segments;
        let Some(file) = segments.file(number) else { return 0 };
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        let start = segments.start(number);
        let mut at = start + BLOCK;
        while let Some(rest) = bytes.get((at - start) as usize..)
            && let Ok((frame, records)) = frame::read(rest, self.log_id, at)
        {
            records.for_each(|(_, record)| visit(&record.header, record.key, record.value));
            at = frame.end();
        }
        at
    }

    /// The contents according to the store's files, with or without the retired segments.
    fn truth(&self, with_retired: bool) -> Content {
        let truths = [false, true].map(|last| self.truth_by(with_retired, last));
        assert_eq!(truths[0], truths[1], "copies of a record are alike");
        truths[0].clone()
    }

    /// `last` chooses whether the last or the first of two copies of a record counts.
    fn truth_by(&self, with_retired: bool, last: bool) -> Content {
        self.wait_synced();
        type Version = (u64, Option<(Vec<u8>, u64)>);
        let mut newest: BTreeMap<(u32, Vec<u8>), Version> = BTreeMap::new();
        let mut spaces = (0, SpaceTable::first(SPACES));
        for state in self.core.log.segments.states() {
            if !with_retired && self.compactor.retired.contains(&state.number) {
                continue;
            }
            self.each_record(state.number, |header, key, value| {
                let value = match header.kind {
                    Kind::Spaces if header.sequence > spaces.0 => {
                        spaces = (header.sequence, SpaceTable::decode(value).unwrap());
                        return;
                    }
                    Kind::Spaces => return,
                    Kind::Delete => None,
                    Kind::Put => Some((value.to_vec(), header.expiry_ms)),
                    Kind::PutCompressed => {
                        let value = compressed::decompress(value, MAX_VALUE).unwrap();
                        Some((value, header.expiry_ms))
                    }
                    Kind::Delta | Kind::Base | Kind::BasePart | Kind::Shared => {
                        panic!("no objects here")
                    }
                };
                let entry = newest.entry((header.space, key.to_vec())).or_default();
                if header.sequence > entry.0 || last && header.sequence == entry.0 {
                    *entry = (header.sequence, value);
                }
            });
        }
        let mut content = Content::new();
        for ((id, key), (_, value)) in newest {
            let space = spaces.1.ids.iter().position(|known| *known == id);
            if let (Some(space), Some((value, expiry))) = (space, value)
                && (expiry == 0 || self.now <= expiry)
            {
                content.insert((space as u16, key), (value, expiry));
            }
        }
        content
    }

    /// The contents that a reader sees.
    fn shown(&self) -> Content {
        let mut content = Content::new();
        for space in 0..SPACES {
            let mut cursor = 0;
            loop {
                let mut visit = |key: &[u8], entry: crate::store::access::Entry<'_>| {
                    let value = (entry.value.to_vec(), entry.meta.expiry_ms);
                    content.insert((space, key.to_vec()), value);
                };
                cursor = self.enter().scan(space, cursor, 100, &mut visit).expect("in memory");
                if cursor == 0 {
                    break;
                }
            }
        }
        content
    }

    fn check(&self) {
        assert_eq!(self.truth(true), self.model, "with the inputs, as before publication");
        assert_eq!(self.truth(false), self.model, "without the inputs");
        assert_eq!(self.shown(), self.model, "in the index");
        self.check_accounts();
    }

    /// The live records by segment are those that the index points to.
    fn check_accounts(&self) {
        let mut counted: BTreeMap<u64, u64> = BTreeMap::new();
        for shard in self.core.keyspace.shards() {
            shard.read().spaces.iter().for_each(|space| count_entries(space, &mut counted));
        }
        let emptied = self.core.keyspace.spaces().emptied.lock();
        emptied.iter().for_each(|(_, space)| count_entries(space, &mut counted));
        for state in self.core.log.segments.states() {
            let live = SegmentStats::live_in(&self.core, &[state.number]);
            let numbers = state.number..state.number + u64::from(state.span);
            let of: u64 = numbers.filter_map(|number| counted.remove(&number)).sum();
            assert_eq!(live, of, "{:x}", state.number);
        }
        assert_eq!(counted, BTreeMap::new(), "segments that are not there");
    }

    /// Compacts everything possible, and checks the outcome before and after publication.
    fn merge(&mut self) {
        while self.round(Effort::Everything).expect("merge") {
            self.check();
        }
        self.publish();
        self.check();
    }

    fn publish(&mut self) {
        self.sweep();
        let retired = self.compactor.retired().to_vec();
        assert_eq!(retired, self.compactor.retired, "nothing points to them");
        self.wait_synced();
        for &number in &retired {
            drop(self.core.log.segments.remove(number, &self.core.log.deferred_free));
        }
        self.compactor.files.remove_segments(&retired).expect("remove");
        self.compactor.forget_retired();
    }

    /// Records of a kind in the files.
    fn count(&self, kind: Kind) -> usize {
        let mut count = 0;
        for state in self.core.log.segments.states() {
            self.each_record(state.number, |header, key, _| {
                // An expiry mark has the form of a tombstone, but is no key's.
                let is_mark = crate::log::expiry_mark::time_of(header, key).is_some();
                count +=
                    usize::from(header.kind == kind && !is_mark && !key.starts_with(b"filler"));
            });
        }
        count
    }

    fn regions(&self) -> (usize, usize) {
        let states = self.core.log.segments.states();
        let merged = |state: &&crate::log::SegmentState| state.number >= 1 << 32;
        let merged = states.iter().filter(merged).count();
        (states.len() - merged, merged)
    }
}

/// Removes what has expired from the index, and accounts for emptied spaces, as the sweeper does.
fn sweep(core: &Core, now_ms: u64) {
    for (number, shard) in (0..).zip(core.keyspace.shards()) {
        let mut shard = shard.write();
        for space in 0..usize::from(SPACES) {
            for table in 0..shard.spaces[space].index.tables() {
                let (part, missing) = ((number, space), &mut Missing::default());
                sweep_table(core, &mut shard, part, table, (now_ms, Precision::InMemory), missing);
            }
        }
    }
    for (number, space) in std::mem::take(&mut *core.keyspace.spaces().emptied.lock()) {
        let mut shard = core.keyspace.shards()[number].write();
        for slot in (0..space.index.tables()).flat_map(|table| space.index.entries(table)) {
            shard.live.remove(slot.address(), slot, None);
        }
    }
}

fn count_entries(space: &Space, counted: &mut BTreeMap<u64, u64>) {
    for slot in (0..space.index.tables()).flat_map(|table| space.index.entries(table)) {
        *counted.entry(slot.address() >> 16).or_default() += 1;
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.core.log.stop();
        drop(self.committer.take().map(JoinHandle::join));
    }
}
