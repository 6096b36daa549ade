//! The key space that belongs to no database.

use std::sync::Arc;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Change, Changed, Engine, Meta, Observer, Options, Order};
use ferric_runtime::sync::Mutex;

use crate::common::simulated;

const NOW: u64 = 1_000_000;

/// Records the keyspaces of the changes that it observes.
#[derive(Default)]
struct Listener(Mutex<Vec<u16>>);

impl Observer for Listener {
    fn changed(&self, space: u16, _key: &[u8], _change: Change) -> bool {
        self.0.lock().push(space);
        false
    }

    fn rearranged(&self, _after: &[Option<u16>], _has_key: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _change: Change) -> bool {
        false
    }

    fn expired(&self, _keys: Vec<Changed>) {}
}

fn open(io: &SimIo, spaces: u16) -> Arc<Engine> {
    let options =
        Options { spaces, segment_size: 1 << 20, ..Options::new("/store", Arc::new(io.clone())) };
    Engine::open(options).expect("it opens")
}

fn put(engine: &Engine, space: u16, key: &[u8]) {
    let mut access = engine.enter(NOW);
    let key = access.key(space, 0, key);
    access.lock(&key).put(&key, Meta::default(), b"value").expect("room");
}

fn has(engine: &Engine, space: u16, key: &[u8]) -> bool {
    let mut access = engine.enter(NOW);
    let key = access.key(space, 0, key);
    access.lock(&key).get(&key).expect("in memory").is_some()
}

#[test]
fn the_reserved_space_stays_whatever_happens_to_the_others() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io, 2);
    put(&engine, engine.reserved_space(), b"kept");
    put(&engine, 1, b"moved");
    assert_eq!(engine.stats().keys, 1);
    engine.close().expect("it closes");
    // More spaces than before, with no table logged yet, then with one.
    let engine = open(&io, 4);
    assert!(has(&engine, engine.reserved_space(), b"kept"));
    assert!((0..4).all(|space| !has(&engine, space, b"kept")));
    let mut access = engine.enter(NOW);
    access.swap(0, 1).expect("room");
    access.flush(&[1, 2, 3]).expect("room");
    drop(access);
    assert!(has(&engine, engine.reserved_space(), b"kept") && has(&engine, 0, b"moved"));
    engine.close().expect("it closes");
    let engine = open(&io, 6);
    assert!(has(&engine, engine.reserved_space(), b"kept") && has(&engine, 0, b"moved"));
    assert!((0..6).all(|space| !has(&engine, space, b"kept")));
}

#[test]
fn reserved_keys_are_neither_observed_nor_evicted() {
    let _simulation = simulated();
    let listener = Arc::<Listener>::default();
    let mut options = Options::new("/store", Arc::new(SimIo::new()));
    (options.spaces, options.observer) = (2, listener.clone());
    let engine = Engine::open(options).expect("it opens");
    put(&engine, 1, b"heard");
    put(&engine, engine.reserved_space(), b"unheard");
    assert_eq!(*listener.0.lock(), [1]);
    // Nor are its keys evicted.
    let mut access = engine.enter(NOW);
    let victims = (0..50).map(|_| access.victim(Order::Random, false, 5, |_| true).expect("free"));
    assert!(victims.flatten().all(|victim| victim.space == 1));
}
