//! Other bases for values whose records are to go.

use std::collections::BTreeSet;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use super::control::Throttle;
use super::survey::Known;
use super::{Failure, MergeError};
use crate::address::ChainPlace;
use crate::chains::{Chain, ColdValue, Folded};
use crate::core::Core;
use crate::objects::SMALL_IMAGE;
use crate::record::delta::Member;
use crate::record::frame::BLOCK;

/// How often a base is tried: the log may have no room for it for a while, and an object that has been
/// brought into memory for it may have been driven out again. And the time between two tries.
const TRIES: u32 = 50;
pub(super) const PAUSE: Duration = Duration::from_millis(20);

/// Has a new base written for each of `values` that has records in the `inputs`, so that none has any
/// more.
pub(super) fn fold_all(
    core: &Core,
    values: &BTreeSet<ColdValue>,
    inputs: &[Known],
    throttle: &mut Throttle<'_>,
) -> Result<(), Failure> {
    for value in values {
        core.move_meta_delta(*value, |members| are_in(inputs, members));
        fold_while(core, value, |chain| are_in(inputs, chain.records.members()), throttle)?;
    }
    Ok(())
}

/// Has a new base written for a value as long as its chain `needs` one; false if it needed none.
pub(super) fn fold_while(
    core: &Core,
    value: &ColdValue,
    needs: impl Fn(&Chain) -> bool,
    throttle: &mut Throttle<'_>,
) -> Result<bool, MergeError> {
    let mut tries = 0;
    while let Some(needed) = needed(core, value, &needs) {
        if needed.is_unavailable {
            return Err(MergeError::Unavailable);
        }
        // The segments of a value that has turned out to be damaged are left alone from the next
        // round on.
        if needed.damaged || core.log.follows() || tries >= TRIES || core.log.failure().is_some() {
            return Err(MergeError::Unwritten);
        }
        // A single record may have to begin a new segment, and leave the end of this one unused.
        let unused = if needed.len <= SMALL_IMAGE { needed.len + 2 * BLOCK } else { 0 };
        if !core.log.has_space_for_image(core.image_space(needed.len) + unused) {
            return Err(MergeError::NoSpace);
        }
        if tries == 0 {
            throttle.spend(needed.len)?;
        }
        if fold(core, value) != Some(Folded::Done) {
            throttle.rest(PAUSE)?;
        }
        tries += 1;
    }
    Ok(tries > 0)
}

/// Has a base of its own written for each value of which there are records of other keys in the `inputs`: a key may have
/// got the value of another one while these were read.
pub(super) fn fold_sharing(
    core: &Core,
    inputs: &[Known],
    throttle: &mut Throttle<'_>,
) -> Result<(), Failure> {
    // Shards are looked through one by one: a value that went from key to key meanwhile could be missed in all of them.
    let _leaving = Leaving::announce(core, inputs);
    loop {
        let values = sharing(core, inputs, |_| true);
        if values.is_empty() {
            return Ok(());
        }
        fold_all(core, &values, inputs, throttle)?;
    }
}

/// While this lives, no other key gets a value that is in records of some segments.
pub(super) struct Leaving<'c>(&'c Core);

impl Leaving<'_> {
    pub(super) fn announce<'c>(core: &'c Core, inputs: &[Known]) -> Leaving<'c> {
        let ranges = inputs.iter().map(|input| input.start..input.summary.end);
        *core.leaving.lock() = ranges.collect();
        Leaving(core)
    }
}

impl Drop for Leaving<'_> {
    fn drop(&mut self) {
        self.0.leaving.lock().clear();
    }
}

/// Whether a damaged value has records of other keys in a segment: what is left of it stays where it is.
pub(super) fn is_held(core: &Core, input: &Known) -> bool {
    !sharing(core, std::slice::from_ref(input), |chain| chain.damaged).is_empty()
}

/// The values with records of other keys in the `inputs`.
fn sharing(core: &Core, inputs: &[Known], which: impl Fn(&Chain) -> bool) -> BTreeSet<ColdValue> {
    let mut values = BTreeSet::new();
    for (shard, number) in core.shards.iter().zip(0..) {
        let shard = shard.read();
        for space in &shard.spaces {
            let of_inputs = space
                .chains
                .sharing()
                .filter(|(_, chain)| which(chain) && are_in(inputs, chain.records.of_others()));
            values.extend(of_inputs.map(|(handle, chain)| ColdValue {
                shard: number,
                space: space.id,
                hash: chain.hash,
                address: ChainPlace::Handle(handle).address(),
                stamp: chain.stamp(),
            }));
        }
    }
    values
}

/// Whether one of the records is in one of the segments.
fn are_in(inputs: &[Known], members: &[Member]) -> bool {
    let is_in = |member: &Member| {
        inputs.iter().any(|input| (input.start..input.summary.end).contains(&member.address()))
    };
    members.iter().any(is_in)
}

/// Has a base written; `None` if nobody does that any more.
fn fold(core: &Core, value: &ColdValue) -> Option<Folded> {
    let (sender, receiver) = sync_channel(1);
    let told = move |outcome| {
        let _ = sender.send(outcome);
    };
    core.objects.fold(*value, Box::new(told));
    receiver.recv().ok()
}

/// A base that has to be written.
struct Needed {
    /// Length of the image.
    len: u64,
    /// It cannot be: the value is damaged.
    damaged: bool,
    /// It cannot be now: the old one is in the cloud tier.
    is_unavailable: bool,
}

/// What has to be written if the value still has a chain that `needs` a base.
fn needed(core: &Core, value: &ColdValue, needs: impl Fn(&Chain) -> bool) -> Option<Needed> {
    let mut shard = core.shards[usize::from(value.shard)].write();
    let space = shard.spaces.iter_mut().find(|space| space.id == value.space)?;
    let Some(ChainPlace::Handle(handle)) = ChainPlace::of(value.address) else { return None };
    let chain = space.chains.with_stamp(handle, value.stamp)?;
    let is_unavailable = core.is_base_unavailable(chain);
    needs(chain).then_some(Needed {
        len: chain.image_len(),
        damaged: chain.damaged,
        is_unavailable,
    })
}
