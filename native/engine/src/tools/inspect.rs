//! Reads all of a store and verifies it.

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ferric_io::Io;
use ferric_runtime::random::{HashMap, HashSet, random_u64};
use xxhash_rust::xxh3::xxh3_128;

use super::chains;
use super::checkpoint::verify_all;
use super::layout::{Layout, MIN_RECORD_BYTES, SegmentFile};
use super::progress::Meter;
use super::report::{CheckReport, Impact};
use crate::base::probe::broken;
use crate::format::error::OpenError;
use crate::format::meta::End;
use crate::format::names::LIST;
use crate::format::record::delta::Member;
use crate::format::record::frame::BLOCK;
use crate::format::record::hint::{Frames, Hint, HintHeader, LEN as HINT_HEADER};
use crate::format::record::summary::Summary;
use crate::format::record::{HEADER as RECORD_HEADER, Header, Kind};
use crate::format::segment_reader::{Chain, IntactRecord, Reader, Run, Visit, Walked, key_hash};
use crate::format::spaces::{PAGES, SpaceTable, is_hidden};
use crate::format::window::Window;
use crate::keyspace::chains::follow::Start;
use crate::log::expiry_mark::{self, Marks};
use crate::log::remote_file::RemoteFile;
use crate::maintenance::recovery::required_end;

/// Maximum number of keyspace generations that are tracked. Each flush creates one.
const MAX_SPACES: usize = 1 << 20;
/// Bytes of memory per key while keys are counted.
const BYTES_PER_KEY: u64 = 96;
/// A longer hint block is not read: a valid one holds only part of its segment, without the values.
const MAX_HINT: u64 = 1 << 30;

/// A store that has been read.
pub(super) struct Inspection {
    pub report: CheckReport,
    /// `None` if the store's identity cannot be determined.
    pub layout: Option<Layout>,
    /// Where each segment has intact records.
    pub runs: Vec<Vec<Run>>,
    /// Seed of the records' key hashes.
    pub seed: u64,
    /// Records of keys.
    pub key_records: u64,
    /// The newest intact table of key spaces, with its sequence number.
    pub table: Option<(u64, SpaceTable)>,
    /// Keyspace generations that have records, up to `MAX_SPACES`.
    pub spaces: BTreeSet<u32>,
    /// The hashes of the intact pages, also of deleted ones.
    pub pages: HashSet<u128>,
    /// Which keys have expired, whatever the clock says.
    pub marks: Marks,
}

/// Reads everything below `dir` and verifies it.
///
/// # Errors
/// The directory cannot be read. Corruption is not an error, but goes in the report.
pub(super) fn inspect(
    io: &Arc<dyn Io>,
    dir: &Path,
    memory: u64,
    now_ms: u64,
    meter: &Meter<'_>,
) -> Result<Inspection, OpenError> {
    let mut report = CheckReport::default();
    let layout = Layout::take(io, dir, &mut report)?;
    let mut inspector = Inspector {
        report,
        seed: random_u64(),
        keys: Some(HashMap::default()),
        max_keys: memory / BYTES_PER_KEY,
        key_records: 0,
        log_end: 0,
        table: None,
        spaces: BTreeSet::new(),
        pages: HashSet::default(),
        marks: Marks::default(),
        runs: Vec::new(),
    };
    if let Some(layout) = &layout {
        let total = layout.segments.iter().map(|segment| segment.file_len).sum();
        meter.begin("reading", total);
        let checkpoints = verify_all(&**io, layout, &mut inspector.report);
        let recorded_end = layout.check_extent(&**io, &mut inspector.report);
        let newest = checkpoints.first().filter(|it| it.range.end > layout.compacted_end());
        let required = newest.map(|it| required_end(it.range, layout.log_limit(), layout.shift));
        let recorded = Some(recorded_end).filter(|end| *end > layout.compacted_end());
        inspector.log_end = required.max(recorded).unwrap_or(0);
        inspector.segments(layout, meter);
        inspector.chains(layout, now_ms);
        if let remote @ 1.. = inspector.report.totals.remote_segments {
            inspector.report.note(format!(
                "{remote} segments are in the cloud tier: their stubs were verified, and --bucket \
                 downloads and verifies their values"
            ));
        }
    }
    let live = inspector.live_keys();
    let Inspector { mut report, seed, key_records, table, runs, spaces, pages, marks, .. } =
        inspector;
    report.live_keys = live;
    Ok(Inspection { report, layout, runs, seed, key_records, table, spaces, pages, marks })
}

