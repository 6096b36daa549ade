//! How the local limit is divided, and which segments belong where.
//!
//! ```text
//!  0                      10/16      12/16      13/16      14/16         limit
//!  │ remote segments return │         │ the coldest leave   │ disk cache │
//!                                                           └ writers wait for uploads
//! ```
//!
//! Segments also leave when the disk is getting full, whatever the limit is.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferric_io::File;

use super::Cloud;
use crate::base::sort::sort_by_key;
use crate::format::address::is_in_log;
use crate::log::remote_file::{RemoteFile, stored_len};
use crate::log::{SegmentState, heat};
use crate::store::core::Core;
use crate::store::disk_budget::Budget;
use crate::store::offload::Offload;

/// Levels in sixteenths of the limit. Above `URGENT`, a segment does not wait for a colder one
/// that has yet to be compacted.
const RETURN: u64 = 10;
const TARGET: u64 = 12;
const URGENT: u64 = 13;
const CEILING: u64 = 14;
/// How far writers may be ahead of idle compaction, in sixteenths of the limit. The minimum lets
/// them seal a segment, which wakes compaction, before they have to wait for it.
const IDLE_LEAD: u64 = 1;
const MIN_LEAD_SEGMENTS: u64 = 2;
/// The disk cache's index takes about a thousandth of its size in memory.
const MAX_CACHE: u64 = 16 << 30;
/// A remote segment replaces a local one if it is read this many times as often, and at least once
/// per `BYTES_PER_READ` of its size: by then the misses have cost as much as its download.
const PROMOTION_FACTOR: u64 = 4;
const BYTES_PER_READ: u64 = 64 << 10;
const MIN_PROMOTION_READS: u64 = 64;

/// The local bytes above which segments leave.
pub(super) fn target_of(limit: u64) -> u64 {
    limit / 16 * TARGET
}

/// A sealed segment.
#[derive(Clone)]
pub(super) struct Candidate {
    pub state: SegmentState,
    pub file: Arc<dyn File>,
    /// Bytes that it takes, or would take, on the local disk.
    pub bytes: u64,
}

/// The store's segments at one moment. Each list begins with the coldest.
#[derive(Default)]
pub(crate) struct Placement {
    /// 0 if segments do not leave.
    limit: u64,
    /// Bytes on the local disk without the cache, and the part that compaction has retired.
    pub local: u64,
    retired: u64,
    /// Bytes that should leave the local disk.
    pub excess: u64,
    is_urgent: bool,
    pub(super) merged: Vec<Candidate>,
    log: Vec<Candidate>,
    pub(super) remote: Vec<Candidate>,
}

impl Cloud {
    pub(crate) fn placement(&self, core: &Core, budget: &Budget) -> Placement {
        let retired = self.retired.lock().clone();
        let mut placement = Placement {
            limit: self.active_limit(core).unwrap_or(0),
            local: self.checkpoint_bytes.load(Ordering::Relaxed) + self.files.held_bytes(),
            ..Placement::default()
        };
        for (state, file) in core.log.segments.with_files() {
            let stored = stored_len(&*file).unwrap_or(0);
            placement.local += stored;
            if retired.contains(&state.number) {
                placement.retired += stored;
                continue;
            }
            let bytes = stored + RemoteFile::of(&*file).map_or(0, RemoteFile::object_len);
            let list = match state.summary {
                Some(_) if state.is_remote => &mut placement.remote,
                Some(_) if is_in_log(core.log.segments.start(state.number)) => &mut placement.log,
                Some(_) if !state.damaged => &mut placement.merged,
                _ => continue,
            };
            list.push(Candidate { state, file, bytes });
        }
        for list in [&mut placement.merged, &mut placement.log, &mut placement.remote] {
            sort_by_key(list, |it| (heat(&it.state), it.state.summary.map(|it| it.max_sequence)));
        }
        if placement.limit > 0 {
            let over = placement.local.saturating_sub(placement.level(TARGET));
            placement.excess = over.max(budget.shortfall()).saturating_sub(placement.retired);
            placement.is_urgent = placement.local > placement.level(URGENT) || budget.is_tight();
        }
        placement
    }

    pub(crate) fn can_upload(&self) -> bool {
        let cannot_claim = self.tier.errors.lock()[0].is_some();
        !cannot_claim && !self.is_failing.load(Ordering::Relaxed) && self.is_available()
    }

