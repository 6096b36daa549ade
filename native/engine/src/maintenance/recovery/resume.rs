//! Decides where writing continues in a log that has been read.

use std::sync::Arc;

use ferric_io::{File, OpenMode};

use super::inventory::Inventory;
use super::reading::Read;
use crate::Lsn;
use crate::base::deferred_free::DeferredFree;
use crate::base::probe::{broken, mark};
use crate::format::error::OpenError;
use crate::format::record::frame::{BLOCK, Term};
use crate::log::{Buffer, Files, Mark, Memory, Segments, Tail};
use crate::store::core::open_segment_window;
use crate::store::options::Options;

pub(super) struct Resume {
    pub tail: Tail,
    /// The durable position.
    pub mark: Mark,
    /// The tail's segment, if it has a file.
    pub current: Option<(u64, Arc<dyn File>)>,
    /// The segments that are sealed once a frame beyond the given address is durable.
    pub full: Vec<(u64, Lsn)>,
}

impl Resume {
    fn at(tail: Tail, current: Option<(u64, Arc<dyn File>)>, index: &Read) -> Resume {
        let (number, term) = index.chain.last();
        let mark = Mark {
            position: tail.frame_start,
            number: number + 1,
            // Only a shared log has terms other than 1; see FORMAT.md.
            term: Term { number: term.number.max(1), ..term },
            previous_end: tail.previous_end,
        };
        Resume { tail, mark, current, full: Vec::new() }
    }

    /// Keeps the end of the log in the segment with the last frame, until the tail's has one.
    fn hold_last_frame(&mut self, inventory: &Inventory) {
        let mut end = self.tail.previous_end;
        let earlier = inventory.log.iter().rev().filter(|it| it.number < self.tail.segment);
        for segment in earlier {
            // Only an older release has sealed or removed it by now.
            if segment.is_sealed || !(segment.start + BLOCK..=segment.limit).contains(&end) {
                return;
            }
            self.full.insert(0, (segment.number, end));
            if end > segment.start + BLOCK {
                if inventory.log_next() <= segment.number + u64::from(segment.header.span) {
                    self.mark.position = end;
                    self.mark.previous_end = segment.header.previous_end;
                }
                return;
            }
            end = segment.header.previous_end;
        }
    }
}

/// Determines where writing resumes: after the last frame, whose segment is copied into a buffer
/// for that, or in a new segment.
pub(super) fn resume(
    files: &Files,
    inventory: &Inventory,
    segments: &Segments,
    index: &Read,
    options: &Options,
    deferred_free: &DeferredFree,
) -> Result<Resume, OpenError> {
    let mut resume = place_tail(files, inventory, segments, index, options, deferred_free)?;
    let lacks_frames = resume.tail.frame_start == segments.start(resume.tail.segment) + BLOCK;
    if lacks_frames && options.replication.is_none() && !broken!("no opening frame") {
        resume.hold_last_frame(inventory);
    }
    Ok(resume)
}

fn place_tail(
    files: &Files,
    inventory: &Inventory,
    segments: &Segments,
    index: &Read,
    options: &Options,
    deferred_free: &DeferredFree,
) -> Result<Resume, OpenError> {
    let is_shared = options.replication.is_some();
    let size = segments.size();
    let end = index.chain.end;
    let sequence = index.state.sequence;
    let buffer = |len: u64| {
        Buffer::new(len as usize).map_err(OpenError::io("reserve memory for", &files.dir))
    };
    let begin = |number: u64, previous_end: u64| {
        segments.add(number, 1, Some(Memory::Buffer(buffer(size)?)), None);
        let limit = (number + 1) * size;
        let mut tail = Tail::at(number * size + BLOCK, number, 1, limit, sequence);
        tail.previous_end = previous_end;
        Ok(Resume::at(tail, None, index))
    };
    let Some((last, memory)) = inventory.log.last().zip(index.last.as_ref()) else {
        mark!("resume without a last segment");
        return begin(inventory.log_next().max(end / size), index.previous_end);
    };
    // Another store's frames may continue right after the last one.
    let has_space = is_shared || last.header.span == 1 && end + 2 * BLOCK <= last.limit;
    // Never write to a segment that has an unreadable block, or that a backup may have linked.
    if !has_space || last.unreadable().is_some() || last.is_sealed {
        mark!("resume after the last segment");
        return begin(last.number + u64::from(last.header.span), end);
    }
    let bytes = memory.mapped().unwrap_or_default();
    let (span, len) = (last.header.span, last.limit - last.start);
    let used = &bytes[..bytes.len().min((end - last.start) as usize)];
    // Of a segment that is too large for the budget, only the end is kept in memory.
    let window = open_segment_window(options.max_memory, size).unwrap_or(u64::MAX);
    let skipped = (used.len() as u64).saturating_sub(window) & !(segments.granule() - 1);
    let buffer = writable_copy(buffer(len)?, used, skipped as usize);
    let file = files.open(&last.path, OpenMode::Write);
    let file = file.map_err(OpenError::io("open", &last.path))?;
    segments.add(last.number, span, Some(Memory::Buffer(buffer)), Some(Arc::clone(&file)));
    segments.release(last.number, last.start + skipped, deferred_free);
    files.growth.begin(last.len, len);
    let mut tail = Tail::at(end, last.number, span, last.limit, sequence);
    tail.previous_end = last.header.previous_end;
    mark!("resume in the last segment");
    Ok(Resume::at(tail, Some((last.number, file)), index))
}

/// Copies the beginning of a segment into `buffer`, without the first `skipped` bytes.
fn writable_copy(buffer: Buffer, used: &[u8], skipped: usize) -> Buffer {
    assert!(used.len() <= buffer.len(), "a segment of one size");
    let kept = &used[skipped..];
    // SAFETY: `used` fits in the buffer, which is new, so no other code has it and the two do not
    // overlap.
    unsafe { std::ptr::copy_nonoverlapping(kept.as_ptr(), buffer.base().add(skipped), kept.len()) };
    buffer
}
