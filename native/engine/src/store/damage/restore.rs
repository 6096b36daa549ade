//! Writes corrupt blocks of a segment again from its copy in memory.
//!
//! The bytes are those that the file had, so this also repairs backups that share it.

use std::io::Result;
use std::ops::Range;

use crossbeam_epoch as epoch;
use ferric_io::{File, OpenMode};

use crate::format::record::frame::{self, BLOCK};
use crate::log::Files;
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;

/// Bytes that are compared at a time.
const CHUNK_BYTES: u64 = 1 << 20;

/// Returns how many blocks were written.
pub(super) fn restore_from_memory(core: &Core, files: &Files, number: u64) -> Result<u64> {
    let intact = intact_in_memory(core, number);
    // The cloud tier replaces files under this lock.
    let layout = core.storage.lock_layout();
    let current = core.log.segments.file(number);
    if intact.is_empty() || current.is_none_or(|file| RemoteFile::of(&*file).is_some()) {
        return Ok(0);
    }
    let file = files.open(&files.path_of(number), OpenMode::Write)?;
    drop(layout);
    let (start, mut written) = (core.log.segments.start(number), 0);
    for range in intact {
        for from in range.clone().step_by(CHUNK_BYTES as usize) {
            let chunk = from..range.end.min(from + CHUNK_BYTES);
            let expected = with_memory(core, chunk, <[u8]>::to_vec);
            let Some(expected) = expected.filter(|_| !core.is_closed()) else {
                return Ok(written);
            };
            written += restore_chunk(&*file, from - start, &expected)?;
        }
    }
    Ok(written)
}

fn restore_chunk(file: &dyn File, offset: u64, expected: &[u8]) -> Result<u64> {
    let is_intact = |offset: u64, expected: &[u8]| {
        let mut stored = vec![0; expected.len()];
        file.read_uncached(&mut stored, offset).is_ok() && stored == expected
    };
    if is_intact(offset, expected) {
        return Ok(0);
    }
    let mut written = 0;
    for (block, at) in expected.chunks(BLOCK as usize).zip((offset..).step_by(BLOCK as usize)) {
        if !is_intact(at, block) {
            file.write_durable(block, at)?;
            written += 1;
        }
    }
    Ok(written)
}

/// The addresses of the durable frames that are in memory and pass their checksums there.
fn intact_in_memory(core: &Core, number: u64) -> Vec<Range<u64>> {
    let (segments, mut intact) = (&core.log.segments, Vec::<Range<u64>>::new());
    // A memory mapping is no independent copy of the file.
    let Some(state) = segments.state(number).filter(|it| it.in_memory && !it.mapped) else {
        return intact;
    };
    let (start, limit) = (segments.start(number), segments.start(number + u64::from(state.span)));
    let end = state.summary.map_or(limit.min(core.log.durable()), |summary| summary.end);
    let mut at = start + state.released.next_multiple_of(BLOCK).max(BLOCK);
    while at < end {
        let frame_end =
            |bytes: &[u8]| frame::read(bytes, core.storage.log_id(), at).map(|it| it.0.end());
        let Some(Ok(next)) = with_memory(core, at..end, frame_end) else {
            at += BLOCK;
            continue;
        };
        match intact.last_mut() {
            Some(last) if last.end == at => last.end = next,
            _ => intact.push(at..next),
        }
        at = next;
    }
    intact
}

/// Calls `show` with durable bytes of one segment, if they are in memory.
fn with_memory<R>(core: &Core, range: Range<u64>, show: impl FnOnce(&[u8]) -> R) -> Option<R> {
    let guard = epoch::pin();
    let first = core.log.segments.at(range.start, &guard)?;
    // SAFETY: a segment's memory is contiguous up to the end of its frames, and is released from
    // its beginning on, so all of the range is there if its first byte is. `guard` keeps it, and
    // nothing writes to durable frames.
    Some(show(unsafe { std::slice::from_raw_parts(first, (range.end - range.start) as usize) }))
}
