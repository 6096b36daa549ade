//! A cache in database 1, beside a queue in database 0.

use std::sync::Arc;
use std::time::Duration;

use ferric_runtime::sim::Simulation;
use ferric_runtime::thread;

use crate::base::progress::Next;
use crate::node::gate::Gate;
use crate::testing::{Fixture, encode, local_peer};

fn with_cache() -> Fixture {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("CONFIG SET async-databases 1 evictable-databases 1"), "+OK\r\n");
    fixture.run("SELECT 1");
    fixture
}

/// Whether the replies to these commands, separated by `|`, wait for the log.
fn waits(fixture: &mut Fixture, commands: &str) -> bool {
    let encoded = |it: &str| encode(&it.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let mut input: Vec<u8> = commands.split('|').flat_map(encoded).collect();
    let mut wait = 0;
    loop {
        let (replies, progress) = fixture.feed(&std::mem::take(&mut input));
        let replies = String::from_utf8_lossy(&replies);
        assert!(!replies.lines().any(|line| line.starts_with('-')), "{commands}: {replies}");
        wait = progress.wait.max(wait);
        if progress.next == Next::Read {
            return !fixture.server.engine().is_durable(wait);
        }
        assert_eq!(progress.next, Next::Again, "{commands}");
    }
}

#[test]
fn only_replies_that_depend_on_another_database_wait_for_a_stalled_disk() {
    let mut fixture = with_cache();
    let _stalled = fixture.stop_disk();
    assert!(waits(&mut fixture, "SELECT 0|SET job 1|SET done 1|DEL done|SELECT 1"));
    for commands in [
        "SET a 1|SET a 2|SET b 3|GET a|PING|CLIENT GETNAME",
        "HSET h f v|EXPIRE h 100|DEL b|MGET a b|DBSIZE|SCAN 0",
        "WATCH a|MULTI|INCR a|PING|LPUSH l x|EXEC",
        "EVAL redis.call('set','s',redis.call('time')[1]);redis.call('publish','c','m') 0",
        "SELECT 0|SELECT 1|GET a",
    ] {
        assert!(!waits(&mut fixture, commands), "{commands}");
    }
    for commands in [
        "SELECT 0|GET job|SELECT 1|SET a 1",
        "SET a 1|SELECT 0|EXISTS done|SELECT 1",
        "MULTI|SELECT 0|GET job|SELECT 1|SET a 1|EXEC",
        "SELECT 0|WATCH other|SELECT 1|MULTI|SET a 1|EXEC",
        "EVAL redis.call('select',0);redis.call('get','job');redis.call('select',1) 0",
        "EVAL redis.call('copy','a','c','db',0) 0",
        "COPY a b DB 0",
        "MOVE a 0",
        "SET a 1|WAITAOF 1 0 0",
        "MULTI|SET a 1|WAITAOF 1 0 0|EXEC",
        "ONCE id 60 SET a 1",
        "FLUSHALL",
    ] {
        assert!(waits(&mut fixture, commands), "{commands}");
    }
}

#[test]
fn a_cache_write_does_not_wait_for_the_evictions_before_it() {
    let mut fixture = with_cache();
    fixture.run("CONFIG SET maxmemory-policy allkeys-lru maxmemory 20000");
    let _stalled = fixture.stop_disk();
    for n in 0..100 {
        assert!(!waits(&mut fixture, &format!("SET k{n} {}", "x".repeat(1000))));
    }
    assert!(fixture.server.config().eviction().evicted() > 50);
}

#[test]
fn cache_writes_share_a_sync_within_the_interval_and_other_writes_start_one() {
    let _simulation = Simulation::start(1);
    let mut fixture = with_cache();
    fixture.session.set_own_thread(true);
    let engine = Arc::clone(fixture.server.engine());
    let interval = ferric_engine::Durability::INTERVAL;
    let mut is_synced_after = |commands, time| {
        waits(&mut fixture, commands);
        thread::sleep(time);
        engine.undurable() == 0
    };
    assert!(is_synced_after("SET a 1", interval / 10));
    assert!(!is_synced_after("SET a 2", interval / 10));
    assert!(is_synced_after("SET a 3", interval));
    assert!(is_synced_after("SELECT 0|SET job 1", interval / 10));
}

/// Writes values of 10 kB until one has to wait, and returns how many did not.
fn flood(fixture: &mut Fixture, max_writes: usize) -> usize {
    let set = |_: &usize| {
        let value: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(10_000).collect();
        fixture.feed(&encode(&[b"SET", &value[..8], &value])).1.next != Next::Waiting
    };
    (0..max_writes).take_while(set).count()
}

#[test]
fn a_cache_that_outruns_the_disk_waits_while_reads_and_the_queue_go_on() {
    let _simulation = Simulation::start(1);
    let mut fixture = with_cache();
    let stalled = fixture.stop_disk();
    assert!(!waits(&mut fixture, "SET first frame"));
    thread::sleep(Duration::from_millis(10));
    assert!((50..55).contains(&flood(&mut fixture, 500)));
    let (sender, woken) = std::sync::mpsc::channel();
    assert!(fixture.session.wait_for_job(Box::new(move || _ = sender.send(()))).is_none());

    let connect = |fixture: &mut Fixture| {
        let session = fixture.server.connect(local_peer(1)).expect("accepted");
        std::mem::replace(&mut fixture.session, session)
    };
    let cache = connect(&mut fixture);
    assert!(!waits(&mut fixture, "SELECT 1|GET a|MULTI|GET a|EXEC"));
    assert!(waits(&mut fixture, "SELECT 0|SET job 1"));
    for write in ["MULTI\r\nSET a 1\r\nEXEC", "EVAL return(1) 0"] {
        let input = format!("SELECT 1\r\n{write}\r\n");
        drop(connect(&mut fixture));
        assert_eq!(fixture.feed(input.as_bytes()).1.next, Next::Waiting, "{write}");
    }
    fixture.session = cache;
    drop(stalled);
    thread::sleep(Duration::from_millis(10));
    assert_eq!(woken.try_recv(), Ok(()));
    assert_eq!(fixture.feed(b"").0, b"+OK\r\n");
}

#[test]
fn a_cache_does_not_keep_waiting_for_a_stalled_disk() {
    let _simulation = Simulation::start(1);
    let mut fixture = with_cache();
    let _stalled = fixture.stop_disk();
    assert!(!waits(&mut fixture, "SET first frame"));
    thread::sleep(Duration::from_millis(10));
    assert!(flood(&mut fixture, 300) < 300);
    thread::sleep(Duration::from_millis(500));
    assert_eq!(flood(&mut fixture, 300), 300);
}

#[test]
fn no_policy_evicts_from_other_databases() {
    let value = "x".repeat(1000);
    for policy in &ferric_commands::eviction::POLICIES[..7] {
        let mut fixture = with_cache();
        fixture.run(&format!("CONFIG SET maxmemory-policy {} maxmemory 60000", policy.name));
        for (database, count, shown) in [(0, 20, "noeviction"), (1, 180, policy.name)] {
            fixture.run(&format!("SELECT {database}"));
            for n in 0..count {
                assert_eq!(fixture.run(&format!("SET k{n} {value} EX 1000")), "+OK\r\n");
            }
            assert!(fixture.run("INFO memory").contains(&format!("maxmemory_policy:{shown}\r")));
        }
        assert!(fixture.server.config().eviction().evicted() > 100, "{}", policy.name);
        fixture.run("SELECT 0");
        let accepted =
            (20..100).take_while(|n| fixture.run(&format!("SET k{n} {value}")) == "+OK\r\n");
        let count = 20 + accepted.count();
        assert!((50..70).contains(&count), "the queue displaces the cache, and no more: {count}");
        assert_eq!(fixture.run("DBSIZE"), format!(":{count}\r\n"), "{}", policy.name);
    }
}

#[test]
fn a_swap_cannot_turn_a_queue_into_a_cache() {
    for parameter in ["async-databases", "evictable-databases"] {
        let mut fixture = Fixture::new();
        fixture.run(&format!("CONFIG SET {parameter} 1-2"));
        assert!(fixture.run("SWAPDB 0 1").starts_with("-ERR only one of these databases"));
        assert_eq!(fixture.run("SWAPDB 1 2") + &fixture.run("SWAPDB 0 3"), "+OK\r\n+OK\r\n");
    }
}

#[test]
fn a_list_of_databases_is_validated_whole() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET async-databases 7,0-2,1-3,7");
    for list in ["16", "1,x", "3-1", "-1", "1-", "70000"] {
        assert!(fixture.run(&format!("CONFIG SET async-databases {list}")).starts_with("-ERR"));
    }
    assert!(fixture.run("CONFIG GET async-databases").ends_with("\n0,1,2,3,7\r\n"));
}

#[test]
fn a_cluster_that_an_older_node_could_lead_refuses_cache_databases() {
    struct Upgrading;
    impl Gate for Upgrading {
        fn serves(&self) -> bool {
            true
        }

        fn has_version(&self, version: u32) -> bool {
            version <= 4
        }
    }
    let mut fixture = Fixture::new();
    fixture.server.set_gate(Arc::new(Upgrading));
    assert!(fixture.run("CONFIG SET evictable-databases 1").contains("cluster finalize"));
    assert_eq!(fixture.run("CONFIG SET evictable-databases "), "+OK\r\n");
}
