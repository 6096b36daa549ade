//! Whether the end of an archive is part of this store's history, and not of a copy's.
//!
//! The log alone cannot tell. Compaction may have removed the frames in question, and copies can
//! write equal frames after different ones. So a single server records each chunk before it sends
//! it, and continues only a chunk that it has recorded, or that its log leads to from one. A copy
//! inherits the records of chunks whose frames it has too, and no later ones.
//!
//! A cluster's nodes continue each other's chunks. They rely on the log, compare it again whenever
//! their store is reopened, and remember when it has contradicted the archive.

use std::sync::Arc;

use ferric_engine::Engine;
use ferric_engine::history::{Lineage, LogError, LogPosition, TIMELINE_FILE, Upload, frames};

use super::memory::Memory;
use super::shared::Shared;
use crate::objects::{ChunkHeader, End, Folder, Parent, digest};
use crate::{Error, Result};

const RETRY_INTERVAL_MS: u64 = 1000;

/// The result of comparing the last archived frame with the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Different,
    /// The log has not reached it.
    Ahead,
    /// The log or the archive no longer has it.
    Unknown,
}

pub(super) fn compare(engine: &Engine, end: &End) -> Result<Comparison> {
    if engine.committed().frame < end.position.frame {
        return Ok(Comparison::Ahead);
    }
    let Some(chunk) = end.chunk.filter(|it| !it.is_gap()) else { return Ok(Comparison::Unknown) };
    let last = LogPosition { frame: chunk.to.frame - 1, address: chunk.last_address };
    let mut bytes = Vec::new();
    match Memory::new(engine).read_log(engine, last, 1, &mut bytes) {
        Ok(_) if frames(&bytes).all(|frame| frame.fingerprint() == chunk.last_fingerprint) => {
            Ok(Comparison::Equal)
        }
        Ok(_) | Err(LogError::Invalid(_)) => Ok(Comparison::Different),
        Err(LogError::Compacted) => Ok(Comparison::Unknown),
        Err(LogError::Io(error)) => Err(error.into()),
    }
}

fn is_recorded(lineage: &Lineage, chunk: &ChunkHeader) -> bool {
    lineage.uploads.iter().any(|it| it.writer == chunk.writer && chunk.to.frame <= it.end)
}

/// Only logs a failure, because after a disk failure the archive may soon be the only copy.
fn save(shared: &Shared, engine: &Engine, lineage: Lineage) {
    let saved = engine.save_lineage(lineage);
    let failed_at_ms = saved.is_err().then(|| shared.steady_ms());
    let earlier = std::mem::replace(&mut shared.state.lock().lineage_failed_ms, failed_at_ms);
    if let (Err(error), None, false) = (saved, earlier, engine.is_closed()) {
        log::warn!("archive: cannot write the file {TIMELINE_FILE}: {error}");
    }
}

/// Retries a failed save of the lineage, or the next start would not recognize its own chunks.
pub(super) fn retry_saving(shared: &Shared) {
    let failed_at_ms = shared.state.lock().lineage_failed_ms;
    if failed_at_ms.is_some_and(|at| shared.steady_ms() >= at + RETRY_INTERVAL_MS)
        && let Ok(engine) = shared.engine()
    {
        save(shared, &engine, engine.lineage());
    }
}

/// Records a chunk that is about to be sent after `previous`.
pub(super) fn record(
    shared: &Shared,
    engine: &Engine,
    chunk: &ChunkHeader,
    previous: Option<ChunkHeader>,
) {
    let mut lineage = engine.lineage();
    let uploads = &mut lineage.uploads;
    uploads.retain(|upload| upload.writer != chunk.writer);
    if uploads.len() >= Lineage::MAX_UPLOADS {
        // The archive may still end with `previous`, however many writers have failed since.
        let is_needed = previous.is_some_and(|it| it.writer == uploads[0].writer);
        uploads.remove(usize::from(is_needed));
    }
    uploads.push(Upload { writer: chunk.writer, end: chunk.to.frame });
    save(shared, engine, lineage);
}

