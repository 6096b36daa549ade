//! When the disk fails, nothing acknowledged is lost, nothing more is acknowledged, and waiters are
//! notified. Each I/O call of a workload fails in turn, alone and with all that follow.

use std::sync::Arc;

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::{CloseError, Engine, OpenError, WriteError};
use ferric_test_support::{Receive, wait_until};

use crate::common::images::OpenedImages;
use crate::common::model::{Model, SPACES, Step, execute, execute_at, random_step, value};
use crate::common::rng::Rng;
use crate::common::{NOW, first_seed, get, one_processor, put, quiet, rounds, simulated, wait};

const FAULTS: [Fault; 4] = [Fault::Eio, Fault::Enospc, Fault::ShortWrite, Fault::FailedSync];
/// More calls than any workload here makes.
const NEVER: u64 = u64::MAX;

/// Whether opening failed because of a failed I/O call. Unreadable bytes count as corruption.
fn is_refusal(error: &OpenError) -> bool {
    match error {
        OpenError::Io { .. } => true,
        OpenError::Corrupt { what, .. } => what.contains("cannot be read"),
        _ => false,
    }
}

/// Opens and closes the store on `io`, and returns the digest of its state.
fn read_digest(io: &SimIo) -> Result<u64, String> {
    let engine = Engine::open(quiet(Arc::new(io.clone()))).map_err(|error| error.to_string())?;
    let digest = Model::read(&engine).digest();
    engine.close().map_err(|error| error.to_string())?;
    Ok(digest)
}

/// A workload up to its first failure.
struct Run {
    io: SimIo,
    /// States after 0, 1, 2 … steps that were accepted.
    states: Vec<Model>,
    /// Steps known to be durable.
    acked: usize,
    /// Whether anything has failed.
    failed: bool,
    /// The digests of crash images, shared with forks.
    known: Arc<OpenedImages<u64>>,
}

impl Run {
    fn new(io: SimIo) -> Run {
        Run { io, states: vec![Model::default()], acked: 0, failed: false, known: Arc::default() }
    }

    /// An independent run that continues from here.
    fn fork(&self) -> Run {
        let (states, known) = (self.states.clone(), Arc::clone(&self.known));
        Run { io: self.io.fork(), states, known, ..*self }
    }

    fn last(&self) -> &Model {
        self.states.last().expect("at least the empty state")
    }

    /// Opens, runs the steps and closes. Records the outcome and checks the engine's guarantees.
    fn go(&mut self, steps: &[Step]) {
        let engine = match Engine::open(quiet(Arc::new(self.io.clone()))) {
            Ok(engine) => engine,
            Err(error) if is_refusal(&error) => return self.failed = true,
            Err(error) => panic!("{error}"),
        };
        let mut highest = 0;
        for (number, step) in steps.iter().enumerate() {
            match execute(&engine, step) {
                Ok(lsn) => highest = highest.max(lsn),
                Err(error) => {
                    assert!([WriteError::Failed, WriteError::Full].contains(&error), "{error}");
                    self.failed = true;
                    break;
                }
            }
            let mut model = self.last().clone();
            model.apply(step);
            self.states.push(model);
            if number % 3 != 1 {
                if !wait_unless_full(&engine, highest) {
                    self.failed = true;
                    break;
                }
                self.acked = self.states.len() - 1;
            }
        }
        if self.failed {
            self.check_failed(&engine);
        }
        match engine.close() {
            Ok(()) => {
                assert_eq!(engine.failure(), None, "a failure is reported when closing");
                self.failed = false;
                self.acked = self.states.len() - 1;
            }
            Err(CloseError::Failed(reason)) => {
                assert!(!reason.is_empty() && engine.failure().is_some());
                self.failed = true;
            }
        }
    }

    /// The log has failed or is waiting for space: reads work, but writes and acknowledgements do
    /// not.
    fn check_failed(&self, engine: &Engine) {
        assert!(Model::read(engine) == *self.last(), "reads go on");
        if engine.failure().is_none() {
            return;
        }
        assert_eq!(put(engine, b"late", b"x"), Err(WriteError::Failed));
        assert_eq!(put(engine, b"key1", &value(1, 24)), Err(WriteError::Failed));
        assert_eq!(engine.enter(NOW).swap(0, 1), Err(WriteError::Failed));
        let mut access = engine.enter(NOW);
        access.depend_on_tail();
        let lsn = access.depends_on();
        drop(access);
        assert!(lsn == 0 || !wait(engine, lsn), "what is not durable is not acknowledged");
    }

    /// The permitted state that has this digest.
    fn permitted(&self, digest: u64) -> Result<&Model, String> {
        self.states[self.acked..].iter().find(|state| state.digest() == digest).ok_or_else(|| {
            let found = self.states.iter().position(|state| state.digest() == digest);
            format!("{} acknowledged, found the state after {found:?}", self.acked)
        })
    }

