//! Group commit. The holder of the [`Committer`] writes the log; usually that is a dedicated
//! thread.

use std::collections::VecDeque;
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_io::{File, Submission, is_full, lacks_descriptors};
use ferric_runtime::sync::Mutex;
use ferric_runtime::watchdog;
use ferric_runtime::{thread, time};

use super::files::Source;
use super::pipeline::Delegation;
use super::tail::SealedFrame;
use super::wakeup::SyncDelay;
use super::writer::{Mode, Run, Writer};
use super::{DiskWork, Files, Log, Mark, Memory};
use crate::base::clock::Clock;
use crate::base::probe::broken;
use crate::format::error::{Failure, WriteError};
use crate::format::record::frame::{self, BLOCK, Frame, Term};
use crate::format::record::manifest::Manifest;
use crate::format::record::{HEADER, Header, align_up, checksum};
use crate::format::version::{Format, write_manifest};

/// Time between attempts to write a frame that lacked disk space or a descriptor.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How long a stopping log waits for a descriptor.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The committer's state: its position in the log.
pub(crate) struct Committer {
    pub log: Arc<Log>,
    pub files: Arc<Files>,
    pub manifest: Manifest,
    pub clock: Arc<dyn Clock>,
    /// Frames taken from the log that are not on disk: they are in flight, or lack space or a
    /// descriptor for their file.
    pub waiting: VecDeque<SealedFrame>,
    /// File of the segment that is written to, if it exists yet.
    pub current: Option<(u64, Arc<dyn File>)>,
    /// Number of the last frame written.
    pub number: u64,
    pub term: Term,
    /// The last frame that replication has been told of. A retried frame is not reported again.
    pub reported: u64,
    pub writer: Writer,
    pub delegation: Delegation,
}

/// Runs until the log is stopped; leaves everything durable then, unless the log has failed.
pub(crate) fn run(shared: &Mutex<Committer>) {
    let log = Arc::clone(&shared.lock().log);
    log.handover.begin();
    let _watch = FailOnPanic(Arc::clone(&log));
    let mut last_sync = time::now();
    loop {
        let is_waiting = !shared.lock().waiting.is_empty();
        let stopping = log.wait_for_work(is_waiting, last_sync);
        log.pacing.wait();
        log.wait_for_memory(0);
        let mut committer = shared.lock();
        log.has_unwritten_frames.store(false, Ordering::SeqCst);
        committer.commit_or_fail(Submission::Queued);
        last_sync = time::now();
        let has_failed = log.failure().is_some();
        if stopping {
            committer.end();
        } else if has_failed {
            // No write may land after the directory has been released.
            committer.writer.close();
        }
        drop(committer);
        if has_failed {
            return log.wait_for_stop();
        }
        if stopping {
            return;
        }
    }
}

/// Writes all appended records on the calling thread, which waits for the disk. Returns false if
/// that is left to another thread; a durability waiter then triggers the next write.
pub(crate) fn sync_here(shared: &Mutex<Committer>) -> bool {
    let Some(mut committer) = shared.try_lock() else { return false };
    // Only the committer thread retries frames that lacked space, and writes the last frame.
    if !committer.waiting.is_empty() || committer.log.handover.is_stopping() {
        return false;
    }
    // With deferred syncs, this thread has clients that must not wait for the disk.
    if committer.log.defers_syncs()
        || committer.should_delegate()
        || committer.log.lacks_memory()
        || committer.log.is_shared() && committer.log.pacing.holds()
    {
        committer.log.kick_now();
        return false;
    }
    let _watch = FailOnPanic(Arc::clone(&committer.log));
    committer.commit_or_fail(Submission::Inline);
    if !committer.waiting.is_empty() {
        // Only the committer thread retries, and no new write may wake it, since writes are
        // refused.
        committer.log.has_unwritten_frames.store(true, Ordering::SeqCst);
        committer.log.kick_now();
    }
    true
}

/// Fails the log when the committer's thread panics, in a waiter for instance, so that no caller
/// waits for a dead thread.
struct FailOnPanic(Arc<Log>);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fail(Failure("the thread that writes the log has panicked".into()));
        }
    }
}

/// The purpose of a frame.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FrameKind {
    Records,
    /// Ends the log.
    Close,
    /// Begins the term with this number.
    Begin(u32),
}

