//! Previews and cancelled commands of embedded callers, on values with pages.

use std::time::Duration;

use ferric_engine::Interruptible;
use ferric_runtime::{sim, thread};

use super::bulk;
use super::keyed::{add, member};
use super::store::Store;
use crate::state::clients::{Peer, Transport};
use crate::testing::local_peer;

#[test]
fn a_preview_sees_earlier_writes_after_their_pages_have_been_replaced() {
    sim::run(1, || {
        let mut store = Store::new(0, u64::MAX);
        let peer = Peer { transport: Transport::Embedded, ..local_peer(1) };
        store.fixture.session = store.fixture.server.connect(peer).expect("a session");
        store.engine().pause_compaction(true);
        add(&mut store, "HSET", "k", 0..1600);
        store.run("CONFIG SET page-size 150000");
        assert!(store.page_records() > 0);
        thread::sleep(Duration::from_secs(1));
        add(&mut store, "HSET", "k", 1600..2100);

        assert_eq!(store.run("FERRICSTORE.PREVIEW k 0 HSETNX k new 1"), "*2\r\n:1\r\n:1\r\n");
        assert_eq!(store.run("FERRICSTORE.PREVIEW k 1 HLEN k"), "*2\r\n:2101\r\n:1\r\n");
        // The root then holds too many changes, and writes them back.
        store.run("CONFIG SET page-size 4000");
        store.page_records();
        thread::sleep(Duration::from_secs(10));
        store.page_records();
        let reply = store.run(&format!("FERRICSTORE.PREVIEW k 1 HMGET k new {}", member(7)));
        assert_eq!(reply, format!("*2\r\n*2\r\n{}{}:1\r\n", bulk("1"), bulk("7")));
        assert!(store.run("INFO commandstats").contains("hsetnx:calls=3,"), "a stale copy");

        let replies = store.send(b"MULTI\r\nHSETNX k new 1\r\nEXEC\r\nHLEN k\r\n");
        assert!(replies.ends_with(b"*1\r\n:1\r\n:2101\r\n"));
    });
}

#[test]
fn a_cancelled_command_stops_reading_pages() {
    let mut store = Store::new(2000, u64::MAX);
    super::fill(&mut store, "RPUSH", "list", 100);
    assert!(store.page_records() > 20);
    let cancelled = Interruptible::begin(Box::new(|| true));
    assert!(store.run("SORT list ALPHA STORE sorted").starts_with('-'));
    drop(cancelled);
    assert_eq!(store.number("EXISTS sorted"), 0);
    assert_eq!(store.number("SORT list ALPHA STORE sorted"), 100);
}
