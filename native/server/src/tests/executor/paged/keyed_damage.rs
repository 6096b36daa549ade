//! Hashes, sets and sorted sets with a corrupt page.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::tools::{self, KeyLoss};
use ferric_test_support::eventually;

use super::keyed::{ADDITIONS, add, member, members};
use super::store::Store;
use crate::testing::encode;

const COUNT: usize = 300;
const LOOKUPS: [&str; 3] = ["HEXISTS", "SISMEMBER", "ZSCORE"];

/// A closed store in which a page of the key `k` is corrupt, and the key's dump.
fn corrupt(command: &str) -> (SimIo, Vec<u8>) {
    let mut store = Store::new(0, u64::MAX);
    // Compaction would compress the page, which is searched for below.
    store.engine().pause_compaction(true);
    add(&mut store, command, "k", 0..COUNT);
    let reply = store.send(b"DUMP k\r\n");
    let start = reply.iter().position(|&byte| byte == b'\n').expect("a length") + 1;
    store.run("CONFIG SET page-size 2000");
    store.page_records();
    // Moves the pages out of the part of the log that recovery reads and a small budget holds.
    (0..100).for_each(|n| _ = store.run(&format!("SET filler{n} {}", "x".repeat(50_000))));
    store.engine().close().expect("it closes");
    let (disk, mut first) = (store.fixture.disk.clone(), None);
    for path in disk.file_names() {
        let file = disk.open(&path, OpenMode::Read).expect("a file");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("its bytes");
        // A page of the first section has a header, a key and an item that begin like this.
        let is_page = |&at: &usize| {
            bytes.get(at + 1..at + 33).is_some_and(|key| key.iter().all(u8::is_ascii_hexdigit))
                && bytes.get(at + 35) == Some(&0)
                && bytes.get(at + 40) == Some(&b'm')
        };
        let found = memchr::memchr_iter(b'p', &bytes).filter(is_page);
        for at in found {
            // An early page is rewritten as the value grows, so all with its first item are hit.
            let item = &bytes[at + 35..at + 240];
            if first.get_or_insert_with(|| item.to_vec()) == item {
                disk.corrupt(&path, at as u64 + 100, 1).expect("a flipped bit");
            }
        }
    }
    assert!(first.is_some(), "no page was found");
    (disk, reply[start..reply.len() - 2].to_vec())
}

fn open(disk: &SimIo, dir: &str) -> Store {
    Store::open(disk.snapshot(), dir, 2000, super::LITTLE_MEMORY, 1_800_000_000_000)
}

/// The replies to a lookup of each element.
fn look_up(store: &mut Store, lookup: &str) -> Vec<String> {
    (0..COUNT).map(|n| store.run(&format!("{lookup} k {}", member(n)))).collect()
}

#[test]
#[ignore = "slow"]
fn a_corrupt_page_is_reported_and_its_key_can_be_deleted_or_restored() {
    for (command, lookup) in ADDITIONS.into_iter().zip(LOOKUPS) {
        let (disk, dump) = corrupt(command);
        let mut store = open(&disk, "store");
        let replies = look_up(&mut store, lookup);
        let errors: Vec<_> = replies.iter().filter(|reply| reply.starts_with('-')).collect();
        assert!((1..20).contains(&errors.len()), "{command}: {} errors", errors.len());
        assert!(errors[0].contains("delete or restore the key, or salvage"), "{}", errors[0]);
        eventually("the page is listed", || store.run("FERRICSTORE.DAMAGED") != "*0\r\n");
        assert_eq!(store.send(&encode(&[b"RESTORE", b"k", b"0", &dump, b"REPLACE"])), b"+OK\r\n");
        assert!(look_up(&mut store, lookup).iter().all(|reply| !reply.starts_with('-')));

        let mut store = open(&disk, "store");
        assert_eq!(store.number("DEL k"), 1);
        assert_eq!(store.page_records(), 0, "{command}");
    }
}

#[test]
#[ignore = "slow"]
fn a_salvage_keeps_all_but_the_corrupt_page() {
    for (command, read) in ADDITIONS.into_iter().zip(["HKEYS k", "SMEMBERS k", "ZRANGE k 0 -1"]) {
        let (disk, _) = corrupt(command);
        let codec = crate::base::codec::value_codec();
        let mut settings =
            tools::Settings { codec, ..tools::Settings::new(Arc::new(disk.clone())) };
        let report = tools::salvage("store".as_ref(), "salvaged".as_ref(), &mut settings);
        let changed = report.expect("salvaged").changed;
        let mut store = open(&disk, "salvaged");
        let left = members(&store.run(read)).len();
        let loss = KeyLoss::Shortened { lost: (COUNT - left) as u64 };
        assert!(matches!(&changed[..], [it] if it.loss == loss), "{changed:?}");
        // A sorted set has each member a second time, in its index.
        let expected = if command == "ZADD" { COUNT..COUNT + 1 } else { COUNT - 20..COUNT };
        assert!(expected.contains(&left), "{command}: {left}");
        add(&mut store, command, "k", 0..COUNT);
        assert_eq!(members(&store.run(read)).len(), COUNT);
        store.run("DEL k");
        assert_eq!(store.page_records(), 0, "{command}");
    }
}