/// A durable position, and where the frames of the segment before end.
#[derive(Clone, Copy)]
pub(super) struct Durable {
    position: u64,
    previous_end: u64,
}

impl Durable {
    /// The position before a frame.
    pub(super) fn before(frame: &SealedFrame) -> Durable {
        Durable { position: frame.start, previous_end: frame.previous_end }
    }

    /// The position after a frame.
    pub(super) fn behind(frame: &SealedFrame) -> Durable {
        Durable { position: align_up(frame.end, BLOCK), previous_end: frame.previous_end }
    }
}

impl Log {
    /// The address at which a frame's segment ends.
    pub(super) fn limit_of(&self, frame: &SealedFrame) -> u64 {
        self.segments.start(frame.segment + u64::from(frame.span))
    }

    pub(super) fn has_work(&self) -> bool {
        let tail = self.lock_tail();
        let is_due = tail.has_records() || !tail.sealed.is_empty() || tail.wants_opening;
        is_due || self.has_unwritten_frames.load(Ordering::SeqCst)
    }

    /// Sleeps until there is something to write; true when the log is stopping. `is_waiting` means
    /// that some frames could not be written yet.
    fn wait_for_work(&self, is_waiting: bool, last_sync: Instant) -> bool {
        let rest = || Some(SyncDelay::new(self.sync_interval()?, time::since(last_sync)));
        if is_waiting {
            // New frames cannot be written either.
            thread::park_timeout(RETRY_INTERVAL);
            return self.handover.is_stopping();
        }
        self.handover.wait(|| self.has_work(), rest)
    }

    fn wait_for_stop(&self) {
        while !self.handover.is_stopping() {
            thread::park_timeout(Duration::from_millis(100));
        }
    }

    /// Takes all ready frames, including the open one.
    pub(super) fn take_frames(&self) -> Vec<SealedFrame> {
        let mut tail = self.frame_holds.without_any(|| self.hold());
        tail.end_frame();
        // An opening frame is queued although it was being written, if a write followed meanwhile.
        let is_due = |frame: &SealedFrame| !frame.is_empty() || frame.start >= self.durable();
        let frames = tail.sealed.drain(..).filter(is_due).collect();
        let position = tail.frame_start;
        drop(tail);
        // Without the lock: copying a large value takes long.
        if !broken!("copying writers are not awaited") {
            self.reservation.wait_for_writers(position);
        }
        self.submitted.store(position, Ordering::Release);
        self.renew_async_share();
        frames
    }
}

impl Committer {
    /// Writes all pending frames, and fails the log on error. A failed log is never written again.
    fn commit_or_fail(&mut self, submission: Submission) {
        if self.log.failure().is_none() {
            let _job = watchdog::job("writing the log");
            let outcome = self.commit_all(submission);
            self.fail_unless(outcome);
        }
    }

    pub(super) fn fail_unless(&self, outcome: Result<()>) {
        if let Err(error) = outcome {
            self.log.fail(Failure(format!("writing the log failed: {error}")));
        }
    }

    /// Writes the last frame.
    fn end(&mut self) {
        if self.log.failure().is_none() {
            let outcome = self.close().and_then(|()| self.all_written());
            self.fail_unless(outcome);
        }
        self.writer.close();
        self.current = None;
    }

    /// Writes the remaining frames at shutdown. Does not wait for space, and only briefly for a
    /// descriptor.
    fn all_written(&mut self) -> Result<()> {
        let since = time::now();
        while !self.waiting.is_empty() {
            if self.log.admission.is_stuck() {
                return Err(ErrorKind::StorageFull.into());
            }
            if time::since(since) > SHUTDOWN_TIMEOUT {
                return Err(Error::other("too many files are open"));
            }
            thread::sleep(RETRY_INTERVAL);
            self.commit_all(Submission::Queued)?;
        }
        Ok(())
    }

    /// Publishes that everything below the position is on stable storage, and that the next frame
    /// has `number`.
    pub(super) fn publish(&self, Durable { position, previous_end }: Durable, number: u64) {
        let mark = Mark { position, number, term: self.term, previous_end };
        self.log.written_here(mark, self.clock.now_ms());
    }

