//! Work on pages beside reserved shards. The clock is simulated, so it advances only while every
//! thread waits.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::Keep;
use ferric_runtime::{sim, thread, time};

use super::keyed::{add, member};
use super::store::{LITTLE_MEMORY, Store};
use crate::base::progress::Next;
use crate::node::server::Server;
use crate::testing::{Fixture, encode};

/// Less than the background work waits for one reserved shard.
const NO_TIMEOUT: Duration = Duration::from_secs(1);

/// A transaction that waits for a conversion keeps its shards reserved.
#[test]
fn a_conversion_does_not_wait_for_the_collector() {
    sim::run(1, || {
        let mut store = Store::new(2000, u64::MAX);
        let shard = shard_of(b"list", 3);
        let other = (0..).map(|n| format!("s{n}")).find(|it| shard_of(it.as_bytes(), 3) != shard);
        store.run(&format!("RPUSH list {}", (0..100).map(member).collect::<Vec<_>>().join(" ")));
        let engine = Arc::clone(store.engine());
        let mut access = engine.enter(store.now_ms);
        let key = access.key(0, shard, b"list");
        let waited = access.lock(&key).suspend(&[], Keep::Keys, || {
            // The collector begins to wait for the list.
            thread::sleep(Duration::from_millis(200));
            let (began, before) = (time::now(), store.stats().page_records);
            add(&mut store, "SADD", &other.expect("a key"), 0..300);
            while store.stats().page_records == before && time::since(began) < NO_TIMEOUT {
                thread::sleep(Duration::from_millis(1));
            }
            time::since(began)
        });
        assert!(waited.is_ok_and(|it| it < NO_TIMEOUT), "{waited:?}");
    });
}

#[test]
fn a_script_that_has_waited_for_the_disk_does_not_wait_for_its_own_reservation() {
    sim::run(1, || {
        let mut store = Store::new(2000, LITTLE_MEMORY);
        (0..40).for_each(|n| _ = store.run(&format!("SET s{n} {}", "x".repeat(20_000))));
        add(&mut store, "HSET", "k", 0..600);
        assert!(store.page_records() > 0);
        let mut store = store.reopened();
        let script = b"for i=0,19 do redis.call('GET','s'..i) end \
            for i=1,150 do redis.call('HSET','k',i,string.rep('x',10000)) end return 1";
        let began = time::now();
        assert_eq!(store.send(&encode(&[b"EVAL", script, b"0"])), b":1\r\n");
        assert!(store.cold_stops > 0 && store.long_calls > 0);
        assert!(time::since(began) < NO_TIMEOUT, "{:?}", time::since(began));
    });
}

#[test]
fn a_long_command_holds_up_only_the_writers_of_its_own_keys() {
    sim::run(1, || {
        let mut store = Store::new(2000, u64::MAX);
        let engine = Arc::clone(store.engine());
        let mut access = engine.enter(store.now_ms);
        let shard = shard_of(b"{a}", 3);
        let keys = [&b"{a}source"[..], b"{a}target"].map(|name| access.key(0, shard, name));
        let script = "EVAL return(redis.call('INCR',KEYS[1])) 1";
        let others = || {
            assert_eq!(store.number("INCR {a}other"), 1);
            assert_eq!(store.number(&format!("{script} {{a}}other")), 2);
            assert!(store.send(b"MULTI\r\nINCR {a}other\r\nEXEC\r\n").ends_with(b":3\r\n"));
            let waiting = [
                "INCR {a}other\r\nINCR {a}target\r\n".to_owned(),
                "MSET {a}other 1 {a}source 1\r\n".to_owned(),
                "MULTI\r\nINCR {a}other\r\nINCR {a}target\r\nEXEC\r\n".to_owned(),
                "EVAL \"return redis.call('INCR',KEYS[1])\" 1 {a}target\r\n".to_owned(),
                "FLUSHALL\r\n".to_owned(),
            ];
            for input in waiting {
                let server = &store.fixture.server;
                let mut session = server.connect(crate::testing::local_peer(1)).expect("accepted");
                let progress =
                    server.execute(&mut session, input.as_bytes(), &mut Vec::new(), true);
                assert_ne!(progress.next, Next::Read, "{input}");
            }
        };
        let mut locked = access.acquire_all(&keys).expect("not contended");
        locked.suspend(&[], Keep::Keys, others).expect("in memory");
        drop(locked);
        drop(access);
        assert_eq!(
            store.run("MGET {a}other {a}source {a}target"),
            "*3\r\n$1\r\n4\r\n$-1\r\n$-1\r\n"
        );
        assert_eq!(store.number(&format!("{script} {{a}}target")), 1);
    });
}

