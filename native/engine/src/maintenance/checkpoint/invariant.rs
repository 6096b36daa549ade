//! What must be true of a list of segments before it replaces the current one.

use std::ops::Range;

use crate::Lsn;
use crate::format::address::is_in_log;
use crate::format::record::frame::BLOCK;
use crate::format::record::segments_file::SegmentsFile;

/// Describes what is wrong with a list that gives up the addresses `removed`, in a log that is
/// durable up to `durable`.
pub(super) fn violation(
    list: &SegmentsFile,
    shift: u32,
    removed: &[Range<Lsn>],
    durable: Lsn,
) -> Option<String> {
    let of = |start: Lsn, what: &str| Some(format!("segment {:#x} {what}", start >> shift));
    // Recovery expects all segments from here on.
    let unlisted_from = list.log_next << shift;
    for range in removed.iter().filter(|range| is_in_log(range.start)) {
        if range.end >= durable || range.end > unlisted_from {
            return of(range.start, "would be removed, although the log ends in it");
        }
    }
    let mut previous_limit = 0;
    for listed in &list.segments {
        let start = listed.number << shift;
        let limit = (listed.number + u64::from(listed.span)) << shift;
        if start < std::mem::replace(&mut previous_limit, limit) {
            return of(start, "overlaps the one before it");
        }
        if listed.summary.is_some_and(|it| !(start + BLOCK..=limit).contains(&it.end)) {
            return of(start, "has frames outside its addresses");
        }
        if is_in_log(start) && (start >= durable || limit > unlisted_from) {
            return of(start, "would be listed before the log has reached it");
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::segments_file::ListedSegment;
    use crate::format::record::summary::Summary;

    const SIZE: u64 = 1 << 16;

    #[test]
    fn a_list_that_recovery_would_refuse_or_misread_is_a_violation() {
        let judge = |listed: &[(u64, u32, Option<u64>)], removed: u64, durable| {
            let segments = listed.iter().map(|&(number, span, end)| {
                let summary = end.map(|end| Summary { end, ..Summary::default() });
                ListedSegment { number, span, summary }
            });
            let list =
                SegmentsFile { log_next: 3, segments: segments.collect(), ..Default::default() };
            let removed = removed * SIZE..(removed + 1) * SIZE;
            violation(&list, 16, &[removed], durable).unwrap_or_default()
        };
        let (sealed, open) = ((1, 1, Some(2 * SIZE)), (2, 1, None));
        assert_eq!(judge(&[sealed, open], 0, 3 * SIZE), "");
        assert!(judge(&[sealed], 2, 3 * SIZE).contains("the log ends in it"));
        assert!(judge(&[sealed, open], 0, 2 * SIZE).contains("before the log has reached it"));
        assert!(judge(&[(1, 2, None), open], 0, 3 * SIZE).contains("overlaps"));
        assert!(judge(&[(1, 1, Some(SIZE)), open], 0, 3 * SIZE).contains("outside"));
    }
}
