//! The real engine on a simulated disk, with its background threads on the world's clock.

mod clients;
mod clock;
mod corruption;
mod regressions;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use fastrand::Rng;
use ferric_cluster::Event;
use ferric_cluster::machine::PublishedState;
use ferric_consensus::Frame;
use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, is_unreadable};
use ferric_engine::replica::{FrameInfo, Identity, LogEnd, ReceiveError, Replication};
use ferric_engine::{Clock, Format, OpenError, Options, Tuning, Verifier, VerifyError};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;
use ferric_test_support::TIMEOUT;

pub use self::clock::{MAX_CLOCK_ERROR_MS, WallClock};
pub use self::corruption::Flip;
use crate::broken::Broken;
use crate::checks::{Outcome, Write};
use crate::common::watch::with_lists;
use crate::common::{NOW, options, quiet};
use crate::disk::{DIR, Disk, FaultPlan, Image, read_files};
use crate::model::CORRUPT;
use crate::store::Engine;
use crate::world::MAX_KEYS;

pub const SEGMENT_SHIFT: u32 = 16;
const SEGMENT_PREFIX: &str = "segment-";
const CHECKPOINT_PREFIX: &str = "checkpoint-";

/// The background work of real stores and the faults that they have met, summed over runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineCounts {
    /// This and the next two count only work that nothing has requested.
    pub compactions: u64,
    pub checkpoints: u64,
    pub scrubbed_bytes: u64,
    pub expired_keys: u64,
    pub cold_reads: u64,
    pub clock_steps: u64,
    /// Writes and frames that were delayed or refused for lack of space.
    pub space_shortages: u64,
    /// Stores that reported corruption, were repaired by their scrub, or did not open.
    pub corrupt_stores: u64,
}

impl EngineCounts {
    /// The names of the events that have not happened.
    pub fn zeros(&self) -> Vec<&'static str> {
        let counts = [
            ("compactions", self.compactions),
            ("checkpoints", self.checkpoints),
            ("scrubs", self.scrubbed_bytes),
            ("expired keys", self.expired_keys),
            ("cold reads", self.cold_reads),
            ("clock steps", self.clock_steps),
            ("space shortages", self.space_shortages),
            ("corrupt stores", self.corrupt_stores),
        ];
        counts.into_iter().filter(|(_, count)| *count == 0).map(|(name, _)| name).collect()
    }
}

/// The parts of a node and of the world that a real store uses.
pub struct Context<'a> {
    pub disk: &'a Disk,
    pub clock: &'a Arc<WallClock>,
    pub published: &'a Arc<PublishedState>,
    pub counts: &'a Rc<RefCell<EngineCounts>>,
    pub broken: Option<Broken>,
}

/// Collects the engine's events until the power is cut.
struct Listener {
    fault_plan: Arc<Mutex<FaultPlan>>,
    events: Mutex<VecDeque<Event>>,
    /// A frame has been sealed, and its write has not completed.
    is_writing: AtomicBool,
    published: Arc<PublishedState>,
    broken: Option<Broken>,
}

impl Listener {
    fn push(&self, event: Event) {
        let fault_plan = self.fault_plan.lock();
        if !fault_plan.is_off() {
            self.events.lock().push_back(event);
        }
    }
}

impl Replication for Listener {
    fn sealed(&self, frame: FrameInfo) {
        self.is_writing.store(true, Ordering::Release);
        self.push(Event::Sealed(frame));
        if self.broken == Some(Broken::LeaderAcknowledgesBeforeSync) {
            self.push(Event::Written(frame.number, frame.term));
        }
    }

    fn written(&self, number: u64, term: u32) {
        self.push(Event::Written(number, term));
        self.is_writing.store(false, Ordering::Release);
    }

    fn format(&self) -> Format {
        self.published.format()
    }

    fn barrier_wanted(&self) {
        self.push(Event::BarrierWanted);
    }
}

