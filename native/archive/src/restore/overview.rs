//! Determines the restorable states of an archive from object names and a few headers.

use ferric_engine::history::Timeline;

use crate::objects::{ChunkHeader, FlushMark, Folder, Owners, Report, Skew, SnapshotId, Span};
use crate::{Archive, Result};

/// A stretch of a timeline in which every state can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The first and the last frame that a restore can end with.
    pub first_frame: u64,
    #[expect(missing_docs, reason = "see above")]
    pub last_frame: u64,
    /// When its first snapshot was taken, in Unix milliseconds.
    pub from_ms: u64,
    /// The last time whose state is known to be in it.
    pub to_ms: u64,
}

/// A timeline's relation to the archive's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The current owner's timeline, which a plain restore returns.
    Owner,
    /// An earlier owner's timeline.
    Former,
    /// A copy's timeline, which is restored only by name.
    Copy,
    /// From release 8adf7f8a, which did not record owners.
    Unrecorded,
}

/// All timelines and their owners.
pub(super) struct Overview {
    /// From the oldest to the newest.
    pub histories: Vec<History>,
    pub owners: Owners,
}

/// The archived contents of one timeline.
#[derive(Clone, Debug)]
pub struct History {
    /// Its ID.
    pub timeline: Timeline,
    /// When its first writer began, in Unix milliseconds.
    pub started_ms: u64,
    /// When data was last changed in it, or 0.
    pub changed_ms: u64,
    /// From the oldest to the newest. Between two of them is a gap.
    pub windows: Vec<Window>,
    /// Whether frames follow the last window that no snapshot leads up to yet.
    pub awaits_snapshot: bool,
    /// From the oldest to the newest.
    pub flushes: Vec<FlushMark>,
    /// Its relation to the archive's owner.
    pub ownership: Ownership,
    /// Its writer's last verification.
    pub report: Option<Report>,
    pub(crate) snapshots: Vec<SnapshotId>,
    /// When each snapshot was uploaded, by the bucket's clock.
    pub(super) uploaded_ms: Vec<u64>,
    /// The spans of its link, if it has one.
    pub(super) spans: Vec<Span>,
    pub(super) skews: Vec<Skew>,
    /// A frame that it is known to have had, or 0.
    pub(super) known_frame: u64,
    /// Whether the header of its last chunk cannot be read.
    pub(super) has_corrupt_end: bool,
    /// Whether it was an owner's, although the archive has no owner record.
    pub(super) lacks_owner_record: bool,
}

/// The timelines that are not empty, from the oldest to the newest.
///
/// # Errors
/// The bucket does not answer.
pub fn histories(archive: &Archive) -> Result<Vec<History>> {
    Overview::read(archive).map(|overview| overview.histories)
}

impl Overview {
    pub(super) fn read(archive: &Archive) -> Result<Overview> {
        // Read the owners first, because a timeline has its link before it becomes the owner's.
        let (owners, mut histories) = (archive.owners()?, Vec::new());
        for folder in archive.timelines()? {
            let mut history = History::read(&folder)?;
            if history.windows.is_empty() && !history.awaits_snapshot {
                continue;
            }
            history.report = folder.report()?;
            let tenures = owners.owner.iter().flat_map(|owner| owner.tenures());
            let at_shutdown =
                tenures.filter(|it| it.timeline == folder.timeline).map(|it| it.frame);
            let verified = history.report.map(|report| report.frame);
            history.known_frame = at_shutdown.chain(verified).max().unwrap_or(0);
            history.ownership = match &owners.owner {
                Some(owner) if owner.current.timeline == folder.timeline => Ownership::Owner,
                Some(owner) if owner.has_owned(folder.timeline) => Ownership::Former,
                _ if folder.is_marked_as_copy()? => Ownership::Copy,
                _ => Ownership::Unrecorded,
            };
            // Release 8adf7f8a wrote no owner records, but no reports or links either. A lifecycle
            // rule that expires the records also expires the first epoch, which is as old.
            history.lacks_owner_record = owners.number == 0
                && !history.is_copy()
                && (history.report.is_some() || history.parent().is_some())
                && folder.exists(&folder.epoch_name(1))?;
            histories.push(history);
        }
        histories.sort_by_key(|it| (it.by_bucket_clock(it.started_ms), it.timeline));
        Ok(Overview { histories, owners })
    }
}

/// The spans of a link. `None` if the objects that it refers to have expired.
fn spans_of(folder: &Folder, id: SnapshotId) -> Result<Option<Vec<Span>>> {
    let link = match folder.link(id) {
        // Keep the link, so that a restore fails on it and names it.
        Err(error) if error.is_loss() => return Ok(Some(Vec::new())),
        link => link?,
    };
    let mut start = link.base.frame;
    for (at, span) in link.spans.iter().enumerate() {
        // Retention keeps a timeline's log from its oldest snapshot on.
        let snapshots = folder.sibling(span.timeline).snapshots()?;
        if !snapshots.iter().any(|it| if at == 0 { *it == link.base } else { it.frame <= start }) {
            return Ok(None);
        }
        start = span.end;
    }
    Ok(Some(link.spans))
}

