//! An expired key stays gone when the store is reopened, regardless of the clock.

use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Engine, ManualClock, Meta, Options, tools};
use ferric_test_support::Receive;

use crate::common::gate::Gate;
use crate::common::{NOW, key, put, quiet, run, simulated, wait};

const YEAR_MS: u64 = 365 * 86_400_000;

fn open(io: &SimIo, clock: &Arc<ManualClock>, shards: u16) -> Arc<Engine> {
    let clock = Arc::clone(clock) as _;
    Engine::open(Options { clock, shards, ..quiet(Arc::new(io.clone())) }).expect("it opens")
}

/// Opens a crash image of `io` at `NOW`. A checkpoint is usable only with 3 shards.
fn after_crash(io: &SimIo, shards: u16) -> Arc<Engine> {
    open(&io.snapshot(), &Arc::new(ManualClock::new(NOW)), shards)
}

fn put_until(engine: &Engine, name: &str, expiry_ms: u64) {
    let put = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, name.as_bytes());
        access.lock(&key).put(&key, Meta { expiry_ms, ..Meta::default() }, b"value")
    };
    assert!(wait(engine, run(engine, NOW, put).expect("written").1));
}

/// Whether the key exists at `now_ms`, and the position that this answer depends on.
fn lookup(engine: &Engine, name: &str, now_ms: u64) -> (bool, u64) {
    let read = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, name.as_bytes());
        access.read(&key, false, |entry| entry.is_some())
    };
    run(engine, now_ms, read).expect("intact")
}

/// The answer that a client gets.
fn exists(engine: &Engine, name: &str, now_ms: u64) -> bool {
    let (exists, position) = lookup(engine, name, now_ms);
    assert!(wait(engine, position));
    exists
}

fn checkpoint(engine: &Engine) {
    let (sender, receiver) = channel();
    engine.checkpoint(Box::new(move |outcome| _ = sender.send(outcome)));
    assert_eq!(receiver.receive("the checkpoint"), Ok(()));
}

#[test]
fn an_expired_key_stays_gone_when_the_clock_is_behind() {
    let _simulation = simulated();
    for by_sweeper in [false, true] {
        for checkpoint_at in ["never", "before", "after"] {
            let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
            let engine = open(&io, &clock, 3);
            // The index does not distinguish these two expiry times.
            put_until(&engine, "token", NOW + 500);
            put_until(&engine, "later", NOW + 1_500);
            if checkpoint_at == "before" {
                checkpoint(&engine);
            }
            if by_sweeper {
                clock.set(NOW + 1_000);
                engine.sweep_now();
                assert_eq!(engine.stats().keys, 1);
            }
            assert!(!exists(&engine, "token", NOW + 1_000));
            if checkpoint_at == "after" {
                checkpoint(&engine);
            }
            for shards in [3, 2] {
                let reopened = after_crash(&io, shards);
                let found = ["token", "later"].map(|name| exists(&reopened, name, NOW));
                assert_eq!(found, [false, true], "{by_sweeper} {checkpoint_at} {shards}");
            }
        }
    }
}

#[test]
fn a_reply_that_shows_an_expiry_waits_until_that_is_durable() {
    let _simulation = simulated();
    for by_sweeper in [false, true] {
        let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
        let gate = Gate::before(&io);
        let engine = open(&io, &clock, 3);
        put_until(&engine, "token", NOW + 500);
        gate.close();
        if by_sweeper {
            clock.set(NOW + 1_000);
            engine.sweep_now();
        }
        let answers = [(); 2].map(|()| lookup(&engine, "token", NOW + 1_000));
        let durable = engine.durable();
        gate.open();
        assert!(answers.iter().all(|&(exists, position)| !exists && position > durable));
    }
}

#[test]
fn a_clock_that_was_far_ahead_costs_no_key_written_afterwards() {
    let _simulation = simulated();
    let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
    let engine = open(&io, &clock, 3);
    put_until(&engine, "before", NOW + 60_000);
    clock.set(NOW + 10 * YEAR_MS);
    engine.sweep_now();
    clock.set(NOW);
    engine.sweep_now();
    put_until(&engine, "after", NOW + 60_000);
    for shards in [3, 2] {
        let reopened = after_crash(&io, shards);
        put_until(&reopened, "new", NOW + 60_000);
        let found = ["before", "after", "new"].map(|name| exists(&reopened, name, NOW));
        assert_eq!(found, [false, true, true], "{shards}");
        assert!(!exists(&reopened, "after", NOW + 60_001), "it still expires on time");
    }
}

#[test]
fn an_expired_key_stays_gone_through_compaction_and_a_rebuild() {
    let _simulation = simulated();
    let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
    let engine = open(&io, &clock, 3);
    let fill = |name: &str| {
        for _ in 0..20 {
            assert!(wait(&engine, put(&engine, name.as_bytes(), &[7; 10_000]).expect("written")));
        }
    };
    put_until(&engine, "token", NOW + 500);
    put_until(&engine, "later", NOW + 60_000);
    fill("first");
    checkpoint(&engine);
    assert!(!exists(&engine, "token", NOW + 1_000));
    fill("second");
    checkpoint(&engine);
    let is_right = |reopened: Arc<Engine>| {
        ["token", "later"].map(|name| exists(&reopened, name, NOW)) == [false, true]
    };
    assert!(is_right(after_crash(&io, 2)), "from hints");
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| _ = sender.send(outcome)));
    assert_eq!(receiver.receive("the compaction"), Ok(()));
    assert!(is_right(after_crash(&io, 2)), "from compacted segments");
}

#[test]
fn the_tools_do_not_revive_an_expired_key_when_the_clock_is_behind() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io, &Arc::new(ManualClock::new(NOW)), 3);
    put_until(&engine, "token", NOW + 500);
    put_until(&engine, "later", NOW + 1_500);
    assert!(!exists(&engine, "token", NOW + 1_000));
    // Nor does a clock that is ahead make them remove a key.
    for now_ms in [NOW, NOW + YEAR_MS] {
        let image = Arc::new(io.snapshot());
        let mut settings = tools::Settings::new(Arc::clone(&image) as _);
        settings.clock = Arc::new(ManualClock::new(now_ms));
        let report = tools::salvage("/store".as_ref(), "/saved".as_ref(), &mut settings);
        assert_eq!(report.expect("salvaged").found.live_keys, Some(1));
        let saved = Engine::open(Options { dir: "/saved".into(), ..quiet(image) }).expect("open");
        assert!(!exists(&saved, "token", NOW) && exists(&saved, "later", NOW));
    }
}
