//! Rewrites the bases of values that have records in segments being compacted.

use std::collections::BTreeSet;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use ferric_runtime::channel::recv;
use ferric_runtime::sim::probe::mark_if;

use super::control::Throttle;
use super::statistics::SegmentInfo;
use super::{CompactionError, Failure};
use crate::format::address::ChainLocation;
use crate::format::record::delta::Member;
use crate::format::record::frame::BLOCK;
use crate::keyspace::chains::{Chain, ColdValue, RewriteOutcome};
use crate::store::core::Core;
use crate::store::objects::SMALL_IMAGE;

/// Attempts to write a base, and the pause between them. The log may lack space for a while, and an
/// object that was loaded for the rewrite may have been evicted again.
const MAX_ATTEMPTS: u32 = 50;
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Further attempts while the log waits for a commit, which is what makes space in it.
const MAX_STALLED_ATTEMPTS: u32 = 500;

/// Rewrites the base of each of `values` that has records in the `inputs`, so that none remains
/// there.
pub(super) fn rewrite_bases(
    core: &Core,
    values: &BTreeSet<ColdValue>,
    inputs: &[SegmentInfo],
    throttle: &mut Throttle<'_>,
) -> Result<(), Failure> {
    for value in values {
        core.move_meta_delta(*value, |members| are_in(inputs, members));
        rewrite_while(core, value, |chain| are_in(inputs, chain.records.members()), throttle)?;
    }
    Ok(())
}

/// Rewrites a value's base for as long as its chain `needs` it; false if it needed no rewrite.
pub(super) fn rewrite_while(
    core: &Core,
    value: &ColdValue,
    needs: impl Fn(&Chain) -> bool,
    throttle: &mut Throttle<'_>,
) -> Result<bool, CompactionError> {
    let (mut tries, mut stalled) = (0, 0);
    while let Some(needed) = needed(core, value, &needs) {
        if needed.is_unavailable {
            return Err(CompactionError::Unavailable);
        }
        // If the value turns out to be corrupt, its segments are skipped from the next round on.
        if needed.damaged
            || core.log.follows()
            || tries >= MAX_ATTEMPTS + stalled.min(MAX_STALLED_ATTEMPTS)
            || core.log.failure().is_some()
        {
            return Err(CompactionError::Unwritten);
        }
        mark_if("a rewrite outlasts a stalled commit", || tries >= MAX_ATTEMPTS);
        // A single record may have to begin a new segment, and leave the end of this one unused.
        let unused = if needed.len <= SMALL_IMAGE { needed.len + 2 * BLOCK } else { 0 };
        if !core.log.has_space_for_image(core.image_space(needed.len) + unused) {
            return Err(CompactionError::NoSpace);
        }
        if tries == 0 {
            throttle.spend(needed.len)?;
        }
        if rewrite_and_wait(core, value) != Some(RewriteOutcome::Done) {
            let written = core.log.written();
            throttle.rest(RETRY_PAUSE)?;
            stalled += u32::from(core.log.durable() < written && !core.log.admission.is_stuck());
        }
        tries += 1;
    }
    Ok(tries > 0)
}

/// Writes a separate base for each value that uses records of other keys in the `inputs`: a key may
/// have received another key's value while the inputs were read.
pub(super) fn rewrite_shared(
    core: &Core,
    inputs: &[SegmentInfo],
    throttle: &mut Throttle<'_>,
) -> Result<(), Failure> {
    // Shards are scanned one by one, so a value that moves between keys meanwhile could be missed
    // in all of them.
    let _leaving = SharingBlock::announce(core, inputs);
    for _ in 0..MAX_ATTEMPTS {
        let values = sharing(core, inputs, |_| true);
        if values.is_empty() {
            return Ok(());
        }
        rewrite_bases(core, &values, inputs, throttle)?;
    }
    Err(CompactionError::Unwritten.into())
}

/// While this guard lives, no other key can receive a value that has records in the given segments.
pub(super) struct SharingBlock<'c>(&'c Core);

impl SharingBlock<'_> {
    pub(super) fn announce<'c>(core: &'c Core, inputs: &[SegmentInfo]) -> SharingBlock<'c> {
        let ranges = inputs.iter().map(|input| input.start..input.summary.end);
        core.retention.set_leaving(ranges.collect());
        SharingBlock(core)
    }
}

impl Drop for SharingBlock<'_> {
    fn drop(&mut self) {
        self.0.retention.set_leaving(Vec::new());
    }
}

/// Whether a corrupt value uses records of other keys in a segment. Its remaining records must stay
/// in place.
pub(super) fn is_held(core: &Core, input: &SegmentInfo) -> bool {
    !sharing(core, std::slice::from_ref(input), |chain| chain.damaged).is_empty()
}

/// The values with records of other keys in the `inputs`.
fn sharing(
    core: &Core,
    inputs: &[SegmentInfo],
    which: impl Fn(&Chain) -> bool,
) -> BTreeSet<ColdValue> {
    let mut values = BTreeSet::new();
    for (shard, number) in core.keyspace.shards().iter().zip(0..) {
        let shard = shard.read();
        for space in &shard.spaces {
            let of_inputs = space.chains.sharing().filter(|(_, chain)| {
                which(chain) && are_in(inputs, chain.records.shared_members())
            });
            values.extend(of_inputs.map(|(handle, chain)| ColdValue {
                shard: number,
                space: space.id,
                hash: chain.hash,
                address: ChainLocation::Handle(handle).address(),
                stamp: chain.stamp(),
            }));
        }
    }
    values
}

/// Whether one of the records is in one of the segments.
fn are_in(inputs: &[SegmentInfo], members: &[Member]) -> bool {
    let is_in = |member: &Member| {
        inputs.iter().any(|input| (input.start..input.summary.end).contains(&member.address()))
    };
    members.iter().any(is_in)
}

/// Requests a base rewrite and waits for it; `None` if no thread serves such requests any more.
fn rewrite_and_wait(core: &Core, value: &ColdValue) -> Option<RewriteOutcome> {
    let (sender, receiver) = sync_channel(1);
    let notify = move |outcome| {
        let _ = sender.send(outcome);
    };
    core.collections.objects().request_rewrite(*value, Box::new(notify));
    recv(&receiver).ok()
}

/// A base that has to be written.
struct Needed {
    /// Length of the image.
    len: u64,
    /// The rewrite is impossible: the value is corrupt.
    damaged: bool,
    /// The rewrite is impossible for now: the old base is in the cloud tier.
    is_unavailable: bool,
}

/// The base to write, if the value still has a chain that `needs` one.
fn needed(core: &Core, value: &ColdValue, needs: impl Fn(&Chain) -> bool) -> Option<Needed> {
    let mut shard = core.keyspace.shards()[usize::from(value.shard)].write();
    let space = shard.spaces.iter_mut().find(|space| space.id == value.space)?;
    let Some(ChainLocation::Handle(handle)) = ChainLocation::of(value.address) else { return None };
    let chain = space.chains.with_stamp(handle, value.stamp)?;
    let is_unavailable = core.storage.remote().is_base_unavailable(chain);
    needs(chain).then_some(Needed {
        len: chain.image_len(),
        damaged: chain.damaged,
        is_unavailable,
    })
}