/// Whether another client's input has to wait.
pub(super) fn waits(server: &Server, input: &str) -> bool {
    let mut session = server.connect(crate::testing::local_peer(1)).expect("accepted");
    let input = format!("{input}\r\n");
    server.execute(&mut session, input.as_bytes(), &mut Vec::new(), false).next != Next::Read
}

/// Runs a transaction whose long command is slow, and returns which of `writes` wait meanwhile.
fn waiting_during(transaction: &'static str, writes: &[&str]) -> Vec<bool> {
    let mut store = Store::new(2000, u64::MAX);
    add(&mut store, "ZADD", "{a}set", 0..3000);
    assert!(store.page_records() > 0);
    let Fixture { server, disk, .. } = store.fixture;
    let store = Arc::new(server);
    let (server, written) = (Arc::clone(&store), store.engine().stats().pages_written);
    // The command waits for the disk when it has written many pages.
    disk.on_call(Box::new(|_, _| thread::sleep(Duration::from_millis(10))));
    let client = thread::spawn(move || {
        let mut session = server.connect(crate::testing::local_peer(2)).expect("accepted");
        let (mut input, mut out) = (format!("{transaction}\r\n"), Vec::new());
        while server.execute(&mut session, input.as_bytes(), &mut out, true).next != Next::Read {
            input.clear();
        }
        out
    });
    while store.engine().stats().pages_written == written {
        thread::sleep(Duration::from_millis(1));
    }
    let waiting = writes.iter().map(|write| waits(&store, write)).collect();
    let reply = String::from_utf8(client.join().expect("no panic")).expect("text");
    assert!(reply.contains(":3000\r\n"), "{reply}");
    waiting
}

#[test]
#[ignore = "slow"]
fn a_long_command_in_a_transaction_holds_only_the_keys_used_so_far() {
    sim::run(1, || {
        let transaction = "WATCH {a}watched\r\nMULTI\r\nGET {a}read\r\nSET {a}written 1\r\n\
            ZUNIONSTORE {a}copy 2 {a}set {a}set\r\nEXEC";
        let writes = ["other", "watched", "read", "written", "copy", "set"];
        let writes = writes.map(|name| format!("DEL {{a}}{name}"));
        let waiting = waiting_during(transaction, &writes.each_ref().map(String::as_str));
        assert_eq!(waiting, [false, true, true, true, true, true]);
    });
}

#[test]
#[ignore = "slow"]
fn a_long_command_in_a_script_holds_only_the_keys_used_so_far() {
    sim::run(1, || {
        let script = "EVAL \"redis.call('GET','{a}read') \
            return redis.call('ZUNIONSTORE','{a}copy',2,KEYS[1],KEYS[1])\" 1 {a}set";
        assert_eq!(waiting_during(script, &["SET {a}other 1", "SET {a}read 1"]), [false, true]);
    });
}

