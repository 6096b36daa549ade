//! Points the index to copies.

use std::collections::BTreeSet;

use crossbeam_epoch::{self as epoch, Guard};

use ferric_runtime::thread;

use crate::format::address::{Region, region};
use crate::format::record::delta::Member;
use crate::keyspace::chains::ColdValue;
use crate::keyspace::index::Slot;
use crate::keyspace::live::Live;
use crate::keyspace::shard::{Shard, Space};
use crate::store::core::Core;

/// Entries changed under one hold of a shard's lock.
const BATCH: usize = 64;

/// A record that has been copied.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    pub from: u64,
    pub to: u64,
    /// Length of the copy, which may be shorter.
    pub len: u64,
    pub hash: u32,
    /// Generation of the key space.
    pub space: u32,
    pub shard: u16,
}

/// Repointing an entry takes about as long as copying this many bytes.
const MOVE_WORK_BYTES: usize = 512;

/// Points the entries of moved records to their copies, unless they have changed meanwhile. Adds to
/// `base_rewrites` the values that have new deltas, which refer to the record's old address.
pub(super) fn repoint_all(
    core: &Core,
    moves: &mut [Move],
    base_rewrites: &mut BTreeSet<ColdValue>,
) {
    moves.sort_unstable_by_key(|moved| moved.shard);
    for of_shard in moves.chunk_by(|a, b| a.shard == b.shard) {
        for batch in of_shard.chunks(BATCH) {
            let guard = epoch::pin();
            let mut shard = core.keyspace.shards()[usize::from(of_shard[0].shard)].write();
            // Each entry is a cache miss in a large index; these overlap.
            for moved in batch {
                if let Some(space) = shard.spaces.iter().find(|space| space.id == moved.space) {
                    space.index.prefetch(moved.hash);
                }
            }
            let repoint_one = |moved: &Move| repoint(core, &mut shard, moved, &guard);
            base_rewrites.extend(batch.iter().filter_map(repoint_one));
            drop((shard, guard));
            thread::give_way(batch.len() * MOVE_WORK_BYTES);
        }
    }
}

/// The only place where compaction changes an entry. An entry that was overwritten, removed or
/// flushed since the copy no longer has the old address, and is skipped. Returns a value that needs
/// a new base before the record can be removed.
fn repoint(core: &Core, shard: &mut Shard, moved: &Move, guard: &Guard) -> Option<ColdValue> {
    let Shard { spaces, live, .. } = shard;
    let space = spaces.iter_mut().find(|space| space.id == moved.space)?;
    let is_it = |slot| core.origin(slot, guard) == moved.from;
    let Some(place) = space.index.find(moved.hash, is_it) else {
        return repoint_chain(space, live, moved);
    };
    let old = space.index.slot(place);
    if region(old.address()) == Region::Cache {
        // The entry keeps pointing to the cached copy, whose origin becomes the new address.
        live.moved((moved.from, old), (moved.to, old));
        core.residency.chunks().set_origin(old.address(), moved.to, guard);
        return None;
    }
    let new = Slot::new(moved.hash, moved.to, moved.len, old.end(), old.stamp());
    live.moved((moved.from, old), (moved.to, new));
    space.index.set(place, new);
    None
}

/// The record may belong to a chain by now, or have done so before.
fn repoint_chain(space: &mut Space, live: &mut Live, moved: &Move) -> Option<ColdValue> {
    let (place, handle) = space.chain_with(moved.hash, moved.from)?;
    let handle = handle?;
    if space.chains.move_put(handle, Member::new(moved.to, moved.len), live) {
        return None;
    }
    let stamp = space.chains.get(handle)?.stamp();
    let address = space.index.slot(place).address();
    Some(ColdValue { shard: moved.shard, space: space.id, hash: moved.hash, address, stamp })
}
