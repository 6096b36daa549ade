//! Two stores with one log: the tests pass the leader's frames to the follower by hand.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=10 cargo test --profile ci --test engine replica --
//! --include-ignored` replays other, and more, workloads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::replica::{FrameInfo, Identity, LogEnd, ReceiveError, Replication};
use ferric_engine::{Engine, Format, Op, Options, SOURCE_KEY, WriteError};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;
use ferric_runtime::{sim, thread, time};
use ferric_test_support::{Deadline, wait_until};

use crate::common::chains::{self, Lists};
use crate::common::model::{self, Model};
use crate::common::rng::Rng;
use crate::common::watch::{checkpoint, merge, with_lists};
use crate::common::{first_seed, get, put, quiet, rounds, simulated, wait};

mod clocks;
mod expiry;
mod parallel;
mod reads;

const SHARDS: u16 = 2;

/// Records what a store reports about its frames.
#[derive(Default)]
struct FrameEvents {
    sealed: Mutex<Vec<FrameInfo>>,
    newest: Mutex<Option<FrameInfo>>,
    written: AtomicU64,
    format: Mutex<Format>,
}

impl Replication for FrameEvents {
    fn sealed(&self, frame: FrameInfo) {
        self.sealed.lock().push(frame);
        *self.newest.lock() = Some(frame);
    }

    fn written(&self, number: u64, _: u32) {
        self.written.fetch_max(number, Ordering::SeqCst);
    }

    fn format(&self) -> Format {
        *self.format.lock()
    }
}

/// A store that shares its log.
struct Node {
    io: SimIo,
    engine: Arc<Engine>,
    reported: Arc<FrameEvents>,
}

impl Node {
    fn open(io: SimIo, identity: Option<Identity>, last_frame: Option<u64>) -> Node {
        let max_memory = quiet(Arc::new(io.clone())).max_memory;
        Node::with_memory(max_memory, io, identity, last_frame)
    }

    fn with_memory(
        max_memory: u64,
        io: SimIo,
        identity: Option<Identity>,
        last_frame: Option<u64>,
    ) -> Node {
        Node::with(io, |options| {
            options.max_memory = max_memory;
            options.identity = identity;
            options.last_frame = last_frame;
        })
    }

    fn with(io: SimIo, change: impl FnOnce(&mut Options)) -> Node {
        let reported = Arc::new(FrameEvents::default());
        let mut options = Options {
            shards: SHARDS,
            replication: Some(Arc::clone(&reported) as _),
            merge_rate: 0,
            ..with_lists(quiet(Arc::new(io.clone())))
        };
        if sim::is_active() {
            // The simulation's seed decides these.
            options.threads = [1, 8][fastrand::usize(..2)];
            options.tuning.min_records_per_thread = fastrand::usize(1..3);
        }
        change(&mut options);
        Node { io, engine: Engine::open(options).expect("open"), reported }
    }

    /// The number of its last frame.
    fn last(&self) -> u64 {
        let end = self.engine.log_end();
        let opened = end.frames.last().map_or(end.before.0, |frame| frame.number);
        opened.max(self.reported.written.load(Ordering::SeqCst))
    }

    /// Writes a key to this store's disk only. `Engine::sync` returns at once while the engine's
    /// own thread is writing, so only the store's callbacks show when the frame is on disk.
    fn write_alone(&self, name: &[u8], value: &[u8]) {
        let lsn = put(&self.engine, name, value).expect("put");
        let has_it =
            |frame: FrameInfo| frame.address + frame.len >= lsn && frame.number <= self.last();
        let deadline = Deadline::start();
        while !self.reported.newest.lock().is_some_and(has_it) {
            assert_eq!(self.engine.failure(), None);
            self.engine.sync();
            deadline.check("the frame is written");
            deadline.pause();
        }
    }

