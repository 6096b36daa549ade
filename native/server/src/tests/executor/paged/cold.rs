//! The cost of reading from disk, for the reader and for others. The clock is simulated.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_engine::Missing;
use ferric_runtime::channel::recv;
use ferric_runtime::{sim, thread};

use super::reserved::waits;
use super::store::{LITTLE_MEMORY, Store};
use crate::base::progress::Next;
use crate::testing::{encode, local_peer};

const KEYS: usize = 2200;

/// Returns which of `writes` wait while `input` is between two reads from disk, and its reply.
fn waiting_during(input: Vec<u8>, reads_before: u64, writes: &[&str]) -> (Vec<bool>, Vec<u8>) {
    let mut store = Store::new(0, LITTLE_MEMORY);
    for first in 0..100 {
        let pairs = (first..KEYS).step_by(100).map(|n| format!(" key{n} {n:02000}"));
        store.run(&format!("MSET{}", pairs.collect::<String>()));
    }
    let store = store.reopened();
    store.engine().sweep_now();
    let reads_before = store.stats().fetch_reads + reads_before;
    let shared = Arc::new(store.fixture.server);
    let server = Arc::clone(&shared);
    let client = thread::spawn(move || {
        let mut session = server.connect(local_peer(2)).expect("accepted");
        let mut input = input;
        let mut out = Vec::new();
        loop {
            let progress =
                server.execute(&mut session, &std::mem::take(&mut input), &mut out, true);
            match progress.next {
                Next::Read => return out,
                Next::Cold => crate::testing::store::wait(|wake| {
                    server.engine().fetch(progress.missing, wake);
                    true
                }),
                _ => {}
            }
        }
    });
    let server = &*shared;
    while server.engine().stats().fetch_reads < reads_before {
        assert!(!client.is_finished(), "it has read too little");
        thread::yield_now();
    }
    // This waiter stops the fetch thread.
    let (stopped_disk, resumed) = channel::<()>();
    server.engine().fetch(Missing::default(), Box::new(move || _ = recv(&resumed)));
    thread::sleep(Duration::from_millis(1));
    let waiting = writes.iter().map(|write| waits(server, write)).collect();
    assert!(!client.is_finished());
    drop(stopped_disk);
    (waiting, client.join().expect("it ends"))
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
