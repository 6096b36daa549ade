//! Estimates the space needed to compact segments that hold the deltas of many values.
//!
//! The records of a chain cannot move, so a segment is released only when every chain in it has a
//! new base. If values were changed in turn, most of them are rewritten before the first segment is
//! released. This module finds an order of rewriting and the space that it needs at its peak. The
//! disk budget keeps that space in reserve.

use std::collections::BTreeSet;

use ferric_runtime::random::HashMap;

use crate::base::sort::sort_by_key;
use crate::format::address::{ChainLocation, is_in_log};
use crate::format::record::delta::Member;
use crate::keyspace::chains::{Chain, ColdValue};
use crate::store::core::Core;
use crate::store::objects::SMALL_IMAGE;

/// Chains examined per hold of a shard's lock.
const BATCH: u32 = 256;
/// An image length at which the padding of the last part does not matter.
const MANY_PARTS: u64 = 16 << 20;

/// A value's position in the order. Values whose bases share a segment are adjacent, and merged
/// segments come first, because no deltas keep them from being released.
type Rank = (bool, u64);

/// A value with deltas, and the bytes of the log that its new base takes.
#[derive(Clone, Copy)]
pub(crate) struct Rewrite {
    pub(super) value: ColdValue,
    pub bytes: u64,
    /// Bytes that must be free before the rewrite begins.
    required: u64,
    rank: Rank,
}

impl Rewrite {
    /// Whether the value's chain still has deltas, and the same base as when it was scanned.
    pub(super) fn is_due(&self, chain: &Chain) -> bool {
        chain.is_changed() && chain.records.members()[0].address() == self.rank.1
    }
}

/// The totals for values with deltas in one segment.
#[derive(Default)]
struct SegmentTotals {
    /// The bytes of their records here, and of their new bases.
    held: u64,
    cost: u64,
    /// The value that is rewritten last.
    last: Rank,
}

/// The values that have deltas, at one moment.
#[derive(Default)]
pub(crate) struct Scatter {
    /// In the order of rewriting.
    pub rewrites: Vec<Rewrite>,
    /// By how many bytes their records exceed their images. That garbage counts as live.
    pub excess: u64,
    /// By the segment's first address.
    segments: HashMap<u64, SegmentTotals>,
}

impl Scatter {
    /// Scans every chain of the store.
    pub(crate) fn scan(core: &Core) -> Scatter {
        let mut scatter = Scatter::default();
        for shard in 0..core.keyspace.shards().len() as u16 {
            for space in 0..usize::from(core.keyspace.spaces().count) {
                let mut from = 0;
                while scatter.add_batch(core, (shard, space), from) {
                    from += BATCH;
                }
            }
        }
        sort_by_key(&mut scatter.rewrites, |rewrite| rewrite.rank);
        scatter
    }

    /// Adds the chains from the handle `from` on; false if none follow them.
    fn add_batch(&mut self, core: &Core, (shard, space): (u16, usize), from: u32) -> bool {
        let locked = core.keyspace.shards()[usize::from(shard)].read();
        let (space, end) = (&locked.spaces[space], from.saturating_add(BATCH));
        for handle in from..end {
            let Some(chain) = space.chains.get(handle).filter(|it| it.is_changed()) else {
                continue;
            };
            let (hash, stamp) = (chain.hash, chain.stamp());
            let address = ChainLocation::Handle(handle).address();
            self.add(core, ColdValue { shard, space: space.id, hash, address, stamp }, chain);
        }
        (end as usize) < space.chains.handles()
    }

    fn add(&mut self, core: &Core, value: ColdValue, chain: &Chain) {
        // `image_space` rounds up to whole parts, which is too much for a sum over many values.
        let padded = |len: u64| len * (core.image_space(MANY_PARTS) >> 10) / (MANY_PARTS >> 10);
        let space = |len: u64| if len <= SMALL_IMAGE { len } else { padded(len) };
        let (records, size) = (&chain.records, core.log.segments.size());
        let first = records.members()[0].address();
        let (rank, bytes) = ((is_in_log(first), first), space(chain.image_len()));
        self.rewrites.push(Rewrite {
            value,
            bytes,
            required: core.image_space(chain.image_len()),
            rank,
        });
        self.excess += records.bytes().saturating_sub(chain.image_len());
        let segment = |member: &Member| member.address() & !(size - 1);
        let weight = |members: &[Member]| members.iter().map(|it| it.weight()).sum::<u64>() as f64;
        // The old base may have less padding than the new one, so none is expected back.
        let base = (records.base_and_parts(), records.image_len);
        for (members, held) in [base, (records.deltas(), records.deltas.bytes)] {
            let whole = weight(members);
            for run in members.chunk_by(|a, b| segment(a) == segment(b)) {
                let tenants = self.segments.entry(segment(&run[0])).or_default();
                tenants.held += (held as f64 * weight(run) / whole) as u64;
                tenants.last = tenants.last.max(rank);
            }
        }
        let mut segments: Vec<u64> = records.members().iter().map(segment).collect();
        segments.dedup();
        segments.sort_unstable();
        segments.dedup();
        segments.iter().for_each(|start| self.segments.entry(*start).or_default().cost += bytes);
    }

    /// The peak space in use while all values are rewritten in order, if each segment is released
    /// as early as possible. Garbage that is freed with a segment is not counted.
    pub(crate) fn peak(&self) -> u64 {
        let mut releases: Vec<_> = self.segments.values().map(|it| (it.last, it.held)).collect();
        releases.sort_unstable();
        let mut releases = releases.into_iter().peekable();
        let (mut written, mut released, mut peak) = (0u64, 0, 0);
        for rewrite in &self.rewrites {
            peak = peak.max((written + rewrite.required).saturating_sub(released));
            written += rewrite.bytes;
            while let Some((_, held)) = releases.next_if(|(last, _)| *last <= rewrite.rank) {
                released += held;
            }
        }
        peak
    }

    /// The addresses of the segments whose compaction takes more than `bytes` of new bases.
    pub(crate) fn costlier_than(&self, bytes: u64) -> BTreeSet<u64> {
        self.segments.iter().filter(|(_, it)| it.cost > bytes).map(|(start, _)| *start).collect()
    }
}