    /// Reopens after a power cut, without the frames after `last_frame`.
    fn crash(self, seed: u64, last_frame: Option<u64>) -> Node {
        let io = self.io.crash_images(seed, 3).pop().expect("an image");
        drop(self.engine);
        Node::open(io, None, last_frame)
    }
}

/// A leader, its follower, and all frames of the log.
struct Pair {
    leader: Node,
    follower: Node,
    frames: Vec<(FrameInfo, Vec<u8>)>,
}

impl Pair {
    fn new() -> Pair {
        let leader = Node::open(SimIo::new(), None, None);
        let identity = leader.engine.identity();
        let identity = Identity::from_bytes(&identity.to_bytes()).expect("its own bytes");
        let follower = Node::open(SimIo::new(), Some(identity), None);
        leader.engine.lead(1).expect("an empty log");
        Pair { leader, follower, frames: Vec::new() }
    }

    /// Collects the leader's new frames.
    fn gather(&mut self) {
        for frame in std::mem::take(&mut *self.leader.reported.sealed.lock()) {
            let bytes = self.leader.engine.read_frame(&frame).expect("it was just sealed");
            self.frames.retain(|(known, _)| known.number < frame.number);
            self.frames.push((frame, bytes));
        }
    }

    /// Sends the follower its missing frames, up to `max_frames` at a time, then commits them on both
    /// stores.
    fn ship(&mut self, max_frames: usize) {
        self.gather();
        loop {
            let last = self.follower.last();
            let lacking = self.frames.iter().filter(|(frame, _)| frame.number > last);
            let bytes: Vec<u8> =
                lacking.take(max_frames).flat_map(|(_, bytes)| bytes).copied().collect();
            if bytes.is_empty() {
                break;
            }
            self.follower.engine.receive(&bytes).expect("the next frames");
        }
        let committed = self.follower.last();
        self.leader.engine.commit(committed);
        self.follower.engine.commit(committed);
    }

    /// Makes everything before `lsn` durable on both stores.
    fn replicate(&mut self, lsn: u64, max_frames: usize) {
        let deadline = Deadline::start();
        while !self.leader.engine.is_durable(lsn) {
            assert_eq!(self.leader.engine.failure(), None);
            self.leader.engine.sync();
            self.ship(max_frames);
            deadline.check("the write is committed");
            deadline.pause();
        }
    }

    /// Checks that the follower, just opened, knows the end of its log.
    fn check_end(&self) {
        let end = self.follower.engine.log_end();
        let of_leader = self.frames.iter().filter(|(frame, _)| frame.number > end.before.0);
        let known: Vec<FrameInfo> =
            of_leader.map(|(frame, _)| *frame).take(end.frames.len()).collect();
        assert_eq!(end.frames, known);
        let before = self.frames.iter().find(|(frame, _)| frame.number == end.before.0);
        let term = before.map_or(0, |(frame, _)| frame.term);
        assert_eq!(end.before.1, term);
        let last = self.follower.last();
        assert!(end.committed <= last && (last == 0 || !end.frames.is_empty()));
    }

    /// Checks that both have these lists.
    fn agree_with(&self, expected: &Lists, seed: u64) {
        for (who, node) in [("leader", &self.leader), ("follower", &self.follower)] {
            let lists = Lists::read(&node.engine).expect("readable");
            let differs = |n: &u64| lists.0.get(n) != expected.0.get(n);
            let different: Vec<u64> = (0..20).filter(differs).collect();
            assert!(different.is_empty(), "seed {seed}: lists {different:?} of the {who}");
        }
    }

    /// Random maintenance, reads and follower restarts.
    fn disturb(&mut self, rng: &mut Rng, seed: u64) {
        match rng.below(12) {
            0 => self.on_both(merge),
            1 => self.on_both(checkpoint),
            2 => {
                let node = if rng.one_in(2) { &self.follower } else { &self.leader };
                Lists::read(&node.engine).expect("readable");
            }
            3 => {
                let image = self.follower.io.crash_images(seed, 5).pop().expect("an image");
                self.follower = Node::open(image, None, None);
                self.check_end();
            }
            _ => {}
        }
    }