    /// Checks that acknowledged steps survive every kind of power cut now.
    fn check_power_cuts(&self, seed: u64, what: &str) -> Result<(), String> {
        self.io.crash_images(seed, 8).iter().try_for_each(|image| {
            let digest = self.known.get_or_open(image, 0, || read_digest(image));
            let state = digest.and_then(|digest| self.permitted(digest));
            state.map(drop).map_err(|error| format!("{what}: {error}"))
        })
    }

    /// Restarts the process on a working disk, without a power cut, so the page cache may show data
    /// that is not on disk. Then it writes, and the power fails.
    fn check_restart(&mut self, seed: u64, steps: &[Step]) -> Result<(), String> {
        self.io.fail_from(NEVER, Fault::Eio);
        let model = match read_digest(&self.io).and_then(|digest| self.permitted(digest)) {
            Ok(model) => model.clone(),
            // A directory whose sync has failed cannot be synced again; then there is no store.
            Err(reason) if reason.starts_with("sync directory") => return Ok(()),
            Err(reason) => return Err(format!("restart: {reason}")),
        };
        (self.states, self.acked, self.failed) = (vec![model], 0, false);
        self.go(steps);
        if self.failed {
            return Err("a disk that works again is not used".into());
        }
        self.check_power_cuts(seed, "power cut after a restart")
    }
}

/// Covers updates in place, several segments, an oversized one, flush and swap.
fn workload(seed: u64) -> Vec<Step> {
    let mut rng = Rng(seed);
    let mut steps: Vec<Step> = (0..18).map(|number| random_step(&mut rng, number)).collect();
    let put = |space, name: &str, len| Step::Put {
        space,
        key: name.into(),
        value: value(seed, len),
        expiry_ms: 0,
    };
    steps.insert(3, put(0, "half", 40_000));
    steps.insert(8, put(1, "half", 40_000));
    steps.insert(12, put(2, "large", 70_000));
    steps.push(Step::Flush(vec![1]));
    steps.push(Step::Swap(0, SPACES - 1));
    steps
}

/// Lets call `n` of the workload fail, and perhaps all later ones; false if there is no such call.
fn fail_nth_call(
    mut run: Run,
    [steps, after]: &[Vec<Step>; 2],
    seed: u64,
    n: u64,
    fault: Fault,
    persistent: bool,
) -> Result<bool, String> {
    let call = run.io.calls() + n;
    if persistent {
        run.io.fail_from(call, fault)
    } else {
        run.io.fail_at(call, fault)
    }
    run.go(steps);
    if run.io.calls() < call {
        return Ok(false);
    }
    if run.failed && run.io.faults_fired() == 0 {
        return Err("failed without a fault".into());
    }
    run.check_power_cuts(seed ^ n, "power cut")?;
    run.check_restart(seed ^ n, &after[..5])?;
    Ok(true)
}

fn fail_each_call(persistent: bool) {
    let _processor = one_processor();
    for seed in first_seed()..first_seed() + rounds(1) {
        // The fault hits a store that has been used and is opened again.
        let mut used = Run::new(SimIo::new());
        used.go(&workload(seed)[..6]);
        assert!(!used.failed);
        let workloads = [workload(seed + 1_000), workload(seed + 2_000)];
        for fault in FAULTS {
            let one = |n| {
                let more = fail_nth_call(used.fork(), &workloads, seed, n, fault, persistent);
                more.unwrap_or_else(|e| panic!("seed {seed}, {fault:?} at {n}: {e}"))
            };
            assert!((1..).take_while(|&n| one(n)).count() > 0, "no call has failed");
        }
    }
}

#[test]
#[ignore = "slow"]
fn every_call_fails_in_turn() {
    fail_each_call(false);
}

#[test]
#[ignore = "slow"]
fn every_call_fails_in_turn_and_all_after_it() {
    fail_each_call(true);
}

/// A cleanly closed store with some segments, and its contents.
fn populated() -> (SimIo, Model) {
    let mut run = Run::new(SimIo::new());
    run.go(&workload(5));
    assert!(!run.failed);
    (run.io.snapshot(), run.last().clone())
}

#[test]
#[ignore = "slow"]
fn opening_fails_cleanly_at_every_call() {
    let _processor = one_processor();
    for fresh in [true, false] {
        let (disk, model) = populated();
        for fault in [Fault::Eio, Fault::Enospc, Fault::ShortWrite, Fault::FailedSync] {
            for n in 1.. {
                let io = if fresh { SimIo::new() } else { disk.snapshot() };
                let before = io.calls();
                io.fail_at(before + n, fault);
                let opened = Engine::open(quiet(Arc::new(io.clone())));
                let fired = io.faults_fired() > 0;
                let beyond = io.calls() < before + n;
                match opened {
                    Ok(engine) => drop(engine.close()),
                    Err(error) => {
                        let named = error.to_string().contains("/store");
                        assert!(fired && named && is_refusal(&error), "{fault:?} at {n}: {error}");
                    }
                }
                if beyond {
                    break;
                }
                // The lock is free, and nothing is lost, also after a power cut.
                for io in io.crash_images(n, 6).iter().chain([&io]) {
                    let engine = match Engine::open(quiet(Arc::new(io.clone()))) {
                        Ok(engine) => engine,
                        Err(OpenError::Io { action: "sync directory", .. }) => continue,
                        Err(error) => panic!("{fault:?} at {n}: {error}"),
                    };
                    let expected = if fresh { Model::default() } else { model.clone() };
                    assert!(Model::read(&engine) == expected, "{fault:?} at {n}");
                    engine.close().expect("close");
                }
            }
        }
    }
}

