//! The scrub thread: scheduling and rate limiting.

use std::io::{Error, ErrorKind, Result as IoResult};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_io::{File, OpenMode};
use ferric_runtime::{RateLimit, time};

use super::progress::{MAX_REMEMBERED, Progress};
use super::verify::{FileVerifier, Pace, VerifyError};
use crate::base::clock::Clock;
use crate::format::error::Corruption;
use crate::format::names::MANIFEST_FILE;
use crate::log::remote_file::RemoteFile;
use crate::log::remote_view::whole_file;
use crate::log::{DiskWork, Files, SegmentState};
use crate::maintenance::maintain::Maintainer;
use crate::store::core::Core;
use crate::store::options::Options;
use crate::store::seal::{expected_end, rewrite_hint};

/// Bytes per second. A scheduled pass reads as slowly as its interval allows, within these bounds.
/// Requested passes and suspects are read at the highest rate.
const MIN_RATE: u64 = 4 << 20;
const MAX_RATE: u64 = 64 << 20;
/// No scheduled pass begins or resumes this soon after opening, which spares short-lived stores.
const STARTUP_DELAY: Duration = Duration::from_secs(60);
/// The longest sleep, so that a change of the clock is noticed.
const MAX_SLEEP: Duration = Duration::from_secs(600);

/// A pass under way.
struct Pass {
    /// Segments to verify, ascending. They are taken from the end, so that a pass that is resumed
    /// ends however fast the log grows.
    left: Vec<u64>,
    rate: u64,
    is_requested: bool,
}

pub(crate) struct Worker {
    core: Arc<Core>,
    files: Arc<Files>,
    maintainer: Arc<Maintainer>,
    clock: Arc<dyn Clock>,
    /// Zero if passes run only on request.
    interval: Duration,
    /// Whether suspects are verified.
    background: bool,
    opened: Instant,
    progress: Progress,
    /// The progress as last saved to the file.
    saved: Progress,
    pass: Option<Pass>,
    /// The last ticket for which a pass has begun.
    ticket: u64,
}

impl Worker {
    /// Restores the findings from before the store was closed.
    pub(crate) fn new(
        core: Arc<Core>,
        files: Arc<Files>,
        maintainer: Arc<Maintainer>,
        options: &Options,
    ) -> Worker {
        let background = options.maintenance;
        let progress = background.then(|| Progress::read(&files)).flatten().unwrap_or_default();
        let mut state = core.health.scrub().state.lock();
        state.status.completed_s = progress.completed_ms / 1000;
        for &number in &progress.corrupt {
            let what = "found before the store was last closed".into();
            let finding = Corruption { file: files.path_of(number), offset: 0, what };
            state.findings.insert(Some(number), finding);
        }
        drop(state);
        Worker {
            core,
            files,
            maintainer,
            clock: Arc::clone(&options.clock),
            interval: if background { options.scrub_interval } else { Duration::ZERO },
            background,
            opened: time::now(),
            saved: progress.clone(),
            progress,
            pass: None,
            ticket: 0,
        }
    }

    /// Works until the store is closed.
    pub(crate) fn run(mut self) {
        for number in self.progress.corrupt.clone() {
            // The file may have been replaced meanwhile.
            drop(self.check_segment(number, MAX_RATE, false));
        }
        while !self.core.is_closed() {
            self.save();
            self.step();
        }
        self.save();
    }

    /// Verifies one file, or sleeps until there may be something to do.
    fn step(&mut self) {
        let core = Arc::clone(&self.core);
        let mut state = core.health.scrub().state.lock();
        let was_woken = std::mem::take(&mut state.is_woken);
        if self.background
            && let Some(number) = state.suspects.pop_first()
        {
            let is_known = state.findings.contains_key(&Some(number));
            drop(state);
            if !is_known {
                // The reporter of the suspect logs the error, and reports again if this fails.
                drop(self.check_segment(number, MAX_RATE, false));
            }
        } else if std::mem::take(&mut state.suspects_metadata) {
            drop(state);
            drop(self.check_metadata(MAX_RATE));
        } else if state.requested > self.ticket {
            self.ticket = state.requested;
            drop(state);
            self.begin(true);
        } else if let Some(pass) = self.pass.take() {
            drop(state);
            self.advance(pass);
        } else if self.time_to_pass().is_zero() {
            drop(state);
            self.begin(false);
        } else if !was_woken {
            core.health.scrub().wake.wait_for(&mut state, self.time_to_pass());
        }
    }

    /// How long to sleep before a scheduled pass may be due.
    fn time_to_pass(&self) -> Duration {
        if self.interval.is_zero() {
            return MAX_SLEEP;
        }
        let Progress { began_ms, below, .. } = self.progress;
        // A time in the future means that the clock was set back.
        let age = self.clock.now_ms().checked_sub(began_ms).filter(|_| began_ms > 0 && below == 0);
        let due = age.map(|age| self.interval.saturating_sub(Duration::from_millis(age)));
        let grace = STARTUP_DELAY.min(self.interval).saturating_sub(time::since(self.opened));
        due.unwrap_or_default().max(grace).min(MAX_SLEEP)
    }