    /// Runs an operation that waits for the log on each store, while frames are shipped.
    fn on_both(&mut self, act: fn(&Engine) -> Result<(), String>) {
        // The leader first: it decides which segments may be removed.
        for engine in [&self.leader.engine, &self.follower.engine].map(Arc::clone) {
            self.meanwhile(|| act(&engine)).expect("done");
        }
    }

    /// Runs `act` on another thread, and ships frames until it is done.
    fn meanwhile<T: Send>(&mut self, act: impl FnOnce() -> T + Send) -> T {
        thread::scope(|scope| {
            let work = scope.spawn(act);
            let deadline = Deadline::start();
            while !work.is_finished() {
                self.ship(9);
                deadline.check("the work has ended");
                deadline.pause();
            }
            work.join().expect("no panic")
        })
    }
}

#[test]
#[ignore = "slow"]
fn a_follower_matches_its_leader() {
    let _simulation = simulated();
    for seed in first_seed()..first_seed() + rounds(6) {
        let (mut pair, mut rng) = (Pair::new(), Rng(seed));
        let mut expected = Model::default();
        for number in 0..150 {
            let step = model::random_step(&mut rng, number);
            let lsn = loop {
                match model::execute_at(&pair.leader.engine, &step, crate::common::NOW) {
                    Err(WriteError::Busy) => pair.ship(9),
                    outcome => break outcome.expect("written"),
                }
            };
            expected.apply(&step);
            if rng.one_in(3) {
                pair.replicate(lsn, 1 + rng.below(4) as usize);
            }
            pair.disturb(&mut rng, seed + number);
        }
        let end = pair.leader.engine.written();
        pair.replicate(end, 4);
        for engine in [&pair.leader.engine, &pair.follower.engine] {
            assert_eq!(Model::read(engine).digest(), expected.digest(), "seed {seed}");
        }
        let follower = pair.follower.crash(seed, None);
        assert_eq!(
            Model::read(&follower.engine).digest(),
            expected.digest(),
            "seed {seed}: opened"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_follower_has_the_large_values_of_its_leader() {
    let _simulation = simulated();
    for seed in first_seed()..first_seed() + rounds(6) {
        let (mut pair, mut rng) = (Pair::new(), Rng(seed));
        let mut expected = Lists::default();
        for number in 0..150 {
            let step = chains::random_step(&mut rng, &expected, number);
            let engine = Arc::clone(&pair.leader.engine);
            let lsn = pair.meanwhile(|| chains::execute(&engine, &step)).expect("written");
            expected.apply(&step);
            if rng.one_in(3) {
                pair.replicate(lsn, 1 + rng.below(4) as usize);
            }
            pair.disturb(&mut rng, seed + number);
        }
        let end = pair.leader.engine.written();
        pair.replicate(end, 4);
        pair.agree_with(&expected, seed);
        // The follower takes over where the leader left off.
        let successor = pair.follower.crash(seed, None);
        successor.engine.lead(2).expect("it has all frames");
        let step = chains::random_step(&mut rng, &expected, 1000);
        pair.follower = std::mem::replace(&mut pair.leader, successor);
        let last = pair.follower.last();
        pair.follower = pair.follower.crash(seed, Some(last));
        let engine = Arc::clone(&pair.leader.engine);
        let lsn = pair.meanwhile(|| chains::execute(&engine, &step)).expect("written");
        expected.apply(&step);
        pair.replicate(lsn, 4);
        pair.agree_with(&expected, seed);
    }
}

#[test]
fn a_former_leader_truncates_unreplicated_frames() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    let lsn = put(&pair.leader.engine, b"agreed", b"1").expect("put");
    pair.replicate(lsn, 9);
    let committed = pair.leader.last();
    // Frames that the follower never gets.
    for n in 0..5u8 {
        pair.leader.write_alone(b"lost", &vec![n; 20_000]);
    }
    assert!(!pair.leader.engine.is_durable(pair.leader.engine.written()));
    let old = pair.leader.crash(1, Some(committed));
    assert_eq!((old.last(), get(&old.engine, b"lost")), (committed, None));
    pair.follower.engine.lead(2).expect("lead");
    (pair.leader, pair.follower) = (pair.follower, old);
    for n in 0..3u8 {
        let lsn = put(&pair.leader.engine, b"new", &[n]).expect("put");
        pair.replicate(lsn, 9);
    }
    // Remains of the old frames on its disk are not mistaken for part of the log.
    let again = pair.follower.crash(2, None);
    assert_eq!((again.last(), get(&again.engine, b"lost")), (pair.leader.last(), None));
    assert_eq!(get(&again.engine, b"new"), Some(vec![2]));
    assert_eq!(get(&again.engine, b"agreed"), Some(b"1".to_vec()));
}

/// By the next compaction, the leader's list of retained segments is on disk only.
#[test]
#[ignore = "slow"]
fn a_leader_with_little_memory_compacts_repeatedly() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    pair.leader =
        Node::with_memory(5 << 20, SimIo::new(), Some(pair.leader.engine.identity()), None);
    pair.leader.engine.lead(1).expect("an empty log");
    for round in 0..4u8 {
        for n in 0..200u8 {
            let lsn = put(&pair.leader.engine, &[n], &[round; 32 << 10]).expect("put");
            pair.replicate(lsn, 9);
        }
        pair.on_both(merge);
    }
    assert_eq!(get(&pair.follower.engine, &[7]), get(&pair.leader.engine, &[7]));
}

/// Adjacent records that are requested together take one read.
#[test]
fn a_follower_batches_reads_of_replaced_records() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    pair.follower =
        Node::with_memory(5 << 20, SimIo::new(), Some(pair.leader.engine.identity()), None);
    let names: Vec<[u8; 2]> = (0..4000).map(u16::to_be_bytes).collect();
    let set = |pair: &mut Pair, names: &[[u8; 2]], value: &[u8]| {
        let changes: Vec<_> = names.iter().map(|name| (&name[..], Some(value))).collect();
        let lsn = crate::common::write(&pair.leader.engine, 0, &changes).expect("written");
        pair.replicate(lsn, 9);
    };
    names.chunks(50).for_each(|names| set(&mut pair, names, &[1; 1000]));
    wait_until!(pair.follower.engine.stats().cold_segments >= 20, pair.follower.engine.stats());
    set(&mut pair, &names[..200], b"new");
    let stats = pair.follower.engine.stats();
    assert!(stats.fetch_reads * 2 < stats.names_fetched, "{stats:?}");
    assert_eq!(
        (stats.keys, get(&pair.follower.engine, &names[199])),
        (4000, Some(b"new".to_vec()))
    );
}

