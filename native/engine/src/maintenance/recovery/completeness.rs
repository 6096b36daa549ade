//! Refuses a store that has less than its [extent](crate::log::extent) says.

use std::io::ErrorKind;
use std::path::Path;

use ferric_io::{Io, OpenMode, is_full, lacks_descriptors};

use super::frames::Headers;
use super::inventory::{Inventory, SegmentFile};
use crate::Lsn;
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::format::record::manifest::Manifest;
use crate::format::version::Format;
use crate::log::Files;
use crate::log::extent::{EXTENT_FILE, Extent, Recorded, Shortfall};
use crate::store::options::Options;

/// Why a store is refused whose newest writes may be missing.
pub(crate) const UNKNOWN_END: &str = "the store is incomplete: EXTENT is missing, and this file is \
    cut short; copy it again, or run `ferricstore salvage`";

/// What is known about the end of the log before it is read.
#[derive(Clone, Copy)]
pub(super) enum ExpectedEnd {
    /// The frames reach this address.
    AtLeast(Lsn),
    /// The extent is missing. A file that is shorter than its segment still has space left.
    WithinFile,
}

/// Verifies that no file is missing from a store of this format `version`.
pub(super) fn verify_files(
    files: &Files,
    options: &Options,
    version: u32,
) -> Result<ExpectedEnd, OpenError> {
    let (io, dir) = (&*files.io, &*files.dir);
    let path = dir.join(EXTENT_FILE);
    let extent = match Extent::read(io, dir, files.log_id).map_err(OpenError::io("read", &path))? {
        Recorded::Known(extent) => extent,
        // On a full disk the file can stay empty, and the segment's file ends with its frames.
        Recorded::Unknown if version >= Format::V6 as u32 && is_missing(io, &path) => {
            return Ok(ExpectedEnd::WithinFile);
        }
        Recorded::Unknown | Recorded::Invalid => return Ok(ExpectedEnd::AtLeast(0)),
        Recorded::Lost => return Err(Shortfall::of_lost_extent(dir).into()),
    };
    let list = super::inventory::read_list_if_there(files)?;
    let shortfalls = extent.shortfalls(io, (dir, files.shift), list.as_ref());
    let mut shortfalls = shortfalls.map_err(OpenError::io("read", dir))?.into_iter();
    // A cluster node keeps companion files elsewhere, and has verified them.
    match shortfalls.find(|it| !it.is_companion || options.replication.is_none()) {
        Some(shortfall) => Err(shortfall.into()),
        None => Ok(ExpectedEnd::AtLeast(extent.log_end)),
    }
}

fn is_missing(io: &dyn Io, path: &Path) -> bool {
    io.open(path, OpenMode::Read).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Verifies that no frames are missing after `end`.
pub(super) fn verify_end(
    inventory: &Inventory,
    end: Lsn,
    expected: ExpectedEnd,
) -> Result<(), OpenError> {
    match (inventory.log.last(), expected) {
        (Some(last), ExpectedEnd::AtLeast(expected)) if end < expected => {
            Err(last.corrupt(end, "the backup is incomplete: its last frames are missing"))
        }
        (Some(last), ExpectedEnd::WithinFile) if is_cut_short(last, end)? => {
            Err(last.corrupt(end, UNKNOWN_END))
        }
        _ => Ok(()),
    }
}

/// Whether a short file ends with or within its frames, of which the intact ones stop at `end`.
fn is_cut_short(last: &SegmentFile, end: Lsn) -> Result<bool, OpenError> {
    let file_end = last.start + last.len;
    if last.is_sealed || file_end == last.limit || end > last.limit {
        return Ok(false);
    }
    let next = Headers::of(last).at(end)?;
    Ok(next.map_or(end + BLOCK, |frame| frame.end()) > file_end)
}

/// Replaces the extent with that of an open store, whose files are about to change.
pub(super) fn record(
    files: &Files,
    inventory: &Inventory,
    manifest: &Manifest,
    (format, is_backup): (Format, bool),
) -> std::io::Result<()> {
    if is_backup {
        match files.write_manifest(manifest, format) {
            // The backup flag only requires that the extent file exists.
            Err(error) if is_full(&error) || lacks_descriptors(&error) => {}
            written => written?,
        }
    }
    match inventory.log.last() {
        Some(last) => files.record_newest_segment(last.number, last.len),
        None => Ok(()),
    }
}
