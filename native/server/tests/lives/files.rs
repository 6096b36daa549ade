//! Reads a store's files as the engine's FORMAT.md specifies them, without the code under test.

use std::ops::Range;
use std::path::{Path, PathBuf};

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};

use crate::coverage::LogEnd;

pub const DIR: &str = "/store";
pub const BLOCK: u64 = 4096;

pub fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(name)
}

/// A missing file reads as empty.
pub fn read(disk: &SimIo, path: &Path) -> Vec<u8> {
    let Ok(file) = disk.open(path, OpenMode::Read) else { return Vec::new() };
    let mut bytes = vec![0; file.len().expect("a length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("readable");
    bytes
}

pub fn exists(disk: &SimIo, path: &Path) -> bool {
    disk.identity(path).is_ok()
}

pub fn replace(disk: &SimIo, path: &Path, bytes: &[u8]) {
    if exists(disk, path) {
        disk.remove(path).expect("removed");
    }
    disk.open(path, OpenMode::Create).expect("created").write_durable(bytes, 0).expect("written");
    disk.sync_dir(Path::new(DIR)).expect("synced");
}

/// Removes the files of a directory, if it exists.
pub fn clear(disk: &SimIo, dir: &str) -> std::io::Result<()> {
    let Ok(paths) = disk.list(Path::new(dir)) else { return Ok(()) };
    paths.iter().try_for_each(|path| disk.remove(path))?;
    disk.sync_dir(Path::new(dir))
}

/// The word at this offset, or 0 beyond the end.
pub fn word(bytes: &[u8], offset: u64) -> u64 {
    let word = bytes.get(offset as usize..).and_then(<[u8]>::first_chunk);
    word.copied().map_or(0, u64::from_le_bytes)
}

/// Whether `EXTENT` lists checkpoints, as that of a backup does until a start has replaced it.
pub fn requires_checkpoints(disk: &SimIo) -> bool {
    let extent = read(disk, &path("EXTENT"));
    memchr::memmem::find(
        &extent[..extent.len().min(word(&extent, 12) as u32 as usize)],
        b"checkpoint-",
    )
    .is_some()
}

/// The listed checkpoints that exist, the newest first.
pub fn checkpoints(disk: &SimIo) -> Vec<PathBuf> {
    let list = read(disk, &path("SEGMENTS"));
    let paths = [24, 32].map(|offset| path(&format!("checkpoint-{:012x}", word(&list, offset))));
    paths.into_iter().filter(|path| exists(disk, path)).collect()
}

/// A word of the newest checkpoint's footer.
fn footer_word(disk: &SimIo, index: u64) -> Option<u64> {
    let bytes = read(disk, checkpoints(disk).first()?);
    let trailer = bytes.len() as u64 - 32;
    Some(word(&bytes, trailer - word(&bytes, trailer + 8) + 8 * index))
}

/// Whether frames were written while the newest checkpoint was taken.
pub fn has_fuzzy_checkpoint(disk: &SimIo) -> bool {
    footer_word(disk, 2) < footer_word(disk, 6)
}

/// Whether the newest checkpoint shows how far the frames were durable. That of release 0.2.0 may
/// begin among them, and end in a segment that has no file.
pub fn checkpoint_has_end(disk: &SimIo, segment_bytes: u64) -> bool {
    footer_word(disk, 6).is_some_and(|end| {
        let lacks_file =
            end % segment_bytes == BLOCK && !exists(disk, &segment_path(end / segment_bytes));
        !(lacks_file && has_fuzzy_checkpoint(disk))
    })
}

pub fn checkpoint_shards(disk: &SimIo) -> Option<u16> {
    footer_word(disk, 11).map(|shards| shards as u16)
}

pub fn segment_path(id: u64) -> PathBuf {
    path(&format!("segment-{id:012x}"))
}

/// The IDs of the log's segments, without leftovers.
pub fn log_segments(disk: &SimIo) -> Vec<u64> {
    let list = read(disk, &path("SEGMENTS"));
    let is_listed = |id| (1..=word(&list, 48)).any(|entry| word(&list, 64 * entry) == id);
    let id = |path: PathBuf| {
        u64::from_str_radix(path.to_str()?.strip_prefix(DIR)?.strip_prefix("/segment-")?, 16).ok()
    };
    let ids = disk.file_names().into_iter().filter_map(id);
    ids.filter(|id| *id >= word(&list, 40) || is_listed(*id)).collect()
}

/// The offsets of a segment's frames without their padding, judging by their headers alone.
pub fn frames(segment: &[u8]) -> Vec<Range<u64>> {
    let at = |offset: u64| {
        let is_frame = segment.get(offset as usize..)?.starts_with(b"FRM1");
        is_frame.then(|| offset..offset + word(segment, offset + 32))
    };
    std::iter::successors(at(BLOCK), |frame| at(frame.end.next_multiple_of(BLOCK))).collect()
}

/// The offsets of all frame headers, also behind a gap.
fn headers(segment: &[u8]) -> impl Iterator<Item = u64> {
    let blocks = segment.chunks(BLOCK as usize).zip((0..).step_by(BLOCK as usize));
    blocks.filter(|(block, _)| block.starts_with(b"FRM1")).map(|(_, offset)| offset)
}

/// Whether a later frame says that the one at this offset was durable.
pub fn is_confirmed(segment: &[u8], offset: u64) -> bool {
    headers(segment).any(|later| word(segment, later + 24) > word(segment, offset + 16))
}

/// Whether the last segment has the header of a frame with this number or a higher one.
pub fn has_header_from(disk: &SimIo, number: u64) -> bool {
    log_segments(disk).pop().is_some_and(|id| {
        let bytes = read(disk, &segment_path(id));
        headers(&bytes).any(|offset| word(&bytes, offset + 40) >= number)
    })
}

pub fn has_closing_frame(disk: &SimIo) -> bool {
    log_segments(disk).pop().is_some_and(|id| {
        let bytes = read(disk, &segment_path(id));
        frames(&bytes).pop().is_some_and(|frame| bytes[frame.start as usize + 60] & 1 == 1)
    })
}

/// Classifies the end of the log, whose next frame recovery has numbered `next_frame`.
pub fn log_end(disk: &SimIo, segment_bytes: u64, next_frame: u64) -> LogEnd {
    let log_next = word(&read(disk, &path("SEGMENTS")), 40);
    let Some(id) = log_segments(disk).pop() else {
        return if log_next == 0 { LogEnd::NoFile } else { LogEnd::Compacted };
    };
    let bytes = read(disk, &segment_path(id));
    let span = u64::from(word(&bytes, 32) as u32);
    let len = span * segment_bytes;
    let is_intact = |frame: &Range<u64>| word(&bytes, frame.start + 40) < next_frame;
    let last = frames(&bytes).into_iter().rfind(is_intact);
    let end = last.map_or(BLOCK, |frame| frame.end.next_multiple_of(BLOCK));
    let checkpoint_end = footer_word(disk, 6).unwrap_or(0);
    if id + span < log_next {
        LogEnd::Compacted
    } else if checkpoint_end > id * segment_bytes + len {
        LogEnd::NoFile
    } else if (end..len.min(end + BLOCK)).step_by(512).any(|sector| word(&bytes, sector) != 0)
        || headers(&bytes).any(|offset| offset >= end)
    {
        LogEnd::Torn
    } else if end == BLOCK {
        LogEnd::Empty
    } else if span > 1 {
        LogEnd::Oversized
    } else if end + 2 * BLOCK > len {
        LogEnd::Full
    } else {
        LogEnd::Frames
    }
}

/// The highest sequence with which one of these frames begins, in the last two segments.
pub fn highest_sequence(disk: &SimIo, numbers: Range<u64>) -> Option<u64> {
    let of_segment = |id| {
        let bytes = read(disk, &segment_path(id));
        let with_records = frames(&bytes).into_iter().filter(|it| it.end > it.start + 64);
        let wanted = with_records.filter(|it| numbers.contains(&word(&bytes, it.start + 40)));
        wanted.map(|it| word(&bytes, it.start + 64 + 16) >> 16).max()
    };
    log_segments(disk).into_iter().rev().take(2).filter_map(of_segment).max()
}