/// Whether the log has exactly the frames of a chunk.
fn has_frames(engine: &Engine, chunk: &ChunkHeader) -> Result<bool> {
    let mut bytes = Vec::new();
    match Memory::new(engine).read_log(engine, chunk.from, chunk.len as usize, &mut bytes) {
        Ok(to) => Ok(to.frame == chunk.to.frame && digest(&bytes) == chunk.digest),
        Err(LogError::Io(error)) => Err(error.into()),
        Err(LogError::Compacted | LogError::Invalid(_)) => Ok(false),
    }
}

/// Whether a single server has recorded a chunk, or has all frames since a chunk that it has
/// recorded. A copy without writes may have uploaded those frames, or a failing disk may have lost
/// their record.
fn recognize(shared: &Shared, folder: &Folder, last: ChunkHeader) -> Result<bool> {
    let lineage = shared.engine_of(folder)?.lineage();
    if is_recorded(&lineage, &last) {
        return Ok(true);
    }
    let mut chunk = last;
    while !is_recorded(&lineage, &chunk) {
        if !has_frames(&*shared.engine_of(folder)?, &chunk)? {
            return Ok(false);
        } else if chunk.from.frame == 1 {
            break;
        }
        let before = folder.chunks_before(chunk.from.frame - 1, 1)?;
        match folder.last_intact_chunk(&before)? {
            Some(previous) if previous.to.frame == chunk.from.frame => chunk = previous,
            _ => return Ok(false),
        }
    }
    record(shared, &*shared.engine_of(folder)?, &last, None);
    Ok(true)
}

/// Checks the end of an archive. Returns false if this node lags too much for that yet. A leader
/// may lag only until `is_overdue`.
///
/// # Errors
/// [`Error::Diverged`] if the end belongs to another store, or the disk or the bucket fails.
pub(super) fn check(shared: &Shared, folder: &Folder, end: &End, is_overdue: bool) -> Result<bool> {
    let is_cluster = shared.settings.node.is_some();
    if let Some(chunk) = end.chunk.filter(|_| !is_cluster)
        && !recognize(shared, folder, chunk)?
    {
        return Err(Error::Diverged);
    }
    let engine = shared.engine_of(folder)?;
    let (comparison, lineage) = (compare(&engine, end)?, engine.lineage());
    let is_ahead = comparison == Comparison::Ahead;
    let may_lag = is_cluster && (!is_overdue || engine.follows());
    let is_contradicted = comparison == Comparison::Different || is_ahead && !may_lag;
    if !is_contradicted && lineage.diverged_from == 0 {
        return Ok(!is_ahead);
    }
    // A store that replaces this one meanwhile has not been compared.
    let compared = Arc::downgrade(&engine);
    drop(engine);
    let archive = folder.intact_epoch(1)?.map_or(u64::MAX, |epoch| epoch.writer_id());
    let was_contradicted = lineage.diverged_from == archive;
    let is_foreign = is_contradicted || was_contradicted && comparison != Comparison::Equal;
    if let Some(engine) = compared.upgrade().filter(|_| is_foreign != was_contradicted) {
        let diverged_from = if is_foreign { archive } else { 0 };
        save(shared, &engine, Lineage { diverged_from, ..lineage });
    }
    if is_foreign { Err(Error::Diverged) } else { Ok(!is_ahead) }
}

/// The last state of a timeline that a single server is known to have had, if a link can name it.
pub(super) fn parent_in(shared: &Shared, folder: &Folder) -> Result<Option<Parent>> {
    let lineage = shared.engine()?.lineage();
    let Some(upload) = lineage.uploads.last() else { return Ok(None) };
    // The last recorded chunk may never have arrived.
    for first in folder.chunks_before(upload.end - 1, 4)? {
        let Some(chunk) = folder.last_intact_chunk(&[first])? else { continue };
        if is_recorded(&lineage, &chunk)
            && compare(&*shared.engine()?, &End::after(chunk))? == Comparison::Equal
        {
            // A snapshot at the very end may have been taken after the directory was copied.
            let frames = chunk.run..chunk.to.frame;
            let snapshot = folder.snapshots()?.into_iter().rfind(|it| frames.contains(&it.frame));
            let (timeline, position) = (folder.timeline, chunk.to);
            return Ok(snapshot.map(|snapshot| Parent { timeline, snapshot, position }));
        }
    }
    Ok(None)
}
