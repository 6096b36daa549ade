//! Whether a cluster node belongs to the cluster that owns the archive.
//!
//! A node on a copied directory may have been moved to a new disk, or may be part of a copy of the
//! whole cluster. Both have the same ID and the same past. Only the owner's cluster has the frames
//! that are archived while the node watches.

use ferric_engine::history::Timeline;

use super::lineage::{Comparison, compare};
use super::shared::Shared;
use crate::Result;
use crate::objects::{ChunkHeader, End, Folder};

/// How long a leader waits for another node to archive its writes. It exceeds the time in which
/// passive nodes take over.
const TIMEOUT_MS: u64 = 30_000;

pub(super) struct TimelineSearch {
    /// The engine's timeline.
    pub history: Timeline,
    /// Since when this node has had frames that the watched timeline lacks.
    behind_since_ms: u64,
    watched: Option<Watched>,
}

struct Watched {
    folder: Folder,
    last: Option<ChunkHeader>,
    /// A chunk that has appeared meanwhile, and has not been compared with the log yet.
    unchecked: Option<ChunkHeader>,
    is_foreign: bool,
}

impl TimelineSearch {
    pub(super) fn new(history: Timeline, now_ms: u64) -> TimelineSearch {
        TimelineSearch { history, behind_since_ms: now_ms, watched: None }
    }

    /// Checks the timeline of an owner that has this cluster's ID, if there is one.
    pub(super) fn is_member(&mut self, shared: &Shared, owned: Option<Timeline>) -> Result<bool> {
        self.watched.take_if(|watched| Some(watched.folder.timeline) != owned);
        let Some(timeline) = owned else { return Ok(false) };
        let Some(watched) = &mut self.watched else {
            let folder = shared.archive.folder(timeline);
            let last = folder.last_intact_chunk(&folder.last_chunks()?)?;
            self.watched = Some(Watched { folder, last, unchecked: None, is_foreign: false });
            return Ok(false);
        };
        if watched.is_foreign {
            return Ok(false);
        }
        if watched.unchecked.is_none() {
            let after = watched.last.map_or(0, |chunk| chunk.from.frame);
            let added = watched.folder.chunks_after(after, usize::MAX)?.pop().map(|it| it.0);
            watched.unchecked = watched.folder.last_intact_chunk(added.as_slice())?;
            watched.last = watched.unchecked.or(watched.last);
        }
        let Some(last) = watched.last else { return Ok(false) };
        let engine = shared.engine()?;
        let comparison = compare(&engine, &End::after(last))?;
        watched.is_foreign = comparison == Comparison::Different;
        if comparison == Comparison::Equal && last.to.frame == engine.committed().frame {
            self.behind_since_ms = shared.steady_ms();
        }
        let is_new = watched.unchecked.take_if(|_| comparison != Comparison::Ahead).is_some();
        Ok(is_new && comparison == Comparison::Equal)
    }

    /// Whether this node has to begin a timeline, because it leads and no other node archives.
    pub(super) fn is_overdue(&mut self, shared: &Shared) -> Result<bool> {
        if shared.engine()?.follows() {
            self.behind_since_ms = shared.steady_ms();
            return Ok(false);
        }
        let is_hopeless = self.watched.as_ref().is_none_or(|watched| watched.is_foreign);
        Ok(is_hopeless || shared.steady_ms() >= self.behind_since_ms + TIMEOUT_MS)
    }
}
