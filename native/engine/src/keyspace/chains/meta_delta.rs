//! Deltas that change only a key's expiry or flags.
//!
//! Every record has the key's metadata, so such a delta is needed only while it is the newest. The
//! next one replaces it by referring to the record before it. A chain therefore does not grow, and
//! is not rewritten, however often its expiry is renewed.

use super::{Chain, Records};
use crate::format::record::delta::{DeltaHead, Deltas, Member, change_len};
use crate::format::version::Format;
use crate::keyspace::live::Live;

impl Records {
    /// The head of a delta that takes the place of the newest record, if that is a delta.
    pub(crate) fn head_in_place_of_last(&self) -> Option<DeltaHead> {
        let (last, earlier) = self.deltas().split_last()?;
        let previous = self.newest_with(earlier.last());
        (self.newest() == *last).then_some(DeltaHead { previous, deltas: self.deltas })
    }

    /// Replaces the newest record by `delta`, whose head is from `head_in_place_of_last`.
    pub(crate) fn replace_last(&mut self, delta: Member, live: &mut Live) {
        live.add_member(delta);
        if let Some(old) = self.extend_last(delta, 0) {
            live.remove_member(old);
        }
    }
}

impl Chain {
    /// The head of a delta that replaces the newest record, if that may be done. Followers of
    /// format 4 would have to read the chain from disk each time.
    pub(crate) fn replacing_head(&self, format: Format) -> Option<DeltaHead> {
        // A base that is being written counts the deltas that it has seen.
        let may = self.ends_in_meta && !self.is_rewriting() && format >= Format::V5;
        may.then(|| self.records.head_in_place_of_last()).flatten()
    }

    /// The records to build the object from, excluding a delta that may be replaced meanwhile.
    pub(super) fn records_of_object(&self) -> Records {
        let mut records = self.records.clone();
        if self.ends_in_meta && !records.deltas().is_empty() {
            records.members.pop();
            let Deltas { count, bytes } = records.deltas;
            let bytes = bytes.saturating_sub(change_len(0) as u64);
            records.deltas = Deltas { count: count.saturating_sub(1), bytes };
        }
        records
    }
}
