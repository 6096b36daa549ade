//! Links: a timeline's first snapshot, made of another timeline's snapshot and log.
//!
//! A link names the very snapshot that the store was restored from, or an earlier one of the same
//! directory. In a later one, compaction may have moved records that the new frames refer to.

use ferric_engine::history::{LogPosition, Timeline};

use super::codec::{Decoder, Encoder};
use super::{Folder, Manifest, SnapshotId};
use crate::{Error, Result};

const MAGIC: &[u8; 8] = b"FRCALINK";

/// A range of a timeline's log. It begins at the end of the previous span, or at the snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub timeline: Timeline,
    /// The first frame that is not in it.
    pub end: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    /// Where the timeline's own log begins.
    pub position: LogPosition,
    /// A snapshot with files, in the timeline of the first span.
    pub base: SnapshotId,
    /// Never empty. Links are flattened, so none refers to another.
    pub spans: Vec<Span>,
}

/// A state in an archive that a store continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parent {
    pub timeline: Timeline,
    pub snapshot: SnapshotId,
    pub position: LogPosition,
}

/// The objects that make up a snapshot, whether or not it is a link.
#[derive(Clone)]
pub(crate) struct Source {
    pub id: SnapshotId,
    /// The folder with the manifest and its parts.
    pub folder: Folder,
    pub manifest: Manifest,
    /// The log between the manifest and `id`.
    pub spans: Vec<Span>,
}

impl SnapshotId {
    /// A link has epoch 0. Real epochs begin at 1.
    pub(crate) fn is_link(&self) -> bool {
        self.epoch == 0
    }
}

impl Folder {
    pub(crate) fn link(&self, id: SnapshotId) -> Result<Link> {
        let name = self.manifest_name(id);
        let object = self.get(&name)?;
        let mut input = Decoder::new(&name, MAGIC, &object)?;
        let position = input.position()?;
        let base = SnapshotId {
            frame: input.number()?,
            taken_ms: input.number()?,
            epoch: input.number()?,
        };
        let count = input.number()?;
        let span = |_| Ok(Span { timeline: Timeline(input.number()?), end: input.number()? });
        let spans: Vec<Span> = (0..count).map(span).collect::<Result<_>>()?;
        if position.frame != id.frame || spans.last().is_none_or(|it| it.end != id.frame) {
            return Err(Error::damaged(&name, "its snapshot does not match its name"));
        }
        Ok(Link { position, base, spans })
    }

    /// Begins this timeline as a continuation of `parent`.
    pub(crate) fn publish_link(&self, parent: &Parent, now_ms: u64) -> Result<()> {
        let (base, mut spans) = match parent.snapshot {
            id if id.is_link() => {
                self.sibling(parent.timeline).link(id).map(|it| (it.base, it.spans))?
            }
            id => (id, Vec::new()),
        };
        spans.push(Span { timeline: parent.timeline, end: parent.position.frame });
        let object = Encoder::new(MAGIC)
            .position(parent.position)
            .numbers([base.frame, base.taken_ms, base.epoch, spans.len() as u64])
            .numbers(spans.iter().flat_map(|span| [span.timeline.0, span.end]))
            .finish();
        let id = SnapshotId { frame: parent.position.frame, taken_ms: now_ms, epoch: 0 };
        self.create(&self.manifest_name(id), object).map(drop)
    }

    pub(crate) fn source(&self, id: SnapshotId) -> Result<Source> {
        let (folder, base, spans) = match id.is_link() {
            true => {
                self.link(id).map(|it| (self.sibling(it.spans[0].timeline), it.base, it.spans))?
            }
            false => (self.clone(), id, Vec::new()),
        };
        Ok(Source { id, manifest: folder.manifest(base)?, folder, spans })
    }
}
