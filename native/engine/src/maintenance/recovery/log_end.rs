//! Finds where the log continues when its frames do not show that: compaction can have removed the
//! newest ones, and a segment gets its file only when it needs one.

use std::io::Result as IoResult;

use super::Read;
use super::chain::Chain;
use super::inventory::Inventory;
use crate::Lsn;
use crate::base::io::{is_full, lacks_descriptors};
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::format::record::segments_file::SegmentsFile;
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

/// Moves the end of the log past segments that compaction has removed. A `rejected` checkpoint
/// still says how far the log must reach, and the number of its last frame.
pub(super) fn settle(
    files: &Files,
    inventory: &Inventory,
    index: &mut Read,
    rejected: Option<CheckpointRange>,
) -> Result<(), OpenError> {
    if let Some(rejected) = rejected {
        verify_reaches(files, inventory, &index.chain, rejected)?;
        index.chain.number_from(&rejected.begin);
    }
    let next = inventory.log_next() << files.shift;
    if inventory.log.last().is_some_and(|last| last.limit < next) {
        (index.chain.end, index.last) = (next + BLOCK, None);
    }
    Ok(())
}

/// Takes the checkpoints that were rejected in favor of `used` (0 = none) out of the store. The
/// log may now continue in another place than they expect, and the next start could load them, for
/// instance with the former number of shards. It would then miss the new frames.
pub(super) fn discard_rejected(files: &Files, inventory: &Inventory, used: u64) -> IoResult<()> {
    let Some(list) = inventory.list.as_ref().filter(|list| list.newest != used) else {
        return Ok(());
    };
    match files.replace_list(&SegmentsFile { newest: used, older: 0, ..list.clone() }.encode()) {
        Err(error) if is_full(&error) || lacks_descriptors(&error) => {
            for id in [list.newest, list.older].into_iter().filter(|id| ![0, used].contains(id)) {
                files.remove_if_there(&files.checkpoint_path(id))?;
            }
            files.sync_dir(&files.dir)
        }
        replaced => replaced,
    }
}