    /// Writes a frame durably while no other is in flight.
    pub(super) fn write_frame(&mut self, sealed: &SealedFrame, kind: FrameKind) -> Result<()> {
        self.start_frame(sealed, kind, Mode::Blocking(Submission::Queued))?;
        while let Some(run) = self.writer.finish(None)? {
            self.number = run.last.number;
            self.term = run.last.term();
        }
        Ok(())
    }

    /// Completes a frame in memory, and gives it to the writer.
    pub(super) fn start_frame(
        &mut self,
        sealed: &SealedFrame,
        kind: FrameKind,
        mode: Mode,
    ) -> Result<()> {
        let file = self.file_of(sealed)?;
        let previous = self.writer.runs().next_back().map(|run| run.last);
        let number = previous.map_or(self.number, |frame| frame.number) + 1;
        if !self.log.check_next_frame(sealed, number, previous.as_ref()) {
            return Err(Error::other("the frame does not continue the log"));
        }
        let before = self.term.number;
        let (term, body, flags) = match kind {
            FrameKind::Records if self.log.expiry_holds.cover(sealed.start) => {
                (before, 0, frame::FLAG_HOLDS_EXPIRY)
            }
            FrameKind::Records => (before, 0, 0),
            FrameKind::Close => (before, 0, frame::FLAG_CLOSE),
            FrameKind::Begin(term) => (term, before, frame::FLAG_BEGIN),
        };
        let flags = flags | self.format_flags()?;
        let Some(memory) = self.log.segments.memory(sealed.segment) else {
            return Err(std::io::Error::other("segment has no memory"));
        };
        let Memory::Buffer(buffer) = &*memory else {
            return Err(std::io::Error::other("segment is already sealed"));
        };
        let segment_start = self.log.segments.start(sealed.segment);
        let offset = sealed.start - segment_start;
        let len = align_up(sealed.end - sealed.start, BLOCK);
        let header = Frame {
            log_id: self.files.log_id,
            address: sealed.start,
            durable_before: self.log.durable(),
            len: sealed.end - sealed.start,
            number,
            records: 0,
            body,
            term,
            flags: Frame::flags_at(flags, self.clock.now_ms()),
        };
        // SAFETY: the frame lies within the segment's buffer, which `memory` keeps alive. It is
        // sealed, so only this thread writes to it, and readers of its records do not touch the
        // checksums, the frame header and the padding that are written here.
        let records = unsafe {
            let start = buffer.base().add(offset as usize);
            // A reused buffer has old data there, which may have been deleted.
            start.add(header.len as usize).write_bytes(0, (len - header.len) as usize);
            finish_frame(start, header)
        };
        if number > self.reported {
            self.reported = number;
            self.log.notify_frame(&header);
        }
        if broken!("a frame is acknowledged before it is written") && kind == FrameKind::Records {
            self.publish(Durable::behind(sealed), number + 1);
        }
        let last = Frame { records, ..header };
        let run = Run { file, segment: sealed.segment, start: sealed.start, last };
        self.writer.start(run, self.log.limit_of(sealed), mode);
        Ok(())
    }

    /// Raises the format if the cluster has been finalized or a value needs that, and returns the
    /// flags for the next frame.
    fn format_flags(&mut self) -> Result<u32> {
        if let Some(allowed) = self.log.replication.as_ref().map(|it| it.format()) {
            match self.raise_format(allowed, allowed.before_use()) {
                // The frame is of the old format, and the next one tries again.
                Err(error) if is_full(&error) || lacks_descriptors(&error) => {}
                raised => raised?,
            }
        }
        if self.log.format.are_newest_types_used() {
            self.raise_format(Format::V7, Format::V7)?;
        }
        Ok(Frame::format_flags(self.log.format.get().min(self.log.format.stored())))
    }

    /// The file of the frame's segment, with space for the frame.
    pub(super) fn file_of(&mut self, sealed: &SealedFrame) -> Result<Arc<dyn File>> {
        let end = sealed.end - self.log.segments.start(sealed.segment);
        if let Some((id, file)) = &self.current
            && *id == sealed.segment
            && !self.files.growth.is_due(end)
        {
            return Ok(Arc::clone(file));
        }
        let began = time::now();
        let file = self.segment_file(sealed)?;
        self.files.grow_segment(&*file, sealed.segment, sealed.span, end)?;
        self.log.slow_commits.note(began, time::since(began), Some(DiskWork::NewSegment));
        Ok(file)
    }

