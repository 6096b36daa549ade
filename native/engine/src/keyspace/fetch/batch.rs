//! Turning records into reads.

use std::io::{Error, ErrorKind};
use std::sync::Arc;

use ferric_io::File;

use super::{ColdRef, Destination, Extent, ReadHandler};

/// Records at most this many bytes apart are read together: reading the gap costs the device less
/// than a second read.
const MAX_GAP: u64 = 16 << 10;

/// The gap limit when only names are read, so that the values between them are skipped.
const MAX_NAME_GAP: u64 = 256;

/// Maximum length of a coalesced read, in bytes.
const MAX_COALESCED_BYTES: u64 = 512 << 10;

/// One disk read and the records that it covers.
pub(crate) struct Job {
    pub(crate) file: Arc<dyn File>,
    /// Range in the file, bytes.
    pub(crate) start: u64,
    pub(super) end: u64,
    pub(super) cached: bool,
    pub(super) parts: Vec<Part>,
}

/// A record within a read.
pub(super) struct Part {
    pub(super) cold: ColdRef,
    /// Range in the file, bytes.
    start: u64,
    end: u64,
}

impl Job {
    /// The read of one record, which begins inside the file's data.
    ///
    /// # Errors
    /// See [`ReadHandler::failed`].
    pub(super) fn of(cold: ColdRef, handler: &dyn ReadHandler) -> Result<Job, Error> {
        let Extent { place, len, cached } = handler.extent(&cold).ok_or(ErrorKind::NotFound)?;
        let start = place.offset;
        let end = start.saturating_add(u64::from(len)).min(place.end);
        if end <= start {
            let reason = "the record lies beyond the end of its file";
            return Err(Error::new(ErrorKind::UnexpectedEof, reason));
        }
        Ok(Job { file: place.file, start, end, cached, parts: vec![Part { cold, start, end }] })
    }

    /// Bytes to read.
    pub(crate) fn len(&self) -> u64 {
        self.end - self.start
    }

    /// The bytes of one part among those of the whole read.
    pub(super) fn slice<'b>(&self, part: &Part, bytes: &'b [u8]) -> &'b [u8] {
        &bytes[(part.start - self.start) as usize..(part.end - self.start) as usize]
    }

    /// A read for each record.
    pub(super) fn split(self) -> impl DoubleEndedIterator<Item = Job> {
        self.parts.into_iter().map(move |part| {
            let (start, end) = (part.start, part.end);
            Job { file: Arc::clone(&self.file), start, end, cached: self.cached, parts: vec![part] }
        })
    }

    /// Takes over the parts of `next`, or returns `next` if it should be read separately. `next`
    /// must not begin before this read.
    fn absorb(&mut self, next: Job) -> Option<Job> {
        let same = Arc::as_ptr(&self.file).addr() == Arc::as_ptr(&next.file).addr();
        let gap = if next.parts[0].cold.to == Destination::Name { MAX_NAME_GAP } else { MAX_GAP };
        let near = next.start >= self.start && next.start <= self.end.saturating_add(gap);
        let end = self.end.max(next.end);
        if !same || !near || self.cached != next.cached || end - self.start > MAX_COALESCED_BYTES {
            return Some(next);
        }
        self.end = end;
        self.parts.extend(next.parts);
        None
    }
}

/// Coalesces adjacent reads. The result is in address order.
pub(super) fn coalesce(mut jobs: Vec<Job>) -> Vec<Job> {
    jobs.sort_unstable_by_key(|job| job.parts[0].cold.address);
    let mut merged: Vec<Job> = Vec::with_capacity(jobs.len());
    for job in jobs {
        let apart = match merged.last_mut() {
            Some(last) => last.absorb(job),
            None => Some(job),
        };
        merged.extend(apart);
    }
    merged
}
