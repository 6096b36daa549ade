use ferric_engine::ManualClock;
use ferric_server::testing::{Fixture, encode, local_peer};

use super::*;
use crate::notifications::EventFilter;

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";

/// Enough for a few hundred small keys.
const LIMIT: u64 = 50_000;

fn limited(policy: &str) -> Fixture {
    let mut fixture = Fixture::asynchronous();
    let set = format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy {policy}");
    assert_eq!(fixture.run(&set), "+OK\r\n");
    fixture
}

fn data_bytes(fixture: &Fixture) -> u64 {
    fixture.server.engine().stats().data_bytes
}

fn evicted(fixture: &Fixture) -> u64 {
    fixture.server.config().eviction().evicted()
}

/// Runs rounds of the engine's background work, each of which is bounded, until `done`.
fn sweep_until(fixture: &Fixture, mut done: impl FnMut() -> bool) {
    for _ in 0..1000 {
        fixture.server.engine().sweep_now();
        if done() {
            return;
        }
    }
    panic!("it did not happen: {:?}", fixture.server.engine().stats());
}

#[test]
#[ignore = "slow"]
fn data_stay_within_the_limit() {
    for policy in POLICIES.iter().filter(|policy| policy.order.is_some()) {
        let mut fixture = limited(policy.name);
        for n in 0..2000 {
            assert_eq!(fixture.run(&format!("SET key:{n} value EX 1000")), "+OK\r\n");
            // The limit may be exceeded by one key until the next command.
            assert!(data_bytes(&fixture) < LIMIT + 200, "{policy:?}");
        }
        assert!(evicted(&fixture) > 1000, "{policy:?}");
        let text = fixture.run("INFO stats");
        assert!(text.contains(&format!("evicted_keys:{}\r\n", evicted(&fixture))), "{text}");
    }
}