    /// The file of the frame's segment, made if this is its first frame.
    fn segment_file(&mut self, sealed: &SealedFrame) -> Result<Arc<dyn File>> {
        if let Some((id, file)) = &self.current
            && *id == sealed.segment
        {
            return Ok(Arc::clone(file));
        }
        self.writer.settle();
        // Followers cannot refuse frames, so the nodes of a cluster take their space in advance.
        let may_grow = !self.log.is_shared();
        let (file, source) = self.files.create_segment(
            sealed.segment,
            sealed.span,
            sealed.previous_end,
            may_grow,
        )?;
        self.files.record_newest_segment(sealed.segment, file.len()?)?;
        self.log.segments.set_file(sealed.segment, Arc::clone(&file));
        if self.files.was_refused.load(Ordering::Acquire) {
            self.log.admission.revoke();
        } else if source == Source::FreeSpace {
            // Otherwise writers wait for the measurement that follows the sealing of a segment.
            let end = self.log.segments.start(sealed.segment + u64::from(sealed.span));
            self.log.advance_runway(end);
        }
        if let Some((full, old)) = self.current.replace((sealed.segment, Arc::clone(&file))) {
            self.log.segments.set_file(full, self.files.sealed(full, Some(&*old)));
            self.log.segment_full(full, sealed.previous_end);
        }
        Ok(file)
    }

    /// Ends the log with a close frame, so that corruption of the frame before it cannot be
    /// mistaken for a torn write. An empty log has nothing to protect.
    fn close(&mut self) -> Result<()> {
        if broken!("no closing frame") {
            return Ok(());
        }
        if self.number == 0 || !self.waiting.is_empty() || self.log.is_shared() {
            return Ok(());
        }
        let last = match self.log.last_frame() {
            // Without a close frame the store is as after a crash now: intact.
            Err(WriteError::Full) => return Ok(()),
            last => last.map_err(std::io::Error::other)?,
        };
        match self.write_frame(&last, FrameKind::Close) {
            Ok(()) => self.publish(Durable::before(&last), self.number),
            // As above.
            Err(error) if is_full(&error) || lacks_descriptors(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Fills in the checksums of a frame's records and its header; returns how many records there are.
///
/// # Safety
/// `start` points to the frame's first byte in memory valid for `header.len` bytes that are full of
/// records written by `fill_record`. No other thread writes to it or reads the checksums.
unsafe fn finish_frame(start: *mut u8, header: Frame) -> u32 {
    let mut body = frame::Body::default();
    let (mut at, mut records) = (frame::HEADER, 0);
    while at < header.len {
        records += 1;
        // SAFETY: a record was written here, with a valid header that gives its length.
        unsafe {
            let record = start.add(at as usize);
            let mut head = [0u8; HEADER];
            std::ptr::copy_nonoverlapping(record.add(4), head.as_mut_ptr().add(4), HEADER - 4);
            let head = Header::decode(&head).expect("records in memory have valid headers");
            let content = HEADER + head.key_len as usize + head.value_len as usize;
            let sum = checksum(header.address + at, std::slice::from_raw_parts(record, content));
            std::ptr::copy_nonoverlapping(sum.to_le_bytes().as_ptr(), record, 4);
            body.add(sum);
            at += head.total_len();
        }
    }
    let body = if header.begins_term() { header.body } else { body.finish() };
    let bytes = Frame { records, body, ..header }.encode();
    // SAFETY: the frame's memory begins with space for its header.
    unsafe { std::ptr::copy_nonoverlapping(bytes.as_ptr(), start, bytes.len()) };
    records
}

impl Committer {
    /// Allows `writable`, and first raises `STORE` to `format` if it is older.
    pub(crate) fn raise_format(&mut self, writable: Format, format: Format) -> Result<()> {
        if writable <= self.log.format.get() && format <= self.log.format.stored() {
            return Ok(());
        }
        if format > self.log.format.stored() {
            let (io, dir) = (&*self.files.io, &self.files.dir);
            let written = write_manifest(io, dir, &self.manifest, format);
            if written.as_ref().is_err_and(is_full) {
                // Frames that would free space wait for this. If no file can be removed, the next
                // try fails too.
                drop(self.files.shrink_reserve(1));
            }
            written?;
        }
        self.log.format.raise(writable, format);
        Ok(())
    }
}
