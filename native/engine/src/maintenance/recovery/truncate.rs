//! Truncates the end of a shared log that the other stores do not have.
//!
//! The first discarded frame is wiped, and later segments are removed, last one first. Frames after
//! the wiped one stay on disk: `Frame::may_follow` rejects them regardless of what is written over
//! them.

use std::sync::Arc;

use ferric_io::OpenMode;

use super::frames::Headers;
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::log::Files;

/// Truncates the log after frame `number`, if it has later frames.
///
/// # Errors
/// A file cannot be read or changed. The call may be retried.
pub(super) fn truncate_after(files: &Files, number: u64) -> Result<(), OpenError> {
    let listing = files.listing().map_err(OpenError::io("list", &files.dir))?;
    for &id in listing.log.iter().rev() {
        let (path, start) = (files.path_of(id), id << files.shift);
        let file = files.open(&path, OpenMode::Write).map_err(OpenError::io("open", &path))?;
        let frames = Headers { file: Arc::clone(&file), path, log_id: files.log_id, start };
        let Some(first) = frames.at(start + BLOCK)? else { continue };
        if first.number > number + 1 {
            let removed = files.forget_newest_segment().and_then(|()| files.remove_segments(&[id]));
            removed.map_err(OpenError::io("remove", &frames.path))?;
            continue;
        }
        let mut last = first;
        while last.number <= number {
            let Some(next) = frames.at(last.end())? else { return Ok(()) };
            last = next;
        }
        let wiped = file.write_durable(&[0; BLOCK as usize], last.address - start);
        return wiped.map_err(OpenError::io("write", &frames.path));
    }
    Ok(())
}
