//! A small store takes little disk space: its segment's file grows with its contents.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::{Engine, Options, WriteError};

use crate::common::disk::{bytes, replace, segments};
use crate::common::{await_state, get, options, put, simulated, wait, wait_for_space, write};

const MIB: u64 = 1 << 20;
const SEGMENT: u64 = 32 * MIB;

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(large_segments(io)).expect("open")
}

fn large_segments(io: &SimIo) -> Options {
    Options { segment_size: SEGMENT, ..options(Arc::new(io.clone())) }
}

/// A quarter of a mebibyte.
fn value(key: u8) -> Vec<u8> {
    vec![key; 256 << 10]
}

fn put_waiting(engine: &Engine, key: u8) -> Result<u64, WriteError> {
    loop {
        match put(engine, &[key], &value(key)) {
            Err(WriteError::Busy) => wait_for_space(engine),
            written => return written,
        }
    }
}

fn fill(engine: &Engine, keys: std::ops::Range<u8>) {
    for key in keys {
        assert!(wait(engine, put_waiting(engine, key).expect("written")));
    }
    engine.sweep_now();
}

fn first_segment_len(io: &SimIo) -> u64 {
    io.open(&segments(io)[0], OpenMode::Read).and_then(|file| file.len()).expect("a length")
}

#[test]
fn a_store_takes_space_in_proportion_to_its_data_also_after_a_restart() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    engine.sweep_now();
    fill(&engine, 0..1);
    assert!(io.used() < 5 * MIB, "{:?}", io.file_names());
    engine.close().expect("closed");
    drop(engine);

    let engine = open(&io);
    engine.sweep_now();
    assert!(io.used() < 5 * MIB, "{:?}", io.file_names());
    fill(&engine, 1..12);
    assert_eq!(first_segment_len(&io), 8 * MIB);
    fill(&engine, 12..40);
    assert_eq!(first_segment_len(&io), SEGMENT);
}

#[test]
fn a_power_cut_while_the_file_grows_loses_no_acknowledged_write() {
    let _simulation = simulated();
    for step in 0..6 {
        let io = SimIo::new();
        let quiet = Options { maintenance: false, writes_zeros: false, ..large_segments(&io) };
        let engine = Engine::open(quiet).expect("open");
        fill(&engine, 0..7);
        assert_eq!(first_segment_len(&io), 4 * MIB);
        let (cut, images) = (io.calls() + step, Arc::new(std::sync::OnceLock::new()));
        let taken = Arc::clone(&images);
        io.on_call(Box::new(move |io, number| {
            if number >= cut {
                taken.get_or_init(|| io.crash_images(step, 3));
            }
        }));
        fill(&engine, 7..9);
        io.on_call(Box::new(|_, _| {}));
        assert_eq!(first_segment_len(&io), 8 * MIB);
        for image in images.get().expect("the cut was reached") {
            let engine = open(image);
            (0..7).for_each(|key| assert_eq!(get(&engine, &[key]), Some(value(key))));
            fill(&engine, 9..10);
        }
    }
}

#[test]
fn zeros_are_written_ahead_of_small_frames_but_never_over_one() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    let write =
        |key: u16| assert!(wait(&engine, put(&engine, &key.to_be_bytes(), b"x").expect("put")));
    write(0);
    let path = &segments(&io)[0];
    io.corrupt(path, MIB / 2, 0xff).expect("a mark");
    (1..100).for_each(write);
    assert_eq!(bytes(&io, path)[MIB as usize / 2], 0);
    (100..600).for_each(write);
    let reopened = open(&io.crash_images(1, 1)[0]);
    (0..600u16).for_each(|key| assert_eq!(get(&reopened, &key.to_be_bytes()), Some(b"x".to_vec())));
}

#[test]
fn a_copy_that_ends_where_the_file_once_did_is_refused() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    fill(&engine, 0..20);
    let copy = io.snapshot();
    let path = &segments(&copy)[0];
    replace(&copy, path, &bytes(&copy, path)[..4 * MIB as usize]);
    let refusal = Engine::open(large_segments(&copy)).map(drop).expect_err("refused").to_string();
    assert!(refusal.contains("incomplete"), "{refusal}");
}

#[test]
fn a_small_store_on_a_filled_disk_refuses_writes_and_resumes_with_space() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    fill(&engine, 0..1);
    io.disk_full_after(io.used());
    engine.sweep_now();
    // Each accepted write becomes durable: none is accepted for space that the file lacks.
    let refused = (1..40).find(|&key| {
        let written = put_waiting(&engine, key);
        assert!(written.as_ref().map_or(true, |position| wait(&engine, *position)));
        matches!(written, Err(WriteError::Full))
    });
    let refused = refused.expect("a refusal");
    assert!((4..16).contains(&refused), "{refused}");

    io.disk_full_after(100 * SEGMENT);
    engine.sweep_now();
    fill(&engine, refused..40);
    (0..40).for_each(|key| assert_eq!(get(&engine, &[key]), Some(value(key))));
}

/// Segments of 1 MiB, whose files begin with 64 KiB.
fn scaled_down(io: &SimIo) -> Arc<Engine> {
    let mut options = Options { segment_size: MIB, ..options(Arc::new(io.clone())) };
    options.tuning.initial_file_bytes = 64 << 10;
    Engine::open(options).expect("open")
}

fn overwrite(engine: &Engine, times: usize) {
    (0..times).for_each(|_| assert!(wait(engine, put(engine, b"key", b"value").expect("put"))));
}

#[test]
#[ignore = "slow"]
fn an_overwritten_key_takes_little_space_however_long_the_log_was() {
    let _simulation = simulated();
    // Most of a segment, just more than one, and several.
    for commits in [160, 257, 1_000] {
        let io = SimIo::new();
        let engine = scaled_down(&io);
        overwrite(&engine, commits);
        engine.sweep_now();
        assert!(io.used() > MIB);
        let killed = io.snapshot();
        for (io, engine) in [(&io, engine), (&killed, scaled_down(&killed))] {
            await_state(&engine, |_| io.used() < MIB / 2);
            assert_eq!(get(&engine, b"key"), Some(b"value".to_vec()));
        }
    }
}

#[test]
fn an_emptied_store_gives_its_reserve_back_although_writes_never_pause() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = scaled_down(&io);
    fill(&engine, 0..20);
    await_state(&engine, |_| io.used() > 9 * MIB);
    (0..20).for_each(|key| _ = write(&engine, 0, &[(&[key], None)]).expect("deleted"));
    let has_shrunk = (0..60).any(|_| {
        overwrite(&engine, 1);
        ferric_runtime::thread::sleep(std::time::Duration::from_secs(1));
        io.used() < MIB / 2
    });
    assert!(has_shrunk, "{:?}", io.file_names());
}
