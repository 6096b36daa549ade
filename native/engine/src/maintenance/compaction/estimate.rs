//! Estimates the disk bytes that compacting a segment would copy and free.

use super::statistics::{SegmentInfo, SegmentStats};
use crate::format::address::Region;
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::Hint;
use crate::format::segment_reader::visit_intact;
use crate::log::FileLocation;

/// A tombstone is assumed to be no longer than this.
pub(super) const TOMBSTONE: u64 = 128;

/// The effect of compacting one segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimate {
    /// The segment's size without its hint.
    pub size: u64,
    /// Records that would be copied, and the tombstones among them.
    pub copy: u64,
    pub pinned: u64,
    /// Bytes written if the dead values have expired, and each leaves a tombstone.
    pub worst_copy: u64,
    /// Bytes that would be freed.
    pub gain: u64,
}

impl Estimate {
    pub(super) fn of(stats: &SegmentStats, known: &SegmentInfo) -> Estimate {
        let SegmentInfo { summary, live, .. } = known;
        let counted = stats.record_bytes.get(&known.number).copied();
        let records = counted.unwrap_or_else(|| Estimate::max_record_bytes(known));
        let part = |part: u64, whole: u64| (records as f64 * part as f64 / whole as f64) as u64;
        // Values in the read cache count with their uncompressed size, so the live bytes can exceed
        // the total.
        let needed = match live.bytes < summary.bytes {
            true => part(live.bytes, summary.bytes),
            false => part(live.records, summary.records).min(records),
        };
        let is_droppable = stats.pinned_from(&[*known]) >= summary.max_sequence;
        let pinned = match is_droppable || summary.tombstones == 0 {
            true => 0,
            false if summary.tombstones + live.records == summary.records => records - needed,
            false => part(summary.tombstones, summary.records).min(summary.tombstones * TOMBSTONE),
        };
        let copy = (needed + pinned).min(records);
        let ended = if is_droppable { 0 } else { known.dead_values() * TOMBSTONE };
        let worst_copy = (copy + ended).min(records);
        if known.region != Region::Log {
            return Estimate { size: known.size(), copy, pinned, worst_copy, gain: records - copy };
        }
        let size = known.size().next_multiple_of(stats.segment_size);
        let padding = size.saturating_sub(records + 2 * BLOCK);
        // A chain goes back to the log, where it is padded again.
        let padding = if known.has_chains() && padding < size / 3 { 0 } else { padding };
        Estimate { size, copy, pinned, worst_copy, gain: records - copy + padding }
    }

    /// A bound on the bytes of a segment's records: weights are at least three quarters of lengths.
    pub(super) fn max_record_bytes(known: &SegmentInfo) -> u64 {
        known.size().saturating_sub(BLOCK).min(known.summary.bytes / 3 * 4)
    }

    /// The gain in thousandths of the size.
    pub(super) fn garbage(&self) -> u64 {
        self.gain * 1000 / self.size.max(1)
    }
}

/// The exact bytes of a segment's records; `None` unless it has an intact hint.
pub(super) fn bytes_by_hint(place: &FileLocation, log_id: u64, known: &SegmentInfo) -> Option<u64> {
    let hint = Hint::load(&place.file, place.end, log_id, known.start)?;
    let mut bytes = 0;
    hint.each(|entry| bytes += entry.header.total_len()).ok()?;
    Some(bytes)
}

/// The same from the segment itself; `None` if some records cannot be read.
pub(super) fn bytes_by_frames(
    place: &FileLocation,
    log_id: u64,
    known: &SegmentInfo,
) -> Option<u64> {
    let (mut records, mut bytes) = (0, 0);
    visit_intact(&*place.file, (log_id, known.start, known.size()), &mut |_, header| {
        records += 1;
        bytes += header.total_len();
    });
    (records >= known.summary.records).then_some(bytes)
}
