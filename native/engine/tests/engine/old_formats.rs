//! Stores that earlier versions have written.

use std::path::Path;
use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::tools::{Settings, check};
use ferric_engine::{Engine, Meta, Order};

use crate::common::chains::Lists;
use crate::common::disk::{bytes, frames, replace};
use crate::common::watch::with_lists;
use crate::common::{NOW, get, key, put, quiet, simulated, wait};

/// The files of a store with a checkpoint of version 1, each as the lengths of its name and its
/// bytes (4 bytes each), then both; compressed. Written with the options that [`quiet`] gives.
const CHECKPOINT_1: &[u8] = include_bytes!("../data/checkpoint-1.lz4");
/// In the same encoding, a store of format 3 whose process was killed after it had been opened
/// three times. It has multi-record values, merged segments, and records after its checkpoint.
const FORMAT_3: &[u8] = include_bytes!("../data/format-3.lz4");

fn unpack(store: &[u8]) -> Arc<SimIo> {
    let io = Arc::new(SimIo::new());
    io.create_dir(Path::new("/store")).expect("created");
    let files = lz4_flex::block::decompress_size_prepended(store).expect("intact");
    let mut rest = &files[..];
    let take = |rest: &mut &[u8], len: usize| {
        let (part, behind) = rest.split_at(len);
        *rest = behind;
        part.to_vec()
    };
    while !rest.is_empty() {
        let [name, len] =
            [(); 2].map(|()| u32::from_le_bytes(take(&mut rest, 4).try_into().expect("four")));
        let path = Path::new("/store")
            .join(String::from_utf8(take(&mut rest, name as usize)).expect("text"));
        let file = io.open(&path, OpenMode::Create).expect("created");
        file.write_all_at(&take(&mut rest, len as usize), 0).expect("written");
    }
    io
}

#[test]
fn a_version_1_checkpoint_with_expiries_falls_back_to_the_records() {
    let _simulation = simulated();
    let io = unpack(CHECKPOINT_1);
    for opened in ["as it was", "again"] {
        let engine = Engine::open(quiet(Arc::clone(&io) as _)).expect(opened);
        let stats = engine.stats();
        assert_eq!((stats.keys, stats.expires), (4, 2), "{opened}");
        let mut access = engine.enter(NOW);
        for (name, expected) in [
            (&b"fields expire"[..], (0, NOW + 5_000, 2, 4)),
            (b"hash expires", (NOW + 60_000, 0, 2, 4)),
            (b"text expires", (NOW + 60_000, 0, 0, 2)),
            (b"stays", (0, 0, 0, 0)),
        ] {
            let key = key(&engine, &access, 0, name);
            let Meta { expiry_ms, contents_expiry_ms, kind, flags } =
                access.value_info(&key).expect("in memory").expect("there").meta;
            assert_eq!((expiry_ms, contents_expiry_ms, kind, flags), expected, "{opened}");
        }
        // The hash whose fields expire would be the first victim if that counted as its own expiry.
        for _ in 0..20 {
            let Ok(Some(victim)) = access.victim(Order::Due, true, 100, |_| true) else { continue };
            let name = access.name_of(&victim).expect("in memory").expect("there");
            assert!(name.ends_with(b" expires"), "{opened}: {name:?}");
        }
        drop(access);
        engine.close().expect("closed");
    }
}

#[test]
fn a_log_that_ends_before_its_version_1_checkpoint_is_refused() {
    let _simulation = simulated();
    let io = unpack(CHECKPOINT_1);
    let is_intact = || {
        let report = check(Path::new("/store"), &mut Settings::new(Arc::clone(&io) as _));
        report.expect("a store").is_intact()
    };
    assert!(is_intact());
    let first = frames(&io).into_iter().next().expect("a frame");
    replace(&io, &first.file, &bytes(&io, &first.file)[..first.offset]);

    assert!(!is_intact());
    let refusal = Engine::open(quiet(Arc::clone(&io) as _)).map(drop).expect_err("refused");
    assert!(refusal.to_string().contains("before the end of the checkpoint"), "{refusal}");
}

#[test]
fn a_store_of_format_3_opens_intact_and_accepts_writes() {
    let _simulation = simulated();
    let mut io = unpack(FORMAT_3);
    for opened in 0..3u8 {
        let engine = Engine::open(with_lists(quiet(Arc::clone(&io) as _))).expect("open");
        let lists = Lists::read(&engine).expect("readable").0;
        assert_eq!(lists.len(), 3);
        for (key, (list, _)) in lists {
            let changed = vec![b'0' + key as u8; 10];
            assert_eq!(list.len(), 60);
            assert!(list[..5].iter().all(|string| *string == changed), "list {key}: {:?}", list[0]);
            assert_eq!(list[5], vec![b'f'; 30]);
        }
        for n in 0..40u8 {
            let last = if n == 0 && opened > 0 { 9 } else { 2 };
            assert_eq!(get(&engine, format!("text{n}").as_bytes()), Some(vec![last, n]));
        }
        assert_eq!(get(&engine, b"late9"), Some(vec![9]));
        assert_eq!(get(&engine, b"filler"), Some(vec![2; 50_000]));
        assert!(wait(&engine, put(&engine, b"text0", &[9, 0]).expect("written")));
        if opened == 0 {
            // As if it had been killed.
            io = Arc::new(io.snapshot());
        } else {
            engine.close().expect("closed");
        }
    }
}
