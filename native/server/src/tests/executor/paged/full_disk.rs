//! Removing elements from a value with pages that has filled the disk.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::SystemClock;
use ferric_engine::io::sim::SimIo;
use ferric_runtime::{sim, thread};
use ferric_test_support::seeds;

use super::store::Store;
use crate::base::clock::wall_clock_us;
use crate::testing::local_peer;

const DISK_BYTES: u64 = 6 << 20;
/// Elements per command.
const ADDED: usize = 200;
const LONG_REMOVAL: usize = 150;
const SHORT_REMOVAL: usize = 40;

/// A name that does not compress. Removing it logs about as much as the element takes in a page.
fn name(n: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(n as u64);
    std::iter::repeat_with(|| rng.alphanumeric()).take(200).collect()
}

fn addition(removal: &str, numbers: Range<usize>) -> String {
    let (command, element): (_, fn(usize) -> String) = match &removal[..1] {
        "H" => ("HSET", |n| format!(" {} {n}", name(n))),
        "Z" => ("ZADD", |n| format!(" {n} {}", name(n))),
        _ => ("SADD", |n| format!(" {}", name(n))),
    };
    format!("{command} k{}", numbers.map(element).collect::<String>())
}

/// The command that removes these elements, or as many. All earlier ones have been removed.
fn removal(command: &str, numbers: Range<usize>) -> String {
    match command {
        "ZREMRANGEBYRANK" => format!("{command} k 0 {}", numbers.len() - 1),
        "ZPOPMIN" | "SPOP" => format!("{command} k {}", numbers.len()),
        _ => format!("{command} k {}", numbers.map(name).collect::<Vec<_>>().join(" ")),
    }
}

/// Runs a command at the simulation's time, and returns whether it was accepted.
fn accepts(store: &mut Store, command: &str) -> bool {
    store.now_ms = wall_clock_us() / 1000;
    let reply = store.run(command);
    assert!(!reply.starts_with('-') || reply.starts_with("-MISCONF"), "{reply}");
    !reply.starts_with('-')
}

fn small_disk(memory: u64) -> Store {
    disk_of(DISK_BYTES, memory)
}

fn disk_of(bytes: u64, memory: u64) -> Store {
    let disk = SimIo::new();
    disk.disk_full_after(bytes);
    let mut store = Store::open_with((disk, "store"), 0, memory, 0, |engine| {
        // Waits for space must be able to time out.
        (engine.segment_size, engine.clock) = (256 << 10, Arc::new(SystemClock));
    });
    store.disk_bytes = Some(bytes);
    store
}

/// A store whose disk is full of elements, and their number.
fn filled(addition: impl Fn(Range<usize>) -> String) -> (Store, usize) {
    fill(small_disk(4 << 20), addition)
}

fn fill(mut store: Store, addition: impl Fn(Range<usize>) -> String) -> (Store, usize) {
    let is_refused = |&count: &usize| !accepts(&mut store, &addition(count..count + ADDED));
    let count = (0..).step_by(ADDED).find(is_refused).expect("a refusal");
    assert!(store.stats().page_records > 400, "{:?}", store.stats());
    (store, count)
}

/// Removes a fifth of the elements with each command. Long removals come first: they use up the
/// reserve fastest, and may be refused. Short ones follow after a power cut, and must not be.
fn assert_removals_free_the_disk(commands: &[&str]) {
    for (command, seed) in commands.iter().cycle().zip(seeds(commands.len() as u64)) {
        sim::run(seed, || {
            let (mut store, count) = filled(|numbers| addition(command, numbers));
            let mut removed = 0;
            while removed < count / 10
                && accepts(&mut store, &removal(command, removed..removed + LONG_REMOVAL))
            {
                removed += LONG_REMOVAL;
            }
            let mut store = store.crashed(seed);
            for first in (removed..count / 5).step_by(SHORT_REMOVAL) {
                let is_accepted =
                    accepts(&mut store, &removal(command, first..first + SHORT_REMOVAL));
                assert!(is_accepted, "{command}, seed {seed}, at {first}: {:?}", store.stats());
            }
            assert!(accepts(&mut store, "SET a 1"), "{command}, seed {seed}: {:?}", store.stats());
        });
    }
}

#[test]
#[ignore = "slow"]
fn removing_from_a_sorted_set_leads_out_of_a_full_disk() {
    assert_removals_free_the_disk(&["ZREMRANGEBYRANK", "ZREM", "ZPOPMIN"]);
}

#[test]
#[ignore = "slow"]
fn removing_from_a_hash_leads_out_of_a_full_disk() {
    assert_removals_free_the_disk(&["HDEL"]);
}

