//! Long writes at the cloud tier's local limit, beside clients that take all headroom.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fastrand::Rng;
use ferric_bucket::SimulatedBucket;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{CloudOptions, CloudTier, Options};
use ferric_runtime::channel::recv;
use ferric_runtime::{sim, thread};
use ferric_test_support::wait_until;

use super::store::Store;
use crate::base::progress::Next;
use crate::node::session::Session;
use crate::testing::store::command;
use crate::testing::{Fixture, local_peer};

const LIMIT: u64 = 1 << 20;
const MEMBERS: u64 = 6000;
/// Each of the other clients writes four times the limit at most.
const OTHER_WRITES: usize = 200;

fn with_tier(options: &mut Options) {
    let bucket = Arc::new(SimulatedBucket::new(1));
    let tier = CloudOptions::new(bucket, Arc::clone(&options.io), "store");
    options.cloud = Some(CloudTier::new(CloudOptions { local_limit: LIMIT, ..tier }) as _);
}

fn text(rng: &mut Rng, len: usize) -> String {
    (0..len).map(|_| rng.alphanumeric()).collect()
}

/// Long calls begin late, as on a busy worker.
fn run(fixture: &Fixture, session: &mut Session, lines: &str) -> String {
    let mut input: Vec<u8> = lines.split("; ").flat_map(command).collect();
    let (mut out, mut long) = (Vec::new(), false);
    loop {
        let progress = fixture.server.execute(session, &std::mem::take(&mut input), &mut out, long);
        long = progress.next == Next::Long;
        match progress.next {
            Next::Read => return String::from_utf8(out).expect("text"),
            Next::Again => {}
            Next::Long => thread::sleep(Duration::from_millis(5)),
            Next::Cold => fixture.fetch(progress.missing),
            Next::Busy => fixture.wait_until_writable(),
            next => panic!("{next:?}"),
        }
    }
}

/// Returns the number of pages that were written meanwhile.
fn store_union(page_size: usize, lines: &str) -> u64 {
    let _simulation = sim::Simulation::start(1);
    let mut store = Store::open_with((SimIo::new(), "store"), page_size, 64 << 20, 0, with_tier);
    let mut rng = Rng::with_seed(1);
    for _ in 0..MEMBERS / 100 {
        let members: Vec<String> = (0..100).map(|_| text(&mut rng, 100)).collect();
        store.number(&format!("SADD a {}", members.join(" ")));
    }
    store.page_records();
    let (fixture, has_ended) = (&store.fixture, AtomicBool::new(false));
    // Makes compaction slower than the clients, which do not wait for their writes.
    fixture.disk.on_call(Box::new(|_, _| thread::sleep(Duration::from_micros(200))));
    let connect = || fixture.server.connect(local_peer(1)).expect("accepted");
    let compete = |mut rng: Rng, set: &str| {
        let mut session = connect();
        (0..OTHER_WRITES).position(|n| {
            let lines = format!("SET {set}{n} {}; SADD {set} {n}", text(&mut rng, 20_000));
            assert_eq!(run(fixture, &mut session, &lines), "+OK\r\n:1\r\n");
            has_ended.load(Relaxed)
        })
    };
    let pages = thread::scope(|scope| {
        let others = [(rng.fork(), "b"), (rng.fork(), "c")];
        let others = others.map(|(rng, set)| scope.spawn(move || compete(rng, set)));
        wait_until!(store.stats().cloud.is_some_and(|it| it.remote_bytes > LIMIT / 2));
        let before = store.stats().pages_written;
        run(fixture, &mut connect(), lines);
        has_ended.store(true, Relaxed);
        let is_first = others.map(|other| other.join().expect("no panic").is_some());
        assert_eq!(is_first, [true; 2], "`{lines}` has waited until the others ended");
        store.stats().pages_written - before
    });
    assert!(store.number("SCARD union") > MEMBERS);
    pages
}

const PLAIN: &str = "SUNIONSTORE union a b";
const TRANSACTION: &str = "MULTI; SUNIONSTORE union a b; SET last 1; EXEC";
const SCRIPT: &str = "EVAL return(redis.call('SUNIONSTORE','union','a','b')) 0";

#[test]
#[ignore = "slow"]
fn a_result_with_pages_is_built_once_beside_other_writes() {
    const PAGE_BYTES: usize = 4000;
    for lines in [PLAIN, TRANSACTION, SCRIPT] {
        let bytes = store_union(PAGE_BYTES, lines) * PAGE_BYTES as u64;
        assert!((MEMBERS * 50..MEMBERS * 200).contains(&bytes), "{lines}: {bytes}");
    }
}

#[test]
#[ignore = "slow"]
fn a_result_whose_length_keeps_changing_gets_its_turn() {
    for lines in [PLAIN, TRANSACTION, SCRIPT] {
        store_union(0, lines);
    }
}

#[test]
fn a_long_sort_without_a_destination_does_not_wait() {
    let _simulation = sim::Simulation::start(1);
    let mut store = Store::open_with((SimIo::new(), "store"), 0, 64 << 20, 0, with_tier);
    store.number(&format!("RPUSH list{}", " 1".repeat(20_000)));
    // Stalls the maintenance thread, so that writers get no further headroom.
    let (resume, is_resumed) = mpsc::channel::<()>();
    store.engine().checkpoint(Box::new(move |_| _ = recv(&is_resumed)));
    let (fixture, mut rng) = (&store.fixture, Rng::with_seed(1));
    let waits = |line: &str| {
        let mut session = fixture.server.connect(local_peer(1)).expect("accepted");
        store.engine().sweep_now();
        let progress = fixture.server.execute(&mut session, &command(line), &mut Vec::new(), true);
        fixture.wait_until_durable(progress.wait);
        progress.next == Next::Busy
    };
    assert!((0..OTHER_WRITES).any(|n| waits(&format!("SET {n} {}", text(&mut rng, 20_000)))));
    assert!((0..OTHER_WRITES * 10).any(|n| waits(&format!("SET {n} {n:0100}"))));
    store.engine().sweep_now();
    assert!(waits("SORT list STORE sorted") && !waits("SORT list"));
    drop(resume);
}
