//! A hash, a set and a sorted set of format 5, in which they have no pages.

use ferric_engine::Format;

use crate::meter;
use crate::packed::unpack;
use crate::store::Store;

/// A server of format 5 that was killed. It gave each key the elements 0 to 2,999 in one command,
/// and then changed elements 1 and 2 and added one, by deltas.
const FILES: &[u8] = include_bytes!("format-5-collections.zst");

fn element(number: usize) -> String {
    format!("{number:05}{}", "x".repeat(95))
}

/// `more` elements have been added to each value.
fn check(store: &mut Store, more: usize) {
    for command in ["HLEN hash", "SCARD set", "ZCARD zset"] {
        assert_eq!(store.run(command), format!(":{}", 3_000 + more), "{command}");
    }
    for (command, reply) in [
        ("HEXISTS hash 1".to_owned(), ":0"),
        ("HGET hash 2".to_owned(), "$7 changed"),
        ("HGET hash added".to_owned(), "$1 1"),
        (format!("SISMEMBER set {}", element(1)), ":0"),
        (format!("SISMEMBER set {}", element(2)), ":1"),
        ("SISMEMBER set added".to_owned(), ":1"),
        ("ZCOUNT zset 1 1".to_owned(), ":0"),
        (format!("ZSCORE zset {}", element(2)), "$3 2.5"),
        ("ZRANK zset added".to_owned(), ":0"),
    ] {
        assert_eq!(store.run(&command), reply, "{command}");
    }
    for number in 3..3_000 {
        let element = element(number);
        assert_eq!(store.run(&format!("HGET hash {number}")), format!("$100 {element}"));
        assert_eq!(store.run(&format!("SISMEMBER set {element}")), ":1");
        assert_eq!(store.run(&format!("ZRANK zset {element}")), format!(":{number}"));
    }
}

#[test]
#[ignore = "slow"]
fn collections_of_format_5_open_intact_and_continue_in_the_newest_format() {
    let _shared = meter::shared();
    let mut store = Store::over(unpack(FILES));
    assert_eq!(store.engine().format(), Format::NEWEST);
    check(&mut store, 0);
    for command in ["HSET hash more 1", "SADD set more", "ZADD zset 5000 more"] {
        assert_eq!(store.run(command), ":1", "{command}");
    }
    store.synced();
    check(&mut store.crashed(), 1);
    store.compact();
    check(&mut store.reopened(), 1);
}
