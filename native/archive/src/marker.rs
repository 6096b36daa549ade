//! The data directory's record of its position in the archive. It is stored in a
//! [marker](ferric_engine::origin), which lets a copy of the directory detect that it is a copy.

use ferric_engine::history::{LogPosition, Timeline};
use ferric_engine::origin::Marker;

use crate::Result;
use crate::objects::{Parent, SnapshotId};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ArchiveMarker {
    /// The engine's timeline, and the archive's timeline that its log goes to. A restore leaves
    /// neither, because each server that starts on its result gets new ones.
    pub timelines: Option<(Timeline, Timeline)>,
    /// The group of a sharded cluster whose archive has these timelines, or 0.
    pub group: u16,
    /// The holder of the owner record that this directory succeeds, or 0.
    pub succeeds: u64,
    /// The parent for a link that may not have been published yet.
    pub parent: Option<Parent>,
}

/// The timeline that a data directory was last archived to.
///
/// # Errors
/// The marker cannot be read.
pub fn marked_timeline(marker: &Marker) -> Result<Option<Timeline>> {
    Ok(ArchiveMarker::read(marker)?
        .and_then(|(saved, _)| saved.timelines)
        .map(|(_, timeline)| timeline))
}

/// The engine's timeline when a data directory was last archived, and the
/// [group](crate::Settings::group) that it was archived as.
///
/// # Errors
/// The marker cannot be read.
pub fn marked_group(marker: &Marker) -> Result<Option<(Timeline, u16)>> {
    let saved = ArchiveMarker::read(marker)?.map(|(saved, _)| saved);
    Ok(saved.and_then(|saved| Some((saved.timelines?.0, saved.group))))
}

impl ArchiveMarker {
    /// Also returns whether the marker was written in another directory. `None` without a marker.
    pub(crate) fn read(marker: &Marker) -> Result<Option<(ArchiveMarker, bool)>> {
        Ok(marker.read()?.map(|marked| {
            let value = |at: usize| marked.values.get(at).copied().unwrap_or(0);
            let parent = Parent {
                timeline: Timeline(value(4)),
                snapshot: SnapshotId { frame: value(5), taken_ms: value(6), epoch: value(7) },
                position: LogPosition { frame: value(8), address: value(9) },
            };
            let saved = ArchiveMarker {
                timelines: (value(0) != 0).then_some((Timeline(value(1)), Timeline(value(2)))),
                group: value(0).saturating_sub(1) as u16,
                succeeds: value(3),
                parent: (parent.position.frame != 0).then_some(parent),
            };
            (saved, marked.is_copy)
        }))
    }

    pub(crate) fn write(&self, marker: &Marker) -> std::io::Result<()> {
        let (history, timeline) = self.timelines.unwrap_or_default();
        let kind = self.timelines.map_or(0, |_| 1 + u64::from(self.group));
        let mut values = vec![kind, history.0, timeline.0, self.succeeds];
        if let Some(Parent { timeline, snapshot, position }) = self.parent {
            values.extend([timeline.0, snapshot.frame, snapshot.taken_ms, snapshot.epoch]);
            values.extend([position.frame, position.address]);
        }
        marker.write(&values)
    }
}