#[test]
#[ignore = "slow"]
fn eviction_respects_the_policy() {
    for policy in ["noeviction", "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"]
    {
        let mut fixture = limited(policy);
        let refused = (0..2000).find(|n| fixture.run(&format!("SET key:{n} value")) == OOM);
        let refused = refused.expect("no limit");
        assert_eq!(evicted(&fixture), 0);
        assert_eq!(fixture.run("APPEND key:1 more"), OOM);
        assert_eq!(fixture.run("GET key:1"), "$5\r\nvalue\r\n");
        // Deleting frees space, which is available at once.
        for n in 0..refused / 2 {
            assert_eq!(fixture.run(&format!("DEL key:{n}")), ":1\r\n");
        }
        assert_eq!(fixture.run("SET other value"), "+OK\r\n");
        if policy != "noeviction" {
            // Keys with an expiry are evicted in favor of those without.
            (0..2000).for_each(|n| drop(fixture.run(&format!("SET v:{n} value EX 1000"))));
            assert!(evicted(&fixture) > 0);
            for n in refused / 2..refused {
                assert_eq!(fixture.run(&format!("EXISTS key:{n}")), ":1\r\n", "{policy}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn field_expiry_does_not_make_a_hash_volatile() {
    for policy in ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"] {
        let mut fixture = limited(policy);
        for n in 0..50 {
            fixture.run(&format!("HSET h:{n} field value"));
            fixture.run(&format!("HEXPIRE h:{n} 100 FIELDS 1 field"));
        }
        (0..2000).for_each(|n| drop(fixture.run(&format!("SET v:{n} value EX 1000"))));
        assert!(evicted(&fixture) > 0, "{policy}");
        assert!((0..2000).any(|n| fixture.run(&format!("SET key:{n} value")) == OOM), "{policy}");
        for n in 0..50 {
            assert_eq!(fixture.run(&format!("EXISTS h:{n}")), ":1\r\n", "{policy} {n}");
        }
    }
}

#[test]
fn a_transaction_that_adds_data_is_refused_as_a_whole() {
    let mut fixture = limited("noeviction");
    fixture.run("SET a 1");
    fixture.run("MULTI");
    fixture.run("SET b 1");
    fixture.server.config().eviction().set_limit(1);
    let aborted = format!("-EXECABORT Transaction discarded because of: {}", &OOM[1..]);
    assert_eq!(fixture.run("EXEC"), aborted);
    assert_eq!(fixture.run("EXISTS b"), ":0\r\n");
    // Nothing more is queued either.
    fixture.run("MULTI");
    assert_eq!(fixture.run("GET a"), OOM);
    assert!(fixture.run("EXEC").starts_with("-EXECABORT"));
}

#[test]
fn lru_evicts_the_least_recently_used_key() {
    // The engine's background thread updates access times, so its clock must match the times of the
    // writes.
    let now_ms = 1_000_000_000_000;
    let clock = Arc::new(ManualClock::new(now_ms + 300_000));
    let fixture = Fixture::with(Default::default(), |engine| engine.clock = clock);
    let (eviction, wanted) = (Eviction::default(), EventFilter::default());
    eviction.set_policy(4);
    eviction.set_samples(64);
    assert_eq!(eviction.policy().name, "allkeys-lru");
    let engine = fixture.server.engine();
    let name = |n: u32| format!("key:{n}").into_bytes();
    for n in 0..300 {
        let mut access = engine.enter(now_ms + u64::from(n) * 1000);
        let name = name(n);
        let key = access.key(0, crate::slot::shard_of(&name, 3), &name);
        access.lock(&key).put(&key, ferric_engine::Meta::default(), b"v").expect("room");
    }
    let mut access = engine.enter(now_ms + 300_000);
    let events = Events::new(&wanted);
    let mut gone = 0;
    while gone < 100 {
        assert_eq!(eviction.evict_next(&mut access, &events, false), Ok(true));
        gone += 1;
    }
    let mut is_there = |n: u32| {
        let name = name(n);
        let key = access.key(0, crate::slot::shard_of(&name, 3), &name);
        access.lock(&key).value_info(&key).expect("in memory").is_some()
    };
    // The shard is chosen at random, and evicts its own oldest key.
    for shard in 0..3 {
        let keys = (0..300).filter(|n| crate::slot::shard_of(&name(*n), 3) == shard);
        assert!(keys.map(&mut is_there).is_sorted(), "shard {shard}");
    }
    assert_eq!((0..300).filter(|n| is_there(*n)).count(), 200);
}

#[test]
fn lfu_keeps_a_frequently_used_key() {
    let mut fixture = limited("allkeys-lfu");
    assert_eq!(fixture.run("SET hot value"), "+OK\r\n");
    // The frequency is one less if a minute has just begun.
    assert!([":5\r\n", ":4\r\n"].contains(&&*fixture.run("OBJECT FREQ hot")));
    assert!(fixture.run("OBJECT IDLETIME hot").starts_with("-ERR An LFU maxmemory policy is"));
    for _ in 0..200 {
        fixture.run("GET hot");
    }
    for n in 0..3000 {
        fixture.run(&format!("SET cold:{n} value"));
    }
    assert_eq!(fixture.run("GET hot"), "$5\r\nvalue\r\n");
}

#[test]
fn an_idle_server_evicts_in_the_background() {
    let mut fixture = Fixture::asynchronous();
    for n in 0..2000 {
        fixture.run(&format!("SET key:{n} value"));
    }
    fixture.run("RPUSH list a b c");
    fixture.run("CONFIG SET maxmemory-policy allkeys-random maxmemory 1");
    sweep_until(&fixture, || data_bytes(&fixture) == 0);
    assert_eq!(fixture.run("DBSIZE"), ":0\r\n");
    assert_eq!(evicted(&fixture), 2001);
}

#[test]
#[ignore = "slow"]
fn keys_that_are_only_on_disk_are_evicted() {
    let mut fixture = Fixture::with(Default::default(), |engine| {
        engine.segment_size = 64 << 10;
        engine.max_memory = (4 << 20) + (64 << 10) + (256 << 10);
    });
    let value = "v".repeat(1000);
    for n in 0..2000 {
        fixture.run(&format!("SET key:{n} {value}"));
    }
    sweep_until(&fixture, || fixture.server.engine().stats().cold_segments > 10);
    let limit = data_bytes(&fixture) / 2;
    fixture.run(&format!("CONFIG SET maxmemory-policy allkeys-lru maxmemory {limit}"));
    sweep_until(&fixture, || data_bytes(&fixture) <= limit);
    for n in 0..500 {
        assert_eq!(fixture.run(&format!("SET new:{n} {value}")), "+OK\r\n");
    }
    // Names are read in batches, and all keys of a batch are evicted.
    let spare = 2 * NAME_BATCH_SIZE as u64 * 1200;
    let bytes = data_bytes(&fixture);
    assert!((limit - spare..=limit + 3000).contains(&bytes), "{bytes} of {limit}");
}

#[test]
fn a_flush_frees_space_at_once() {
    let mut fixture = limited("noeviction");
    while fixture.run("RPUSH list value") != OOM {}
    assert_eq!(fixture.run("FLUSHALL"), "+OK\r\n");
    assert_eq!(fixture.run("SET a 1"), "+OK\r\n");
}

#[test]
fn eviction_notifies_subscribers_and_tracking_clients() {
    let mut fixture = Fixture::asynchronous();
    fixture.run("SET key value");
    fixture.run("CONFIG SET notify-keyspace-events Ee");
    let mut listener = fixture.server.connect(local_peer(7)).expect("accepted");
    let mut received = Vec::new();
    for args in [
        &["HELLO", "3"][..],
        &["CLIENT", "TRACKING", "ON"],
        &["GET", "key"],
        &["SUBSCRIBE", "__keyevent@0__:evicted"],
    ] {
        let args: Vec<&[u8]> = args.iter().map(|arg| arg.as_bytes()).collect();
        fixture.server.execute(&mut listener, &encode(&args), &mut received, true);
    }
    received.clear();
    fixture.run("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1");
    sweep_until(&fixture, || {
        fixture.server.execute(&mut listener, b"", &mut received, true);
        let received = String::from_utf8_lossy(&received);
        received.contains("evicted\r\n$3\r\nkey\r\n")
            && received.contains("invalidate\r\n*1\r\n$3\r\nkey\r\n")
    });
}

#[test]
fn scripts_get_oom_unless_flagged_or_already_writing() {
    let mut fixture = limited("noeviction");
    fixture.run("SET key value");
    fixture.run("CONFIG SET maxmemory 1");
    let mut eval = |script: &str| {
        let input = encode(&[b"EVAL", script.as_bytes(), b"1", b"key"]);
        String::from_utf8(fixture.feed(&input).0).expect("text")
    };
    let set = "return redis.call('set', KEYS[1], 'new')";
    assert!(eval(set).starts_with(OOM.trim_end()), "{}", eval(set));
    assert_eq!(eval("return redis.call('get', KEYS[1])"), "$5\r\nvalue\r\n");
    assert_eq!(eval(&format!("#!lua\n{set}")), OOM);
    assert_eq!(eval("#!lua flags=no-writes\nreturn 1"), ":1\r\n");
    assert_eq!(eval(&format!("#!lua flags=allow-oom\n{set}")), "+OK\r\n");
    assert_eq!(eval(&format!("redis.call('del', KEYS[1]) {set}")), "+OK\r\n");
}

/// Test suites of clients set such a limit to provoke the OOM error.
#[test]
fn a_tiny_limit_is_exceeded_by_an_empty_store() {
    let mut fixture = Fixture::new();
    fixture.run("CONFIG SET maxmemory 1");
    assert!(fixture.run("SET k v").starts_with("-OOM "));
    assert!(fixture.run("EVAL return(redis.call('SET',KEYS[1],'v')) 1 k").starts_with("-OOM "));
    fixture.run("CONFIG SET maxmemory 0");
    assert_eq!(fixture.run("SET k v"), "+OK\r\n");
}

#[test]
fn a_large_limit_is_kept_without_the_exact_size() {
    const LARGE: u64 = 16 << 20;
    let mut fixture = limited("allkeys-random");
    fixture.run(&format!("CONFIG SET maxmemory {LARGE}"));
    for n in 0..2500 {
        fixture.run(&format!("SET key:{n} {}", "x".repeat(6000 + n)));
    }
    fixture.run("PING");
    assert!(evicted(&fixture) > 0);
    assert!((LARGE - LARGE / 500..=LARGE).contains(&data_bytes(&fixture)));
}

#[test]
fn with_more_shards_than_keys_the_policy_still_chooses() {
    let mut fixture = Fixture::with(Default::default(), |engine| engine.shards = 128);
    fixture.run(&format!("CONFIG SET maxmemory {LIMIT} maxmemory-policy volatile-ttl"));
    fixture.run("SET lasting value EX 1000000");
    for n in 0..200 {
        fixture.run(&format!("SET key:{n} {} EX 1000", "x".repeat(5000)));
    }
    assert!(evicted(&fixture) > 100);
    assert_eq!(fixture.run("EXISTS lasting"), ":1\r\n");
}
