//! Puts frames on the disk, one write at a time or several, with [zeros](super::zeros) ahead.
//!
//! Overlapping writes land in any order, but finish here in the order of the log. A frame thus
//! never counts as written before all earlier ones do.

use std::collections::VecDeque;
use std::io::{Error, Result};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_io::{File, MAX_QUEUED_WRITES, QueuedWrite, Submission, WriteQueue, is_full};
use ferric_runtime::time;
use memmap2::MmapMut;

use super::zeros::Zeros;
use super::{DiskWork, Files, Log, Memory};
use crate::base::probe::{broken, mark};
use crate::format::record::frame::Frame;

/// No frame begins at this address.
const ZEROS_TAG: u64 = 0;
/// While frames are in flight, new ones are looked for this often within the time of one write.
const POLLS_PER_WRITE: u32 = 10;

/// How a write is made.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// The caller waits for it.
    Blocking(Submission),
    /// It continues in the background, if the file allows that.
    Overlapping,
}

/// Consecutive frames of one segment that are complete in its buffer.
pub(super) struct Run {
    pub file: Arc<dyn File>,
    pub segment: u64,
    /// The address of the first frame, and the header of the last.
    pub start: u64,
    pub last: Frame,
}

struct Flight {
    run: Run,
    began: Instant,
    /// The zeros that were in flight when it began.
    beside: Option<DiskWork>,
    outcome: Option<Result<()>>,
}

/// The bytes of a run, which keep their segment's buffer alive.
struct RunBytes {
    memory: Arc<Memory>,
    range: Range<usize>,
}

impl AsRef<[u8]> for RunBytes {
    fn as_ref(&self) -> &[u8] {
        let Memory::Buffer(buffer) = &*self.memory else { unreachable!("checked by `start`") };
        assert!(self.range.end <= buffer.len(), "frames lie in their segment");
        // SAFETY: the range is in the buffer, which `memory` keeps alive. Its frames are sealed, and
        // their pages are not released before they are durable.
        unsafe { std::slice::from_raw_parts(buffer.base().add(self.range.start), self.range.len()) }
    }
}

/// The first bytes of a mapping that is never written, and so is aligned and takes no memory.
struct ZeroBytes(Arc<MmapMut>, usize);

impl AsRef<[u8]> for ZeroBytes {
    fn as_ref(&self) -> &[u8] {
        &self.0[..self.1]
    }
}

impl Log {
    /// Notes that a run has just become durable.
    fn note_write(&self, Flight { run, began, beside, .. }: &Flight) {
        let bytes = run.last.end() - run.start;
        let took = self.device.note_write(bytes, *began);
        self.slow_commits.note(*began, took, *beside);
        if self.defers_syncs() {
            self.async_share.note_write(bytes, took);
        }
    }
}

pub(crate) struct Writer {
    log: Arc<Log>,
    files: Arc<Files>,
    queue: Option<Box<dyn WriteQueue>>,
    /// In the order of the log. The callers keep them within the device's depth.
    flights: VecDeque<Flight>,
    /// `None` if no zeros are written.
    zeros: Option<(Zeros, Arc<MmapMut>)>,
    /// Where the queued zeros begin, and the error of earlier ones that has yet to be reported.
    zeros_from: Option<u64>,
    zeros_error: Option<Error>,
}

impl Writer {
    pub(crate) fn new(log: Arc<Log>, files: Arc<Files>, writes_zeros: bool) -> Writer {
        // Where blocks are never overwritten in place, zeros speed up nothing.
        let is_useful = || !files.io.volume(&files.dir).is_ok_and(|volume| volume.copy_on_write);
        let map = || MmapMut::map_anon(files.tuning.fill_bytes as usize).ok();
        let bytes = (writes_zeros && is_useful()).then(map).flatten();
        Writer {
            queue: files.io.write_queue(),
            log,
            files,
            flights: VecDeque::new(),
            zeros: bytes.map(|bytes| (Zeros::default(), Arc::new(bytes))),
            zeros_from: None,
            zeros_error: None,
        }
    }

    /// Whether writes to this file can overlap.
    pub(super) fn accepts(&self, file: &dyn File) -> bool {
        self.queue.as_ref().is_some_and(|queue| queue.accepts(file))
    }

