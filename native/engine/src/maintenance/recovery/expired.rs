//! Removes the keys that had expired before the store was closed, whatever the clock says now.
//! See [`crate::log::expiry_mark`].

use super::state::State;
use crate::format::address::disk_record;
use crate::keyspace::index::{EXPIRY_UNIT_S, Slot};
use crate::log::Segments;
use crate::log::expiry_mark::Marks;

/// Applies the marks that were read, and returns how many keys they removed.
pub(super) fn remove_expired(state: &mut State, segments: &Segments) -> u64 {
    let marks = &state.expiry_marks;
    if marks.horizon(0) == 0 {
        return 0;
    }
    let mut removed = 0;
    for index in state.parts.iter_mut().flat_map(|parts| parts.values_mut()) {
        let before = index.len();
        for table in 0..index.tables() {
            index.retain_in_table(table, |slot| !has_expired(*slot, marks, segments));
        }
        removed += before - index.len();
    }
    removed
}

/// Decides by the slot and the segment's summary where possible, else by the record's header.
fn has_expired(slot: Slot, marks: &Marks, segments: &Segments) -> bool {
    let latest_ms = slot.end().at_ms;
    let earliest_ms = latest_ms.saturating_sub(u64::from(EXPIRY_UNIT_S) * 1000);
    if latest_ms == 0 || earliest_ms >= marks.horizon(0) {
        return false;
    }
    let address = disk_record(slot.address());
    let segment = segments.number_of(address).and_then(|number| segments.state(number));
    if let Some(summary) = segment.and_then(|segment| segment.summary) {
        if earliest_ms >= marks.horizon(summary.min_sequence) {
            return false;
        }
        if slot.expiry_s() != u32::MAX && latest_ms < marks.horizon(summary.max_sequence) {
            return true;
        }
    }
    // An unreadable record stays, so that the corruption is reported when its key is used.
    segments.header_at(address).is_some_and(|header| marks.cover(header.sequence, header.end()))
}