#[test]
fn a_follower_takes_no_writes_and_only_the_next_frames() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    assert_eq!(put(&pair.follower.engine, b"k", b"v"), Err(WriteError::Following));
    for n in 0..3u8 {
        pair.leader.write_alone(b"k", &[n]);
    }
    pair.gather();
    let bytes = |n: usize| pair.frames[n].1.clone();
    let refused = |bytes: Vec<u8>| {
        let outcome = pair.follower.engine.receive(&bytes);
        assert!(matches!(outcome, Err(ReceiveError::Invalid(_))), "{outcome:?}");
    };
    refused(bytes(1));
    refused(bytes(1)[..60].to_vec());
    let mut damaged = bytes(0);
    damaged[20] ^= 1;
    refused(damaged);
    // Frames before an invalid one are accepted.
    refused([bytes(0), bytes(2)].concat());
    assert_eq!(pair.follower.last(), 1);
    pair.follower.engine.receive(&bytes(1)).expect("the next one");
    assert!(matches!(pair.leader.engine.receive(&bytes(2)), Err(ReceiveError::NotFollowing)));
    assert!(wait(&pair.follower.engine, 0));
}

#[test]
fn frames_that_others_may_lack_are_uncommitted_after_a_start() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    let lsn = put(&pair.leader.engine, b"agreed", b"1").expect("put");
    pair.replicate(lsn, 9);
    let committed = pair.leader.last();
    let mut node = pair.leader;
    for term in 2..5 {
        // In several segments, none of which may be sealed.
        for n in 0..5u8 {
            node.write_alone(b"lost", &vec![n; 40_000]);
        }
        let last = node.last();
        node = node.crash(u64::from(term), None);
        // Only a later frame records that a frame is committed.
        assert!(node.engine.log_end().committed <= committed);
        assert_eq!(node.last(), last);
        assert!(!node.engine.is_durable(node.engine.written()));
        node.engine.lead(term).expect("lead");
    }
    let last = node.last();
    node = node.crash(9, None);
    node.engine.commit(last);
    assert!(node.engine.is_durable(node.engine.written()));
    let cut = node.crash(10, Some(committed));
    assert_eq!((cut.last(), get(&cut.engine, b"lost")), (committed, None));
}

