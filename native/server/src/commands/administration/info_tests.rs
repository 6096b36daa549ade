//! Tests of the INFO fields that monitoring templates read.

use std::sync::mpsc::channel;

use ferric_engine::io::sim::Fault;
use ferric_test_support::Receive;

use crate::testing::Fixture;

const BUDGET: u64 = 5 << 20;

fn field(fixture: &mut Fixture, name: &str) -> String {
    let text = fixture.run("INFO");
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("INFO has no {name}")).to_owned()
}

fn number(fixture: &mut Fixture, name: &str) -> u64 {
    field(fixture, name).parse().expect("a number")
}

/// Waits until previously requested checkpoints and compactions have finished.
fn await_maintenance(fixture: &Fixture) {
    for _ in 0..2 {
        let (sender, receiver) = channel();
        fixture.server.engine().checkpoint(Box::new(move |_| _ = sender.send(())));
        receiver.receive("the checkpoint");
    }
}

#[test]
fn used_memory_counts_data_on_disk_only_against_maxmemory() {
    let mut fixture = Fixture::with(Default::default(), |engine| engine.max_memory = BUDGET);
    let value = "v".repeat(50_000);
    (0..200).for_each(|n| drop(fixture.run(&format!("SET key:{n} {value}"))));
    fixture.server.engine().sweep_now();
    assert!(number(&mut fixture, "used_memory") <= BUDGET);
    assert!(number(&mut fixture, "data_bytes") >= 10_000_000);
    fixture.run("CONFIG SET maxmemory 11000000");
    assert!((10_000_000..10_500_000).contains(&number(&mut fixture, "used_memory")));
}

#[test]
fn live_bytes_include_the_open_segment() {
    let mut fixture = Fixture::new();
    let value = "v".repeat(1000);
    (0..100).for_each(|n| drop(fixture.run(&format!("SET key:{n} {value}"))));
    assert!(number(&mut fixture, "live_bytes") >= 100_000);
    (0..100).for_each(|n| drop(fixture.run(&format!("DEL key:{n}"))));
    assert_eq!(number(&mut fixture, "live_bytes"), 0);
}

#[test]
fn avg_ttl_is_that_of_the_keys_that_expire() {
    const NOW_MS: u64 = 1_000_000_001_000;
    let mut fixture = Fixture::asynchronous_at(NOW_MS);
    let mut out = Vec::new();
    let input = b"SET a 1 EX 100\r\nSET b 1 EX 300\r\nSET c 1\r\nINFO keyspace\r\n";
    fixture.server.execute_at(&mut fixture.session, input, &mut out, true, NOW_MS * 1000);
    let text = String::from_utf8_lossy(&out);
    assert!(text.contains("db0:keys=3,expires=2,avg_ttl=200000\r\n"), "{text}");
}

#[test]
fn background_saves_and_rewrites_report_their_outcome() {
    let mut fixture = Fixture::with(Default::default(), |engine| engine.spare_segments = false);
    fixture.run("SET key value");
    assert_eq!(field(&mut fixture, "rdb_last_bgsave_time_sec"), "-1");
    let stopped = fixture.stop_disk();
    fixture.feed(b"BGSAVE\r\nBGREWRITEAOF\r\n");
    assert_eq!(number(&mut fixture, "rdb_bgsave_in_progress"), 1);
    assert_eq!(number(&mut fixture, "aof_rewrite_in_progress"), 1);
    drop(stopped);
    await_maintenance(&fixture);
    assert_eq!(number(&mut fixture, "rdb_saves") + number(&mut fixture, "aof_rewrites"), 2);
    assert_eq!(field(&mut fixture, "rdb_last_bgsave_status"), "ok");

    fixture.disk.fail_from(fixture.disk.calls(), Fault::Eio);
    fixture.run("BGREWRITEAOF");
    await_maintenance(&fixture);
    assert_eq!(field(&mut fixture, "aof_last_bgrewrite_status"), "err");
    assert_eq!(number(&mut fixture, "aof_rewrite_in_progress"), 0);
}

#[test]
fn the_reported_version_is_a_setting() {
    let mut fixture = Fixture::new();
    assert!(fixture.run("INFO server").contains("redis_version:7.4.0"));
    assert_eq!(fixture.run("CONFIG SET reported-redis-version 8.8.0"), "+OK\r\n");
    assert!(fixture.run("INFO server").contains("redis_version:8.8.0"));
    assert!(fixture.run("HELLO 2").contains("8.8.0"));
    fixture.run("XGROUP CREATE s g 0 MKSTREAM");
    let info = fixture.run("XINFO STREAM s FULL");
    assert!(info.contains("idmp-duration\r\n:100") && info.contains("nacked-count\r\n:0"));
}
