//! Finds a store's files from its own lists and the names in its directory.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ferric_io::{File, Io, LOCK_FILE, OpenFiles, OpenMode};

use super::report::{CheckReport, Impact};
use crate::base::sort::sort_by_key;
use crate::features::cloud::OWNERSHIP_FILES;
use crate::format::address::{MERGED, Region};
use crate::format::error::OpenError;
use crate::format::names;
use crate::format::names::{MANIFEST_FILE, NEW_CACHE, NEW_MANIFEST_FILE, NEW_STUB};
use crate::format::record::frame::BLOCK;
use crate::format::record::manifest::{LEN as MANIFEST_LEN, Manifest};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::segments_file::{ListedSegment, SegmentsFile};
use crate::format::stub::is_stub;
use crate::log::extent::{EXTENT_FILE, Extent, Recorded, Shortfall};
use crate::log::files::{merged_path, segment_path};
use crate::log::remote_file::RemoteFile;

/// Unfinished and spare files, which hold no data of the store.
const TEMPORARY_FILES: [&str; 8] = [
    NEW_STUB,
    NEW_CACHE,
    names::SPARE,
    names::UNFINISHED,
    names::NEW_SEGMENT,
    names::NEW_CHECKPOINT,
    names::NEW_LIST,
    NEW_MANIFEST_FILE,
];

fn is_temporary(name: &str) -> bool {
    TEMPORARY_FILES.contains(&name) || names::NEW_MERGED.contains(&name)
}

/// Whether `name` is a file that an open store creates but that holds none of its data.
pub fn is_auxiliary_file(name: &str) -> bool {
    is_temporary(name)
        || name == crate::maintenance::scrub::PROGRESS_FILE
        || name == EXTENT_FILE
        || crate::log::reserve::is_reserve_file(name)
}

/// Whether a store may have a file of this name in its directory.
pub fn is_store_file(name: &str) -> bool {
    let fixed = [
        MANIFEST_FILE,
        LOCK_FILE,
        names::LIST,
        names::OWNER_FILE,
        names::NEW_STUB,
        names::NEW_CACHE,
        crate::engine::timeline::TIMELINE_FILE,
    ];
    let prefixes = [names::PREFIX, names::MERGED_PREFIX, names::CHECKPOINT_PREFIX];
    fixed.contains(&name)
        || OWNERSHIP_FILES.contains(&name)
        || is_auxiliary_file(name)
        || prefixes.iter().any(|prefix| id_in(name, prefix).is_some())
}

fn id_in(name: &str, prefix: &str) -> Option<u64> {
    let hex = name.strip_prefix(prefix)?;
    let id = u64::from_str_radix(hex, 16).ok()?;
    (format!("{id:012x}") == hex && id < 1 << 48).then_some(id)
}

const UNKNOWN_EXTENT: &str = "its completeness is unknown: it does not record its files, so a \
    missing end of the log would go unnoticed";

/// Longest list of segments that is read.
const MAX_LIST: u64 = 1 << 30;

/// A segment's file.
pub(super) struct SegmentFile {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    pub file_len: u64,
    pub merged: bool,
    pub id: u64,
    pub span: u32,
    /// `None` if the header is corrupt.
    pub header: Option<SegmentHeader>,
    pub listed: Option<ListedSegment>,
}

impl SegmentFile {
    /// Address of its first byte.
    pub(super) fn start(&self, shift: u32) -> u64 {
        let position = self.id << shift;
        if self.merged { MERGED | position } else { position }
    }

    /// The segment, if it is remote and the bucket is not being read.
    pub(super) fn remote(&self) -> Option<&RemoteFile> {
        RemoteFile::of(&*self.file)
    }

    /// The first id after this segment.
    pub(super) fn next_id(&self) -> u64 {
        self.id + u64::from(self.span)
    }

    /// Bytes of the file that have addresses. The hint follows them.
    pub(super) fn covered(&self, shift: u32) -> u64 {
        u64::from(self.span) << shift
    }
}

/// A store's files.
pub(super) struct Layout {
    pub dir: PathBuf,
    pub log_id: u64,
    pub shift: u32,
    pub list: Option<SegmentsFile>,
    /// Log segments by id, then the merged ones.
    pub segments: Vec<SegmentFile>,
    /// Checkpoints by id.
    pub checkpoints: BTreeMap<u64, PathBuf>,
}

/// The names in a data directory.
#[derive(Default)]
struct Names {
    manifest: bool,
    list: bool,
    log: BTreeMap<u64, PathBuf>,
    merged: BTreeMap<u64, PathBuf>,
    checkpoints: BTreeMap<u64, PathBuf>,
}

impl Names {
    fn is_store(&self) -> bool {
        self.manifest || self.list || !self.log.is_empty() || !self.merged.is_empty()
    }
}

