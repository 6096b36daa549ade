//! Deletes what no state within the retention needs.
//!
//! The order matters. Manifests go first, then leases are read, then the epoch is confirmed, and
//! only then are parts and chunks deleted. So a restore either sees that its manifest is gone or
//! has its lease seen, and a new writer reuses nothing that an old one is about to delete.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, HashSet};

use super::shared::{Claim, Shared};
use crate::Result;
use crate::objects::{Folder, Manifest, OVERLAP, PartId, SnapshotId};

/// A superseded writer's requests are taken to have ended after this long, or after the retention.
const GRACE_MS: u64 = 86_400_000;
/// The writer's name in an epoch that was claimed to delete a timeline.
const COLLECTOR: &str = "(retention)";

/// `None` if the manifest is lost, which is logged.
fn read(folder: &Folder, id: SnapshotId) -> Result<Option<Manifest>> {
    match folder.manifest(id) {
        Err(error) if error.is_loss() => {
            log::error!("archive: {error}");
            Ok(None)
        }
        manifest => manifest.map(Some),
    }
}

fn is_complete(folder: &Folder, manifest: &Manifest, parts: &BTreeSet<PartId>) -> bool {
    let missing = manifest.parts().find(|part| !parts.contains(&part.id));
    if let Some(part) = missing {
        let (name, snapshot) = (folder.part_name(part.id), folder.manifest_name(manifest.id));
        log::error!("archive: object {name} is missing, so {snapshot} cannot be restored");
    }
    missing.is_none()
}

/// The newest snapshot, if it has all its parts. No other may be built on: it may be being deleted.
pub(super) fn newest_complete(folder: &Folder) -> Result<Option<Manifest>> {
    let Some(id) = folder.snapshots()?.pop() else { return Ok(None) };
    let parts = folder.parts(None)?.into_iter().collect();
    Ok(read(folder, id)?.filter(|manifest| is_complete(folder, manifest, &parts)))
}

/// A timeline's snapshots, judged by the retention.
pub(super) struct Survey {
    /// As [`newest_complete`].
    pub newest: Option<Manifest>,
    /// The newest complete snapshot that is older than the retention. All before it have expired.
    floor: Option<SnapshotId>,
    expired: Vec<SnapshotId>,
    existing: BTreeSet<PartId>,
    needed: HashSet<PartId>,
}

impl Survey {
    pub(super) fn take(folder: &Folder, shared: &Shared) -> Result<Survey> {
        let horizon_ms = shared.now_ms().saturating_sub(shared.settings.retention_ms);
        let mut expired = folder.snapshots()?;
        let existing = folder.parts(None)?.into_iter().collect();
        let (last, mut newest) = (expired.last().copied(), None);
        let (mut floor, mut needed) = (None, HashSet::new());
        while floor.is_none()
            && let Some(id) = expired.pop()
        {
            let Some(manifest) = read(folder, id)? else { continue };
            needed.extend(manifest.parts().map(|part| part.id));
            if is_complete(folder, &manifest, &existing) {
                floor = (id.taken_ms <= horizon_ms).then_some(id);
                newest = newest.or((Some(id) == last).then_some(manifest));
            }
        }
        Ok(Survey { newest, floor, expired, existing, needed })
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
                let next = folder.intact_epoch(part.epoch + 1)?;
                let is_over = next.is_some_and(|it| it.claimed_ms + grace_ms <= shared.now_ms());
                entry.insert(is_over);
            }
            parts.extend(has_ended[&part.epoch].then_some(*part));
        }
        let floor = self.floor.map_or(0, |floor| floor.frame);
        delete(shared, claim, &self.expired, parts, floor)?;
        // Until then, only other timelines can have the states at the start of the retention.
        if self.floor.is_some() {
            let others = shared.archive.timelines()?.into_iter();
            let mut others = others.filter(|other| other.timeline != folder.timeline);
            others.try_for_each(|other| collect_abandoned(shared, other))?;
        }
        Ok(())
    }
}

/// Deletes `snapshots`, and then, unless they are leased, `parts` and the log before `floor`.
fn delete(
    shared: &Shared,
    Claim { folder, epoch }: &Claim,
    snapshots: &[SnapshotId],
    mut parts: Vec<PartId>,
    mut floor: u64,
) -> Result<()> {
    folder.confirm(epoch)?;
    snapshots.iter().try_for_each(|id| folder.delete(&folder.manifest_name(*id)))?;
    let mut names = Vec::new();
    for lease in folder.leases()? {
        if lease.expires_ms <= shared.now_ms() {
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
    }
    folder.delete_all(&names)
}

/// The chunks that end before `floor`. One that ends at it stays, since the next writer compares
/// its log with the last chunk.
fn chunks_below(folder: &Folder, floor: u64) -> Result<Vec<u64>> {
    let mut firsts = folder.chunks_between(0, floor)?;
    let near = firsts.split_off(firsts.len().saturating_sub(OVERLAP));
    for first in near {
        match folder.chunk_header(first) {
            Ok(chunk) => firsts.extend((chunk.to.frame < floor).then_some(first)),
            // It may hold needed frames, and goes when more chunks have expired.
            Err(error) if error.is_loss() => firsts.extend((floor == u64::MAX).then_some(first)),
            Err(error) => return Err(error),
        }
    }
    Ok(firsts)
}

/// Deletes another timeline, if nothing has been written to it within the retention.
fn collect_abandoned(shared: &Shared, folder: Folder) -> Result<()> {
    let horizon_ms = shared.now_ms().saturating_sub(shared.settings.retention_ms);
    let is_recent = |snapshots: &[SnapshotId]| {
        let last = match folder.end(snapshots.last().copied()) {
            Err(error) if error.is_loss() => None,
            end => end?.and_then(|end| end.chunk),
        };
        let times = snapshots.iter().map(|it| it.taken_ms).chain(last.map(|it| it.clock_ms));
        Ok::<_, crate::Error>(times.max().is_some_and(|time_ms| time_ms > horizon_ms))
    };
    let snapshots = folder.snapshots()?;
    let is_empty = || {
        Ok::<_, crate::Error>(
            folder.chunks_after(0, 1)?.is_empty() && folder.parts(None)?.is_empty(),
        )
    };
    if snapshots.is_empty() && is_empty()? {
        return Ok(());
    }
    let newest = folder.newest_epoch()?;
    let writer = folder.intact_epoch(newest)?.filter(|epoch| epoch.writer != COLLECTOR);
    if writer.is_some_and(|epoch| epoch.claimed_ms > horizon_ms) || is_recent(&snapshots)? {
        return Ok(());
    }
    // A server that still writes it notices the new epoch, and takes a new snapshot.
    let outcome = folder.claim(newest, COLLECTOR, shared.now_ms()).and_then(|epoch| {
        let (snapshots, parts) = (folder.snapshots()?, folder.parts(None)?);
        if is_recent(&snapshots)? {
            return Ok(());
        }
        log::info!("archive: deleting timeline {}, which has expired", folder.timeline);
        delete(shared, &Claim { folder: folder.clone(), epoch }, &snapshots, parts, u64::MAX)
    });
    match outcome {
        // Of that timeline, not of this server's.
        Err(crate::Error::Superseded) => Ok(()),
        outcome => outcome,
    }
}