#[test]
#[ignore = "slow"]
fn a_long_pop_is_prepared_without_the_lock_and_logs_no_long_delta() {
    for (addition, pop, len) in [("ZADD", "ZPOPMIN", "ZCARD"), ("SADD", "SPOP", "SCARD")] {
        sim::run(1, || {
            let mut store = Store::new(2000, u64::MAX);
            add(&mut store, addition, "k", 0..2500);
            store.run("EXPIRE k 1000");
            assert!(store.page_records() > 0);
            store.engine().pause_compaction(true);
            let before = store.stats().group_bytes;
            let popped = store.run(&format!("{pop} k 2400"));
            let logged = store.stats().group_bytes - before;
            assert!(logged < 2400 * 200, "{pop}: {logged} bytes");
            let mut store = store.crashed(1);
            assert_eq!([store.number(&format!("{len} k")), store.number("TTL k")], [100, 1000]);
            let left = store.run(&format!("{pop} k 100"));
            assert!((0..2500).map(member).all(|it| popped.contains(&it) != left.contains(&it)));
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_transaction_that_has_counted_the_keys_holds_its_shards() {
    sim::run(1, || {
        let transaction = "MULTI\r\nDBSIZE\r\nMSET a 1 b 1 c 1 d 1 e 1 f 1\r\n\
            ZUNIONSTORE {a}copy 2 {a}set {a}set\r\nEXEC";
        assert_eq!(waiting_during(transaction, &["SET {a}other 1"]), [true]);
    });
}

#[test]
fn a_long_command_does_not_write_while_a_transaction_has_reserved_its_shard() {
    sim::run(1, || {
        let store = Store::new(2000, u64::MAX);
        let (engine, now_ms, shard) = (Arc::clone(store.engine()), store.now_ms, shard_of(b"k", 3));
        let mut access = engine.enter(now_ms);
        let (key, began) = (access.key(0, shard, b"k"), time::now());
        let other = Arc::clone(&engine);
        let transaction = move || {
            let mut access = other.enter(now_ms);
            access.begin(Some(&mut [shard].into_iter())).expect("not contended");
            let key = access.key(0, shard, b"{k}other");
            let mut locked = access.acquire(&key).expect("not reserved");
            locked.suspend(&[], Keep::Keys, || thread::sleep(NO_TIMEOUT)).expect("in memory");
        };
        let work = || {
            let thread = thread::spawn(transaction);
            thread::sleep(NO_TIMEOUT / 10);
            thread
        };
        let thread = access.acquire(&key).expect("not contended").suspend(&[], Keep::Keys, work);
        assert!(time::since(began) >= NO_TIMEOUT);
        thread.expect("in memory").join().expect("no panic");
    });
}

#[test]
#[ignore = "slow"]
fn a_long_range_removal_holds_only_its_key() {
    // The first copies the members that stay. The second removes the others from their pages.
    for removal in [
        "ZCARD {a}set\r\nZREMRANGEBYRANK {a}set 0 1500",
        "ZCARD {a}set\r\nZREMRANGEBYRANK {a}set 0 1400",
    ] {
        sim::run(1, || {
            assert_eq!(waiting_during(removal, &["SET {a}other 1", "DEL {a}set"]), [false, true]);
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_long_sort_that_stores_holds_only_its_two_keys() {
    sim::run(1, || {
        let writes = ["SET {a}other 1", "DEL {a}set", "DEL {a}copy"];
        let sort = "ZCARD {a}set\r\nSORT {a}set ALPHA GET # GET # GET # GET # STORE {a}copy";
        assert_eq!(waiting_during(sort, &writes), [false, true, true]);
    });
}

#[test]
#[ignore = "slow"]
fn a_long_sort_stores_a_list_with_pages_that_survives_a_crash() {
    for wrapper in [["", ""], ["MULTI\r\n", "RPOP k\r\nRPUSH k last\r\nEXEC\r\n"]] {
        sim::run(1, || {
            let mut store = Store::new(2000, u64::MAX);
            add(&mut store, "SADD", "k", 0..2500);
            let sorted = store.run("SORT k ALPHA DESC LIMIT 0 2499");
            store.send(wrapper.join("SORT k ALPHA DESC STORE k\r\n").as_bytes());
            let mut store = store.crashed(1);
            assert_eq!(store.number("LLEN k"), 2500);
            assert!(store.page_records() > 0);
            assert_eq!(store.run("LRANGE k 0 -2"), sorted);
        });
    }
}
