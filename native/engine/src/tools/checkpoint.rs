//! Verifies that checkpoints are complete, and that their entries point into existing segments.

use std::ops::Range;
use std::path::{Path, PathBuf};

use ferric_io::{Io, OpenMode};
use ferric_runtime::random::HashSet;

use super::layout::Layout;
use super::report::{CheckReport, Impact};
use crate::base::sort::sort_by_key;
use crate::format::address::disk_record;
use crate::format::names::CHECKPOINT_PREFIX;
use crate::format::spaces::is_hidden;
use crate::keyspace::index::Slot;
use crate::maintenance::checkpoint::{Footer, SectionReader, read_footer};
use crate::maintenance::recovery::CheckpointRange;

/// The summary of an intact checkpoint.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verified {
    pub id: u64,
    pub range: CheckpointRange,
    /// Entries of all keyspaces, and the bytes of their records according to their size classes.
    pub keys: u64,
    pub live_bytes: u64,
}

/// The location and description of a defect.
struct Defect {
    place: (u64, u64),
    what: String,
}

/// Verifies the checkpoints in the segment list, and returns the intact ones, newest first.
pub(super) fn verify_all(io: &dyn Io, layout: &Layout, report: &mut CheckReport) -> Vec<Verified> {
    let list = layout.list.as_ref();
    let kept = list.map_or([0, 0], |list| [list.newest, list.older]);
    for (id, path) in layout.checkpoints.iter().filter(|(id, _)| !kept.contains(id)) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        report.note(format!("{name}: checkpoint {id} is not in use"));
    }
    let mut intact = Vec::new();
    for id in kept.into_iter().filter(|id| *id != 0) {
        let path = layout.checkpoint_path(id);
        match verify(io, layout, id, &path) {
            Ok(verified) => {
                report.totals.checkpoints += 1;
                intact.push(verified);
            }
            Err(Defect { place, what }) => report.damage(&path, place, what, Impact::Harmless),
        }
    }
    intact
}

fn verify(io: &dyn Io, layout: &Layout, id: u64, path: &Path) -> Result<Verified, Defect> {
    let file = io.open(path, OpenMode::Read).map_err(|error| {
        let missing = error.kind() == std::io::ErrorKind::NotFound;
        let what = if missing { "the checkpoint is missing".into() } else { error.to_string() };
        Defect { place: (0, 0), what }
    })?;
    let len = file.len().unwrap_or(0);
    let footer = read_footer(&file).map_err(|what| Defect { place: (0, len), what })?;
    if (footer.of.log_id, footer.of.id) != (layout.log_id, id) {
        let what = "this checkpoint does not belong to this store".into();
        return Err(Defect { place: (0, len), what });
    }
    let known = ranges(layout, &footer);
    let range = CheckpointRange { begin: footer.of.mark, end: footer.of.end };
    let mut verified = Verified { id, range, keys: 0, live_bytes: 0 };
    for (shard, section) in footer.sections.iter().enumerate() {
        let place = (section.offset, section.len);
        let mut reader = SectionReader::new(&*file, *section);
        while let Some(block) = reader.next().map_err(|what| Defect { place, what })? {
            let is_known = |slot: &Slot| {
                let address = disk_record(slot.address());
                let range = known.partition_point(|range| range.start <= address);
                let range = range.checked_sub(1).and_then(|at| known.get(at));
                slot.is_live() && range.is_some_and(|range| range.contains(&address))
            };
            let known = known.is_empty() || block.table.slots.iter().all(is_known);
            if block.shard as usize != shard || !known {
                let what = "an entry points to no segment of the store".into();
                return Err(Defect { place, what });
            }
            if !is_hidden(block.space) {
                verified.keys += block.table.slots.len() as u64;
            }
            verified.live_bytes += block.table.slots.iter().map(|slot| slot.weight()).sum::<u64>();
        }
    }
    Ok(verified)
}

/// The addresses that entries may have: in the segments that the checkpoint names, and in the log
/// that is replayed after it. Empty if it names segments that were compacted or are missing: such a
/// checkpoint is not used, and missing segments are reported elsewhere.
fn ranges(layout: &Layout, footer: &Footer) -> Vec<Range<u64>> {
    let named: HashSet<u64> = footer.of.segments.iter().copied().collect();
    let numbers = layout.segments.iter().map(|segment| segment.start(layout.shift) >> layout.shift);
    let present: HashSet<u64> = numbers.collect();
    if !named.is_subset(&present) {
        return Vec::new();
    }
    let mut ranges: Vec<Range<u64>> = layout
        .segments
        .iter()
        .map(|segment| {
            let start = segment.start(layout.shift);
            start..start + segment.covered(layout.shift)
        })
        .filter(|range| {
            let in_tail = crate::format::address::is_in_log(range.start)
                && range.end > footer.of.mark.position;
            in_tail || named.contains(&(range.start >> layout.shift))
        })
        .collect();
    sort_by_key(&mut ranges, |range| range.start);
    ranges
}

impl Layout {
    fn checkpoint_path(&self, id: u64) -> PathBuf {
        self.dir.join(format!("{CHECKPOINT_PREFIX}{id:012x}"))
    }
}
