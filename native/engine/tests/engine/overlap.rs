//! Frames that are written at the same time land in any order, and still count only in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferric_engine::DiskWork;
use ferric_engine::io::sim::{Fault, Queue, SimIo};
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::replica::{FrameInfo, Replication};
use ferric_engine::{Durability, Engine, Options, tools};
use ferric_runtime::sim::{Simulation, probe};
use ferric_runtime::sync::Mutex;
use ferric_runtime::{thread, time};
use ferric_test_support::Receive;

use crate::common::watch::merge;
use crate::common::{disk, first_seed, get, one_processor, put, quiet, wait};

const BLOCK: u64 = disk::BLOCK as u64;
const SEGMENT: u64 = 128 << 10;
const LATENCY: Duration = Duration::from_millis(1);
/// For each of three writes, its place in the order in which they land.
const ORDERS: [[u32; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
const QUEUES: [Queue; 2] = [Queue::Ring, Queue::Threads];

fn landings() -> impl Iterator<Item = (Queue, [u32; 3])> {
    QUEUES.into_iter().flat_map(|queue| ORDERS.map(|order| (queue, order)))
}

/// Never on real threads, because the order of the writes depends on the clock.
fn simulated() -> impl Sized {
    (one_processor(), Simulation::start(first_seed()))
}

fn options(io: &SimIo) -> Options {
    Options { segment_size: SEGMENT, ..quiet(Arc::new(io.clone())) }
}

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(options(io)).expect("it opens")
}

fn slow_disk() -> SimIo {
    slow_disk_with(Queue::Ring)
}

fn slow_disk_with(queue: Queue) -> SimIo {
    let io = SimIo::new();
    io.set_queue(queue);
    io.set_latency(Arc::new(|_| LATENCY));
    io
}

/// Writes enough for the store to know its disk.
fn warm_up(engine: &Engine) {
    (0..10).for_each(|_| assert!(wait(engine, put(engine, b"warm", b"up").expect("put"))));
}

/// Makes the three blocks from `first` on land in this order, long after they have been started.
fn land_in(io: &SimIo, first: u64, order: [u32; 3]) {
    io.set_latency(Arc::new(move |offset| {
        let place = order.get((offset.wrapping_sub(first) / BLOCK) as usize);
        LATENCY * place.map_or(1, |place| 10 * (place + 1))
    }));
}

/// Writes the keys 0, 1 and 2 in a frame each, and waits for the last.
fn write_three(engine: &Engine) -> bool {
    let positions = [0, 1, 2].map(|key| {
        let position = put(engine, &[key], b"first").expect("put");
        thread::sleep(LATENCY);
        position
    });
    wait(engine, positions[2])
}

/// The images of a power cut at each call during `write`, with the writes acknowledged by then.
fn power_cuts(
    io: &SimIo,
    acknowledged: impl Fn() -> u64 + Send + 'static,
    write: impl FnOnce(),
) -> Vec<(SimIo, u64)> {
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    io.on_call(Box::new(move |io, call| {
        taken.lock().extend(io.crash_images(call, 4).into_iter().map(|it| (it, acknowledged())));
    }));
    write();
    io.on_call(Box::new(|_, _| {}));
    std::mem::take(&mut *images.lock())
}

fn power_cuts_of_a_server(queue: Queue, order: [u32; 3]) -> Vec<(SimIo, u64)> {
    let io = slow_disk_with(queue);
    let engine = open(&io);
    warm_up(&engine);
    let first = engine.durable();
    land_in(&io, first, order);
    let watched = Arc::clone(&engine);
    power_cuts(&io, move || (watched.durable() - first) / BLOCK, || assert!(write_three(&engine)))
}

fn present(engine: &Engine) -> Vec<u8> {
    (0..3).filter(|key| get(engine, &[*key]).is_some()).collect()
}

/// Checks that an image has a prefix of the three writes with all acknowledged ones, and that no
/// other comes back when frames of the same length take their places.
fn verify((image, acknowledged): &(SimIo, u64)) -> Result<(), &'static str> {
    let mut settings = tools::Settings::new(Arc::new(image.clone()));
    assert_eq!(tools::check("/store".as_ref(), &mut settings).expect("checked").corruptions, []);
    let engine = open(image);
    let found = present(&engine);
    if !found.iter().copied().eq(0..found.len().max(*acknowledged as usize) as u8) {
        return Err("a write is lost");
    }
    for _ in 0..2 {
        assert!(wait(&engine, put(&engine, b"later", b"write").expect("put")));
        if present(&open(&image.crash_images(1, 1)[0])) != found {
            return Err("a write has come back");
        }
    }
    Ok(())
}

