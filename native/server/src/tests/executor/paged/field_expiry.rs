//! Expired hash fields are removed and announced although no command uses their hash.

use std::time::Duration;

use ferric_commands::field_expiry::scan::MIN_MARKED_KEYS;
use ferric_runtime::{sim, thread};

use super::store::{LITTLE_MEMORY, Store};
use crate::testing::local_peer;

const EXPIRING: &str = "HSET h stays 1 goes 2; HEXPIRE h 100 FIELDS 1 goes";

fn run_all(store: &mut Store, commands: &str) {
    commands.split("; ").for_each(|command| assert!(!store.run(command).starts_with('-')));
}

/// Lets the fields expire, and returns how many events a subscriber has received.
fn announced(store: &mut Store) -> usize {
    store.run("CONFIG SET notify-keyspace-events Eh");
    let (server, mut out) = (&store.fixture.server, Vec::new());
    let mut subscriber = server.connect(local_peer(7)).expect("accepted");
    let now_us = store.now_ms * 1000;
    server.execute_at(&mut subscriber, b"PSUBSCRIBE *:hexpired\r\n", &mut out, true, now_us);
    store.pass_time(200_000);
    thread::sleep(Duration::from_secs(30));
    subscriber.client().mailbox().len()
}

/// Whether the store has any key outside its databases.
fn is_marked(store: &Store) -> bool {
    store.engine().enter(store.now_ms).len(store.engine().reserved_space()) > 0
}

#[test]
fn fields_expire_after_a_restart_or_a_swap() {
    sim::run(1, || {
        let mut store = Store::new(0, u64::MAX);
        run_all(&mut store, &format!("{EXPIRING}; SELECT 5; {EXPIRING}"));
        let mut store = store.crashed(1);
        assert_eq!(announced(&mut store), 2);
        run_all(&mut store, &format!("{EXPIRING}; SWAPDB 0 3"));
        assert_eq!(announced(&mut store), 1);
    });
}

#[test]
#[ignore = "slow"]
fn fields_expire_while_their_hash_is_on_disk() {
    for restarts in [false, true] {
        sim::run(1, move || {
            let (mut store, value) = (Store::new(0, LITTLE_MEMORY), "v".repeat(30_000));
            run_all(&mut store, EXPIRING);
            (0..300).for_each(|key| _ = store.run(&format!("SET {key} {value}")));
            thread::sleep(Duration::from_secs(5));
            let mut store = if restarts { store.reopened() } else { store };
            assert_eq!(announced(&mut store), 1);
            assert!(store.stats().fetched > 0);
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_large_store_is_marked_until_it_has_expiring_fields() {
    sim::run(1, || {
        let mut store = Store::new(0, u64::MAX);
        run_all(&mut store, &format!("DEBUG POPULATE {MIN_MARKED_KEYS}"));
        let mut store = store.reopened();
        thread::sleep(Duration::from_secs(20));
        assert!(is_marked(&store));
        run_all(&mut store, EXPIRING);
        thread::sleep(Duration::from_secs(1));
        assert!(!is_marked(&store));
        assert_eq!(announced(&mut store.reopened()), 1);
    });
}
