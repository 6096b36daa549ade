//! The cost of reading from disk, for the reader and for others. The clock is simulated.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::Missing;
use ferric_runtime::channel::recv;
use ferric_runtime::{sim, thread};

use super::reserved::waits;
use super::store::{LITTLE_MEMORY, Store};
use crate::base::clock::wall_clock_us;
use crate::base::control::POLL_AGAIN;
use crate::base::progress::Next;
use crate::node::server::Server;
use crate::testing::{encode, local_peer};

const KEYS: usize = 2200;

/// Returns which of `writes` wait while `input` is between two reads from disk, and its reply.
fn waiting_during(input: Vec<u8>, reads_before: u64, writes: &[&str]) -> (Vec<bool>, Vec<u8>) {
    let write = |server: &Arc<Server>| writes.iter().map(|write| waits(server, write)).collect();
    let (waiting, reply, _) = between_reads(input, reads_before, write);
    (waiting, reply)
}

/// Runs `input` as a worker does, and returns the replies.
fn complete(server: &Server, mut input: Vec<u8>) -> Vec<u8> {
    let mut session = server.connect(local_peer(2)).expect("accepted");
    let mut out = Vec::new();
    loop {
        let progress = server.execute(&mut session, &std::mem::take(&mut input), &mut out, true);
        match progress.next {
            Next::Read => return out,
            Next::Cold => crate::testing::store::wait(|wake| {
                server.engine().fetch(progress.missing, wake);
                true
            }),
            _ => thread::yield_now(),
        }
    }
}

/// Calls `act` while `input` is between two reads. Also returns its reply and its number of reads.
fn between_reads<T>(
    input: Vec<u8>,
    reads_before: u64,
    act: impl FnOnce(&Arc<Server>) -> T,
) -> (T, Vec<u8>, u64) {
    let mut store = Store::new(0, LITTLE_MEMORY);
    for first in 0..100 {
        let pairs = (first..KEYS).step_by(100).map(|n| format!(" key{n} {n:02000}"));
        store.run(&format!("MSET{}", pairs.collect::<String>()));
    }
    let store = store.reopened();
    store.engine().sweep_now();
    let at_start = store.stats().fetch_reads;
    let shared = Arc::new(store.fixture.server);
    let server = Arc::clone(&shared);
    let client = thread::spawn(move || complete(&server, input));
    let server = &*shared;
    while server.engine().stats().fetch_reads < at_start + reads_before {
        assert!(!client.is_finished(), "it has read too little");
        thread::yield_now();
    }
    // This waiter stops the fetch thread.
    let (stopped_disk, resumed) = channel::<()>();
    server.engine().fetch(Missing::default(), Box::new(move || _ = recv(&resumed)));
    thread::sleep(Duration::from_millis(1));
    let result = act(&shared);
    assert!(!client.is_finished());
    drop(stopped_disk);
    let reply = client.join().expect("it ends");
    (result, reply, server.engine().stats().fetch_reads - at_start)
}

/// A script that reads all keys, and an expiry before the key with this number.
fn script_with_expiry_at(number: usize) -> Vec<u8> {
    let script = format!(
        "for n=0,{KEYS} do \
         if n=={number} then redis.call('SET','ttl',1,'PX',9) redis.call('PTTL','ttl') end \
         redis.call('GET','key'..n) end return 1"
    );
    encode(&[b"EVAL", script.as_bytes(), b"0"])
}

/// Runs these writes at a later time than that of any command before. Returns whether one waits.
fn waits_later(server: &Arc<Server>, mut writes: impl Iterator<Item = String>) -> bool {
    sim::skip(Duration::from_millis(2));
    server.engine().enter(server.engine().clock_ms()).publish_clock();
    writes.any(|write| waits(server, &write))
}