#[test]
fn a_log_that_drops_a_segment_continues_in_the_previous_one() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    let large = vec![1; 40_000];
    let lsn = put(&pair.leader.engine, b"agreed", &large).expect("put");
    pair.replicate(lsn, 9);
    let committed = pair.leader.last();
    // Does not fit in the same segment.
    pair.leader.write_alone(b"lost", &large);
    // The commit position is also known after a restart, and compaction leaves that segment alone.
    let old = pair.leader.crash(1, None);
    old.engine.commit(committed);
    let old = old.crash(2, Some(committed));
    pair.follower.engine.lead(2).expect("lead");
    (pair.leader, pair.follower) = (pair.follower, old);
    let lsn = put(&pair.leader.engine, b"new", b"1").expect("put");
    pair.replicate(lsn, 9);
    let again = pair.follower.crash(3, None);
    assert_eq!(get(&again.engine, b"agreed"), Some(large));
    assert_eq!((get(&again.engine, b"new"), get(&again.engine, b"lost")), (Some(vec![b'1']), None));
}

#[test]
fn an_empty_log_has_no_term_however_often_it_is_opened() {
    let _simulation = simulated();
    let io = SimIo::new();
    for _ in 0..3 {
        let node = Node::open(io.clone(), None, None);
        assert_eq!(node.engine.log_end(), LogEnd::default());
        node.engine.close().expect("close");
    }
}

#[test]
fn a_follower_holds_expiry_for_as_long_as_its_leader() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    let write = |pair: &mut Pair| {
        let lsn = put(&pair.leader.engine, b"key", b"value").expect("put");
        pair.replicate(lsn, 9);
        pair.follower.engine.enter(0).is_expiry_held()
    };
    assert!(!write(&mut pair));
    let hold = pair.leader.engine.hold_expiry();
    assert!(write(&mut pair));
    drop(hold);
    assert!(!write(&mut pair));

    let _hold = pair.leader.engine.hold_expiry();
    assert!(write(&mut pair));
    pair.follower.engine.lead(2).expect("it takes over");
    assert!(!pair.follower.engine.enter(0).is_expiry_held());
}