    fn begin(&mut self, is_requested: bool) {
        if is_requested || self.progress.below == 0 {
            (self.progress.began_ms, self.progress.below) = (self.clock.now_ms(), u64::MAX);
        }
        let segments = self.core.log.segments.states();
        let left: Vec<&SegmentState> =
            segments.iter().filter(|it| it.number < self.progress.below).collect();
        let total: u64 = segments.iter().map(|it| self.size(it.span)).sum();
        let status = &mut self.core.health.scrub().state.lock().status;
        status.pass_done = total - left.iter().map(|it| self.size(it.span)).sum::<u64>();
        (status.pass_total, status.error) = (total, None);
        let rate = if is_requested { MAX_RATE } else { rate_for(total, self.interval) };
        let left = left.iter().map(|it| it.number).collect();
        self.pass = Some(Pass { left, rate, is_requested });
    }

    fn size(&self, span: u32) -> u64 {
        u64::from(span) << self.files.shift
    }

    /// Verifies the next file of the pass, which ends with the metadata.
    fn advance(&mut self, mut pass: Pass) {
        let next = pass.left.pop();
        let span = next.and_then(|it| self.core.log.segments.state(it)).map_or(1, |it| it.span);
        let outcome = match next {
            Some(number) => self.check_segment(number, pass.rate, true),
            None => self.check_metadata(pass.rate),
        };
        let mut state = self.core.health.scrub().state.lock();
        let is_replaced = state.requested > self.ticket && !pass.is_requested;
        if self.core.is_closed() || is_replaced {
            return;
        }
        let status = &mut state.status;
        if let Err(VerifyError::Io(error)) = outcome {
            let file = next.map_or_else(|| self.files.dir.clone(), |it| self.files.path_of(it));
            status.error = Some(format!("the scrub could not read {}: {error}", file.display()));
        }
        if let Some(number) = next {
            status.pass_done = status.pass_total.min(status.pass_done + self.size(span));
            // After segment 0 the metadata is still to come.
            self.progress.below = number.max(1);
            self.pass = Some(pass);
            return;
        }
        self.progress.below = 0;
        status.finished = self.ticket;
        match status.error.clone() {
            Some(error) => {
                drop(state);
                ::log::error!("{error}");
            }
            None => {
                self.progress.completed_ms = self.clock.now_ms();
                status.completed_s = self.progress.completed_ms / 1000;
            }
        }
    }

    fn save(&mut self) {
        let state = self.core.health.scrub().state.lock();
        let corrupt = state.findings.keys().flatten().take(MAX_REMEMBERED);
        self.progress.corrupt = corrupt.copied().collect();
        drop(state);
        // A failure loses only the position in the pass, and the next change tries again.
        if self.progress != self.saved && self.progress.write(&self.files).is_ok() {
            self.saved = self.progress.clone();
        }
    }

    /// Verifies a segment, if it still exists, and records the result.
    fn check_segment(&self, number: u64, rate: u64, should_log: bool) -> Result<(), VerifyError> {
        let outcome = self.verify_segment(number, rate, !should_log);
        let is_gone = self.core.log.segments.state(number).is_none();
        match outcome {
            Ok(false) if !is_gone => {}
            Err(VerifyError::Corrupt(found)) if !is_gone => {
                self.core.note_corruption(Some(number), found.clone(), should_log);
                return Err(found.into());
            }
            Err(error) if !is_gone => return Err(error),
            _ => drop(self.core.health.scrub().state.lock().findings.remove(&Some(number))),
        }
        Ok(())
    }

    /// False if it is not known yet where the segment's frames end.
    fn verify_segment(
        &self,
        number: u64,
        rate: u64,
        is_suspect: bool,
    ) -> Result<bool, VerifyError> {
        let (segments, log_id) = (&self.core.log.segments, self.files.log_id);
        let Some(state) = segments.state(number).filter(|it| it.has_file) else { return Ok(false) };
        let (start, covered) = (segments.start(number), self.size(state.span));
        let durable = self.core.log.durable();
        let (path, pace) = (self.files.path_of(number), self.pace(rate, Some(number)));
        // The cloud tier replaces files under this lock.
        let layout = self.core.storage.lock_layout();
        let remote = segments.file(number).filter(|file| RemoteFile::of(&**file).is_some());
        let file = match &remote {
            Some(remote) => FileVerifier::new(path, Ok(whole_file(Arc::clone(remote))), pace)?,
            None => self.open(path, pace)?,
        };
        drop(layout);
        if let Some(remote) = remote.as_deref().and_then(RemoteFile::of) {
            self.verify_stub(number, remote)?;
            // An object is downloaded only if there is a reason to doubt it.
            if is_suspect || self.core.is_corrupt_at(start) {
                file.frames(log_id, start, Some(start + remote.object_len()))?;
            }
            return Ok(true);
        }
        file.header(log_id, start)?;
        let end = match state.summary {
            Some(summary) => Some(summary.end),
            // Frames that are not durable may be incomplete, or be replaced by a new leader's.
            None if durable <= start + covered => Some(durable.max(start)),
            // A corrupt header there is found when that segment is verified.
            None => expected_end(segments, number, covered).unwrap_or(None),
        };
        let Some(end) = end else { return Ok(false) };
        file.frames(log_id, start, Some(end))?;
        if let Some(summary) = state.summary
            && file.len()? > covered
            && file.hint(log_id, start, covered)?.is_none()
        {
            rewrite_hint(&self.core, number, summary)?;
            let file = self.files.path_of(number);
            self.note_rewritten(&format!("the hint block of {} was corrupt", file.display()));
        }
        Ok(true)
    }

