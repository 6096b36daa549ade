//! The cloud tier, on a simulated disk and a simulated bucket.

mod copies;
mod simulation;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_bucket::{Bucket, ObjectInfo, Payload, SimulatedBucket};
use ferric_engine::io::sim::SimIo;
use ferric_engine::{
    Access, Change, Changed, Clock, CloudOptions, CloudStats, CloudTier, Engine, Keep, ManualClock,
    Meta, Observer, OpenError, Options, ReadError, WriteError,
};
use ferric_runtime::sim;
use ferric_runtime::sync::RwLock;
use ferric_test_support::Receive;

use crate::common::chains::{self, Step};
use crate::common::list::Lists;
use crate::common::rng::Rng;
use crate::common::watch::merge;
use crate::common::{NOW, eventually, key, options, run, simulated, wait, wait_for_space, write};

/// A limit that no store can meet, so that every sealed segment is uploaded.
const TINY: u64 = 1;
/// Longer than the delete delay and the time between two listings.
const LONG_MS: u64 = 2 * 3_600_000;

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// A disk and its client of the bucket.
struct Node {
    io: SimIo,
    bucket: Arc<SimulatedBucket>,
    clock: Arc<ManualClock>,
}

impl Node {
    fn new(seed: u64) -> Node {
        Node::of(SimIo::new(), SimulatedBucket::new(seed))
    }

    fn of(io: SimIo, bucket: SimulatedBucket) -> Node {
        Node { io, bucket: Arc::new(bucket), clock: Arc::new(ManualClock::new(NOW)) }
    }

    fn cloud(&self, local_limit: u64) -> CloudOptions {
        let options = CloudOptions::new(self.bucket.clone(), Arc::new(self.io.clone()), "/store");
        // A long timeout, so that a busy machine causes no outage. The delay sets how often claims
        // are checked.
        let (timeout, delete_delay) = (Duration::from_secs(100), Duration::from_secs(1));
        CloudOptions { local_limit, timeout, delete_delay, ..options }
    }

    fn options(&self, local_limit: u64) -> Options {
        Options {
            cloud: Some(CloudTier::new(self.cloud(local_limit))),
            clock: self.clock.clone(),
            codec: Arc::new(Lists),
            max_memory: 1 << 20,
            writes_zeros: false,
            ..options(Arc::new(self.io.clone()))
        }
    }

    fn open(&self, local_limit: u64) -> Arc<Engine> {
        Engine::open(self.options(local_limit)).expect("open")
    }

    /// A closed store whose keys are all remote.
    fn with_remote(seed: u64, keys: u64) -> (Node, Model) {
        let (node, mut model) = (Node::new(seed), Model::new());
        let engine = node.open(TINY);
        fill(&engine, &mut model, 0..keys, 0);
        offload_all(&engine);
        engine.close().expect("close");
        (node, model)
    }

    fn objects(&self) -> Vec<String> {
        self.bucket.names().into_iter().filter(|name| name.contains("/segments/")).collect()
    }

    /// Advances the clock until the bucket has `count` objects.
    fn await_objects(&self, count: impl Fn() -> u64) {
        eventually("unused objects are deleted", || {
            self.clock.set(self.clock.now_ms() + LONG_MS);
            self.objects().len() as u64 == count()
        });
    }
}

fn name(number: u64) -> Vec<u8> {
    format!("key{number}").into_bytes()
}

/// An incompressible value.
fn value(number: u64, version: u64) -> Vec<u8> {
    let mut rng = Rng(number * 1_000_003 + version + 1);
    (0..500).flat_map(|_| rng.below(u64::MAX).to_le_bytes()).collect()
}

fn change(engine: &Engine, name: &[u8], value: Option<&[u8]>) -> Result<u64, WriteError> {
    loop {
        match write(engine, 0, &[(name, value)]) {
            Err(WriteError::Busy) => wait_for_space(engine),
            outcome => return outcome,
        }
    }
}

