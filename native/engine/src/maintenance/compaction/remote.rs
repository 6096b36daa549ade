//! Compaction rules for the cloud tier: remote segments cost a download, and log segments must be
//! compacted before they can be uploaded.

use ferric_runtime::random::HashSet;

use super::choice::Effort;
use super::statistics::{SegmentInfo, SegmentStats, dead_values};
use crate::base::probe::{broken, mark};
use crate::base::sort::sort_by_key;
use crate::format::address::Region;
use crate::format::record::summary::Summary;
use crate::keyspace::live::Share;
use crate::store::core::Core;

/// Remote segments with dead values are worth downloading when the tombstones that compaction had
/// to keep exceed the record count divided by this.
const MAX_PINNED_PART: u64 = 4;
/// Chains examined per hold of a shard's lock.
const BATCH: usize = 1024;

/// Whether compacting a remote segment frees more than it downloads.
fn is_mostly_dead(summary: &Summary, live: Share) -> bool {
    live.bytes * 2 < summary.bytes
}

/// Whether a remote segment is left to compaction instead of being brought back whole. Tombstones
/// alone are no reason, because they may have to stay for a long time.
pub(crate) fn awaits_compaction(summary: &Summary, live: Share) -> bool {
    dead_values(summary, live) > 0 && is_mostly_dead(summary, live)
}

/// The remote segments that are not to be compacted now.
pub(super) fn left_in_bucket(core: &Core, stats: &SegmentStats, effort: Effort) -> Vec<u64> {
    let Some(cloud) = core.storage.remote().offload().filter(|_| !stats.remote.is_empty()) else {
        return Vec::new();
    };
    let merged = stats.known.iter().filter(|known| known.region == Region::Merged);
    let records: u64 = stats.known.iter().map(|known| known.summary.records).sum();
    let pinned: u64 = merged.clone().map(|known| known.summary.tombstones).sum();
    // A download takes local space, and frees hardly any.
    let may_download = !matches!(effort, Effort::Tight { .. }) && cloud.is_available();
    let is_worth_it = |known: &SegmentInfo| {
        effort == Effort::Erasure
            || is_mostly_dead(&known.summary, known.live)
            || pinned * MAX_PINNED_PART > records
    };
    let is_empty = |known: &SegmentInfo| known.live.records + known.live.shared == 0;
    let stays = |known: &&SegmentInfo| {
        stats.remote.contains(&known.number)
            && !is_empty(known)
            && !(may_download && is_worth_it(known))
    };
    merged.filter(stays).map(|known| known.number).collect()
}

/// The segments with records of chains that are too long to become one record. Compaction would
/// only move those within the log.
pub(super) fn bound_to_log(core: &Core) -> HashSet<u64> {
    let (max, mut numbers) = (core.max_single_image(), HashSet::default());
    if core.collections.objects().heap.large().largest() <= max {
        return numbers;
    }
    mark!("compaction for the tier looks for long values");
    let size = core.log.segments.size();
    for shard in core.keyspace.shards() {
        for space in 0..usize::from(core.keyspace.spaces().count) {
            for first in (0..).step_by(BATCH) {
                let locked = shard.read();
                let chains = &locked.spaces[space].chains;
                if first >= chains.handles() {
                    break;
                }
                if broken!("a shard is read while its lock is held") {
                    drop(shard.read());
                }
                // A table has fewer than 2^32 chains.
                let batch = (first..first + BATCH).filter_map(|handle| chains.get(handle as u32));
                let long =
                    batch.filter(|it| it.image_len() > max && it.records.single_put().is_none());
                numbers
                    .extend(long.flat_map(|it| it.records.members()).map(|it| it.address() / size));
            }
        }
    }
    numbers.into_iter().filter_map(|number| core.log.segments.number_of(number * size)).collect()
}

/// The least-read segments of the log that together have at least `bytes`, if there are as many.
pub(super) fn coldest_of_log(
    stats: &SegmentStats,
    usable: &[SegmentInfo],
    bytes: u64,
) -> Vec<SegmentInfo> {
    let mut log: Vec<SegmentInfo> =
        usable.iter().filter(|it| it.region == Region::Log).copied().collect();
    sort_by_key(&mut log, |known| (stats.heat.get(&known.number), known.number));
    let mut before = 0;
    log.retain(|known| {
        let is_needed = before < bytes;
        before += known.size();
        is_needed
    });
    log
}
