//! An idle time includes no period in which the node could have missed a use.

use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_resp::Value;
use ferric_runtime::{sim, thread};

use crate::startup::begin_leading;
use crate::testing::encode;
use crate::testing::store::{Store, items, open, text};

const POLL: &str = "XREADGROUP GROUP g c STREAMS s >";

fn pass(seconds: u64) {
    thread::sleep(Duration::from_secs(seconds));
}

/// The consumer of the stream `s`, and the key `k`, were last used 5 s ago.
fn quiet_store() -> Store {
    let mut store = open(SimIo::new());
    store.write(&format!("SET k v; XGROUP CREATE s g $ MKSTREAM; {POLL}"));
    pass(5);
    assert_eq!(idle_seconds(&mut store, "s"), 5);
    store
}

fn idle_seconds(store: &mut Store, key: &str) -> u64 {
    let consumers = store.ask(&format!("XINFO CONSUMERS {key} g"));
    text(&items(&items(&consumers)[0])[5]).parse::<u64>().expect("a number") / 1000
}

#[test]
fn idle_times_count_from_a_restart_an_election_or_a_promotion() {
    let changes: [fn(&mut Store); 3] = [
        |store| {
            store.server.engine().close().expect("it closes");
            *store = open(store.disk.clone());
        },
        |store| begin_leading(&store.server).expect("it leads"),
        |store| store.write("REPLICAOF 127.0.0.1 1; REPLICAOF NO ONE"),
    ];
    for change in changes {
        sim::run(1, || {
            let mut store = quiet_store();
            change(&mut store);
            pass(2);
            assert_eq!(idle_seconds(&mut store, "s"), 2);
            assert!(matches!(store.ask("OBJECT IDLETIME k"), Value::Integer(2..=3)));
        });
    }
}

#[test]
fn a_poll_still_counts_when_its_stream_gets_another_name() {
    for (commands, key, expected) in [
        ("RENAME s t", "t", 1),
        ("RENAME s t; RENAMENX t u", "u", 1),
        ("COPY s t", "t", 1),
        ("MOVE s 1; SELECT 1", "s", 1),
        ("SWAPDB 0 1; SELECT 1", "s", 0),
    ] {
        sim::run(1, || {
            let mut store = quiet_store();
            store.write(POLL);
            pass(1);
            store.write(commands);
            assert_eq!(idle_seconds(&mut store, key), expected, "{commands}");
        });
    }
}

#[test]
fn a_restored_stream_has_no_idle_consumer_but_the_idle_time_given_to_its_key() {
    sim::run(1, || {
        let mut store = quiet_store();
        store.write(POLL);
        let Value::Bulk(payload) = store.ask("DUMP s") else { panic!("no payload") };
        store.feed(&encode(&[b"RESTORE", b"t", b"0", &payload, b"IDLETIME", b"1000"]));
        assert_eq!(store.say("OBJECT IDLETIME t"), "1000");
        assert_eq!(idle_seconds(&mut store, "t"), 0);
    });
}
