//! Removes the keys that had expired before the store was closed but not by the present clock.
//! See [`crate::expiry_mark`].

use super::state::State;
use crate::address::lasting_record;
use crate::cloud::RemoteFile;
use crate::expiry_mark::Marks;
use crate::index::{EXPIRY_UNIT_S, Slot};
use crate::log::Segments;
use crate::record::{HEADER, Header};

/// Applies the marks that were read, and returns how many keys they removed. Does nothing unless
/// the clock is behind one of them: otherwise these keys expire again by themselves.
pub(super) fn remove_expired(state: &mut State, segments: &Segments, now_ms: u64) -> u64 {
    let marks = &state.expiry_marks;
    if marks.horizon(0) <= now_ms {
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
    let address = lasting_record(slot.address());
    let segment = segments.number_of(address).and_then(|number| segments.state(number));
    if let Some(summary) = segment.and_then(|segment| segment.summary) {
        if earliest_ms >= marks.horizon(summary.min_sequence) {
            return false;
        }
        if slot.expiry_s() != u32::MAX && latest_ms < marks.horizon(summary.max_sequence) {
            return true;
        }
    }
    // A record that cannot be read stays, so that the damage is reported when its key is used.
    header_at(segments, address)
        .is_some_and(|header| header.end().is_over(marks.horizon(header.sequence)))
}

fn header_at(segments: &Segments, address: u64) -> Option<Header> {
    let place = segments.on_disk(address)?;
    if let Some(remote) = RemoteFile::of(&*place.file) {
        // The highest sequence is the one to which the fewest marks apply.
        let sequence = segments.state(segments.number_of(address)?)?.summary?.max_sequence;
        return remote.head(place.offset).map(|(header, _)| Header { sequence, ..header });
    }
    let mut bytes = [0; HEADER];
    place.file.read_exact_at(&mut bytes, place.offset).ok()?;
    Header::decode(&bytes)
}
