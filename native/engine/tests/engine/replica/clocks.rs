//! A seeded simulation of two replicas whose wall clocks step in both directions, while they fail
//! over, crash and compact. `scripts/check simulate` runs 2,000 seeds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::SeqCst};

use ferric_engine::io::sim::SimIo;
use ferric_engine::replica::Identity;
use ferric_engine::{Access, Clock, Engine, Meta, Options, WriteError};
use ferric_runtime::sim;
use ferric_test_support::{Deadline, from_env};

use super::{FrameEvents, Node, Pair, SHARDS};
use crate::common::rng::Rng;
use crate::common::watch::{checkpoint, merge};
use crate::common::{first_seed, key, quiet, run, simulated};

const START_MS: u64 = 1_700_000_000_000;
const KEYS: u64 = 12;
const STEPS: u64 = 40;
const TTLS_MS: [u64; 4] = [3_000, 30_000, 3_600_000, 30 * 86_400_000];
const ERRORS_MS: [i64; 5] = [500, 5_000, 120_000, 7_200_000, 3650 * 86_400_000];
const PAUSES_MS: [u64; 4] = [100, 1_500, 8_000, 20_000];

/// A machine's clock: the true time, and its error.
struct Wall {
    true_ms: Arc<AtomicU64>,
    error_ms: AtomicI64,
}

impl Clock for Wall {
    fn now_ms(&self) -> u64 {
        self.steady_ms().saturating_add_signed(self.error_ms.load(SeqCst))
    }

    fn steady_ms(&self) -> u64 {
        self.true_ms.load(SeqCst)
    }
}

/// The last write to a key.
#[derive(Debug)]
struct Written {
    value: u64,
    expiry_ms: u64,
    /// A leader's clock has been past its expiry since it was written.
    may_be_gone: bool,
    /// A client has seen that the key is gone.
    is_gone: bool,
}

struct World {
    pair: Pair,
    /// The leader's and the follower's clock.
    clocks: [Arc<Wall>; 2],
    term: u32,
    keys: BTreeMap<u64, Written>,
    rng: Rng,
}

fn open(io: SimIo, identity: Option<Identity>, last_frame: Option<u64>, clock: &Arc<Wall>) -> Node {
    let reported = Arc::new(FrameEvents::default());
    let options = Options {
        shards: SHARDS,
        replication: Some(Arc::clone(&reported) as _),
        identity,
        last_frame,
        merge_rate: 0,
        clock: Arc::clone(clock) as _,
        ..quiet(Arc::new(io.clone()))
    };
    Node { io, engine: Engine::open(options).expect("open"), reported }
}

fn read(engine: &Engine, number: u64, now_ms: u64) -> (Option<u64>, u64) {
    let name = number.to_string();
    let read = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, name.as_bytes());
        access.read(&key, true, |it| Some(u64::from_le_bytes(*it?.value.first_chunk()?)))
    };
    run(engine, now_ms, read).expect("intact")
}