/// The last chunk among `firsts`, which is in descending order. A chunk with a corrupt header
/// counts with its first frame, so that a restore fails on it and names it. Also returns whether
/// that is the case.
fn last_chunk(folder: &Folder, firsts: &[u64]) -> Result<Option<(ChunkHeader, bool)>> {
    let Some(reached) = firsts.first().map(|first| first + 1) else { return Ok(None) };
    let mut chunk = folder.last_intact_chunk(firsts)?.unwrap_or_default();
    let is_corrupt = chunk.to.frame < reached;
    chunk.to.frame = chunk.to.frame.max(reached);
    Ok(Some((chunk, is_corrupt)))
}

impl History {
    fn read(folder: &Folder) -> Result<History> {
        let (mut snapshots, mut uploaded_ms, mut spans) = (Vec::new(), Vec::new(), Vec::new());
        for (id, time_ms) in folder.dated_snapshots()? {
            if id.is_link() {
                let Some(of_link) = spans_of(folder, id)? else { continue };
                spans = of_link;
            }
            snapshots.push(id);
            uploaded_ms.push(time_ms);
        }
        let newest = snapshots.last().map_or(0, |snapshot| snapshot.frame);
        let later = folder.chunks_after(newest, usize::MAX)?;
        let mut before = later.last().map_or(newest, |(first, _)| *first);
        let (mut windows, mut left) = (Vec::new(), &snapshots[..]);
        let (mut last, mut changed_ms) = (None, 0);
        let mut has_corrupt_end = None;
        // From run to run, backwards.
        loop {
            let (chunk, is_corrupt) =
                last_chunk(folder, &folder.chunks_before(before, 4)?)?.unzip();
            has_corrupt_end = has_corrupt_end.or(is_corrupt);
            let (run, end) = chunk.map_or((0, 0), |chunk| (chunk.run, chunk.to.frame));
            last = last.or(chunk.map(|_| end));
            changed_ms = changed_ms.max(chunk.map_or(0, |chunk| chunk.changed_ms));
            let (earlier, alone) = left.split_at(left.partition_point(|it| it.frame <= end));
            let (earlier, within) = earlier.split_at(earlier.partition_point(|it| it.frame < run));
            for same in alone.chunk_by(|a, b| a.frame == b.frame).rev() {
                windows.extend(Window::of(same, same[0].frame, 0));
            }
            windows.extend(Window::of(within, end, chunk.map_or(0, |chunk| chunk.complete_ms)));
            left = earlier;
            let Some(chunk) = chunk.filter(|_| !left.is_empty()) else { break };
            // A gap begins before its run.
            before = run.min(chunk.from.frame).min(before).saturating_sub(1);
        }
        windows.reverse();
        let restorable = windows.last().map_or(0, |window| window.last_frame + 1);
        let first_snapshot_ms = snapshots.first().map_or(0, |snapshot| snapshot.taken_ms);
        Ok(History {
            timeline: folder.timeline,
            started_ms: folder.intact_epoch(1)?.map_or(first_snapshot_ms, |it| it.claimed_ms),
            changed_ms,
            awaits_snapshot: last.is_some_and(|last| last > restorable),
            windows,
            flushes: folder.flushes()?,
            ownership: Ownership::Unrecorded,
            report: None,
            snapshots,
            uploaded_ms,
            spans,
            skews: folder.skews()?,
            known_frame: 0,
            has_corrupt_end: has_corrupt_end == Some(true),
            lacks_owner_record: false,
        })
    }

    /// Converts a time that the server has recorded to the bucket's clock. If the server's clock
    /// was behind, a time that it would have reached only much later is assumed to be from after
    /// its correction.
    pub(super) fn by_bucket_clock(&self, time_ms: u64) -> u64 {
        let skew = self.skews.iter().rfind(|it| it.server_ms <= time_ms);
        let skew = skew.filter(|it| it.bucket_ms < it.server_ms || time_ms < it.bucket_ms);
        skew.map_or(time_ms, |skew| skew.convert(time_ms))
    }

    /// Whether it is known to have no writes but its parent's. `changed_ms` alone does not show
    /// that: it misses the writes that are only in a snapshot.
    pub(super) fn is_unchanged(&self) -> bool {
        let is_all_logged = match (&self.windows[..], self.spans.last()) {
            ([window], Some(link)) => window.first_frame + 1 == link.end,
            _ => false,
        };
        is_all_logged && self.changed_ms == 0 && !self.awaits_snapshot && !self.has_corrupt_end
    }

    /// Whether it is restored only by name.
    pub fn is_copy(&self) -> bool {
        self.ownership == Ownership::Copy
    }

    /// The timeline that it began as a copy of, while it still refers to that.
    pub fn parent(&self) -> Option<Timeline> {
        self.spans.last().map(|span| span.timeline)
    }

    /// The window in which a restore can end with this frame.
    pub fn window_of(&self, frame: u64) -> Option<&Window> {
        self.windows.iter().find(|it| (it.first_frame..=it.last_frame).contains(&frame))
    }

    /// The number of its snapshots.
    pub fn snapshot_count(&self) -> usize {
        self.snapshots.len()
    }
}

impl Window {
    /// The window for the `snapshots` of a run whose next frame is `end`.
    fn of(snapshots: &[SnapshotId], end: u64, complete_ms: u64) -> Option<Window> {
        let (first, last) = (snapshots.first()?, snapshots.last()?);
        Some(Window {
            first_frame: first.frame - 1,
            last_frame: end - 1,
            from_ms: first.taken_ms,
            to_ms: complete_ms.max(last.taken_ms),
        })
    }
}