pub struct Real {
    engine: Arc<ferric_engine::Engine>,
    io: SimIo,
    dir: PathBuf,
    listener: Arc<Listener>,
    clock: Arc<WallClock>,
    /// Taken when the store is closed.
    counts: Option<Rc<RefCell<EngineCounts>>>,
    /// Whether compactions and checkpoints are also requested, as by an operator.
    takes_requests: bool,
    compaction: Option<Receiver<Outcome>>,
    /// The ticket of the scrub that follows the last fault.
    final_scrub: Option<u64>,
    backups: Rc<RefCell<Vec<(PathBuf, Image)>>>,
    broken: Option<Broken>,
    ended_barriers: Arc<Mutex<Vec<(u64, bool)>>>,
}

impl Real {
    pub fn open(
        Context { disk, clock, published, counts, broken }: Context<'_>,
        dir: &Path,
        (identity, shards): (Identity, u16),
        last_frame: Option<u64>,
        rng: &mut Rng,
    ) -> Outcome<Real> {
        let listener = Arc::new(Listener {
            fault_plan: Arc::clone(&disk.fault_plan),
            events: Mutex::default(),
            is_writing: AtomicBool::new(false),
            published: Arc::clone(published),
            broken,
        });
        // The intervals and sizes are scaled down, so that a run of seconds reaches them.
        let options = Options {
            dir: dir.to_owned(),
            replication: Some(Arc::clone(&listener) as _),
            identity: Some(identity),
            last_frame,
            shards,
            threads: [1, 6][rng.usize(..2)],
            tuning: Tuning { min_records_per_thread: 1, ..Tuning::default() },
            clock: Arc::clone(clock) as _,
            max_memory: [u64::MAX, 256 << 10][rng.usize(..2)],
            checkpoint_bytes: [128 << 10, 1 << 20][rng.usize(..2)],
            checkpoint_interval: Duration::from_secs(rng.u64(1..8)),
            scrub_interval: Duration::from_secs(rng.u64(2..10)),
            ..with_lists(options(Arc::new(disk.io.clone())))
        };
        let engine = ferric_engine::Engine::open(options).map_err(|error| {
            log::debug!("the store does not open: {error}");
            counts.borrow_mut().corrupt_stores += u64::from(is_corruption(&error));
            if is_corruption(&error) { CORRUPT.into() } else { error.to_string() }
        })?;
        Ok(Real {
            engine,
            io: disk.io.clone(),
            dir: dir.to_owned(),
            listener,
            clock: Arc::clone(clock),
            counts: Some(Rc::clone(counts)),
            takes_requests: rng.bool(),
            compaction: None,
            final_scrub: None,
            backups: Rc::clone(&disk.backups),
            broken,
            ended_barriers: Arc::default(),
        })
    }

    /// The files of a backup, verified as `snapshots/source.rs` does before it sends them.
    fn read_verified(&self, backup: &Path, position: u64) -> Result<Image, VerifyError> {
        let report = |error: &VerifyError| {
            if let VerifyError::Corrupt(corruption) = error {
                self.engine.report_corruption(corruption.clone());
            }
        };
        // A copy, because the many reads would only switch threads.
        let io = self.io.snapshot();
        let mut files = read_files(&io, backup);
        let verifier = Verifier::open(Arc::new(io), backup, position).inspect_err(report)?;
        for (name, bytes) in &mut files {
            let is_checkpoint = name.to_string_lossy().starts_with(CHECKPOINT_PREFIX);
            match verifier.verify(&backup.join(name)).inspect_err(report) {
                Err(VerifyError::Corrupt(_)) if is_checkpoint => bytes.clear(),
                len => bytes.truncate(len? as usize),
            }
        }
        Ok(Image { files, ..Image::default() })
    }

    fn add_counts(&self, counts: &mut EngineCounts) {
        let stats = self.engine.stats();
        if !self.takes_requests {
            counts.compactions += stats.merges;
            counts.checkpoints += stats.checkpoints;
        }
        if self.final_scrub.is_none() {
            counts.scrubbed_bytes += stats.scrub.bytes;
        }
        counts.expired_keys += stats.expired;
        counts.cold_reads += stats.fetched;
        counts.clock_steps += stats.clock_steps;
        counts.space_shortages += stats.disk_delayed_writes + stats.disk_refused_writes;
        counts.corrupt_stores += u64::from(stats.corrupt_files + stats.scrub.rewritten > 0);
    }

