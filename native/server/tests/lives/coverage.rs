//! Counts what the lives have reached. `scripts/check lives` adds up the counts of its processes.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use ferric_runtime::sim::probe::Marks;

/// How the log ends before a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogEnd {
    Frames,
    Torn,
    Full,
    Oversized,
    /// The last segment has no frame.
    Empty,
    /// The store has no segment yet, or its checkpoint ends in one that has no file.
    NoFile,
    /// Compaction has removed the newest segments.
    Compacted,
}

/// Where the index comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Newest,
    Older,
    Rebuild,
}

/// The first thing that happens after a start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    SmallWrite,
    LargeWrite,
    Nothing,
    Backup,
    Snapshot,
    Conversion,
}

const LOG_ENDS: [LogEnd; 7] = {
    use LogEnd::*;
    [Frames, Torn, Full, Oversized, Empty, NoFile, Compacted]
};
pub const SOURCES: [Source; 3] = [Source::Newest, Source::Older, Source::Rebuild];
pub const EVENTS: [Event; 6] = {
    use Event::*;
    [SmallWrite, LargeWrite, Nothing, Backup, Snapshot, Conversion]
};

#[derive(Default)]
pub struct Coverage(BTreeMap<String, u64>);

impl Coverage {
    /// Has every cell with the count 0, so that those which are never reached are shown too.
    pub fn required() -> Coverage {
        let mut coverage = Coverage::default();
        for end in LOG_ENDS {
            for source in SOURCES {
                coverage.0.extend(EVENTS.map(|event| (cell(end, source, event), 0)));
            }
        }
        coverage
    }

    fn add(&mut self, name: String, count: u64) {
        *self.0.entry(name).or_default() += count;
    }

    pub fn add_cell(&mut self, end: LogEnd, source: Source, event: Event) {
        self.add(cell(end, source, event), 1);
    }

    pub fn add_marks(&mut self, marks: Marks) {
        marks.into_iter().for_each(|(name, count)| self.add(format!("mark: {name}"), count));
    }

    pub fn merge(&mut self, other: Coverage) {
        other.0.into_iter().for_each(|(name, count)| self.add(name, count));
    }
}

fn cell(end: LogEnd, source: Source, event: Event) -> String {
    format!("cell: {end:?}, {source:?}, {event:?}")
}

impl Display for Coverage {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, count)| writeln!(out, "{name}\t{count}"))
    }
}
