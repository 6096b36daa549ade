//! Determines what is older than the retention period, and deletes expired timelines.
//!
//! Expiry never relies on a single clock. An object's time is the later of its own timestamp and
//! the bucket's. The current time is the earlier of this server's clock, and the bucket's clock at
//! the writer's claim plus the monotonic time since.

use std::collections::HashSet;

use ferric_engine::history::Timeline;

use super::retention::{MIN_SNAPSHOTS, delete};
use super::shared::{Claim, Shared};
use crate::objects::{Folder, Link, SnapshotId};
use crate::{Error, Result};

/// The writer's name in an epoch that was claimed to delete a timeline.
const COLLECTOR: &str = "(retention)";

/// The current time in Unix milliseconds, by the earlier of both clocks.
pub(super) fn now_ms(shared: &Shared, claim: &Claim) -> Result<u64> {
    let claimed_ms = claim.folder.uploaded_ms(&claim.folder.epoch_name(claim.epoch.number))?;
    let claimed_ms = claimed_ms.ok_or(Error::Superseded)?;
    Ok(shared.now_ms().min(claimed_ms + (shared.steady_ms() - claim.steady_ms)))
}

/// A timeline's link. `None` if it has none, or the link is missing or corrupt.
fn link_of(folder: &Folder, snapshots: &[SnapshotId]) -> Result<Option<Link>> {
    match snapshots.iter().find(|id| id.is_link()).map(|id| folder.link(*id)).transpose() {
        Err(error) if error.is_loss() => Ok(None),
        link => link,
    }
}

/// The oldest snapshot of `own` that a timeline without files of its own is restored from.
pub(super) fn oldest_linked(shared: &Shared, own: &Folder) -> Result<Option<SnapshotId>> {
    let mut needed = Vec::new();
    for other in shared.archive.timelines()?.iter().filter(|it| it.timeline != own.timeline) {
        let snapshots = other.snapshots()?;
        if snapshots.iter().all(SnapshotId::is_link)
            && let Some(link) = link_of(other, &snapshots)?
            && let Some(at) = link.spans.iter().position(|span| span.timeline == own.timeline)
        {
            needed.push(if at == 0 { link.base } else { SnapshotId::default() });
        }
    }
    Ok(needed.into_iter().min())
}

/// When anything was last added to a timeline.
fn active_ms(folder: &Folder) -> Result<u64> {
    let snapshots = folder.dated_snapshots()?.into_iter();
    let mut times: Vec<u64> =
        snapshots.map(|(id, uploaded_ms)| id.taken_ms.max(uploaded_ms)).collect();
    let last = folder.last_chunks()?;
    times.extend(folder.last_intact_chunk(&last)?.map(|chunk| chunk.clock_ms));
    if let Some(first) = last.first() {
        times.extend(folder.uploaded_ms(&folder.chunk_name(*first))?);
    }
    Ok(times.into_iter().max().unwrap_or(0))
}

/// Deletes the other timelines that no state since `horizon_ms` needs. For the owner only.
pub(super) fn collect_timelines(
    shared: &Shared,
    own: &Folder,
    now_ms: u64,
    horizon_ms: u64,
) -> Result<()> {
    let owners = shared.archive.owners()?;
    let Some(owner) = owners.owner.filter(|it| it.current.timeline == own.timeline) else {
        return Ok(());
    };
    let tenures: Vec<_> = owner.tenures().collect();
    // A former owner's last state was the current one until its successor began.
    let owned_until = |timeline| {
        tenures.windows(2).rfind(|it| it[0].timeline == timeline).map(|it| it[1].since_ms)
    };
    let mut all = Vec::new();
    for folder in shared.archive.timelines()? {
        let snapshots = folder.snapshots()?;
        if snapshots.is_empty()
            && folder.chunks_after(0, 1)?.is_empty()
            && folder.parts(None)?.is_empty()
        {
            continue;
        }
        let (number, until_ms) = (folder.newest_epoch()?, owned_until(folder.timeline));
        let writer = folder.intact_epoch(number)?.filter(|epoch| epoch.writer != COLLECTOR);
        let is_copy = until_ms.is_none() && folder.is_marked_as_copy()?;
        // A timeline of release 8adf7f8a may have been in use until the first recorded owner began.
        let until_ms = until_ms.unwrap_or(if is_copy { 0 } else { tenures[0].since_ms });
        let used_ms = match folder.timeline == own.timeline {
            true => u64::MAX,
            false => active_ms(&folder)?.max(until_ms).max(writer.map_or(0, |it| it.claimed_ms)),
        };
        all.push((used_ms, is_copy && used_ms != u64::MAX, number, snapshots, folder));
    }
    all.sort_by_key(|it| std::cmp::Reverse(it.0));
    let (mut kept, mut count) = (HashSet::<Timeline>::new(), 0);
    for (used_ms, is_copy, _, snapshots, folder) in &all {
        if *used_ms > horizon_ms || !is_copy && count < MIN_SNAPSHOTS {
            kept.insert(folder.timeline);
            let spans = link_of(folder, snapshots)?.into_iter().flat_map(|link| link.spans);
            kept.extend(spans.map(|span| span.timeline));
            count += snapshots.iter().filter(|id| !is_copy && !id.is_link()).count();
        }
    }
    // Delete the newest first, so that no link outlives its parent.
    for (.., number, _, folder) in all.into_iter().filter(|it| !kept.contains(&it.4.timeline)) {
        match collect_timeline(shared, folder, number, now_ms, horizon_ms) {
            // The error concerns that timeline, not this server's. It may link to the remaining
            // ones.
            Ok(false) | Err(Error::Superseded) => break,
            outcome => drop(outcome?),
        }
    }
    Ok(())
}

/// Returns false if the timeline has been written to meanwhile.
fn collect_timeline(
    shared: &Shared,
    folder: Folder,
    newest_epoch: u64,
    now_ms: u64,
    horizon_ms: u64,
) -> Result<bool> {
    // A server that still writes it notices the new epoch, and takes a new snapshot.
    let epoch = folder.claim(newest_epoch, COLLECTOR, shared.now_ms())?;
    let (snapshots, parts) = (folder.snapshots()?, folder.parts(None)?);
    if active_ms(&folder)? > horizon_ms {
        return Ok(false);
    }
    log::info!("archive: deleting timeline {}, which has expired", folder.timeline);
    let claim = Claim { folder, epoch, steady_ms: shared.steady_ms() };
    delete(&claim, &snapshots, parts, u64::MAX, now_ms).map(|()| true)
}
