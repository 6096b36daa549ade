//! Finds the files that make up the store.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use ferric_io::{File, Mapping, OpenMode, Unreadable};

use crate::format::address::{MERGED, Region};
use crate::format::error::OpenError;
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Frames, HintHeader};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::segments_file::{ListedSegment, SegmentsFile};
use crate::format::record::summary::Summary;
use crate::format::stub::is_stub;
use crate::log::Files;
use crate::log::remote_file::RemoteFile;

/// A segment found on disk.
pub(crate) struct SegmentFile {
    /// First address divided by the segment size.
    pub number: u64,
    pub header: SegmentHeader,
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    /// First address, and the address at which its range ends.
    pub start: u64,
    pub limit: u64,
    /// Bytes of the file that belong to that range.
    pub len: u64,
    /// From the segment list.
    pub summary: Option<Summary>,
    /// It has a summary or a hint, and so takes no more frames.
    pub is_sealed: bool,
    /// From the hint, if that matches the segment list; otherwise zeros.
    frames: Frames,
    /// Offset and error message of the first unreadable block. Set by [`SegmentFile::map`].
    unreadable: OnceLock<(u64, String)>,
}

impl SegmentFile {
    /// Maps the segment without its hint, up to the first unreadable block if there is one. Any
    /// data that is then missing is detected in the same way as corrupt bytes.
    pub(crate) fn map(&self) -> Result<Mapping, OpenError> {
        let outcome = Mapping::read(&*self.file, self.len).or_else(|error| {
            let Some(Unreadable { offset, source }) = Unreadable::of(&error) else {
                return Err(error);
            };
            let (offset, _) = self.unreadable.get_or_init(|| (*offset, source.to_string()));
            Mapping::read(&*self.file, *offset)
        });
        outcome.map_err(OpenError::io("read", &self.path))
    }

    /// The address of the first block that cannot be read, as far as the segment has been mapped.
    pub(crate) fn unreadable(&self) -> Option<u64> {
        self.unreadable.get().map(|(offset, _)| self.start + offset)
    }

    /// The error for corruption at `address`, or for its cause if a block is unreadable.
    pub(crate) fn corrupt(&self, address: u64, what: &str) -> OpenError {
        let (offset, what) = match self.unreadable.get() {
            Some((offset, answer)) => (*offset, format!("this block cannot be read: {answer}")),
            None => (address - self.start, what.to_owned()),
        };
        OpenError::Corrupt { file: self.path.clone(), offset, what }
    }
}

/// The segments of the store.
pub(crate) struct Inventory {
    /// The log's segments, in order.
    pub log: Vec<SegmentFile>,
    pub merged: Vec<SegmentFile>,
    /// The list of segments; `None` in a store that never had a checkpoint.
    pub list: Option<SegmentsFile>,
    /// Checkpoint files by id.
    pub checkpoints: Vec<u64>,
    /// Empty segments that are to be removed from the end of the log, the last one first.
    pub abandoned: Vec<u64>,
    /// Finished or unfinished files that a compaction or a checkpoint has left behind.
    leftovers: Vec<PathBuf>,
}

impl Inventory {
    /// Lists the directory and reads the first block of each segment.
    ///
    /// # Errors
    /// A segment that belongs to the store is missing, or has a wrong header or length.
    pub(crate) fn take(files: &Files) -> Result<Inventory, OpenError> {
        let listing = files.listing().map_err(OpenError::io("list", &files.dir))?;
        let list = if listing.list { Some(read_list(files)?) } else { None };
        let log_next = list.as_ref().map_or(0, |list| list.log_next);
        let mut listed: BTreeMap<u64, ListedSegment> = BTreeMap::new();
        for entry in list.iter().flat_map(|list| &list.segments) {
            listed.insert(entry.number, *entry);
        }
        let mut inventory = Inventory {
            log: Vec::new(),
            merged: Vec::new(),
            list,
            checkpoints: listing.checkpoints,
            abandoned: Vec::new(),
            leftovers: Vec::new(),
        };
        for id in listing.log {
            match listed.remove(&id) {
                None if id < log_next => inventory.leftovers.push(files.path_of(id)),
                entry => {
                    let segment = open_segment(files, id, entry)?;
                    follows(inventory.log.last(), &segment, log_next)?;
                    inventory.log.push(segment);
                }
            }
        }
        for id in listing.merged {
            let number = MERGED >> files.shift | id;
            match listed.remove(&number) {
                // Without a list, a crash has preceded the first one, or it is lost. Copies of
                // records do no harm in the first case, and deltas may need them in the second.
                None if listing.list => inventory.leftovers.push(files.path_of(number)),
                entry => inventory.merged.push(open_segment(files, number, entry)?),
            }
        }
        if !listing.list && inventory.log.is_empty() && !inventory.merged.is_empty() {
            let what = "the file is missing, but the directory has merged segments".into();
            return Err(OpenError::Corrupt { file: files.list_path(), offset: 0, what });
        }
        if let Some((&number, _)) = listed.first_key_value() {
            let (file, what) = (files.path_of(number), "the segment is missing".into());
            return Err(OpenError::Corrupt { file, offset: 0, what });
        }
        inventory.note_checkpoints(files);
        Ok(inventory)
    }

