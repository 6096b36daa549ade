//! Reads on a follower.

use std::sync::mpsc::{Receiver, channel};

use ferric_engine::{Access, Engine, Meta};
use ferric_runtime::thread;
use ferric_test_support::wait_until;

use super::{Node, Pair, SHARDS};
use crate::common::{NOW, get, key, put, route, run, simulated, write};

/// The value, or `None` if only the leader may answer.
fn read_at(engine: &Engine, now: u64, name: &[u8]) -> Option<Option<Vec<u8>>> {
    let read = |access: &mut Access<'_>| {
        let (read, key) = (access.begin_follower_read(), key(engine, access, 0, name));
        let value = access.read(&key, true, |entry| entry.map(|it| it.value.to_vec()));
        value.map(|value| access.end_follower_read(read).then_some(value))
    };
    run(engine, now, read).expect("intact").0
}

fn read(node: &Node, name: &[u8]) -> Option<Option<Vec<u8>>> {
    read_at(&node.engine, NOW, name)
}

impl Pair {
    /// A pair in which both have committed these keys with the value `old`.
    fn with(names: &[&[u8]]) -> Pair {
        let mut pair = Pair::new();
        for name in names {
            let lsn = put(&pair.leader.engine, name, b"old").expect("put");
            pair.replicate(lsn, 1);
        }
        pair
    }

    /// Writes one more frame on the leader, and returns its number and bytes.
    fn next_frame(&mut self, changes: &[(&[u8], Option<&[u8]>)]) -> (u64, Vec<u8>) {
        let known = self.frames.len();
        write(&self.leader.engine, 0, changes).expect("written");
        while self.frames.len() == known {
            self.leader.engine.sync();
            self.gather();
        }
        let (frame, bytes) = &self.frames[known];
        (frame.number, bytes.clone())
    }
}

#[test]
fn an_uncommitted_frame_is_not_shown_even_after_a_restart() {
    let _simulation = simulated();
    let mut pair = Pair::with(&[b"changed", b"deleted", b"other"]);
    let (number, bytes) = pair.next_frame(&[(b"changed", Some(b"new")), (b"deleted", None)]);
    pair.follower.engine.receive(&bytes).expect("the next frame");
    assert_eq!(read(&pair.follower, b"other"), Some(Some(b"old".to_vec())));
    assert_eq!([read(&pair.follower, b"changed"), read(&pair.follower, b"deleted")], [None, None]);

    let follower = pair.follower.crash(1, None);
    assert_eq!([read(&follower, b"changed"), read(&follower, b"deleted")], [None, None]);
    follower.engine.commit(number);
    assert_eq!(read(&follower, b"changed"), Some(Some(b"new".to_vec())));
    assert_eq!(read(&follower, b"deleted"), Some(None));
}

#[test]
fn a_committed_frame_is_not_shown_until_all_of_it_has_been_applied() {
    let (first, second) = (&b"a"[..], &b"b"[..]);
    assert_ne!(route(first, SHARDS), route(second, SHARDS));
    let mut pair = Pair::with(&[first, second]);
    let (number, bytes) = pair.next_frame(&[(first, Some(b"new")), (second, Some(b"new"))]);
    let engine = &*pair.follower.engine;
    engine.commit(number);
    thread::scope(|scope| {
        // This lock stops the frame between its two records.
        let mut access = engine.enter(NOW);
        let locked = access.lock(&key(engine, &engine.enter(NOW), 0, second));
        let applying = scope.spawn(|| engine.receive(&bytes));
        wait_until!(get(engine, first).as_deref() == Some(b"new"));
        assert_eq!(read(&pair.follower, first), None);

        // A read is also invalid if its frame is completed while it runs.
        let mut reader = engine.enter(NOW);
        let (begun, first) = (reader.begin_follower_read(), key(engine, &reader, 0, first));
        reader.read(&first, true, |_| ()).expect("in memory");
        drop(locked);
        applying.join().expect("no panic").expect("the next frame");
        assert!(!reader.end_follower_read(begun));
    });
    assert_eq!(read(&pair.follower, first), Some(Some(b"new".to_vec())));
}

#[test]
fn a_follower_leaves_expiry_to_the_leader() {
    let _simulation = simulated();
    let mut pair = Pair::new();
    for (name, expiry_ms) in [(&b"soon"[..], NOW + 500), (b"later", NOW + 5000)] {
        let engine = &pair.leader.engine;
        let put = |access: &mut Access<'_>| {
            let key = key(engine, access, 0, name);
            access.lock(&key).put(&key, Meta { expiry_ms, ..Meta::default() }, b"value")
        };
        let (_, lsn) = run(engine, NOW, put).expect("put");
        pair.replicate(lsn, 1);
    }
    let (engine, written) = (&pair.follower.engine, pair.follower.engine.written());
    // The leader may have shown it as expired, though this clock is a minute behind.
    assert_eq!(read_at(engine, NOW - 60_000, b"soon"), None);
    // A clock that is ahead neither hides the key nor removes it.
    assert_eq!(read_at(engine, NOW + 60_000, b"later"), None);
    assert_eq!(read_at(engine, NOW, b"later"), Some(Some(b"value".to_vec())));
    assert_eq!(engine.written(), written);
}

fn barrier(engine: &Engine) -> Option<Receiver<bool>> {
    let (sender, ended) = channel();
    engine.read_barrier(Some(Box::new(move |it| _ = sender.send(it.is_ok())))).then_some(ended)
}

#[test]
fn barriers_share_a_round_and_are_passed_when_its_frame_is_applied() {
    let _simulation = simulated();
    let mut pair = Pair::with(&[b"key"]);
    let (number, bytes) = pair.next_frame(&[(b"key", Some(b"new"))]);
    let engine = &pair.follower.engine;
    let early = [barrier(engine).expect("taken"), barrier(engine).expect("taken")];
    assert_eq!([engine.take_barrier(), engine.take_barrier()], [Some(1), None]);
    let late = barrier(engine).expect("taken");
    engine.grant_barrier(number);
    engine.commit(number);
    assert!(early.iter().all(|it| it.try_recv().is_err()) && engine.staleness_ms().is_none());
    engine.receive(&bytes).expect("the next frame");
    assert_eq!(early.map(|it| it.try_recv()), [Ok(true), Ok(true)]);
    assert!(late.try_recv().is_err() && engine.staleness_ms().is_some());
    engine.abandon("another node leads");
    assert_eq!(late.try_recv(), Ok(false));
}

#[test]
fn a_follower_that_lags_refuses_barriers_until_it_has_caught_up() {
    let _simulation = simulated();
    let mut pair = Pair::with(&[b"key"]);
    let (number, bytes) = pair.next_frame(&[(b"key", Some(b"new"))]);
    let engine = &pair.follower.engine;
    let overdue = barrier(engine).expect("taken");
    let round = engine.take_barrier().expect("wanted");
    engine.grant_barrier(number);
    engine.refuse_barrier(round);
    assert_eq!(overdue.try_recv(), Ok(false));
    assert!(barrier(engine).is_none());
    engine.receive(&bytes).expect("the next frame");
    engine.commit(number);
    assert!(barrier(engine).is_some());
}