fn verify_all_orders(queue: Queue) -> Result<(), &'static str> {
    ORDERS
        .into_iter()
        .try_for_each(|order| power_cuts_of_a_server(queue, order).iter().try_for_each(verify))
}

#[test]
#[ignore = "slow"]
fn a_power_cut_leaves_a_prefix_in_every_order_of_landing_also_after_a_second_one() {
    let _simulation = simulated();
    assert_eq!(QUEUES.map(verify_all_orders), [Ok(()); 2]);
    assert_eq!(probe::take_marks()["frames overlap"], 2 * landings().count() as u64);
    for (fault, symptom) in [
        ("any completion counts for the oldest frame", "a write is lost"),
        ("frames behind a torn one are not wiped", "a write has come back"),
    ] {
        probe::set_broken(fault, true);
        assert_eq!(QUEUES.map(verify_all_orders), [Err(symptom); 2]);
        probe::set_broken(fault, false);
    }
}

#[test]
fn a_frame_stays_gone_although_the_start_that_wiped_it_has_failed() {
    let _simulation = simulated();
    // The first frame is about to land, after the other two.
    let (image, _) = power_cuts_of_a_server(Queue::Ring, [2, 0, 1])
        .into_iter()
        .rfind(|(image, _)| present(&open(&image.snapshot())).is_empty())
        .expect("such an image");
    image.on_call(Box::new(move |io, call| {
        if io.faults_fired() == 0 {
            io.fail_at(call, Fault::FailedSync);
        }
    }));
    assert!(Engine::open(options(&image)).is_err());
    assert_eq!(verify(&(image, 0)), Ok(()));
}

#[test]
#[ignore = "slow"]
fn no_frame_counts_behind_one_that_has_failed_or_lacks_space() {
    let _simulation = simulated();
    for ((queue, order), failing) in landings().flat_map(|it| [(it, 0), (it, 1), (it, 2)]) {
        for fault in [Fault::Eio, Fault::Enospc] {
            let io = slow_disk_with(queue);
            let engine = open(&io);
            warm_up(&engine);
            let first = engine.durable();
            land_in(&io, first, order);
            // Each frame is a write and a sync.
            let mut calls = 0..;
            io.on_call(Box::new(move |io, call| {
                if calls.next() == Some(2 * order[failing]) {
                    io.fail_at(call, fault);
                }
            }));
            assert_eq!(write_three(&engine), fault == Fault::Enospc);
            let acknowledged = if fault == Fault::Enospc { 3 } else { failing as u64 };
            assert_eq!((engine.durable() - first, io.faults_fired()), (acknowledged * BLOCK, 1));
            assert_eq!(verify(&(io.crash_images(1, 1).remove(0), acknowledged)), Ok(()));
        }
    }
}

#[derive(Default)]
struct Node {
    sealed: Mutex<Vec<FrameInfo>>,
    written: AtomicU64,
}

impl Replication for Node {
    fn sealed(&self, frame: FrameInfo) {
        self.sealed.lock().push(frame);
    }

    fn written(&self, number: u64, _: u32) {
        assert!(self.written.swap(number, Ordering::Relaxed) < number);
    }
}