    fn note_checkpoints(&mut self, files: &Files) {
        let kept = self.list.as_ref().map_or([0, 0], |list| [list.newest, list.older]);
        let old = self.checkpoints.iter().filter(|id| !kept.contains(id));
        self.leftovers.extend(old.map(|&id| files.checkpoint_path(id)));
    }

    /// Refuses a store with remote segments if it has no bucket to read them from.
    pub(crate) fn verify_bucket(&self, files: &Files) -> Result<(), OpenError> {
        let remote = self.merged.iter().find_map(|segment| RemoteFile::of(&*segment.file));
        let Some(remote) = remote.filter(|_| files.cloud.is_none()) else { return Ok(()) };
        Err(OpenError::Config(format!(
            "{} has segments in the cloud tier, under {}, but no bucket is set. Set \
             FERRICSTORE_CLOUD_TIER to that bucket. Without a local limit, they then come back to \
             this disk",
            files.dir.display(),
            remote.prefix(),
        )))
    }

    /// Takes the last segment out of the log.
    pub(crate) fn abandon_last(&mut self) {
        self.abandoned.extend(self.log.pop().map(|last| last.number));
    }

    /// The address up to which the log has files.
    pub(crate) fn log_limit(&self) -> u64 {
        self.log.last().map_or(0, |last| last.limit)
    }

    /// Whether compaction has removed a log segment before the last one.
    pub(crate) fn has_gaps(&self) -> bool {
        self.log.iter().map(|it| it.limit - it.start).sum::<u64>() < self.log_limit()
    }

    /// Removes the files that do not belong to the store.
    pub(crate) fn remove_leftovers(&self, files: &Files) -> Result<(), OpenError> {
        self.leftovers
            .iter()
            .try_for_each(|path| files.remove_if_there(path).map_err(OpenError::io("remove", path)))
    }

    /// The first log segment that is newer than the list of segments.
    pub(crate) fn log_next(&self) -> u64 {
        self.list.as_ref().map_or(0, |list| list.log_next)
    }

    /// Segments of every region.
    pub(crate) fn segments(&self) -> impl Iterator<Item = &SegmentFile> {
        self.merged.iter().chain(&self.log)
    }
}

/// The list of segments, if the store has one.
pub(super) fn read_list_if_there(files: &Files) -> Result<Option<SegmentsFile>, OpenError> {
    let listing = files.listing().map_err(OpenError::io("list", &files.dir))?;
    listing.list.then(|| read_list(files)).transpose()
}

fn read_list(files: &Files) -> Result<SegmentsFile, OpenError> {
    let path = files.list_path();
    let file = files.open(&path, OpenMode::Read).map_err(OpenError::io("open", &path))?;
    let len = file.len().map_err(OpenError::io("read", &path))?;
    let mut bytes = vec![0u8; len as usize];
    file.read_exact_at(&mut bytes, 0).map_err(OpenError::reading(&path))?;
    let corrupt = |what| OpenError::Corrupt { file: path.clone(), offset: 0, what };
    let list = SegmentsFile::decode(&bytes).map_err(corrupt)?;
    if list.log_id != files.log_id {
        return Err(corrupt("this segment list belongs to another store".into()));
    }
    Ok(list)
}