/// A key's newest record so far, while keys are counted.
struct Newest {
    space: u32,
    sequence: u64,
    live: bool,
    end: End,
    /// The record, if it belongs to a chain.
    chain: Option<Member>,
}

impl Newest {
    /// As in a rebuild, a value outranks the tombstone that compaction has made of it.
    fn rank(&self) -> (u64, bool) {
        (self.sequence, self.live)
    }
}

struct Inspector {
    report: CheckReport,
    seed: u64,
    /// `None` once there are too many.
    keys: Option<HashMap<u128, Newest>>,
    max_keys: u64,
    key_records: u64,
    /// The log was durable up to here when the newest checkpoint, or the backup, was taken.
    log_end: u64,
    table: Option<(u64, SpaceTable)>,
    spaces: BTreeSet<u32>,
    pages: HashSet<u128>,
    marks: Marks,
    runs: Vec<Vec<Run>>,
}

impl Inspector {
    fn segments(&mut self, layout: &Layout, meter: &Meter<'_>) {
        let mut chain = Chain::default();
        let mut expected_id = 0;
        let mut done = 0;
        for (at, segment) in layout.segments.iter().enumerate() {
            if segment.merged {
                chain = Chain::default();
            } else if segment.id != expected_id || segment.id == 0 {
                chain.gap = segment.id != 0;
            }
            expected_id = segment.next_id();
            let next = layout.segments.get(at + 1);
            let next = next.filter(|next| !next.merged && !segment.merged);
            let walked = self.segment(layout, segment, next, &mut chain, (meter, done));
            if !segment.merged && next.is_none() {
                self.report.clean_close = walked.closed && !walked.torn;
                self.verify_length(layout, segment);
            }
            self.runs.push(walked.runs);
            done += segment.file_len;
            meter.reach(done);
        }
    }

    /// Reports a last segment that ends before the checkpoint does. A store of an earlier release
    /// has no extent that would show this.
    fn verify_length(&mut self, layout: &Layout, last: &SegmentFile) {
        let is_short = last.start(layout.shift) + last.file_len < self.log_end;
        if is_short && last.remote().is_none() && self.report.is_intact() {
            let what = "the file ends before the end of the checkpoint";
            self.report.damage(&last.path, (last.file_len, 0), what, Impact::Records);
            let missing = self.log_end - last.start(layout.shift) - last.file_len;
            self.note_loss((1, missing), None, 0);
        }
    }