#[test]
fn the_record_of_a_source_holds_expiry_on_a_new_leader_and_after_a_restart() {
    let _simulation = simulated();
    let write = |pair: &mut Pair, is_present: bool| {
        let engine = Arc::clone(&pair.leader.engine);
        let mut access = engine.enter(0);
        let shard = (quiet(Arc::new(SimIo::new())).route)(SOURCE_KEY, SHARDS);
        let key = access.key(engine.reserved_space(), shard, SOURCE_KEY);
        let put = Op::Put { key, meta: Default::default(), value: b"somewhere" };
        let op = if is_present { put } else { Op::Delete { key } };
        access.acquire(&key).expect("the lock").write(&[op]).expect("written");
        drop(access);
        pair.replicate(engine.written(), 9);
        pair.follower.engine.has_source()
    };
    let mut pair = Pair::new();
    assert!(write(&mut pair, true) && !write(&mut pair, false) && write(&mut pair, true));
    let restarted = Node::open(pair.follower.io.snapshot(), None, None);
    assert!(restarted.engine.enter(0).is_expiry_held());
    pair.follower.engine.lead(2).expect("it takes over");
    assert!(pair.follower.engine.enter(0).is_expiry_held());
}

/// After a failed sync, the page cache shows the bytes and considers them written.
#[test]
fn frames_whose_sync_has_failed_are_written_again() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    pair.ship(9);
    (0..3u8).for_each(|n| pair.leader.write_alone(b"key", &[n]));
    pair.gather();
    let bytes: Vec<u8> = pair.frames[1..].iter().flat_map(|(_, bytes)| bytes).copied().collect();
    let Node { io, engine, .. } = pair.follower;
    // Every sync, not the n-th call: background threads make calls, too.
    io.fail_from(0, Fault::FailedSync);
    engine.receive(&bytes).expect_err("the sync fails");
    engine.close().expect_err("the log has failed");
    io.fail_from(u64::MAX, Fault::FailedSync);
    let last = Node::open(io.clone(), None, None).last();
    assert_eq!(last, 4, "all of it can be read");
    for image in io.crash_images(1, 20) {
        assert_eq!(Node::open(image, None, None).last(), last);
    }
}

#[test]
fn a_follower_keeps_its_reserve_and_resumes_when_there_is_space() {
    let _simulation = simulated();
    const CAPACITY: u64 = 2 << 20;
    let mut pair = Pair::new();
    let (io, identity) = (SimIo::new(), pair.leader.engine.identity());
    io.disk_full_after(CAPACITY);
    pair.follower = Node::open(io.clone(), Some(identity), None);
    (0..100u64).for_each(|n| pair.leader.write_alone(&n.to_be_bytes(), &[1; 30_000]));
    pair.gather();
    let bytes: Vec<u8> = pair.frames.iter().flat_map(|(_, bytes)| bytes).copied().collect();
    let Err(ReceiveError::Full { mut taken }) = pair.follower.engine.receive(&bytes) else {
        panic!("all frames fit");
    };
    let free = CAPACITY - io.used();
    assert!((64 << 10..CAPACITY / 2).contains(&free), "{taken} bytes taken, {free} free");
    io.disk_full_after(1 << 30);
    let deadline = Deadline::start();
    while let Err(error) = pair.follower.engine.receive(&bytes[taken..]) {
        let ReceiveError::Full { taken: more } = error else { panic!("{error}") };
        assert!(!deadline.has_passed(), "the new space is not noticed");
        taken += more;
        thread::yield_now();
    }
    assert_eq!(pair.follower.last(), pair.leader.last());
}

