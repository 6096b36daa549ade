//! Deletes the objects that no state within the retention period needs.
//!
//! The order matters. Manifests go first, then leases are read, then the epoch is confirmed, and
//! only then are parts and chunks deleted. So a restore either sees that its manifest is gone or
//! has its lease seen, and a new writer reuses nothing that an old one is about to delete.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};

use super::expiry;
use super::shared::{Claim, Role, Shared};
use crate::Result;
use crate::objects::{Folder, MAX_OVERLAP, PartId, SnapshotId, Source};
use crate::time::show;

/// A superseded writer's requests are assumed to have ended after this long, or after the retention
/// period if that is shorter.
const GRACE_MS: u64 = 86_400_000;
/// Complete snapshots that stay however old they are, in case all clocks are wrong.
pub(super) const MIN_SNAPSHOTS: usize = 2;

/// A snapshot's objects, and whether it has all its parts. `None` if its manifest is lost.
fn read(folder: &Folder, id: SnapshotId, own: &BTreeSet<PartId>) -> Result<Option<(Source, bool)>> {
    let source = match folder.source(id) {
        // A link outlasts its parent's snapshot once the timeline has one of its own.
        Err(error) if error.is_loss() && id.is_link() => return Ok(None),
        Err(error) if error.is_loss() => {
            log::error!("archive: {error}");
            return Ok(None);
        }
        source => source?,
    };
    let parents = if id.is_link() { source.folder.parts(None)? } else { Vec::new() };
    let exists = |part: &PartId| {
        if id.is_link() { parents.binary_search(part).is_ok() } else { own.contains(part) }
    };
    let missing = source.manifest.parts().map(|part| part.id).find(|part| !exists(part));
    if let Some(part) = missing {
        let (name, snapshot) = (source.folder.part_name(part), folder.manifest_name(id));
        log::error!("archive: object {name} is missing, so {snapshot} cannot be restored");
    }
    Ok(Some((source, missing.is_none())))
}

/// The newest snapshot, if it has all its parts. No other may be built on: it may be being deleted.
pub(super) fn newest_complete(folder: &Folder) -> Result<Option<Source>> {
    let Some(id) = folder.snapshots()?.pop() else { return Ok(None) };
    let parts = folder.parts(None)?.into_iter().collect();
    Ok(read(folder, id, &parts)?.and_then(|(source, is_complete)| is_complete.then_some(source)))
}

/// A timeline's snapshots and parts, divided into those to keep and those that have expired.
pub(super) struct RetentionPlan {
    /// As [`newest_complete`].
    pub newest: Option<Source>,
    /// See [`expiry::now_ms`].
    pub now_ms: u64,
    /// The oldest snapshot that stays. It is complete, and older than the retention.
    floor: Option<SnapshotId>,
    expired: Vec<SnapshotId>,
    existing: BTreeSet<PartId>,
    needed: HashSet<PartId>,
}

impl RetentionPlan {
    pub(super) fn take(claim: &Claim, shared: &Shared) -> Result<RetentionPlan> {
        let (folder, now_ms) = (&claim.folder, expiry::now_ms(shared, claim)?);
        let horizon_ms = now_ms.saturating_sub(shared.settings.retention_ms);
        let mut dated = folder.dated_snapshots()?;
        let existing = folder.parts(None)?.into_iter().collect();
        let may_expire = dated.len() > MIN_SNAPSHOTS;
        let linked = if may_expire { expiry::oldest_linked(shared, folder)? } else { None };
        let damaged = shared.state.lock().corrupt_parts.clone();
        let (last, mut newest) = (dated.last().map(|it| it.0), None);
        let (mut floor, mut needed, mut count) = (None, HashSet::new(), 0);
        while floor.is_none()
            && let Some((id, uploaded_ms)) = dated.pop()
        {
            let Some((source, is_complete)) = read(folder, id, &existing)? else { continue };
            let own: Vec<_> =
                source.manifest.parts().filter(|_| !id.is_link()).map(|it| it.id).collect();
            if is_complete && !own.iter().any(|part| damaged.contains(part)) {
                count += 1;
                let is_old = id.taken_ms.max(uploaded_ms) <= horizon_ms;
                let is_floor = is_old && count >= MIN_SNAPSHOTS && linked.is_none_or(|it| id <= it);
                floor = is_floor.then_some(id);
            }
            needed.extend(own);
            newest = newest.or((is_complete && Some(id) == last).then_some(source));
        }
        let expired = dated.into_iter().map(|it| it.0).collect();
        Ok(RetentionPlan { newest, now_ms, floor, expired, existing, needed })
    }

