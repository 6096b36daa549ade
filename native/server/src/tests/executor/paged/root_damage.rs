//! Salvaging values of all five types whose roots or pages are corrupt.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use fastrand::Rng;
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::tools::{self, KeyLoss};
use ferric_test_support::seeds;

use super::keyed::{add, member, members};
use super::store::Store;

const KEY: &str = "the-large-value";
const COUNT: usize = 200;
const PAGE_BYTES: usize = 2000;
/// Elements that a page, or the part of a value that is only in its root, may have.
const MAX_LOST: usize = 45;
/// Bytes of a record's header, and where it has the length of the key.
const HEADER_BYTES: usize = 32;
const KEY_LEN_AT: usize = 4;

/// How each type is written and read.
const TYPES: [(&str, &str); 5] = [
    ("RPUSH", "LRANGE % 0 -1"),
    ("XADD", "XRANGE % - +"),
    ("HSET", "HKEYS %"),
    ("SADD", "SMEMBERS %"),
    ("ZADD", "ZRANGE % 0 -1"),
];

/// The disk of a store with one value, after a clean stop.
fn stored(command: &str, is_compacted: bool) -> SimIo {
    let mut store = Store::new(PAGE_BYTES, u64::MAX);
    store.engine().pause_compaction(!is_compacted);
    match command {
        "XADD" => {
            (0..COUNT).for_each(|n| _ = store.run(&format!("XADD {KEY} {n}-1 f {}", member(n))))
        }
        _ => add(&mut store, command, KEY, 0..COUNT),
    }
    assert!(store.page_records() > 5, "{command}");
    if is_compacted {
        store.run(&format!("SET other {}", "x".repeat(70_000)));
        store.compact();
    }
    store.engine().close().expect("it closes");
    store.fixture.disk.clone()
}

fn segments(disk: &SimIo) -> Vec<(PathBuf, Vec<u8>)> {
    let is_segment = |path: &PathBuf| {
        ["store/segment-", "store/merged-"].iter().any(|it| path.to_string_lossy().contains(it))
    };
    let read = |path: PathBuf| {
        let file = disk.open(&path, OpenMode::Read).expect("a file");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("its bytes");
        (path, bytes)
    };
    let mut paths: Vec<PathBuf> = disk.file_names().into_iter().filter(is_segment).collect();
    paths.sort();
    paths.into_iter().map(read).collect()
}

/// The files and offsets at which records of the key begin.
fn root_records(disk: &SimIo) -> Vec<(PathBuf, usize)> {
    let mut records = Vec::new();
    for (path, bytes) in segments(disk) {
        let starts =
            memchr::memmem::find_iter(&bytes, KEY).filter_map(|at| at.checked_sub(HEADER_BYTES));
        let is_record = |at: &usize| bytes[at + KEY_LEN_AT..][..4] == [KEY.len() as u8, 0, 0, 0];
        records.extend(starts.filter(is_record).map(|at| (path.clone(), at)));
    }
    assert!(!records.is_empty());
    records
}

/// Salvages the store. Returns the report on the key, and the store with its elements in order.
fn salvage(disk: SimIo, read: &str) -> (Option<KeyLoss>, Store, Vec<String>) {
    let codec = crate::base::codec::value_codec();
    let mut settings = tools::Settings { codec, ..tools::Settings::new(Arc::new(disk.clone())) };
    let report = tools::salvage("store".as_ref(), "salvaged".as_ref(), &mut settings);
    let changed = report.expect("salvaged").changed;
    let loss = changed.iter().find(|it| it.key == KEY.as_bytes()).map(|it| it.loss);
    let mut store = Store::open(disk, "salvaged", PAGE_BYTES, u64::MAX, 1_800_000_000_000);
    let reply = store.run(&read.replace('%', KEY));
    let left: Vec<String> = members(&reply).into_iter().map(String::from).collect();
    let (all, distinct): (BTreeSet<_>, BTreeSet<_>) =
        ((0..COUNT).map(member).collect(), left.iter().cloned().collect());
    assert!(distinct.is_subset(&all) && distinct.len() == left.len(), "{read}: {loss:?}");
    (loss, store, left)
}