fn fill(engine: &Engine, model: &mut Model, numbers: Range<u64>, version: u64) {
    for number in numbers {
        change(engine, &name(number), Some(&value(number, version))).expect("written");
        model.insert(name(number), value(number, version));
    }
    assert!(wait(engine, engine.written()));
}

fn cloud(engine: &Engine) -> CloudStats {
    engine.stats().cloud.unwrap_or_default()
}

/// Seals what has been written, and waits until nothing sealed is local.
fn offload_all(engine: &Engine) {
    for _ in 0..3 {
        change(engine, b"filler", Some(&[0; 30_000])).expect("written");
        assert!(wait(engine, engine.written()));
    }
    change(engine, b"filler", None).expect("deleted");
    eventually("all sealed segments are remote", || {
        let stats = engine.stats();
        let remote = stats.cloud.unwrap_or_default().remote_segments;
        stats.segments == 1 && remote > 0 && stats.merged_segments == remote
    });
}

fn read_in(engine: &Engine, space: u16, name: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
    let get = |access: &mut Access<'_>| {
        let key = key(engine, access, space, name);
        access.read(&key, true, |entry| entry.map(|entry| entry.value.to_vec()))
    };
    run(engine, NOW, get).map(|(value, _)| value)
}

fn read(engine: &Engine, name: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
    read_in(engine, 0, name)
}

fn names(engine: &Engine) -> Vec<Vec<u8>> {
    let (mut names, mut cursor) = (Vec::new(), 0);
    loop {
        let scan = |access: &mut Access<'_>| {
            access.scan_names(0, cursor, 100, &mut |name, _| names.push(name.to_vec()))
        };
        cursor = run(engine, NOW, scan).expect("names are local").0;
        if cursor == 0 {
            names.sort();
            names.dedup();
            return names;
        }
    }
}

/// Checks all values against the model. Waits for an outage to end, but accepts no wrong answer.
fn verify(engine: &Engine, model: &Model) {
    assert!(names(engine).iter().eq(model.keys()));
    for (name, value) in model {
        eventually("the value is available", || match read(engine, name) {
            Err(ReadError::Unavailable) => false,
            found => {
                assert!(found == Ok(Some(value.clone())), "{}", name.escape_ascii());
                true
            }
        });
    }
    assert_eq!((engine.stats().damaged, engine.corruption()), (0, Vec::new()));
}

fn flush(engine: &Engine) {
    run(engine, NOW, |access| access.flush(&[0])).expect("flushed");
}

#[test]
#[ignore = "slow"]
fn a_load_far_larger_than_the_disk_is_slowed_and_not_refused() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(1), Model::new());
    node.io.disk_full_after(2 << 20);
    let engine = node.open(2 << 20);
    fill(&engine, &mut model, 0..1300, 0);
    assert_eq!(engine.stats().disk_refused_writes, 0);
    assert!(cloud(&engine).remote_bytes > 3 << 20);
    verify(&engine, &model);
    let stats = cloud(&engine);
    assert!(stats.misses > 0 && stats.cache_bytes <= (2 << 20) / 7, "{stats:?}");
}

#[test]
#[ignore = "slow"]
fn the_limit_holds_on_a_large_disk_and_the_disk_cache_saves_requests() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(1), Model::new());
    let engine = node.open(4 << 20);
    for first in (0..2000).step_by(100) {
        fill(&engine, &mut model, first..first + 100, 0);
        assert!(node.io.used() < 5 << 20, "{} bytes", node.io.used());
    }
    eventually("the cache is used", || {
        let (before, hot) = (cloud(&engine), (0..20).map(name));
        hot.for_each(|name| assert_eq!(read(&engine, &name), Ok(model.get(&name).cloned())));
        // Reading local keys evicts the hot ones from memory.
        (1600..2000).for_each(|number| assert!(read(&engine, &name(number)).is_ok()));
        let after = cloud(&engine);
        after.cache_hits > before.cache_hits
    });
}