#[test]
#[ignore = "slow"]
fn leaders_and_followers_report_only_frames_that_survive_a_power_cut() {
    let _simulation = simulated();
    for (queue, order) in landings() {
        let start = |identity| {
            let (io, node) = (slow_disk_with(queue), Arc::new(Node::default()));
            let replication = Some(Arc::clone(&node) as _);
            let engine = Engine::open(Options { replication, identity, ..options(&io) });
            (io, node, engine.expect("open"))
        };
        let reported_from_now = |node: &Arc<Node>| {
            let (before, node) = (node.written.load(Ordering::Relaxed), Arc::clone(node));
            move || node.written.load(Ordering::Relaxed) - before
        };
        let (io, node, leader) = start(None);
        let (follower_io, follower_node, follower) = start(Some(leader.identity()));
        let new_frames = || {
            let sealed = std::mem::take(&mut *node.sealed.lock());
            sealed.into_iter().map(|frame| leader.read_frame(&frame).expect("a frame"))
        };
        leader.commit(u64::MAX);
        leader.lead(2).expect("it leads");
        warm_up(&leader);
        new_frames().for_each(|frame| follower.receive(&frame).expect("received"));
        [&io, &follower_io].into_iter().for_each(|io| land_in(io, leader.durable(), order));

        let mut images =
            power_cuts(&io, reported_from_now(&node), || assert!(write_three(&leader)));
        images.extend(power_cuts(&follower_io, reported_from_now(&follower_node), || {
            let mut frames = new_frames();
            let first = frames.next().expect("a frame");
            follower.receive_batches(first, || frames.next()).expect("received");
        }));
        assert_eq!(present(&follower), [0, 1, 2]);
        assert_eq!(images.iter().try_for_each(verify), Ok(()), "{order:?}");
    }
}

#[test]
fn slow_zeros_and_changes_of_segment_lose_no_overlapping_frame() {
    let _simulation = simulated();
    let is_intact = |queue| {
        let io = slow_disk_with(queue);
        // Some writes stall, and the zeros that jump ahead of the frames are always slow.
        let (count, last) = (AtomicU64::new(0), AtomicU64::new(0));
        io.set_latency(Arc::new(move |offset| {
            let jumps_ahead = offset > last.swap(offset, Ordering::Relaxed) + BLOCK;
            let is_stalled = count.fetch_add(1, Ordering::Relaxed) % 13 == 0;
            LATENCY * if is_stalled { 20 } else { 1 + 3 * u32::from(jumps_ahead) }
        }));
        let mut options = Options { writes_zeros: true, ..options(&io) };
        options.tuning.fill_bytes = 2 * BLOCK;
        let engine = Engine::open(options.clone()).expect("open");
        for key in 0..=255 {
            put(&engine, &[key], b"value").expect("put");
            thread::sleep(LATENCY / 2);
        }
        assert!(wait(&engine, engine.written()) && engine.durable() > SEGMENT);
        let image = Arc::new(io.crash_images(1, 1).remove(0));
        Engine::open(Options { io: image, ..options }).is_ok_and(|it| it.stats().keys == 256)
    };
    assert_eq!(QUEUES.map(is_intact), [true; 2]);
    probe::set_broken("a frame overtakes its zeros", true);
    assert_eq!(QUEUES.map(is_intact), [false; 2]);
}

#[test]
fn background_work_goes_in_small_steps_only_beside_commits() {
    let _simulation = simulated();
    let io = slow_disk();
    let engine = open(&io);
    warm_up(&engine);
    let bytes: Vec<u8> = (0..1_000_000).map(|at| (at % 251) as u8).collect();
    assert!(engine.pacer().next_step(bytes.len()) < bytes.len() / 3);
    let file = engine.pacer().file(io.open("/store/file".as_ref(), OpenMode::Create).expect("new"));
    file.write_all_at(&bytes, 7).expect("written");
    warm_up(&engine);
    let mut found = vec![0; bytes.len()];
    file.read_exact_at(&mut found, 7).expect("read");
    assert!(found == bytes);
    thread::sleep(Duration::from_secs(1));
    assert_eq!(engine.pacer().next_step(bytes.len()), bytes.len());
}