fn numbered_put(number: u64) -> Step {
    let key = format!("k{number}").into();
    Step::Put { space: 0, key, value: value(number, 3_000), expiry_ms: 0 }
}

/// Puts numbered keys until the disk is full. Adds the acknowledged ones to the model, and returns
/// the pending ones with their positions.
fn fill(engine: &Engine, acked: &mut Model, first: u64) -> Vec<(Step, u64)> {
    let mut waiting = Vec::new();
    for number in first.. {
        let step = numbered_put(number);
        match execute_at(engine, &step, NOW) {
            Ok(lsn) if wait_unless_full(engine, lsn) => acked.apply(&step),
            Ok(lsn) => waiting.push((step, lsn)),
            Err(WriteError::Full) => return waiting,
            Err(error) => panic!("{error}"),
        }
    }
    unreachable!("disks end")
}

/// Waits for `lsn`, or until the disk is full; says whether `lsn` is durable.
fn wait_unless_full(engine: &Engine, lsn: u64) -> bool {
    wait_until!(engine.is_durable(lsn) || engine.paused().is_some() || engine.failure().is_some());
    engine.is_durable(lsn)
}

#[test]
fn a_full_disk_pauses_writing_and_loses_nothing() {
    let _simulation = simulated();
    for capacity in [70_000u64, 150_000, 200_001, 290_000] {
        let io = SimIo::new();
        let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
        // Another program fills the disk after these writes. How many more fit depends on how much
        // of its reserve the store holds at that moment; disk_space.rs checks how full a disk gets.
        let mut acked = Model::default();
        for number in 0..8 {
            let step = numbered_put(number);
            assert!(wait(&engine, execute_at(&engine, &step, NOW).expect("put")));
            acked.apply(&step);
        }
        io.disk_full_after(capacity);
        let waiting = fill(&engine, &mut acked, 8);
        assert_eq!(get(&engine, b"k3"), Some(value(3, 3_000)), "reads go on");
        // A power cut now loses nothing, even if space never returns.
        for io in io.crash_images(capacity, 10) {
            let engine = Engine::open(quiet(Arc::new(io))).expect("open");
            let mut found = Model::read(&engine);
            found.0[0].retain(|key, _| acked.0[0].contains_key(key));
            assert!(found == acked, "capacity {capacity}");
            drop(engine.close());
        }
        // Once there is space, pending writes become durable and writing resumes automatically.
        io.disk_full_after(1 << 30);
        for (step, lsn) in waiting {
            assert!(wait(&engine, lsn));
            acked.apply(&step);
        }
        wait_until!(engine.paused().is_none() && engine.stats().disk_usable_bytes >= 1 << 20);
        let lsn = put(&engine, b"more", &value(1, 100_000)).expect("put");
        assert!(wait(&engine, lsn));
        assert_eq!(Model::read(&engine).0[0].len(), acked.0[0].len() + 1);
        engine.close().expect("close");
    }
}

#[test]
fn a_store_that_is_closed_on_a_full_disk_keeps_what_was_acknowledged() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    io.disk_full_after(200_000);
    let mut acked = Model::default();
    let waiting = fill(&engine, &mut acked, 0);
    // Pending writes are durable by now, or closing reports that they are lost.
    if engine.close().is_ok() {
        waiting.iter().for_each(|(step, _)| acked.apply(step));
    }
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    let mut found = Model::read(&engine);
    found.0[0].retain(|key, _| acked.0[0].contains_key(key));
    assert!(found == acked);
    drop(engine.close());
}

#[test]
fn every_waiter_is_notified_of_a_failure_once() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    let gate = crate::common::gate::Gate::before(&io);
    gate.close();
    let (sender, receiver) = std::sync::mpsc::channel();
    let mut expected = 0;
    for number in 0..50 {
        let lsn = put(&engine, format!("k{number}").as_bytes(), b"v").expect("put");
        let sender = sender.clone();
        let waiter = Box::new(move |outcome: Result<u64, _>| {
            let _ = sender.send(outcome.is_err());
        });
        assert!(engine.wait_durable(lsn, waiter).is_none());
        expected += 1;
    }
    io.fail_from(1, Fault::Eio);
    gate.open();
    let outcomes: Vec<bool> =
        (0..expected).map(|_| receiver.receive("the outcome of a write")).collect();
    assert!(outcomes.into_iter().all(|failed| failed));
    assert!(receiver.try_recv().is_err());
    let waiter = Box::new(|_: Result<u64, _>| panic!("not called"));
    assert!(
        engine.wait_durable(engine.written(), waiter).is_some(),
        "given back after the failure"
    );
    assert!(engine.close().is_err());
    assert!(engine.close().is_err(), "and said again");
}