#[test]
fn a_backup_has_no_uncommitted_frames() {
    let _simulation = simulated();
    let leader = Node::open(SimIo::new(), None, None);
    leader.engine.lead(1).expect("an empty log");
    // Each key with the log position after it. One round fills more than two segments.
    let mut keys = Vec::new();
    let mut round = || {
        for _ in 0..8 {
            let name = format!("key{}", keys.len()).into_bytes();
            leader.write_alone(&name, &[7; 20 << 10]);
            keys.push((name, leader.engine.written()));
        }
    };
    round();
    let (sender, done) = std::sync::mpsc::channel();
    let reported = Box::new(move |outcome| sender.send(outcome).expect("the test waits"));
    leader.engine.backup("/backup".as_ref(), Vec::new(), reported);
    // The commit index stays a round behind, whenever the backup checks it.
    let deadline = Deadline::start();
    let summary = loop {
        deadline.check("the backup has ended");
        let committed = leader.last();
        round();
        leader.engine.commit(committed);
        if let Ok(outcome) = recv_timeout(&done, Duration::from_millis(200)) {
            break outcome.expect("a backup");
        }
    };
    let options = with_lists(quiet(Arc::new(leader.io.snapshot())));
    let restored = Engine::open(Options { dir: "/backup".into(), ..options }).expect("it opens");
    for (name, position) in keys {
        assert_eq!(get(&restored, &name).is_some(), position <= summary.position, "{position}");
    }
    leader.engine.abandon("nobody commits the rest");
}

#[test]
fn a_corrupt_frame_is_not_read_for_a_follower() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    for n in 0..40u8 {
        let lsn = put(&pair.leader.engine, &[n], &[n; 10_000]).expect("put");
        pair.replicate(lsn, 9);
    }
    let Pair { leader: Node { io, engine, .. }, frames, .. } = pair;
    engine.set_max_memory(1);
    engine.sweep_now();
    let (frame, bytes) = frames.iter().find(|(frame, _)| frame.len > 10_000).expect("a value");
    let (len, mut out) = (frame.len as usize, Vec::new());
    engine.read_frame_part(frame, 0..100, &mut out).expect("intact");
    engine.read_frame_part(frame, 100..len, &mut out).expect("intact");
    assert_eq!((&out, engine.corruption()), (bytes, vec![]));

    let file = std::path::Path::new("/store/segment-000000000000");
    io.corrupt(file, frame.address + 5_000, 1).expect("it is there");
    // The last part is intact itself.
    for part in [len - 100..len, 0..100, 0..len] {
        let refused = engine.read_frame_part(frame, part, &mut out).expect_err("corrupt");
        assert_eq!((refused.kind(), out.len()), (std::io::ErrorKind::InvalidData, len));
        assert_eq!(engine.corruption()[0].file, file);
    }
}

/// The version in a store's manifest.
fn stored_format(io: &SimIo) -> u8 {
    use ferric_engine::io::{Io, OpenMode};
    let (file, mut version) = (io.open("/store/STORE".as_ref(), OpenMode::Read), [0]);
    file.expect("a store").read_exact_at(&mut version, 12).expect("readable");
    version[0]
}

/// Lets the leader write a key in `format`, and passes its new frames to the follower.
fn write_in_format(pair: &mut Pair, format: Format) {
    let sent = pair.frames.len();
    // The follower learns of the finalization from the frames alone.
    *pair.leader.reported.format.lock() = format;
    pair.leader.write_alone(b"key", &[format as u8]);
    pair.gather();
    for (_, frame) in &pair.frames[sent..] {
        pair.follower.engine.receive(frame).expect("the next frame");
    }
}

#[test]
fn a_cluster_keeps_its_format_until_it_is_finalized() {
    let _simulation = simulated();
    for formats in [&[Format::V4, Format::V5, Format::V6][..], &[Format::V4, Format::V6]] {
        let mut pair = Pair::new();
        for &format in formats {
            write_in_format(&mut pair, format);
            for node in [&pair.leader, &pair.follower] {
                assert_eq!(node.engine.format(), format);
                assert_eq!(node.engine.identity().to_bytes()[12], 4);
                for image in node.io.crash_images(1, 3) {
                    assert_eq!(stored_format(&image), format as u8);
                    assert_eq!(stored_format(&Node::open(image, None, None).io), format as u8);
                }
            }
        }
    }
}