    fn segment(
        &mut self,
        layout: &Layout,
        segment: &SegmentFile,
        next: Option<&SegmentFile>,
        chain: &mut Chain,
        (meter, done): (&Meter<'_>, u64),
    ) -> Walked {
        self.report.totals.bytes += segment.file_len;
        match segment.merged {
            true => self.report.totals.merged_segments += 1,
            false => self.report.totals.log_segments += 1,
        }
        if let Some(remote) = segment.remote() {
            self.stub(layout, segment, remote);
            return Walked::default();
        }
        let start = segment.start(layout.shift);
        let len = segment.file_len.min(segment.covered(layout.shift));
        let hint = self.hint(layout, segment);
        let end = self.frames_end(layout, segment, next, hint.as_ref());
        // Addresses of merged segments are beyond all of the log's.
        let log_end = self.log_end.saturating_sub(start);
        // Without its hint and its compacted successor, nothing says where a segment's frames end.
        let is_before_gap = next.is_some_and(|next| next.id != segment.next_id())
            && log_end > segment.covered(layout.shift);
        let at_least = if is_before_gap { 0 } else { log_end.min(len) };
        let window = Window::new(&*segment.file, len);
        let mut reader = Reader::new(window, layout.log_id, start, self.seed);
        let mut collector = Collector {
            of: self,
            segment,
            meter,
            done,
            start,
            records: 0,
            fingerprint: 0,
            damaged: (0, 0),
            summary: Summary::default(),
        };
        let walked = reader.walk(end, at_least, chain, &mut collector);
        let Collector { records, fingerprint, damaged, mut summary, .. } = collector;
        summary.end = walked.frames.end;
        self.report.totals.frames += walked.count;
        if walked.torn && !self.report.has_unknown_end {
            let name = segment.path.file_name().unwrap_or_default().to_string_lossy();
            let offset = walked.frames.end - start;
            self.report.note(format!(
                "{name}, offset {offset}: a write was torn by a crash; it was never acknowledged"
            ));
        }
        if damaged.0 > 0 {
            self.note_loss(damaged, hint.as_ref().map(|hint| hint.header.entries), records);
        } else {
            self.compare_list(layout, segment, &summary);
            if let Some(hint) = &hint {
                let found = Found { frames: walked.frames, records, fingerprint, summary };
                self.compare(segment, layout.shift, hint, &found);
            }
        }
        walked
    }

    /// Verifies the stub of a remote segment, and counts the records that it lists.
    fn stub(&mut self, layout: &Layout, segment: &SegmentFile, remote: &RemoteFile) {
        self.report.totals.remote_segments += 1;
        let hint = remote.hint().filter(|_| remote.is_stub_intact().unwrap_or(false));
        let Some(hint) = hint else {
            let what = "the stub of this remote segment is corrupt";
            self.keys = None;
            return self.report.damage(&segment.path, (0, 0), what, Impact::Harmless);
        };
        self.report.totals.hints += 1;
        self.compare_list(layout, segment, &hint.header.summary);
        let (start, seed) = (segment.start(layout.shift), self.seed);
        // The entries have just been verified.
        let _ = hint.each(|entry| {
            let hash = key_hash(seed, entry.header.space, entry.key);
            let table = (entry.header.kind == Kind::Spaces).then(|| entry.value.to_vec());
            let mark_ms = expiry_mark::time_of(&entry.header, entry.key);
            self.count(
                start + entry.offset,
                &IntactRecord { header: entry.header, checksum: 0, hash, table, mark_ms },
            );
        });
    }

    /// Adds to the loss. With an intact hint, the number of lost records is exact.
    fn note_loss(&mut self, (ranges, bytes): (u64, u64), entries: Option<u64>, records: u64) {
        let by_size = bytes / MIN_RECORD_BYTES;
        let loss = &mut self.report.loss;
        loss.ranges += ranges;
        loss.bytes += bytes;
        loss.records += entries.map_or(by_size, |entries| entries.saturating_sub(records));
    }

    /// The segment's hint, if it is intact. A corrupt one is reported.
    fn hint(&mut self, layout: &Layout, segment: &SegmentFile) -> Option<Hint> {
        let at = segment.covered(layout.shift);
        let len = segment.file_len.checked_sub(at).filter(|len| *len > 0)?;
        let start = segment.start(layout.shift);
        let mut head = [0u8; HINT_HEADER];
        let read = segment.file.read_exact_at(&mut head, at);
        let header = read.ok().and_then(|()| HintHeader::decode(&head));
        let fits = header.is_some_and(|header| header.body_len <= MAX_HINT);
        let hint = fits.then(|| Hint::load(&segment.file, at, layout.log_id, start)).flatten();
        match hint {
            Some(hint) => {
                self.report.totals.hints += 1;
                Some(hint)
            }
            None => {
                let what = "the hint block is corrupt, or was truncated by a crash";
                self.report.damage(&segment.path, (at, len), what, Impact::Harmless);
                None
            }
        }
    }

    /// Where the segment's frames end, according to other metadata. `None` in the log's last
    /// segment.
    fn frames_end(
        &mut self,
        layout: &Layout,
        segment: &SegmentFile,
        next: Option<&SegmentFile>,
        hint: Option<&Hint>,
    ) -> Option<u64> {
        let start = segment.start(layout.shift);
        let covered = segment.covered(layout.shift);
        let next = next.filter(|next| next.id == segment.next_id());
        let by_next = next.and_then(|next| next.header).map(|header| header.previous_end);
        let by_list = segment.listed.and_then(|listed| listed.summary).map(|summary| summary.end);
        let by_hint = hint.map(|hint| hint.header.frames.end);
        let sources =
            [("the next segment", by_next), ("the list", by_list), ("the hint block", by_hint)];
        let mut end: Option<(&str, u64)> = None;
        for (source, address) in sources {
            let Some(address) = address else { continue };
            let offset = address.wrapping_sub(start);
            if !(BLOCK..=covered).contains(&offset) || !offset.is_multiple_of(BLOCK) {
                let what = format!("{source} gives an invalid end for its frames: {address:#x}");
                self.report.damage(&segment.path, (0, 0), what, Impact::Records);
                continue;
            }
            match end {
                None => end = Some((source, offset)),
                Some((other, known)) if known != offset => {
                    let what = format!(
                        "{other} says that its frames end here, but {source} says at {offset}"
                    );
                    self.report.damage(&segment.path, (known, 0), what, Impact::Records);
                }
                Some(_) => {}
            }
        }
        // A segment that has a successor, or was merged, is complete.
        let complete = segment.merged.then(|| segment.file_len.min(covered) & !(BLOCK - 1));
        end.map(|(_, offset)| offset).or(complete)
    }

    /// Compares the segment list's summary with the records.
    fn compare_list(&mut self, layout: &Layout, segment: &SegmentFile, summary: &Summary) {
        let listed = segment.listed.and_then(|listed| listed.summary);
        if listed.is_some_and(|listed| listed != *summary) {
            let name = segment.path.file_name().unwrap_or_default().to_string_lossy();
            let what = format!("its entry for {name} does not agree with the records");
            self.report.damage(&layout.dir.join(LIST), (0, 0), what, Impact::Records);
        }
    }

    /// Compares an intact hint with the records.
    fn compare(&mut self, segment: &SegmentFile, shift: u32, hint: &Hint, found: &Found) {
        let (mut sum, seed) = (0u128, self.seed);
        let each = hint.each(|entry| {
            let hash = key_hash(seed, entry.header.space, entry.key);
            sum = sum.wrapping_add(print(entry.offset, &entry.header, hash));
        });
        let header = &hint.header;
        let agrees = each.is_ok()
            && (header.entries, header.frames) == (found.records, found.frames)
            && (header.summary, sum) == (found.summary, found.fingerprint);
        if !agrees {
            let place = (segment.covered(shift), HINT_HEADER as u64 + header.body_len);
            let what = "the hint block does not agree with the records";
            self.report.damage(&segment.path, place, what, Impact::Records);
        }
    }

    fn count(&mut self, address: u64, seen: &IntactRecord) {
        self.report.totals.records += 1;
        let header = &seen.header;
        if let Some(before_ms) = seen.mark_ms.filter(|_| !broken!("the tools ignore expiry marks"))
        {
            self.marks.add(header.sequence, before_ms);
        }
        if header.kind == Kind::Spaces {
            let table = seen.table.as_deref().and_then(SpaceTable::decode);
            let newest = self.table.as_ref().is_none_or(|(known, _)| *known <= header.sequence);
            if let (Some(table), true) = (table, newest) {
                self.table = Some((header.sequence, table));
            }
            return;
        }
        if header.kind == Kind::BasePart {
            // A part does not affect its key's entry.
            return;
        }
        self.key_records += 1;
        if header.space == PAGES && header.kind != Kind::Delete {
            self.pages.insert(seen.hash);
        }
        if self.spaces.len() < MAX_SPACES {
            self.spaces.insert(header.space);
        }
        let Some(keys) = &mut self.keys else { return };
        let (space, sequence) = (header.space, header.sequence);
        let live = header.kind != Kind::Delete;
        let in_chain = matches!(header.kind, Kind::Delta | Kind::Base | Kind::Shared);
        let chain = in_chain.then(|| Member::new(address, header.total_len()));
        let this = Newest { space, sequence, live, end: header.end(), chain };
        match keys.entry(seen.hash) {
            Entry::Vacant(vacant) => drop(vacant.insert(this)),
            Entry::Occupied(mut known) if known.get().rank() <= this.rank() => {
                known.insert(this);
            }
            Entry::Occupied(_) => {}
        }
        if keys.len() as u64 > self.max_keys {
            self.keys = None;
        }
    }

    /// The newest records of the keys that have a value.
    fn live(&self) -> Option<impl Iterator<Item = &Newest>> {
        let exists = |space: u32| match &self.table {
            Some((_, table)) => space >= table.next || table.ids.contains(&space),
            None => true,
        };
        let is_live = move |key: &&Newest| {
            key.live && exists(key.space) && !self.marks.cover(key.sequence, key.end)
        };
        Some(self.keys.as_ref()?.values().filter(is_live))
    }

    fn live_keys(&self) -> Option<u64> {
        if self.report.loss.ranges > 0 {
            return None;
        }
        Some(self.live()?.filter(|key| !is_hidden(key.space)).count() as u64)
    }

    /// Follows the chains of the keys that have a value.
    fn chains(&mut self, layout: &Layout, now_ms: u64) {
        let start = |key: &Newest| Some(Start { newest: key.chain?, space: key.space });
        let Some(starts) = self.live().map(|live| live.filter_map(start).collect::<Vec<_>>())
        else {
            let what = "too many keys to check whether values of several records are complete; \
                        raise --memory";
            return self.report.note(what);
        };
        chains::check(layout, &starts, now_ms, &mut self.report);
    }
}

/// A fingerprint that is equal for a record and its hint entry. Equal sums of fingerprints almost
/// certainly mean equal sets.
fn print(offset: u64, header: &Header, hash: u128) -> u128 {
    let mut bytes = [0u8; 24 + RECORD_HEADER];
    bytes[..8].copy_from_slice(&offset.to_le_bytes());
    bytes[8..24].copy_from_slice(&hash.to_le_bytes());
    bytes[24..].copy_from_slice(&header.encode());
    xxh3_128(&bytes)
}

/// The contents of an intact segment.
struct Found {
    frames: Frames,
    records: u64,
    /// Sum of the records' fingerprints, see [`fn@print`].
    fingerprint: u128,
    summary: Summary,
}

/// Collects the findings in one segment.
struct Collector<'t, 'm, 's> {
    of: &'t mut Inspector,
    segment: &'t SegmentFile,
    meter: &'m Meter<'s>,
    /// Bytes of the preceding segments.
    done: u64,
    /// Address of the segment.
    start: u64,
    records: u64,
    fingerprint: u128,
    /// Number of corrupt ranges, and their bytes.
    damaged: (u64, u64),
    summary: Summary,
}

impl Visit for Collector<'_, '_, '_> {
    fn record(&mut self, offset: u64, seen: &IntactRecord) {
        self.summary.add(&seen.header, self.records == 0);
        self.records += 1;
        self.fingerprint = self.fingerprint.wrapping_add(print(offset, &seen.header, seen.hash));
        self.of.count(self.start + offset, seen);
    }

    fn damage(&mut self, range: Range<u64>, what: String) {
        let len = range.end - range.start;
        self.damaged = (self.damaged.0 + 1, self.damaged.1 + len);
        self.of.report.damage(&self.segment.path, (range.start, len), what, Impact::Records);
    }

    fn harmless(&mut self, range: Range<u64>, what: &str) {
        let place = (range.start, range.end - range.start);
        self.of.report.damage(&self.segment.path, place, what, Impact::Harmless);
    }

    fn reached(&mut self, offset: u64) {
        self.meter.reach(self.done + offset);
    }
}