/// Checks that `dir` contains a store, or the remains of one.
///
/// # Errors
/// There is none, or the directory cannot be read.
pub(super) fn expect_store(io: &dyn Io, dir: &Path) -> Result<(), OpenError> {
    if names(io, dir, &mut CheckReport::default())?.is_store() {
        return Ok(());
    }
    Err(OpenError::Config(format!("{} contains no store", dir.display())))
}

fn names(io: &dyn Io, dir: &Path, report: &mut CheckReport) -> Result<Names, OpenError> {
    let mut names = Names::default();
    for path in io.list(dir).map_err(OpenError::io("list", dir))? {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        let name = name.unwrap_or_default();
        let id = |prefix| id_in(&name, prefix);
        if name == MANIFEST_FILE {
            names.manifest = true;
        } else if name == names::LIST {
            names.list = true;
        } else if let Some(id) = id(names::PREFIX) {
            names.log.insert(id, path);
        } else if let Some(id) = id(names::MERGED_PREFIX) {
            names.merged.insert(id, path);
        } else if let Some(id) = id(names::CHECKPOINT_PREFIX) {
            names.checkpoints.insert(id, path);
        } else if is_temporary(&name) {
            report.note(format!("{name}: unfinished or spare file, ignored"));
        } else if !is_store_file(&name) {
            report.others.push(path);
        }
    }
    Ok(names)
}

