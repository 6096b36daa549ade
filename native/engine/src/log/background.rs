//! Files for background work, which yield the disk to commits.
//!
//! A disk serves requests in the order of their arrival, so a commit waits for all bytes that are
//! ahead of it. While commits share the disk with it, background work therefore goes in steps that
//! take about as long as a commit or two, at a [rate](super::device) that all of it shares.

use std::io::{ErrorKind, Result};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_io::{Descriptors, File, Io, Mapping};
use ferric_runtime::{thread, time};

use super::remote_file::RemoteFile;
use super::settings::Durability;
use super::{DiskWork, Log};
use crate::format::record::frame::BLOCK;

/// The most that common volumes count as one operation. It takes 2 ms of their bandwidth.
const STEP_BYTES: usize = 256 << 10;
/// Discarding this much takes a disk about as long as writing a step. Without commits, steps are
/// only short enough for the several syncs of an election.
const DELETION_STEP_BYTES: u64 = 1 << 20;
const IDLE_DELETION_STEP_BYTES: u64 = 16 << 20;
/// Steps grow until this many in a second keep up with the log, and this many end the deletion.
const DELETION_STEPS_PER_SECOND: u64 = 32;
const MAX_DELETION_STEPS: u64 = 4096;
/// A file system with a journal discards later, so the duration of a step says nothing there.
const MIN_DELETION_PAUSE: Duration = Duration::from_millis(1);
/// The threads for cold reads close the files of dead segments within this time.
const READERS_TIMEOUT: Duration = Duration::from_millis(300);

/// Gives work outside the engine the pace of its background work. It does not keep the store open,
/// and the default never waits.
#[derive(Clone, Default)]
pub struct Pacer {
    log: Weak<Log>,
    is_urgent: bool,
}

impl Pacer {
    pub(crate) fn new(log: &Arc<Log>) -> Pacer {
        Pacer { log: Arc::downgrade(log), is_urgent: false }
    }

    /// The pace of work that has to catch up with the log, however busy the disk is.
    #[must_use]
    pub fn urgent(self) -> Pacer {
        Pacer { is_urgent: true, ..self }
    }

    /// The same file, whose reads and writes yield to commits.
    pub fn file(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        match self.log.upgrade() {
            Some(log) => log.paced(file, DiskWork::Copy, self.is_urgent),
            None => file,
        }
    }

    /// Writes a step of `bytes` to a file that is not the engine's, and returns its length. `sync`
    /// is called if commits are going on, so that the bytes do not gather in the page cache.
    ///
    /// # Errors
    /// Those of `write` and `sync`.
    pub fn write_step(
        &self,
        bytes: &[u8],
        write: impl FnOnce(&[u8]) -> Result<usize>,
        sync: impl FnOnce() -> Result<()>,
    ) -> Result<usize> {
        let Some(log) = self.log.upgrade().filter(|log| log.is_contended()) else {
            return write(bytes);
        };
        let step = log.next_step(bytes.len(), self.is_urgent);
        let _operation = log.slow_commits.begin(DiskWork::Copy);
        write(&bytes[..step]).and_then(|written| sync().map(|()| written))
    }

    /// Waits until the next step may begin, and returns how many of `bytes` it may transfer.
    pub fn next_step(&self, bytes: usize) -> usize {
        self.log.upgrade().map_or(bytes, |log| log.next_step(bytes, self.is_urgent))
    }
}

struct Paced {
    log: Arc<Log>,
    file: Arc<dyn File>,
    work: DiskWork,
    /// The work has to catch up with the log, or something waits for it.
    is_urgent: bool,
    /// The sealed segment whose frames are read from memory while they are there.
    segment: Option<u64>,
}

impl Log {
    fn is_contended(&self) -> bool {
        self.device.is_contended(self.durability == Durability::Quorum)
    }

    /// Whether writers wait for space, or the store for its end, so that nothing may pause.
    fn is_in_a_hurry(&self) -> bool {
        self.admission.is_tight() || self.is_stopping()
    }

    fn next_step(&self, bytes: usize, is_urgent: bool) -> usize {
        if !self.is_contended() {
            return bytes;
        }
        let step = bytes.min(STEP_BYTES);
        let pause = self.device.pace(step as u64, is_urgent);
        if !self.is_in_a_hurry() {
            thread::sleep(pause);
        }
        step
    }

    /// The same file for background work.
    pub(crate) fn paced(
        self: &Arc<Log>,
        file: Arc<dyn File>,
        work: DiskWork,
        is_urgent: bool,
    ) -> Arc<dyn File> {
        Arc::new(Paced { log: Arc::clone(self), file, work, is_urgent, segment: None })
    }