/// Opens a segment and checks its header. A segment gets its name only once the header is durable,
/// so a bad header is corruption.
fn open_segment(
    files: &Files,
    number: u64,
    listed: Option<ListedSegment>,
) -> Result<SegmentFile, OpenError> {
    let path = files.path_of(number);
    let start = number << files.shift;
    let corrupt = |offset: u64, what: &str| OpenError::Corrupt {
        file: path.clone(),
        offset,
        what: what.to_owned(),
    };
    let mut file = files.sealed(number, None);
    let mut len = file.len().map_err(OpenError::io("open", &path))?;
    let mut block = vec![0u8; len.min(BLOCK) as usize];
    file.read_exact_at(&mut block, 0).map_err(OpenError::reading(&path))?;
    if is_stub(&block) {
        let remote = RemoteFile::open(file, &block, files.cloud.clone());
        let remote = remote.map_err(|what| corrupt(0, &what))?;
        file = Arc::new(remote);
        len = file.len().map_err(OpenError::io("open", &path))?;
        block.resize(BLOCK as usize, 0);
        file.read_exact_at(&mut block, 0).map_err(OpenError::reading(&path))?;
    }
    let header = SegmentHeader::decode(&block).map_err(|what| corrupt(0, &what))?;
    let ours = (header.log_id, header.shift) == (files.log_id, files.shift);
    let region = if start < MERGED { Region::Log } else { Region::Merged };
    let number_of_id = if region == Region::Log { number } else { number ^ MERGED >> files.shift };
    if !ours || (header.id, header.region) != (number_of_id, region) {
        return Err(corrupt(0, "this segment belongs to another store or position"));
    }
    let limit = start + (u64::from(header.span) << files.shift);
    let summary = listed.and_then(|listed| listed.summary);
    if listed.is_some_and(|listed| listed.span != header.span) {
        return Err(corrupt(0, "this segment's length does not match the segment list"));
    }
    if let Some(summary) = summary
        && !(start + BLOCK..=limit.min(start + len)).contains(&summary.end)
    {
        return Err(corrupt(len, "the segment is truncated"));
    }
    // An intact hint identifies the segment, which may come from a diverged copy of the store.
    let hint = HintHeader::read(&file, limit - start)
        .filter(|hint| (hint.log_id, hint.start) == (files.log_id, start));
    if summary.is_some_and(|listed| hint.is_some_and(|hint| hint.summary != listed)) {
        return Err(corrupt(0, "this segment does not match the segment list"));
    }
    let len = len.min(limit - start);
    let frames = summary.and(hint).map(|hint| hint.frames).unwrap_or_default();
    let unreadable = OnceLock::new();
    let is_sealed = summary.is_some() || hint.is_some();
    Ok(SegmentFile {
        number,
        header,
        path,
        file,
        start,
        limit,
        len,
        summary,
        is_sealed,
        frames,
        unreadable,
    })
}

/// Checks that a log segment may follow `last`. Only compaction leaves gaps, and only below
/// `log_next`.
fn follows(
    last: Option<&SegmentFile>,
    segment: &SegmentFile,
    log_next: u64,
) -> Result<(), OpenError> {
    let expected = last.map_or(0, |last| last.number + u64::from(last.header.span));
    let may_be_gap = segment.number <= log_next && segment.number > expected;
    if segment.number != expected && !may_be_gap {
        return Err(segment.corrupt(segment.start, "the segment before this one is missing"));
    }
    if let Some(last) = last.filter(|last| !may_be_gap && last.frames.last > 0)
        && ![0, last.frames.last + 1].contains(&segment.frames.first)
    {
        // The two may have the right lengths but come from diverged copies of the store.
        return Err(
            segment.corrupt(segment.start, "its frames do not continue the previous segment")
        );
    }
    let end = last.and_then(|last| last.summary).map(|summary| summary.end);
    match (last, end) {
        (Some(last), Some(end)) if !may_be_gap && end != segment.header.previous_end => {
            Err(last.corrupt(end, "a frame is missing or corrupt"))
        }
        _ => Ok(()),
    }
}