    /// The runs that have been started and not finished.
    pub(super) fn runs(&self) -> impl DoubleEndedIterator<Item = &Run> {
        self.flights.iter().map(|flight| &flight.run)
    }

    /// How long the next frame should still gather writes. Frames that are evenly spaced keep each
    /// write's wait short, whereas those that start together would also end together.
    pub(super) fn time_to_next(&self) -> Duration {
        let depth = self.log.device.depth();
        let age = self.flights.back().map_or(Duration::MAX, |last| time::since(last.began));
        (self.log.device.latency() / (depth as u32 + 1)).saturating_sub(age)
    }

    /// How long to wait for a write before looking for new frames again.
    pub(super) fn poll_interval(&self) -> Duration {
        let age = self.flights.back().map_or(Duration::ZERO, |last| time::since(last.began));
        self.log.device.latency().max(age) / POLLS_PER_WRITE
    }

    /// Starts to write a run, in a segment that ends at the address `limit`. [`Writer::finish`]
    /// has the outcome.
    pub(super) fn start(&mut self, run: Run, limit: u64, mode: Mode) {
        let prepared = self.prepare(&run);
        let (began, beside) = (time::now(), self.zeros_from.map(|_| DiskWork::Zeros));
        let outcome =
            prepared.map_or_else(|error| Some(Err(error)), |it| self.write(&run, it, mode));
        let flight = Flight { run, began, beside, outcome };
        if matches!(flight.outcome, Some(Ok(()))) {
            self.log.note_write(&flight);
        }
        // After the frame, so that they use the disk while the replies are on their way.
        if self.zeros_from.is_none() && !matches!(flight.outcome, Some(Err(_))) {
            self.write_zeros(&flight.run, limit);
        }
        self.flights.push_back(flight);
    }

    fn prepare(&mut self, run: &Run) -> Result<RunBytes> {
        let memory = self.log.segments.memory(run.segment);
        let memory = memory.filter(|memory| matches!(**memory, Memory::Buffer(_)));
        let memory = memory.ok_or_else(|| Error::other("the segment has no buffer"))?;
        while self.zeros_from.is_some() && self.reap(Some(Duration::ZERO)) {}
        // Zeros that landed after the frame would erase it.
        if self.zeros_from.is_some_and(|from| from < run.last.end())
            && !broken!("a frame overtakes its zeros")
        {
            let began = time::now();
            while self.zeros_from.is_some() && self.reap(None) {}
            self.log.slow_commits.note(began, time::since(began), Some(DiskWork::Zeros));
        }
        self.check_overlap(run)?;
        let base = self.log.segments.start(run.segment);
        let range = (run.start - base) as usize..(run.last.end() - base) as usize;
        self.zeros_error.take().map_or(Ok(RunBytes { memory, range }), Err)
    }

    /// Checks that a run may land before or after each write that is in flight.
    fn check_overlap(&self, run: &Run) -> Result<()> {
        let running = || self.flights.iter().filter(|flight| flight.outcome.is_none());
        let follows = running()
            .all(|flight| flight.run.segment == run.segment && flight.run.last.end() <= run.start);
        let precedes_zeros = self.zeros_from.is_none_or(|from| run.last.end() <= from)
            || broken!("a frame overtakes its zeros");
        let count = running().count() + usize::from(self.zeros_from.is_some());
        let describe =
            || format!("the frame at {:#x} conflicts with {count} writes in flight", run.start);
        let holds = follows && precedes_zeros && count < MAX_QUEUED_WRITES;
        if self.log.check_invariant(holds, describe) {
            Ok(())
        } else {
            Err(Error::other(describe()))
        }
    }

