//! Gives a compacted value a new base before its next delta, if the log is replayed elsewhere.
//!
//! The cloud tier takes bases out of the log again. A command would therefore never end if it
//! waited for the uploads while it has new bases, or if compaction were faster than it. So it waits
//! once, before its first base, and a commit keeps compaction away from the bases that it has.

use super::uploads::Pacing;
use super::{Key, Locked};
use crate::format::address::ChainLocation;
use crate::format::error::WriteError;
use crate::format::record::delta::Member;
use crate::keyspace::chains::ColdValue;
use crate::keyspace::object::Object;
use crate::store::objects::SMALL_IMAGE;

impl Locked<'_, '_> {
    /// Rewrites the value's base if it is stored where no other record may refer to it. A small one
    /// is rewritten at once.
    pub(super) fn renew_base(&mut self, key: &Key<'_>, handle: u32) -> Result<(), WriteError> {
        let (position, core) = (self.position(key), self.access.core);
        if !core.retention.is_replayable() {
            return Ok(());
        }
        let (number, shard) = (usize::from(key.space), &mut *self.shards[position].1);
        let space = &mut shard.spaces[number];
        let chain = space.chains.get_mut(handle).ok_or(WriteError::NoObject)?;
        let is_due = self.access.pacing == Pacing::Due && !self.access.tends;
        // Deltas are never compacted: the value gets a new base first.
        let put = chain.records.single_put().map(Member::address);
        if put.is_none_or(|address| core.may_be_referenced(address)) {
            if is_due && chain.is_renewed {
                self.access.pacing = Pacing::Done;
            }
            return Ok(());
        }
        if core.storage.remote().is_base_unavailable(chain) {
            return Err(WriteError::Unavailable);
        }
        if !core.log.has_space_for_image(core.image_space(chain.image_len())) {
            return Err(WriteError::Full);
        }
        if is_due {
            core.log.await_uploads(chain.records.bytes())?;
            self.access.pacing = Pacing::Done;
        }
        chain.is_renewed = self.access.pacing == Pacing::Done;
        let is_small = |object: &dyn Object| object.image_len() as u64 <= SMALL_IMAGE;
        if chain.object.as_deref().is_some_and(is_small) {
            return core.rewrite_small(shard, number, handle);
        }
        // The command runs again after the rewrite, so one that cannot succeed would loop for ever.
        if chain.damaged {
            return Err(WriteError::Damaged);
        }
        if core.log.refuses_images() {
            return Err(WriteError::Full);
        }
        let (hash, stamp, space) = (key.hash, chain.stamp(), space.id);
        let address = ChainLocation::Handle(handle).address();
        self.access.missing.add_rewrite(ColdValue {
            shard: key.shard,
            space,
            hash,
            address,
            stamp,
        });
        Err(WriteError::Cold)
    }
}