/// Writes until a write is still delayed after the disk was measured again, or `numbers` ends.
fn fill_until_paced(engine: &Engine, model: &mut Model, numbers: Range<u64>) {
    for number in numbers {
        let attempt = || write(engine, 0, &[(&name(number), Some(&value(number, 0)))]);
        let outcome = attempt().or_else(|_| {
            assert!(wait(engine, engine.written()));
            engine.sweep_now();
            attempt()
        });
        if outcome == Err(WriteError::Busy) {
            return;
        }
        assert!(wait(engine, outcome.expect("written")));
        model.insert(name(number), value(number, 0));
    }
}

#[test]
#[ignore = "slow"]
fn the_limit_holds_while_the_maintenance_thread_is_not_scheduled() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(1), Model::new());
    let engine = node.open(4 << 20);
    // Ends the work that follows opening, so that compaction is idle.
    merge(&engine).expect("compacted");
    // The callback of a checkpoint runs on the maintenance thread.
    let ((stalled, has_stalled), (resume, is_resumed)) = (channel(), channel());
    engine.checkpoint(Box::new(move |_| {
        stalled.send(()).expect("the receiver exists");
        is_resumed.receive("the end of the stall")
    }));
    has_stalled.receive("the stall");
    fill_until_paced(&engine, &mut model, 0..1000);
    let used = node.io.used();
    resume.send(()).expect("the receiver exists");
    assert!((3 << 20..5 << 20).contains(&used), "{used} bytes");
    fill(&engine, &mut model, 1000..1200, 0);
    verify(&engine, &model);
}

#[test]
fn writes_pass_the_limit_while_compaction_is_paused() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(1), Model::new());
    let engine = node.open(1 << 20);
    engine.pause_compaction(true);
    fill(&engine, &mut model, 0..500, 0);
    // Far more than is granted at a time.
    change(&engine, b"large", Some(&vec![7; 1 << 20])).expect("written");
    assert!(node.io.used() > 2 << 20 && engine.stats().disk_refused_writes == 0);
}

/// Keeps a record of its own, as the change feed does.
struct LogReader;

impl Observer for LogReader {
    fn changed(&self, _space: u16, _key: &[u8], _change: Change) -> bool {
        false
    }

    fn rearranged(&self, _after: &[Option<u16>], _has_key: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _change: Change) -> bool {
        false
    }

    fn expired(&self, _keys: Vec<Changed>) {}

    fn needs_log_from(&self, access: &mut Access<'_>) -> Option<u64> {
        let key = access.reserved_key(b"position");
        assert_eq!(access.acquire(&key).expect("locked").exists(&key), Ok(false));
        None
    }
}

#[test]
fn compaction_does_not_wait_for_a_command_that_has_reserved_the_shards() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(1), Model::new());
    // With an archive, compaction logs which segments it has kept.
    let options = Options { replayable: true, ..node.options(4 << 20) };
    let engine = Engine::open(Options { observer: Arc::new(LogReader), ..options }).expect("open");
    engine.pause_compaction(true);
    (0..2).for_each(|version| fill(&engine, &mut model, 0..40, version));
    let written = engine.written();
    let mut access = engine.enter(NOW);
    // Such a command may be waiting for the space that compaction frees.
    let compacted = access.acquire_every().expect("locked").suspend(&[], Keep::Keys, || {
        engine.pause_compaction(false);
        merge(&engine)
    });
    drop(access);
    assert_eq!(compacted, Ok(Ok(())));
    assert!(engine.written() > written, "the list was not logged");
    verify(&engine, &model);
}

