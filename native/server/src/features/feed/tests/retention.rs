//! Retention of the log for the feed's consumers.

use ferric_test_support::TIMEOUT;

use super::*;
use crate::features::feed::Feed;

const EVENT: &str = "set 0 a string nil 1, |";

/// A store with one event after the cursor, and garbage after that.
fn behind(prepare: &str) -> (Store, String) {
    let mut store = open(SimIo::new());
    let cursor = store.cursor();
    store.write(prepare);
    store.write("SET a 1");
    store.fill(4);
    (store, cursor)
}

fn assert_expired(store: &mut Store, cursor: &str) {
    let reply = store.say(&format!("FERRICSTORE.CHANGES {cursor}"));
    assert!(reply.starts_with("NOCURSOR the cursor has expired"), "{reply:.200}");
}

#[test]
fn a_reader_keeps_the_log_across_a_restart_until_its_lease_ends() {
    let (store, cursor) = behind("PING");
    store.compact();
    let mut store = open(crash_image(&store, 1));
    store.compact();
    assert_eq!(store.events(&mut cursor.clone(), "MATCH a"), EVENT);
    store.end_leases();
    store.compact();
    assert_expired(&mut store, &cursor);
}

#[test]
fn a_blocked_consumer_keeps_the_log_however_long_it_has_waited() {
    let mut store = open(SimIo::new());
    let mut consumer = store.server.connect(crate::testing::local_peer(2)).expect("accepted");
    let call = command("FERRICSTORE.CHANGES $ BLOCK 0 MATCH a");
    assert_eq!(proceed(&store, &mut consumer, &call), None);
    store.end_leases();
    store.write("SET a 1");
    store.fill(4);
    store.compact();
    let reply = proceed(&store, &mut consumer, b"").expect("a reply");
    assert_eq!(fields(&items(&items(&reply)[1])[0])["key"], "a");
}

#[test]
fn a_pin_survives_a_restart_until_it_is_removed() {
    let (store, _) = behind("FERRICSTORE.CONSUMER SET c $");
    store.end_leases();
    store.compact();
    let mut store = open(crash_image(&store, 1));
    store.compact();
    let listed = fields(&items(&store.ask("FERRICSTORE.CONSUMER LIST"))[0]);
    assert_eq!([&listed["name"], &listed["user"], &listed["pinned"]], ["c", "default", "1"]);
    assert!(listed["lag_bytes"].parse::<usize>().expect("a number") > 2 * SEGMENT);
    let cursor = store.say("FERRICSTORE.CONSUMER GET c");
    assert_eq!(store.events(&mut cursor.clone(), "MATCH a"), EVENT);
    assert_eq!([(); 2].map(|()| store.say("FERRICSTORE.CONSUMER DEL c")), ["1", "0"]);
    store.end_leases();
    store.compact();
    assert_expired(&mut store, &cursor);
    assert_eq!(store.say("FERRICSTORE.CONSUMER GET c"), "nil");
}

#[test]
fn nothing_is_kept_beyond_the_retention() {
    let (mut store, cursor) =
        behind("FERRICSTORE.CONSUMER SET c $; CONFIG SET feed-retention 99kb");
    assert_eq!(Feed::of(&store.server).losses.dropped(), 0);
    store.compact();
    store.compact();
    assert_expired(&mut store, &cursor);
    let info = store.say("INFO");
    assert!(info.contains("feed_dropped_consumers:1\r\nfeed_expired_cursors:1\r\n"), "{info}");
    assert_eq!(fields(&items(&store.ask("FERRICSTORE.CONSUMER LIST"))[0])["pinned"], "0");
}

#[test]
fn a_pin_is_dropped_before_a_write_is_refused() {
    let disk = SimIo::new();
    disk.disk_full_after(40 * SEGMENT as u64);
    let mut store = open_with(disk, |options| {
        (options.segment_size, options.space_timeout) = (SEGMENT as u64, TIMEOUT);
    });
    store.write("FERRICSTORE.CONSUMER SET c $");
    store.fill(100);
    let cursor = store.say("FERRICSTORE.CONSUMER GET c");
    let mut reply = store.ask(&format!("FERRICSTORE.CHANGES {cursor} MATCH nothing"));
    while let Value::Array(page) = &reply {
        assert_ne!(text(&page[0]), store.cursor(), "it has skipped what was compacted");
        reply = store.ask(&format!("FERRICSTORE.CHANGES {} MATCH nothing", text(&page[0])));
    }
    assert!(text(&reply).starts_with("NOCURSOR"));
}

#[test]
fn a_cursor_outlives_the_segment_that_it_has_finished() {
    let mut store = open(SimIo::new());
    store.write("SET b 1");
    let mut cursor = store.cursor();
    // Too large for the rest of the first segment.
    store.write(&format!("SET b {}; SET a 1", "x".repeat(SEGMENT)));
    store.end_leases();
    store.compact();
    assert!(!store.has_first_segment());
    assert_eq!(store.events(&mut cursor, "MATCH a"), EVENT);
}

#[test]
fn consumers_are_bounded_and_belong_to_their_users() {
    let mut store = open(SimIo::new());
    store.write("ACL SETUSER u on >p +@all -@admin ~app:*");
    for n in 0..128 {
        assert_eq!(store.say(&format!("FERRICSTORE.CONSUMER SET c{n} $")), "OK");
    }
    assert!(store.say("FERRICSTORE.CONSUMER SET more $").contains("128 consumers"));
    store.write("FERRICSTORE.CONSUMER DEL c0; AUTH u p; FERRICSTORE.CONSUMER SET own $");
    store.write("FERRICSTORE.CONSUMER SET own $");
    assert!(store.say("FERRICSTORE.CONSUMER SET c1 $").contains("another user"));
    assert!(store.say("FERRICSTORE.CONSUMER DEL c1").starts_with("NOPERM"));
}

#[test]
#[ignore = "slow"]
fn a_consumer_that_holds_the_cloud_tier_back_shows_in_a_metric() {
    use ferric_engine::{CloudOptions, CloudTier};

    const SEGMENT_BYTES: u64 = 64 << 10;
    let (disk, bucket) =
        (SimIo::new(), std::sync::Arc::new(ferric_bucket::SimulatedBucket::new(1)));
    let options = CloudOptions::new(bucket, std::sync::Arc::new(disk.clone()), "store");
    let options = CloudOptions { local_limit: 16 * SEGMENT_BYTES, timeout: TIMEOUT, ..options };
    let mut fixture = Fixture::over_with(disk, ServerOptions::default(), |engine| {
        (engine.segment_size, engine.cloud) = (SEGMENT_BYTES, Some(CloudTier::new(options) as _));
    });
    assert_eq!(fixture.run("FERRICSTORE.CONSUMER SET c $"), "+OK\r\n");
    (0..50).for_each(|n| _ = fixture.run(&format!("SET k{n} {}", "x".repeat(30_000))));
    let mut is_held = || !fixture.run("INFO ferricstore").contains("feed_held_bytes:0\r\n");
    ferric_test_support::wait_until!(is_held());
    fixture.run("FERRICSTORE.CONSUMER DEL c");
    ferric_test_support::wait_until!(Feed::of(&fixture.server).backlog.held_bytes() == 0);
}