impl Layout {
    /// Reads the directory, its lists and the first block of each segment. Problems go in the
    /// report. `None` if the store's identity cannot be determined.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub(super) fn take(
        io: &Arc<dyn Io>,
        dir: &Path,
        report: &mut CheckReport,
    ) -> Result<Option<Layout>, OpenError> {
        let names = names(&**io, dir, report)?;
        let manifest = read_manifest(&**io, &dir.join(MANIFEST_FILE), report);
        let mut segments = open_all(&OpenFiles::new(Arc::clone(io)), &names, report);
        let identity = manifest.map(|manifest| (manifest.log_id, manifest.shift));
        let Some((log_id, shift)) = identity.or_else(|| majority(&segments)) else {
            return Ok(None);
        };
        let list =
            names.list.then(|| read_list(&**io, &dir.join(names::LIST), log_id, report)).flatten();
        // With the whole log, this is what a crash in the first compaction leaves.
        let has_whole_log = names.log.contains_key(&0);
        if !names.list && !names.merged.is_empty() && !has_whole_log {
            let what = "the file is missing, but the directory has merged segments";
            report.damage(&dir.join(names::LIST), (0, 0), what, Impact::Store);
        }
        let mut layout = Layout {
            dir: dir.to_owned(),
            log_id,
            shift,
            list: None,
            segments: Vec::new(),
            checkpoints: names.checkpoints,
        };
        segments.retain_mut(|segment| layout.belongs(segment, report));
        sort_by_key(&mut segments, |segment| (segment.merged, segment.id));
        layout.segments = segments;
        layout.list = list;
        layout.apply_list(dir, report);
        layout.set_spans();
        layout.check_gaps(dir, report);
        Ok(Some(layout))
    }

    /// The address up to which the log has files.
    pub(super) fn log_limit(&self) -> u64 {
        let last = self.segments.iter().rfind(|segment| !segment.merged);
        last.map_or(0, |last| last.next_id() << self.shift)
    }

    /// Where the log continues if compaction has removed its newest segments, and otherwise 0.
    pub(super) fn compacted_end(&self) -> u64 {
        let next = self.list.as_ref().map_or(0, |list| list.log_next << self.shift);
        if self.log_limit() < next { next + BLOCK } else { 0 }
    }

    /// Reports files that the extent lists but the store lacks. Returns where the log must end.
    pub(super) fn check_extent(&self, io: &dyn Io, report: &mut CheckReport) -> u64 {
        let path = self.dir.join(EXTENT_FILE);
        let found = Extent::read(io, &self.dir, self.log_id).and_then(|recorded| {
            Ok(match recorded {
                Recorded::Known(extent) => {
                    let list = self.list.as_ref();
                    (extent.shortfalls(io, (&self.dir, self.shift), list)?, extent.log_end)
                }
                Recorded::Lost => {
                    report.has_unknown_end = true;
                    report.note(
                        "without that list, it is unknown whether the newest writes are missing",
                    );
                    (vec![Shortfall::of_lost_extent(&self.dir)], 0)
                }
                Recorded::Unknown => {
                    report.note(UNKNOWN_EXTENT);
                    Default::default()
                }
                Recorded::Invalid => {
                    report.damage(&path, (0, 0), "checksum mismatch", Impact::Harmless);
                    report.note(UNKNOWN_EXTENT);
                    Default::default()
                }
            })
        });
        let (shortfalls, log_end) = found.unwrap_or_else(|error| {
            report.damage(&path, (0, 0), format!("it cannot be verified: {error}"), Impact::Store);
            Default::default()
        });
        for Shortfall { file, len, expected_len, what, .. } in shortfalls {
            if report.corruptions.iter().all(|known| known.file != file) {
                let is_segment = crate::log::files::start_of(&file, self.shift).is_some();
                if is_segment {
                    let bytes = if self.knows_end_of(&file) { 0 } else { expected_len - len };
                    report.loss.ranges += 1;
                    report.loss.bytes += bytes;
                    report.loss.records += bytes / MIN_RECORD_BYTES;
                }
                let impact = if is_segment { Impact::Records } else { Impact::Store };
                report.damage(&file, (len, 0), what, impact);
            }
        }
        log_end
    }

    /// Whether the list or the next segment says where the frames of this file end. Reading the
    /// file then counts what it has lost.
    fn knows_end_of(&self, path: &Path) -> bool {
        let mut rest = self.segments.iter().skip_while(|segment| segment.path != path);
        let Some(segment) = rest.next() else { return false };
        let is_successor = |next: &SegmentFile| {
            !segment.merged && !next.merged && next.id == segment.next_id() && next.header.is_some()
        };
        segment.listed.is_some_and(|listed| listed.summary.is_some())
            || rest.next().is_some_and(is_successor)
    }

    /// Whether a segment belongs to this store. Its header overrides the position in its file name.
    fn belongs(&self, segment: &mut SegmentFile, report: &mut CheckReport) -> bool {
        let Some(header) = segment.header else { return true };
        if (header.log_id, header.shift) != (self.log_id, self.shift) {
            let what = "this segment belongs to another store";
            report.damage(&segment.path, (0, segment.file_len), what, Impact::Store);
            return false;
        }
        if segment.merged != (header.region == Region::Merged) {
            let what = "the segment's kind does not match its file name";
            report.damage(&segment.path, (0, segment.file_len), what, Impact::Store);
            segment.merged = header.region == Region::Merged;
        }
        if header.id != segment.id {
            let what =
                format!("this is segment {:#x}, which does not match its file name", header.id);
            report.damage(&segment.path, (0, segment.file_len), what, Impact::Store);
            segment.id = header.id;
        }
        segment.id < 1 << (48 - self.shift)
    }

    /// Keeps the segments that are listed, and those that are newer than the list.
    fn apply_list(&mut self, dir: &Path, report: &mut CheckReport) {
        let Some(list) = &self.list else { return };
        let merged_bit = MERGED >> self.shift;
        let mut listed: BTreeMap<u64, ListedSegment> =
            list.segments.iter().map(|entry| (entry.number, *entry)).collect();
        self.segments.retain_mut(|segment| {
            let number = if segment.merged { merged_bit | segment.id } else { segment.id };
            segment.listed = listed.remove(&number);
            let is_new = !segment.merged && segment.id >= list.log_next;
            if segment.listed.is_none() && !is_new {
                let name = segment.path.file_name().unwrap_or_default().to_string_lossy();
                report.note(format!("{name}: left over from compaction; not part of the store"));
            }
            segment.listed.is_some() || is_new
        });
        for ListedSegment { number, span, summary } in listed.into_values() {
            let path = match number & merged_bit {
                0 => segment_path(dir, number),
                _ => merged_path(dir, number ^ merged_bit),
            };
            report.damage(&path, (0, 0), "the segment is missing", Impact::Records);
            let (start, size) = (number << self.shift, u64::from(span) << self.shift);
            let bytes = summary.map_or(size, |it| it.end.saturating_sub(start));
            report.loss.ranges += 1;
            report.loss.bytes += bytes;
            report.loss.records += summary.map_or(bytes / MIN_RECORD_BYTES, |it| it.records);
        }
    }

    /// Sets each segment's span, inferring it if the header is corrupt.
    fn set_spans(&mut self) {
        let size = 1u64 << self.shift;
        for at in 0..self.segments.len() {
            let next = self.segments.get(at + 1).filter(|next| !next.merged).map(|next| next.id);
            let segment = &mut self.segments[at];
            let by_name = next.map_or(u64::MAX, |next| next.saturating_sub(segment.id));
            let by_len = segment.file_len.div_ceil(size).min(by_name).clamp(1, 1 << 20);
            segment.span = match (segment.header, segment.listed) {
                (Some(header), _) => header.span,
                (None, Some(listed)) => listed.span.clamp(1, 1 << 20),
                (None, None) => by_len as u32,
            };
        }
    }

    /// Only compaction leaves gaps in the log, and only below the list's `log_next`.
    fn check_gaps(&self, dir: &Path, report: &mut CheckReport) {
        let log_next = self.list.as_ref().map_or(0, |list| list.log_next);
        let mut expected = 0;
        for segment in self.segments.iter().filter(|segment| !segment.merged) {
            if segment.id != expected && segment.id > log_next.max(expected) {
                let missing = log_next.max(expected);
                let path = segment_path(dir, missing);
                let what = format!("missing, as are all segments from here to {:#x}", segment.id);
                report.damage(&path, (0, 0), what, Impact::Records);
                let bytes = (segment.id - missing) << self.shift;
                report.loss.ranges += 1;
                report.loss.bytes += bytes;
                report.loss.records += bytes / MIN_RECORD_BYTES;
            }
            expected = segment.next_id();
        }
    }
}

