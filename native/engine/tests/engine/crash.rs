//! Power cuts: after a crash at any I/O call, every acknowledged write is present, and the store
//! has its state after some number of whole commands.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=10 cargo test --test engine crash` replays other, and
//! more, workloads. How commands fall into groups depends on the scheduler, so a seed repeats the
//! commands and the choice of images, not every interleaving.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Durability, Engine, Options};
use ferric_runtime::sync::Mutex;
use ferric_test_support::Receive;

use crate::common::images::OpenedImages;
use crate::common::model::{Model, execute, random_step};
use crate::common::rng::Rng;
use crate::common::{first_seed, one_processor, options, quiet, rounds, wait};

/// Images taken per I/O call; one in `THOROUGH_ONE_IN` is examined thoroughly. The two are coprime,
/// because the kinds of images come in a fixed order and each must be covered. Nearly all of the
/// time goes into opening stores, most of them after a second crash.
const IMAGES_PER_CALL: usize = 10;
const THOROUGH_ONE_IN: u64 = 37;

/// State shared between the workload and the I/O hook.
#[derive(Default)]
struct CrashChecker {
    /// Digests of the state after 0, 1, 2 … steps.
    history: Mutex<Vec<u64>>,
    /// Steps that are known to be durable, and steps begun.
    acked: AtomicUsize,
    issued: AtomicUsize,
    /// The store's current number of shards. Images are opened with the same number, so that their
    /// checkpoints are usable, or sometimes with another, so that they are not.
    shards: AtomicU16,
    images: AtomicU64,
    nested_images: AtomicU64,
    /// Images that were opened, and how many of them from a checkpoint.
    opened: AtomicU64,
    by_checkpoint: AtomicU64,
    known: OpenedImages<Found>,
    failures: Mutex<Vec<String>>,
}

/// The outcome of a recovery.
#[derive(Clone, Copy)]
struct Found {
    digest: u64,
    is_by_checkpoint: bool,
}

impl Found {
    fn of(engine: &Engine) -> Found {
        let is_by_checkpoint = engine.stats().recovery.ends_with("checkpoint");
        Found { digest: Model::read(engine).digest(), is_by_checkpoint }
    }
}

fn reopen(image: &SimIo, shards: u16) -> Result<Arc<Engine>, String> {
    let options = Options { shards, ..quiet(Arc::new(image.clone())) };
    Engine::open(options).map_err(|error| format!("open: {error}"))
}

/// Opens, reads and closes a store.
fn read(image: &SimIo, shards: u16) -> Result<Found, String> {
    let engine = reopen(image, shards)?;
    let found = Found::of(&engine);
    engine.close().map_err(|error| error.to_string())?;
    Ok(found)
}

impl CrashChecker {
    /// Checks crash images of the disk as it is before an I/O call.
    fn check_images(&self, io: &SimIo, seed: u64, steps: Range) {
        let _processor = one_processor();
        let images = io.crash_images(seed, IMAGES_PER_CALL);
        let steps = Range { to: self.issued.load(Ordering::SeqCst), ..steps };
        for (number, image) in images.iter().enumerate() {
            let count = self.images.fetch_add(1, Ordering::Relaxed);
            let outcome = if count.is_multiple_of(THOROUGH_ONE_IN) {
                self.examine(image, seed, steps)
            } else {
                self.check(image, steps)
            };
            if let Err(reason) = outcome {
                self.failures.lock().push(format!("call seed {seed}, image {number}: {reason}"));
            }
        }
    }

    /// The image opens, and shows the state after `steps` steps.
    fn check(&self, image: &SimIo, steps: Range) -> Result<(), String> {
        self.expect_prefix(self.digest_of(image)?, steps)
    }

    /// The digest of an image's state.
    fn digest_of(&self, image: &SimIo) -> Result<u64, String> {
        let shards = self.next_shards();
        let found = self.known.get_or_open(image, shards, || read(image, shards))?;
        Ok(self.count(found))
    }

    fn next_shards(&self) -> u16 {
        let is_other = self.opened.fetch_add(1, Ordering::Relaxed).is_multiple_of(5);
        self.shards.load(Ordering::SeqCst) + u16::from(is_other)
    }

    /// Counts how an image was recovered, and returns its digest.
    fn count(&self, found: Found) -> u64 {
        self.by_checkpoint.fetch_add(u64::from(found.is_by_checkpoint), Ordering::Relaxed);
        found.digest
    }

    fn expect_prefix(&self, digest: u64, steps: Range) -> Result<(), String> {
        let history = self.history.lock();
        if history[steps.from..=steps.to].contains(&digest) {
            return Ok(());
        }
        let found = history.iter().position(|known| *known == digest);
        Err(format!("steps {steps:?} were allowed, the state is that after {found:?}"))
    }