    fn link_last_segment(&self, backup: &Path) {
        let files = self.io.list(backup).unwrap_or_default();
        if let Some(last) = files.iter().filter(|path| is_segment(path)).max() {
            let original = self.dir.join(last.file_name().unwrap());
            let _ = self.io.remove(last).and_then(|()| self.io.hard_link(&original, last));
        }
    }
}

impl Engine for Real {
    fn log_end(&self) -> LogEnd {
        self.engine.log_end()
    }

    fn next_event(&mut self) -> Option<Event> {
        self.listener.events.lock().pop_front()
    }

    fn receive(&mut self, frames: &[u8]) -> Outcome<usize> {
        match self.engine.receive(frames) {
            Ok(()) => Ok(frames.len()),
            Err(ReceiveError::Full { taken }) => Ok(taken),
            Err(ReceiveError::Damaged(_)) => Err(CORRUPT.into()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn lead(&mut self, term: u32) -> Outcome {
        self.engine.lead(term).map_err(|error| error.to_string())
    }

    fn force_frame(&mut self) {
        self.engine.force_frame();
        self.engine.sync();
    }

    fn flush(&mut self) -> bool {
        self.engine.sync();
        // That call does nothing while the engine's own thread is writing.
        if !self.engine.follows() && self.engine.undurable() > 0 {
            self.engine.sync_soon();
        }
        self.listener.is_writing.load(Ordering::Acquire) && self.failure().is_none()
    }

    fn commit(&mut self, number: u64) {
        self.engine.commit(number);
    }

    fn abandon(&mut self, reason: &str) {
        self.engine.abandon(reason);
    }

    fn failure(&self) -> Option<String> {
        self.engine.failure()
    }

    fn corruption(&self) -> Option<String> {
        self.engine.corruption().first().map(ToString::to_string)
    }

    fn is_full(&self) -> bool {
        self.engine.paused().is_some()
    }

    fn is_verified(&mut self) -> bool {
        let ticket = *self.final_scrub.get_or_insert_with(|| self.engine.scrub_now());
        self.engine.scrub_status().finished >= ticket && self.corruption().is_none()
    }

    fn keepable_log(&self) -> u64 {
        self.engine.keepable_log()
    }

    fn read_from(&self) -> u64 {
        self.engine.read_from()
    }

    fn keep_from(&mut self, address: u64) {
        self.engine.keep_from(address);
    }

    fn read_frame(&self, frame: &Frame) -> Option<Vec<u8>> {
        let Frame { id, address, len } = *frame;
        let at = FrameInfo { number: id.number, term: id.term as u32, address, len };
        self.engine.read_frame(&at).ok()
    }

    fn write(&mut self, write: Write) -> Option<u64> {
        clients::execute(&self.engine, write, self.clock.now_ms()).ok()
    }

    fn read(&self, key: u64) -> Option<(u64, u64)> {
        let (ids, position) = clients::journal(&self.engine, key).ok()?;
        Some((ids.last().copied().unwrap_or(0), position))
    }

    fn read_all(&self) -> Option<(Vec<u64>, bool)> {
        clients::newest_of_all(&self.engine, MAX_KEYS).ok()
    }

    fn scan(&self, cursor: u64) -> Option<(Vec<u64>, u64)> {
        clients::scan(&self.engine, cursor).ok()
    }

    fn request_barrier(&mut self, id: u64) -> bool {
        let ended = Arc::clone(&self.ended_barriers);
        self.engine.read_barrier(Some(Box::new(move |it| ended.lock().push((id, it.is_ok())))))
    }

    fn take_barrier(&mut self) -> Option<u64> {
        self.engine.take_barrier()
    }

    fn grant_barrier(&mut self, number: u64) {
        self.engine.grant_barrier(number);
    }

    fn refuse_barrier(&mut self, round: u64) {
        self.engine.refuse_barrier(round);
    }

    fn take_ended_barriers(&mut self) -> Vec<(u64, bool)> {
        std::mem::take(&mut self.ended_barriers.lock())
    }

    fn end_of(&self, frame: &FrameInfo) -> u64 {
        // A command that flushes depends on the whole open frame, with its padding.
        (frame.address + frame.len).next_multiple_of(4096)
    }

    fn written_position(&self) -> u64 {
        self.engine.written()
    }

    fn is_committed(&self, position: u64) -> bool {
        self.engine.is_durable(position)
    }

    fn compact(&mut self, rng: &mut Rng) -> Outcome {
        if self.failure().is_some() {
            return Ok(());
        }
        if rng.u8(..4) == 0 && self.engine.durable() > 0 {
            return self.backup().map(drop).map_err(|error| format!("failed backup: {error}"));
        }
        let outcome = match self.compaction.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return Ok(()),
            Some(outcome) => outcome.unwrap_or_else(|_| Err("it has ended".into())),
            None => Ok(()),
        };
        self.compaction = self.takes_requests.then(|| {
            let (sender, done) = channel();
            let report = Box::new(move |outcome| drop(sender.send(outcome)));
            if rng.bool() {
                self.engine.compact_now(report)
            } else {
                self.engine.checkpoint(report)
            }
            done
        });
        outcome.map_err(|error| format!("failed compaction: {error}"))
    }

    fn backup(&mut self) -> Outcome<Image> {
        let path = Path::new(DIR).join(format!("backup-{}", self.backups.borrow().len()));
        let (sender, done) = channel();
        self.engine.backup_committed(&path, Box::new(move |outcome| drop(sender.send(outcome))));
        let outcome = recv_timeout(&done, TIMEOUT).expect("a backup waits for no other node");
        let image = outcome.and_then(|summary| {
            self.read_verified(&path, summary.position).map_err(|error| error.to_string())
        });
        if self.broken == Some(Broken::BackupLinksTheLastSegment) {
            self.link_last_segment(&path);
        }
        let kept = image.clone().ok().filter(|_| !self.listener.fault_plan.lock().is_off());
        self.backups.borrow_mut().push((path, kept.unwrap_or_default()));
        image
    }

    fn writes(&self) -> Outcome<Vec<u64>> {
        clients::commands(&self.engine, MAX_KEYS, &self.clock)
    }

    fn close(&mut self, _: &mut Rng) {
        if let Some(counts) = self.counts.take() {
            self.add_counts(&mut counts.borrow_mut());
        }
        self.engine.sync();
        // Closing would wait for the other nodes, which do not run meanwhile.
        if self.engine.undurable() > 0 {
            self.engine.abandon("the store is closed");
        }
        let _ = self.engine.close();
        self.engine.abandon("the store is closed");
    }
}

/// Leaves the store of a single server in the data directory.
pub fn write_seed(io: &SimIo, writes: impl Iterator<Item = Write>) {
    let options = Options { dir: DIR.into(), ..with_lists(quiet(Arc::new(io.clone()))) };
    let engine = ferric_engine::Engine::open(options).expect("an empty disk");
    for write in writes {
        clients::execute(&engine, write, NOW).expect("it has space");
    }
    engine.close().expect("it has space");
}

/// Whether `Node::open_failed` would report this error to the node.
fn is_corruption(error: &OpenError) -> bool {
    match error {
        OpenError::Io { action, source, .. } => *action == "read" && is_unreadable(source),
        error => matches!(error, OpenError::Corrupt { .. }),
    }
}

fn is_segment(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(SEGMENT_PREFIX))
}

/// Backups share inodes with their store, so a frame written to a shared file would show in a
/// backup. The index that may be appended after a segment's frames is ignored.
pub fn check_backups(disk: &Disk) -> Outcome {
    let frames = |bytes: &[u8]| bytes[..bytes.len().min(1 << SEGMENT_SHIFT)].to_vec();
    for (dir, image) in disk.backups.borrow().iter().filter(|(_, it)| !it.files.is_empty()) {
        for (name, now) in read_files(&disk.io, dir).iter().filter(|(name, _)| is_segment(name)) {
            let before = image.files.iter().find(|(other, _)| other == name);
            if before.is_some_and(|(_, before)| frames(before) != frames(now)) {
                return Err(format!("shared inode: {} has changed", dir.join(name).display()));
            }
        }
    }
    Ok(())
}