    /// See [`Offload::pace`].
    pub(crate) fn write_pace(&self, core: &Core, budget: &Budget) -> (bool, Option<u64>) {
        if self.active_limit(core).is_none() || !self.can_upload() {
            return (false, None);
        }
        let placement = self.placement(core, budget);
        let uploads = placement.has_uploads();
        let is_working = uploads || self.is_compacting.load(Ordering::Relaxed);
        let headroom = placement.level(CEILING).saturating_sub(placement.local);
        let min_grant = match placement.local > placement.level(TARGET) {
            true if is_working => 0,
            true => self.idle_grant(core, &placement, budget),
            // Even here the grant is limited: a fast writer could pass the ceiling between two
            // measurements.
            false => budget.largest_write(),
        };
        (uploads, Some(headroom.max(min_grant)))
    }

    /// Bytes that writers may add regardless of the limit while no segment is on its way out.
    ///
    /// Compaction may be idle only because its thread has not seen the latest writes. So writers
    /// get a fixed lead over the position that it has examined. If it cannot help, that position
    /// follows the log, and they continue.
    fn idle_grant(&self, core: &Core, placement: &Placement, budget: &Budget) -> u64 {
        let lead = placement.level(IDLE_LEAD).max(MIN_LEAD_SEGMENTS * core.log.segments.size());
        let examined = self.idle_position.load(Ordering::Relaxed);
        examined.saturating_add(lead + budget.largest_write()).saturating_sub(core.log.position())
    }

    /// The disk cache's current capacity. The cache does not grow on a disk that is tight, and
    /// gives way to writes that nothing else can make space for.
    pub(super) fn cache_capacity(&self, core: &Core, budget: &Budget) -> u64 {
        let limit =
            self.active_limit(core).unwrap_or(0).min(budget.capacity() + self.cache.bytes());
        let share = (limit / 16 * (16 - CEILING)).min(MAX_CACHE);
        match budget.blocked() {
            Some(_) if !self.write_pace(core, budget).0 => 0,
            _ if budget.is_tight() => share.min(self.cache.bytes()),
            // The measured capacity varies a little, which must not empty the cache.
            _ if self.cache.bytes() <= share + share / 16 => share.max(self.cache.bytes()),
            _ => share,
        }
    }
}

impl Placement {
    fn level(&self, sixteenths: u64) -> u64 {
        self.limit / 16 * sixteenths
    }

    /// The merged segments that leave before any of the log's.
    fn queued(&self) -> impl Iterator<Item = &Candidate> {
        let coldest_log = self.log.first().map_or(u64::MAX, |it| heat(&it.state));
        self.merged.iter().take_while(move |it| heat(&it.state) <= coldest_log)
    }

    /// The segments that should leave now, until they have at least `bytes`.
    pub(super) fn next_uploads(&self, bytes: u64) -> impl Iterator<Item = &Candidate> {
        let count = if self.is_urgent { self.merged.len() } else { self.queued().count() };
        let mut left = self.excess.min(bytes.max(1));
        self.merged[..count].iter().take_while(move |segment| {
            let is_needed = left > 0;
            left = left.saturating_sub(segment.bytes);
            is_needed
        })
    }

    pub(crate) fn has_uploads(&self) -> bool {
        self.next_uploads(u64::MAX).next().is_some()
    }

    /// Whether writers have to wait for space.
    pub(crate) fn is_above_ceiling(&self) -> bool {
        self.limit > 0 && self.local > self.level(CEILING)
    }

    /// Bytes of the log that have to be compacted so that they can leave.
    pub(crate) fn to_demote(&self) -> u64 {
        self.excess.saturating_sub(self.queued().map(|it| it.bytes).sum())
    }

    /// Whether compaction's retired inputs take so much of the limit that they should go now.
    pub(crate) fn wants_release(&self) -> bool {
        self.limit > 0 && self.retired > if self.is_above_ceiling() { 0 } else { self.level(1) }
    }

    /// Whether a remote segment should come back: there is space for it, or it is read much more
    /// than a local one, which then leaves.
    pub(super) fn should_return(&self, remote: &Candidate, budget: &Budget) -> bool {
        let local = self.local + remote.bytes;
        if self.limit == 0 {
            return budget.affords(remote.bytes);
        }
        if local <= self.level(RETURN) && budget.affords_return(remote.bytes) {
            return true;
        }
        let locals = self.merged.first().into_iter().chain(self.log.first());
        let reads = remote.state.reads;
        let is_hotter = |coldest: u64| reads / PROMOTION_FACTOR > coldest;
        reads >= MIN_PROMOTION_READS.max(remote.bytes / BYTES_PER_READ)
            && locals.map(|it| heat(&it.state)).min().is_some_and(is_hotter)
            && self.excess == 0
            && local <= self.level(CEILING)
            && budget.affords(remote.bytes)
    }
}