#[test]
fn an_outage_affects_only_remote_values_also_over_a_crash_and_a_rebuild() {
    let _simulation = simulated();
    let (node, mut model) = Node::with_remote(2, 100);
    node.bucket.set_outage(true);
    let engine = node.open(TINY);
    assert_eq!(read(&engine, &name(1)), Err(ReadError::Unavailable));
    fill(&engine, &mut model, 0..10, 1);
    assert!(wait(&engine, change(&engine, &name(10), None).expect("deleted")));
    model.remove(&name(10));
    for shards in [3, 2] {
        let crashed = Node::of(node.io.crash_images(1, 1).remove(0), SimulatedBucket::new(0));
        crashed.bucket.set_outage(true);
        let engine = Engine::open(Options { shards, ..crashed.options(TINY) }).expect("open");
        assert!(names(&engine).iter().eq(model.keys()));
        assert_eq!(read(&engine, &name(0)), Ok(Some(value(0, 1))));
        assert_eq!(read(&engine, &name(50)), Err(ReadError::Unavailable));
        assert!(engine.stats().data_bytes.abs_diff(400_000) < 40_000);
    }
    eventually("the outage is reported", || cloud(&engine).state == "unavailable");
    node.bucket.set_outage(false);
    verify(&engine, &model);
}

#[test]
fn the_servers_own_records_are_readable_during_an_outage() {
    let _simulation = simulated();
    let node = Node::new(3);
    let engine = node.open(0);
    let space = engine.reserved_space();
    write(&engine, space, &[(b"users", Some(&[7; 900])), (b"functions", Some(&value(1, 1)))])
        .expect("written");
    engine.close().expect("close");
    let engine = node.open(TINY);
    fill(&engine, &mut Model::new(), 0..20, 0);
    offload_all(&engine);
    engine.close().expect("close");
    node.bucket.set_outage(true);
    let engine = node.open(TINY);
    assert_eq!(read_in(&engine, space, b"users"), Ok(Some(vec![7; 900])));
    assert_eq!(read_in(&engine, space, b"functions"), Ok(Some(value(1, 1))));
    assert_eq!(read(&engine, &name(0)), Err(ReadError::Unavailable));
}

#[test]
fn large_collections_are_offloaded_and_survive_an_outage() {
    let _simulation = simulated();
    let node = Node::new(4);
    let open = || {
        // Enough for a value of several parts to become one record.
        Engine::open(Options { max_memory: 2 << 20, ..node.options(TINY) }).expect("open")
    };
    let engine = open();
    let mut list: Vec<_> = (0..30).map(|number| value(number, 0)).collect();
    let mut append = |engine: &Engine, string: Vec<u8>| {
        let step = |access: &mut Access<'_>| {
            let (bytes, delta) = (chains::name(0), crate::common::list::delta(list.len(), &string));
            let key = key(engine, access, 0, &bytes);
            let mut locked = access.lock(&key);
            let meta: Meta = locked.get(&key)?.expect("the list").meta;
            locked.write(&[ferric_engine::Op::Patch { key, meta, delta: &delta }])
        };
        let position = loop {
            match run(engine, NOW, step) {
                Err(WriteError::Busy) => wait_for_space(engine),
                outcome => break outcome.expect("appended").1,
            }
        };
        assert!(wait(engine, position));
        list.push(string);
        list.clone()
    };
    let first = (0..30).map(|number| value(number, 0)).collect();
    chains::execute(&engine, &Step::Put { key: 0, list: first, expiry_ms: 0 }).expect("put");
    append(&engine, value(30, 0));
    // The first pass makes one record of the chain, and the second moves that.
    change(&engine, b"filler", Some(&[0; 200_000])).expect("written");
    eventually("the chain has a new base", || engine.stats().base_rewrites > 0);
    offload_all(&engine);
    engine.pause_compaction(true);
    let list = append(&engine, value(31, 0));
    engine.close().expect("close");

    node.bucket.set_outage(true);
    let engine = open();
    assert_eq!(chains::get(&engine, 0).err(), Some(ReadError::Unavailable));
    node.bucket.set_outage(false);
    eventually("the list is available", || chains::get(&engine, 0).is_ok());
    assert_eq!(chains::get(&engine, 0).expect("read").map(|(list, _)| list), Some(list));
    assert_eq!(engine.stats().damaged, 0);
}

