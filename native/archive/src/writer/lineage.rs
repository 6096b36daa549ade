//! Whether the end of an archive is part of this store's history, and not of a copy's.
//!
//! The log alone cannot tell. Compaction may have removed the frames in question, and copies can
//! write equal frames after different ones. So a single server records each chunk before it sends
//! it, and continues only a chunk that it has recorded. A copy inherits the records of chunks whose
//! frames it has too, and no later ones.
//!
//! A cluster's nodes cannot diverge one by one, and continue each other's chunks. They rely on the
//! log, and remember when it has contradicted the archive.

use std::sync::Arc;

use ferric_engine::Engine;
use ferric_engine::history::{Lineage, LogError, LogPosition, TIMELINE_FILE, Upload, frames};

use super::shared::Shared;
use crate::objects::{ChunkHeader, End, Folder};
use crate::{Error, Result};

/// What the log says about the last archived frame.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Comparison {
    Equal,
    Different,
    /// The log has not reached it.
    Ahead,
    /// The log or the archive no longer has it.
    Unknown,
}

fn compare(engine: &Engine, end: &End) -> Result<Comparison> {
    if engine.committed().frame < end.position.frame {
        return Ok(Comparison::Ahead);
    }
    let Some(chunk) = end.chunk.filter(|it| !it.is_gap()) else { return Ok(Comparison::Unknown) };
    let last = LogPosition { frame: chunk.to.frame - 1, address: chunk.last_address };
    let mut bytes = Vec::new();
    match engine.read_log(last, 1, &mut bytes) {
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

/// Records a chunk that is about to be sent after `previous`.
pub(super) fn record(
    engine: &Engine,
    chunk: &ChunkHeader,
    previous: Option<ChunkHeader>,
) -> std::io::Result<()> {
    let mut lineage = engine.lineage();
    let uploads = &mut lineage.uploads;
    uploads.retain(|upload| upload.writer != chunk.writer);
    if uploads.len() >= Lineage::MAX_UPLOADS {
        // The archive may still end with `previous`, however many writers have failed since.
        let is_needed = previous.is_some_and(|it| it.writer == uploads[0].writer);
        uploads.remove(usize::from(is_needed));
    }
    uploads.push(Upload { writer: chunk.writer, end: chunk.to.frame });
    engine.save_lineage(lineage)
}

/// Checks the end of an archive. False if that cannot be done yet, because this node lags; a leader
/// may do so until it `is_overdue`.
///
/// # Errors
/// [`Error::Foreign`] if it is another store's, or the disk or the bucket fails.
pub(super) fn check(shared: &Shared, folder: &Folder, end: &End, is_overdue: bool) -> Result<bool> {
    let (engine, is_cluster) = (shared.engine_of(folder)?, shared.settings.node.is_some());
    let (comparison, lineage) = (compare(&engine, end)?, engine.lineage());
    if comparison == Comparison::Ahead && is_cluster && (!is_overdue || engine.follows()) {
        return Ok(false);
    }
    let diverged = || diverged(is_cluster, end.position.frame - 1);
    if !is_cluster && end.chunk.is_some_and(|chunk| !is_recorded(&lineage, &chunk)) {
        return Err(diverged());
    }
    let is_contradicted = matches!(comparison, Comparison::Different | Comparison::Ahead);
    if !is_contradicted && lineage.diverged_from == 0 {
        return Ok(true);
    }
    // A store that replaces this one meanwhile has not been compared.
    let compared = Arc::downgrade(&engine);
    drop(engine);
    let archive = folder.intact_epoch(1)?.map_or(u64::MAX, |epoch| epoch.writer_id());
    let was_contradicted = lineage.diverged_from == archive;
    let is_foreign = is_contradicted || was_contradicted && comparison == Comparison::Unknown;
    if is_foreign != was_contradicted
        && let Some(engine) = compared.upgrade()
    {
        let diverged_from = if is_foreign { archive } else { 0 };
        if let Err(error) = engine.save_lineage(Lineage { diverged_from, ..lineage }) {
            log::warn!("archive: cannot record whether this store has diverged: {error}");
        }
    }
    if is_foreign { Err(diverged()) } else { Ok(true) }
}

/// The error for a store that is a copy of the archived one, and has gone its own way.
fn diverged(is_cluster: bool, frame: u64) -> Error {
    let (what, remedy) = match is_cluster {
        true => ("cluster", "Give it an archive of its own".to_owned()),
        false => (
            "data directory",
            format!(
                "Give it an archive of its own, or stop the server and delete the file \
                 {TIMELINE_FILE} in that directory to begin a new timeline in this one"
            ),
        ),
    };
    Error::Foreign(format!(
        "the archive has a frame {frame} that this store has not written, so this {what} is a \
         copy or has been rolled back. {remedy}"
    ))
}
