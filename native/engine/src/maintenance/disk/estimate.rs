//! Disk space estimates for a store that is not open.

use std::io::{ErrorKind, Result};
use std::path::Path;

use ferric_io::{Io, OpenMode, Volume};

use crate::format::names::{MERGED_PREFIX, PREFIX};
use crate::log::reserve::is_reserve_file;
use crate::store::disk_budget::{Budget, MAX_SPACE_BYTES, Measurement};
use crate::store::options::DEFAULT_SEGMENT_SIZE;

/// A new store's segment takes at most this fraction (1/n) of the disk, since the reserve is a few
/// segments. A small disk never reduces the size below `MIN_SEGMENT_BYTES`.
const DISK_PART: u64 = 200;
const MIN_SEGMENT_BYTES: u64 = 1 << 20;

/// The largest segment size that a new store on this file system gets.
pub(crate) fn largest_segment(volume: &Volume) -> u64 {
    1 << (volume.total / DISK_PART).max(MIN_SEGMENT_BYTES).ilog2()
}

/// The default length of the log's runway: the size of a default segment on this file system, so
/// that smaller segments do not make writers wait sooner.
pub(super) fn default_runway(volume: &Volume, segment_size: u64) -> u64 {
    let default = 1 << (volume.total / DISK_PART).clamp(1, DEFAULT_SEGMENT_SIZE).ilog2();
    segment_size.max(default)
}

/// About how many more bytes a store in `dir` can write before it depends on compaction, and how
/// many it keeps in reserve. The store may be open in another process, or not exist yet.
///
/// # Errors
/// The directory cannot be read.
pub fn usable_space(io: &dyn Io, dir: &Path) -> Result<(u64, u64)> {
    let volume = io.volume(dir)?;
    let (mut held, mut segment_size) = (0, largest_segment(&volume).min(DEFAULT_SEGMENT_SIZE));
    let mut stored = 0;
    for path in io.list(dir)? {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_reserve = is_reserve_file(name);
        if !is_reserve && !name.starts_with(PREFIX) && !name.starts_with(MERGED_PREFIX) {
            continue;
        }
        let len = match io.open(&path, OpenMode::Read).and_then(|file| file.len()) {
            // A running server has removed it meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            len => len?,
        };
        if is_reserve && len > 0 {
            (held, segment_size) = (held + len, len);
        } else {
            stored += len;
        }
    }
    let (pool, hint) = (volume.free.min(MAX_SPACE_BYTES) + held, segment_size / 4);
    let budget =
        Budget::of(Measurement { segment_size, pool, stored, hint, ..Measurement::default() });
    Ok((budget.slack().max(0) as u64, budget.reserve()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_io::sim::SimIo;

    #[test]
    fn reserve_files_do_not_count_against_the_usable_space() {
        let (io, dir) = (SimIo::new(), Path::new("/d"));
        io.create_dir(dir).unwrap();
        io.disk_full_after(200 << 20);
        let (usable, reserve) = usable_space(&io, dir).unwrap();
        assert_eq!((usable + reserve, reserve >> 20), (200 << 20, 4));
        io.open(&dir.join("reserve-0"), OpenMode::Create).unwrap().allocate(1 << 20).unwrap();
        assert_eq!(usable_space(&io, dir).unwrap(), (usable, reserve));
    }
}