/// The simulation fails if compaction reads a shard whose lock it holds. A writer that arrived in
/// between would block both.
#[test]
fn compaction_for_the_tier_locks_a_shard_once_while_it_looks_for_long_values() {
    sim::run(1, || {
        let engine = Node::new(4).open(TINY);
        // Above an eighth of the memory budget, so that it cannot become one record.
        let list = (0..40).map(|number| value(number, 0)).collect();
        chains::execute(&engine, &Step::Put { key: 0, list, expiry_ms: 0 }).expect("put");
        chains::get(&engine, 0).expect("read");
        change(&engine, b"filler", Some(&[0; 200_000])).expect("written");
        eventually("compaction has looked for long values", || {
            sim::probe::take_marks().contains_key("compaction for the tier looks for long values")
        });
        engine.close().expect("close");
    });
}

/// A bucket whose reads and uploads of segments wait while the lock is held. Counts the uploads.
#[derive(Debug)]
struct Hanging(Arc<SimulatedBucket>, Arc<RwLock<()>>, AtomicUsize);

type Reply<T> = ferric_bucket::Result<T>;

impl Bucket for Hanging {
    fn get_range(&self, name: &str, range: Range<u64>, timeout: Duration) -> Reply<Vec<u8>> {
        drop(name.contains("/segments/").then(|| self.1.read()));
        self.0.get_range(name, range, timeout)
    }
    fn create(&self, name: &str, payload: Payload) -> Reply<()> {
        if name.contains("/segments/") {
            self.2.fetch_add(1, Ordering::Relaxed);
            drop(self.1.read());
        }
        self.0.create(name, payload)
    }
    fn get(&self, name: &str) -> Reply<Vec<u8>> {
        self.0.get(name)
    }
    fn head(&self, name: &str) -> Reply<ObjectInfo> {
        self.0.head(name)
    }
    fn list(&self, folder: &str, after: Option<&str>, limit: usize) -> Reply<Vec<ObjectInfo>> {
        self.0.list(folder, after, limit)
    }
    fn folders(&self, folder: &str) -> Reply<Vec<String>> {
        self.0.folders(folder)
    }
    fn copy(&self, from: &str, to: &str) -> Reply<()> {
        self.0.copy(from, to)
    }
    fn delete(&self, name: &str) -> Reply<()> {
        self.0.delete(name)
    }
    fn stats(&self) -> ferric_bucket::Stats {
        self.0.stats()
    }
}

#[test]
fn a_bucket_that_hangs_delays_neither_local_reads_nor_closing() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(5, 300);
    let gate = Arc::new(RwLock::new(()));
    let _closed = gate.write();
    let open = |timeout| {
        let bucket = Arc::new(Hanging(Arc::clone(&node.bucket), Arc::clone(&gate), 0.into()));
        let cloud = Some(CloudTier::new(CloudOptions { bucket, timeout, ..node.cloud(TINY) }) as _);
        Engine::open(Options { cloud, ..node.options(TINY) }).expect("open")
    };
    let engine = open(Duration::from_secs(3600));
    let (sender, ended) = channel();
    for name in model.keys() {
        let (mut access, sender) = (engine.enter(NOW), sender.clone());
        let key = key(&engine, &access, 0, name);
        assert_eq!(access.read(&key, true, |_| ()), Err(ReadError::Cold));
        engine.fetch(access.take_missing(), Box::new(move || sender.send(()).expect("sent")));
    }
    assert!(names(&engine).iter().eq(model.keys()), "these are read from the disk");
    assert!(ended.try_recv().is_err());
    engine.close().expect("close");
    (0..model.len()).for_each(|_| ended.receive("the end of a read"));

    let engine = open(Duration::from_millis(20));
    assert_eq!(read(&engine, &name(1)), Err(ReadError::Unavailable));
}