#[test]
#[ignore = "slow"]
fn a_cold_script_that_depends_on_the_time_neither_holds_up_other_writers_nor_runs_again() {
    for (number, reads_before) in [(0, 20), (0, 200), (KEYS / 2, 200), (KEYS, 200)] {
        sim::run(1, move || {
            // Enough for every class of keys in every shard.
            let writes = (0..4000).map(|n| format!("INCR other{n}"));
            let (has_waited, reply, reads) =
                between_reads(script_with_expiry_at(number), reads_before, |server| {
                    waits_later(server, writes)
                });
            assert!(!has_waited);
            assert_eq!(reply, b":1\r\n");
            assert!(reads < (KEYS + 100) as u64, "{reads} reads for {number}");
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_cold_script_that_depends_on_the_time_runs_again_after_a_later_write_of_one_of_its_keys() {
    for read in ["redis.call('EXISTS','last')", "#redis.call('KEYS','last')"] {
        sim::run(1, move || {
            let script = format!(
                "redis.call('SET','start',1,'PX',90000) \
                 for n=0,{KEYS} do redis.call('GET','key'..n) end \
                 return {read}..' '..redis.call('PEXPIRETIME','start') - 90000"
            );
            let input = encode(&[b"EVAL", script.as_bytes(), b"0"]);
            let (before_ms, reply, _) = between_reads(input, 200, |server| {
                let before_ms = wall_clock_us() / 1000;
                assert!(!waits_later(server, ["INCR last".into()].into_iter()));
                before_ms
            });
            let reply = String::from_utf8(reply).expect("text");
            let (_, started_ms) = reply.trim_end().split_once("\n1 ").expect("it sees the write");
            let started_ms: u64 = started_ms.parse().expect("a time");
            assert!(started_ms > before_ms, "{read}: {started_ms} is not after {before_ms}");
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_cold_script_does_not_revive_a_key_that_a_listing_has_shown_as_expired() {
    sim::run(1, || {
        let script = format!(
            "for n=0,{KEYS} do redis.call('GET','key'..n) end return redis.call('PERSIST','ttl')"
        );
        let eval = encode(&[b"EVAL", script.as_bytes(), b"0"]);
        let input = [b"SET ttl 1 PX 500\r\n".to_vec(), eval].concat();
        let (listed, reply, _) = between_reads(input, 200, |server| {
            sim::skip(Duration::from_secs(1));
            let server = Arc::clone(server);
            thread::spawn(move || complete(&server, b"KEYS ttl\r\n".to_vec()))
        });
        assert_eq!(listed.join().expect("it ends"), b"*0\r\n");
        assert_eq!(reply, b"+OK\r\n:0\r\n");
        assert!(sim::probe::take_marks().contains_key("a transaction restarted for its time"));
    });
}

#[test]
#[ignore = "slow"]
fn a_command_that_waits_for_a_cold_script_occupies_no_worker() {
    sim::run(1, || {
        between_reads(script_with_expiry_at(KEYS + 1), 200, |server| {
            for is_worker in [false, true] {
                let mut session = server.connect(local_peer(3)).expect("accepted");
                let input = b"DEL key0\r\n";
                let progress = server.execute(&mut session, input, &mut Vec::new(), is_worker);
                assert_eq!(progress.next, Next::Control(POLL_AGAIN));
            }
        });
    });
}

#[test]
#[ignore = "slow"]
fn a_cold_script_causes_busy_for_its_keys_but_not_for_a_briefly_locked_shard() {
    sim::run(1, || {
        between_reads(script_with_expiry_at(KEYS + 1), 200, |server| {
            assert!(!waits(server, "CONFIG SET busy-reply-threshold 1"));
            let mut session = server.connect(local_peer(3)).expect("accepted");
            let mut out = Vec::new();
            server.execute(&mut session, b"DEL key0\r\n", &mut out, false);
            assert!(out.starts_with(b"-BUSY"));
            let mut access = server.engine().enter(server.engine().clock_ms());
            let key = access.key(0, shard_of(b"other", server.shards()), b"other");
            let _locked = access.acquire(&key).expect("not reserved");
            assert!(waits(server, "INCR other"));
        });
    });
}

#[test]
#[ignore = "slow"]
fn a_script_that_waits_for_the_disk_holds_up_only_the_writers_of_keys_that_it_has_used() {
    sim::run(1, || {
        let script = format!(
            "redis.call('GET','first') for n=0,{KEYS} do redis.call('GET','key'..n) end \
             return redis.call('GET','last')"
        );
        let input = encode(&[b"EVAL", script.as_bytes(), b"0"]);
        let writes = ["INCR other", "INCR first", "INCR last", "FLUSHALL"];
        let (waiting, reply) = waiting_during(input, 1200, &writes);
        assert_eq!(waiting, [false, true, false, true]);
        assert_eq!(reply, b"$1\r\n1\r\n", "it takes effect at its end");
    });
}

#[test]
#[ignore = "slow"]
fn a_cold_script_that_has_used_a_key_with_an_expiry_holds_up_only_its_writers() {
    for seconds in [3600, 1] {
        sim::run(1, move || {
            let script =
                format!("redis.call('GET','ttl') for n=0,{KEYS} do redis.call('GET','key'..n) end");
            let set = format!("SET ttl 1 EX {seconds}\r\n").into_bytes();
            let input = [set, encode(&[b"EVAL", script.as_bytes(), b"0"])].concat();
            assert_eq!(waiting_during(input, 200, &["INCR other", "INCR ttl"]).0, [false, true]);
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_transaction_that_waits_for_the_disk_keeps_its_watched_keys() {
    sim::run(1, || {
        let reads: String = (0..KEYS).map(|n| format!("GETRANGE key{n} 0 0\r\n")).collect();
        let input = format!("WATCH watched\r\nMULTI\r\n{reads}EXEC\r\n").into_bytes();
        let (waiting, reply) = waiting_during(input, 600, &["INCR other", "INCR watched"]);
        assert_eq!(waiting, [false, true]);
        assert!(reply.ends_with(b"$1\r\n0\r\n"));
    });
}

/// A hash of 20 KB whose last 150 changes each lie in another block.
fn slowly_grown_hash() -> Store {
    let disk = (ferric_engine::io::sim::SimIo::new(), "store");
    let mut store = Store::open_with(disk, 0, u64::MAX, 1 << 40, |it| it.maintenance = false);
    store.run(&format!("HSET hash first {:020000}", 0));
    (0..150).for_each(|n| _ = store.run(&format!("HSET hash {n} x")));
    assert_eq!(store.stats().base_rewrites, 0);
    store
}

/// Loads the hash, and returns whether that has been followed by a new base.
fn is_rewritten_after_loading(mut store: Store) -> bool {
    assert_eq!(store.number("HLEN hash"), 151);
    thread::sleep(Duration::from_millis(50));
    store.stats().base_rewrites > 0
}

#[test]
fn a_slowly_grown_value_gets_a_new_base_after_a_load_when_idle_and_at_a_stop() {
    sim::run(1, || {
        let store = slowly_grown_hash();
        assert!(is_rewritten_after_loading(store.crashed(0)));
        thread::sleep(Duration::from_secs(10));
        assert!(!is_rewritten_after_loading(store.crashed(0)));
        assert!(!is_rewritten_after_loading(slowly_grown_hash().reopened()));
    });
}
