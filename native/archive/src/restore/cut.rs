//! Finds the frame at which a restore to a time ends.
//!
//! Frames are dated by the server's clock, which may have been wrong for a while. The bucket dates
//! each chunk too, and no frame was written after its upload. Where the two disagree, the restore
//! follows the one that the log supports, or refuses and names the frames to choose from.

use crate::objects::{Chunk, Folder, MAX_SKEW_MS, Skew, TOLERANCE_MS};
use crate::time::show;
use crate::{Error, Result};

/// Chunks per listing, and the maximum number of chunks that are sampled for an earlier time.
const LIST_PAGE_SIZE: usize = 1000;
const MAX_SAMPLED: usize = 1 << 16;

pub(super) struct Cut<'f> {
    pub folder: &'f Folder,
    /// The requested time, or `u64::MAX`.
    end_ms: u64,
    skews: &'f [Skew],
    /// Earlier frames were uploaded before the requested time, whatever their timestamps say.
    certain_before: u64,
    /// The latest time of a frame that is in the restore, and when the last one was uploaded.
    latest_ms: u64,
    uploaded_ms: u64,
    pub notes: Vec<String>,
}

impl<'f> Cut<'f> {
    /// For the frames after a snapshot that was taken and uploaded at these times.
    pub(super) fn new(
        folder: &'f Folder,
        end_ms: u64,
        skews: &'f [Skew],
        taken_ms: u64,
        uploaded_ms: u64,
    ) -> Cut<'f> {
        Cut {
            folder,
            end_ms,
            skews,
            certain_before: 0,
            latest_ms: taken_ms,
            uploaded_ms,
            notes: Vec::new(),
        }
    }

    /// Whether the restore ends before this frame. Must be called for each frame, in order.
    pub(super) fn is_reached(&mut self, chunk: &Chunk, frame: u64, time_ms: u64) -> Result<bool> {
        let previous_ms = std::mem::replace(&mut self.uploaded_ms, chunk.uploaded_ms);
        if self.end_ms == u64::MAX || frame < self.certain_before {
            return Ok(false);
        }
        if time_ms < self.end_ms {
            let is_late = |uploaded_ms| uploaded_ms > self.end_ms + TOLERANCE_MS;
            let has_gone_back = time_ms + TOLERANCE_MS < self.latest_ms;
            if has_gone_back && is_late(chunk.uploaded_ms) && !is_late(previous_ms) {
                return Err(self.ambiguity_error("was set back", frame, None));
            }
            let hides = |it: &&Skew| it.may_hide(time_ms, chunk.uploaded_ms, self.end_ms);
            if let Some(skew) = self.skews.iter().find(hides) {
                return Err(self.ambiguity_error(&format!("was {skew}"), frame, None));
            }
            self.latest_ms = self.latest_ms.max(time_ms);
            return Ok(false);
        }
        if chunk.uploaded_ms + TOLERANCE_MS < self.end_ms {
            return self.resolve_early_upload(chunk, frame, time_ms);
        }
        if chunk.uploaded_ms > time_ms + MAX_SKEW_MS {
            self.check_later_times(chunk, frame)?;
        }
        Ok(true)
    }

    /// Handles a frame that is dated after the requested time, but was uploaded before it.
    fn resolve_early_upload(&mut self, chunk: &Chunk, frame: u64, time_ms: u64) -> Result<bool> {
        let (mut last, mut next) = (chunk.header.from.frame, None);
        while next.is_none() {
            let page = self.folder.dated_chunks_after(last, LIST_PAGE_SIZE)?;
            let early = page.iter().take_while(|it| it.uploaded_ms + TOLERANCE_MS < self.end_ms);
            let count = early.count();
            next = page.get(count).map(|it| it.first);
            match page[..count].last() {
                Some(early) => last = early.first,
                None => break,
            }
        }
        let last = self.folder.chunk_header(last)?;
        let next = self.folder.last_intact_chunk(next.as_slice())?;
        let is_corrected =
            [Some(last), next].iter().flatten().any(|it| it.last_ms + TOLERANCE_MS < time_ms);
        let ahead_ms = time_ms - chunk.uploaded_ms;
        if is_corrected {
            (self.certain_before, self.latest_ms) = (last.to.frame, 0);
            self.notes.push(format!(
                "the server's clock was {} s ahead at frame {frame}, so the bucket's was used there",
                ahead_ms / 1000
            ));
            return Ok(false);
        } else if ahead_ms > MAX_SKEW_MS {
            return Err(self.ambiguity_error(
                "was ahead of the bucket's",
                frame,
                Some(last.to.frame),
            ));
        }
        self.notes.push(format!(
            "the server's clock was {} s ahead of the bucket's, by which that time is --frame {}",
            ahead_ms / 1000,
            last.to.frame - 1
        ));
        Ok(true)
    }

    /// Samples the later chunks to detect a clock that was set back. After an outage, or in a copy
    /// of the archive, the upload times cannot show that.
    fn check_later_times(&self, chunk: &Chunk, frame: u64) -> Result<()> {
        let own = chunk.header.from.frame;
        let later = self.folder.chunks_after(own, MAX_SAMPLED)?;
        let steps = std::iter::successors(Some(0), |at| Some(at + at / 4 + 1));
        for first in [own].into_iter().chain(steps.map_while(|at| Some(later.get(at)?.0))) {
            let sample = self.folder.last_intact_chunk(&[first])?.filter(|it| !it.is_gap());
            if let Some(sample) = sample.filter(|it| it.last_ms + TOLERANCE_MS < self.end_ms) {
                return Err(self.ambiguity_error("was set back", frame, Some(sample.to.frame)));
            }
        }
        Ok(())
    }

    /// The error for a restore that could end before either `frame` or `other`.
    fn ambiguity_error(&self, what: &str, frame: u64, other: Option<u64>) -> Error {
        let (time, timeline) = (show(self.end_ms), self.folder.timeline);
        let other =
            other.map(|it| format!(", and `--frame {}` may be before that time too", it - 1));
        Error::NotRestorable(format!(
            "the state at {time} is in doubt, because the server's clock {what}. `--timeline \
             {timeline} --frame {}` restores the last state before the doubt{}",
            frame - 1,
            other.unwrap_or_default()
        ))
    }
}
