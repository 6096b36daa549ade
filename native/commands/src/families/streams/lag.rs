//! A consumer group's count of entries read, and its lag.
//!
//! A group counts the entries delivered to it. The counter becomes invalid when entries ahead of it
//! are deleted, or when the group's position is set manually. At either end of the stream the count
//! is known anyway. The results are those of Redis 8: Redis 7.0 miscounts after a trim.

use ferric_values::stream::{Group, Id, State, UNKNOWN_READ};

/// The stream state that group counters depend on.
#[derive(Clone, Copy)]
pub struct ReadCounter {
    state: State,
    /// The ID of the first entry; the minimum ID if there is none.
    first: Id,
}

impl ReadCounter {
    /// Takes a stream's state and the ID of its first entry.
    pub fn new(state: State, first: Option<Id>) -> ReadCounter {
        ReadCounter { state, first: first.unwrap_or(Id::MIN) }
    }

    /// A group's counter after it has been delivered the entry `id`, following `previous`.
    pub fn advance(&self, read: i64, previous: Id, id: Id) -> i64 {
        // Before the first entry, a trim may have removed some that the group has not counted.
        if read != UNKNOWN_READ && previous >= self.first && !self.has_tombstones_from(previous) {
            return read.wrapping_add(1);
        }
        if self.state.added != 0 { self.count_up_to(id) } else { read }
    }

    /// Number of entries that a group has yet to be delivered, if it is known.
    pub fn lag(&self, group: &Group) -> Option<i64> {
        let added = self.state.added as i64;
        if added == 0 || self.state.length == 0 {
            return Some(0);
        }
        if group.last < self.first && self.state.max_deleted < self.first {
            return Some(self.state.length as i64);
        }
        if group.read != UNKNOWN_READ && !self.has_tombstones_from(group.last) {
            return Some(added.wrapping_sub(group.read));
        }
        let read = self.count_up_to(group.last);
        (read != UNKNOWN_READ).then(|| added.wrapping_sub(read))
    }

    /// Whether entries from `id` on have been deleted.
    fn has_tombstones_from(&self, id: Id) -> bool {
        let State { length, max_deleted, .. } = self.state;
        length != 0 && max_deleted != Id::MIN && id <= max_deleted
    }

    /// The number of entries added up to `id`, or [`UNKNOWN_READ`] if it cannot be determined.
    fn count_up_to(&self, id: Id) -> i64 {
        let State { length, last, max_deleted, added } = self.state;
        let (length, added) = (length as i64, added as i64);
        if added == 0 {
            return 0;
        }
        if length == 0 && id <= last {
            return added;
        }
        if id > last || id != Id::MIN && id < max_deleted {
            return UNKNOWN_READ;
        }
        if id == last {
            return added;
        }
        if max_deleted == Id::MIN || max_deleted < self.first {
            if id < self.first {
                return added.wrapping_sub(length);
            }
            if id == self.first {
                return added.wrapping_sub(length).wrapping_add(1);
            }
        }
        UNKNOWN_READ
    }
}