#[test]
#[ignore = "slow"]
fn removing_from_a_set_leads_out_of_a_full_disk() {
    assert_removals_free_the_disk(&["SREM", "SPOP"]);
}

#[test]
#[ignore = "slow"]
fn expiring_fields_lead_out_of_a_full_disk() {
    for seed in seeds(1) {
        sim::run(seed, || {
            let (mut store, count) = filled(|numbers| {
                let command = addition("HDEL", numbers.clone());
                match numbers.start / ADDED % 4 {
                    0 => command.replacen("HSET k", &format!("HSETEX k EX 60 FIELDS {ADDED}"), 1),
                    _ => command,
                }
            });
            // No command uses the hash meanwhile, so its root is evicted.
            thread::sleep(Duration::from_secs(150));
            assert!(accepts(&mut store, "SET a 1"), "seed {seed}: {:?}", store.stats());
            assert!(store.number("HLEN k") <= count as u64 / 4 * 3);
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_long_range_that_does_not_fit_is_refused_before_it_writes_pages() {
    sim::run(1, || {
        // The fifth that remains must be clearly larger than the reserve.
        let disk = disk_of(3 * DISK_BYTES, 4 << 20);
        let (mut store, count) = fill(disk, |numbers| addition("ZREM", numbers));
        store.page_records();
        let written = store.stats().pages_written;
        // Removing fewer members, or copying fewer, would take less space.
        assert!(!accepts(&mut store, &removal("ZREMRANGEBYRANK", 0..count * 4 / 5)));
        assert_eq!(store.stats().pages_written, written);
        assert_eq!(store.number("ZCARD k"), count as u64);
    });
}

/// Pops members, with attempts that take longer than the log remembers an ordinary waiting write.
fn accepts_slow_pop(store: &mut Store, count: usize) -> bool {
    store.page_records();
    (store.long_calls, store.long_call_time) = (0, Some(Duration::from_secs(3)));
    let is_accepted = accepts(store, &removal("SPOP", 0..count));
    assert!(store.long_calls > 1, "the command did not wait");
    is_accepted
}

#[test]
#[ignore = "slow"]
fn a_slow_command_that_does_not_fit_is_refused() {
    sim::run(1, || {
        let (mut store, count) = filled(|numbers| addition("SPOP", numbers));
        assert!(!accepts_slow_pop(&mut store, count / 2));
        assert_eq!(store.number("SCARD k"), count as u64);
    });
}

#[test]
fn a_slow_command_that_writes_several_segments_succeeds() {
    sim::run(1, || {
        let mut store = small_disk(64 << 20);
        for first in (0..4000).step_by(ADDED) {
            assert!(accepts(&mut store, &addition("SPOP", first..first + ADDED)));
        }
        assert!(accepts_slow_pop(&mut store, 1500));
        assert_eq!(store.number("SCARD k"), 2500);
    });
}

#[test]
fn reads_are_answered_while_the_log_holds_a_write_that_found_no_space() {
    sim::run(1, || {
        let mut store = small_disk(u64::MAX);
        let disk = store.fixture.disk.clone();
        disk.copy_on_write();
        assert!(accepts(&mut store, "SET old 1"));
        // The disk fills after the write has been admitted.
        disk.on_call(Box::new(|disk, _| disk.disk_full_after(0)));
        let (_, write) = store.fixture.feed(b"SET new 1\r\n");
        store.engine().sync_soon();
        thread::sleep(Duration::from_secs(1));
        assert!(!store.engine().is_durable(write.wait));
        let mut ask = |input: &str| {
            let (reply, progress) = store.fixture.feed(format!("{input}\r\n").as_bytes());
            assert_eq!(progress.wait, 0, "{input}");
            String::from_utf8(reply).expect("text")
        };
        assert!(ask("INFO").contains("db0:keys=2"));
        // This client has seen the write, so no reply to it may deny that.
        for read in ["DBSIZE", "GET new", "EVAL \"return redis.call('GET','new')\" 0"] {
            assert!(ask(read).starts_with("-MISCONF"), "{read}");
        }
        assert!(ask("SET new 2 NX").starts_with("-MISCONF"));
        assert!(ask("MULTI\r\nGET new\r\nEXEC").contains("QUEUED\r\n-MISCONF"));
        let replies = ask("GET old\r\nGET new\r\nGET old");
        assert!(replies.starts_with("$1\r\n1\r\n-MISCONF") && replies.ends_with("\n$1\r\n1\r\n"));
        disk.on_call(Box::new(|_, _| {}));
        disk.disk_full_after(DISK_BYTES);
        thread::sleep(Duration::from_secs(1));
        assert_eq!(store.number("DBSIZE"), 2);
    });
}

#[test]
fn reads_that_were_waiting_when_the_disk_filled_are_answered_and_other_commands_are_not() {
    sim::run(1, || {
        let mut store = small_disk(u64::MAX);
        let disk = store.fixture.disk.clone();
        disk.copy_on_write();
        assert!(accepts(&mut store, "SET old 1"));
        disk.on_call(Box::new(|disk, _| {
            thread::sleep(Duration::from_millis(100));
            disk.disk_full_after(0);
        }));
        store.fixture.feed(b"SET new 1\r\n");
        let server = &store.fixture.server;
        let waiting = |input: &str| {
            let mut session = server.connect(local_peer(1)).expect("accepted");
            let progress = server.execute(&mut session, input.as_bytes(), &mut Vec::new(), true);
            assert_ne!(progress.wait, 0, "{input}");
            session
        };
        let mut reader = waiting("DBSIZE\r\nGET new\r\nGET o");
        let others = ["GET new\r\nINCR n\r\n", "GET new\r\nSELECT 1\r\n"].map(waiting);
        server.engine().sync_soon();
        thread::sleep(Duration::from_secs(10));
        assert!(server.engine().wait_failure().is_some());

        assert!(others.into_iter().all(|mut session| !server.retry_reads(&mut session)));
        assert!(server.retry_reads(&mut reader));
        let mut replies = Vec::new();
        assert_eq!(server.execute(&mut reader, b"ld\r\n", &mut replies, true).wait, 0);
        let replies = String::from_utf8(replies).expect("text");
        assert!(replies.starts_with(":1\r\n-MISCONF") && replies.ends_with("\n$1\r\n1\r\n"));
        disk.on_call(Box::new(|_, _| {}));
        disk.disk_full_after(DISK_BYTES);
    });
}

#[test]
fn keys_are_listed_as_they_are_on_disk_while_writes_find_no_space() {
    sim::run(1, || {
        let mut store = small_disk(u64::MAX);
        let disk = store.fixture.disk.clone();
        disk.copy_on_write();
        let long = "x".repeat(70_000);
        for command in ["MSET a 1 b 1 c 1 d 1", &format!("RPUSH e {long}"), "SADD f 1"] {
            assert!(accepts(&mut store, command));
        }
        assert!(accepts(&mut store, &format!("RPUSH g {long}")));
        let mut reader = store.fixture.server.connect(local_peer(1)).expect("accepted");
        disk.on_call(Box::new(|disk, _| disk.disk_full_after(0)));
        let writes = "SET new 1,SET new 2,DEL a,DEL b,SET b 2,PEXPIRE c 100,SUNIONSTORE d f,\
            RENAME e moved,SREM f 1,PEXPIRE g 100,MSET brief 1 other 1,DEL brief,";
        let (_, write) = store.fixture.feed(writes.replace(',', "\r\n").as_bytes());
        store.engine().sync_soon();
        thread::sleep(Duration::from_secs(1));
        assert!(!store.engine().is_durable(write.wait));
        let mut ask = |input: &str| {
            let (server, mut reply) = (&store.fixture.server, Vec::new());
            let input = format!("{input}\r\n");
            let progress = server.execute(&mut reader, input.as_bytes(), &mut reply, true);
            assert_eq!(progress.wait, 0, "{input}");
            let reply = String::from_utf8(reply).expect("text");
            let mut words: Vec<_> =
                reply.lines().filter(|it| !it.starts_with(['*', '$'])).collect();
            words.sort_unstable();
            words.join(" ")
        };
        assert_eq!(ask("DBSIZE"), ":7");
        assert_eq!(ask("KEYS *"), "a b c d e f g");
        assert_eq!(ask("SCAN 0 COUNT 1000 TYPE string"), "0 a b c d");
        (0..20).for_each(|_| assert!("bcdg".contains(&ask("RANDOMKEY"))));
        disk.on_call(Box::new(|_, _| {}));
        disk.disk_full_after(DISK_BYTES);
        thread::sleep(Duration::from_secs(1));
        assert_eq!(ask("KEYS *"), "b d moved new other");
    });
}

#[test]
#[ignore = "slow"]
fn a_conversion_that_lacks_disk_space_is_counted_and_changes_nothing() {
    sim::run(1, || {
        let mut store = small_disk(u64::MAX);
        let batches = (0..).step_by(ADDED).map(|first| addition("SADD", first..first + ADDED));
        let count = ADDED * batches.take_while(|command| accepts(&mut store, command)).count();
        store.run("CONFIG SET page-size 3000");
        store.engine().tidy_pages();
        assert!(!store.run("INFO ferricstore").contains("failed_conversions:0\r\n"));
        assert_eq!(store.number("SCARD k"), count as u64);
    });
}
