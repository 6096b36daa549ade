//! Locates the frames of a shared log by their headers: those that other stores may lack, and those
//! that are to be truncated.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;

use ferric_io::File;

use super::chain::Chain;
use super::inventory::{Inventory, SegmentFile};
use crate::Lsn;
use crate::format::error::OpenError;
use crate::format::record::frame::{BLOCK, Frame, HEADER};
use crate::log::replication::{FrameInfo, LogEnd};
use crate::log::{Mark, UncommittedFrames};

/// Limits on the listed end of the log, in bytes and in frames. A store that lags by no more than
/// this needs no snapshot.
const MAX_LISTED_BYTES: u64 = 1 << 30;
const MAX_LISTED_FRAMES: usize = 1 << 18;

/// The headers of a segment's frames.
pub(super) struct Headers {
    pub file: Arc<dyn File>,
    pub path: PathBuf,
    pub log_id: u64,
    /// First address of the segment.
    pub start: Lsn,
}

impl Headers {
    pub(super) fn of(segment: &SegmentFile) -> Headers {
        Headers {
            file: Arc::clone(&segment.file),
            path: segment.path.clone(),
            log_id: segment.header.log_id,
            start: segment.start,
        }
    }

    /// The frame at an address; `None` if none begins there.
    pub(super) fn at(&self, address: Lsn) -> Result<Option<Frame>, OpenError> {
        let mut header = [0; HEADER as usize];
        match self.file.read_exact_at(&mut header, address - self.start) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            read => {
                read.map_err(OpenError::io("read", &self.path))?;
                Ok(Frame::decode(&header, self.log_id, address))
            }
        }
    }
}

/// The end of a log that is shared with other stores.
#[derive(Default)]
pub(super) struct SharedEnd {
    pub log_end: LogEnd,
    /// Frames that may not be on any other store.
    pub uncommitted: UncommittedFrames,
}

/// Lists the last frames of a log that has been followed to its end.
pub(super) fn shared_end(inventory: &Inventory, chain: &Chain) -> Result<SharedEnd, OpenError> {
    let (last, term) = chain.last();
    // There is no term before the first frame, even if a checkpoint of the empty store has one.
    let before = (last, if last == 0 { 0 } else { term.number });
    let mut known = LogEnd { before, ..LogEnd::default() };
    let end = chain.end;
    let (mut limit, mut uncommitted) = (end, UncommittedFrames::default());
    let log_next = inventory.log_next();
    let mut committed = chain.committed;
    for segment in inventory.log.iter().rev() {
        // Except for the log's first segment, one is listed only once its first frame is committed.
        // A snapshot that ended before that frame would contradict the list that it contains.
        let is_listed = segment.number < log_next && segment.header.previous_end != 0;
        let headers = Headers::of(segment);
        let (mut frames, mut address) = (Vec::new(), segment.start + BLOCK);
        let mut marks = Vec::new();
        let mut first = None;
        while address < limit
            && let Some(frame) = headers.at(address)?
        {
            if is_listed && first.is_none() {
                committed = committed.max(frame.end());
            }
            first.get_or_insert(frame);
            frames.push(FrameInfo::of(&frame));
            if frame.address >= committed {
                let previous_end = segment.header.previous_end;
                let behind = Mark::behind(&frame, previous_end);
                marks.extend(marks.is_empty().then(|| Mark::before(&frame, previous_end)));
                marks.push(behind);
            }
            address = frame.end();
        }
        let follows = known.frames.first().zip(frames.last());
        if let Some(first) = first
            && follows.is_none_or(|(next, last)| next.number == last.number + 1)
        {
            let before = if first.begins_term() { first.body } else { first.term };
            known.before = (first.number - 1, if first.number == 1 { 0 } else { before });
            if !known.frames.is_empty() && address >= committed {
                uncommitted.full.insert(0, (segment.number, address));
            }
            let next = known.frames.first().map(|next| next.number);
            frames.append(&mut known.frames);
            known.frames = frames;
            if marks.is_empty() {
                // The position before a segment's first frame is in the previous segment.
                if let Some(front) =
                    uncommitted.marks.first_mut().filter(|it| Some(it.number) == next)
                {
                    (front.position, front.previous_end) = (address, segment.header.previous_end);
                }
            } else {
                // The first mark is that same position.
                marks.extend(uncommitted.marks.drain(..).skip(1));
                uncommitted.marks = marks;
            }
        } else if first.is_some() {
            break;
        }
        // Segments that compaction has removed leave a gap.
        let is_enough =
            end - segment.start > MAX_LISTED_BYTES || known.frames.len() > MAX_LISTED_FRAMES;
        if is_enough || segment.header.previous_end == 0 {
            break;
        }
        limit = segment.header.previous_end;
    }
    let is_committed = |frame: &&FrameInfo| frame.address + frame.len <= committed;
    let last = known.frames.iter().take_while(is_committed).last();
    known.committed = last.map_or(known.before.0, |last| last.number);
    Ok(SharedEnd { log_end: known, uncommitted })
}