impl World {
    fn new(seed: u64) -> World {
        let true_ms = Arc::new(AtomicU64::new(START_MS));
        let wall = |()| Arc::new(Wall { true_ms: Arc::clone(&true_ms), error_ms: 0.into() });
        let clocks = [(); 2].map(wall);
        let leader = open(SimIo::new(), None, None, &clocks[0]);
        let follower = open(SimIo::new(), Some(leader.engine.identity()), None, &clocks[1]);
        leader.engine.lead(1).expect("an empty log");
        let pair = Pair { leader, follower, frames: Vec::new() };
        World { pair, clocks, term: 1, keys: BTreeMap::new(), rng: Rng(seed) }
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.rng.below(choices.len() as u64) as usize]
    }

    fn replicate(&mut self) {
        self.pair.replicate(self.pair.leader.engine.written(), 9);
    }

    fn write(&mut self, value: u64) {
        let (number, ttl_ms) = (self.rng.below(KEYS), self.pick(&TTLS_MS));
        let (engine, name) = (Arc::clone(&self.pair.leader.engine), number.to_string());
        let expiry_ms = self.clocks[0].now_ms() + ttl_ms;
        // Large enough to fill some segments.
        let bytes = value.to_le_bytes().repeat(700);
        let put = |access: &mut Access<'_>| {
            let key = key(&engine, access, 0, name.as_bytes());
            access.lock(&key).put(&key, Meta { expiry_ms, ..Meta::default() }, &bytes)
        };
        let deadline = Deadline::start();
        while let Err(error) = run(&engine, self.clocks[0].now_ms(), put) {
            assert_eq!(error, WriteError::Busy);
            deadline.check("writes are accepted after a step of the clock");
            engine.sweep_now();
            self.pair.ship(9);
        }
        self.replicate();
        self.keys.insert(number, Written { value, expiry_ms, may_be_gone: false, is_gone: false });
    }

    fn check_key(&mut self, number: u64) -> Option<u64> {
        let now_ms = self.clocks[0].now_ms();
        let (found, position) = read(&self.pair.leader.engine, number, now_ms);
        self.pair.replicate(position, 9);
        match (found, self.keys.get_mut(&number)) {
            (None, None) => {}
            (None, Some(written)) => {
                assert!(written.may_be_gone, "key {number} has gone before its time: {written:?}");
                written.is_gone = true;
            }
            (Some(value), written) => assert!(
                matches!(&written, Some(it) if it.value == value && !it.is_gone && it.expiry_ms >= now_ms),
                "key {number} has the value {value} at {now_ms}: {written:?}"
            ),
        }
        found
    }

    /// The follower is checked at the leader's time, regardless of its own clock's effects.
    fn check_replicas(&mut self) {
        self.sweep();
        let (follower, now_ms) = (Arc::clone(&self.pair.follower.engine), self.clocks[0].now_ms());
        let theirs: Vec<_> = (0..KEYS).map(|number| read(&follower, number, now_ms).0).collect();
        let leaders: Vec<_> = (0..KEYS).map(|number| self.check_key(number)).collect();
        assert_eq!(theirs, leaders, "the replicas differ");
    }

    fn sweep(&mut self) {
        self.pair.leader.engine.sweep_now();
        self.replicate();
        self.pair.follower.engine.sweep_now();
    }

    fn restart_follower(&mut self, last_frame: Option<u64>) {
        let io = self.pair.follower.io.crash_images(self.rng.below(1000), 3).pop().expect("one");
        self.pair.follower.engine.abandon("there is no power");
        self.pair.follower = open(io, None, last_frame, &self.clocks[1]);
    }

    /// The leader's frames that the follower has not received are lost.
    fn fail_over(&mut self) {
        let Pair { leader, follower, frames } = &mut self.pair;
        let last = follower.last();
        frames.retain(|(frame, _)| frame.number <= last);
        // The leader may have sent a frame before its own disk had it.
        let deadline = Deadline::start();
        while leader.last() < last {
            deadline.check("the leader has written its frames");
            deadline.pause();
        }
        std::mem::swap(leader, follower);
        self.clocks.swap(0, 1);
        self.restart_follower(Some(last));
        self.term += 1;
        self.pair.leader.engine.lead(self.term).expect("it takes over");
    }

    fn step(&mut self, number: u64) {
        match self.rng.below(20) {
            0..6 => self.write(number),
            6 => {
                let number = self.rng.below(KEYS);
                self.check_key(number);
            }
            7..10 => {
                let pause_ms = self.pick(&PAUSES_MS);
                self.clocks[0].true_ms.fetch_add(pause_ms, SeqCst);
            }
            10..12 => {
                let error_ms = self.pick(&ERRORS_MS) * self.pick(&[1, 1, -1]);
                self.clocks[self.rng.below(2) as usize].error_ms.store(error_ms, SeqCst);
            }
            12..14 => self.clocks[self.rng.below(2) as usize].error_ms.store(0, SeqCst),
            14..16 => self.sweep(),
            16 => self.fail_over(),
            17 => self.restart_follower(None),
            18 => {
                self.sweep();
                let jobs = [merge, checkpoint];
                let work = self.pick(&jobs);
                self.pair.on_both(work);
            }
            _ => self.check_replicas(),
        }
        let now_ms = self.clocks[0].now_ms();
        self.keys.values_mut().for_each(|it| it.may_be_gone |= now_ms >= it.expiry_ms);
    }
}

#[test]
#[ignore = "slow"]
fn invariants_hold_with_clock_faults() {
    let _simulation = simulated();
    let first = first_seed();
    for seed in first..first + from_env("FERRIC_TEST_CLOCKS").unwrap_or(40) {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (1..=STEPS).for_each(|number| world.step(number));
        world.check_replicas();
        // A thread that waits for a commit would outlive its store, and slow all later seeds down.
        for node in [&world.pair.leader, &world.pair.follower] {
            node.engine.abandon("the test has ended");
        }
        drop(world);
        if sim::is_active() {
            sim::run_until_idle();
            assert_eq!(sim::thread_count(), 1, "threads have outlived their stores");
        }
    }
}