#[test]
fn a_slow_commit_is_reported_with_the_background_work_beside_it() {
    let _simulation = simulated();
    let io = slow_disk();
    let engine = open(&io);
    warm_up(&engine);
    let (sender, reports) = std::sync::mpsc::channel();
    engine.on_slow_commit(Box::new(move |took, work| _ = sender.send((took >= LATENCY, work))));
    let file = engine.pacer().file(io.open("/store/file".as_ref(), OpenMode::Create).expect("new"));
    for work in [Some(DiskWork::Copy), None] {
        let position = put(&engine, b"key", b"value").expect("put");
        thread::sleep(LATENCY / 2);
        if work.is_some() {
            file.sync_data().expect("synced");
        }
        assert!(wait(&engine, position));
        assert_eq!(reports.try_iter().collect::<Vec<_>>(), [(true, work)]);
        thread::sleep(LATENCY);
    }
}

#[test]
fn urgent_work_keeps_its_pace_while_commits_queue() {
    let _simulation = simulated();
    let io = slow_disk();
    let engine = open(&io);
    let [usual, urgent] = [engine.pacer(), engine.pacer().urgent()].map(|pacer| {
        warm_up(&engine);
        io.set_latency(Arc::new(|_| 4 * LATENCY));
        let started = time::now();
        for _ in 0..100 {
            assert!(wait(&engine, put(&engine, b"key", b"value").expect("put")));
            pacer.next_step(1 << 20);
        }
        time::since(started)
    });
    assert!(urgent < usual / 2, "{urgent:?} against {usual:?}");
}

#[test]
#[ignore = "slow"]
fn commits_slow_down_while_a_reader_keeps_their_memory_in_a_full_process() {
    const MIB: u64 = 1 << 20;
    let _simulation = simulated();
    let [ample, full] = [1000 * MIB, 30 * MIB].map(|free| {
        let options =
            Options { free_memory: Some(Arc::new(move || free)), ..options(&slow_disk()) };
        let engine = Engine::open(options).expect("it opens");
        let _reader = crossbeam_epoch::pin();
        let started = time::now();
        while engine.durable() < 8 * MIB {
            let value: Vec<u8> = (0..50_000).map(|_| fastrand::u8(..)).collect();
            assert!(wait(&engine, put(&engine, b"key", &value).expect("put")));
        }
        time::since(started)
    });
    assert!(full > ample + Duration::from_secs(2), "{full:?} against {ample:?}");
}

#[test]
fn compaction_does_not_read_from_disk_what_is_in_memory() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, b"key", b"value").expect("put");
    (0..4).for_each(|_| warm_up(&engine));
    io.corrupt(&disk::segments(&io)[0], BLOCK + 100, 1).expect("corrupted");
    merge(&engine).expect("the disk's copy is not read");
    assert_eq!(get(&open(&io.snapshot()), b"key"), Some(b"value".to_vec()));
}

#[test]
fn a_waiting_writer_does_not_wait_for_the_interval_when_another_has_taken_its_space() {
    let _simulation = simulated();
    let io = slow_disk();
    let durability = Durability::Async { interval: Duration::from_secs(86_400) };
    let options = Options { durability, max_undurable: 32 << 10, ..options(&io) };
    let engine = Engine::open(options).expect("it opens");
    assert!(wait(&engine, put(&engine, b"first", b"frame").expect("put")));
    put(&engine, b"a", &[1; 17_000]).expect("put");
    let (sender, released) = std::sync::mpsc::channel();
    assert!(engine.wait_for_space(Box::new(move |_| _ = sender.send(()))).is_none());
    // Between the frame's publication and the release of the waiters.
    let other = Arc::clone(&engine);
    let take_space = move |_| _ = put(&other, b"b", &[2; 17_000]).expect("put");
    assert!(engine.wait_durable(engine.written(), Box::new(take_space)).is_none());
    released.receive("space");
    assert!(get(&engine, b"b").is_some());
}
