//! Checks the crash images of a workload on lists against its history.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, Options};
use ferric_runtime::sync::Mutex;
use ferric_test_support::Receive;

use super::chains::Lists as Model;
use super::images::OpenedImages;
use super::list::Lists;
use super::{one_processor, quiet};

/// Images taken per I/O call; one in `THOROUGH_ONE_IN` is also compacted and reopened. The two are
/// coprime, because the kinds of images come in a fixed order and each must be covered.
const IMAGES_PER_CALL: usize = 2;
const THOROUGH_ONE_IN: u64 = 11;
/// A memory budget that fits the log and almost no objects.
pub const SMALL_BUDGET: u64 = (4 << 20) + (128 << 10);

pub fn with_lists(options: Options) -> Options {
    Options { codec: Arc::new(Lists), ..options }
}

pub fn open(io: &SimIo, shards: u16) -> Result<Arc<Engine>, String> {
    let options = with_lists(quiet(Arc::new(io.clone())));
    Engine::open(Options { shards, ..options }).map_err(|error| format!("open: {error}"))
}

pub fn checkpoint(engine: &Engine) -> Result<(), String> {
    let (sender, receiver) = channel();
    engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the checkpoint")
}

pub fn merge(engine: &Engine) -> Result<(), String> {
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the compaction")
}

/// State shared between the workload and the I/O hook.
#[derive(Default)]
pub struct CrashChecker {
    /// Digests of the state after 0, 1, 2 … steps.
    history: Mutex<Vec<u64>>,
    /// Steps that are known to be durable.
    pub acked: AtomicUsize,
    pub images: AtomicU64,
    /// Bases written, and objects brought into memory, by the workload.
    pub base_rewrites: AtomicU64,
    pub loads: AtomicU64,
    /// The digests of the images' states.
    known: OpenedImages<u64>,
    failures: Mutex<Vec<String>>,
}

impl CrashChecker {
    /// Records the state's digest after the step that begins now. The first is the empty store's.
    pub fn begin(&self, digest: u64) {
        self.history.lock().push(digest);
    }

    /// Checks crash images before one in `one_in` of the disk's I/O calls.
    pub fn watch(self: &Arc<CrashChecker>, io: &SimIo, seed: u64, one_in: u64) {
        let watch = Arc::clone(self);
        io.on_call(Box::new(move |io, number| {
            if number.is_multiple_of(one_in) {
                watch.check_images(io, seed << 32 | number);
            }
        }));
    }

    /// Checks crash images of the disk as it is before an I/O call.
    pub fn check_images(&self, io: &SimIo, seed: u64) {
        let _processor = one_processor();
        let from = self.acked.load(Ordering::SeqCst);
        let images = io.crash_images(seed, IMAGES_PER_CALL);
        let to = self.history.lock().len() - 1;
        for (number, image) in images.iter().enumerate() {
            if let Err(reason) = self.check(image, (from, to)) {
                let steps = format!("steps {from} to {to}");
                self.failures.lock().push(format!("seed {seed:#x}, {number}, {steps}: {reason}"));
            }
        }
    }

    /// The image must open with the state after one of the steps in the range, and keep that state
    /// after compaction and after an index rebuild.
    fn check(&self, image: &SimIo, (from, to): (usize, usize)) -> Result<(), String> {
        let count = self.images.fetch_add(1, Ordering::Relaxed);
        // With another number of shards no checkpoint can be used.
        let shards = if count.is_multiple_of(5) { 3 } else { 2 };
        let digest = match count.is_multiple_of(THOROUGH_ONE_IN) {
            true => self.read(image, shards, true)?,
            false => self.known.get_or_open(image, shards, || self.read(image, shards, false))?,
        };
        let history = self.history.lock()[..=to].to_vec();
        if !history[from..].contains(&digest) {
            let found = history.iter().position(|known| *known == digest);
            return Err(format!("the state is that after {found:?}"));
        }
        Ok(())
    }

    /// The digest of an image's state.
    fn read(&self, image: &SimIo, shards: u16, is_thorough: bool) -> Result<u64, String> {
        let engine = open(image, shards)?;
        let digest = Model::read(&engine)?.digest();
        if is_thorough {
            merge(&engine)?;
            self.expect(&engine, digest, "after merging")?;
            engine.close().map_err(|error| error.to_string())?;
            for shards in [2, 4] {
                let again = open(image, shards)?;
                self.expect(&again, digest, "after merging and opening")?;
                again.close().map_err(|error| error.to_string())?;
            }
        }
        engine.close().map_err(|error| error.to_string())?;
        Ok(digest)
    }

    /// Closes the workload's engine.
    pub fn close(&self, engine: &Engine) {
        let stats = engine.stats();
        self.base_rewrites.fetch_add(stats.base_rewrites, Ordering::Relaxed);
        self.loads.fetch_add(stats.objects_loaded, Ordering::Relaxed);
        engine.close().expect("close");
    }

    fn expect(&self, engine: &Engine, digest: u64, when: &str) -> Result<(), String> {
        let found = Model::read(engine)?.digest();
        if found == digest { Ok(()) } else { Err(format!("another state {when}")) }
    }
}

/// Fails if any image failed its check.
pub fn assert_no_failures(watch: &CrashChecker, when: &str) {
    let failures = watch.failures.lock();
    assert!(failures.is_empty(), "{when}: {}", failures.join("\n"));
}
