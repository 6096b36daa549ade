//! Whether an archived chunk is part of this store's history.

use ferric_engine::Engine;
use ferric_engine::history::{LogError, LogPosition, TIMELINE_FILE, frames};

use crate::objects::{ChunkHeader, digest};
use crate::{Error, Result};

/// The saved pin of a single server that has diverged from its archive. Compaction removes the
/// frames that show it, after which the server would mix its log into the archived one.
pub(super) const DIVERGED: LogPosition = LogPosition { frame: u64::MAX, address: u64::MAX };

/// The error for a store that is a copy of the archived one, and has gone its own way.
pub(super) fn diverged(is_cluster: bool, frame: u64) -> Error {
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

/// Compares a chunk with the log. False if that cannot be done yet, because this node lags.
///
/// A cluster's nodes cannot diverge one by one, so they compare only the last frame. Frames that
/// compaction has removed count as equal: what follows them will show.
pub(super) fn check(engine: &Engine, chunk: &ChunkHeader, is_cluster: bool) -> Result<bool> {
    let diverged = || diverged(is_cluster, chunk.to.frame - 1);
    if engine.committed().frame < chunk.to.frame {
        return if is_cluster { Ok(false) } else { Err(diverged()) };
    }
    let read = |from, len| {
        let mut bytes = Vec::new();
        match engine.read_log(from, len, &mut bytes) {
            Ok(to) => Ok(Some((to, bytes))),
            Err(LogError::Compacted) => Ok(None),
            Err(LogError::Invalid(_)) => Err(diverged()),
            Err(LogError::Io(error)) => Err(error.into()),
        }
    };
    let last = LogPosition { frame: chunk.to.frame - 1, address: chunk.last_address };
    if let Some((_, bytes)) = read(last, 1)?
        && frames(&bytes).any(|frame| frame.fingerprint() != chunk.last_fingerprint)
    {
        return Err(diverged());
    }
    if !is_cluster
        && let Some((to, bytes)) = read(chunk.from, chunk.len as usize)?
        && to.frame == chunk.to.frame
        && digest(&bytes) != chunk.digest
    {
        return Err(diverged());
    }
    Ok(true)
}