#[test]
fn a_slow_upload_does_not_hold_up_the_next_one() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(13, 100);
    let engine = node.open(0);
    node.await_objects(|| 0);
    engine.close().expect("close");
    let gate = Arc::new(RwLock::new(()));
    let closed = gate.write();
    let hanging = Arc::new(Hanging(Arc::clone(&node.bucket), Arc::clone(&gate), 0.into()));
    let timeout = Duration::from_secs(3600);
    let cloud = CloudOptions { bucket: hanging.clone(), timeout, ..node.cloud(TINY) };
    let cloud = Some(CloudTier::new(cloud) as _);
    let engine = Engine::open(Options { cloud, ..node.options(TINY) }).expect("open");
    eventually("uploads overlap", || hanging.2.load(Ordering::Relaxed) > 1);
    drop(closed);
    offload_all(&engine);
    verify(&engine, &model);
}

#[test]
fn the_log_that_is_kept_for_other_nodes_fits_the_limit() {
    let _simulation = simulated();
    assert_eq!(Node::new(16).open(4 << 20).keepable_log(), 2 << 20);
    assert_eq!(Node::new(16).open(0).keepable_log(), u64::MAX);
}

#[test]
fn the_merge_rate_does_not_apply_above_the_limit() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(14), Model::new());
    let engine = Engine::open(Options { merge_rate: 1, ..node.options(TINY) }).expect("open");
    fill(&engine, &mut model, 0..40, 0);
    offload_all(&engine);
    verify(&engine, &model);
}

#[test]
#[ignore = "slow"]
fn a_large_index_is_not_checkpointed_after_each_round_above_the_limit() {
    let _simulation = simulated();
    let node = Node::new(15);
    let open = |limit| Engine::open(Options { max_memory: 8 << 20, ..node.options(limit) });
    let engine = open(0).expect("open");
    engine.pause_compaction(true);
    for number in 0..20_000 {
        change(&engine, &name(number), Some(&[7; 40])).expect("written");
    }
    engine.close().expect("close");
    let engine = open(TINY).expect("open");
    offload_all(&engine);
    let stats = engine.stats();
    assert!(stats.checkpoints < stats.merges - 1, "{} of {}", stats.checkpoints, stats.merges);
    let crashed = Node::of(node.io.crash_images(1, 1).remove(0), node.bucket.new_client());
    drop(engine);
    let engine = crashed.open(TINY);
    for number in (0..20_000).step_by(1000) {
        assert_eq!(read(&engine, &name(number)), Ok(Some(vec![7; 40])));
    }
}

#[test]
#[ignore = "slow"]
fn a_full_disk_during_an_outage_refuses_writes_until_the_bucket_is_back() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(6), Model::new());
    node.io.disk_full_after(2 << 20);
    node.bucket.set_outage(true);
    let engine = node.open(1 << 20);
    let is_refused = |number: &u64| {
        let written = change(&engine, &name(*number), Some(&value(*number, 0)));
        model.extend(written.is_ok().then(|| (name(*number), value(*number, 0))));
        written == Err(WriteError::Full)
    };
    let refused = (0..1000).find(is_refused).expect("the disk fills");
    change(&engine, &name(0), None).expect("deletions go on");
    model.remove(&name(0));
    node.bucket.set_outage(false);
    eventually("space is freed", || cloud(&engine).local_bytes < 1 << 20);
    eventually("writes resume", || engine.paused().is_none());
    fill(&engine, &mut model, refused..refused + 300, 0);
    verify(&engine, &model);
}

