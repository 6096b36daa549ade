//! Finds frames among a timeline's chunks, and the marks of its flushes.

use std::time::Duration;

use ferric_engine::history::{Flush, LogPosition, Timeline};

use super::chunk::{Chunk, ChunkHeader, HEADER_BYTES};
use super::{Folder, SnapshotId};
use crate::Result;
use crate::error::optional;

const LOG: &str = "log";
const FLUSHES: &str = "flushes";
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Names in one request of a listing.
const LIST_PAGE_SIZE: usize = 1000;
/// The number of preceding chunks that are searched for a frame. A superseded writer may add chunks
/// that overlap others, under names that have expired or after a corrupt chunk.
pub(crate) const MAX_OVERLAP: usize = 16;

/// A FLUSHALL or FLUSHDB that has deleted keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FlushMark {
    /// The time of the flush in Unix milliseconds, rounded down to the second.
    pub time_ms: u64,
    /// The frame that begins with the flush.
    pub frame: u64,
    /// Whether it has flushed all databases or only some.
    pub kind: Flush,
    /// The history that it belongs to.
    pub timeline: Timeline,
}

/// A chunk as a listing shows it.
#[derive(Clone, Copy)]
pub(crate) struct ListedChunk {
    pub first: u64,
    pub size: u64,
    /// By the bucket's clock.
    pub uploaded_ms: u64,
}

/// Where a timeline's archived log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    pub position: LogPosition,
    /// As in [`ChunkHeader`].
    pub run: u64,
    pub changed_ms: u64,
    /// The last chunk. There is none at frame 1, or after a corrupt chunk.
    pub chunk: Option<ChunkHeader>,
}

impl End {
    /// The start of a run.
    pub(crate) fn at(position: LogPosition, changed_ms: u64) -> End {
        End { position, run: position.frame, changed_ms, chunk: None }
    }

    pub(crate) fn after(chunk: ChunkHeader) -> End {
        End { position: chunk.to, run: chunk.run, changed_ms: chunk.changed_ms, chunk: Some(chunk) }
    }
}

/// Waits until the caller may hold this many bytes in all.
pub(crate) type Reserve<'r> = dyn FnMut(u64) -> Result<()> + 'r;

impl Folder {
    pub(crate) fn chunk_name(&self, first: u64) -> String {
        self.name(LOG, [first])
    }

    pub(crate) fn chunk_header(&self, first: u64) -> Result<ChunkHeader> {
        let name = self.chunk_name(first);
        let header = self.bucket.get_range(&name, 0..HEADER_BYTES as u64, HEADER_TIMEOUT)?;
        ChunkHeader::decode(&name, first, &header)
    }

    pub(crate) fn chunk(&self, first: u64) -> Result<Chunk> {
        self.decode_chunk(first, &self.get(&self.chunk_name(first))?)
    }

    /// Like `chunk`, and calls `reserve` with the memory that it needs to unpack the frames.
    pub(crate) fn chunk_within(&self, first: u64, reserve: &mut Reserve<'_>) -> Result<Chunk> {
        let name = self.chunk_name(first);
        let object = self.get(&name)?;
        reserve(object.len() as u64 + ChunkHeader::decode(&name, first, &object)?.len)?;
        Chunk::decode(name, first, &object)
    }

    pub(crate) fn decode_chunk(&self, first: u64, object: &[u8]) -> Result<Chunk> {
        Chunk::decode(self.chunk_name(first), first, object)
    }

    /// The first frame and the size of up to `limit` chunks that begin after `frame`.
    pub(crate) fn chunks_after(&self, frame: u64, limit: usize) -> Result<Vec<(u64, u64)>> {
        Ok(self.dated_chunks_after(frame, limit)?.iter().map(|it| (it.first, it.size)).collect())
    }

    pub(crate) fn dated_chunks_after(&self, frame: u64, limit: usize) -> Result<Vec<ListedChunk>> {
        let listed = self.list::<1>(LOG, Some([frame]), limit)?.into_iter();
        Ok(listed
            .map(|([first], it)| ListedChunk { first, size: it.size, uploaded_ms: it.modified_ms })
            .collect())
    }

    /// The first frames of the last few chunks, from the last to the first.
    pub(crate) fn last_chunks(&self) -> Result<Vec<u64>> {
        let from = self.snapshots()?.pop().map_or(0, |snapshot| snapshot.frame);
        let last = self.chunks_after(from, usize::MAX)?.pop().map_or(from, |it| it.0);
        self.chunks_before(last, 4)
    }

