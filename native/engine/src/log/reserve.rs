//! Files that hold disk space for deletions and compaction, so that other programs cannot take it.
//!
//! Each is as long as a segment and has no contents. They outlast the process: a store that is
//! opened on a full disk needs them most.

use std::io::Result;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use ferric_io::OpenMode;

use super::Files;

const RESERVE_PREFIX: &str = "reserve-";
/// A small file that is given up only after a flush. Releasing segments takes a new list of them,
/// and by then another program may have taken the space of all other reserve files.
const LAST_RESERVE: &str = "reserve-last";
/// Its length is the segment size divided by this, up to the size of a list of 16,000 segments.
const LAST_RESERVE_PART: u64 = 4;
const MAX_LAST_RESERVE_BYTES: u64 = 1 << 20;

pub(crate) fn is_reserve_file(name: &str) -> bool {
    let is_numbered = |rest: &str| rest.parse::<u64>().is_ok();
    name == LAST_RESERVE || name.strip_prefix(RESERVE_PREFIX).is_some_and(is_numbered)
}

impl Files {
    pub(crate) fn last_reserve_bytes(&self) -> u64 {
        ((1 << self.shift) / LAST_RESERVE_PART).min(MAX_LAST_RESERVE_BYTES)
    }

    /// Creates the last reserve, unless it exists.
    pub(crate) fn keep_last_reserve(&self) -> Result<()> {
        if !self.has_last_reserve.load(Ordering::Relaxed) {
            self.allocate(&self.dir.join(LAST_RESERVE), self.last_reserve_bytes())?;
            self.has_last_reserve.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Gives the space of the last reserve back to the file system.
    pub(crate) fn release_last_reserve(&self) -> Result<()> {
        if !self.has_last_reserve.swap(false, Ordering::Relaxed) {
            return Ok(());
        }
        self.remove_if_there(&self.dir.join(LAST_RESERVE))?;
        self.sync_dir(&self.dir)
    }

    fn reserve_path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("{RESERVE_PREFIX}{number}"))
    }

    /// Takes over the reserve files that an earlier run has left, and removes incomplete ones.
    pub(crate) fn adopt_reserve(&self) -> Result<()> {
        let mut held = self.reserve.lock();
        for path in self.paths()? {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if name == LAST_RESERVE {
                let is_whole =
                    self.open(&path, OpenMode::Read)?.len()? == self.last_reserve_bytes();
                self.has_last_reserve.store(is_whole, Ordering::Relaxed);
            }
            let Some(Ok(number)) = name.strip_prefix(RESERVE_PREFIX).map(str::parse) else {
                continue;
            };
            if self.open(&path, OpenMode::Read)?.len()? == 1 << self.shift {
                held.push(number);
            } else {
                self.remove_if_there(&path)?;
            }
        }
        Ok(())
    }

    /// How many reserve files there are.
    pub(crate) fn reserve_files(&self) -> u64 {
        self.reserve.lock().len() as u64
    }

    /// Adds a reserve file. Only one thread does that.
    ///
    /// # Errors
    /// Usually there is no space for it.
    pub(crate) fn grow_reserve(&self) -> Result<()> {
        let number = self.reserve.lock().iter().max().map_or(0, |last| last + 1);
        self.allocate(&self.reserve_path(number), 1 << self.shift)?;
        self.reserve.lock().push(number);
        Ok(())
    }

    /// Gives the space of up to `count` reserve files back to the file system.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub(crate) fn shrink_reserve(&self, count: u64) -> Result<()> {
        let count = count.min(self.reserve_files());
        for _ in 0..count {
            self.take_reserve(|path| self.remove_if_there(path))?;
        }
        if count == 0 { Ok(()) } else { self.sync_dir(&self.dir) }
    }

    /// Calls `consume` to rename or remove a reserve file; false if there is none.
    pub(super) fn take_reserve(&self, consume: impl FnOnce(&Path) -> Result<()>) -> Result<bool> {
        // Locked throughout, so that the name is not reused before the file is gone.
        let mut held = self.reserve.lock();
        let Some(&number) = held.last() else { return Ok(false) };
        consume(&self.reserve_path(number))?;
        held.pop();
        Ok(true)
    }
}