#[test]
fn a_command_stops_waiting_for_uploads_when_the_log_fails() {
    let _simulation = simulated();
    let node = Node::new(6);
    let engine = node.open(256 << 10);
    let await_uploads = || engine.enter(NOW).await_uploads(1, &mut false);
    let must_wait = |number: u64| {
        change(&engine, &name(number), Some(&value(number, 0))).expect("written");
        assert!(wait(&engine, engine.written()));
        await_uploads() == Err(WriteError::Busy)
    };
    assert!((0..1000).any(must_wait));
    engine.abandon("the disk has failed");
    assert_eq!(await_uploads(), Ok(()));
    assert_eq!(change(&engine, b"key", Some(b"value")), Err(WriteError::Failed));
}

#[test]
fn a_flush_empties_the_bucket_without_a_download() {
    let _simulation = simulated();
    let (node, _) = Node::with_remote(7, 100);
    let engine = node.open(TINY);
    let before = node.bucket.stats().bytes_downloaded;
    flush(&engine);
    node.await_objects(|| 0);
    assert!(node.bucket.stats().bytes_downloaded - before < 4000);
}

#[test]
fn only_mostly_dead_remote_segments_are_compacted_and_scrubs_download_nothing() {
    let _simulation = simulated();
    let (node, mut model) = Node::with_remote(8, 200);
    let engine = node.open(TINY);
    let (objects, before) = (node.objects(), node.bucket.stats().bytes_downloaded);
    let mut delete = |every: u64, kept: bool| {
        for number in (0..200).filter(|number| (number % every == 0) != kept) {
            change(&engine, &name(number), None).expect("deleted");
            model.remove(&name(number));
        }
        let (sender, done) = channel();
        engine.compact_now(Box::new(move |outcome| sender.send(outcome).expect("sent")));
        done.receive("the compaction").expect("compacted");
    };
    delete(20, false);
    let ticket = engine.scrub_now();
    eventually("the scrub ends", || engine.scrub_status().finished >= ticket);
    assert!(node.bucket.stats().bytes_downloaded - before < 8000);
    delete(7, true);
    eventually("garbage is reclaimed", || {
        node.clock.set(node.clock.now_ms() + LONG_MS);
        !node.objects().iter().any(|name| objects[..2].contains(name))
    });
    verify(&engine, &model);
}

#[test]
fn without_a_limit_the_data_comes_back_and_the_bucket_is_no_longer_needed() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(9, 100);
    let plain = || Engine::open(Options { cloud: None, ..node.options(0) });
    let refusal = plain().err();
    assert!(matches!(&refusal, Some(OpenError::Config(why)) if why.contains("no bucket is set")));
    let engine = node.open(0);
    node.await_objects(|| 0);
    eventually("the tier is retired", || engine.stats().cloud.is_none());
    engine.close().expect("close");
    verify(&plain().expect("open"), &model);
}

/// Restarts without a limit. The clock stands still, so the store never counts as idle.
fn bring_all_back(node: &Node, engine: &Engine, model: &Model) {
    engine.close().expect("close");
    let engine = node.open(0);
    eventually("all segments are local", || cloud(&engine).remote_segments == 0);
    verify(&engine, model);
}

fn delete(engine: &Engine, model: &mut Model, numbers: impl Iterator<Item = u64>) {
    for name in numbers.map(name) {
        change(engine, &name, None).expect("deleted");
        model.remove(&name);
    }
}

#[test]
#[ignore = "slow"]
fn segments_that_are_just_over_half_dead_leave_the_bucket_of_a_busy_store() {
    let _simulation = simulated();
    let (node, mut model) = Node::with_remote(17, 300);
    let tier = CloudTier::new(node.cloud(TINY));
    let options = Options { cloud: Some(tier.clone()), ..node.options(TINY) };
    let engine = Engine::open(options).expect("open");
    // Above its limit, the store would compact them at once.
    engine.pause_compaction(true);
    // Five of every nine keys, evenly spread.
    delete(&engine, &mut model, (0..300).filter(|number| number % 9 % 2 == 0));
    assert!(wait(&engine, engine.written()));
    tier.set_local_limit(0);
    engine.sweep_now();
    engine.pause_compaction(false);
    eventually("all segments are local", || cloud(&engine).remote_segments == 0);
    verify(&engine, &model);
}

