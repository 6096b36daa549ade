//! Refuses a store that has less than its [extent](crate::log::extent) says.

use super::inventory::Inventory;
use crate::Lsn;
use crate::base::io::{is_full, lacks_descriptors};
use crate::format::error::OpenError;
use crate::format::record::manifest::Manifest;
use crate::format::version::Format;
use crate::log::Files;
use crate::log::extent::{EXTENT_FILE, Extent, Recorded, Shortfall};
use crate::store::options::Options;

/// Verifies that no file is missing, and returns the address that the log must reach.
pub(super) fn verify_files(files: &Files, options: &Options) -> Result<Lsn, OpenError> {
    let (io, dir) = (&*files.io, &*files.dir);
    let path = dir.join(EXTENT_FILE);
    let extent = match Extent::read(io, dir, files.log_id).map_err(OpenError::io("read", &path))? {
        Recorded::Known(extent) => extent,
        Recorded::Unknown | Recorded::Invalid => return Ok(0),
        Recorded::Lost => return Err(Shortfall::of_lost_extent(dir).into()),
    };
    let list = super::inventory::read_list_if_there(files)?;
    let shortfalls = extent.shortfalls(io, (dir, files.shift), list.as_ref());
    let mut shortfalls = shortfalls.map_err(OpenError::io("read", dir))?.into_iter();
    // A cluster node keeps companion files elsewhere, and has verified them.
    match shortfalls.find(|it| !it.is_companion || options.replication.is_none()) {
        Some(shortfall) => Err(shortfall.into()),
        None => Ok(extent.log_end),
    }
}

/// Verifies that the frames, which end at `end`, reach the address `expected`.
pub(super) fn verify_end(inventory: &Inventory, end: Lsn, expected: Lsn) -> Result<(), OpenError> {
    match inventory.log.last() {
        Some(last) if end < expected => {
            Err(last.corrupt(end, "the backup is incomplete: its last frames are missing"))
        }
        _ => Ok(()),
    }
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
