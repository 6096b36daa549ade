//! The segment files of a data directory.

use std::io::{ErrorKind, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_io::{File, Io, OpenFiles, OpenMode, is_full};
use ferric_runtime::sync::Mutex;

use crate::Lsn;
use crate::base::probe::broken;
use crate::base::tuning::Tuning;
use crate::format::address::{MERGED, Region, position, region};
use crate::format::names::{
    CHECKPOINT_PREFIX, LIST, MERGED_PREFIX, NEW_CACHE, NEW_CHECKPOINT, NEW_LIST, NEW_MERGED,
    NEW_SEGMENT, NEW_STUB, PREFIX, SPARE, UNFINISHED,
};
use crate::format::record::manifest::Manifest;
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::segments_file::SegmentsFile;
use crate::format::version::{Format, write_manifest};
use crate::log::growth::Growth;
use crate::log::remote_file::RemoteStorage;

/// Name of a segment's file.
pub(crate) fn segment_path(dir: &Path, id: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{id:012x}"))
}

/// Name of a merged segment's file.
pub(crate) fn merged_path(dir: &Path, id: u64) -> PathBuf {
    dir.join(format!("{MERGED_PREFIX}{id:012x}"))
}

/// Name of the file of the segment that begins at the address `start`.
pub(crate) fn path_at(dir: &Path, start: u64, shift: u32) -> PathBuf {
    let id = position(start) >> shift;
    match region(start) {
        Region::Log => segment_path(dir, id),
        Region::Merged | Region::Cache | Region::Chain => merged_path(dir, id),
    }
}

/// The numbers of a store's finished files, ascending.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// Ids of log segments.
    pub log: Vec<u64>,
    /// Ids of merged segments.
    pub merged: Vec<u64>,
    /// Ids of checkpoints.
    pub checkpoints: Vec<u64>,
    /// Whether there is a list of segments.
    pub list: bool,
}

/// Where the space of a new segment has come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    FreeSpace,
    Reserve,
}

/// Makes and finds segment files.
pub(crate) struct Files {
    pub io: Arc<dyn Io>,
    pub dir: PathBuf,
    pub log_id: u64,
    pub shift: u32,
    pub tuning: Tuning,
    /// Where remote segments are.
    pub cloud: Option<Arc<dyn RemoteStorage>>,
    /// Segments that are not written to any more.
    open: Arc<OpenFiles>,
    /// The address up to which new segments of the log have taken their space. Locked while one
    /// does, so that a measurement sees either both the file and this, or neither.
    pub allocated_end: Mutex<u64>,
    pub growth: Growth,
    /// Numbers of the reserve files.
    pub(super) reserve: Mutex<Vec<u64>>,
    pub(super) has_last_reserve: AtomicBool,
    /// A file was refused although there seemed to be space: a quota, or a file size limit. Set
    /// until the disk budget has probed how much space there really is.
    pub was_refused: AtomicBool,
    /// A round of compaction needs the free space, so the log takes reserve files first.
    pub spares_free_space: AtomicBool,
    /// Bytes written to merged segments, counted as they are written.
    pub merged_bytes: AtomicU64,
}

impl Files {
    pub(crate) fn new(io: Arc<dyn Io>, dir: PathBuf, log_id: u64, shift: u32) -> Files {
        let open = OpenFiles::new(Arc::clone(&io));
        Files {
            io,
            dir,
            log_id,
            shift,
            tuning: Tuning::default(),
            cloud: None,
            open,
            allocated_end: Mutex::default(),
            growth: Growth::default(),
            reserve: Mutex::default(),
            has_last_reserve: AtomicBool::new(false),
            was_refused: AtomicBool::new(false),
            spares_free_space: AtomicBool::new(false),
            merged_bytes: AtomicU64::new(0),
        }
    }

    /// The file of a segment that has its name and takes no more frames. `same` is the same file,
    /// if it is open.
    pub(crate) fn sealed(&self, number: u64, same: Option<&dyn File>) -> Arc<dyn File> {
        self.open.file(&self.path_of(number), same)
    }

