//! The real engine on a simulated disk. Compaction and backups run on its own threads, so a seed
//! does not always repeat the same run.

mod clients;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use fastrand::Rng;
use ferric_cluster::Event;
use ferric_consensus::Frame;
use ferric_engine::Options;
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::replica::{FrameInfo, Identity, LogEnd, Replication};
use ferric_test_support::{Deadline, TIMEOUT};
use parking_lot::Mutex;

use crate::broken::Broken;
use crate::checks::{Outcome, Write};
use crate::common::quiet;
use crate::common::watch::with_lists;
use crate::disk::{DIR, Disk, FaultPlan, Image, read_files};
use crate::store::Engine;
use crate::world::MAX_KEYS;

pub const SEGMENT_SHIFT: u32 = 16;
const SEGMENT_PREFIX: &str = "segment-";

/// Collects the engine's events until the power is cut.
struct Listener {
    fault_plan: Arc<Mutex<FaultPlan>>,
    events: Mutex<VecDeque<Event>>,
    /// A frame has been sealed, and its write has not completed.
    is_writing: AtomicBool,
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
    }

    fn written(&self, number: u64, term: u32) {
        self.push(Event::Written(number, term));
        self.is_writing.store(false, Ordering::Release);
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
    compaction: Option<Receiver<Outcome>>,
    backups: Rc<RefCell<Vec<(PathBuf, Image)>>>,
    broken: Option<Broken>,
    ended_barriers: Arc<Mutex<Vec<(u64, bool)>>>,
}

impl Real {
    pub fn open(
        disk: &Disk,
        dir: &Path,
        (identity, shards): (Identity, u16),
        last_frame: Option<u64>,
        broken: Option<Broken>,
    ) -> Outcome<Real> {
        let (fault_plan, is_writing) = (Arc::clone(&disk.fault_plan), AtomicBool::new(false));
        let listener = Arc::new(Listener { fault_plan, events: Mutex::default(), is_writing });
        let options = Options {
            dir: dir.to_owned(),
            replication: Some(Arc::clone(&listener) as _),
            identity: Some(identity),
            last_frame,
            shards,
            merge_rate: 0,
            ..with_lists(quiet(Arc::new(disk.io.clone())))
        };
        Ok(Real {
            engine: ferric_engine::Engine::open(options).map_err(|error| error.to_string())?,
            io: disk.io.clone(),
            dir: dir.to_owned(),
            listener,
            compaction: None,
            backups: Rc::clone(&disk.backups),
            broken,
            ended_barriers: Arc::default(),
        })
    }

    /// Waits for one of the engine's threads, unless that may be waiting for a commit.
    fn wait(&self, done: &Receiver<Outcome>) -> Option<Outcome> {
        let deadline = Deadline::start();
        loop {
            deadline.check("the engine's thread has finished");
            match done.recv_timeout(Duration::from_millis(1)) {
                Ok(outcome) => return Some(outcome),
                Err(RecvTimeoutError::Disconnected) => return Some(Err("it has ended".into())),
                Err(_) if !self.is_committed(self.written_position()) => return None,
                Err(_) => {}
            }
        }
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

    fn receive(&mut self, frames: &[u8]) -> Outcome {
        self.engine.receive(frames).map_err(|error| error.to_string())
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
        // The engine's thread repeats a short write in real time, which a run would outpace.
        let deadline = Deadline::start();
        while self.listener.is_writing.load(Ordering::Acquire) && self.failure().is_none() {
            self.engine.sync_soon();
            deadline.check("the frame is written");
            deadline.pause();
        }
        false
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

    fn keep_from(&mut self, address: u64) {
        self.engine.keep_from(address);
    }

    fn read_frame(&self, frame: &Frame) -> Option<Vec<u8>> {
        let Frame { id, address, len } = *frame;
        let at = FrameInfo { number: id.number, term: id.term as u32, address, len };
        self.engine.read_frame(&at).ok()
    }

    fn write(&mut self, write: Write) -> Option<u64> {
        clients::execute(&self.engine, write).ok()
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
        let done = self.compaction.take().unwrap_or_else(|| {
            let (sender, done) = channel();
            let report = Box::new(move |outcome| drop(sender.send(outcome)));
            if rng.bool() {
                self.engine.compact_now(report)
            } else {
                self.engine.checkpoint(report)
            }
            done
        });
        let outcome = self.wait(&done);
        self.compaction = outcome.is_none().then_some(done);
        outcome.unwrap_or(Ok(())).map_err(|error| format!("failed compaction: {error}"))
    }

    fn backup(&mut self) -> Outcome<Image> {
        let path = Path::new(DIR).join(format!("backup-{}", self.backups.borrow().len()));
        let (sender, done) = channel();
        self.engine.backup_committed(&path, Box::new(move |outcome| drop(sender.send(outcome))));
        let outcome = done.recv_timeout(TIMEOUT).map_err(|error| error.to_string())?;
        if self.broken == Some(Broken::BackupLinksTheLastSegment) {
            self.link_last_segment(&path);
        }
        let image =
            outcome.map(|_| Image { files: read_files(&self.io, &path), ..Image::default() });
        let kept = image.clone().ok().filter(|_| !self.listener.fault_plan.lock().is_off());
        self.backups.borrow_mut().push((path, kept.unwrap_or_default()));
        image
    }

    fn writes(&self) -> Outcome<Vec<u64>> {
        clients::commands(&self.engine, MAX_KEYS)
    }

    fn close(&mut self, _: &mut Rng) {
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
        clients::execute(&engine, write).expect("it has space");
    }
    engine.close().expect("it has space");
}

fn is_segment(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(SEGMENT_PREFIX))
}

/// Backups share inodes with their store, so a frame written to a shared file would show in a
/// backup. The index that may be appended after a segment's frames is ignored.
pub fn check_backups(disk: &Disk) -> Outcome {
    let frames = |bytes: &[u8]| bytes[..bytes.len().min(1 << SEGMENT_SHIFT)].to_vec();
    for (dir, image) in disk.backups.borrow().iter() {
        for (name, now) in read_files(&disk.io, dir).iter().filter(|(name, _)| is_segment(name)) {
            let before = image.files.iter().find(|(other, _)| other == name);
            if before.is_some_and(|(_, before)| frames(before) != frames(now)) {
                return Err(format!("shared inode: {} has changed", dir.join(name).display()));
            }
        }
    }
    Ok(())
}