    /// Removes those of these files that exist, and leaves the disk to commits half of the time.
    pub(crate) fn remove_paced(&self, io: &dyn Io, paths: &[PathBuf]) -> Result<()> {
        let _operation = paths.first().map(|_| self.slow_commits.begin(DiskWork::Deletion));
        let waits = self.is_contended() && !self.is_in_a_hurry();
        let deadline = time::now() + if waits { READERS_TIMEOUT } else { Duration::ZERO };
        let remove = |path: &Path| {
            let (mut began, mut min_step) = (time::now(), 0);
            io.remove_in_steps(path, deadline, &mut |left| {
                if self.is_in_a_hurry() {
                    return left;
                }
                min_step = min_step.max(left * paths.len() as u64 / MAX_DELETION_STEPS);
                let (step, min_pause) = match self.is_contended() {
                    true => (DELETION_STEP_BYTES, MIN_DELETION_PAUSE),
                    false => (IDLE_DELETION_STEP_BYTES, Duration::ZERO),
                };
                thread::sleep(time::since(began).max(min_pause));
                began = time::now();
                step.max(min_step).max(self.device.log_rate() / DELETION_STEPS_PER_SECOND)
            })
        };
        paths.iter().try_for_each(|path| match remove(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        })
    }

    /// [`Log::paced`] for compacting a sealed segment, which needs no disk if it is in memory.
    pub(crate) fn paced_segment(
        self: &Arc<Log>,
        (number, file): (u64, Arc<dyn File>),
        is_urgent: bool,
    ) -> Arc<dyn File> {
        if RemoteFile::of(&*file).is_some() {
            return file;
        }
        let work = DiskWork::Compaction;
        Arc::new(Paced { log: Arc::clone(self), file, work, is_urgent, segment: Some(number) })
    }
}

impl Paced {
    /// Transfers `len` bytes, in as many parts as the disk needs now.
    fn in_steps(&self, len: usize, mut step: impl FnMut(Range<usize>) -> Result<()>) -> Result<()> {
        let mut done = 0;
        loop {
            let end = done + self.log.next_step(len - done, self.is_urgent);
            let operation = self.log.slow_commits.begin(self.work);
            step(done..end)?;
            drop(operation);
            thread::give_way(end - done);
            if end == len {
                return Ok(());
            }
            done = end;
        }
    }

    fn read_from_memory(&self, buf: &mut [u8], offset: u64) -> Option<()> {
        let (segments, number) = (&self.log.segments, self.segment?);
        let frames_end = segments.state(number)?.summary?.end - segments.start(number);
        let guard = crossbeam_epoch::pin();
        let memory = segments.whole_memory(number, &guard).filter(|_| offset >= BLOCK)?;
        // A mapping cannot report a bad sector as an error, and its file is cached anyway.
        if memory.mapped().is_some() {
            return None;
        }
        // SAFETY: the segment is sealed, and no page of it is given back while `guard` lives.
        let frames = unsafe { memory.bytes() }.get(offset as usize..frames_end as usize)?;
        let parts = frames.get(..buf.len())?.chunks(STEP_BYTES);
        for (to, from) in buf.chunks_mut(STEP_BYTES).zip(parts) {
            to.copy_from_slice(from);
            thread::give_way(from.len());
        }
        Some(())
    }
}

impl File for Paced {
    fn len(&self) -> Result<u64> {
        self.file.len()
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        if self.read_from_memory(buf, offset).is_some() {
            return Ok(());
        }
        self.in_steps(buf.len(), |part| {
            self.file.read_exact_at(&mut buf[part.clone()], offset + part.start as u64)
        })
    }

    fn read_uncached(&self, buf: &mut [u8], offset: u64) -> Result<()> {
        self.in_steps(buf.len(), |part| {
            self.file.read_uncached(&mut buf[part.clone()], offset + part.start as u64)
        })
    }

    fn write_all_at(&self, buf: &[u8], offset: u64) -> Result<()> {
        // Bytes that gather in the page cache would reach the disk all at once.
        match self.log.is_contended() {
            true => self.write_durable(buf, offset),
            false => self.file.write_all_at(buf, offset),
        }
    }

    fn write_durable(&self, buf: &[u8], offset: u64) -> Result<()> {
        self.in_steps(buf.len(), |part| {
            self.file.write_durable(&buf[part.clone()], offset + part.start as u64)
        })
    }

    fn sync_data(&self) -> Result<()> {
        let _operation = self.log.slow_commits.begin(self.work);
        self.file.sync_data()
    }

    fn fill_zero(&self, len: u64) -> Result<()> {
        self.file.fill_zero(len)
    }

    fn allocate(&self, len: u64) -> Result<()> {
        self.file.allocate(len)
    }

    fn map(&self, len: u64) -> Result<Mapping> {
        self.file.map(len)
    }

    fn descriptors(&self) -> Option<Descriptors<'_>> {
        self.file.descriptors()
    }
}
