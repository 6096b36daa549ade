//! Files for background work, which yield the disk to commits.
//!
//! A volume serves requests in the order of their arrival, so a commit waits for all bytes that are
//! ahead of it. While commits share a slow disk with it, background work therefore goes in small
//! steps, at a [rate](super::device) that all of it shares.

use std::io::Result;
use std::ops::Range;
use std::sync::{Arc, Weak};

use ferric_io::{Descriptors, File, Mapping};
use ferric_runtime::thread;

use super::Log;
use super::remote_file::RemoteFile;
use crate::format::record::frame::BLOCK;

/// The most that common volumes count as one operation. It takes 2 ms of their bandwidth.
const STEP_BYTES: usize = 256 << 10;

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
            Some(log) => log.paced(file, self.is_urgent),
            None => file,
        }
    }

    /// Waits until the next step may begin, and returns how many of `bytes` it may transfer.
    pub fn next_step(&self, bytes: usize) -> usize {
        self.log.upgrade().map_or(bytes, |log| log.next_step(bytes, self.is_urgent))
    }
}

struct Paced {
    log: Arc<Log>,
    file: Arc<dyn File>,
    /// The work has to catch up with the log, or something waits for it.
    is_urgent: bool,
    /// The sealed segment whose frames are read from memory while they are there.
    segment: Option<u64>,
}

impl Log {
    fn next_step(&self, bytes: usize, is_urgent: bool) -> usize {
        if !self.device.is_contended() {
            return bytes;
        }
        let step = bytes.min(STEP_BYTES);
        let pause = self.device.pace(step as u64, is_urgent);
        if !self.admission.is_tight() && !self.is_stopping() {
            thread::sleep(pause);
        }
        step
    }

    /// The same file for background work.
    pub(crate) fn paced(self: &Arc<Log>, file: Arc<dyn File>, is_urgent: bool) -> Arc<dyn File> {
        Arc::new(Paced { log: Arc::clone(self), file, is_urgent, segment: None })
    }

    /// [`Log::paced`] for reading a sealed segment, which needs no disk if it is in memory.
    pub(crate) fn paced_segment(
        self: &Arc<Log>,
        (number, file): (u64, Arc<dyn File>),
        is_urgent: bool,
    ) -> Arc<dyn File> {
        if RemoteFile::of(&*file).is_some() {
            return file;
        }
        Arc::new(Paced { log: Arc::clone(self), file, is_urgent, segment: Some(number) })
    }
}

impl Paced {
    /// Transfers `len` bytes, in as many parts as the disk needs now.
    fn in_steps(&self, len: usize, mut step: impl FnMut(Range<usize>) -> Result<()>) -> Result<()> {
        let mut done = 0;
        loop {
            let end = done + self.log.next_step(len - done, self.is_urgent);
            step(done..end)?;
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
        buf.copy_from_slice(frames.get(..buf.len())?);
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
        match self.log.device.is_contended() {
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
