//! Which leader reports an expired key.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::replica::Identity;
use ferric_engine::{Change, Changed, Engine, ManualClock, Meta, Observer, Options};
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use super::{FrameEvents, Node, Pair, SHARDS};
use crate::common::{key, quiet, run, simulated};

/// A whole second, so that all frames of a test have the same time.
const START_MS: u64 = 1_700_000_000_000;

#[derive(Default)]
struct Events {
    keys: Mutex<Vec<u8>>,
    is_unreachable: AtomicBool,
}

impl Observer for Events {
    fn changed(&self, _: u16, key: &[u8], change: Change) -> bool {
        if change == Change::Expired {
            self.keys.lock().extend(key);
        }
        false
    }

    fn rearranged(&self, _: &[Option<u16>], _: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _: Change) -> bool {
        true
    }

    fn expired(&self, _: Vec<Changed>) {}

    fn can_report(&self) -> bool {
        !self.is_unreachable.load(SeqCst)
    }
}

fn open(io: SimIo, identity: Option<Identity>, clock: &Arc<ManualClock>) -> (Node, Arc<Events>) {
    let (reported, events) = (Arc::new(FrameEvents::default()), Arc::new(Events::default()));
    let options = Options {
        shards: SHARDS,
        replication: Some(Arc::clone(&reported) as _),
        identity,
        clock: Arc::clone(clock) as _,
        observer: Arc::clone(&events) as _,
        ..quiet(Arc::new(io.clone()))
    };
    (Node { io, engine: Engine::open(options).expect("open"), reported }, events)
}

#[test]
fn a_new_leader_reports_exactly_the_keys_that_the_previous_one_has_not() {
    let _simulation = simulated();
    let clock = Arc::new(ManualClock::new(START_MS));
    let (leader, first) = open(SimIo::new(), None, &clock);
    let (follower, second) = open(SimIo::new(), Some(leader.engine.identity()), &clock);
    leader.engine.lead(1).expect("an empty log");
    let mut pair = Pair { leader, follower, frames: Vec::new() };
    for (name, after_ms) in [(b"a", 100), (b"b", 100), (b"c", 300)] {
        let (engine, expiry_ms) = (&pair.leader.engine, START_MS + after_ms);
        let mut access = engine.enter(START_MS);
        let key = key(engine, &access, 0, name);
        access.lock(&key).put(&key, Meta { expiry_ms, ..Meta::default() }, b"v").expect("put");
    }
    pair.replicate(pair.leader.engine.written(), 9);
    clock.set(START_MS + 200);
    let _hold = pair.leader.engine.finish_expiry(time::now() + Duration::from_secs(120));
    pair.replicate(pair.leader.engine.written(), 9);
    clock.set(START_MS + 400);
    pair.leader.engine.sweep_now();
    first.keys.lock().sort_unstable();
    assert_eq!(*first.keys.lock(), b"ab");

    let engine = &*pair.follower.engine;
    second.is_unreachable.store(true, SeqCst);
    engine.lead(2).expect("it takes over");
    engine.sweep_now();
    // One key is removed by a lookup, and the others by the sweep.
    let exists = run(engine, START_MS + 400, |access| {
        let key = key(engine, access, 0, b"a");
        access.lock(&key).get(&key).map(|entry| entry.is_some())
    });
    assert!(!exists.expect("intact").0);
    assert_eq!(*second.keys.lock(), b"");
    second.is_unreachable.store(false, SeqCst);
    engine.sweep_now();
    assert_eq!(*second.keys.lock(), b"c");
}
