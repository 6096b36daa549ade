//! Sealing a segment that takes no more frames: computing its summary and writing its hint block.

use crossbeam_epoch as epoch;
use ferric_io::{File, Mapping, is_full, write_in_chunks};
use ferric_runtime::thread;

use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Frames, Hint, HintWriter, each_record};
use crate::format::record::segment_header::SegmentHeader;
use crate::format::record::summary::Summary;
use crate::format::segment_reader::visit_intact;
use crate::log::counters::Counters;
use crate::log::{DiskWork, Segments};
use crate::store::core::Core;

/// Records the summary of a sealed segment whose frames are all durable, and appends its hint to
/// its file unless it has one. False if `provide` has no space for a hint of that many bytes: the
/// segment then has only its summary.
///
/// # Errors
/// Describes the failure. The segment is then unchanged, except for bytes that may have been
/// written after its address range.
pub(crate) fn seal(
    core: &Core,
    log_id: u64,
    number: u64,
    provide: impl FnOnce(u64) -> bool,
) -> Result<bool, String> {
    let segments = &core.log.segments;
    let start = segments.start(number);
    let Some(place) = segments.on_disk(start) else { return Ok(true) };
    let failed = |what: &str| {
        let what = what.to_owned();
        move |error: std::io::Error| format!("sealing segment {number:#x}: {what}: {error}")
    };
    let expected = expected_end(segments, number, place.end).map_err(failed("the next header"))?;
    let hint = Hint::load(&place.file, place.end, log_id, start);
    if let Some(hint) = hint
        && Some(hint.header.frames.end) == expected
    {
        segments.set_summary(number, hint.header.summary);
        return Ok(true);
    }
    // Bytes after the frames do not matter, readable or not.
    let end = expected.map_or(place.end, |end| end - start);
    let listed = list_records(segments, log_id, number, &*place.file, end);
    let (writer, frames) =
        listed.inspect_err(|_| core.suspect(start)).map_err(failed("reading it"))?;
    if expected.is_some_and(|end| end != frames.end) {
        core.suspect(start);
        return Err(format!("sealing segment {number:#x}: damaged at address {:#x}", frames.end));
    }
    let (block, summary) = writer.finish(log_id, start, frames);
    if !provide(block.len() as u64) {
        segments.set_summary(number, summary);
        return Ok(false);
    }
    let file = core.log.paced(place.file, DiskWork::Sealing, false);
    write_in_chunks(&*file, &block, place.end).map_err(|error| {
        if is_full(&error) {
            // Compaction frees space, and needs the summary for that.
            segments.set_summary(number, summary);
        }
        failed("writing the hint")(error)
    })?;
    Counters::add(&core.log.counters.hints, block.len() as u64);
    segments.set_summary(number, summary);
    Ok(true)
}

/// Gives a corrupt segment the summary of its intact records and no hint, so that it can be
/// compacted.
pub(crate) fn seal_corrupt(core: &Core, number: u64) {
    let segments = &core.log.segments;
    let start = segments.start(number);
    let Some(place) = segments.on_disk(start) else { return };
    let Ok(Some(end)) = expected_end(segments, number, place.end) else { return };
    let (mut summary, mut is_first) = (Summary { end, ..Summary::default() }, true);
    visit_intact(&*place.file, (core.storage.log_id(), start, end - start), &mut |_, header| {
        summary.add(header, std::mem::take(&mut is_first));
    });
    segments.set_summary(number, summary);
}

/// Replaces the corrupt hint of a segment that was sealed with this `summary`.
///
/// # Errors
/// The frames cannot be read as they were, or the hint cannot be written.
pub(crate) fn rewrite_hint(core: &Core, number: u64, summary: Summary) -> std::io::Result<()> {
    let (segments, log_id) = (&core.log.segments, core.storage.log_id());
    let start = segments.start(number);
    let Some(place) = segments.on_disk(start) else { return Ok(()) };
    let (writer, frames) =
        list_records(segments, log_id, number, &*place.file, summary.end - start)?;
    if frames.end != summary.end {
        return Err(std::io::Error::other("its frames changed while the hint was rebuilt"));
    }
    write_in_chunks(&*place.file, &writer.finish(log_id, start, frames).0, place.end)
}

/// The entries of a hint for the frames before the offset `end`, and which frames these are.
fn list_records(
    segments: &Segments,
    log_id: u64,
    number: u64,
    file: &dyn File,
    end: u64,
) -> std::io::Result<(HintWriter, Frames)> {
    let (start, mut writer) = (segments.start(number), HintWriter::default());
    let frames = with_bytes(segments, number, file, end, |bytes| {
        each_record(bytes, log_id, start, |address, record| {
            writer.add(address - start, &record.header, record.key, record.value);
            thread::give_way(record.value.len());
        })
    })?;
    Ok((writer, frames))
}

/// Where the segment's frames end according to the next segment's header, if there is one.
pub(crate) fn expected_end(
    segments: &Segments,
    number: u64,
    len: u64,
) -> std::io::Result<Option<u64>> {
    let Some(next) = segments.file(number + len / segments.size()) else { return Ok(None) };
    let mut block = vec![0u8; BLOCK as usize];
    next.read_exact_at(&mut block, 0)?;
    let header = SegmentHeader::decode(&block).map_err(std::io::Error::other)?;
    Ok((header.previous_end != 0).then_some(header.previous_end))
}

/// Calls `show` with the bytes of a sealed segment up to `end`. The log bypasses the page cache, so
/// reading the file costs the disk as much as writing it did. It is read only if the bytes are not
/// in memory.
fn with_bytes<R>(
    segments: &Segments,
    number: u64,
    file: &dyn File,
    end: u64,
    show: impl FnOnce(&[u8]) -> R,
) -> std::io::Result<R> {
    let guard = epoch::pin();
    if let Some(memory) = segments.whole_memory(number, &guard) {
        // SAFETY: the segment is sealed, and no page of it is given back while `guard` lives.
        let bytes = unsafe { memory.bytes() };
        return Ok(show(bytes.get(..end as usize).unwrap_or(bytes)));
    }
    drop(guard);
    Ok(show(&Mapping::read(file, file.len()?.min(end))?))
}