    /// Deletes what has expired, except the parts that the writer has `kept`.
    pub(super) fn collect(
        mut self,
        shared: &Shared,
        claim: &Claim,
        kept: impl Iterator<Item = PartId>,
    ) -> Result<()> {
        let folder = &claim.folder;
        self.needed.extend(kept);
        let grace_ms = GRACE_MS.min(shared.settings.retention_ms);
        let mut has_ended = HashMap::from([(claim.epoch.number, true)]);
        let mut parts = Vec::new();
        for part in self.existing.iter().filter(|part| !self.needed.contains(part)) {
            if let Entry::Vacant(entry) = has_ended.entry(part.epoch) {
                let next_ms = folder.uploaded_ms(&folder.epoch_name(part.epoch + 1))?;
                entry.insert(next_ms.is_some_and(|at| at + grace_ms <= self.now_ms));
            }
            parts.extend(has_ended[&part.epoch].then_some(*part));
        }
        let floor = self.floor.map_or(0, |floor| floor.frame);
        delete(claim, &self.expired, parts, floor, self.now_ms)?;
        let state = shared.state.lock();
        let is_safe = state.role == Role::Owner && state.has_snapshot() && !state.has_corruption;
        drop(state);
        if is_safe && self.newest.is_some() {
            let horizon_ms = self.now_ms.saturating_sub(shared.settings.retention_ms);
            expiry::collect_timelines(shared, folder, self.now_ms, horizon_ms)?;
        }
        Ok(())
    }
}

/// Deletes `snapshots`, and then, unless they are leased, `parts` and the log before `floor`.
pub(super) fn delete(
    Claim { folder, epoch, .. }: &Claim,
    snapshots: &[SnapshotId],
    mut parts: Vec<PartId>,
    mut floor: u64,
    now_ms: u64,
) -> Result<()> {
    folder.confirm(epoch)?;
    for id in snapshots {
        let name = folder.manifest_name(*id);
        folder.delete(&name)?;
        log::info!("archive: deleted {name} of {}, which has expired", show(id.taken_ms));
    }
    let mut names = Vec::new();
    for lease in folder.leases()? {
        if lease.expires_ms <= now_ms {
            names.push(lease.name);
            continue;
        }
        let manifest = match folder.leased(&lease) {
            Err(error) if error.is_loss() => continue,
            manifest => manifest?,
        };
        let leased: HashSet<PartId> = manifest.parts().map(|part| part.id).collect();
        parts.retain(|part| !leased.contains(part));
        floor = floor.min(manifest.id.frame);
    }
    names.extend(parts.into_iter().map(|part| folder.part_name(part)));
    if floor > 0 {
        let flushes = folder.flushes()?.into_iter().filter(|flush| flush.frame < floor);
        names.extend(flushes.map(|flush| folder.flush_name(&flush)));
        names.extend(chunks_below(folder, floor)?.into_iter().map(|it| folder.chunk_name(it)));
    }
    if !names.is_empty() {
        folder.confirm(epoch)?;
        folder.delete_all(&names)?;
        let (count, timeline) = (names.len(), folder.timeline);
        log::info!("archive: deleted {count} objects that timeline {timeline} no longer needs");
    }
    Ok(())
}

/// The chunks that end before `floor`. One that ends at it stays, since the next writer compares
/// its log with the last chunk.
fn chunks_below(folder: &Folder, floor: u64) -> Result<Vec<u64>> {
    let mut firsts = folder.chunks_between(0, floor)?;
    let near = firsts.split_off(firsts.len().saturating_sub(MAX_OVERLAP));
    for first in near {
        match folder.chunk_header(first) {
            Ok(chunk) => firsts.extend((chunk.to.frame < floor).then_some(first)),
            // The chunk may hold needed frames. It is deleted once more chunks have expired.
            Err(error) if error.is_loss() => firsts.extend((floor == u64::MAX).then_some(first)),
            Err(error) => return Err(error),
        }
    }
    Ok(firsts)
}
