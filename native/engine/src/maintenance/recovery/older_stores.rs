//! The ends of a log that only releases up to 0.3.0 have left.
//!
//! Those had no [opening frame](crate::log). They listed an empty segment, let a checkpoint end in
//! a segment without a file, and compacted the segment with the newest frame. The frames of such a
//! store do not show where it continues, until a start has written an opening frame.

use super::chain::Chain;
use super::inventory::Inventory;
use crate::Lsn;
use crate::base::probe::{broken, mark};
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::log::{Files, Mark};

const ENDS_BEFORE_CHECKPOINT: &str =
    "a frame is missing or corrupt before the end of the checkpoint";

/// The part of the log that was written while a checkpoint was taken.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckpointRange {
    pub begin: Mark,
    pub end: Lsn,
}

/// The address that the frames must reach, in a log whose files cover the addresses up to `limit`.
/// That is the checkpoint's end, unless it lies in a segment without a file.
pub(crate) fn required_end(range: CheckpointRange, limit: Lsn, shift: u32) -> Lsn {
    let CheckpointRange { begin, end } = range;
    let lacks_file = |address: Lsn| address > limit && address % (1 << shift) == BLOCK;
    if !lacks_file(end) || broken!("a checkpoint that ends without a file is refused") {
        end
    } else if !lacks_file(begin.position) {
        mark!("checkpoint ends without a file");
        begin.position
    } else if begin.position == limit + BLOCK {
        mark!("checkpoint begins without a file");
        begin.previous_end
    } else {
        mark!("checkpoint begins after compacted segments");
        0
    }
}

impl CheckpointRange {
    /// Verifies that the frames, which stop at `end`, include all that were durable when the
    /// checkpoint was complete.
    pub(super) fn verify_reached(
        self,
        files: &Files,
        inventory: &Inventory,
        end: Lsn,
    ) -> Result<(), OpenError> {
        let limit = inventory.log_limit();
        let expected = required_end(self, limit, files.shift);
        match inventory.log.last() {
            _ if end >= expected => Ok(()),
            Some(last) if expected <= limit || self.begin.position <= limit => {
                Err(last.corrupt(end, ENDS_BEFORE_CHECKPOINT))
            }
            _ => Err(missing_segment(files, self.begin.position)),
        }
    }
}

/// Verifies that the frames, which stop at `end`, include the newest `record` of a checkpoint. If
/// that ends in a segment without a file, only its entries show that the last frames were durable.
pub(super) fn verify_record_reached(
    inventory: &Inventory,
    record: Lsn,
    end: Lsn,
) -> Result<(), OpenError> {
    match inventory.log.last() {
        Some(last) if record >= end => Err(last.corrupt(end, ENDS_BEFORE_CHECKPOINT)),
        _ => Ok(()),
    }
}

fn missing_segment(files: &Files, address: Lsn) -> OpenError {
    let file = files.path_of(address >> files.shift);
    OpenError::Corrupt { file, offset: 0, what: "the segment is missing".into() }
}

/// Finds the end of a log whose newest frames compaction has removed. `used` is where the
/// checkpoint that was loaded begins. Returns whether the log continues behind all its files.
pub(super) fn settle(
    files: &Files,
    inventory: &Inventory,
    chain: &mut Chain,
    used: Option<Lsn>,
    rejected: Option<CheckpointRange>,
) -> Result<bool, OpenError> {
    let limit = inventory.log_limit();
    if let Some(begin) = used.filter(|it| *it > limit && it % (1 << files.shift) != BLOCK) {
        return Err(missing_segment(files, begin));
    }
    let next = inventory.log_next() << files.shift;
    let is_compacted = limit < next && !broken!("the log continues in a compacted place");
    if is_compacted && !broken!("a backup with a compacted end is incomplete") {
        mark!("the end of the log is compacted");
        chain.end = chain.end.max(next + BLOCK);
    }
    let has_lost_frames = is_compacted && !broken!("frames are numbered after an older segment")
        || !chain.has_number() && inventory.has_gaps();
    if used.is_none() && has_lost_frames {
        match rejected {
            Some(_) if broken!("a rejected checkpoint does not number the frames") => {}
            Some(CheckpointRange { begin, .. }) => {
                mark!("frame number from a rejected checkpoint");
                chain.set_last(begin.number - 1, begin.term);
            }
            None if broken!("frame numbers restart") => {}
            None => {
                // Each frame takes a block, so no frame has had a higher number.
                mark!("frame number from the address");
                chain.set_last(chain.end / BLOCK, chain.last().1);
            }
        }
    }
    Ok(is_compacted)
}

/// Whether a single server has left the segment with the last frame for good. A cluster that starts
/// from this store must not continue there: the file may be linked by a backup, or be gone.
/// `is_empty` says that an empty segment follows.
pub(super) fn has_left_last_frame(inventory: &Inventory, is_empty: bool, is_backup: bool) -> bool {
    let has_left = match &inventory.log[..] {
        [.., previous, last] if is_empty => {
            is_backup
                || previous.is_sealed
                || previous.limit < last.start
                || last.number < inventory.log_next()
        }
        log => log.last().is_some_and(|last| last.is_sealed),
    };
    if has_left {
        mark!("the segment of the last frame was left");
    }
    has_left && !broken!("a node removes a listed segment")
}