/// Size in bytes of the smallest record with a key.
pub(super) const MIN_RECORD_BYTES: u64 = 40;

/// The identity and segment size that most segments name.
fn majority(segments: &[SegmentFile]) -> Option<(u64, u32)> {
    let mut votes: BTreeMap<(u64, u32), usize> = BTreeMap::new();
    for header in segments.iter().filter_map(|segment| segment.header) {
        *votes.entry((header.log_id, header.shift)).or_default() += 1;
    }
    let winner = votes.into_iter().max_by_key(|(_, votes)| *votes)?.0;
    (16..=32).contains(&winner.1).then_some(winner)
}

fn read_manifest(io: &dyn Io, path: &Path, report: &mut CheckReport) -> Option<Manifest> {
    let outcome = io.open(path, OpenMode::Read).and_then(|file| {
        let mut bytes = vec![0; file.len()?.min(MANIFEST_LEN as u64 + 1) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    });
    let what = match outcome {
        Ok(bytes) => match Manifest::decode(&bytes) {
            Ok((manifest, _)) => return Some(manifest),
            Err(what) => what,
        },
        Err(error) if error.kind() == ErrorKind::NotFound => "the file is missing".into(),
        Err(error) => format!("it cannot be read: {error}"),
    };
    report.damage(path, (0, MANIFEST_LEN as u64), what, Impact::Store);
    None
}

fn read_list(
    io: &dyn Io,
    path: &Path,
    log_id: u64,
    report: &mut CheckReport,
) -> Option<SegmentsFile> {
    let mut len = 0;
    let outcome = io.open(path, OpenMode::Read).and_then(|file| {
        len = file.len()?;
        let mut bytes = vec![0; len.min(MAX_LIST) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    });
    let what = match outcome.map(|bytes| SegmentsFile::decode(&bytes)) {
        Ok(Ok(list)) if list.log_id == log_id => return Some(list),
        Ok(Ok(_)) => "this list of segments belongs to another store".into(),
        Ok(Err(what)) => what,
        Err(error) => format!("it cannot be read: {error}"),
    };
    report.damage(path, (0, len), what, Impact::Store);
    None
}

/// Reads the headers of all segments.
fn open_all(open: &Arc<OpenFiles>, names: &Names, report: &mut CheckReport) -> Vec<SegmentFile> {
    let log = names.log.iter().map(|(id, path)| (*id, path, false));
    let merged = names.merged.iter().map(|(id, path)| (*id, path, true));
    log.chain(merged)
        .filter_map(|(id, path, merged)| open_segment(open, id, path, merged, report))
        .collect()
}

fn open_segment(
    open: &Arc<OpenFiles>,
    id: u64,
    path: &Path,
    merged: bool,
    report: &mut CheckReport,
) -> Option<SegmentFile> {
    let mut file = open.file(path, None);
    let mut file_len = match file.len() {
        Ok(len) => len,
        Err(error) => {
            let what = format!("it cannot be opened: {error}");
            report.damage(path, (0, 0), what, Impact::Records);
            report.loss.ranges += 1;
            return None;
        }
    };
    let mut block = vec![0; file_len.min(BLOCK) as usize];
    let header = match file.read_exact_at(&mut block, 0) {
        Ok(()) if is_stub(&block) => RemoteFile::open(Arc::clone(&file), &block, None).map(|it| {
            let header = it.segment_header();
            file_len = it.len().unwrap_or(file_len);
            file = Arc::new(it);
            header
        }),
        Ok(()) => SegmentHeader::decode(&block),
        Err(error) => Err(format!("the segment header cannot be read: {error}")),
    };
    let header =
        header.inspect_err(|what| report.damage(path, (0, BLOCK), what, Impact::Store)).ok();
    let (path, listed) = (path.to_owned(), None);
    Some(SegmentFile { path, file, file_len, merged, id, span: 1, header, listed })
}
