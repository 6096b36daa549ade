//! Moves a value's metadata delta out of a segment that is being compacted.

use crossbeam_epoch as epoch;

use super::locate_chain;
use crate::format::record::Kind;
use crate::format::record::delta::Member;
use crate::keyspace::chains::ColdValue;
use crate::keyspace::shard::Shard;
use crate::log::Write;
use crate::store::core::Core;

impl Core {
    /// Logs a value's newest delta again if it changes only metadata and is the value's only record
    /// that `is_leaving`. Otherwise the caller has the base rewritten.
    pub(crate) fn move_meta_delta(&self, value: ColdValue, is_leaving: impl Fn(&[Member]) -> bool) {
        let shard = &mut *self.keyspace.shards()[usize::from(value.shard)].write();
        let Some((number, handle)) = locate_chain(shard, value) else { return };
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