    /// [`CrashChecker::check`], then power cuts while the image is opened and first written to.
    fn examine(&self, image: &SimIo, seed: u64, steps: Range) -> Result<(), String> {
        let nested: Arc<Mutex<Vec<(usize, SimIo)>>> = Arc::default();
        let acked = Arc::new(AtomicUsize::new(0));
        let (push, known) = (Arc::clone(&nested), Arc::clone(&acked));
        image.on_call(Box::new(move |io, number| {
            let images = io.crash_images(seed ^ number, 4);
            let acked = known.load(Ordering::SeqCst);
            push.lock().extend(images.into_iter().map(|image| (acked, image)));
        }));
        let engine = reopen(image, self.next_shards())?;
        self.expect_prefix(self.count(Found::of(&engine)), steps)?;
        let mut model = Model::read(&engine);
        let mut digests = vec![model.digest()];
        let mut rng = Rng(seed);
        for number in 0..4 {
            let step = random_step(&mut rng, 1 << 40 | number);
            model.apply(&step);
            digests.push(model.digest());
            let lsn = execute(&engine, &step).map_err(|error| error.to_string())?;
            if !wait(&engine, lsn.max(engine.written())) {
                return Err("a write after recovery was not acknowledged".into());
            }
            acked.store(digests.len() - 1, Ordering::SeqCst);
        }
        engine.close().map_err(|error| error.to_string())?;
        image.on_call(Box::new(|_, _| {}));
        let last = digests.len() - 1;
        let after = std::mem::take(&mut *nested.lock());
        self.nested_images.fetch_add(after.len() as u64, Ordering::Relaxed);
        let crashed = after.iter().map(|(acked, image)| (*acked, self.digest_of(image)));
        let closed = || (last, read(image, self.next_shards()).map(|found| self.count(found)));
        for (acked, digest) in crashed.chain(std::iter::once_with(closed)) {
            let digest = digest.map_err(|reason| format!("second crash: {reason}"))?;
            if !digests[acked..].contains(&digest) {
                let found = digests.iter().position(|known| *known == digest);
                return Err(format!("second crash: {acked} acknowledged, {found:?} found"));
            }
        }
        Ok(())
    }
}

/// Requests a checkpoint and waits for it.
fn checkpoint(engine: &Engine) {
    let (sender, receiver) = std::sync::mpsc::channel();
    engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the checkpoint").expect("a checkpoint");
}

/// The range of step counts that a recovered state may reflect.
#[derive(Clone, Copy, Debug)]
struct Range {
    from: usize,
    to: usize,
}

/// The workload's settings, changed at each reopening.
fn settings(watch: &CrashChecker, io: &SimIo, rng: &mut Rng, durability: Durability) -> Options {
    let mut options =
        if rng.one_in(2) { options(Arc::new(io.clone())) } else { quiet(Arc::new(io.clone())) };
    if rng.one_in(4) {
        watch.shards.store(1 + rng.below(4) as u16, Ordering::SeqCst);
    }
    options.shards = watch.shards.load(Ordering::SeqCst);
    // Any log that is longer than this and twice the index makes a checkpoint due.
    options.checkpoint_bytes = rng.below(200_000);
    options.durability = durability;
    options
}

/// Runs `steps` random commands, with crash images before every I/O call.
fn run(seed: u64, steps: u64, durability: Durability) -> Arc<CrashChecker> {
    let watch = Arc::new(CrashChecker { shards: AtomicU16::new(2), ..CrashChecker::default() });
    let mut model = Model::default();
    watch.history.lock().push(model.digest());
    let io = SimIo::new();
    let hook = Arc::clone(&watch);
    io.on_call(Box::new(move |io, number| {
        let from = hook.acked.load(Ordering::SeqCst);
        hook.check_images(io, seed << 32 | number, Range { from, to: from });
    }));
    let mut rng = Rng(seed);
    let mut engine = Engine::open(settings(&watch, &io, &mut rng, durability)).expect("open");
    let mut highest = 0;
    for number in 0..steps {
        let step = random_step(&mut rng, seed << 20 | number);
        model.apply(&step);
        watch.history.lock().push(model.digest());
        watch.issued.fetch_add(1, Ordering::SeqCst);
        let lsn = execute(&engine, &step).expect("write");
        highest = highest.max(lsn);
        let acknowledge = rng.one_in(3);
        if acknowledge {
            let lsn = if durability == Durability::Quorum { highest } else { engine.written() };
            assert!(wait(&engine, lsn), "seed {seed}");
        }
        if rng.one_in(12) {
            checkpoint(&engine);
        }
        let close = rng.one_in(20);
        if close {
            engine.close().expect("close");
            (engine, highest) =
                (Engine::open(settings(&watch, &io, &mut rng, durability)).expect("reopen"), 0);
        }
        if acknowledge || close {
            watch.acked.store(number as usize + 1, Ordering::SeqCst);
        }
        let failures = watch.failures.lock();
        assert!(failures.is_empty(), "seed {seed}, step {number}: {}", failures.join("\n"));
    }
    engine.close().expect("close");
    watch.acked.store(steps as usize, Ordering::SeqCst);
    watch.check_images(&io, seed, Range { from: steps as usize, to: 0 });
    let failures = watch.failures.lock();
    assert!(failures.is_empty(), "seed {seed}: {}", failures.join("\n"));
    drop(failures);
    watch
}

fn run_seeds(name: &str, count: u64, durability: Durability) {
    let (mut images, mut nested, mut by_checkpoint) = (0, 0, 0);
    let seeds = first_seed()..first_seed() + rounds(count);
    for seed in seeds.clone() {
        let watch = run(seed, 60, durability);
        images += watch.images.load(Ordering::Relaxed);
        nested += watch.nested_images.load(Ordering::Relaxed);
        by_checkpoint += watch.by_checkpoint.load(Ordering::Relaxed);
    }
    println!("{name}: seeds {seeds:?}, {images} images, {nested} of a second crash");
    println!("{name}: {by_checkpoint} opened by a checkpoint");
    assert!(by_checkpoint > images / 10, "checkpoints are hardly used");
}

#[test]
fn acknowledged_writes_survive_a_crash_at_every_call() {
    run_seeds("quorum", 2, Durability::Quorum);
}

#[test]
fn in_async_mode_a_crash_leaves_a_prefix() {
    run_seeds("async", 1, Durability::Async { interval: Duration::from_millis(2) });
}
