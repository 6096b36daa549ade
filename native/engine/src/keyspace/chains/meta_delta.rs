//! Deltas that change only a key's expiry or flags.
//!
//! Every record has the key's metadata, so such a delta is needed only while it is the newest. The
//! next one replaces it by referring to the record before it. A chain therefore does not grow, and
//! is not rewritten, however often its expiry is renewed.

use crossbeam_epoch as epoch;

use super::{Chain, ColdValue, Records};
use crate::format::record::Kind;
use crate::format::record::delta::{DeltaHead, Deltas, Member, change_len};
use crate::format::version::Format;
use crate::keyspace::live::Live;
use crate::keyspace::shard::Shard;
use crate::log::Write;
use crate::store::core::Core;
use crate::store::objects::place_of;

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
        let may = self.ends_in_meta && !self.folding && format >= Format::V5;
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

impl Core {
    /// Logs a value's newest delta again if it changes only metadata and is the value's only record
    /// that `is_leaving`. Otherwise the caller has the base rewritten.
    pub(crate) fn move_meta_delta(&self, value: ColdValue, is_leaving: impl Fn(&[Member]) -> bool) {
        let shard = &mut *self.shards[usize::from(value.shard)].write();
        let Some((number, handle)) = place_of(shard, value) else { return };
        let Shard { spaces, live, .. } = shard;
        let Some(chain) = spaces[number].chains.get_mut(handle) else { return };
        let Some(head) = chain.replacing_head(self.log.format.get()) else { return };
        let members = chain.records.members();
        let (others, last) = members.split_at(members.len() - 1);
        if self.log.follows() || chain.damaged || !is_leaving(last) || is_leaving(others) {
            return;
        }
        let (tag, expiry_ms, lead) = (chain.meta.tag(), chain.meta.end_ms(), &head.lead(0));
        let (kind, space, key) = (Kind::Delta, value.space, &*chain.key);
        let write = Write { kind, space, tag, expiry_ms, key, lead, value: &[] };
        let (mut address, len) = (0, write.total_len());
        if self.log.append(&[write], &epoch::pin(), |_, at| address = at).is_ok() {
            chain.records.replace_last(Member::new(address, len), live);
            chain.open = false;
            self.log.kick();
        }
    }
}