    /// Requests that a corrupt stub be rebuilt from its object.
    fn verify_stub(&self, number: u64, remote: &RemoteFile) -> IoResult<()> {
        if let Some(cloud) = self.core.storage.remote().offload()
            && !remote.is_stub_intact()?
        {
            cloud.repair(number);
            let file = self.files.path_of(number);
            self.note_rewritten(&format!("the stub {} was corrupt", file.display()));
        }
        Ok(())
    }

    /// Verifies the manifest, the list of segments and the checkpoints.
    fn check_metadata(&self, rate: u64) -> Result<(), VerifyError> {
        let manifest = self.open(self.files.dir.join(MANIFEST_FILE), self.pace(rate, None));
        match manifest.and_then(|file| file.manifest()) {
            Err(VerifyError::Corrupt(found)) => self.core.note_corruption(None, found, true),
            outcome => drop(outcome?),
        }
        match self.verify_checkpoints(rate) {
            Err(VerifyError::Corrupt(found)) => {
                // The store keeps two checkpoints, and replaces the list with each.
                let maintainer = Arc::downgrade(&self.maintainer);
                self.maintainer.request(Box::new(move |_| {
                    // Failed checkpoints are reported by the thread that takes them.
                    maintainer.upgrade().inspect(|it| it.request(Box::new(drop)));
                }));
                self.note_rewritten(&found.to_string());
                Ok(())
            }
            outcome => outcome,
        }
    }

    fn verify_checkpoints(&self, rate: u64) -> Result<(), VerifyError> {
        let layout = self.core.storage.lock_layout();
        let listing = self.files.listing()?;
        if !listing.list {
            return Ok(());
        }
        // Not paced, because compaction waits for the lock.
        let list = self.open(self.files.list_path(), Arc::new(|_| Ok(())))?.list()?;
        let ids = [list.newest, list.older].into_iter().filter(|id| *id != 0);
        let pace = self.pace(rate, None);
        let open = |id| self.open(self.files.checkpoint_path(id), Arc::clone(&pace));
        let checkpoints = ids.map(open).collect::<Result<Vec<_>, _>>()?;
        drop(layout);
        checkpoints.iter().try_for_each(FileVerifier::checkpoint)
    }

    fn note_rewritten(&self, what: &str) {
        self.core.health.scrub().state.lock().status.rewritten += 1;
        ::log::error!("{what}; no data is lost, and it is written again. Check the disk");
    }

    fn open(&self, path: PathBuf, pace: Pace) -> Result<Arc<FileVerifier>, VerifyError> {
        let opened = self.files.open(&path, OpenMode::Read);
        FileVerifier::new(
            path,
            opened.map(|file| self.core.log.paced(file, DiskWork::Scrub, false)),
            pace,
        )
    }

    /// Limits reads to `rate`. They fail when the store closes, or when compaction has removed the
    /// segment, whose space an open file would keep. A slow read speeds up when other work waits.
    fn pace(&self, rate: u64, segment: Option<u64>) -> Pace {
        let (core, ticket, background) = (Arc::clone(&self.core), self.ticket, self.background);
        Arc::new(move |bytes| -> IoResult<()> {
            if segment.is_some_and(|number| core.log.segments.state(number).is_none()) {
                return Err(ErrorKind::NotFound.into());
            }
            let limit = RateLimit::new(time::now(), bytes);
            let mut state = core.health.scrub().state.lock();
            loop {
                if core.is_closed() {
                    return Err(Error::other("the store is closing"));
                }
                let has_suspects = background && !state.suspects.is_empty();
                let rate = if state.requested > ticket || has_suspects { MAX_RATE } else { rate };
                let due = limit.due(rate);
                if time::now() >= due {
                    state.status.bytes += bytes;
                    return Ok(());
                }
                core.health.scrub().wake.wait_until(&mut state, due);
            }
        })
    }
}

/// The rate at which a pass over `bytes` takes half of the interval, as far as the bounds allow.
pub(super) fn rate_for(bytes: u64, interval: Duration) -> u64 {
    (2 * bytes / interval.as_secs().max(1)).clamp(MIN_RATE, MAX_RATE)
}