#[test]
fn no_crash_leaves_a_frame_of_format_6_under_an_older_manifest() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    write_in_format(&mut pair, Format::V5);
    let (last, images) = (pair.leader.last(), Arc::new(Mutex::new(Vec::new())));
    for node in [&pair.leader, &pair.follower] {
        let hook = Arc::clone(&images);
        node.io.on_call(Box::new(move |io, number| {
            let crashed = io.crash_images(number, 3);
            hook.lock().extend(crashed);
        }));
    }
    write_in_format(&mut pair, Format::V6);
    let images = std::mem::take(&mut *images.lock());
    let older: Vec<SimIo> = images.into_iter().filter(|io| stored_format(io) < 6).collect();
    assert!(!older.is_empty());
    for image in older {
        assert!(Node::open(image, None, None).last() <= last);
    }
}

#[test]
fn a_node_that_has_yet_to_learn_of_the_finalization_does_not_lower_its_format() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    write_in_format(&mut pair, Format::V6);
    let node = Node::open(pair.follower.io.snapshot(), None, None);
    *node.reported.format.lock() = Format::V5;
    node.engine.commit(node.last());
    node.engine.lead(9).expect("it leads");
    node.write_alone(b"other", b"value");
    assert_eq!((node.engine.format(), stored_format(&node.io)), (Format::V5, 6));
    assert_eq!(node.engine.snapshot().expect("a snapshot").manifest[12], 6);
}

#[test]
fn a_single_server_raises_the_format_and_its_store_keeps_it_in_a_cluster() {
    let _simulation = simulated();
    let node = Node::open(SimIo::new(), None, None);
    node.engine.close().expect("closed");
    assert_eq!(stored_format(&node.io), 4);
    let single = Engine::open(Options { shards: SHARDS, ..quiet(Arc::new(node.io.clone())) });
    let single = single.expect("open");
    assert_eq!((single.format(), stored_format(&node.io)), (Format::V7, 6));
    single.close().expect("closed");
    assert_eq!(stored_format(&Node::open(node.io, None, None).io), 6);
}

#[test]
fn a_store_does_not_lead_in_a_term_that_its_log_has_reached() {
    let _simulation = simulated();
    let mut node = Node::open(SimIo::new(), None, None);
    node.engine.lead(5).expect("it leads");
    let last = node.last();
    for term in [4, 5] {
        node = node.crash(0, None);
        let refusal = node.engine.lead(term).expect_err("refused").to_string();
        assert!(refusal.contains(&format!("{term} follows 5")), "{refusal}");
        assert!(put(&node.engine, b"key", b"1").is_err());
    }
    node = node.crash(0, None);
    assert_eq!(node.last(), last);
    node.engine.lead(6).expect("it leads");
}

#[test]
fn a_follower_keeps_the_same_tallies_as_its_leader() {
    use crate::common::tally::{counted, kept};
    let _simulation = simulated();
    let mut pair = Pair::new();
    let mut rng = Rng(first_seed());
    for node in [&pair.leader, &pair.follower] {
        node.engine.set_sweeping(false);
        counted(&node.engine);
    }
    for number in 0..200 {
        let lsn = model::execute(&pair.leader.engine, &model::random_step(&mut rng, number));
        pair.replicate(lsn.expect("written"), 9);
        assert_eq!(kept(&pair.follower.engine), kept(&pair.leader.engine));
    }
}

#[test]
#[ignore = "slow"]
fn a_follower_slows_down_while_a_reader_keeps_its_frames_in_a_full_process() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    pair.follower = Node::with(SimIo::new(), |options| {
        options.identity = Some(pair.leader.engine.identity());
        options.free_memory = Some(Arc::new(|| 30 << 20));
    });
    let _reader = crossbeam_epoch::pin();
    let started = time::now();
    while pair.follower.engine.durable() < 8 << 20 {
        let value: Vec<u8> = (0..50_000).map(|_| fastrand::u8(..)).collect();
        pair.replicate(put(&pair.leader.engine, b"key", &value).expect("put"), 1);
    }
    assert!(time::since(started) > Duration::from_secs(2));
}
