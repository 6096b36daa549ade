//! Writers that sync the log themselves, beside the engine's own thread.

use std::sync::Arc;

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::{Access, Engine, Meta};
use ferric_runtime::thread;
use ferric_test_support::Deadline;

use crate::common::disk::{bytes, segments};
use crate::common::model::value;
use crate::common::{NOW, eventually, get, key, put, quiet, run, simulated, wait};

const WRITERS: u64 = 4;
const EACH: u64 = 150;

fn name(writer: u64, n: u64) -> Vec<u8> {
    format!("{writer}:{n}").into_bytes()
}

/// Writes without waking the engine's thread. Returns the position to wait for.
fn put_quietly(engine: &Engine, name: &[u8], value: &[u8]) -> u64 {
    let put = |access: &mut Access<'_>| {
        access.set_caller_syncs(true);
        let key = key(engine, access, 0, name);
        access.lock(&key).put(&key, Meta::default(), value)
    };
    run(engine, NOW, put).expect("put").1
}

#[test]
fn writes_synced_by_their_writer_survive_a_power_cut() {
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    thread::scope(|scope| {
        for writer in 0..WRITERS {
            let engine = &engine;
            scope.spawn(move || {
                for n in 0..EACH {
                    let position = put_quietly(engine, &name(writer, n), &value(n, 100));
                    engine.sync();
                    // Another thread may have been syncing.
                    assert!(engine.is_durable(position) || wait(engine, position));
                }
            });
        }
        // These writes are synced by the engine's thread.
        (0..EACH)
            .for_each(|n| assert!(wait(&engine, put(&engine, &name(9, n), b"x").expect("put"))));
    });
    let images = io.crash_images(1, 5);
    engine.close().expect("close");
    for image in images {
        let engine = Engine::open(quiet(Arc::new(image))).expect("open again");
        let all = (0..WRITERS).flat_map(|writer| (0..EACH).map(move |n| (writer, n)));
        all.for_each(|(writer, n)| {
            assert_eq!(get(&engine, &name(writer, n)), Some(value(n, 100)));
        });
        engine.close().expect("close");
    }
}

/// Syncs up to `position` on this thread. Retries, because the engine's thread may be checking for
/// work at that moment.
fn commit_all(engine: &Engine, position: u64) {
    let deadline = Deadline::start();
    while !engine.is_durable(position) && engine.failure().is_none() {
        engine.sync();
        deadline.check("the write is durable");
        deadline.pause();
    }
}

#[test]
fn a_failed_sync_by_a_writer_fails_the_log() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    commit_all(&engine, put_quietly(&engine, b"a", b"1"));
    io.fail_from(io.calls() + 1, Fault::Eio);
    let position = put_quietly(&engine, b"b", b"2");
    commit_all(&engine, position);
    assert!(!engine.is_durable(position) && engine.failure().is_some());
    // No thread writes any more, although writes would succeed again.
    let segments = || segments(&io).iter().map(|file| bytes(&io, file)).collect::<Vec<_>>();
    let written = segments();
    io.fail_from(u64::MAX, Fault::Eio);
    engine.sync();
    assert!(engine.close().is_err() && segments() == written);
}

#[test]
fn a_frame_that_a_writer_found_no_space_for_is_written_without_further_writes() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    commit_all(&engine, put_quietly(&engine, b"a", b"1"));
    io.fail_from(io.calls() + 1, Fault::Enospc);
    let position = put_quietly(&engine, b"b", b"2");
    engine.sync();
    assert!(!engine.is_durable(position));
    io.fail_from(u64::MAX, Fault::Enospc);
    engine.sync_soon();
    eventually("the frame is written", || engine.is_durable(position));
}