#[test]
#[ignore = "slow"]
fn a_segment_with_long_tombstones_and_short_values_leaves_the_bucket() {
    let _simulation = simulated();
    let (node, mut model) = (Node::new(18), Model::new());
    let engine = node.open(TINY);
    let long_name = |number| name(number).repeat(500);
    // Too little garbage for a round, so the old values stay and need their tombstones.
    for number in 0..60 {
        change(&engine, &long_name(number), Some(b"old")).expect("written");
        fill(&engine, &mut model, number * 5..number * 5 + 5, 0);
    }
    for number in 0..60 {
        change(&engine, &long_name(number), None).expect("deleted");
        for short in (0..3).map(|at| name(1000 + number * 3 + at)) {
            change(&engine, &short, Some(b"new")).expect("written");
            model.insert(short, b"new".to_vec());
        }
    }
    offload_all(&engine);
    bring_all_back(&node, &engine, &model);
}

#[test]
fn a_wrong_bucket_is_an_outage_and_is_not_written_to() {
    let _simulation = simulated();
    let (node, _) = Node::with_remote(10, 40);
    let wrong = Node::of(node.io.snapshot(), SimulatedBucket::new(0));
    let engine = wrong.open(TINY);
    assert_eq!(read(&engine, &name(1)), Err(ReadError::Unavailable));
    eventually("it is reported", || cloud(&engine).error.is_some_and(|it| it.contains("lacks")));
    assert_eq!((engine.stats().damaged, wrong.bucket.names()), (0, Vec::new()));
}

#[test]
fn a_missing_or_corrupt_object_affects_only_its_keys() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(11, 60);
    let objects = node.objects();
    node.bucket.delete(&objects[0]).expect("deleted");
    assert!(node.bucket.tamper(&objects[1], |bytes| bytes[5000] ^= 1));
    let engine = node.open(TINY);
    let mut damaged = 0;
    for (name, value) in &model {
        match read(&engine, name) {
            Err(ReadError::Damaged) => damaged += 1,
            found => assert!(found == Ok(Some(value.clone()))),
        }
    }
    assert!((3..30).contains(&damaged), "{damaged}");
    eventually("both are listed", || engine.corruption().len() == 2);
}

#[test]
fn a_corrupt_stub_is_rebuilt_from_its_object() {
    let _simulation = simulated();
    let (node, model) = Node::with_remote(12, 40);
    let is_stub = |path: &&std::path::PathBuf| path.to_string_lossy().contains("merged-");
    let stub = node.io.file_names().iter().find(is_stub).expect("a stub").clone();
    let intact = crate::common::disk::bytes(&node.io, &stub);
    node.io.corrupt(Path::new(&stub), 300, 1).expect("corrupted");
    let engine = node.open(TINY);
    verify(&engine, &model);
    eventually("it is rebuilt", || crate::common::disk::bytes(&node.io, &stub) == intact);
}

#[test]
#[ignore = "slow"]
fn remote_keys_are_tallied_without_their_values_and_need_little_disk() {
    use crate::common::tally::{assert_near, counted, read};
    let _simulation = simulated();
    let node = Node::new(1);
    let engine = node.open(TINY);
    for number in 0..200 {
        let value = if number % 2 == 0 { value(number, 0) } else { vec![0; 20_000] };
        change(&engine, &name(number), Some(&value)).expect("written");
    }
    offload_all(&engine);
    let found = counted(&engine);
    assert_eq!(engine.stats().fetched, 0);
    assert_near(&found, &read(&engine));
    let more = ferric_engine::Amount::of_bytes(1 << 40, false);
    assert!(engine.capacity_for(more).disk.needed < 1 << 20);
}
