//! Resource limits and lost blocks of a simulated disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Error, Result};

use super::names::InodeId;

/// The unit of data loss, in bytes.
const BLOCK: u64 = 4096;

/// Limits that hold until they are changed, and blocks that cannot be read.
#[derive(Clone, Default)]
pub(super) struct Limits {
    /// The user's quota in bytes. The reported free space ignores it.
    pub(super) quota: Option<u64>,
    /// Files and directories that may be open at a time.
    pub(super) descriptors: Option<u64>,
    /// Whether mapping files is refused.
    pub(super) unmapped: bool,
    /// Whether overwriting needs free space.
    pub(super) copy_on_write: bool,
    /// Lost blocks by file.
    lost: BTreeMap<InodeId, BTreeSet<u64>>,
}

impl Limits {
    /// The device loses the block of a file that `offset` is in.
    pub(super) fn lose(&mut self, id: InodeId, offset: u64) {
        self.lost.entry(id).or_default().insert(offset / BLOCK);
    }

    /// Fails if a block of the range is lost.
    pub(super) fn check_read(&self, id: InodeId, offset: u64, len: u64) -> Result<()> {
        let Some(lost) = self.lost.get(&id).filter(|_| len > 0) else { return Ok(()) };
        let last = offset.saturating_add(len - 1) / BLOCK;
        match lost.range(offset / BLOCK..=last).next() {
            Some(_) => Err(Error::from_raw_os_error(libc::EIO)),
            None => Ok(()),
        }
    }

    /// The device remaps lost blocks that are completely rewritten.
    pub(super) fn written(&mut self, id: InodeId, offset: u64, len: u64) {
        if let Some(lost) = self.lost.get_mut(&id) {
            let whole = offset.div_ceil(BLOCK)..(offset + len) / BLOCK;
            lost.retain(|block| !whole.contains(block));
        }
    }

    /// Fails if no further file can be opened beside the `open` ones.
    pub(super) fn check_open(&self, open: u64) -> Result<()> {
        match self.descriptors {
            Some(limit) if open >= limit => Err(Error::from_raw_os_error(libc::EMFILE)),
            _ => Ok(()),
        }
    }
}
