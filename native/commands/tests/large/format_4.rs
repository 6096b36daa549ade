//! Large values in a store that release 1eb4713 has written.

use ferric_engine::Format;

use crate::packed::unpack;
use crate::store::Store;
use crate::{bulk, meter};

/// It has a list and a stream of 9.6 MB each, a hash and a bitmap with a base in parts and later
/// deltas, and a long string.
const FILES: &[u8] = include_bytes!("format-4.zst");

fn element(number: usize, len: usize) -> String {
    format!("{number:05}{}", "x".repeat(len - 5))
}

/// `more` elements have been added to each value.
fn check(store: &mut Store, more: usize) {
    let entry = |n: usize| {
        let id = format!("{}-0", n + 1);
        format!("*1 *2 ${} {id} *2 $1 f $8000 {}", id.len(), element(n, 8_000))
    };
    for (command, reply) in [
        ("LLEN list", format!(":{}", 1_197 + more)),
        ("LINDEX list 0", format!("$8000 {}", element(3, 8_000))),
        ("LINDEX list 5", "$7 changed".into()),
        ("LINDEX list 700", format!("$8000 {}", element(703, 8_000))),
        ("LINDEX list 1196", format!("$8000 {}", element(1_199, 8_000))),
        ("XLEN stream", format!(":{}", 1_200 + more)),
        ("XRANGE stream 1 1", entry(0)),
        ("XRANGE stream 701 701", entry(700)),
        ("XRANGE stream 1200 1200", entry(1_199)),
        ("XPENDING stream group", "*4 :2 $3 1-0 $3 3-0 *1 *2 $6 reader $1 2".into()),
        ("HLEN hash", format!(":{}", 600 + more)),
        ("HGET hash 599", format!("$1000 {}", element(601, 1_000))),
        ("BITCOUNT bitmap", format!(":{}", 300_003 + more)),
        ("BITFIELD bitmap GET u8 0 GET u1 40000 GET u1 4000000", "*3 :1 :1 :1".into()),
        ("EXPIRETIME bitmap", ":4000000000".into()),
        ("EXPIRETIME page", format!(":{}", 4_000_000_001 + more)),
    ] {
        assert!(store.run(command) == reply, "{command}");
    }
    assert!(store.call(&[b"GET", b"page"]) == bulk(element(1, 100_000).as_bytes()));
}

#[test]
#[ignore = "slow"]
fn a_format_4_store_opens_intact_and_continues_in_the_newest_format() {
    let _shared = meter::shared();
    let mut store = Store::over(unpack(FILES));
    assert_eq!(store.engine().format(), Format::NEWEST);
    check(&mut store, 0);
    for command in [
        "RPUSH list more",
        "XADD stream * f more",
        "HSET hash more 1",
        "SETBIT bitmap 9000000 1",
        "EXPIREAT page 4000000002",
    ] {
        assert!(!store.run(command).starts_with('-'), "{command}");
    }
    store.synced();
    check(&mut store.crashed(), 1);
    store.compact();
    check(&mut store.reopened(), 1);
}