    /// `None` if the write has been queued.
    fn write(&mut self, run: &Run, bytes: RunBytes, mode: Mode) -> Option<Result<()>> {
        let offset = bytes.range.start as u64;
        let submission = match (mode, &mut self.queue) {
            (Mode::Overlapping, Some(queue)) if queue.accepts(&*run.file) => {
                let file = Arc::clone(&run.file);
                queue.submit(QueuedWrite { tag: run.start, file, offset, bytes: Box::new(bytes) });
                return None;
            }
            (Mode::Overlapping, _) => Submission::Queued,
            (Mode::Blocking(submission), _) => submission,
        };
        if broken!("a frame is not synced") {
            return Some(run.file.write_all_at(bytes.as_ref(), offset));
        }
        let written = run.file.write_frames(bytes.as_ref(), offset, submission);
        Some(if broken!("the log continues after a failure") { Ok(()) } else { written })
    }

    fn write_zeros(&mut self, run: &Run, limit: u64) {
        let Some((zeros, bytes)) = &mut self.zeros else { return };
        let queue = self.queue.as_mut().filter(|queue| queue.accepts(&*run.file));
        let frames = run.start..run.last.end();
        let limit = limit.saturating_sub(self.files.growth.missing_bytes());
        let Some(range) = zeros.next(&frames, limit, queue.is_some(), &self.files.tuning) else {
            return;
        };
        let bytes = Box::new(ZeroBytes(Arc::clone(bytes), (range.end - range.start) as usize));
        let offset = range.start - self.log.segments.start(run.segment);
        // They speed up commits, so other background work waits in their place.
        self.log.device.pace(range.end - range.start, false);
        if let Some(queue) = queue {
            mark!("zeros are queued");
            self.zeros_from = Some(range.start);
            queue.submit(QueuedWrite {
                tag: ZEROS_TAG,
                file: Arc::clone(&run.file),
                offset,
                bytes,
            });
        } else {
            let began = time::now();
            let outcome = run.file.write_durable((*bytes).as_ref(), offset);
            self.log.slow_commits.note(began, time::since(began), Some(DiskWork::Zeros));
            self.end_zeros(outcome);
        }
    }

    /// A frame may fit where zeros did not. Any other error fails the next one.
    fn end_zeros(&mut self, outcome: Result<()>) {
        self.zeros_from = None;
        self.zeros_error = self.zeros_error.take().or(outcome.err().filter(|it| !is_full(it)));
    }

    /// Takes one completion from the queue; false if none has come in time.
    fn reap(&mut self, timeout: Option<Duration>) -> bool {
        let Some((tag, outcome)) = self.queue.as_mut().and_then(|it| it.complete(timeout)) else {
            return false;
        };
        if tag == ZEROS_TAG && self.zeros_from.is_some() {
            self.end_zeros(outcome);
            return true;
        }
        let is_it = |flight: &&mut Flight| {
            flight.outcome.is_none()
                && (flight.run.start == tag
                    || broken!("any completion counts for the oldest frame"))
        };
        let flight = self.flights.iter_mut().find(is_it);
        self.log.check_invariant(flight.is_some(), || format!("no write at {tag:#x} is in flight"));
        if let Some(flight) = flight {
            if outcome.is_ok() {
                self.log.note_write(flight);
            }
            flight.outcome = Some(outcome);
        }
        true
    }

    /// The oldest run, once it is durable; `None` if there is none, or it is not within `timeout`.
    ///
    /// # Errors
    /// Its write has failed. All later runs have then ended too, and count as not written.
    pub(super) fn finish(&mut self, timeout: Option<Duration>) -> Result<Option<Run>> {
        while self.flights.front().is_some_and(|oldest| oldest.outcome.is_none()) {
            if !self.reap(timeout) {
                assert!(timeout.is_some(), "the queue completes each write that it has taken");
                return Ok(None);
            }
        }
        let Some(Flight { run, outcome, .. }) = self.flights.pop_front() else { return Ok(None) };
        let Some(Err(error)) = outcome else { return Ok(Some(run)) };
        self.settle();
        // A lack of space, after which the frames are tried again, must not hide a worse error.
        let mut later = self.flights.drain(..).filter_map(|flight| flight.outcome?.err());
        Err(later.find(|it| is_full(&error) && !is_full(it)).unwrap_or(error))
    }

    /// Waits until the disk has no write of the log left.
    pub(super) fn settle(&mut self) {
        while self.reap(None) {}
    }

    /// The same, and frees the queue.
    pub(super) fn close(&mut self) {
        self.settle();
        self.queue = None;
    }
}
