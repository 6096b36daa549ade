//! Tests of the INFO fields that monitoring templates read.

use std::sync::mpsc::channel;

use ferric_engine::io::sim::Fault;
use ferric_test_support::Receive;

use crate::features::erasure::tests::finish_rewrites;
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
    assert!(text.contains("db0:keys=3,expires=2,avg_ttl=200000,subexpiry=0\r\n"), "{text}");
}

#[test]
fn background_saves_and_rewrites_report_their_outcome() {
    let mut fixture = Fixture::with(Default::default(), |engine| engine.writes_zeros = false);
    fixture.run("SET key value");
    assert_eq!(field(&mut fixture, "rdb_last_bgsave_time_sec"), "-1");
    let stopped = fixture.stop_disk();
    fixture.feed(b"BGSAVE\r\nBGREWRITEAOF\r\n");
    assert_eq!(number(&mut fixture, "rdb_bgsave_in_progress"), 1);
    assert_eq!(number(&mut fixture, "aof_rewrite_in_progress"), 1);
    drop(stopped);
    await_maintenance(&fixture);
    finish_rewrites(&fixture);
    assert_eq!(number(&mut fixture, "rdb_saves") + number(&mut fixture, "aof_rewrites"), 2);
    assert_eq!(field(&mut fixture, "rdb_last_bgsave_status"), "ok");

    fixture.disk.fail_from(fixture.disk.calls(), Fault::Eio);
    fixture.run("BGREWRITEAOF");
    finish_rewrites(&fixture);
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

#[test]
fn expiring_and_expired_hash_fields_are_counted() {
    const NOW_MS: u64 = 1_000_000_001_000;
    let mut fixture = Fixture::asynchronous_at(NOW_MS);
    for (after_ms, command, hashes, expired) in [
        (0, "SET other 1", 0, 0),
        (0, "HSETEX a PX 10 FIELDS 2 f v g v", 1, 0),
        (0, "HSETEX a PX 20 FIELDS 3 h v i v j v", 1, 0),
        (0, "HSETEX b PX 10 FIELDS 1 f v", 2, 0),
        (0, "HPERSIST b FIELDS 1 f", 1, 0),
        (0, "HSETEX c PX 10 FIELDS 1 f v", 2, 0),
        (0, "DEL c", 1, 0),
        (11, "PING", 1, 2),
        (21, "PING", 0, 5),
        (21, "CONFIG RESETSTAT", 0, 0),
    ] {
        let mut out = Vec::new();
        let input = format!("{command}\r\nINFO stats keyspace\r\n");
        let now_us = (NOW_MS + after_ms) * 1000;
        fixture.server.execute_at(&mut fixture.session, input.as_bytes(), &mut out, true, now_us);
        let text = String::from_utf8_lossy(&out);
        assert!(text.contains(&format!("subexpiry={hashes}\r")), "{command}: {text}");
        assert!(text.contains(&format!("expired_subkeys:{expired}\r")), "{command}: {text}");
    }
}

#[test]
fn clients_are_counted_by_what_they_do_until_they_leave() {
    let mut fixture = Fixture::new();
    for (commands, name, connected, afterwards) in [
        ("SUBSCRIBE a b", "pubsub_clients", 1, 0),
        ("SUBSCRIBE a\r\nPSUBSCRIBE b\r\nUNSUBSCRIBE", "pubsub_clients", 1, 0),
        ("SUBSCRIBE a b\r\nUNSUBSCRIBE", "pubsub_clients", 0, 0),
        ("WATCH a\r\nWATCH b", "watching_clients", 1, 0),
        ("WATCH a b", "watching_clients", 1, 0),
        ("WATCH a b\r\nUNWATCH", "watching_clients", 0, 0),
        ("WATCH a b a", "total_watched_keys", 2, 0),
        ("BLPOP a b 0", "total_blocking_keys", 2, 0),
        ("BLPOP a a 0", "total_blocking_keys", 1, 0),
        ("BLPOP a b 0", "total_blocking_keys_on_nokey", 0, 0),
        (
            "XGROUP CREATE s g $ MKSTREAM\r\nXREADGROUP GROUP g c BLOCK 0 STREAMS s s > >",
            "total_blocking_keys_on_nokey",
            1,
            0,
        ),
        ("BLPOP a b 0", "clients_in_timeout_table", 0, 0),
        ("BLPOP a b 1000", "clients_in_timeout_table", 1, 0),
        ("AUTH nobody wrong\r\nACL LOG RESET", "acl_access_denied_auth", 1, 1),
    ] {
        let mut other = fixture.server.connect(crate::testing::local_peer(7)).expect("accepted");
        let input = format!("{commands}\r\n");
        fixture.server.execute(&mut other, input.as_bytes(), &mut Vec::new(), true);
        assert_eq!(number(&mut fixture, name), connected, "{commands}");
        drop(other);
        assert_eq!(number(&mut fixture, name), afterwards, "{commands}");
    }
}

#[test]
fn buffers_of_clients_are_reported_after_the_next_housekeeping() {
    let mut fixture = Fixture::new();
    let other = fixture.server.connect(crate::testing::local_peer(7)).expect("accepted");
    fixture.server.note_buffers(other.client(), 30_000, 50_000);
    fixture.server.dismiss(crate::base::clock::steady_ms());
    assert!(number(&mut fixture, "client_recent_max_input_buffer") >= 30_000);
    assert_eq!(number(&mut fixture, "client_recent_max_output_buffer"), 50_000);
    assert!(number(&mut fixture, "mem_clients_normal") >= 80_000);
    drop(other);
    fixture.server.dismiss(crate::base::clock::steady_ms());
    assert_eq!(number(&mut fixture, "client_recent_max_output_buffer"), 0);
    assert!(number(&mut fixture, "mem_clients_normal") < 30_000);
}