    /// [`Io::open`], closing segment files if there is no free descriptor.
    pub(crate) fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        self.open.with_descriptor(|io| io.open(path, mode))
    }

    /// [`Io::sync_dir`], as [`Files::open`].
    pub(crate) fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.open.with_descriptor(|io| io.sync_dir(dir))
    }

    /// [`write_manifest`], as [`Files::open`].
    pub(crate) fn write_manifest(&self, manifest: &Manifest, format: Format) -> Result<()> {
        self.open.with_descriptor(|io| write_manifest(io, &self.dir, manifest, format))
    }

    pub(super) fn paths(&self) -> Result<Vec<PathBuf>> {
        self.open.with_descriptor(|io| io.list(&self.dir))
    }

    /// Waits until no write of a killed process can still change the log.
    pub(crate) fn await_writes(&self) -> Result<()> {
        self.io.await_writes(&self.dir, PREFIX)
    }

    /// Lists the directory.
    pub(crate) fn listing(&self) -> Result<Listing> {
        let mut listing = Listing::default();
        for path in self.paths()? {
            let Some(name) = path.file_name().and_then(|name| name.to_str()) else { continue };
            let Listing { log, merged, checkpoints, list } = &mut listing;
            *list |= name == LIST;
            let kinds = [(PREFIX, log), (MERGED_PREFIX, merged), (CHECKPOINT_PREFIX, checkpoints)];
            for (prefix, ids) in kinds {
                let hex = name.strip_prefix(prefix);
                ids.extend(hex.and_then(|hex| u64::from_str_radix(hex, 16).ok()));
            }
        }
        let Listing { log, merged, checkpoints, .. } = &mut listing;
        [log, merged, checkpoints].into_iter().for_each(|ids| ids.sort_unstable());
        Ok(listing)
    }

    /// Removes the temporary files of an earlier run.
    pub(crate) fn remove_leftovers(&self) -> Result<()> {
        [SPARE, UNFINISHED, NEW_SEGMENT, NEW_CHECKPOINT, NEW_LIST, NEW_STUB, NEW_CACHE]
            .iter()
            .chain(&NEW_MERGED)
            .try_for_each(|name| self.remove_if_there(&self.dir.join(name)))
    }

    /// Bytes of the reserve files, which hold space but no data.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.reserve_files() << self.shift
    }

    /// Creates a file and reserves its space. If it does not fit, it is removed.
    pub(super) fn allocate(&self, path: &Path, len: u64) -> Result<Arc<dyn File>> {
        self.remove_if_there(path)?;
        let made = self.open(path, OpenMode::Create).and_then(|file| {
            file.allocate(len)?;
            Ok(file)
        });
        if let Err(error) = &made {
            drop(self.io.remove(path));
            self.note_refusal(error, len);
        }
        made
    }

    /// Records a failed write of `len` bytes. If it lacked space although enough seems to be free,
    /// the reported free space cannot be trusted.
    pub(super) fn note_refusal(&self, error: &std::io::Error, len: u64) {
        if is_full(error) && self.io.free_space(&self.dir).is_ok_and(|free| free >= len) {
            self.was_refused.store(true, Ordering::Release);
        }
    }

    /// The file for a log segment. Uses the reserve if there is no other space, because the frames
    /// that need it have been admitted.
    fn allocate_segment(&self, path: &Path, span: u32) -> Result<(Arc<dyn File>, Source)> {
        let len = u64::from(span) << self.shift;
        let of_reserve = |file| (file, Source::Reserve);
        if self.spares_free_space.load(Ordering::Acquire) {
            if span > 1 {
                self.shrink_reserve(span.into())?;
                return self.allocate(path, len).map(of_reserve);
            } else if self.take_reserve(|from| self.io.rename(from, path))? {
                return self.open(path, OpenMode::Write).map(of_reserve);
            }
        }
        let error = match self.allocate(path, len) {
            Err(error) if is_full(&error) => error,
            made => return made.map(|file| (file, Source::FreeSpace)),
        };
        if span > 1 && self.reserve_files() > 0 {
            self.shrink_reserve(span.into())?;
            return self.allocate(path, len).map(of_reserve);
        }
        // Renamed, so that no other program can take the space in between.
        if !self.take_reserve(|from| self.io.rename(from, path))? {
            return Err(error);
        }
        self.open(path, OpenMode::Write).map(of_reserve)
    }

    /// Removes a file; fine if it is not there.
    pub(crate) fn remove_if_there(&self, path: &Path) -> Result<()> {
        match self.io.remove(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Creates the file of a new segment, with its header, and makes its name durable. The file has
    /// a temporary name until then, so that a crash leaves no partial segment. Its disk space is
    /// reserved at once, so writing to it cannot find the disk full. If it `may_grow`, a small
    /// store reserves only the beginning.
    ///
    /// # Errors
    /// The call may be retried if it lacked space ([`is_full`]) or a descriptor.
    pub(crate) fn create_segment(
        &self,
        id: u64,
        span: u32,
        previous_end: u64,
        may_grow: bool,
    ) -> Result<(Arc<dyn File>, Source)> {
        let mut allocated_end = self.allocated_end.lock();
        let whole = u64::from(span) << self.shift;
        let mut len = if may_grow { self.initial_len(span, previous_end) } else { whole };
        let from = self.dir.join(NEW_SEGMENT);
        let (file, source) = if len < whole {
            match self.allocate(&from, len) {
                Err(error) if is_full(&error) && self.reserve_files() > 0 => {
                    len = whole;
                    self.allocate_segment(&from, span)?
                }
                made => (made?, Source::FreeSpace),
            }
        } else {
            self.allocate_segment(&from, span)?
        };
        self.growth.begin(len, whole);
        *allocated_end = (id + u64::from(span)) << self.shift;
        drop(allocated_end);
        let (log_id, shift, region) = (self.log_id, self.shift, Region::Log);
        let header = SegmentHeader { log_id, id, span, shift, previous_end, region };
        let write = if broken!("a segment header is not synced") {
            File::write_all_at
        } else {
            File::write_durable
        };
        write(&*file, &header.encode(), 0).inspect_err(|_| {
            *self.allocated_end.lock() = id << self.shift;
        })?;
        self.io.rename(&from, &segment_path(&self.dir, id))?;
        if !broken!("a segment's name is not synced") {
            self.sync_dir(&self.dir)?;
        }
        Ok((file, source))
    }

    /// Creates the file of a merged segment, with its header. It has a temporary name until
    /// [`Files::name_merged`].
    pub(crate) fn create_merged(&self, lane: usize, id: u64, span: u32) -> Result<Arc<dyn File>> {
        let path = self.dir.join(NEW_MERGED[lane]);
        self.remove_if_there(&path)?;
        let file = self.open(&path, OpenMode::Create)?;
        let (log_id, shift, region) = (self.log_id, self.shift, Region::Merged);
        let header = SegmentHeader { log_id, id, span, shift, previous_end: 0, region };
        file.write_all_at(&header.encode(), 0).inspect_err(|_| drop(self.io.remove(&path)))?;
        Ok(file)
    }

    /// Durably renames the lane's last merged segment, which must be complete and synced.
    pub(crate) fn name_merged(&self, lane: usize, id: u64) -> Result<()> {
        self.io.rename(&self.dir.join(NEW_MERGED[lane]), &merged_path(&self.dir, id))?;
        self.sync_dir(&self.dir)
    }

    /// Removes a merged segment that is not finished, or not wanted.
    pub(crate) fn discard_merged(&self, lane: usize, id: u64) -> Result<()> {
        self.remove_if_there(&self.dir.join(NEW_MERGED[lane]))?;
        self.remove_if_there(&merged_path(&self.dir, id))
    }

    /// Path of the segment with this number.
    pub(crate) fn path_of(&self, number: u64) -> PathBuf {
        path_at(&self.dir, number << self.shift, self.shift)
    }

    /// Number of the merged segment with this id.
    pub(crate) fn merged_number(&self, id: u64) -> u64 {
        MERGED >> self.shift | id
    }

    /// Removes the files of segments that the store no longer consists of.
    pub(crate) fn remove_segments(&self, numbers: &[u64]) -> Result<()> {
        numbers.iter().try_for_each(|&number| self.remove_if_there(&self.path_of(number)))?;
        self.sync_dir(&self.dir)
    }

    /// Path of a checkpoint.
    pub(crate) fn checkpoint_path(&self, id: u64) -> PathBuf {
        self.dir.join(format!("{CHECKPOINT_PREFIX}{id:012x}"))
    }

    /// Path of the list of segments.
    pub(crate) fn list_path(&self) -> PathBuf {
        self.dir.join(LIST)
    }

    /// Creates an empty file for a checkpoint. It has a temporary name until
    /// [`Files::name_checkpoint`].
    pub(crate) fn create_checkpoint(&self) -> Result<Arc<dyn File>> {
        let path = self.dir.join(NEW_CHECKPOINT);
        self.remove_if_there(&path)?;
        self.open(&path, OpenMode::Create)
    }

    /// Durably renames the last created checkpoint, which must be complete and synced.
    pub(crate) fn name_checkpoint(&self, id: u64) -> Result<()> {
        self.io.rename(&self.dir.join(NEW_CHECKPOINT), &self.checkpoint_path(id))?;
        self.sync_dir(&self.dir)
    }

    /// Removes a failed checkpoint, because a full disk needs the space.
    pub(crate) fn discard_checkpoint(&self) {
        // The original failure is the more useful one to report.
        drop(self.remove_if_there(&self.dir.join(NEW_CHECKPOINT)));
    }

    /// Replaces the list of segments, durably.
    pub(crate) fn replace_list(&self, bytes: &[u8]) -> Result<()> {
        let path = self.dir.join(NEW_LIST);
        self.remove_if_there(&path)?;
        self.open(&path, OpenMode::Create)?.write_durable(bytes, 0)?;
        self.io.rename(&path, &self.list_path())?;
        self.sync_dir(&self.dir)
    }
}

/// The first address of the segment in this file, derived from the file's name.
pub(crate) fn start_of(path: &Path, shift: u32) -> Option<Lsn> {
    let name = path.file_name()?.to_str()?;
    let (region, id) = match name.strip_prefix(PREFIX) {
        Some(id) => (0, id),
        None => (MERGED, name.strip_prefix(MERGED_PREFIX)?),
    };
    let id = u64::from_str_radix(id, 16).ok().filter(|id| *id < MERGED >> shift)?;
    Some(region | id << shift)
}

/// The list of segments as it is on disk, if there is one.
pub(crate) fn read_list(files: &Files) -> Result<Option<SegmentsFile>> {
    let file = match files.open(&files.list_path(), OpenMode::Read) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(&mut bytes, 0)?;
    SegmentsFile::decode(&bytes).map(Some).map_err(std::io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferric_io::sim::SimIo;

    #[test]
    fn a_new_segment_leaves_the_free_space_to_a_round_that_needs_it() {
        let (io, dir) = (SimIo::new(), Path::new("/d"));
        io.create_dir(dir).unwrap();
        io.disk_full_after(3 << 16);
        let files = Files::new(Arc::new(io.clone()), dir.into(), 7, 16);
        files.grow_reserve().unwrap();
        files.spares_free_space.store(true, Ordering::Release);
        files.create_segment(0, 1, 0, false).unwrap();
        assert_eq!((files.reserve_files(), io.free_space(dir).unwrap()), (0, 2 << 16));
    }
}
