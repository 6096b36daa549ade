//! Finds where the log continues when its frames do not show that: compaction can have removed the
//! newest ones, and a segment gets its file only when it needs one.

use super::Read;
use super::chain::Chain;
use super::inventory::Inventory;
use crate::Lsn;
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::log::{Files, Mark};

const ENDS_BEFORE_CHECKPOINT: &str =
    "a frame is missing or corrupt before the end of the checkpoint";

/// The part of the log that was written while a checkpoint was taken.
#[derive(Clone, Copy)]
pub(crate) struct CheckpointRange {
    pub begin: Mark,
    pub end: Lsn,
}

/// Verifies that the log has all frames that were durable when the checkpoint was complete.
pub(super) fn verify_reaches(
    files: &Files,
    inventory: &Inventory,
    chain: &Chain,
    CheckpointRange { begin, end }: CheckpointRange,
) -> Result<(), OpenError> {
    let limit = inventory.log.last().map_or(0, |last| last.limit);
    let lacks_file = |address: Lsn| address > limit && address % (1 << files.shift) == BLOCK;
    let expected = if !lacks_file(end) {
        end
    } else if !lacks_file(begin.position) {
        begin.position
    } else if begin.position == limit + BLOCK {
        begin.previous_end
    } else {
        0
    };
    match inventory.log.last() {
        _ if chain.end >= expected => Ok(()),
        Some(last) if expected <= limit || begin.position <= limit => {
            Err(last.corrupt(chain.end, ENDS_BEFORE_CHECKPOINT))
        }
        _ => Err(OpenError::Corrupt {
            file: files.path_of(begin.position >> files.shift),
            offset: 0,
            what: "the segment is missing".into(),
        }),
    }
}

/// Moves the end of the log past segments that compaction has removed, and to where a `rejected`
/// checkpoint expects the next frame. The next start may load that checkpoint, for instance with
/// the former number of shards, and would not find frames in another place or with other numbers.
pub(super) fn settle(
    files: &Files,
    inventory: &Inventory,
    index: &mut Read,
    rejected: Option<CheckpointRange>,
) -> Result<(), OpenError> {
    if inventory.log.last().is_some_and(|last| last.limit < inventory.log_next() << files.shift) {
        index.last = None;
    }
    let Some(rejected) = rejected else { return Ok(()) };
    verify_reaches(files, inventory, &index.chain, rejected)?;
    let mark = rejected.begin;
    if mark.position > index.chain.end {
        index.chain = Chain::from(files.log_id, &mark);
        (index.last, index.previous_end) = (None, mark.previous_end);
    } else {
        index.chain.number_from(&mark);
    }
    Ok(())
}