    /// The first frames of the chunks that begin after `after` and no later than `last`.
    pub(crate) fn chunks_between(&self, mut after: u64, last: u64) -> Result<Vec<u64>> {
        let mut firsts = Vec::new();
        loop {
            let page = self.chunks_after(after, LIST_PAGE_SIZE)?;
            firsts.extend(page.iter().map(|(first, _)| *first).filter(|first| *first <= last));
            match page.last() {
                Some(&(first, _)) if first < last => after = first,
                _ => return Ok(firsts),
            }
        }
    }

    /// Up to `count` chunks that begin no later than `frame`, the last one first. Listings only go
    /// forward, so the search starts further back in each round.
    pub(crate) fn chunks_before(&self, frame: u64, count: usize) -> Result<Vec<u64>> {
        let mut span: u64 = 1 << 14;
        loop {
            let firsts = self.chunks_between(frame.saturating_sub(span), frame)?;
            if firsts.len() >= count || span >= frame {
                return Ok(firsts.into_iter().rev().take(count).collect());
            }
            span = span.saturating_mul(16);
        }
    }

    /// A chunk that holds `frame`, of a run that began no later than `run`.
    pub(crate) fn find_chunk(&self, frame: u64, run: u64) -> Result<Option<ChunkHeader>> {
        let fits = |it: &ChunkHeader| frame < it.to.frame && it.run <= run && !it.is_gap();
        if let Some(chunk) = optional(self.chunk_header(frame))?.filter(fits) {
            return Ok(Some(chunk));
        }
        for (tried, first) in self.chunks_before(frame, MAX_OVERLAP)?.into_iter().enumerate() {
            match optional(self.chunk_header(first)) {
                Ok(Some(chunk)) if fits(&chunk) => return Ok(Some(chunk)),
                // Only the nearest chunk is likely to have the frame.
                Err(error) if tried == 0 || !error.is_loss() => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Downloads the chunk that [`Folder::find_chunk`] finds.
    pub(crate) fn chunk_holding(&self, frame: u64, run: u64) -> Result<Chunk> {
        self.chunk(self.header_holding(frame, run)?.from.frame)
    }

    /// Like `find_chunk`, with an error if there is none.
    pub(crate) fn header_holding(&self, frame: u64, run: u64) -> Result<ChunkHeader> {
        let missing = || ferric_bucket::Error::NotFound(self.chunk_name(frame)).into();
        self.find_chunk(frame, run)?.ok_or_else(missing)
    }

    /// The last readable chunk among `firsts`, which is in descending order.
    pub(crate) fn last_intact_chunk(&self, firsts: &[u64]) -> Result<Option<ChunkHeader>> {
        for first in firsts {
            match self.chunk_header(*first) {
                Err(error) if error.is_loss() => {}
                chunk => return chunk.map(Some),
            }
        }
        Ok(None)
    }

    /// The end of the log, given the timeline's newest snapshot. `None` if it has nothing yet.
    pub(crate) fn end(&self, newest: Option<SnapshotId>) -> Result<Option<End>> {
        let from = newest.map_or(0, |snapshot| snapshot.frame);
        let last = match self.chunks_after(from, usize::MAX)?.last() {
            Some(&(first, _)) => Some(first),
            None => self.chunks_before(from, 1)?.pop(),
        };
        let end = last.map(|first| self.chunk_header(first)).transpose()?.map(End::after);
        match newest {
            Some(snapshot) if end.is_none_or(|end| end.position.frame < snapshot.frame) => {
                let changed_ms = end.map_or(0, |end| end.changed_ms);
                let position = match snapshot.is_link() {
                    true => self.link(snapshot)?.position,
                    false => self.manifest(snapshot)?.position,
                };
                Ok(Some(End::at(position, changed_ms)))
            }
            _ => Ok(end),
        }
    }

    /// The name holds all fields of the mark, so that one listing returns all flushes.
    pub(crate) fn flush_name(&self, flush: &FlushMark) -> String {
        self.name(FLUSHES, [flush.frame, flush.time_ms, flush.kind as u64])
    }

    pub(crate) fn flushes(&self) -> Result<Vec<FlushMark>> {
        let listed = self.list(FLUSHES, None, usize::MAX)?.into_iter();
        let flushes = listed.map(|([frame, time_ms, kind], _)| {
            let kind = if kind == Flush::All as u64 { Flush::All } else { Flush::Some };
            FlushMark { time_ms, frame, kind, timeline: self.timeline }
        });
        Ok(flushes.collect())
    }
}