#[test]
#[ignore = "slow"]
fn one_flipped_bit_costs_at_most_a_page_and_in_a_root_nothing() {
    for (seed, (command, read)) in seeds(1).flat_map(|seed| TYPES.map(|it| (seed, it))) {
        let mut rng = Rng::with_seed(seed);
        for is_compacted in [false, true] {
            let disk = stored(command, is_compacted);
            let (roots, files) = (root_records(&disk), segments(&disk));
            for round in 0..4 {
                let is_root = round % 2 == 0;
                let (path, at) = if is_root {
                    // The last one, and then any.
                    let first = if round == 0 { roots.len() - 1 } else { 0 };
                    let (path, at) = &roots[rng.usize(first..roots.len())];
                    (path, at + rng.usize(..HEADER_BYTES + KEY.len() + 16))
                } else {
                    let (path, bytes) = &files[rng.usize(..files.len())];
                    let used = (0..bytes.len()).filter(|&at| bytes[at] != 0).collect::<Vec<_>>();
                    (path, used[rng.usize(..used.len())])
                };
                let damaged = disk.snapshot();
                damaged.corrupt(path, at as u64, 1 << rng.u8(..8)).expect("a flipped bit");
                let (loss, _, left) = salvage(damaged, read);
                let context = format!("seed {seed}, {command}, {path:?} at {at}: {loss:?}");
                let lost = match loss {
                    None | Some(KeyLoss::Repaired) => 0,
                    Some(KeyLoss::Shortened { lost }) if !is_root => lost as usize,
                    Some(_) => panic!("{context}"),
                };
                assert!(
                    lost <= MAX_LOST && left.len() == COUNT - lost,
                    "{context}: {}",
                    left.len()
                );
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_value_without_any_intact_root_is_rebuilt_from_its_pages() {
    for ((command, read), is_compacted) in
        TYPES.into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let disk = stored(command, is_compacted);
        for (path, at) in root_records(&disk) {
            // Two bits of the checksum.
            disk.corrupt(&path, at as u64, 0x11).expect("flipped bits");
        }
        let (loss, mut store, left) = salvage(disk, read);
        assert_eq!(loss, Some(KeyLoss::Rebuilt { kept: left.len() as u64 }), "{command}");
        assert!(left.len() >= COUNT - MAX_LOST, "{command}: {}", left.len());
        assert!(left.is_sorted() || ["HSET", "SADD"].contains(&command), "{command}");
        // Its pages survive the collector, and are freed with it.
        assert!(store.page_records() > 5, "{command}");
        assert_eq!(members(&store.run(&read.replace('%', KEY))).len(), left.len(), "{command}");
        assert_eq!(store.number(&format!("DEL {KEY}")), 1);
        assert_eq!(store.page_records(), 0, "{command}");
    }
}

#[test]
fn an_older_root_is_used_only_if_it_lacks_few_pages() {
    let (command, read) = TYPES[1];
    let disk = stored(command, false);
    let roots = root_records(&disk);
    for (first, is_reverted) in [(roots.len() - 1, true), (roots.len() / 4, false)] {
        let damaged = disk.snapshot();
        for (path, at) in &roots[first..] {
            damaged.corrupt(path, *at as u64, 0x11).expect("flipped bits");
        }
        let (loss, _, left) = salvage(damaged, read);
        let rebuilt = KeyLoss::Rebuilt { kept: left.len() as u64 };
        assert_eq!(loss, Some(if is_reverted { KeyLoss::Reverted } else { rebuilt }));
        assert!(left.len() >= COUNT - MAX_LOST, "{}", left.len());
    }
}
